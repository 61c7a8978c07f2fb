"""Logs that are written behind go through reboots and losses of power, and live on other file systems."""

import re
import subprocess
from functools import partial

import pytest

from crash.power import Rack
from crash.write_behind import (
    KILLS_MAX,
    PARTITIONS,
    POOL_BYTES,
    TOPIC,
    Ledger,
    direct_bytes,
    forced,
    logs_behind,
    place_on,
    tail_journals,
    traces,
)
from harness.machine import SmallDisk
from harness.topics import create_topic
from harness.waiting import until
from start.test_log_directories import corelane

DISK_BYTES = 512 << 20


@pytest.fixture(params=["ext4", "xfs"])
def rack(tmp_path, request):
    with Rack(tmp_path, request.param) as rack:
        rack.start_single(forced())
        rack.create_topic(TOPIC, PARTITIONS, segment_bytes=4 << 20)
        yield rack


def sync(machine):
    subprocess.run([*machine.inside, "sync", "--file-system", machine.mount_point], check=True)


def test_a_kill_and_a_clean_reboot_lose_nothing(rack, full):
    [broker], [machine], ledger = rack.nodes, rack.machines, Ledger()
    for _ in range(10 if full else 1):
        ledger.kill_ahead_of_segments(broker, machine.data)
        machine.boot()
        assert ledger.lacking(machine.data)
        ledger.assert_kept(broker.start())
    assert "records that were not fsynced may be lost" in broker.log_path.read_text()


@pytest.mark.parametrize("rack", ["ext4"], indirect=True)
def test_no_dirty_pages_stay_before_a_direct_write(rack):
    """On the device they are a hole, and a loss of power would take all later records."""
    [broker], [machine] = rack.nodes, rack.machines
    # Its segments neither roll nor get an fsync. The first appends come before the journal is open.
    rack.create_topic("long", 2)
    Ledger("long", 2).write_behind(broker, POOL_BYTES)
    for segment in machine.data.glob("long-?/*.log"):
        # Linux by itself writes dirty pages after 30 s.
        until("the segment's start is on the device", partial(begins_on_device, segment), 20)


def begins_on_device(segment):
    extents = subprocess.check_output(["filefrag", "-v", segment], text=True)
    [first] = re.findall(r"(?m)^ *0: +0\.\..*", extents)
    return "delalloc" not in first and "unwritten" not in first


def test_a_loss_of_power_takes_only_the_ends_of_logs(rack, full):
    [broker], [machine], ledger = rack.nodes, rack.machines, Ledger()
    ledger.write_behind(broker)
    broker.stop()
    synced = [dict(log) for log in ledger.logs]
    broker.start()
    losses = lost = 0
    while losses < (20 if full else 2) or not lost:
        assert lost or losses < KILLS_MAX, "no loss of power has taken a record"
        with ledger.load(broker):
            ledger.write_behind(broker, 0)
            if losses % 2 == 0:
                # The journal returns in an old state, with frames whose space has been reused since.
                sync(machine)
            ledger.write_behind(broker)
            rack.lose_power()
        losses += 1
        assert tail_journals(machine.data)
        lost += ledger.forget_lost_ends(broker.start())
        assert all(old.items() <= log.items() for old, log in zip(synced, ledger.logs, strict=True))


@pytest.mark.default_cases(rack=["xfs"])
def test_a_strict_write_saves_the_records_before_it(rack):
    [broker], ledger = rack.nodes, Ledger()
    with ledger.load(broker):
        ledger.write_behind(broker)
        corelane(broker, "configs", "alter", "--topic", TOPIC, "--add-config", "flush.messages=1")
        ledger.write(broker)
        rack.lose_power()
    ledger.assert_kept(broker.start())


@pytest.mark.default_cases(rack=["ext4"])
def test_an_old_journal_does_not_overwrite_a_new_topic_of_that_name(rack):
    [broker], [machine], old, new = rack.nodes, rack.machines, Ledger(), Ledger()
    # The entries are at positions that the new logs have too.
    old.write_behind(broker, 0)
    sync(machine)
    corelane(broker, "topics", "delete", TOPIC)
    rack.create_topic(TOPIC, PARTITIONS, flush_messages=1)
    new.write(broker, 30)
    rack.lose_power()
    assert tail_journals(machine.data)
    new.assert_kept(broker.start())


@pytest.fixture
def disk_with(tmp_path, request):
    def make(file_system):
        disk = SmallDisk(tmp_path / "disk", DISK_BYTES, file_system)
        request.addfinalizer(disk.unmount)
        return disk

    return make


def mount_overlay(disk):
    """The data directory becomes an overlayfs, as in a container without a volume."""
    script = 'cd "$0" && mkdir l u w data && mount -t overlay -o lowerdir=l,upperdir=u,workdir=w none data'
    if (tried := subprocess.run([*disk.inside, "sh", "-c", script, disk.mount_point], check=False)).returncode:
        pytest.skip(f"overlayfs cannot be mounted here: status {tried.returncode}")


@pytest.mark.parametrize("file_system", ["ext4", "xfs"])
@pytest.mark.default_cases(file_system=["ext4"])
def test_overlayfs_is_written_behind(brokers, disk_with, file_system):
    broker, disk, ledger = brokers.create("corelane-2", **forced()), disk_with(file_system), Ledger()
    mount_overlay(disk)
    data = place_on(broker, disk)
    create_topic(broker.start(), TOPIC, PARTITIONS)
    ledger.kill_ahead_of_segments(broker, data)
    ledger.assert_kept(broker.start())


@pytest.mark.parametrize("is_overlaid", [False, True], ids=["bare", "under overlayfs"])
@pytest.mark.parametrize("file_system", ["btrfs", "tmpfs"])
@pytest.mark.default_cases(is_overlaid=[False])
@pytest.mark.default_cases(file_system=["btrfs"])
def test_other_file_systems_keep_the_page_cache(brokers, disk_with, file_system, is_overlaid):
    broker, disk, ledger = brokers.create("corelane-2", **forced()), disk_with(file_system), Ledger()
    if is_overlaid:
        mount_overlay(disk)
    data = place_on(broker, disk)
    create_topic(broker.start(), TOPIC, PARTITIONS)

    def have_both_shards_tried():
        return broker.log_path.read_text().count("busy logs use") == broker.shards

    ledger.write_until(broker, "both shards have tried direct I/O", have_both_shards_tried)
    assert "busy logs use direct I/O" not in broker.log_path.read_text()
    ledger.write_until(broker, "the guards are gone", lambda: traces(data) == [])
    assert logs_behind(broker) == direct_bytes(broker) == 0
    broker.kill()
    assert ledger.lacking(data) == []
    ledger.assert_kept(broker.start())
