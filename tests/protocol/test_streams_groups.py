"""Do the members of a streams group get the epochs, tasks, statuses and errors that Kafka 4.4.0 gives them?"""

import pytest

from harness import errors
from harness.newest_kafka import QUICK_GROUPS
from harness.session import Session, until_ready
from harness.streams_group import (
    ASSIGNMENT_DELAYED,
    MISSING_CLIENT_TAGS,
    SHUTDOWN_APPLICATION,
    StreamsGroup,
    StreamsMember,
    subtopology,
    task_lists,
    task_names,
)
from harness.topics import create_topic
from harness.waiting import until

REFERENCE = "kafka-4.4"
BROKER_SETTINGS = QUICK_GROUPS | {
    "group.streams.max.size": 3, "group.streams.max.assignment.interval.ms": 600_000,
    "group.initial.rebalance.delay.ms": 0,
}
LOW, HIGH = {"0_0", "0_1"}, {"0_2", "0_3"}


@pytest.fixture(scope="module")
def topics(broker_of_module):
    for name, count in {"in": 4, "small": 1, "log": 4}.items():
        create_topic(broker_of_module, name, partitions=count)


@pytest.fixture
def group(topics, session, topic):
    return StreamsGroup(session, topic, subtopology("in", "small", logs=["log"]))


def configure(broker, group, **settings):
    assert group.configure(**settings).error == 0
    # Kafka applies settings after its response, but before a later topic.
    create_topic(broker, f"{group.name}-{'-'.join(map(str, settings.values()))}".replace(",", ""))


def pair(group, **first):
    a, b = group.join("a", **first), group.join("b")
    group.settle(a, b)
    return a, b


def member_ids(group):
    return {member.member_id for member in group.describe().members}


def test_a_task_moves_after_its_owner_has_closed_it(group):
    a, b = group.join("a"), group.join("b")
    assert (a.epoch, a.active, b.epoch, b.active) == (2, LOW | HIGH, 3, set())
    a.beat()
    a.beat(active_tasks=task_lists(LOW | {"0_3"}))
    a.beat(active_tasks=None, standby_tasks=None, warmup_tasks=None)
    assert (a.epoch, a.active, b.beat().active_tasks, group.describe().state) == (2, LOW, None, "Reconciling")
    assert (a.beat().member_epoch, task_names(b.beat().active_tasks), group.describe().state) == (3, HIGH, "Stable")
    a.leave()
    assert (group.describe().state, b.beat().member_epoch, b.active) == ("Assigning", 4, LOW | HIGH)
    b.leave()
    described = group.describe()
    assert (described.state, described.epoch, described.assignment_epoch) == ("Empty", 5, 5)


def test_wrong_members_epochs_and_tasks(group):
    a, _ = pair(group)
    fenced, invalid = errors.FENCED_MEMBER_EPOCH, errors.INVALID_REQUEST
    for fields, error, words in [
        ({"member_id": "x"}, errors.UNKNOWN_MEMBER_ID, f"Member x is not a member of group {group.name}."),
        ({"member_id": "x", "member_epoch": -1}, errors.UNKNOWN_MEMBER_ID, "Member x is not"),
        ({"instance_id": "i"}, errors.UNKNOWN_MEMBER_ID, "Instance id i is unknown."),
        ({"member_epoch": 4}, fenced, "has a greater member epoch (4) than the one known by the group coordinator (3)"),
        ({"member_epoch": 1}, fenced, "has a smaller member epoch (1)"),
        ({"member_epoch": 2, "active_tasks": task_lists(HIGH)}, fenced, "has a smaller member epoch (2)"),
        ({"active_tasks": task_lists(["1_0"])}, invalid, "Subtopology 1 does not exist in the topology."),
        ({"warmup_tasks": task_lists(["0_4"])}, invalid, "Task 4 for subtopology 0 is invalid. Number of tasks"),
    ]:
        answer = a.send(**fields)
        assert answer.error == error and words in answer.error_message
    assert a.send(member_epoch=2).member_epoch == 3
    group.join("c")
    assert StreamsMember(group, "d", {}).send().error == errors.GROUP_MAX_SIZE_REACHED
    assert group.join("a").active == LOW


def test_a_lost_assignment_is_sent_again(broker, group):
    a, b = pair(group)
    b.leave()
    a.send()
    a.beat()
    # Kafka sends it once, so these tasks stand still until the next rebalance.
    assert a.active == (LOW if broker.is_reference else LOW | HIGH)


def test_standbys_change_their_role_in_place(broker, group):
    a = group.join("a")
    configure(broker, group, num_standby_replicas=2)
    assert (a.beat().member_epoch, a.standby) == (3, set())
    b = group.join("b")
    a.beat()
    assert (a.epoch, a.active, a.standby, b.active, b.standby) == (3, LOW, HIGH, set(), LOW)
    group.settle(a, b)
    a.leave()
    assert (b.beat().member_epoch, b.active, b.standby) == (5, LOW | HIGH, set())
    sibling = group.join("c", process_id="b")
    group.settle(b, sibling)
    assert (sibling.active, sibling.standby, b.standby) == (HIGH, set(), set())


def test_tasks_go_to_the_member_with_their_state(broker, group):
    def state(*partitions):
        return [{"subtopology_id": "0", "partition": partition, "offset": 7} for partition in partitions]

    group.topology["subtopologies"][0]["source_topics"] = [group.name]
    a, b = group.join("a", task_offsets=state(1, 2)), group.join("b", task_offsets=state(0, 3))
    create_topic(broker, group.name, partitions=4)
    group.settle(a, b)
    assert (a.active, b.active) == ({"0_1", "0_2"}, {"0_0", "0_3"})


def test_a_static_member_returns_without_a_rebalance(broker, group):
    a, b = pair(group, instance_id="i")
    successor = StreamsMember(group, "c", {"instance_id": "i", "process_id": "a", "rebalance_timeout_ms": 99_000})
    refused = successor.send()
    assert refused.error == errors.UNRELEASED_INSTANCE_ID and refused.error_message.endswith("is owned by a member.")
    assert (a.send(member_epoch=-2).member_epoch, group.describe().state) == (-2, "Reconciling")
    assert (a.send().error, b.beat().active_tasks) == (errors.FENCED_MEMBER_EPOCH, None)
    assert (successor.beat().member_epoch, successor.active, member_ids(group)) == (3, LOW, {"b", "c"})
    for fenced in (a.send(), a.send(member_epoch=-1)):
        assert fenced.error == errors.FENCED_INSTANCE_ID
        assert fenced.error_message == "Static member a with instance id i was fenced by member c."
    # Kafka ends a client that repeats its join after a lost response.
    repeated = StreamsMember(group, "c", successor.joins_with).send()
    assert repeated.error == (errors.UNRELEASED_INSTANCE_ID if broker.is_reference else 0)
    successor.beat(member_epoch=-2)
    moved = group.join("d", instance_id="i")
    assert (moved.epoch, moved.active) == (4, LOW)
    moved.leave()
    assert member_ids(group) == {"b"}


def test_a_static_leave_frees_revoked_tasks(group):
    a, b = group.join("a", instance_id="i"), group.join("b")
    a.beat()
    a.beat(member_epoch=-2)
    assert task_names(b.beat().active_tasks) == HIGH
    assert group.join("a", instance_id="i").active == LOW


def test_timeouts(broker, group):
    slow, b = group.join("slow", rebalance_timeout_ms=1), group.join("b", instance_id="i")
    slow.beat()
    until("the rebalance timeout ends", lambda: member_ids(group) == {"b"}, 30)
    configure(broker, group, session_timeout_ms=1_000)
    b.beat()
    b.send(member_epoch=-2)
    until("the session ends", lambda: not member_ids(group), 30)


def test_delays(broker, group):
    configure(broker, group, assignment_interval_ms=600_000, initial_rebalance_delay_ms=300)
    a, delayed = group.join("a"), "Assignment delayed due to the configured"
    assert (a.epoch, a.active, a.statuses) == (1, set(), {ASSIGNMENT_DELAYED: f"{delayed} initial rebalance delay."})
    # Kafka's timer assigns nothing before a second heartbeat.
    a.beat()
    until("the timer assigns", lambda: group.describe().assignment_epoch == 2)
    b = group.join("b")
    assert (b.epoch, b.active, b.statuses) == (2, set(), {ASSIGNMENT_DELAYED: f"{delayed} assignment interval."})


def test_a_shutdown_lasts_until_the_group_is_empty(group):
    a, b = pair(group)
    a.beat(member_epoch=-1, shutdown_application=True)
    b.beat()
    detail = "Streams group member a encountered a fatal error and requested a shutdown for the entire application."
    assert b.statuses == {SHUTDOWN_APPLICATION: detail}
    b.leave()
    assert group.join("c").statuses == {}


def test_endpoints(broker, group):
    def partitions(topics):
        return {it.topic: it.partitions for it in topics}

    configure(broker, group, num_standby_replicas=1)
    a, b = pair(group, user_endpoint={"host": "h", "port": 50_000})
    answer = b.beat()
    (entry,) = answer.partitions_by_user_endpoint
    assert (entry.user_endpoint.port, partitions(entry.standby_partitions)) == (50_000, {"in": [2, 3]})
    assert partitions(entry.active_partitions) == {"in": [0, 1], "small": [0]}
    known = {"endpoint_information_epoch": answer.endpoint_information_epoch}
    assert b.beat(**known).partitions_by_user_endpoint is None
    a.beat(user_endpoint={"host": "other", "port": 1})
    assert b.beat(**known).partitions_by_user_endpoint[0].user_endpoint.host == "other"


def test_settings(broker, group):
    for name, value in [
        ("num_standby_replicas", 3), ("num_warmup_replicas", 21), ("task_offset_interval_ms", 14_999),
        ("assignor_name", "range"), ("rack_aware_assignment_tags", "a, a"), ("rack_aware_assignment_tags", "a,,b"),
        ("session_timeout_ms", 60_001), ("heartbeat_interval_ms", 99), ("acceptable_recovery_lag", -1),
    ]:
        assert group.configure(**{name: value}).error == errors.INVALID_CONFIG, (name, value)
    a = group.join("a", client_tags=[{"key": "zone", "value": "1"}])
    answer = a.beat()
    assert (answer.task_offset_interval_ms, answer.acceptable_recovery_lag) == (60_000, 10_000)
    configure(
        broker, group, assignor_name="sticky", rack_aware_assignment_tags="zone,row,hall", heartbeat_interval_ms=300,
        task_offset_interval_ms=15_000, acceptable_recovery_lag=5, num_warmup_replicas=1,
    )
    answer = a.beat()
    assert (answer.heartbeat_interval_ms, answer.task_offset_interval_ms) == (300, 15_000)
    assert answer.acceptable_recovery_lag == 5
    assert a.epoch == 3 and "standby assignment: [row, hall]. Configure" in a.statuses[MISSING_CLIENT_TAGS]
    assert a.beat(version=0).status == []


def test_offsets_of_tasks_that_do_not_exist_are_dropped(broker, group):
    if broker.is_reference:
        pytest.skip("the bound is Corelane's own")
    tasks = [("0", 1), ("0", 4), ("0", -1), ("other", 0)]
    offsets = [{"subtopology_id": name, "partition": partition, "offset": 7} for name, partition in tasks]
    group.topology["subtopologies"][0]["source_topics"] = [group.name]
    a = group.join("a", task_offsets=offsets)
    create_topic(broker, group.name, partitions=4)
    group.settle(a)
    a.beat(task_end_offsets=offsets)
    [member] = group.describe().members
    assert [vars(it) for it in member.task_offsets + member.task_end_offsets] == [offsets[0]] * 2


def test_describe(group):
    offset, tag = {"subtopology_id": "0", "partition": 1, "offset": 7}, {"key": "k", "value": "v"}
    a = group.join("a", rack_id="r", client_tags=[tag])
    a.beat(task_offsets=[offset])
    a.beat(task_end_offsets=[offset | {"offset": 9}])
    group.join("b")
    described = group.describe(include_topology_description=True)
    assert described.assignor == "sticky"
    assert (described.topology_description, described.topology_description_status) == (None, 1)
    member = next(it for it in described.members if it.member_id == "a")
    assert (member.rack_id, member.instance_id, member.user_endpoint, member.process_id) == ("r", None, None, "a")
    assert (vars(*member.client_tags), vars(*member.task_offsets)) == (tag, offset)
    assert member.task_end_offsets[0].offset == 9
    assert [task_names(it.active_tasks) for it in (member.assignment, member.target_assignment)] == [LOW | HIGH, LOW]
    for api, version in [("ConsumerGroupDescribe", 1), ("DescribeGroups", 6)]:
        assert group.session.call(api, version, groups=[group.name]).groups[0].error == errors.GROUP_ID_NOT_FOUND


def fetch(group, **member):
    asked = {"group_id": group.name, "topics": [{"name": "in", "partitions": [0]}], **member}
    return group.session.call("OffsetFetch", 9, groups=[asked]).groups[0]


def test_an_older_epoch_commits_only_for_tasks_that_it_had(session, group):
    a, b = pair(group)
    b.leave()
    a.beat()
    until_ready(lambda: session.call("FindCoordinator", 3, key="t", key_type=1))
    made = until_ready(lambda: session.call("InitProducerId", 4, transactional_id="t"))
    producer = {
        "transactional_id": "t", "producer_id": made.producer_id, "producer_epoch": made.producer_epoch,
        "group_id": group.name,
    }
    assert session.call("AddOffsetsToTxn", 3, **producer).error == 0
    for epoch, topic, index, passes in [
        (4, "in", 3, True), (4, "log", 0, True), (2, "in", 0, True), (3, "small", 0, True),
        (3, "in", 3, False), (1, "in", 0, False), (5, "in", 0, False), (3, "log", 0, False),
    ]:
        assert a.commit(topic, index, generation_id=epoch) == (0 if passes else errors.STALE_MEMBER_EPOCH)
        topics = [{"name": topic, "partitions": [{"index": index}]}]
        answer = session.call("TxnOffsetCommit", 3, **producer, member_id="a", generation_id=epoch, topics=topics)
        assert answer.topics[0].partitions[0].error == (0 if passes else errors.ILLEGAL_GENERATION)
    assert (a.commit("in", version=8), group.commit("in")) == (errors.UNSUPPORTED_VERSION, errors.UNKNOWN_MEMBER_ID)
    fetched = [fetch(group, member_id=name, member_epoch=epoch).error for name, epoch in [("a", 4), ("a", 3), ("b", 3)]]
    assert fetched == [0, errors.STALE_MEMBER_EPOCH, errors.UNKNOWN_MEMBER_ID]


def test_deletion(session, group):
    def delete():
        topics = [{"name": name, "partitions": [{"index": 0}]} for name in ("in", "log")]
        offsets = session.call("OffsetDelete", 0, group_id=group.name, topics=topics).topics
        whole = session.call("DeleteGroups", 2, groups=[group.name]).results[0]
        return [topic.partitions[0].error for topic in offsets], whole.error

    a = group.join("a")
    assert (a.commit("in"), *delete()) == (0, [errors.GROUP_SUBSCRIBED_TO_TOPIC, 0], errors.NON_EMPTY_GROUP)
    a.leave()
    assert (group.commit("in"), *delete()) == (0, [0, 0], 0)
    assert StreamsGroup(session, group.name, subtopology("small")).join("a").epoch == 2


def test_an_empty_group_changes_its_protocol_and_keeps_its_offsets(session, group):
    def join_classic():
        protocols = [{"name": "stream"}]
        return session.call("JoinGroup", 3, group_id=group.name, protocol_type="consumer", protocols=protocols)

    assert group.commit("in", offset=7) == 0
    a = group.join("a")
    assert join_classic().error == errors.INCONSISTENT_GROUP_PROTOCOL
    a.leave()
    classic = join_classic()
    for refused in (StreamsMember(group, "b", {}).send(), group.describe()):
        assert refused.error == errors.GROUP_ID_NOT_FOUND
        assert refused.error_message == f"Group {group.name} is not a streams group."
    assert session.call("LeaveGroup", 2, group_id=group.name, member_id=classic.member_id).error == 0
    assert StreamsGroup(session, group.name, subtopology("small")).join("b").active == {"0_0"}
    assert fetch(group).topics[0].partitions[0].offset == 7


def test_a_broker_without_streams_groups_names_the_remedy(brokers):
    broker = brokers.create("corelane-1", **{"group.coordinator.rebalance.protocols": "classic"}).start()
    with Session(broker.address) as session:
        group = StreamsGroup(session, "g")
        for remedy in ("add streams to group.coordinator.rebalance.protocols", "--set streams.version=1"):
            for answer in (StreamsMember(group, "m", {}).send(), group.describe()):
                assert answer.error == errors.UNSUPPORTED_VERSION and remedy in answer.error_message
            session.call("UpdateFeatures", 2, updates=[{"feature": "streams.version", "level": 0, "upgrade_type": 2}])
