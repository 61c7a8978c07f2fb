"""Does a tiered cluster of Apache Kafka become one of Corelane, and go back, while transactions run?"""

import json

import pytest

from crash.supervised_work import SupervisedWork
from harness.session import Session
from harness.tiered_kafka import TieredCluster
from harness.waiting import until
from tiered.ledger import SECONDS_MAX, Ledger, verify
from tiered.logs import LOCAL_START, TIERED_TOPIC, TOPIC_RESOURCE, checked

# A lower rate comes in bursts, for which Kafka's brokers make producers raise their epochs.
RECORDS_PER_SECOND = 300
# Segments end by time, so that some leave the disks during each step.
ROLLING = {"remote.storage.enable": "true", "segment.ms": 3_000, "local.retention.bytes": 1}

pytestmark = [pytest.mark.full_only, pytest.mark.cluster]


def await_sync(cluster):
    def is_in_sync():
        return not json.loads(cluster.corelane("status", "--json"))["lacking"]

    until("all replicas are in sync", is_in_sync, SECONDS_MAX)


def local_start(cluster, topic):
    def ask():
        with Session(cluster.await_leader(topic, *cluster.brokers).address) as session:
            return checked(session.list_offset(topic, LOCAL_START, version=9))

    return until(f"the leader of {topic} tells its local start", ask).offset


def await_tiering(work):
    """The clients go on, and further records of each topic are only remote."""
    work.await_progress()
    before = {topic: local_start(work.cluster, topic) for topic in work.topics}

    def have_risen():
        return all(local_start(work.cluster, topic) > start for topic, start in before.items())

    until(f"the local starts rise above {before}", have_risen, SECONDS_MAX)


def assert_verified(cluster):
    """An upload that a stop has cut short is no finding."""
    assert verify(cluster.address, cluster.brokers[1].properties_path) == (0, [])


@pytest.mark.alone
def test_a_tiered_cluster_moves_to_corelane_and_back(tmp_path, toolbox):
    with TieredCluster(tmp_path, ["kafka"] * 3, toolbox) as cluster:
        work = SupervisedWork(cluster.start(), tmp_path, RECORDS_PER_SECOND, **ROLLING)
        try:
            cluster.create_topic("ledger", [1, 2, 3], **TIERED_TOPIC)
            ledger = Ledger(cluster.address, "ledger")
            ledger.write()
            await_tiering(work)
            assert_verified(cluster)
            for program in ("corelane", "kafka"):
                for number in cluster.brokers:
                    cluster.change_program(number, program)
                    await_sync(cluster)
                    # The new program leads, and so uploads, beside the other kind.
                    for topic in (*work.topics, "ledger"):
                        cluster.elect(topic, number, *(other for other in cluster.brokers if other != number))
                    await_tiering(work)
                    if program == "kafka":
                        ledger.await_kafka()
                    ledger.check()
                cluster.change_controller(program)
                ledger.write()
                ledger.await_tiered()
                assert_verified(cluster)
            ledger.check()
            work.finish()
        finally:
            work.end()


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
