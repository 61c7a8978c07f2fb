"""Do Kafka's tools print the same whichever broker they ask?"""

import json

import pytest

from harness.toolbox import comparable, in_order

ALL_TOPICS = ("--all-topic-partitions", "--election-type", "preferred")
COMMANDS = {
    "topics": ("kafka-topics", "--describe", "--topic", "shown"),
    "names": ("kafka-topics", "--list"),
    "lacking": ("kafka-topics", "--describe", "--under-replicated-partitions"),
    "moves": ("kafka-reassign-partitions", "--list"),
    "verify": ("kafka-reassign-partitions", "--verify", "--reassignment-json-file", "PLAN"),
    "execute": ("kafka-reassign-partitions", "--execute", "--reassignment-json-file", "PLAN"),
    "elected": ("kafka-leader-election", "--topic", "shown", "--partition", "0", "--election-type", "preferred"),
    "all elected": ("kafka-leader-election", *ALL_TOPICS),
    "quorum": ("kafka-metadata-quorum", "describe", "--status"),
    "replicas of the quorum": ("kafka-metadata-quorum", "describe", "--replication"),
    "id": ("kafka-cluster", "cluster-id"),
    "endpoints": ("kafka-cluster", "list-endpoints"),
    "log directories": ("kafka-log-dirs", "--describe", "--topic-list", "shown"),
    "features": ("kafka-features", "describe"),
}
# They have nothing to tell.
SILENT = [COMMANDS["lacking"], COMMANDS["all elected"]]
# The metadata log grows all the time.
MOVING = [
    (r"(HighWatermark|MaxFollowerLag|MaxFollowerLagTimeMs): +-?\d+", r"\1: N"),
    (r"(?m)^(\d+\s+\S+)\s+\d+\s+-?\d+\s+-?\d+\s+-?\d+\s+(\w+)", r"\1 N \2"),
    (r"Epoch: \d+", "Epoch: N"),
    # Kafka's brokers take other levels than Corelane's, and the tool asks any of them, whichever it is pointed at.
    (r"((?:metadata|share)\.version)\s+SupportedMinVersion: .*(FinalizedVersionLevel)", r"\1 \2"),
]


@pytest.fixture(scope="module")
def shown(shared_cluster, tmp_path_factory):
    """A topic, and a plan that leaves it where it is."""
    shared_cluster.create_topic("shown", [1, 2, 3], [2, 3, 1])
    plan = tmp_path_factory.mktemp("plans") / "plan.json"
    places = [{"topic": "shown", "partition": 0, "replicas": [1, 2, 3]}]
    plan.write_text(json.dumps({"version": 1, "partitions": places}))
    return plan


@pytest.mark.parametrize("command", COMMANDS.values(), ids=COMMANDS)
def test_a_tool_prints_the_same_through_each_kind_of_broker(cluster, shown, command):
    tool, *arguments = (shown if word == "PLAN" else word for word in command)
    printed = []
    for number in (1, 2):
        cluster.elect_preferred_leaders()
        output = comparable(cluster.tool(tool, *arguments, through=number), MOVING)
        printed.append(sorted(in_order(line) for line in output.splitlines()))
    assert printed[0] == printed[1]
    assert printed[0] or command in SILENT
