"""Do brokers of Apache Kafka and of Corelane share a tiered partition in one cluster?"""

import json

import pytest

from harness.tiered_kafka import TieredCluster
from harness.waiting import until
from tiered.ledger import SECONDS_MAX, Ledger, verify
from tiered.logs import TIERED_TOPIC, TOPIC_RESOURCE

pytestmark = [pytest.mark.full_only, pytest.mark.cluster]


def await_sync(cluster):
    def is_in_sync():
        return not json.loads(cluster.corelane("status", "--json"))["lacking"]

    until("all replicas are in sync", is_in_sync, SECONDS_MAX)


def assert_verified(cluster):
    """An upload that a stop has cut short is no finding."""
    assert verify(cluster.address, cluster.brokers[1].properties_path) == (0, [])


@pytest.mark.parametrize(("uploader", "emptied"), [("kafka", "corelane"), ("corelane", "kafka")])
def test_an_emptied_replica_begins_with_the_uploads_of_the_other_kind(tmp_path, toolbox, uploader, emptied):
    with TieredCluster(tmp_path, [uploader, emptied, "corelane"], toolbox) as cluster:
        cluster.start().create_topic("ledger", [1, 2], **TIERED_TOPIC)
        ledger = Ledger(cluster.address, "ledger")
        ledger.write()
        ledger.await_tiered()
        # With this retention, a replica would keep whatever it has fetched.
        keep = {"name": "local.retention.bytes", "operation": 0, "value": "-2"}
        resources = [{"type": TOPIC_RESOURCE, "name": "ledger", "configs": [keep]}]
        changed = cluster.change("IncrementalAlterConfigs", 1, resources=resources)
        assert changed.results[0].error == 0, changed

        cluster.brokers[2].stop()
        cluster.replace_disk(2)
        cluster.start_broker(2)
        await_sync(cluster)
        assert cluster.await_equal_logs("ledger")[:8] != bytes(8), "the replica begins at offset 0"

        # Its epochs, producers and open transactions come from the last remote segment.
        cluster.elect("ledger", 2, 1)
        cluster.await_leader("ledger", 2)
        if emptied == "kafka":
            # Kafka 4.3.1 deletes the producer snapshot that it has just downloaded (truncateFullyAndReloadSnapshots).
            ledger.check_records()
        else:
            ledger.check()
        assert_verified(cluster)
