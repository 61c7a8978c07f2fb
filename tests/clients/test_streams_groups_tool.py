"""Kafka's own kafka-streams-groups prints the same for Corelane as for Kafka 4.4.0."""

import pytest

from harness.batch import small
from harness.newest_kafka import QUICK_GROUPS
from harness.session import Session
from harness.streams_group import StreamsGroup, subtopology
from harness.topics import create_topic
from harness.waiting import until

SETTINGS = QUICK_GROUPS | {
    "group.streams.num.standby.replicas": 1, "group.streams.session.timeout.ms": 3_600_000,
    "group.streams.max.session.timeout.ms": 3_600_000,
}
VIEWS = [f"{view} {verbose}" for view in ("--state", "--members", "--offsets") for verbose in ("", "--verbose")]
COMMANDS = [
    "--list", "--list --state", "--list --state Stable,Empty",
    *(f"--describe --group {group} {view}" for group in ("app", "waiting", "plain", "none") for view in VIEWS),
    "--describe --group app --topology",
    "--reset-offsets --group app --input-topic in --to-latest --dry-run",
    "--reset-offsets --group app --input-topic in --to-offset 2 --execute",
    "--describe --group app",
    "--delete-offsets --group app --input-topic in",
    "--delete --group none",
    "--delete --group app --delete-all-internal-topics",
    "--list",
]


def transcript(broker, toolbox):
    def run(command):
        code, *texts = toolbox.run("kafka-streams-groups", "--bootstrap-server", broker.address, *command.split())
        # The order of groups and members is that of hash tables, and the port decides a column's width.
        lines = "\n".join(texts).replace(broker.address, "BROKER").splitlines()
        return command, code, sorted(" ".join(line.split()) for line in lines if not line.startswith("\t"))

    create_topic(broker, "in", partitions=2)
    with Session(broker.address) as session:
        for _ in range(3):
            assert session.produce("in", small(b"v")).error == 0
        repartition, changelog = "app-r-repartition", "app-s-changelog"
        parts = subtopology("in", writes=[repartition]), subtopology(reads=[repartition], logs=[changelog])
        # Their creation could take one epoch or two.
        for name in (repartition, changelog):
            create_topic(broker, name, partitions=2)
        group = StreamsGroup(session, "app", *parts)
        members = group.join("a", instance_id="i"), group.join("b")
        group.settle(*members)
        assert members[0].commit("in") == StreamsGroup(session, "plain").commit("in") == 0
        StreamsGroup(session, "waiting", subtopology("absent")).join("c")
        printed = list(map(run, COMMANDS))
        for member in members:
            member.leave()
        printed += map(run, COMMANDS)
        until("the internal topics are gone", lambda: "app-" not in str(session.call("Metadata", 12, topics=None)))
    broker.kill()
    return printed


@pytest.mark.full_only
def test_the_tool_prints_the_same(brokers, newest_toolbox):
    kinds = "corelane-2", "kafka-4.4"
    ours, kafkas = (transcript(brokers.create(kind, **SETTINGS).start(), newest_toolbox) for kind in kinds)
    assert "STANDBY" in str(kafkas) and "NotReady" in str(kafkas)
    assert [pair for pair in zip(ours, kafkas, strict=True) if pair[0] != pair[1]] == []
