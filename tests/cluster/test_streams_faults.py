"""Does an application of a streams group count each click once, while its instances and the brokers are killed?"""

from contextlib import ExitStack

import pytest

from crash.test_kill_streams import (
    PARTITIONS,
    PROGRESS_SECONDS_MAX,
    Application,
    Clicks,
    Output,
    assert_each_click_counted_once,
    assert_each_click_joined_once,
)
from harness.session import Session, until_ready
from harness.streams_group import StreamsGroup, subtopology
from harness.voting_cluster import BROKERS
from harness.waiting import until

GROUP = "clicks-application"
LAYOUTS = ["own", "beside-kafka", "with-a-kafka-broker"]


def coordinator(cluster):
    with Session(cluster.running()[0].address) as session:
        return until_ready(lambda: session.call("FindCoordinator", 3, key=GROUP)).node_id


def move_coordinator(cluster, number):
    coordinator(cluster)
    replicas = [number, *(other for other in BROKERS if other != number)]
    partitions = [{"index": index, "replicas": replicas} for index in range(cluster.partitions("__consumer_offsets"))]
    cluster.change("AlterPartitionReassignments", 0, topics=[{"name": "__consumer_offsets", "partitions": partitions}])

    def leads_all():
        cluster.change("ElectLeaders", 2, election_type=0, topics=None)
        return all(cluster.partition("__consumer_offsets", it["index"]).leader_id == number for it in partitions)

    until(f"broker {number} coordinates all groups", leads_all)


def is_stable_with_standbys(cluster):
    with Session(cluster.brokers[coordinator(cluster)].address) as session:
        group = session.call("StreamsGroupDescribe", 0, groups=[GROUP]).groups[0]
    has_standbys = any(member.assignment.standby_tasks for member in group.members)
    return (group.state, len(group.members), has_standbys) == ("Stable", 4, True)


@pytest.mark.default_cases(layout=["own"])
@pytest.mark.parametrize("layout", LAYOUTS[:2])
def test_the_controller_creates_the_topics_and_members_outlive_their_coordinator(group_cluster):
    cluster = group_cluster
    cluster.create_topic("in", BROKERS, BROKERS)
    move_coordinator(cluster, 2)
    with Session(cluster.brokers[2].address) as session:
        wide = StreamsGroup(session, "wide", subtopology("in", logs=[{"name": "w", "replication_factor": 4}])).join("m")
        until("the refusal comes", lambda: "Creation failed: w (Unable to replicate" in wide.beat().status[0].detail)
        group = StreamsGroup(session, GROUP, subtopology("in", logs=[{"name": "log", "replication_factor": 3}]))
        members = group.join("a"), group.join("b", instance_id="i")
        group.settle(*members)
    cluster.settle()
    before = [member.active for member in members]
    cluster.kill(2)
    until("another broker coordinates", lambda: coordinator(cluster) != 2)
    with Session(cluster.brokers[coordinator(cluster)].address) as group.session:
        group.settle(*members)
    assert [member.active for member in members] == before == [{"0_0"}, {"0_1"}]
    assert len(cluster.partition("log", 1).replicas) == 3


@pytest.mark.full_only
@pytest.mark.parametrize("layout", LAYOUTS)
def test_kills_of_each_coordinator_and_each_instance(group_cluster, tmp_path):
    cluster = group_cluster
    for topic in ("clicks", "users", "joined", "counts"):
        replicas = ([*BROKERS[index:], *BROKERS[:index]] for index in range(PARTITIONS))
        cluster.create_topic(topic, *replicas, min_insync_replicas=2)
    with Session(cluster.running()[0].address) as session:
        assert StreamsGroup(session, GROUP).configure(num_standby_replicas=1, session_timeout_ms=15_000).error == 0
    instances = [
        Application(cluster, tmp_path / client, client, "replication.factor=3", "topic.min.insync.replicas=2")
        for client in ("streams-4.3", "streams-4.4")
    ]
    clicks, output = Clicks(cluster), Output(cluster)
    with ExitStack() as cleanup:
        for end in (clicks.is_over.set, output.close, *(instance.kill for instance in instances)):
            cleanup.callback(end)
        instances[0].start()
        # Beside Kafka, broker 1 is Kafka's. Ours stores the topology, and each takes the group from the other.
        for number in (2, 1, 3):
            move_coordinator(cluster, number)
            victim, survivor = instances
            survivor.start()
            until("both instances work", lambda: is_stable_with_standbys(cluster), PROGRESS_SECONDS_MAX)
            output.wait_for(clicks.count + 1, f"before the kill of broker {number}", victim)
            cluster.kill(number)
            victim.kill()
            output.wait_for(clicks.count + 100, f"without broker {number}", survivor)
            cluster.repair()
            instances.reverse()
        clicks.stop()
        output.wait_for(clicks.count, "at the end", survivor)
    assert_each_click_joined_once(output.joined, clicks.count)
    assert_each_click_counted_once(output.counts, clicks.counts())
