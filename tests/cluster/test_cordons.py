"""A broker whose directories are all cordoned gets no new partitions, under our controller and under Kafka's."""

import pytest

from harness.errors import INVALID_REPLICATION_FACTOR, INVALID_REQUEST
from harness.session import Session
from harness.waiting import until_equal

NEW = 4
SET = 0


def cordon(through, value):
    configs = [{"name": "cordoned.log.dirs", "operation": SET, "value": str(value)}]
    with Session(through.address) as session:
        resources = [{"type": 4, "name": str(NEW), "configs": configs}]
        return session.call("IncrementalAlterConfigs", 1, resources=resources).results[0].error


@pytest.mark.parametrize("kind", ["corelane", pytest.param("kafka", marks=pytest.mark.full_only)])
@pytest.mark.full_only
def test_a_cordoned_broker_gets_no_new_partitions(cluster, kind):
    def create_on_all():
        topic = {"name": "everywhere", "num_partitions": 1, "replication_factor": NEW}
        return cluster.change("CreateTopics", 7, topics=[topic], validate_only=True).topics[0].error

    cluster.add_broker(NEW, kind)
    broker = cluster.brokers[NEW]
    try:
        until_equal(create_on_all, 0)
        assert {cordon(through, "/no/such/disk") for through in cluster.running()} == {INVALID_REQUEST}
        assert cordon(broker, f"*,{broker.directory}") == INVALID_REQUEST
        assert cordon(broker, broker.directory) == 0
        until_equal(create_on_all, INVALID_REPLICATION_FACTOR)
        broker.stop()
        cluster.start_broker(NEW)
        until_equal(create_on_all, INVALID_REPLICATION_FACTOR)
        assert cordon(broker, "") == 0
        until_equal(create_on_all, 0)
    finally:
        resources = [{"type": 4, "name": str(NEW), "configs": [{"name": "cordoned.log.dirs", "operation": 1}]}]
        with Session(broker.address) as session:
            session.call("IncrementalAlterConfigs", 1, resources=resources)
        cluster.corelane("move", "--from", str(NEW))
        cluster.remove_broker(NEW)
