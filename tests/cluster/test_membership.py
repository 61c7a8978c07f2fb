"""Does the controller see a broker as it sees one of Apache Kafka's, while it comes, stands still, stops and dies?"""

import re

import pytest

from harness.nodes import CONTROLLER_ID
from harness.waiting import until

OURS = 2


@pytest.mark.default_controllers("corelane", "kafka")
def test_every_broker_follows_the_metadata_log(cluster):
    status = cluster.tool("kafka-metadata-quorum", "describe", "--status")
    assert re.search(rf"LeaderId: +{CONTROLLER_ID}\n", status)
    observers = re.search(r"CurrentObservers: +(.*)", status)[1]
    # One that another test has removed is listed for five minutes more.
    assert set(map(int, re.findall(r'"id": (\d+)', observers))) >= set(cluster.brokers)

    def have_lag_0() -> bool:
        lines = cluster.tool("kafka-metadata-quorum", "describe", "--replication").splitlines()[1:]
        rows = [line.split() for line in lines if line]
        # A directory that another test has replaced is listed for five minutes more.
        found = {(int(row[0]), row[-1]) for row in rows if row[3] == "0"}
        return found >= {(CONTROLLER_ID, "Leader"), *((number, "Observer") for number in cluster.brokers)}

    until("all observers have lag 0", have_lag_0)


def test_tools_find_every_broker_through_each(cluster):
    for number in cluster.brokers:
        versions = cluster.tool("kafka-broker-api-versions", through=number)
        assert sorted(map(int, re.findall(r"\(id: (\d+) rack: \S+ isFenced: false\) -> \(", versions))) == [1, 2, 3]
        endpoints = cluster.tool("kafka-cluster", "list-endpoints", through=number)
        for broker in cluster.brokers.values():
            assert re.search(rf"(?m)^{broker.node_id} +127\.0\.0\.1 +{broker.port} ", endpoints), endpoints


def test_a_paused_broker_is_fenced_until_it_goes_on(cluster):
    cluster.pause(OURS)
    until("it is fenced", lambda: cluster.unfenced() == {1, 3})
    cluster.resume(OURS)
    until("it is unfenced", lambda: cluster.unfenced() == {1, 2, 3})


@pytest.mark.default_controllers("corelane", "kafka")
def test_a_stop_hands_leadership_over_first(cluster):
    cluster.create_topic("handed-over", [OURS, 1, 3])
    cluster.brokers[OURS].stop()
    # The broker ends only when the controller has moved its partitions, so nothing more is waited for.
    cluster.settle()
    partition = cluster.partition("handed-over")
    assert (partition.leader_id, set(partition.isr)) == (1, {1, 3})
    cluster.start_broker(OURS)
    cluster.await_isr("handed-over", 1, 2, 3)


def test_a_restart_waits_for_the_end_of_the_old_session(cluster):
    broker = cluster.brokers[OURS]
    cluster.kill(OURS)
    said = len(broker.log_path.read_text())
    cluster.start_broker(OURS)
    assert OURS in cluster.unfenced()
    # Apache Kafka has hardly started by then. Corelane's controller needs no wait (test_fast_failover.py).
    if not broker.is_reference and cluster.controller_kind == "kafka":
        assert "the controllers still have a session of broker 2" in broker.log_path.read_text()[said:]
