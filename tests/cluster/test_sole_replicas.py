"""Does the high watermark hold when the only replica of a partition gains and loses followers?"""

import pytest

from harness.batch import small
from harness.errors import NOT_ENOUGH_REPLICAS
from harness.session import Session
from harness.waiting import until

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
        assert session.produce(topic, small(b"refused")).error == NOT_ENOUGH_REPLICAS
        assert session.produce(topic, small(b"hidden"), acks=1).error == 0
        assert session.end_offset(topic) == 1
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
