"""Does a share partition follow its leader to another broker and back, and notice a reset there?"""

import subprocess

import pytest

from harness.batch import Batch, small
from harness.broker import Corelane
from harness.cluster import Cluster
from harness.connection import FOR_EVER_MS
from harness.errors import FENCED_LEADER_EPOCH, NOT_LEADER_OR_FOLLOWER
from harness.newest_kafka import QUICK_GROUPS
from harness.session import Session
from harness.share_session import ACCEPT, ShareSession, acquired, rows
from harness.share_state import STATE_TOPIC, ShareState
from harness.waiting import until


@pytest.fixture
def jobs(cluster_toolbox, tmp_path, request):
    """Two brokers, and the id of a topic with three records for the group `g`."""
    cluster = Cluster(tmp_path, ["corelane", "corelane"], cluster_toolbox, controller="corelane")
    request.addfinalizer(cluster.end)
    for broker in cluster.brokers.values():
        broker.settings |= QUICK_GROUPS
    cluster.start().create_topic("jobs", [1, 2])
    here = cluster.brokers[1].address
    with Session(here) as session:
        topic_id = session.call("Metadata", 12, topics=[{"name": "jobs"}]).topics[0].topic_id
        assert session.produce("jobs", Batch([(key, b"job") for key in (b"a", b"b", b"c")])).error == 0
    assert ShareState(here, "g", topic_id).initialize(0) == 0
    return cluster, topic_id


@pytest.mark.full_only
def test_an_idle_session_sees_the_reset_by_another_broker_in_time(jobs):
    cluster, topic_id = jobs
    here = cluster.brokers[1].address
    with ShareSession(here, "g", "m", topic_id) as member:
        member.take()
        assert member.acknowledge((0, 2, ACCEPT)) == 0
        assert ShareState(here, "g", topic_id).initialize(1, state_epoch=5) == 0
        assert until("the routine check", lambda: acquired(member.fetch(max_wait_ms=5000))) == [(1, 2, 1)]


def test_a_former_leader_forgets_its_locks_and_learns_of_later_acknowledgements(jobs):
    cluster, topic_id = jobs
    here, there = cluster.brokers[1].address, cluster.brokers[2].address
    with ShareSession(here, "g", "m", topic_id) as first, ShareSession(there, "g", "m", topic_id) as second:
        assert first.take() == [(0, 2, 1)]
        assert first.acknowledge((1, 1, ACCEPT)) == 0
        first.begin("ShareFetch", max_wait_ms=FOR_EVER_MS)
        cluster.elect("jobs", 2, 1)
        assert [row.error for row in rows(first.finish("ShareFetch"))] == [NOT_LEADER_OR_FOLLOWER]
        answer = first.fetch((0, 0, ACCEPT))
        [row], [leader] = rows(answer), answer.endpoints
        assert (row.acknowledge_error, row.leader.id, leader.node_id) == (NOT_LEADER_OR_FOLLOWER, 2, 2)

        assert second.take() == [(0, 0, 1), (2, 2, 1)]
        assert second.acknowledge((0, 0, ACCEPT)) == 0
        cluster.elect("jobs", 1, 2)
        assert first.take() == [(2, 2, 1)]


@pytest.mark.parametrize("order", [pytest.param("none", marks=pytest.mark.full_only), "key"])
def test_the_removal_of_a_follower_keeps_the_locks_and_begins_no_takeover(jobs, order):
    cluster, topic_id = jobs
    here = cluster.brokers[1].address
    settings = f"corelane.share.order={order},corelane.share.order.takeover.ms=3600000,share.auto.offset.reset=earliest"
    alter = ["configs", "alter", "--bootstrap-server", here, "--group", "g", "--add-config", settings]
    subprocess.run([Corelane.binary, *alter], check=True, timeout=60)
    cluster.settle()
    state = ShareState(here, "g", topic_id)
    assert state.initialize(state_epoch=1) == 0
    one = {"max_records": 1, "mode": 1}
    with ShareSession(here, "g", "m", topic_id) as holder, ShareSession(here, "g", "n", topic_id) as other:
        assert holder.take(**one) == [(0, 0, 1)]
        epoch = state.summary()[1]
        cluster.elect("jobs", 1)
        until("the new epoch is registered", lambda: state.summary()[1] == epoch + 1)
        assert other.take(**one) == [(1, 1, 1)]
        assert holder.acknowledge((0, 0, ACCEPT)) == 0


@pytest.mark.full_only
@pytest.mark.parametrize(("leader", "restarts"), [(2, False), (1, False), (2, True), (1, True)])
def test_a_later_leader_rewinds_a_state_that_was_ahead_of_the_log(jobs, leader, restarts):
    cluster, topic_id = jobs
    here, there = cluster.brokers[1].address, cluster.brokers[2].address
    cluster.await_equal_logs("jobs")
    # The state says that the first leader has delivered records that the second never got.
    assert ShareState(here, "g", topic_id).write(5) == 0
    cluster.elect("jobs", 2, 1)
    with Session(there) as session:
        assert session.produce("jobs", small(b"d", b"e", b"f")).error == 0
    cluster.await_equal_logs("jobs")
    if restarts:
        cluster.brokers[leader].stop()
        cluster.start_broker(leader)
        cluster.await_isr("jobs", 1, 2)
    cluster.elect("jobs", leader, 3 - leader)
    with ShareSession(cluster.brokers[leader].address, "g", "m", topic_id) as member:
        assert member.take() == [(3, 5, 1)]
        assert ShareState(here, "g", topic_id).write(6) == FENCED_LEADER_EPOCH


@pytest.mark.full_only
@pytest.mark.parametrize("coordinator", [2, 3])
def test_beside_kafka_a_loss_is_found_and_no_job_is_repeated(cluster_toolbox, tmp_path, request, coordinator):
    cluster = Cluster(tmp_path, ["corelane", "corelane", "kafka"], cluster_toolbox, controller="corelane")
    request.addfinalizer(cluster.end)
    for broker in cluster.brokers.values():
        broker.settings |= QUICK_GROUPS | {"share.coordinator.state.topic.num.partitions": 1}
    cluster.start().create_topic(STATE_TOPIC, [coordinator])

    def begin(topic, *replicas):
        cluster.create_topic(topic, replicas)
        with Session(cluster.brokers[1].address) as session:
            topic_id = session.call("Metadata", 12, topics=[{"name": topic}]).topics[0].topic_id
        state = ShareState(cluster.brokers[1].address, topic, topic_id)
        assert state.initialize(0) == 0
        return state

    def produce(topic, *replicas):
        cluster.elect(topic, *replicas)
        with Session(cluster.brokers[replicas[0]].address) as session:
            assert session.produce(topic, small(b"a", b"b")).error == 0
        cluster.await_equal_logs(topic)

    healthy = begin("healthy", 3, 1, 2)
    with ShareSession(cluster.brokers[3].address, "healthy", "m", healthy.topic_id) as member:
        for first, replicas in [(0, (3, 1, 2)), (2, (3, 1))]:
            produce("healthy", *replicas)
            assert member.take() == [(first, first + 1, 1)]
            assert member.acknowledge((first, first + 1, ACCEPT)) == 0
    assert healthy.summary()[1] < cluster.partition("healthy").leader_epoch
    produce("healthy", 1, 3)
    with ShareSession(cluster.brokers[1].address, "healthy", "m", healthy.topic_id) as member:
        assert member.take() == [(4, 5, 1)]

    lost = begin("lost", 1, 3)
    assert lost.write(1) == 0
    produce("lost", 3, 1)
    cluster.elect("lost", 1, 3)
    with ShareSession(cluster.brokers[1].address, "lost", "m", lost.topic_id) as member:
        assert member.take() == [(0 if coordinator == 2 else 1, 1, 1)]
    assert ("covers offsets 0 to 0" in cluster.brokers[1].log_path.read_text()) == (coordinator == 3)
