"""Does a share coordinator answer other brokers as Kafka's does (keys 83 to 87)?"""

import random
from dataclasses import replace
from uuid import UUID

import pytest

from harness.errors import FENCED_LEADER_EPOCH, INVALID_REQUEST, UNKNOWN_TOPIC_OR_PARTITION
from harness.session import Session
from harness.share_state import (
    ACKNOWLEDGED,
    ARCHIVED,
    AVAILABLE,
    SHARE_KEY,
    STATE_TOPIC,
    ShareState,
    random_ranges,
    state_batches,
)
from harness.topics import create_topic
from harness.waiting import until_equal

REFERENCE = "kafka-4.4"
BROKER_SETTINGS = {"share.coordinator.snapshot.update.records.per.snapshot": 7}
FENCED_STATE_EPOCH = 124
NO_STATE = (0, 0, -1, -1)


@pytest.fixture
def state(broker, topic):
    state = ShareState(broker.address, f"grüppe:{topic}", create_topic(broker, topic))
    until_equal(state.summary, NO_STATE)
    return state


def test_state_exists_from_its_initialization_to_its_deletion(state):
    assert (state.read(), state.write(1), state.delete()) == (INVALID_REQUEST, INVALID_REQUEST, 0)
    assert (state.initialize(state_epoch=3), state.read(), state.summary()) == (0, (-1, []), (3, 0, -1, -1))
    assert replace(state, group="another").summary() == NO_STATE
    assert (state.delete(), state.read(), state.summary()) == (0, INVALID_REQUEST, NO_STATE)
    assert (state.initialize(9), state.summary()) == (0, (0, 0, 9, 0))


def test_a_read_fences_earlier_leaders(state):
    assert (state.initialize(0), state.read(leader_epoch=5)) == (0, (0, []))
    assert state.read(leader_epoch=4) == state.write(1, leader_epoch=4) == FENCED_LEADER_EPOCH
    assert (state.write(2, leader_epoch=6, complete=0), state.summary()) == (0, (0, 5, 2, 0))
    assert (state.initialize(1), state.summary(), state.read(leader_epoch=4)) == (0, (0, 0, 1, 0), FENCED_LEADER_EPOCH)


def test_a_reset_drops_the_ranges_and_fences_earlier_writes(state):
    assert state.initialize(0) == state.write(10, (12, 13, ACKNOWLEDGED, 1)) == state.initialize(4, state_epoch=2) == 0
    assert state.write(11, state_epoch=1) == state.initialize(0, state_epoch=1) == FENCED_STATE_EPOCH
    assert state.read() == (4, [])


@pytest.mark.parametrize("start", [3, 5])
def test_an_initialization_in_the_same_epoch_rewinds_the_state(state, start):
    assert state.initialize(0, state_epoch=2) == state.write(5, (7, 9, ACKNOWLEDGED, 1), state_epoch=2) == 0
    assert state.initialize(start, state_epoch=2) == 0
    assert state.read() == (start, [])


def test_a_repeated_initialization_keeps_the_progress_unlike_in_kafka(state, broker):
    assert state.initialize() == state.write(10) == state.initialize() == 0
    assert state.start() == (-1 if broker.is_reference else 10)


def test_an_overtaken_write_takes_nothing_back(state):
    assert state.initialize(0) == 0
    writes = [(10, 5, (10, 5)), (10, 3, (10, 5)), (8, 9, (10, 5)), (-1, 9, (10, 5)), (11, 1, (11, 1))]
    for start, complete, expected in writes:
        assert (state.write(start, complete=complete), state.summary()[2:]) == (0, expected)


def test_the_higher_delivery_count_wins_and_then_the_higher_state(state):
    chance, best = random.Random(1), {}
    assert state.initialize(0) == 0
    for start in range(60):
        ranges = random_ranges(chance, start)
        assert state.write(start, *ranges) == 0
        for first, last, kind, deliveries in ranges:
            best |= {offset: max(best.get(offset, ()), (deliveries, kind)) for offset in range(first, last + 1)}
        found = [
            (offset, (deliveries, kind))
            for first, last, kind, deliveries in state.read()[1]
            for offset in range(first, last + 1)
        ]
        assert found == sorted(item for item in best.items() if item[0] >= start)


def test_all_writes_of_a_partition_in_one_request_count(state, broker):
    ranges = [(1, 2, AVAILABLE, 1), (3, 4, AVAILABLE, 1), (7, 7, ARCHIVED, 2)]
    assert state.initialize(0) == 0
    assert state.call("WriteShareGroupState", *({"batches": state_batches(each)} for each in ranges)).error == 0
    assert state.read() == (0, [(1, 4, AVAILABLE, 1), (7, 7, ARCHIVED, 2)])
    # Kafka reports only the last result.
    mixed = state.call("WriteShareGroupState", {}, {"leader_epoch": -1}, {})
    assert mixed.error == (0 if broker.is_reference else INVALID_REQUEST)


def test_wrong_partitions_and_epochs_are_refused(state):
    for wrong, error in [
        (replace(state, index=1), UNKNOWN_TOPIC_OR_PARTITION),
        (replace(state, topic_id=UUID(int=9)), UNKNOWN_TOPIC_OR_PARTITION),
        (replace(state, index=-1), INVALID_REQUEST),
    ]:
        assert wrong.initialize() == wrong.delete() == wrong.summary() == error
        assert wrong.read() == wrong.write(0) == INVALID_REQUEST
    assert state.initialize() == 0
    assert state.initialize(state_epoch=-1) == state.read(-1) == state.write(0, state_epoch=-1) == INVALID_REQUEST


def test_only_a_refusal_has_a_message(state):
    changes = [f"{verb}ShareGroupState" for verb in ("Initialize", "Read", "Write", "Delete")]
    for api in [*changes, "ReadShareGroupStateSummary"]:
        assert state.call(api, {}).error_message is None
        assert replace(state, index=-1).call(api, {}).error_message == "The partition id cannot be a negative number."


def test_one_request_reaches_many_coordinators(state, broker, topic):
    count = 60
    topic_id = create_topic(broker, f"{topic}-wide", count)
    topics = [{"topic_id": topic_id, "partitions": [{"index": index, "start": index} for index in range(count)]}]
    with Session(broker.address) as session:

        def errors():
            answer = session.call("InitializeShareGroupState", 0, group_id=state.group, topics=topics)
            return [partition.error for partition in answer.topics[0].partitions]

        until_equal(errors, [0] * count)
        assert session.call("InitializeShareGroupState", 0, group_id="", topics=topics).topics == []
    assert [replace(state, topic_id=topic_id, index=index).start() for index in range(count)] == list(range(count))


def test_a_deleted_topic_loses_its_state(state, broker, topic):
    assert state.initialize(3) == 0
    with Session(broker.address) as session:
        assert session.call("DeleteTopics", 6, topics=[{"name": topic}]).topics[0].error == 0
    # While the state exists, the error is UNKNOWN_TOPIC_OR_PARTITION.
    until_equal(state.read, INVALID_REQUEST)


def test_find_coordinator_checks_the_key_and_creates_the_topic(state, broker):
    _, topic_id, _ = state.key.rsplit(":", 2)
    wrong = ["", "g", f"g:{topic_id}", f" :{topic_id}:0", "g:short:0", f"g:{topic_id}:x"]
    with Session(broker.address) as session:
        for version, keys in [(6, wrong), (5, [state.key])]:
            found = session.call("FindCoordinator", version, key_type=SHARE_KEY, keys=keys).coordinators
            assert [each.error for each in found] == [INVALID_REQUEST] * len(keys)
        [described] = session.call("Metadata", 12, topics=[{"name": STATE_TOPIC}]).topics
        resource = {"resource_type": 2, "resource_name": STATE_TOPIC}
        configs = session.call("DescribeConfigs", 4, resources=[resource]).results[0].configs
    assert (described.is_internal, len(described.partitions)) == (True, 50)
    expected = {("cleanup.policy", "delete"), ("retention.ms", "-1"), ("segment.bytes", "104857600")}
    assert expected <= {(each.name, each.value) for each in configs}
