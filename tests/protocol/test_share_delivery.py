"""The records that ShareFetch acquires, and the effects of acknowledgements, over the bare protocol."""

import time

import pytest

from harness import errors
from harness.batch import Batch, decode_all, small
from harness.newest_kafka import QUICK_GROUPS
from harness.session import NOT_READY, until_ready
from harness.share_queue import HOUR_MS, Queue
from harness.share_session import ACCEPT, GAP, REJECT, RELEASE, RENEW, acquired, configure_group, offsets, rows
from harness.share_state import ACKNOWLEDGED, AVAILABLE
from harness.waiting import until, until_equal
from protocol.test_transactional_requests import END_RAISING, producer_of, write

REFERENCE = "kafka-4.4"
BROKER_SETTINGS = QUICK_GROUPS | {"log.cleaner.backoff.ms": 50}


@pytest.mark.parametrize("value", [b"job", b"job" * 10_000], ids=["copied", "from-file"])
def test_limits_and_modes(queue, value):
    queue.produce(*[4] * 8, value=value)
    member = queue.member()
    assert member.take(max_records=1) == [(0, 3, 1)]
    assert member.take(max_records=9, batch_size=5) == [(4, 11, 1), (12, 15, 1)]
    assert member.take(max_bytes=1) == [(16, 19, 1)]
    assert member.take(mode=1, max_records=3) == [(20, 22, 1)]
    answer = member.fetch(mode=1, max_records=2)
    assert offsets(acquired(answer)) == [23, 24]
    batches = decode_all(rows(answer)[0].records)
    assert [(batch.base_offset, batch.values) for batch in batches] == [(20, [value] * 4), (24, [value] * 4)]


@pytest.mark.many_shards
def test_max_records_holds_for_all_partitions_and_none_is_starved(broker, topic):
    with Queue(broker, topic, partitions=6) as queue:
        for partition in range(6):
            queue.produce(400, partition=partition)
        member, served = queue.member(), set()
        for _ in range(190):
            answer = member.fetch(mode=1, max_records=2)
            assert len(offsets(acquired(answer))) <= 2
            served |= {row.index for row in rows(answer) if row.acquired}
        assert len(served) == 6


def test_only_the_holder_acknowledges_and_all_or_nothing_counts(queue):
    queue.produce(4, 4)
    first, second = queue.member("first"), queue.member("second")
    assert (first.take(max_records=1), second.take()) == ([(0, 3, 1)], [(4, 7, 1)])
    assert first.acknowledge((0, 3, ACCEPT), (4, 4, ACCEPT)) == errors.INVALID_RECORD_STATE
    assert second.acknowledge((4, 8, ACCEPT)) == second.acknowledge((9, 9, ACCEPT)) == errors.INVALID_REQUEST
    assert second.acknowledge((4, 7, ACCEPT, RELEASE, REJECT, GAP)) == 0
    assert second.acknowledge((4, 4, ACCEPT)) == errors.INVALID_RECORD_STATE
    assert first.take() == [(5, 5, 2)]
    assert first.acknowledge((0, 3, ACCEPT), (5, 5, ACCEPT)) == 0
    assert second.acknowledge((0, 7, RELEASE)) == 0, "offsets below the start are ignored"
    assert acquired(second.fetch()) == []


def test_one_open_record_holds_the_window_until_the_setting_grows(queue):
    queue.configure(partition_max_record_locks=100)
    queue.produce(*[60] * 4)
    member = queue.member()
    assert member.take() == [(0, 119, 1)]
    assert acquired(member.fetch((1, 119, ACCEPT))) == []
    queue.configure(partition_max_record_locks=121)
    assert member.take() == [(120, 179, 1)]
    assert member.acknowledge((0, 0, ACCEPT)) == 0
    assert member.take() == [(180, 239, 1)]


def test_a_poison_record_gets_less_and_less_company(queue):
    queue.produce(8)
    member = queue.member()
    for last, deliveries in [(7, 1), (7, 2), (7, 3), (3, 4), (0, 5)]:
        assert member.take() == [(0, last, deliveries)]
        assert member.acknowledge((0, last, RELEASE)) == 0
    assert member.take() == [(1, 1, 5)]


def test_a_lock_runs_out_unless_it_is_renewed(queue):
    queue.configure(record_lock_duration_ms=2000, delivery_count_limit=2)
    queue.produce(2)
    holder, other = queue.member("holder"), queue.member("other")
    holder.take()

    def renew_and_fetch():
        limits = dict.fromkeys(("max_wait_ms", "min_bytes", "max_bytes", "max_records"), 0)
        renewed = holder.fetch((0, 0, RENEW), is_renewal=True, **limits)
        assert (renewed.lock_ms, rows(renewed)[0].acknowledge_error) == (2000, 0)
        return acquired(other.fetch())

    assert until("the other lock runs out", renew_and_fetch) == [(1, 1, 2)]
    assert holder.acknowledge((1, 1, ACCEPT)) == errors.INVALID_RECORD_STATE
    until("the second timeout archives it", lambda: not renew_and_fetch() and queue.states[0].summary()[3] == 1)
    queue.configure(renew_acknowledge_enable="false")
    assert holder.acknowledge((0, 0, RENEW), is_renewal=True) == errors.INVALID_RECORD_STATE


def test_read_committed_skips_aborted_records_and_waits_for_open_ones(queue):
    queue.configure(isolation_level="read_committed")
    admin, name, member = queue.admin, queue.name, queue.member()
    producer_id, epoch = producer_of(admin, name)
    for commits in (True, False, True, None):
        until_equal(lambda epoch=epoch: write(admin, name, name, (producer_id, epoch), 0), 0)
        if commits is not None:
            end = {"transactional_id": name, "producer_id": producer_id, "producer_epoch": epoch, "committed": commits}
            not_ready = {*NOT_READY, errors.CONCURRENT_TRANSACTIONS}
            epoch = until_ready(lambda end=end: admin.call("EndTxn", END_RAISING, **end), not_ready).producer_epoch
    # Kafka hands out the markers too, and needs the client to acknowledge them.
    assert offsets(member.take()) == ([0, 1, 3, 4, 5] if queue.broker.is_reference else [0, 4])
    queue.configure(isolation_level="read_uncommitted")
    assert member.take() == [(6, 6, 1)]


def test_deleted_records_are_skipped_and_their_locks_stay(queue):
    queue.produce(2, 10)
    member = queue.member()
    member.take(max_records=1)
    assert member.acknowledge((1, 1, RELEASE)) == 0
    queue.admin.call("DeleteRecords", 2, topics=[{"name": queue.name, "partitions": [{"offset": 5}]}])
    # Kafka delivers the whole batch in which the log starts.
    assert member.take() == [(2 if queue.broker.is_reference else 5, 11, 1)]
    assert member.acknowledge((0, 0, ACCEPT), (5, 11, ACCEPT)) == 0


def test_batches_that_compaction_has_removed_do_not_hold_the_window(broker, topic):
    with Queue(broker, topic, cleanup_policy="compact", segment_ms=1, min_cleanable_dirty_ratio=0) as queue:
        # Kafka stalls if the removed records fill the window.
        queue.configure(partition_max_record_locks=1000 if broker.is_reference else 100)
        queue.produce(300)
        member = queue.member()
        member.take()
        assert member.acknowledge((0, 299, RELEASE)) == 0
        queue.produce(1)

        def is_compacted():
            assert queue.admin.produce(topic, Batch([(b"other", b"rolls the segment")])).error == 0
            return int.from_bytes(queue.admin.fetch(topic, 0).records[:8], "big") == 300

        until("the first batch is gone", is_compacted)
        assert member.take(max_records=1) == [(300, 300, 1)]


def test_holes_in_the_stored_state_are_delivered(queue):
    queue.produce(4, 4, 4)
    assert queue.states[0].write(1, (3, 4, ACKNOWLEDGED, 1), (7, 8, AVAILABLE, 2)) == 0
    assert queue.member().take() == [(1, 2, 1), (5, 6, 1), (7, 8, 3), (9, 11, 1)]


@pytest.mark.parametrize(("reset", "first"), [("earliest", 0), ("by_duration:PT2H", 1), ("by_duration:PT10M", None)])
def test_auto_offset_reset(broker, topic, reset, first):
    with Queue(broker, topic, start=-1) as queue:
        queue.configure(auto_offset_reset=reset)
        for hours in (3, 1):
            queue.admin.produce(topic, small(b"job", base_timestamp=int(time.time() * 1000) - hours * HOUR_MS))
        member = queue.member()
        if first is None and broker.is_reference:
            until_equal(lambda: [row.error for row in rows(member.fetch())], [errors.OFFSET_NOT_AVAILABLE])
        elif first is None:
            assert [row.error for row in rows(member.fetch())] == [0]
            until_equal(queue.states[0].start, 2)
        queue.produce(1)
        assert member.take() == [(2 if first is None else first, 2, 1)]


def test_invalid_settings_are_refused(queue):
    for wrong in (
        {"auto_offset_reset": "by_duration:P1H"}, {"delivery_count_limit": 11}, {"partition_max_record_locks": 4001},
        {"record_lock_duration_ms": 60_001}, {"isolation_level": "serializable"},
    ):
        assert configure_group(queue.admin, queue.name, **wrong) == errors.INVALID_CONFIG, wrong


def test_an_acknowledgement_from_before_a_reset_is_fenced(queue):
    queue.produce(4)
    member = queue.member()
    member.take()
    assert queue.states[0].initialize(2, state_epoch=5) == 0
    assert member.acknowledge((0, 3, ACCEPT)) == errors.NOT_LEADER_OR_FOLLOWER
    assert member.take() == [(2, 3, 1)]
