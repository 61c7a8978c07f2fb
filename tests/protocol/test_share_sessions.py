"""Share sessions over the bare protocol: epochs, connections, errors, long polls, limits and quotas."""

import select
import uuid

import pytest

from harness import errors
from harness.connection import FOR_EVER_MS
from harness.newest_kafka import QUICK_GROUPS
from harness.share_queue import Queue
from harness.share_session import ACCEPT, FINAL_EPOCH, RELEASE, RENEW, acquired, rows
from harness.waiting import until, until_equal

REFERENCE = "kafka-4.4"
SESSIONS_MAX = 20
BROKER_SETTINGS = QUICK_GROUPS | {
    "group.share.max.size": SESSIONS_MAX, "group.share.max.share.sessions": SESSIONS_MAX, "quota.window.num": 2,
}


def wait_for_ever(member, **fields):
    member.begin("ShareFetch", **{"max_wait_ms": FOR_EVER_MS, "min_bytes": 1} | fields)


def is_silent(member) -> bool:
    return not select.select([member.socket], [], [], 0)[0]


@pytest.mark.parametrize("version", [1, 2])
def test_both_requests_count_the_same_epoch(queue, version):
    member = queue.member()
    member.version = version
    for epoch in (1, FINAL_EPOCH):
        assert member.fetch(epoch=epoch).error == member.acknowledge(epoch=epoch) == errors.SHARE_SESSION_NOT_FOUND
    assert member.acknowledge() == errors.INVALID_SHARE_SESSION_EPOCH
    assert member.fetch((0, 0, ACCEPT)).error == errors.INVALID_REQUEST
    assert member.fetch().lock_ms == 30_000
    assert member.acknowledge() == 0
    for epoch in (1, 3, -2):
        assert member.fetch(epoch=epoch).error == member.acknowledge(epoch=epoch) == errors.INVALID_SHARE_SESSION_EPOCH
    assert rows(member.fetch()) == []
    assert rows(member.fetch(epoch=FINAL_EPOCH)) == []
    assert member.fetch().error == errors.SHARE_SESSION_NOT_FOUND


def test_malformed_requests_are_refused(queue):
    member = queue.member()
    for wrong in ({"group_id": None}, {"member_id": None}, {"member_id": ""}, {"member_id": "m" * 37}):
        assert member.fetch(**wrong).error == member.acknowledge(**wrong) == errors.INVALID_REQUEST, wrong
    queue.produce(5)
    member.take()
    assert member.fetch((0, 0, RENEW), is_renewal=True).error == errors.INVALID_REQUEST
    for batches in (
        [(1, 0, ACCEPT)], [(2, 3, ACCEPT), (0, 1, ACCEPT)], [(0, 0)], [(0, 2, ACCEPT, ACCEPT)], [(0, 0, 5)],
        [(0, 0, -1)], [(0, 0, RENEW)], [(0, 2**63 - 1, ACCEPT)], [(-(2**63), 2**63 - 1, ACCEPT, ACCEPT)],
    ):
        [row] = rows(member.fetch(*batches, max_records=0))
        assert row.acknowledge_error == member.acknowledge(*batches) == errors.INVALID_REQUEST, batches
    assert member.acknowledge((0, 4, ACCEPT)) == 0


def test_each_response_repeats_the_errors_of_partitions(queue):
    member = queue.member()
    unknown = [{"topic_id": uuid.uuid4(), "partitions": [{"index": 9}]}]
    for topics in (member.topics([7]) + unknown, []):
        found = {row.index: row.error for row in rows(member.fetch(topics=topics, max_wait_ms=FOR_EVER_MS))}
        assert found == {7: errors.UNKNOWN_TOPIC_OR_PARTITION, 9: errors.UNKNOWN_TOPIC_ID}
    assert member.acknowledge((0, 0, ACCEPT)) == errors.UNKNOWN_TOPIC_OR_PARTITION, "it was never fetched"


def test_a_partition_fails_while_it_has_no_state_or_topic(queue):
    assert queue.states[0].delete() == 0
    member = queue.member()
    until_equal(lambda: [row.error for row in rows(member.fetch())], [errors.UNKNOWN_SERVER_ERROR])
    queue.states[0].initialize(0)
    queue.produce(1)
    assert member.take() == [(0, 0, 1)]
    queue.admin.call("DeleteTopics", 5, topic_names=[queue.name])
    gone = {errors.UNKNOWN_TOPIC_ID, errors.UNKNOWN_TOPIC_OR_PARTITION}
    until("the topic is gone", lambda: {row.error for row in rows(member.fetch())} & gone)


@pytest.mark.parametrize("end", ["epoch", "connection"])
def test_the_end_of_a_session_releases_its_records(queue, end):
    first, second = queue.member("first"), queue.member("second")
    queue.produce(3)
    first.take()
    assert acquired(second.fetch()) == []
    if end == "epoch":
        assert first.acknowledge((0, 0, ACCEPT), epoch=FINAL_EPOCH) == 0
    else:
        assert first.acknowledge((0, 0, ACCEPT)) == 0
        # Kafka does not read a socket while its request waits.
        if not queue.broker.is_reference:
            wait_for_ever(first)
        first.socket.close()
    assert second.take() == [(1, 2, 2)]


def test_a_session_that_was_opened_again_outlasts_the_old_connection(queue):
    old, new, third = queue.member(), queue.member(), queue.member()
    queue.produce(2)
    old.take()
    assert acquired(new.fetch()) == []
    old.socket.close()
    assert acquired(new.fetch()) == []
    assert new.acknowledge((0, 0, ACCEPT)) == 0
    assert third.acknowledge((1, 1, ACCEPT), epoch=new.epoch) == 0, "any connection may use a session"


def test_a_forgotten_partition_gives_nothing_and_keeps_its_locks(queue):
    member = queue.member()
    queue.produce(2, 2)
    member.take(max_records=1)
    forgotten = [{"topic_id": queue.topic_id, "partitions": [0]}]
    [row] = rows(member.fetch((0, 0, ACCEPT), forgotten=forgotten, max_wait_ms=FOR_EVER_MS))
    assert (row.acknowledge_error, row.acquired) == (0, [])
    assert member.acknowledge((1, 1, ACCEPT)) == 0
    assert member.take(topics=member.topics([0])) == [(2, 3, 1)]


@pytest.mark.many_shards
def test_a_session_follows_its_connection_from_shard_to_shard(broker, topic):
    with Queue(broker, topic, partitions=2) as queue:
        member, other = queue.member(), queue.member("other")
        for partition in (0, 1):
            for offset in range(20):
                queue.produce(1, partition=partition)
                assert member.take() == [(offset, offset, 1)]
        assert member.acknowledge(topics=member.topics([0], (0, 19, ACCEPT)) + member.topics([1], (0, 18, ACCEPT))) == 0
        assert acquired(other.fetch()) == []
        member.socket.close()
        assert other.take() == [(19, 19, 2)]


@pytest.mark.many_shards
def test_one_batch_serves_every_waiting_member(queue):
    members = [queue.member(f"m{number}") for number in range(8)]
    for member in members:
        member.fetch()
        wait_for_ever(member, mode=1, max_records=1)
    queue.produce(len(members))
    taken = [acquired(member.finish("ShareFetch")) for member in members]
    assert sorted(taken) == [[(offset, offset, 1)] for offset in range(len(members))]
    # A release wakes nobody in Kafka.
    wait_for_ever(members[0], max_wait_ms=3000 if queue.broker.is_reference else FOR_EVER_MS)
    [(offset, _, _)] = taken[1]
    assert members[1].acknowledge((offset, offset, RELEASE)) == 0
    assert acquired(members[0].finish("ShareFetch")) == [(offset, offset, 2)]


@pytest.mark.many_shards
def test_min_bytes_counts_all_partitions_and_locks_nothing_meanwhile(broker, topic):
    with Queue(broker, topic, partitions=2) as queue:
        patient, other = queue.member("patient"), queue.member("other")
        patient.fetch()
        wait_for_ever(patient, min_bytes=1500)
        queue.produce(1, value=bytes(1000))
        assert other.take() == [(0, 0, 1)]
        queue.produce(1, value=bytes(1000))
        assert is_silent(patient)
        queue.produce(1, partition=1, value=bytes(1000))
        assert sorted(acquired(patient.finish("ShareFetch"))) == [(0, 0, 1), (1, 1, 1)]
        queue.produce(1)
        assert patient.take(min_bytes=1500) == [(2, 2, 1)], "the deadline ends the wait"


def test_a_session_beyond_the_limit_is_refused_after_its_wait(queue):
    members = [queue.member(f"m{number}") for number in range(SESSIONS_MAX)]
    for member in members:
        until_equal(lambda member=member: member.fetch(max_records=0).error, 0)
    waiting, late = queue.member("waiting"), queue.member("late")
    wait_for_ever(waiting)
    assert late.fetch().error == errors.SHARE_SESSION_LIMIT_REACHED
    assert is_silent(waiting)
    assert members[0].fetch(epoch=0).error == 0, "a member may replace its own"
    assert not any(member.acknowledge(epoch=FINAL_EPOCH) for member in members)
    assert late.fetch().error == 0


def test_a_throttled_fetch_gets_no_records(queue):
    entity = [{"type": "client-id", "name": "slow"}]
    quota = {"entity": entity, "ops": [{"key": "consumer_byte_rate", "value": 10_000.0}]}
    assert queue.admin.call("AlterClientQuotas", 1, entries=[quota]).entries[0].error == 0
    slow, other = queue.member("slow"), queue.member("other")
    other.fetch()
    queue.produce(*[1] * 20, value=bytes(4000))
    taken = []
    while not (answer := slow.fetch(max_records=1)).throttle_time_ms:
        taken += acquired(answer)
        assert len(taken) < 19
    assert acquired(answer) == []
    # Kafka leaves the record that it has held back locked.
    offset = len(taken) + queue.broker.is_reference
    assert other.take(max_records=1) == [(offset, offset, 1)]


def test_turning_share_groups_off_drops_sessions_and_locks(queue):
    def set_level(level, upgrade_type):
        update = {"feature": "share.version", "level": level, "upgrade_type": upgrade_type}
        assert queue.admin.call("UpdateFeatures", 2, updates=[update]).error == 0

    member = queue.member()
    queue.produce(1)
    member.take()
    set_level(0, upgrade_type=2)
    until_equal(lambda: member.fetch().error, errors.UNSUPPORTED_VERSION)
    assert member.acknowledge() == errors.UNSUPPORTED_VERSION
    set_level(1, upgrade_type=1)
    until_equal(lambda: member.fetch().error, errors.SHARE_SESSION_NOT_FOUND)
    assert queue.member().take() == [(0, 0, 1)]
