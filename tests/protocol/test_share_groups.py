"""The membership and the administration of share groups (KIP-932). Kafka 4.4.0 gives the same answers."""

from collections import Counter

import pytest

from harness.batch import small
from harness.errors import (
    GROUP_ID_NOT_FOUND,
    GROUP_MAX_SIZE_REACHED,
    INCONSISTENT_GROUP_PROTOCOL,
    INVALID_CONFIG,
    INVALID_REQUEST,
    NON_EMPTY_GROUP,
    UNKNOWN_MEMBER_ID,
    UNKNOWN_TOPIC_OR_PARTITION,
    UNSUPPORTED_VERSION,
)
from harness.newest_kafka import QUICK_GROUPS
from harness.session import Session
from harness.share_group import LEAVE, ShareGroup
from harness.topics import create_topic
from harness.waiting import until, until_equal

REFERENCE = "kafka-4.4"
SIZE_MAX = 8
BROKER_SETTINGS = QUICK_GROUPS | {"group.share.max.size": SIZE_MAX}
FENCED_MEMBER_EPOCH = 110
GROUP_RESOURCE = 32
UNKNOWN = (-1, -1)


@pytest.fixture
def group(broker, topic):
    return ShareGroup(broker.address, topic)


def refusal(answer):
    return answer.error, answer.error_message


def configure(session, group, **settings):
    configs = [{"name": "share." + name.replace("_", "."), "value": str(value)} for name, value in settings.items()]
    resource = {"type": GROUP_RESOURCE, "name": group.name, "configs": configs}
    return session.call("IncrementalAlterConfigs", 1, resources=[resource]).results[0].error


def test_a_member_joins_gets_its_partitions_and_leaves(broker, session, group, topic):
    topic_id = create_topic(broker, topic, 3)
    first = group.beat("a", topic, "absent", rack_id="r")
    assert (first.member_id, first.member_epoch, first.assignment.topic_partitions) == ("a", 2, [])
    group.settle({topic_id: 3})
    idle = group.beat("a")
    assert (idle.member_epoch, idle.assignment, idle.heartbeat_interval_ms) == (3, None, 200)
    assert group.beat("a", topic, "absent").assignment is not None

    seen = group.describe()
    assert (seen.state, seen.epoch, seen.assignment_epoch, seen.assignor) == ("Stable", 3, 3, "simple")
    [member] = seen.members
    assert (member.member_id, member.member_epoch, member.rack_id, member.client_host) == ("a", 3, "r", "/127.0.0.1")
    assert set(member.subscribed_topic_names) == {topic, "absent"}
    assert [(it.name, sorted(it.partitions)) for it in member.assignment.topic_partitions] == [(topic, [0, 1, 2])]
    listed = session.call("ListGroups", 5, types=["Share"], states=["stable"]).groups
    assert (group.name, "share", "share") in [(it.group_id, it.protocol_type, it.type) for it in listed]
    assert group.offsets() == {(topic, index): UNKNOWN for index in range(3)}

    group.leave("a")
    seen = group.describe()
    assert (seen.state, seen.epoch, seen.assignment_epoch, seen.members) == ("Empty", 4, 4, [])


@pytest.mark.many_shards
@pytest.mark.parametrize(("members", "partitions", "sharing"), [(3, 7, 1), (8, 1, 8), (6, 3, 2)])
def test_members_share_partitions_only_to_avoid_idling(broker, group, members, partitions, sharing):
    for member in range(members):
        group.beat(str(member), group.name)
    group.settle({create_topic(broker, group.name, partitions): partitions})
    assert set(Counter(it for assigned in group.assigned.values() for it in assigned).values()) == {sharing}
    loads = [len(assigned) for assigned in group.assigned.values()]
    assert 1 <= min(loads) <= max(loads) <= min(loads) + 1


def test_each_member_gets_only_its_own_topics(broker, group, topic):
    topics = {f"{topic}-{number}": create_topic(broker, f"{topic}-{number}", 2) for number in range(6)}
    first, *others = topics
    group.beat("a", first)
    group.beat("b", *topics)
    group.settle(dict.fromkeys(topics.values(), 2))
    assert [topic_id for topic_id, _ in group.assigned["a"]] == [topics[first]]
    group.beat("b", others[0])
    group.settle({topics[first]: 2, topics[others[0]]: 2})


def test_a_group_follows_a_topic_that_grows_goes_and_returns(broker, session, group, topic):
    topic_id = create_topic(broker, topic)
    group.beat("a", topic)
    group.settle({topic_id: 1})
    assert session.call("CreatePartitions", 3, topics=[{"name": topic, "count": 2}]).results[0].error == 0
    group.settle({topic_id: 2})
    assert group.offsets() == {(topic, 0): UNKNOWN, (topic, 1): (0, 0)}, "a new partition is read from its beginning"
    assert session.call("DeleteTopics", 5, topic_names=[topic]).topics[0].error == 0
    group.settle({})
    assert group.offsets() == {}
    group.settle({create_topic(broker, topic, 2): 2})
    assert group.offsets() == {(topic, 0): UNKNOWN, (topic, 1): UNKNOWN}


@pytest.mark.parametrize(("fields", "message"), [
    ({"member_id": ""}, None),
    ({"member_id": "m" * 37}, None),
    ({"member_id": " "}, "MemberId can't be empty."),
    ({"rack_id": ""}, "RackId can't be empty."),
    ({"member_epoch": -2}, "MemberEpoch is invalid."),
    ({"subscribed_topic_names": []}, "SubscribedTopicNames must be set in first request."),
])
def test_an_invalid_heartbeat_creates_no_group(group, fields, message):
    assert refusal(group.beat("a", "absent", **fields)) == (INVALID_REQUEST, message)
    assert refusal(group.describe()) == (GROUP_ID_NOT_FOUND, f"Group {group.name} not found.")


def test_strangers_and_wrong_epochs_are_refused(group):
    assert refusal(group.beat("a", member_epoch=2)) == (GROUP_ID_NOT_FOUND, f"Share group {group.name} not found.")
    assert refusal(group.beat("a", member_epoch=LEAVE)) == (GROUP_ID_NOT_FOUND, f"Group {group.name} not found.")
    assert [group.beat("a", f"absent-{number}").member_epoch for number in range(3)] == [2, 3, 4]
    errors = [group.beat("a", member_epoch=epoch).error for epoch in (2, 3, 4, 5)]
    assert errors == [FENCED_MEMBER_EPOCH, 0, 0, FENCED_MEMBER_EPOCH]
    assert {group.beat("b", member_epoch=epoch).error for epoch in (4, LEAVE)} == {UNKNOWN_MEMBER_ID}


def test_a_full_group_takes_only_its_own_members(group):
    errors = [group.beat(str(member), "absent").error for member in range(SIZE_MAX + 1)]
    assert errors == [0] * SIZE_MAX + [GROUP_MAX_SIZE_REACHED]
    assert group.beat("0", "absent", member_epoch=0).error == 0


def test_a_group_has_its_own_heartbeat_interval_and_session(session, group):
    assert configure(session, group, session_timeout_ms=999) == INVALID_CONFIG
    assert configure(session, group, session_timeout_ms=1000, heartbeat_interval_ms=1000) == INVALID_CONFIG
    assert configure(session, group, session_timeout_ms=1000, heartbeat_interval_ms=150) == 0
    until_equal(lambda: group.beat("a", "absent", member_epoch=0).heartbeat_interval_ms, 150)
    until_equal(lambda: group.describe().state, "Empty", seconds=40)
    assert group.beat("a").error == UNKNOWN_MEMBER_ID


@pytest.mark.many_shards
def test_offsets_are_reset_described_and_deleted(broker, session, group, topic):
    topic_id = create_topic(broker, topic, 3)
    assert session.produce(topic, small(*[b"v"] * 10)).error == 0
    [reset] = group.reset(topic, {0: 4, 1: 2, 3: 0}).topics
    assert (reset.topic_id, [it.error for it in reset.partitions]) == (topic_id, [0, 0, UNKNOWN_TOPIC_OR_PARTITION])
    # Kafka gives a negative lag for a start beyond the end of the log.
    until_equal(group.offsets, {(topic, 0): (4, 6), (topic, 1): (2, -2 if broker.is_reference else 0)})
    assert (group.describe().state, group.describe().epoch) == ("Empty", 1)
    group.store_acknowledgement(topic_id, 7)
    assert group.offsets({topic: [0, 2], "absent": [0]}) == {
        (topic, 0): (4, 5), (topic, 2): UNKNOWN, ("absent", 0): UNKNOWN,
    }
    assert group.reset(topic, {0: 1}).error == 0
    assert group.offsets({topic: [0]}) == {(topic, 0): (1, 9)}

    deleted = {it.name: it.error for it in group.delete_offsets(topic, "absent").topics}
    assert deleted == {topic: 0, "absent": UNKNOWN_TOPIC_OR_PARTITION}
    assert (group.offsets(), group.offsets({topic: [0]})) == ({}, {(topic, 0): UNKNOWN})
    [again] = group.delete_offsets(topic).topics
    assert refusal(again) == (UNKNOWN_TOPIC_OR_PARTITION, "There is no offset information to delete.")


def test_a_group_is_deleted_with_its_state_once_it_is_empty(broker, group, topic):
    topic_id = create_topic(broker, topic)
    assert group.reset(topic, {0: 0}).error == 0
    group.beat("a", topic)
    group.settle({topic_id: 1})
    assert {group.delete(), group.reset(topic, {0: 1}).error, group.delete_offsets(topic).error} == {NON_EMPTY_GROUP}
    assert group.offsets() == {(topic, 0): (0, 0)}
    group.leave("a")
    assert group.delete() == 0
    assert {group.delete(), group.describe().error, group.delete_offsets(topic).error} == {GROUP_ID_NOT_FOUND}
    assert group.offsets({topic: [0]}) == {(topic, 0): UNKNOWN}
    assert group.beat("a", topic).member_epoch == 2
    group.settle({topic_id: 1})


def test_no_other_kind_takes_over_an_empty_share_group(session, group, made):
    group.beat("a", "absent")
    group.leave("a")
    ids, topics = {"group_id": group.name}, [{"name": made, "partitions": [{"index": 0}]}]
    classic = {"protocol_type": "consumer", "protocols": [{"name": "range", "metadata": b""}]}
    assert session.call("JoinGroup", 9, **ids, **classic).error == INCONSISTENT_GROUP_PROTOCOL
    consumer = {"member_id": "m", "rebalance_timeout_ms": 9, "subscribed_topic_names": [made], "topic_partitions": []}
    assert session.call("ConsumerGroupHeartbeat", 1, **ids, **consumer).error == GROUP_ID_NOT_FOUND
    assert session.call("OffsetCommit", 9, **ids, topics=topics).topics[0].partitions[0].error == GROUP_ID_NOT_FOUND
    assert session.call("OffsetDelete", 0, **ids, topics=topics).error == GROUP_ID_NOT_FOUND
    [fetched] = session.call("OffsetFetch", 9, groups=[ids]).groups
    assert (fetched.error, fetched.topics) == (0, [])
    for api, version in [("DescribeGroups", 6), ("ConsumerGroupDescribe", 1)]:
        assert session.call(api, version, groups=[group.name]).groups[0].error == GROUP_ID_NOT_FOUND


def test_a_group_with_offsets_does_not_become_a_share_group(session, group, made):
    assert group.describe().error == GROUP_ID_NOT_FOUND
    session.call("OffsetCommit", 9, group_id=group.name, topics=[{"name": made, "partitions": [{"index": 0}]}])
    answers = [group.beat("a", made), group.describe(), group.reset(made, {0: 0}), group.delete_offsets(made)]
    assert set(map(refusal, answers)) == {(GROUP_ID_NOT_FOUND, f"Group {group.name} is not a share group.")}


def test_a_cluster_without_the_feature_says_so(brokers, broker):
    own = brokers.create(REFERENCE if broker.is_reference else "corelane-1", **QUICK_GROUPS).start()
    with Session(own.address) as session:
        update = {"feature": "share.version", "level": 0, "upgrade_type": 2}
        assert session.call("UpdateFeatures", 2, updates=[update]).error == 0
    group = ShareGroup(own.address, "g")
    until("share groups are off", lambda: group.describe().error == UNSUPPORTED_VERSION)
    offsets = group.call("DescribeShareGroupOffsets", 1, "groups", groups=[{"group_id": "g"}])
    for answer in [group.beat("a", "t"), group.reset("t", {0: 0}), group.delete_offsets("t"), offsets]:
        assert answer.error == UNSUPPORTED_VERSION
        assert own.is_reference or "--set share.version=1" in answer.error_message
