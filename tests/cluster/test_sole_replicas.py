"""Does the high watermark hold when the only replica of a partition gains and loses followers?"""

import pytest

from harness.batch import decode_all, small
from harness.cluster import Cluster
from harness.errors import NOT_ENOUGH_REPLICAS, NOT_LEADER_OR_FOLLOWER
from harness.patient_cluster import HOUR_MS
from harness.session import Session
from harness.waiting import until, until_equal

CLUSTERS = ["corelane"]
ASKS_KAFKA = False


def move(cluster, topic, replicas):
    topics = [{"name": topic, "partitions": [{"index": 0, "replicas": replicas}]}]
    answered = cluster.change("AlterPartitionReassignments", 0, topics=topics)
    assert answered.error == 0 and answered.topics[0].partitions[0].error == 0, answered


@pytest.mark.parametrize("flush", [1, 1_000_000])
def test_the_only_replica_gains_and_loses_a_follower(cluster, flush):
    topic = f"sole-{flush}"
    cluster.create_topic(topic, [1], min_insync_replicas=2, flush_messages=flush)
    with Session(cluster.brokers[1].address) as session:
        assert session.produce(topic, small(b"alone")).error == 0
        cluster.pause(2)
        move(cluster, topic, [1, 2])
        assert session.end_offset(topic) == 1
        assert session.produce(topic, small(b"during the copy")).error == 0
        assert session.end_offset(topic) == 2
        move(cluster, topic, None)
        assert session.end_offset(topic) == 2
        assert session.produce(topic, small(b"alone again")).error == 0
        move(cluster, topic, [1, 2])
        cluster.resume(2)
        cluster.await_isr(topic, 1, 2)
        assert session.produce(topic, small(b"on both")).error == 0
        cluster.pause(2)
        assert session.produce(topic, small(b"hidden"), acks=1).error == 0
        assert session.end_offset(topic) == 4
        move(cluster, topic, [1])
        assert session.end_offset(topic) == 5
        cluster.resume(2)
    move(cluster, topic, [2])
    until("it has moved", lambda: cluster.partition(topic).replicas == [2])
    cluster.brokers[2].stop()
    cluster.start_broker(2)
    with Session(cluster.await_leader(topic, 2).address) as session:
        assert session.end_offset(topic) == 5
        assert session.produce(topic, small(b"alone elsewhere")).error == 0
        assert session.end_offset(topic) == 6


def produce(cluster, topic, value, acks=-1):
    with Session(cluster.brokers[1].address) as session:
        return session.produce(topic, small(value), acks=acks).error


def values(broker, topic):
    with Session(broker.address) as session:
        return [value for batch in decode_all(session.fetch(topic, 0).records) for value in batch.values]


def check_moves_take_records(cluster):
    """Each topic asks for more replicas in sync than it has. The leader is killed during the copy."""
    moves = {"moved-one": ([1], [3]), "moved-two": ([1, 2], [3, 2])}
    for topic, (before, _) in moves.items():
        cluster.create_topic(topic, before, min_insync_replicas=3)
    cluster.links.refuse(1, 3)
    cluster.links.refuse(2, 3)
    for topic, (_, after) in moves.items():
        move(cluster, topic, after)
        assert produce(cluster, topic, b"during the copy") == 0
    cluster.kill(1)
    cluster.start_broker(1)
    cluster.await_leader("moved-one", 1)
    cluster.links.heal()
    for topic, (_, after) in moves.items():
        until_equal(lambda topic=topic: cluster.partition(topic).replicas, after)
        assert values(cluster.await_leader(topic, *after), topic) == [b"during the copy"]


def check_eligible_replica_has_all(cluster):
    """One of two new replicas catches up, falls behind, and is elected."""
    topic = "moved-eligible"
    cluster.create_topic(topic, [1], min_insync_replicas=2)
    for link in [(1, 2), (1, 3), (2, 3)]:
        cluster.links.refuse(*link)
    move(cluster, topic, [1, 2, 3])
    assert produce(cluster, topic, b"alone") == 0
    cluster.brokers[3].stop()
    cluster.links.heal()
    cluster.await_isr(topic, 1, 2)
    assert produce(cluster, topic, b"on two") == 0
    cluster.brokers[2].stop()
    cluster.await_isr(topic, 1)
    cluster.settle()
    assert produce(cluster, topic, b"refused") == NOT_ENOUGH_REPLICAS
    assert produce(cluster, topic, b"hidden", acks=1) == 0
    assert values(cluster.brokers[1], topic) == [b"alone", b"on two"]
    cluster.brokers[1].stop()
    cluster.start_broker(2)
    cluster.start_broker(3)
    assert values(cluster.await_leader(topic, 2), topic) == [b"alone", b"on two"]


each_check = pytest.mark.parametrize("check", [check_moves_take_records, check_eligible_replica_has_all])


@each_check
def test_a_move_with_too_few_replicas(cluster, check):
    check(cluster)


@each_check
def test_such_a_move_under_the_last_release(format_5_program, tmp_path, cluster_toolbox, request, check):
    cluster = Cluster(tmp_path, ["corelane"] * 3, cluster_toolbox, controller="corelane")
    request.addfinalizer(cluster.end)
    cluster.controller.binary = format_5_program
    check(cluster.start())


# Kafka's controllers leave this to their periodic election.
@pytest.mark.only_controller("corelane")
def test_the_only_replica_leads_again_when_its_directory_recovers(controller_kind, cluster_toolbox, tmp_path):
    topic = "recovering"
    # Two such records do not fit into one segment.
    large = bytes(600_000)
    cluster = Cluster(tmp_path, ["corelane"] * 2, cluster_toolbox, controller=controller_kind)
    # The election must not wait for the next check of the sessions.
    cluster.controller.settings["broker.session.timeout.ms"] = HOUR_MS
    with cluster:
        cluster.start()
        cluster.create_topic(topic, [1], segment_bytes=1 << 20)
        assert produce(cluster, topic, large) == 0
        obstacle = cluster.brokers[1].directory / f"{topic}-0" / f"{1:020}.log"
        obstacle.mkdir()
        until_equal(lambda: produce(cluster, topic, large), NOT_LEADER_OR_FOLLOWER)
        obstacle.rmdir()
        until_equal(lambda: produce(cluster, topic, large), 0)
