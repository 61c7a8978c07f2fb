"""Does the coordinator of a share group work with share coordinators and leaders on other brokers?"""

from harness.batch import small
from harness.session import Session
from harness.share_group import ShareGroup
from harness.share_state import ShareState
from harness.waiting import until_equal

CLUSTERS = ["mixed", "corelane"]


def test_every_coordinator_knows_the_lag_at_every_leader(cluster, topic):
    cluster.create_topic(topic, [1], [2], [3])
    for index in range(3):
        with Session(cluster.leader(topic, index).address) as session:
            assert session.produce(topic, small(*[b"v"] * (index + 2)), partition=index).error == 0
    with Session(cluster.leader(topic).address) as session:
        topic_id = session.call("Metadata", 12, topics=[{"name": topic}]).topics[0].topic_id
    # Consecutive names map to consecutive partitions, and so to all brokers.
    for number in range(6):
        group = ShareGroup(cluster.leader(topic).address, f"{topic}-{number}")
        # While the state topic is new, Kafka's group coordinator backs off twice for up to 15 s, and does not answer.
        assert [ShareState(group.address, group.name, topic_id, index).start() for index in range(3)] == [-1] * 3
        [reset] = group.reset(topic, {0: 1, 1: 1, 2: 1}).topics
        assert [partition.error for partition in reset.partitions] == [0, 0, 0]
        until_equal(group.offsets, {(topic, index): (1, index + 1) for index in range(3)})
        assert group.delete() == 0
        assert set(group.offsets({topic: [0, 1, 2]}).values()) == {(-1, -1)}
