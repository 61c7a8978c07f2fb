"""The promises of share partitions that go beyond Kafka's, and their metrics."""

import os
import signal

import pytest

from harness import errors
from harness.broker import free_port
from harness.connection import FOR_EVER_MS
from harness.monitoring import scraped
from harness.newest_kafka import QUICK_GROUPS
from harness.session import until_ready
from harness.share_queue import Queue
from harness.share_session import ACCEPT, FINAL_EPOCH, REJECT, RELEASE, ShareSession, acquired, rows
from harness.share_state import ShareState
from harness.topics import by_leader, create_topic
from harness.waiting import until_equal

ASKS_KAFKA = False
BROKER_SETTINGS = QUICK_GROUPS


@pytest.fixture
def stale(queue):
    """A member that has acknowledged four records. Its session keeps the share partition in memory."""
    queue.produce(4)
    member = queue.member("stale")
    member.take()
    assert member.acknowledge((0, 3, ACCEPT)) == 0
    return member


def test_a_kill_before_the_first_acknowledgement_loses_nothing_with_latest(broker, topic):
    with Queue(broker, topic, start=-1) as queue:
        queue.produce(2)
        member = queue.member()
        assert acquired(member.fetch()) == []
        until_equal(queue.states[0].start, 2)
        queue.produce(4)
        assert member.take() == [(2, 5, 1)]
        queue.kill_and_start()
        member = queue.member()
        assert member.take() == [(2, 5, 1)]
        assert member.acknowledge((3, 4, ACCEPT, RELEASE)) == 0
        queue.kill_and_start()
        assert queue.member().take() == [(2, 2, 1), (4, 4, 2), (5, 5, 1)]


def test_a_stop_answers_a_long_poll_and_uses_up_no_attempt(queue):
    queue.produce(1)
    member = queue.member()
    member.take()
    member.begin("ShareFetch", max_wait_ms=FOR_EVER_MS)
    queue.member("witness").fetch()
    queue.broker.stop()
    assert acquired(member.finish("ShareFetch")) == []
    queue.broker.start()
    assert queue.member().take() == [(0, 0, 1)]


def test_the_last_session_releases_records_of_a_partition_that_it_has_forgotten(queue):
    queue.configure(record_lock_duration_ms=60_000)
    queue.produce(2)
    member = queue.member()
    member.take()
    assert rows(member.fetch(forgotten=[{"topic_id": queue.topic_id, "partitions": [0]}])) == []
    assert member.acknowledge(epoch=FINAL_EPOCH) == 0
    assert queue.member("next").take() == [(0, 1, 2)]


def test_a_reset_and_a_deletion_reach_a_waiting_session(queue, stale):
    stale.begin("ShareFetch", max_wait_ms=FOR_EVER_MS)
    until_ready(lambda: queue.admin.call("FindCoordinator", 4, keys=[queue.name]).coordinators[0])
    reset = {"group_id": queue.name, "topics": [{"name": queue.name, "partitions": [{"start_offset": 1}]}]}
    assert until_ready(lambda: queue.admin.call("AlterShareGroupOffsets", 0, **reset)).error == 0
    assert acquired(stale.finish("ShareFetch")) == [(1, 3, 1)]
    assert until_ready(lambda: queue.admin.call("DeleteGroups", 2, groups=[queue.name]).results[0]).error == 0
    queue.produce(1)
    [row] = rows(stale.fetch(max_wait_ms=FOR_EVER_MS))
    assert (row.error, row.acquired) == (errors.UNKNOWN_SERVER_ERROR, [])


@pytest.mark.usefixtures("stale")
def test_a_new_member_sees_that_another_broker_has_made_the_state_anew(queue):
    assert queue.states[0].delete() == queue.states[0].initialize(0) == 0
    queue.produce(1)
    assert queue.member("new").take() == [(0, 4, 1)]


def test_a_huge_batch_does_not_widen_the_window_without_bound(queue):
    queue.produce(25_000)
    member = queue.member()
    assert member.take() == [(0, 19_999, 1)]
    assert member.acknowledge((0, 19_999, *[RELEASE, ACCEPT] * 10_000)) == 0
    assert member.take() == [(offset, offset, 2) for offset in range(0, 20_000, 2)]


def test_each_shard_of_a_core_direct_listener_has_its_own_sessions(brokers, topic):
    broker = brokers.create("direct-2", **QUICK_GROUPS).start()
    topic_id = create_topic(broker, topic, 2)
    (here, [own]), (there, [foreign]) = by_leader(broker.address, topic).items()
    assert ShareState(broker.address, "g", topic_id, own).initialize(0) == 0
    with ShareSession(here, "g", "m", topic_id, (0, 1)) as first, ShareSession(there, "g", "m", topic_id, ()) as second:
        answer = first.fetch(max_wait_ms=FOR_EVER_MS)
        [refused], [leader] = [row for row in rows(answer) if row.error], answer.endpoints
        assert (refused.index, refused.error) == (foreign, errors.NOT_LEADER_OR_FOLLOWER)
        assert (leader.node_id, f"{leader.host}:{leader.port}") == (refused.leader.id, there)
        assert first.fetch().error == second.fetch().error == first.fetch().error == 0


def test_acknowledgements_that_arrive_together_share_a_write(brokers, topic):
    port = free_port()
    broker = brokers.create("corelane-1", **QUICK_GROUPS, **{"corelane.admin.address": f"127.0.0.1:{port}"}).start()
    with Queue(broker, topic) as queue:
        members = [queue.member(f"m{number}") for number in range(10)]
        for member in members:
            queue.produce(1)
            member.take()
        broker.process.send_signal(signal.SIGSTOP)
        os.waitpid(broker.process.pid, os.WUNTRACED)
        for offset, member in enumerate(members):
            member.begin("ShareAcknowledge", (offset, offset, ACCEPT))
        broker.process.send_signal(signal.SIGCONT)
        assert {row.error for member in members for row in rows(member.finish("ShareAcknowledge"))} == {0}
        assert 0 < scraped(port)["corelane_share_state_writes_total"] <= len(members) / 2


def test_metrics_count_the_work_and_idle_partitions_cause_none(brokers, broker_kind, topic):
    port = free_port()
    broker = brokers.create(broker_kind, **QUICK_GROUPS, **{"corelane.admin.address": f"127.0.0.1:{port}"}).start()

    def expect(samples):
        until_equal(lambda: {name: value for name, value in scraped(port).items() if name in samples}, samples)

    def sizes(sessions, partitions):
        return {
            "kafka_server_sharesessioncache_sharesessionscount": sessions,
            "kafka_server_sharesessioncache_sharepartitionscount": partitions,
            "corelane_share_partitions": partitions,
        }

    with Queue(broker, topic, partitions=20) as queue:
        queue.configure(record_lock_duration_ms=2000)
        queue.produce(7)
        member = queue.member()
        sent = sum(len(row.records) for row in rows(member.fetch(max_wait_ms=FOR_EVER_MS)))
        assert member.acknowledge(topics=member.topics([0], (0, 2, ACCEPT, ACCEPT, REJECT))) == 0
        expect(sizes(1, 20) | {
            'kafka_server_sharegroupmetrics_recordacknowledgements_total{ackType="Accept"}': 2,
            'kafka_server_sharegroupmetrics_recordacknowledgements_total{ackType="Reject"}': 1,
            f'kafka_server_brokertopicmetrics_bytesout_total{{topic="{topic}"}}': sent,
            f'kafka_server_brokertopicmetrics_totalfetchrequests_total{{topic="{topic}"}}': 1,
            "corelane_share_lock_timeouts_total": 4,
            "corelane_share_state_writes_total": 2,
        })
    expect(sizes(0, 0))
