"""Does a consumer get its offsets from a coordinator that is named before it knows of its role?"""

import logging
from contextlib import closing

import confluent_kafka
import pytest

from harness.batch import small
from harness.cluster import Cluster
from harness.errors import COORDINATOR_LOAD_IN_PROGRESS
from harness.helper_threads import stopped_helpers
from harness.nodes import CONTROLLER_ID
from harness.session import Session, until_ready
from harness.waiting import until, until_equal

pytestmark = pytest.mark.cluster

SETTINGS = {
    "offsets.topic.num.partitions": 2,
    "offsets.topic.replication.factor": 1,
    "corelane.fast.failover.enable": "false",
}


def group_of(broker_id, session):
    """The first call creates the topic of the offsets."""
    for group in "ab":
        found = until_ready(lambda group=group: session.call("FindCoordinator", 4, keys=[group]).coordinators[0])
        if found.node_id == broker_id:
            return group
    raise AssertionError(f"broker {broker_id} coordinates no group")


def test_librdkafka_reads_from_a_new_cluster_whose_coordinator_lags(tmp_path, caplog):
    """It repeats an OffsetFetch after COORDINATOR_LOAD_IN_PROGRESS, but after no other error of a coordinator."""
    caplog.set_level(logging.DEBUG, "consumer")
    with Cluster(tmp_path, ["corelane"] * 2, None, controller="corelane", settings=SETTINGS) as cluster:
        cluster.controller.settings |= {"broker.session.timeout.ms": 60_000, "corelane.fast.failover.enable": "false"}
        cluster.start().create_topic("t", [1])
        cluster.links.silence(2, CONTROLLER_ID)
        with Session(cluster.brokers[1].address) as session:
            assert session.produce("t", small(b"first")).error == 0
            group = group_of(2, session)
        with Session(cluster.brokers[2].address) as session:
            assert session.call("OffsetFetch", 7, group_id=group, topics=None).error == COORDINATOR_LOAD_IN_PROGRESS
        settings = {"bootstrap.servers": cluster.brokers[1].address, "group.id": group, "auto.offset.reset": "earliest"}
        logged = {"debug": "protocol", "logger": logging.getLogger("consumer"), "enable.auto.commit": False}
        with closing(confluent_kafka.Consumer(settings | logged)) as consumer:
            consumer.assign([confluent_kafka.TopicPartition("t", 0)])
            received = []

            def poll():
                received.extend(consumer.consume(1, 0.1))
                return received

            def has_met_broker_2():
                # It may ask broker 2 for the coordinator instead. It then goes on asking there, and fetches no offsets.
                refusals = caplog.text.count("/2: Received FindCoordinatorResponse")
                return "Received OffsetFetchResponse" in caplog.text or refusals >= 3

            until("broker 2 has answered", lambda: poll() or has_met_broker_2())
            cluster.links.heal()
            assert [(message.error(), message.value()) for message in until("a record", poll)] == [(None, b"first")]


def test_a_coordinator_that_still_opens_its_log_is_loading(brokers):
    broker = brokers.create("corelane-1", **{"offsets.topic.num.partitions": 1}).start()
    with Session(broker.address) as session:

        def fetch_offsets():
            return session.call("OffsetFetch", 7, group_id="g", topics=None).error

        with stopped_helpers(broker):
            until_ready(lambda: session.call("FindCoordinator", 4, keys=["g"]).coordinators[0])
            assert fetch_offsets() == COORDINATOR_LOAD_IN_PROGRESS
        until_equal(fetch_offsets, 0)
