"""Which topologies and heartbeats does a coordinator of streams groups refuse, and which topics does it create?"""

import random

import pytest

from harness.errors import GROUP_ID_NOT_FOUND, INVALID_REQUEST, STREAMS_INVALID_TOPOLOGY
from harness.newest_kafka import QUICK_GROUPS
from harness.streams_group import (
    INCORRECTLY_PARTITIONED_TOPICS,
    MISSING_INTERNAL_TOPICS,
    MISSING_SOURCE_TOPICS,
    STALE_TOPOLOGY,
    StreamsGroup,
    StreamsMember,
    subtopology,
    topology,
)
from harness.topics import create_topic
from harness.waiting import until

REFERENCE = "kafka-4.4"
BROKER_SETTINGS = QUICK_GROUPS
UNRESOLVED = "Failed to compute number of partitions for all repartition topics"
UNEQUAL = "Following topics do not have the same number of partitions"


@pytest.fixture(scope="module", autouse=True)
def sources(broker_of_module):
    for count, name in enumerate(["one", "two", "three"], start=1):
        create_topic(broker_of_module, name, partitions=count)


def fixed(name, partitions):
    return {"name": name, "partitions": partitions}


def internal_counts(group):
    parts = group.describe().topology.subtopologies
    topics = [it for part in parts for it in part.repartition_source_topics + part.state_changelog_topics]
    return {it.name: it.partitions for it in topics}


def refusal(session, name, *subtopologies, **fields):
    group = StreamsGroup(session, name, *subtopologies)
    answer = StreamsMember(group, "m", {}).send(**fields)
    assert group.describe().error == GROUP_ID_NOT_FOUND
    return answer.error, answer.error_message


def test_invalid_requests(session, topic):
    for fields, message in [
        ({"member_id": " ", "group_id": ""}, "MemberId can't be empty."),
        ({"group_id": ""}, "GroupId can't be empty."),
        ({"instance_id": ""}, "InstanceId can't be empty."),
        ({"rack_id": ""}, "RackId can't be empty."),
        ({"rebalance_timeout_ms": -1}, "RebalanceTimeoutMs must be provided in first request."),
        ({"active_tasks": None}, "ActiveTasks must be empty when (re-)joining."),
        ({"standby_tasks": [{}]}, "StandbyTasks must be empty when (re-)joining."),
        ({"warmup_tasks": [{}]}, "WarmupTasks must be empty when (re-)joining."),
        ({"topology": None}, "Topology must be non-null when (re-)joining."),
        ({"member_epoch": -2}, "InstanceId can't be null."),
        ({"member_epoch": -3}, "MemberEpoch is -3, but must be greater than or equal to -2."),
        ({"member_epoch": 1, "warmup_tasks": None}, "If one task-type is non-null, all must be non-null."),
        ({"member_epoch": 1}, "Topology can only be provided when (re-)joining."),
        ({"topology": topology({"source_topic_regex": ["t.*"]})},
         "Regular expressions for source topics are not supported yet."),
        ({"task_offsets": [{"subtopology_id": "0"}] * 2},
         "Task offsets contain a duplicate entry for subtopology 0 and partition 0."),
    ]:
        assert refusal(session, topic, subtopology("one"), **fields) == (INVALID_REQUEST, message)
    for epoch, message in [(1, f"Streams group {topic} not found."), (-1, f"Group {topic} not found.")]:
        assert refusal(session, topic, member_epoch=epoch, topology=None) == (GROUP_ID_NOT_FOUND, message)


def test_invalid_topologies(session, topic):
    for part, message in [
        (subtopology("__consumer_offsets", "a b", logs=["__share_group_state"]),
         ("Use of Kafka internal topics __consumer_offsets,__share_group_state in a Kafka Streams topology is "
          "prohibited.")),
        (subtopology("a b", "a b", writes=[".."]), "Topic names a b,.. are not valid topic names."),
        (subtopology("one", logs=[fixed("c", 1)]),
         "Changelog topic c must have an undefined partition count, but it is set to 1."),
        (subtopology(), "No source topics found for subtopology 0"),
        (subtopology(reads=["r"]), f"{UNRESOLVED}, because a repartition source topic is never used as a sink topic."),
        (subtopology(reads=["r"], writes=["r"]),
         f"{UNRESOLVED}. There may be loops in the topology that cannot be resolved."),
    ]:
        assert refusal(session, topic, part) == (STREAMS_INVALID_TOPOLOGY, message)


def test_topologies_on_which_kafka_fails_get_a_reason(broker, session, topic):
    for malformed, reason in [
        (topology(subtopology("one"), epoch=-1), "non-negative"),
        (topology(subtopology("one"), subtopology("two") | {"subtopology_id": "0"}), "defined twice"),
        (topology(subtopology("one") | {"copartition_groups": [{"source_topics": [1]}]}), "names no topic"),
        (topology(subtopology("one", logs=["c", "c"])), "topic c twice"),
        (topology(subtopology("one", logs=[{"name": "c", "topic_configs": [{"key": "k"}] * 2}])), "sets k twice"),
        (topology(subtopology(reads=[fixed("r", -1)])), "negative"),
    ]:
        error, message = refusal(session, topic, topology=malformed)
        assert error == -1 if broker.is_reference else error == STREAMS_INVALID_TOPOLOGY and reason in message


def test_bounds(broker, session, topic):
    if broker.is_reference:
        pytest.skip("Kafka has no such bounds")
    long = "x" * 32_000
    large = [{"key": str(number), "value": long} for number in range(40)]
    for parts, reason in [
        ([subtopology("one")] * 4_097, "more than 4096 subtopologies"),
        ([subtopology(reads=[fixed("r", 2**31 - 1)])], "2147483647 tasks"),
        ([subtopology(reads=[fixed(f"r{number}", 30_000) for number in range(10)])], "300000 partitions"),
        ([subtopology("one") | {"subtopology_id": long}], "longer than 128"),
        ([subtopology("one", logs=[{"name": "c", "topic_configs": large}])], "raise max.message.bytes"),
        ([subtopology(long, f"y{long}")], "Topic names xxx"),
    ]:
        error, message = refusal(session, topic, *parts)
        assert error == STREAMS_INVALID_TOPOLOGY and reason in message
    for fields, reason in [
        ({"process_id": long}, "longer than 128"),
        ({"client_tags": large[:5]}, "shorten them"),
        ({"client_tags": [{"key": "k"}] * 2}, "twice"),
        ({"client_tags": [{"key": "k"}] * 65}, "more than 64"),
        ({"member_epoch": 1, "topology": None, "active_tasks": [{"partitions": range(40_000)}]}, "40000 tasks"),
    ]:
        error, message = refusal(session, topic, subtopology("one"), **fields)
        assert error == INVALID_REQUEST and reason in message


def test_incorrect_partition_counts(session, topic):
    for number, (parts, detail) in enumerate([
        ([subtopology("two", "three", joins=True)], f"{UNEQUAL}: [{{three=3, two=2}}]"),
        ([subtopology(reads=[fixed("p", 1), fixed("q", 2)], joins=True)], f"{UNEQUAL}: [{{p=1, q=2}}]"),
        ([subtopology(reads=[fixed("p", 1)], joins=True), subtopology(reads=[fixed("q", 2)])], f"{UNEQUAL}: [{{p=1}}]"),
        ([subtopology("two", reads=[fixed("p", 5)], joins=True)],
         ("Number of partitions [5] of repartition topic [p] doesn't match number of partitions [2] of the source "
          "topic.")),
        ([subtopology("two", logs=["three"])],
         "Existing topic three has different number of partitions: expected 2, found 3"),
    ]):
        member = StreamsGroup(session, f"{topic}-{number}", *parts).join("m")
        assert (member.statuses, member.active) == ({INCORRECTLY_PARTITIONED_TOPICS: detail}, set())


def test_internal_topics_are_created(session, topic):
    changelog = {"name": "log", "topic_configs": [{"key": "cleanup.policy", "value": "compact"}]}
    group = StreamsGroup(
        session, topic,
        subtopology(reads=["second"], logs=[changelog]),
        subtopology(reads=["first"], writes=["second"]),
        subtopology("one", "three", writes=["first", "joined", "given"]),
        subtopology("two", reads=["joined"], joins=True),
        subtopology(reads=[fixed("given", 4)]),
    )
    member = group.join("m")
    assert member.statuses[MISSING_INTERNAL_TOPICS].endswith(" and 2 additional topics")
    assert (member.active, group.describe().state, internal_counts(group)["log"]) == (set(), "NotReady", 0)
    group.settle(member)
    assert internal_counts(group) == {"first": 3, "second": 3, "log": 3, "joined": 2, "given": 4}
    assert (len(member.active), member.statuses) == (15, {})
    resource = {"resource_type": 2, "resource_name": "log", "configuration_keys": ["cleanup.policy"]}

    def policies():
        return [it.value for it in session.call("DescribeConfigs", 4, resources=[resource]).results[0].configs]

    # The coordinator's shard may know the topic before this connection's does.
    until("the changelog is described", policies)
    assert policies() == ["compact"]


def test_counts_that_depend_on_the_order_of_subtopologies(session, topic):
    """Kafka takes the inputs that it knows when it visits a writer, and visits "11" before "2"."""
    chance, found = random.Random(1), []
    for size in (12, 13, 25):
        names = [f"{topic}-{size}-{number}" for number in range(size)]
        parts = [subtopology("two", writes=names[:1])]
        for number in range(1, size):
            source = chance.choice([[], ["one"], ["one"], ["three"]])
            parts.append(subtopology(*source, reads=[names[number - 1]], writes=[names[number]]))
        chance.shuffle(parts)
        group = StreamsGroup(session, f"{topic}-{size}", *parts)
        group.settle(group.join("m"))
        found.append("".join(map(str, map(internal_counts(group).get, names[:-1]))))
    assert found == ["22211333311", "222231331333", "221331133331331111331333"]


def test_a_failed_creation_is_reported(session, topic):
    part = subtopology("one", logs=[{"name": "wide", "replication_factor": 3}])
    member = StreamsGroup(session, topic, part).join("m")
    expected = "Internal topics are missing: wide; Creation failed: wide (Unable to replicate the partition 3 time(s)"
    until("the reason comes", lambda: "failed" in member.beat().status[0].detail)
    assert member.statuses[MISSING_INTERNAL_TOPICS].startswith(expected)


def test_tasks_follow_the_source_topic(broker, session, topic):
    group = StreamsGroup(session, topic, subtopology(topic))
    member = group.join("m")
    missing = {MISSING_SOURCE_TOPICS: f"Source topics {topic} are missing."}
    assert member.statuses == missing
    listed = session.call("ListGroups", 5, states=["not_ready"], types=["Streams"]).groups
    assert (topic, "streams", "NotReady", "streams") in [tuple(vars(it).values()) for it in listed]
    create_topic(broker, topic)
    until("one task", lambda: member.beat() and member.active == {"0_0"})
    session.call("CreatePartitions", 3, topics=[{"name": topic, "count": 2}])
    until("two tasks", lambda: member.beat() and member.active == {"0_0", "0_1"})
    session.call("DeleteTopics", 5, topic_names=[topic])
    until("no task", lambda: member.beat() and not member.active)
    assert member.statuses == missing


def test_a_topology_cannot_be_updated(broker, session, topic):
    group = StreamsGroup(session, topic, subtopology("three"))
    group.join("first", topology=topology(subtopology("one", "two"), epoch=1)).leave()
    newcomer = StreamsMember(group, "new", {})
    for other in (topology(subtopology("one"), epoch=1), topology(subtopology("one", "two"), epoch=2)):
        answer = newcomer.send(topology=other)
        assert (answer.error, answer.error_message) == (INVALID_REQUEST, "Topology updates are not supported yet.")
    stale = "The member's topology epoch 0 is behind the group's topology epoch 1."
    assert group.join("old").statuses == {STALE_TOPOLOGY: stale}
    # Only Kafka minds the order of a list.
    reordered = newcomer.send(topology=topology(subtopology("two", "one"), epoch=1))
    assert reordered.error == (INVALID_REQUEST if broker.is_reference else 0)
