"""Can replicas be moved to other brokers while clients work, and no faster than they are told to?"""

import json
import re
import time

import pytest

from harness.batch import small
from harness.connection import Connection
from harness.session import Session
from harness.waiting import until

RATE = 1_000_000
BATCH_BYTES = 500_000
BATCHES = 12
# A second's worth may be copied at once, and a fetch that was allowed may bring a batch too many.
SECONDS_MIN = (BATCHES - 2) * BATCH_BYTES / RATE - 1
# Kinds of resources.
TOPIC = 2
BROKER = 4
# Operations on a setting.
SET = 0
DELETE = 1


def fill(cluster, topic):
    leader = cluster.leader(topic)
    with Session(leader.address) as session:
        for number in range(BATCHES):
            assert session.produce(topic, small(bytes([number]) * BATCH_BYTES)).error == 0


def alter_configs(cluster, *changes):
    """Of resources: type, name, setting, value or None."""
    resources = [
        {"type": kind, "name": str(resource), "configs": [
            {"name": name, "operation": DELETE if value is None else SET, "value": value},
        ]}
        for kind, resource, name, value in changes
    ]
    answered = cluster.change("IncrementalAlterConfigs", 1, resources=resources, validate_only=False)
    assert all(each.error == 0 for each in answered.results), answered


def move(cluster, topic, *replicas):
    """Returns when the move began."""
    began = time.monotonic()
    topics = [{"name": topic, "partitions": [{"index": 0, "replicas": list(replicas)}]}]
    answered = cluster.change("AlterPartitionReassignments", 0, topics=topics)
    assert answered.error == 0 and answered.topics[0].partitions[0].error == 0, answered
    return began


def await_move(cluster, topic, *replicas):
    until(f"{topic} is on {replicas}", lambda: cluster.partition(topic).replicas == list(replicas))
    cluster.await_isr(topic, *replicas)


@pytest.mark.parametrize("side", ["leader", "follower"])
def test_replicas_move_no_faster_than_their_rate(cluster, side):
    topic, setting = f"slow-{side}", f"{side}.replication.throttled"
    throttled = {"leader": 2, "follower": 3}[side]
    cluster.create_topic(topic, [2], max_message_bytes=2 * BATCH_BYTES)
    fill(cluster, topic)
    alter_configs(cluster, (BROKER, throttled, f"{setting}.rate", str(RATE)))
    alter_configs(cluster, (TOPIC, topic, f"{setting}.replicas", f"0:{throttled}"))
    began = move(cluster, topic, 3)
    try:
        await_move(cluster, topic, 3)
        assert time.monotonic() - began > SECONDS_MIN
        # At this rate the way back takes 50 s: a fetch of two batches every 10 s. It ends sooner without the rate.
        back = {"leader": 3, "follower": 2}[side]
        alter_configs(cluster, (BROKER, back, f"{setting}.rate", "1000"), (TOPIC, topic, f"{setting}.replicas", "*"))
        move(cluster, topic, 2)
        alter_configs(cluster, (BROKER, back, f"{setting}.rate", None))
        until("the move back has ended", lambda: cluster.partition(topic).replicas == [2], 35)
        await_move(cluster, topic, 2)
    finally:
        alter_configs(cluster, *((BROKER, number, f"{setting}.rate", None) for number in (2, 3)))


def test_replicas_in_sync_are_not_held_back(cluster):
    cluster.create_topic("quick", [2, 3], max_message_bytes=2 * BATCH_BYTES)
    sides = ((2, "leader"), (3, "follower"))
    for number, side in sides:
        alter_configs(cluster, (TOPIC, "quick", f"{side}.replication.throttled.replicas", "*"))
        alter_configs(cluster, (BROKER, number, f"{side}.replication.throttled.rate", "1000"))
    try:
        # At that rate, each batch would take minutes, and the follower would leave the ISR.
        fill(cluster, "quick")
        cluster.settle()
        assert set(cluster.partition("quick").isr) == {2, 3}
    finally:
        for number, side in sides:
            alter_configs(cluster, (BROKER, number, f"{side}.replication.throttled.rate", None))


def test_a_follower_in_sync_is_not_held_back_from_a_new_leader(cluster):
    if cluster.brokers[3].is_reference:
        pytest.skip("Kafka holds it back until its window has passed")
    cluster.create_topic("elected", [1, 2, 3], max_message_bytes=2 * BATCH_BYTES)
    alter_configs(cluster, (TOPIC, "elected", "follower.replication.throttled.replicas", "*"))
    alter_configs(cluster, (BROKER, 3, "follower.replication.throttled.rate", "1000"))
    try:
        fill(cluster, "elected")
        cluster.elect("elected", 2, 1, 3)
        cluster.await_leader("elected", 2)
        fill(cluster, "elected")
        cluster.settle()
        assert set(cluster.partition("elected").isr) == {1, 2, 3}
    finally:
        alter_configs(cluster, (BROKER, 3, "follower.replication.throttled.rate", None))


@pytest.mark.full_only
def test_kafkas_tool_moves_with_a_throttle_and_takes_it_away(cluster, tmp_path):
    cluster.create_topic("moved", [1, 2], max_message_bytes=2 * BATCH_BYTES)
    fill(cluster, "moved")
    plan = tmp_path / "plan.json"
    plan.write_text(json.dumps({"version": 1, "partitions": [{"topic": "moved", "partition": 0, "replicas": [2, 3]}]}))
    file = ("--reassignment-json-file", plan)
    began = time.monotonic()
    output = cluster.tool("kafka-reassign-partitions", "--execute", *file, "--throttle", RATE, through=2)
    assert "Successfully started partition reassignment" in output
    await_move(cluster, "moved", 2, 3)
    assert time.monotonic() - began > SECONDS_MIN
    assert "is completed" in cluster.tool("kafka-reassign-partitions", "--verify", *file, through=2)


def test_our_command_plans_gives_up_and_moves(cluster):
    cluster.create_topic("planned", [2], max_message_bytes=2 * BATCH_BYTES)
    fill(cluster, "planned")
    move_it = ("move", "--from", "2", "--to", "3", "--topic", "planned")
    assert re.search(r"planned +0 +2 +3 ", cluster.corelane(*move_it, "--dry-run"))
    assert "Nothing is being moved" in cluster.corelane("moves")

    cluster.corelane(*move_it, "--throttle", "1000", "--no-wait")
    assert re.search(r"planned +0 +2 +3 ", cluster.corelane("moves"))
    cluster.corelane("moves", "--cancel")
    await_move(cluster, "planned", 2)

    began = time.monotonic()
    cluster.corelane(*move_it, "--throttle", str(RATE))
    # Kafka averages over up to 11 s, so the slow attempt before has earned it a burst.
    assert time.monotonic() - began > SECONDS_MIN or all(cluster.brokers[number].is_reference for number in (2, 3))
    await_move(cluster, "planned", 3)

    def throttles() -> list[str]:
        asked = [{"resource_type": TOPIC, "resource_name": "planned"}, {"resource_type": BROKER, "resource_name": "3"}]
        with Connection(cluster.brokers[3].address) as connection:
            told = connection.call("DescribeConfigs", 4, resources=asked).results
        return [config.name for each in told for config in each.configs if "throttled" in config.name and config.value]

    until("the throttle is gone", lambda: not throttles())
