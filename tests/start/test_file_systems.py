"""File systems whose free space or direct I/O differs from that of ext4."""

import os
import subprocess
from pathlib import Path

import pytest

from harness.batch import small
from harness.broker import free_port
from harness.errors import KAFKA_STORAGE_ERROR
from harness.machine import SmallDisk
from harness.monitoring import scraped
from harness.session import Session
from harness.topics import create_topic
from harness.waiting import until

MIB = 1 << 20
FLOOR = "corelane.log.dir.min.free.bytes"
VALUE = os.urandom(500_000)
PARTITIONS = 8


@pytest.fixture(scope="module")
def batch():
    return small(VALUE).encode()


@pytest.fixture
def start_on(brokers, tmp_path, request):
    def start(*disk_arguments, **settings):
        disk = SmallDisk(tmp_path / "disk", *disk_arguments)
        request.addfinalizer(disk.unmount)
        broker = brokers.create("corelane-2", **settings)
        broker.admin_port = free_port()
        broker.settings["corelane.admin.address"] = f"127.0.0.1:{broker.admin_port}"
        broker.directory = disk.mount_point / "data"
        broker.log_path = tmp_path / "output"
        broker.before = disk.inside
        return broker.start(), disk

    return start


def described(session):
    return session.call("DescribeLogDirs", 4, topics=None).results[0]


def usable_in_metrics(broker):
    return [value for name, value in scraped(broker.admin_port).items() if name.startswith("corelane_disk_usable")]


def assert_no_finding_about_disks(broker):
    command = [broker.binary, "cluster", "status", "-b", broker.address]
    assert "data directory" not in subprocess.run(command, capture_output=True, text=True, check=True).stdout


def grow_segments(broker, session, disk, batch):
    """Appends until XFS holds much space past their ends. Returns the number of batches."""
    create_topic(broker, "plain", PARTITIONS)
    room = disk.room()
    stored = 0
    while room - disk.room() - stored * len(batch) < 60 * MIB:
        assert session.produce("plain", batch, partition=stored % PARTITIONS).error == 0
        stored += 1
    return stored


def set_floor(broker, floor_bytes, logged):
    change = ["configs", "alter", "--broker-defaults", "--add-config", f"{FLOOR}={floor_bytes}"]
    subprocess.run([broker.binary, *change, "-b", broker.address], check=True, timeout=60)
    until(f"the log says '{logged}'", lambda: logged in broker.log_path.read_text())


def test_the_preallocation_of_xfs_counts_as_free(start_on, batch):
    broker, disk = start_on(512 * MIB, "xfs")
    with Session(broker.address) as session:
        stored = grow_segments(broker, session, disk, batch)
        disk.leave(4 * MIB)
        # Only the next measurement shows the broker what another program has taken.
        set_floor(broker, 128 * MIB, "producers are refused")
        set_floor(broker, 16 * MIB, "room for producers again")
        usable = described(session).usable_bytes
        assert usable > 56 * MIB
        assert usable_in_metrics(broker) == [pytest.approx(usable, abs=2 * MIB)]
        assert_no_finding_about_disks(broker)
        errors = []

        def is_at_floor():
            # One partition needs the space of all the others.
            errors.extend(session.produce("plain", batch).error for _ in range(20))
            return errors[-1] and described(session).usable_bytes < 33 * MIB

        until("the floor is reached", is_at_floor)
        assert usable - 36 * MIB < errors.count(0) * len(batch) < usable - 8 * MIB
    broker.kill()
    with Session(broker.start().address) as session:
        assert sum(session.end_offset("plain", index) for index in range(PARTITIONS)) == stored + errors.count(0)
    assert "No space left" not in broker.log_path.read_text()


def sync(disk):
    subprocess.run([*disk.inside, "sync", "--file-system", disk.mount_point], check=True)


def test_the_dirty_pages_of_btrfs_count_as_used(start_on):
    broker, disk = start_on(160 * MIB, "btrfs", **{FLOOR: 4 * MIB})
    # No partition gets enough to start its writeback.
    partitions = 80
    create_topic(broker, "plain", partitions)
    batch = small(VALUE[:200_000]).encode()
    sync(disk)
    disk.leave(16 * MIB)
    sync(disk)
    with Session(broker.address) as session:
        before = described(session).usable_bytes
        assert not any(session.produce("plain", batch, partition=index).error for index in range(40))
        assert described(session).usable_bytes < before - 7 * MIB
        for index in range(40, 70):
            session.produce("plain", batch, partition=index)
        until("the floor is reached", lambda: "producers are refused" in broker.log_path.read_text())
        assert session.produce("plain", batch, partition=partitions - 1).error == KAFKA_STORAGE_ERROR
    assert "No space left" not in broker.log_path.read_text()


def test_a_topic_can_be_deleted_on_a_full_btrfs_after_restarts(start_on, batch):
    broker, disk = start_on(160 * MIB, "btrfs")
    create_topic(broker, "plain", PARTITIONS)
    with Session(broker.address) as session:
        assert not any(session.produce("plain", batch, partition=index).error for index in range(PARTITIONS))

    def fill():
        for _ in range(2):
            disk.fill()
            sync(disk)

    for end in (broker.stop, broker.kill, broker.stop):
        fill()
        end()
        fill()
        with Session(broker.start().address) as session:
            assert all(VALUE in session.fetch("plain", 0, partition=index).records for index in range(PARTITIONS))
    fill()
    subprocess.run([broker.binary, "topics", "delete", "plain", "-b", broker.address], check=True)
    until("its files are gone", lambda: not list(disk.outside(broker.directory).glob("plain-*")))
    sync(disk)
    assert disk.room() > 2 * MIB


def check_strict_topic(broker, batch):
    create_topic(broker, "strict", flush_messages=1)
    with Session(broker.address) as session:
        assert [session.produce("strict", batch).error for _ in range(12)] == [0] * 12
        assert session.produce("strict", small(b"last")).base_offset == 12
    assert "ERROR" not in broker.log_path.read_text()
    broker.kill()
    with Session(broker.start().address) as session:
        assert session.produce("strict", small(b"within the last block")).base_offset == 13
        assert session.fetch("strict", 0, partition_max_bytes=8 * MIB).records.count(VALUE) == 12


def test_direct_writes_get_the_preallocation_of_xfs(start_on, batch):
    broker, disk = start_on(512 * MIB, "xfs", **{"corelane.append.engine": "direct"})
    with Session(broker.address) as session:
        grow_segments(broker, session, disk, batch)
    disk.leave(2 * MIB)
    check_strict_topic(broker, batch)


def test_strict_topics_work_on_large_sectors(start_on, batch):
    broker, _ = start_on(512 * MIB, "xfs", 16_384)
    check_strict_topic(broker, batch)
    assert "O_DIRECT needs blocks of 16384 bytes" in broker.log_path.read_text()


def test_strict_topics_work_where_only_the_write_refuses_direct_io(brokers, batch, tmp_path):
    library = tmp_path / "refused_direct_io.so"
    source = Path(__file__).with_name("refused_direct_io.c")
    subprocess.run(["cc", "-shared", "-fPIC", "-Wall", "-o", library, source, "-ldl"], check=True)
    broker = brokers.create("corelane-1", **{"corelane.io.engine": "epoll", "corelane.append.engine": "direct"})
    broker.before = ["env", f"LD_PRELOAD={library}"]
    check_strict_topic(broker.start(), batch)
    assert "using buffered writes" in broker.log_path.read_text()


def test_a_file_system_without_a_size_is_not_full(start_on, batch):
    broker, _ = start_on(0, **{FLOOR: 16 * MIB})
    check_strict_topic(broker, batch)
    with Session(broker.address) as session:
        directory = described(session)
    assert (directory.error, directory.total_bytes, directory.usable_bytes) == (0, -1, -1)
    assert usable_in_metrics(broker) == []
    assert_no_finding_about_disks(broker)
