"""No start trusts files that a kill, a copy or a roll has left unsynced before a loss of power."""

import os
import shutil
import signal
import time

import pytest

from crash.journal_files import segments
from crash.power import Rack
from harness.batch import Batch, decode_all, small
from harness.newest_kafka import QUICK_GROUPS
from harness.session import Session, until_ready
from harness.transactor import END_RAISING, PRODUCE_ADDING, Transactor
from harness.waiting import until

TRANSACTION_KEY = 1
READ_COMMITTED = 1
TOPIC_RESOURCE = 2
HOUR_MS = 3_600_000

pytestmark = [pytest.mark.parametrize("file_system", ["ext4", "xfs"]), pytest.mark.default_cases(file_system=["ext4"])]


@pytest.fixture
def rack(tmp_path, file_system):
    with Rack(tmp_path, file_system) as rack:
        yield rack


def hours_ago(hours):
    """A batch with a key of its own. With a `segment.ms` below an hour, each later one begins a segment."""
    return Batch([(b"%d" % hours, b"value")], base_timestamp=int(time.time() * 1000) - hours * HOUR_MS)


def aborted_producers(rack):
    def ended():
        answer = session.fetch("ledger", 0, isolation_level=READ_COMMITTED)
        return answer if answer.last_stable_offset == 2 else None

    with Session(rack.address) as session:
        return [it.producer_id for it in until("the marker is visible", ended).aborted_transactions]


def start_with_an_abort(rack, settings):
    rack.start_single(QUICK_GROUPS | settings | {"transaction.state.log.num.partitions": 1})
    rack.create_topic("ledger", 1)
    with Session(rack.address) as session:
        until_ready(lambda: session.call("FindCoordinator", 3, key_type=TRANSACTION_KEY, key="payer"))
    producer = Transactor(rack.address, "payer")
    assert producer.write(rack.address, PRODUCE_ADDING, "ledger") == {0}
    producer.end(END_RAISING, committed=False)
    assert aborted_producers(rack) == [producer.producer_id]
    return producer


def test_an_abort_survives_the_deletion_of_all_indexes(rack):
    producer = start_with_an_abort(rack, {})
    rack.stop()
    for index in rack.machines[0].data.glob("ledger-0/*index"):
        index.unlink()
    rack.start()
    assert aborted_producers(rack) == [producer.producer_id]


@pytest.mark.parametrize("settings", [{"log.flush.interval.messages": 1}, {}], ids=["strict", "plain"])
def test_an_abort_survives_a_kill_then_a_clean_stop_then_a_loss_of_power(rack, settings):
    producer = start_with_an_abort(rack, settings)
    rack.nodes[0].kill()
    rack.start()
    rack.stop()
    rack.machines[0].shut_down()
    rack.machines[0].boot()
    rack.start()
    assert aborted_producers(rack) == [producer.producer_id]


def test_a_restored_copy_survives_a_loss_of_power(rack):
    rack.start_single({"log.flush.interval.messages": 1})
    rack.create_topic("ledger", 1)
    with Session(rack.address) as session:
        assert session.produce("ledger", small(b"copied")).error == 0
    rack.stop()
    data = rack.machines[0].data
    shutil.copytree(data.rename(data.with_name("backup")), data)
    rack.start()
    rack.lose_power()
    rack.start()
    with Session(rack.address) as session:
        assert [it.values for it in decode_all(session.fetch("ledger", 0).records)] == [[b"copied"]]


def test_rebuilt_indexes_of_old_segments_survive_a_loss_of_power(rack):
    rack.start_single({})
    rack.create_topic("events", 1, segment_ms=1000)
    with Session(rack.address) as session:
        assert [session.produce("events", hours_ago(hours)).error for hours in (3, 2, 1)] == [0] * 3
    rack.stop()
    index = segments(rack.machines[0].data, "events", 0)[0].with_suffix(".timeindex")
    entries = index.read_bytes()
    index.unlink()
    rack.start()
    rack.lose_power()
    rack.start()
    assert index.read_bytes() == entries != b""


def test_a_compacted_log_has_no_hole_after_a_loss_of_power_during_its_roll(rack):
    partitions = range(48)
    rack.start_single({})
    rack.create_topic("table", len(partitions), cleanup_policy="compact", segment_ms=1000)
    data = rack.machines[0].data
    with Session(rack.address) as session:
        for index in partitions:
            assert session.produce("table", hours_ago(2), partition=index).error == 0
        for index in partitions:
            session.send_produce("table", hours_ago(1), partition=index)
        # The window lasts as long as one sync, so this wait must not sleep.
        deadline = time.monotonic() + 60
        while not any(data.glob("table-*/*1.log")):
            assert time.monotonic() < deadline, "no segment rolls"
        rack.nodes[0].process.send_signal(signal.SIGSTOP)
        for folder in data.glob("table-*"):
            descriptor = os.open(folder, os.O_RDONLY)
            os.fsync(descriptor)
            os.close(descriptor)
        rack.lose_power()
    rolled = [logs for index in partitions if len(logs := segments(data, "table", index)) > 1]
    assert {len(decode_all(logs[0].read_bytes())) for logs in rolled} == {1}


@pytest.mark.cluster
@pytest.mark.parametrize("lost", [0, pytest.param(1, marks=pytest.mark.full_only)])
def test_a_replica_refills_a_hole_although_its_topic_became_compacted_while_it_was_down(rack, toolbox, lost):
    rack.start_cluster({}, toolbox)
    cluster = rack.cluster
    data = rack.machines[2].data
    cluster.create_topic("table", [1, 2, 3], segment_ms=1000)

    def produce(hours):
        cluster.await_isr("table", 1, 2, 3)
        with Session(cluster.await_leader("table", 1, 2, 3).address) as session:
            assert session.produce("table", hours_ago(hours)).error == 0
        until("the follower has it", lambda: len(offsets()) == 4 - hours)

    def offsets():
        return [it.base_offset for path in segments(data, "table", 0) for it in decode_all(path.read_bytes())]

    produce(3)
    rack.nodes[2].stop()
    recovery_points = data / "recovery-point-offset-checkpoint"
    before_rolls = recovery_points.read_bytes()
    cluster.start_broker(3)
    produce(2)
    produce(1)
    cluster.kill(3)
    rack.machines[2].boot()
    # As if the power had failed before the sync of that segment.
    recovery_points.write_bytes(before_rolls.replace(b"table 0 1", b"table 0 %d" % lost))
    segments(data, "table", 0)[lost].write_bytes(b"")
    policy = {"name": "cleanup.policy", "value": "compact"}
    resource = {"type": TOPIC_RESOURCE, "name": "table", "configs": [policy]}
    assert cluster.change("IncrementalAlterConfigs", 1, resources=[resource]).results[0].error == 0
    cluster.start_broker(3)
    cluster.await_isr("table", 1, 2, 3)
    assert offsets() == [0, 1, 2]


@pytest.mark.cluster
def test_the_only_replica_in_a_cluster_keeps_the_records_behind_a_gap_of_compaction(rack, toolbox):
    rack.start_cluster({}, toolbox)
    cluster = rack.cluster
    data = rack.machines[0].data
    cluster.create_topic("table", [1], cleanup_policy="compact", segment_ms=1000, min_compaction_lag_ms=9 * HOUR_MS)
    with Session(cluster.await_leader("table", 1).address) as session:
        assert [session.produce("table", hours_ago(hours)).error for hours in (3, 2, 1)] == [0] * 3
    cluster.kill(1)
    rack.machines[0].boot()
    # As in a copy whose checkpoints are older than the last cleaning.
    (data / "recovery-point-offset-checkpoint").write_text("0\n1\ntable 0 1\n")
    segments(data, "table", 0)[1].write_bytes(b"")
    cluster.start_broker(1)
    cluster.await_leader("table", 1)
    assert [it.base_offset for path in segments(data, "table", 0) for it in decode_all(path.read_bytes())] == [0, 2]


@pytest.mark.cluster
def test_the_only_replica_in_a_cluster_keeps_a_last_batch_behind_a_gap(rack, toolbox):
    """It may have copied that batch as a follower, while the topic was still compacted."""
    rack.start_cluster({}, toolbox)
    cluster = rack.cluster
    cluster.create_topic("table", [1])
    with Session(cluster.await_leader("table", 1).address) as session:
        assert session.produce("table", hours_ago(1)).error == 0
    cluster.kill(1)
    [segment] = segments(rack.machines[0].data, "table", 0)
    with segment.open("r+b") as file:
        file.write((5).to_bytes(8))
    cluster.start_broker(1)
    with Session(cluster.await_leader("table", 1).address) as session:
        assert session.end_offset("table") == 6


def test_a_file_system_that_was_mounted_again_is_checked_like_one_that_lost_power(rack):
    """The pages of the first segment were lost when the file system shut down, and the boot is the same."""
    rack.start_single({})
    rack.create_topic("ledger", 1, segment_ms=1000)
    with Session(rack.address) as session:
        for hours in (4, 3, 2, 1):
            assert session.produce("ledger", hours_ago(hours)).error == 0
    [machine] = rack.machines
    rack.nodes[0].kill()
    first = machine.data / "ledger-0" / f"{0:020}.log"
    first.write_bytes(bytes(first.stat().st_size))
    machine.boot(keeps_boot_id=True)
    rack.start()
    with Session(rack.address) as session:
        assert session.end_offset("ledger") == 0
