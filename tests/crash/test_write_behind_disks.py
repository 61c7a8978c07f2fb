"""The disk of logs that are written behind fills up, or stops answering."""

import fcntl
import os
import shutil
import struct
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import pytest

from crash.power import Machine
from crash.write_behind import (
    KILLS_MAX,
    PARTITIONS,
    POOL_BYTES,
    TOPIC,
    Ledger,
    forced,
    place_on,
    traces,
)
from harness.batch import small
from harness.disk_moves import ask_for
from harness.errors import KAFKA_STORAGE_ERROR
from harness.machine import NO_FLOOR, SmallDisk
from harness.session import Session
from harness.topics import create_topic
from harness.waiting import until
from start.test_log_directories import form

DISK_BYTES = 320 << 20
FLOOR = "corelane.log.dir.min.free.bytes"
# The rest of a block, and the tree of extents.
SPARE_BYTES_MAX = 16 << 10
# The requests of a loop device, the size of `loop_info64`, and the place of its `lo_sizelimit`.
GET_STATUS, SET_STATUS, STATUS_BYTES, SIZE_LIMIT_AT = 0x4C05, 0x4C04, 232, 32


@pytest.fixture
def start_on(brokers, tmp_path, request):
    def start(file_system, settings):
        disk = SmallDisk(tmp_path / "disk", DISK_BYTES, file_system)
        request.addfinalizer(disk.unmount)
        broker = brokers.create("corelane-2", **forced(**settings))
        place_on(broker, disk)
        create_topic(broker.start(), TOPIC, PARTITIONS)
        return broker, disk

    return start


def loop_device_of(path):
    number = path.stat().st_dev
    device = Path(f"/sys/dev/block/{os.major(number)}:{os.minor(number)}").resolve().name
    assert device.startswith("loop")
    return device


@contextmanager
def failing(device):
    """The loop device shrinks to one block, so its requests fail."""
    with open(f"/dev/{device}", "rb") as file:
        whole = fcntl.ioctl(file, GET_STATUS, bytes(STATUS_BYTES))
        shrunk = bytearray(whole)
        struct.pack_into("Q", shrunk, SIZE_LIMIT_AT, 4096)
        fcntl.ioctl(file, SET_STATUS, shrunk)
        try:
            yield
        finally:
            fcntl.ioctl(file, SET_STATUS, whole)


def write_until_refused(broker, ledger):
    with Session(broker.address) as session:
        while not (errors := ledger.offer(session)):
            pass
    assert errors == {KAFKA_STORAGE_ERROR}


def write_until_accepted(broker, ledger):
    with Session(broker.address) as session:
        until("all partitions take records", lambda: not ledger.offer(session))


@pytest.mark.parametrize("file_system", ["ext4", "xfs"])
@pytest.mark.parametrize("floor_bytes", [0, 8 << 20])
@pytest.mark.parametrize("end", ["none", "kill", "stop"])
@pytest.mark.default_cases(file_system=["ext4"], floor_bytes=[0], end=["none", "kill"])
@pytest.mark.default_cases(file_system=["xfs"], floor_bytes=[8 << 20], end=["stop"])
def test_a_full_disk_refuses_producers_and_loses_nothing(start_on, file_system, floor_bytes, end):
    (broker, disk), ledger = start_on(file_system, {FLOOR: floor_bytes}), Ledger()
    ledger.write_behind(broker)
    disk.leave(floor_bytes + 2 * POOL_BYTES)
    write_until_refused(broker, ledger)
    if end != "none":
        getattr(broker, end)()
        broker.start()
    disk.free()
    write_until_accepted(broker, ledger)
    ledger.assert_kept(broker)
    broker.stop()
    assert traces(disk.outside(broker.directory)) == []


@pytest.mark.parametrize("file_system", ["ext4", "xfs"])
@pytest.mark.default_cases(file_system=["xfs"])
def test_a_replay_needs_no_free_space(start_on, file_system):
    (broker, disk), ledger = start_on(file_system, NO_FLOOR), Ledger()
    ledger.kill_ahead_of_segments(broker, disk.outside(broker.directory))
    disk.fill()
    ledger.assert_kept(broker.start())


def test_a_copy_saves_the_records_of_a_file_system_that_an_error_made_read_only(start_on, tmp_path):
    (broker, disk), ledger = start_on("ext4", NO_FLOOR), Ledger()
    data = disk.outside(broker.directory)
    subprocess.run([*disk.inside, "mount", "-o", "remount,errors=remount-ro", disk.mount_point], check=True)
    ledger.write_behind(broker)
    Path(f"/sys/fs/ext4/{loop_device_of(data)}/trigger_fs_error").write_text("test")
    write_until_refused(broker, ledger)
    until("the broker gives the advice", lambda: "only in memory" in broker.log_path.read_text())
    broker.kill()
    broker.directory = shutil.copytree(data, tmp_path / "copy")
    ledger.assert_kept(broker.start())


@pytest.mark.parametrize("file_system", ["ext4", "xfs"])
@pytest.mark.parametrize("floor_bytes", [0, 8 << 20])
def test_a_full_disk_gets_the_blocks_behind_the_logs_back(start_on, file_system, floor_bytes):
    (broker, disk), ledger = start_on(file_system, {FLOOR: floor_bytes}), Ledger()
    data = disk.outside(broker.directory)

    def spare_bytes():
        return [512 * it.st_blocks - it.st_size for it in map(Path.stat, data.glob(f"{TOPIC}-?/*.log"))]

    ledger.write_behind(broker, 16 * POOL_BYTES)
    ledger.kill_ahead_of_segments(broker, data)
    broker.start()
    assert max(spare_bytes()) > SPARE_BYTES_MAX

    def are_released():
        # The blocks of one shard's logs can end the shortage before the other shard has looked.
        disk.fill(floor_bytes // 2)
        return max(spare_bytes()) <= SPARE_BYTES_MAX

    until("the reservations are released", are_released)
    disk.free()
    write_until_accepted(broker, ledger)
    ledger.assert_kept(broker)


def test_a_failed_writeback_that_a_roll_notices_fences_the_log(start_on):
    """A roll releases the blocks that an earlier run may have reserved, and XFS first writes the file back."""
    unforced = {"corelane.append.engine": "auto", "corelane.write.behind.bytes": 256 << 20}
    broker, disk = start_on("xfs", NO_FLOOR | unforced)
    create_topic(broker, "rolling", 1, segment_bytes=1 << 20)
    third = small(bytes(400_000))
    with Session(broker.address) as session:
        assert session.produce("rolling", third).error == 0
    broker.stop()
    with Session(broker.start().address) as session:
        until("the log is open", lambda: session.produce("rolling", third).error == 0)
        with failing(loop_device_of(disk.outside(broker.directory))):
            assert session.produce("rolling", third).error == KAFKA_STORAGE_ERROR
        assert session.produce("rolling", small(b"later")).error == KAFKA_STORAGE_ERROR
    output = broker.log_path.read_text()
    assert "roll failed" in output and "the log is fenced" in output
    assert "opened again" not in output
    broker.kill()


@contextmanager
def frozen(disk, mount_point):
    """Writes to this file system wait. The shell thaws it also if the test is killed."""
    script = 'mountpoint -q "$0" && fsfreeze --freeze "$0" && { echo frozen; read -r _; fsfreeze --unfreeze "$0"; }'
    command = [*disk.inside, "sh", "-c", script, mount_point]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True) as shell:
        assert shell.stdout.readline() == b"frozen\n"
        yield


@pytest.fixture
def machine(tmp_path, file_system):
    machine = Machine(tmp_path / "disk", file_system)
    yield machine
    machine.unmount()


@pytest.mark.parametrize("file_system", ["ext4", "xfs"])
@pytest.mark.default_cases(file_system=["ext4"])
def test_a_hung_device_does_not_starve_another(machine, brokers, tmp_path):
    good, bad = tmp_path / "good", machine.mount_point / "data"
    # One shard has the logs of both disks.
    broker = brokers.create("corelane-1", **forced(**{"log.dirs": f"{good},{bad}", "metadata.log.dir": good}))
    broker.before = machine.inside
    form(broker)
    broker.start()
    free, held = Ledger("free", 2), Ledger("held", 2)
    for ledger, directory in (free, good), (held, bad):
        ask_for(broker.address, directory, ledger.topic, range(2))
        create_topic(broker, ledger.topic, 2)
        assert len(list(machine.outside(directory).glob(f"{ledger.topic}-?"))) == 2
    held.write_behind(broker)
    with ThreadPoolExecutor(1) as thread:
        with frozen(machine, machine.cache):
            writing = thread.submit(held.write, broker, 4 * POOL_BYTES // held.value_bytes_max)
            free.write_behind(broker, 8 * POOL_BYTES)
            free.assert_kept(broker)
            assert not writing.done(), "the hung device has taken more than its pool"
        writing.result()
    held.assert_kept(broker)
    broker.kill()
    broker.start()
    for ledger in free, held:
        ledger.assert_kept(broker)


@pytest.mark.parametrize("file_system", ["ext4", "xfs"])
@pytest.mark.default_cases(file_system=["xfs"])
def test_a_snapshot_of_a_frozen_file_system_has_every_acknowledged_record(machine, brokers):
    """A frozen file system holds the shard at its next write to the page cache, with any engine."""
    broker, ledger, before = brokers.create("corelane-2", **forced()), Ledger(), Ledger()
    place_on(broker, machine)
    create_topic(broker.start(), TOPIC, PARTITIONS)
    snapshot = machine.image.with_name("snapshot")
    for _ in range(KILLS_MAX):
        with ledger.load(broker):
            ledger.write_behind(broker, POOL_BYTES)
            before.logs = [log.copy() for log in ledger.logs]
            with frozen(machine, machine.mount_point):
                subprocess.run([*machine.inside, "cp", "--sparse=always", machine.image, snapshot], check=True)
                is_lacking = before.lacking(machine.data)
        if is_lacking:
            break
    else:
        pytest.fail("at each freeze, the segments had all records")
    ledger.write(broker)
    ledger.assert_kept(broker)
    broker.stop()
    machine.image = snapshot
    machine.boot()
    before.assert_kept(broker.start())
