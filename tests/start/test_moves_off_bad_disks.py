"""A single node's source disk is read-only or gets lost. Does a move change nothing, and does its rescue work?"""

import os
import shutil
import subprocess

import pytest

from harness import errors
from harness.disk_moves import ask_for, folders
from harness.waiting import until, until_equal
from start.test_disk_moves import (
    RATE,
    RECORDS,
    await_copy,
    await_logged,
    configure,
    corelane,
    has_records,
    run,
    start_with_records,
)
from tiered.logs import BATCH_RECORDS, Log, tiered_settings

pytestmark = pytest.mark.in_turn

ASKS_KAFKA = False


@pytest.fixture
def disks(tmp_path):
    return [tmp_path / "disk1", tmp_path / "disk2"]


@pytest.fixture
def isolated(brokers, broker_kind, disks, small_disk):
    """A broker in a mount namespace of its own."""
    broker = brokers.create(broker_kind)
    broker.before = small_disk(1 << 20).inside
    return start_with_records(broker, disks)


def mount_over(broker, folder, mode):
    subprocess.run([*broker.before, "mount", "--bind", "-o", mode, folder, folder], check=True)


def test_a_move_off_a_read_only_disk_changes_nothing(isolated, disks, tmp_path):
    # A sync that is still due would fail, and fence the log.
    isolated.stop()
    assert has_records(isolated.start())
    mount_over(isolated, disks[0], "ro")
    await_logged(isolated, "this data directory has failed")
    for source in [(), ("--from-dir", disks[0])]:
        status, _, problems = run(isolated, "cluster", "move", "--broker", 1, *source, "--to-dir", disks[1])
        assert status == 1 and f"t-0 cannot be moved: {disks[0]} of broker 1 has failed or is read-only" in problems
    assert ask_for(isolated.address, disks[1], "t") == {errors.KAFKA_STORAGE_ERROR}
    assert folders(disks, "t") == [disks[0] / "t-0"] and has_records(isolated)

    assert "copy that whole directory to a new disk" in problems
    isolated.kill()
    isolated.settings["log.dirs"] = f"{shutil.copytree(disks[0], tmp_path / 'new')},{disks[1]}"
    assert has_records(isolated.start())


def test_a_folder_that_cannot_be_renamed_keeps_its_log(isolated, disks):
    mount_over(isolated, disks[0] / "t-0", "rw")
    assert ask_for(isolated.address, disks[1], "t") == {0}
    await_logged(isolated, "move to another data directory given up")
    until_equal(lambda: folders(disks, "t"), [disks[0] / "t-0"])
    corelane(isolated, "produce", "-t", "t", text="more\n")
    assert has_records(isolated, RECORDS + "more\n")


def rescue(broker, disks):
    """Loses the source in the middle of a batch, and follows the advice of the next start."""
    configure(broker, f"{RATE}=100")
    assert ask_for(broker.address, disks[1], "t") == {0}
    (segment,) = await_copy(disks[1])
    broker.kill()
    os.truncate(segment, segment.stat().st_size - 1)
    shutil.rmtree(disks[0])
    broker.settings["log.dirs"] = disks[1]
    await_logged(broker.start(), "keep the best one under the name t-0")
    broker.stop()
    segment.parent.rename(disks[1] / "t-0")
    broker.start()
    assert "is corrupt" not in broker.log_path.read_text()


def test_the_copy_of_an_interrupted_move_serves_its_whole_batches(brokers, broker_kind, disks):
    broker = start_with_records(brokers.create(broker_kind), disks, "other")
    ask_for(broker.address, disks[0], "t")
    log = Log.create(broker, "t", remote_storage_enable=None, internal_segment_bytes=None, local_retention_bytes=None)
    end = log.fill(2)
    rescue(broker, disks)
    log.check(0, end - BATCH_RECORDS)
    end = log.fill(1)
    broker.stop()
    broker.start()
    log.check(0, end)


def test_the_copy_of_a_tiered_log_keeps_its_remote_records(brokers, broker_kind, disks, tmp_path):
    (tmp_path / "store").mkdir()
    broker = start_with_records(brokers.create(broker_kind, **tiered_settings(tmp_path / "store")), disks, "other")
    ask_for(broker.address, disks[0], "t")
    log = Log.create(broker, "t")
    end = log.fill(3)
    log.await_tiered()
    until("one segment is left", lambda: len(list(disks[0].glob("t-0/*.log"))) == 1)
    corelane(broker, "cluster", "move", "--broker", 1, "--topic", "__remote_log_metadata", "--to-dir", disks[1])
    rescue(broker, disks)
    log.check(0, end - BATCH_RECORDS)
