"""Does a node that is broker and controller serve other brokers, and does a single node become such a node?"""

import pytest

from crash.check import assert_nothing_lost, consume_all, producer_epochs, read_acknowledged
from crash.test_kill import Load
from harness.batch import decode_all, small
from harness.combined_cluster import CombinedCluster
from harness.nodes import CONTROLLER_ID
from harness.session import Session, begin_coordinating, until_ready
from harness.topics import create_topic
from harness.waiting import until

RECORDS_PER_SECOND = 300


@pytest.fixture
def combined_with(tmp_path, cluster_toolbox):
    made = []

    def make(*kinds):
        made.append(CombinedCluster(tmp_path, kinds, cluster_toolbox))
        return made[-1]

    yield make
    for cluster in made:
        cluster.end()


@pytest.mark.full_only
def test_it_serves_brokers_of_both_kinds(combined_with):
    cluster = combined_with("kafka", "corelane").start()
    replicas = [CONTROLLER_ID, 1, 2]
    cluster.create_topic("orders", *(replicas[first:] + replicas[:first] for first in range(3)), min_insync_replicas=2)
    for index, number in enumerate(replicas):
        with Session(cluster.brokers[number].address) as session:
            assert session.produce("orders", small(b"before"), partition=index).error == 0
            topic = {"name": f"through-{number}", "replication_factor": 3}
            assert session.call("CreateTopics", 7, topics=[topic]).topics[0].error == 0
    # Its own controller moves its partitions before it ends.
    cluster.combined.stop()
    cluster.await_leader("orders", 1)
    with Session(cluster.brokers[1].address) as session:
        assert session.produce("orders", small(b"meanwhile")).error == 0
    cluster.start_broker(CONTROLLER_ID)
    cluster.await_isr("orders", *replicas)
    assert [batch.values for batch in decode_all(cluster.await_equal_logs("orders"))] == [[b"before"], [b"meanwhile"]]


def test_a_single_node_gets_a_second_broker(combined_with, brokers, tmp_path, request):
    cluster = combined_with()
    node = cluster.combined
    single = brokers.create("corelane-2", **{"node.id": CONTROLLER_ID, "log.dirs": node.directory})
    single.port = node.port
    single.start()
    create_topic(single, "orders", 2)
    create_topic(single, "there")
    with Session(single.address) as session:
        begin_coordinating(session)
        cluster.id = session.call("DescribeCluster", 0).cluster_id
    load = Load(single, tmp_path, {"orders": 2}, RECORDS_PER_SECOND)
    request.addfinalizer(load.end)
    load.await_progress()
    single.stop()

    node.write_properties()
    cluster.start_broker(CONTROLLER_ID)
    cluster.add_broker(2, "corelane")
    load.await_progress()
    targets = [[CONTROLLER_ID, 2], [2, CONTROLLER_ID]]
    partitions = [{"index": index, "replicas": replicas} for index, replicas in enumerate(targets)]
    with Session(cluster.brokers[2].address) as session:
        moved = session.call("AlterPartitionReassignments", 0, topics=[{"name": "orders", "partitions": partitions}])
        assert [partition.error for partition in moved.topics[0].partitions] == [0, 0], moved
        until("the move has ended", lambda: not session.call("ListPartitionReassignments", 0, topics=None).topics)
    cluster.elect_preferred_leaders()
    cluster.await_leader("orders", 2, index=1)
    load.await_progress()

    load.stop()
    stored = consume_all(cluster.address, {"orders": 2})
    assert_nothing_lost(read_acknowledged(load.path), stored, producer_epochs(cluster, "orders"))
    for index in range(2):
        cluster.await_isr("orders", CONTROLLER_ID, 2, index=index)
        cluster.await_equal_logs("orders", index)
    with Session(node.address) as session:
        asked = {"group_id": "g", "topics": [{"name": "there", "partitions": [0]}]}
        assert until_ready(lambda: session.call("OffsetFetch", 7, **asked)).topics[0].partitions[0].offset == 5


def test_it_goes_on_without_its_brokers_only_when_it_is_told_to(combined_with):
    cluster = combined_with("corelane").start()
    cluster.create_topic("orders", [1, CONTROLLER_ID])
    with Session(cluster.brokers[1].address) as session:
        assert session.produce("orders", small(b"on both")).error == 0
    cluster.kill(CONTROLLER_ID)
    cluster.kill(1)
    node = cluster.combined
    del node.settings["corelane.controller.listen"]
    node.write_properties()
    with pytest.raises(AssertionError, match="broker 1 belongs to this cluster"):
        node.start()

    node.settings["corelane.controller.listen"] = "false"
    node.write_properties()
    with Session(cluster.await_leader("orders", node.start().node_id).address) as session:
        until("it takes records", lambda: session.produce("orders", small(b"alone")).error == 0)
        assert session.end_offset("orders") == 2


def test_it_stops_at_once_after_its_broker_was_unregistered(combined_with):
    cluster = combined_with("corelane").start()
    assert cluster.change("UnregisterBroker", 0, broker_id=CONTROLLER_ID).error == 0
    cluster.combined.stop()
    cluster.start_broker(CONTROLLER_ID)
    assert cluster.unfenced() == {1, CONTROLLER_ID}


def test_it_begins_no_new_cluster_on_an_empty_directory(combined_with):
    cluster = combined_with()
    cluster.combined.write_properties()
    with pytest.raises(AssertionError, match="For a new cluster, run"):
        cluster.combined.start()
