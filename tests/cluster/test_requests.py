"""Requests about the whole cluster: all brokers answer them alike, and pass changes on to the controller."""

import re
from functools import partial

import pytest

from harness.connection import Connection
from harness.session import until_ready
from harness.waiting import NotYet, until

OURS = 2
GROUP = 0


def comparable(value, place=""):
    """One line for each value. Arrays are in order of their content. The controller's id is left out, as a broker may
    name any broker there."""
    if isinstance(value, list):
        each = sorted((comparable(item) for item in value), key=repr)
        return [f"{place}[{index}]{line}" for index, lines in enumerate(each) for line in lines]
    if hasattr(value, "__dict__"):
        fields = [(name, field) for name, field in vars(value).items() if name != "controller_id"]
        return [line for name, field in fields for line in comparable(field, f"{place}.{name}")]
    return [f"{place} = {value}"]


@pytest.fixture
def coordinators(cluster):
    """Names of groups whose coordinators are known. The first question creates the topic of their offsets, here through
    our broker."""
    groups = [f"group {number}" for number in range(10)]
    with Connection(cluster.brokers[OURS].address) as connection:
        for group in groups:
            until_ready(lambda key=group: connection.call("FindCoordinator", 3, key=key, key_type=GROUP))
    return groups


def answer_alike(cluster, name, version, fields):
    answers = []
    for broker in cluster.brokers.values():
        with Connection(broker.address) as connection:
            answers.append(comparable(connection.call(name, version, **fields)))
    if answers[1:] != answers[:-1]:
        raise NotYet(sorted(set().union(*answers) - set(answers[0]).intersection(*answers)))
    return True


def test_all_brokers_give_the_same_answers(cluster, coordinators):
    cluster.create_topic("asked", [1, 2], [2, 3], [3, 1], min_insync_replicas=2)
    two_topics = [{"name": "asked"}, {"name": "not there"}]
    for name, version, fields in [
        ("Metadata", 13, {"topics": None}),
        ("Metadata", 12, {"topics": two_topics, "allow_auto_topic_creation": False}),
        ("Metadata", 1, {"topics": None}),
        ("DescribeCluster", 2, {"include_fenced_brokers": True}),
        ("DescribeTopicPartitions", 0, {"topics": two_topics}),
        ("FindCoordinator", 6, {"key_type": GROUP, "keys": coordinators}),
    ]:
        # The controller may still be changing partitions that earlier tests left out of sync.
        until(f"all answer {name} {version} alike", partial(answer_alike, cluster, name, version, fields))


def test_topics_are_administered_through_any_broker(cluster):
    def change(*words):
        cluster.tool("kafka-topics", *words, "--topic", "administered", through=OURS)

    def seen_by_all(pattern):
        for number in cluster.brokers:
            assert re.search(pattern, cluster.tool("kafka-topics", "--describe", through=number))

    change("--create", "--replica-assignment", "1:2,2:1", "--config", "retention.ms=1000000")
    seen_by_all(r"Topic: administered\t.*PartitionCount: 2\tReplicationFactor: 2\tConfigs: .*retention.ms=1000000")
    seen_by_all(r"Topic: administered\tPartition: 1\tLeader: 2\tReplicas: 2,1\tIsr: (2,1|1,2)\t")
    with pytest.raises(AssertionError, match="Topic 'administered' already exists"):
        change("--create", "--replica-assignment", "1:2")
    change("--alter", "--partitions", "3")
    seen_by_all(r"Topic: administered\t.*PartitionCount: 3\t")
    configs = ["--alter", "--topic", "administered", "--add-config", "retention.ms=2000000"]
    cluster.tool("kafka-configs", *configs, through=OURS)
    seen_by_all(r"Topic: administered\t.*retention.ms=2000000")
    change("--delete")
    seen_by_all(r"\A(?!(.|\n)*Topic: administered\t)")
