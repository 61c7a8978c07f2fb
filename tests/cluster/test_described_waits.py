"""Does `groups describe` ask each leader why a queue waits, and name a leader that cannot tell?"""

import pytest

from harness.cluster import Cluster
from harness.record_commands import Commands
from harness.session import Session
from harness.share_group import ShareGroup
from harness.share_queue import PATIENT_QUEUES, keyed
from harness.share_session import ShareSession
from harness.waiting import until_equal

pytestmark = pytest.mark.full_only
SMALL_WINDOWS = PATIENT_QUEUES | {
    "group.share.partition.max.record.locks": 100,
    "offsets.topic.replication.factor": 1,
    "share.coordinator.state.topic.replication.factor": 1,
    "share.coordinator.state.topic.min.isr": 1,
}


@pytest.mark.parametrize("second", ["corelane", "kafka"])
def test_each_leader_is_asked(tmp_path, cluster_toolbox, request, second):
    kinds = ["corelane", second]
    cluster = Cluster(tmp_path, kinds, cluster_toolbox, controller="corelane", settings=SMALL_WINDOWS)
    request.addfinalizer(cluster.end)
    cluster.start()
    for number, broker in cluster.brokers.items():
        topic = f"jobs{number}"
        cluster.create_topic(topic, [number], min_insync_replicas=1)
        assert ShareGroup(broker.address, "g").reset(topic, {0: 0}).error == 0
        with Session(broker.address) as session:
            topic_id = session.call("Metadata", 12, topics=[{"name": topic}]).topics[0].topic_id
            assert [session.produce(topic, keyed([topic] * count)).error for count in (100, number)] == [0, 0]
        member = ShareSession(broker.address, "g", "m", topic_id)
        request.addfinalizer(member.socket.close)
        member.take(max_records=100)
    commands = Commands(cluster.brokers[2].address)

    def waits():
        rows = commands.rows("groups", "describe", "g")
        return [row["wait"] and (row["wait"]["key"], row["wait"]["behind"]) for row in rows]

    until_equal(waits, [("jobs1", 1), ("jobs2", 2) if second == "corelane" else None])
    notes = commands.errors("groups", "describe", "g", status=0)
    assert ("broker 2 is Apache Kafka" in notes) == (second != "corelane")
