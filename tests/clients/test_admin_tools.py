"""Our tools for transactions, quotas, users, client metrics, features and Streams resets do what Kafka's do.

Each scenario asserts its effects. With --full, Kafka's tools play it too, and must print the same.
"""

import re

import confluent_kafka
import pytest

from clients.test_command_line import Ours, written
from harness.session import Session, until_ready
from harness.toolbox import Transcript
from harness.topics import create_topic
from harness.transactor import PRODUCE_ADDED, Transactor
from harness.waiting import until

ASKS_KAFKA = False
pytestmark = pytest.mark.in_turn

SETTINGS = {
    "group.initial.rebalance.delay.ms": 0,
    "offsets.topic.num.partitions": 5,
    "transaction.state.log.num.partitions": 5,
    # Lets a test leave a hanging transaction.
    "transaction.partition.verification.enable": "false",
    "log.retention.ms": -1,
}


def transactions(t, broker, _folder):
    def tool(line):
        times = [(r"\b\d{13}\b", "TIME"), (r"(TIME +\t)\d+ +(?=\tpaid)", r"\1DURATION")]
        return [row.split() for row in t("kafka-transactions", *line.split(), shape=times, sort=True).splitlines()[1:]]

    create_topic(broker, "paid", partitions=3)
    with Session(broker.address) as session:
        until_ready(lambda: session.call("FindCoordinator", 4, key_type=1, keys=["lost"]).coordinators[0])
    sound, lost = Transactor(broker.address, "a-long-transactional-id"), Transactor(broker.address, "lost")
    sound.add("paid")
    assert sound.write(broker.address, PRODUCE_ADDED, "paid") == {0}
    assert lost.write(broker.address, PRODUCE_ADDED, "paid", (1, 2)) == {0}
    assert {row[0]: row[3] for row in tool("list --duration-filter -1")} == {sound.id: "Ongoing", "lost": "Empty"}
    [(_, node, *_)] = tool("list --transactional-id-pattern l.*")
    assert tool(f"describe --transactional-id {sound.id}")[0][::4] == [node, "Ongoing", "paid-0"]
    assert tool("describe --transactional-id lost")[0][-2:] == ["None", "None"]
    assert tool("describe --transactional-id nobody") == []
    assert tool("describe-producers --topic paid --partition 1")[0][-1] == "0"

    def hanging(scope):
        line = f"find-hanging --max-transaction-timeout 0 {scope}".split()
        out = t("kafka-transactions", *line, shape=[(r"\d{13}\t\d+", "TIME MINUTES")], sort=True)
        return sorted(row.split()[1] for row in out.splitlines()[1:])

    assert hanging("--topic paid") == hanging(f"--broker-id {node}") == ["1", "2"]
    tool("abort --topic paid --partition 1")
    tool("abort --topic paid --partition 1 --start-offset 7")
    assert hanging("--topic paid --partition 1") == ["1"]
    tool("abort --topic paid --partition 1 --start-offset 0")
    tool(f"abort --topic paid --partition 2 --producer-id {lost.producer_id} --producer-epoch 0 --coordinator-epoch -1")
    assert hanging("--topic paid") == []
    tool(f"forceTerminateTransaction --transactionalId {sound.id}")
    assert tool(f"describe-producers --topic paid --partition 0 --broker-id {node}")[0][-1] == "None"


def quotas_and_users(t, _broker, _folder):
    def tool(line):
        return t("kafka-configs", *line.split(), sort=True)

    both = "--entity-type users --entity-type clients"
    for entity, words in [
        ("--entity-type users --entity-name al", "user-principal 'al'"),
        ("--user-defaults", "the default user-principal"),
        ("--entity-type clients --entity-default", "the default client-id"),
        ("--user al --client app", "user-principal 'al', client-id 'app'"),
        (f"{both} --entity-default --entity-name x", "the default user-principal, client-id 'x'"),
        (f"{both} --entity-name x --entity-default", "user-principal 'x', the default client-id"),
        (f"{both} --entity-default --entity-default", "the default user-principal, the default client-id"),
    ]:
        tool(f"--alter {entity} --add-config producer_byte_rate=20000000,consumer_byte_rate=1024")
        tool(f"--alter {entity} --delete-config consumer_byte_rate")
        assert tool(f"--describe {entity}") == f"Quota configs for {words} are producer_byte_rate=2.0E7\n"
    assert len(tool(f"--describe {both}").splitlines()) == 4
    tool("--alter --ip 127.0.0.2 --add-config connection_creation_rate=5")
    tool("--alter --ip-defaults --add-config connection_creation_rate=5000")
    assert "ip '127.0.0.2' are connection_creation_rate=5.0" in tool("--describe --entity-type ips")
    tool("--alter --user al --add-config SCRAM-SHA-256=[iterations=8192,password=a,b=c]")
    assert "'al' are SCRAM-SHA-256=iterations=8192\n" in tool("--describe --entity-type users")
    tool("--alter --user al --delete-config SCRAM-SHA-256")
    for refused in [
        "--user al --delete-config request_percentage",
        "--user al --add-config producer_byte_rate=much",
        "--user al --add-config unknown=1",
        "--user al --add-config SCRAM-SHA-256=[iterations=1,password=x]",
        "--user al --add-config SCRAM-SHA-256=[password=x],producer_byte_rate=1",
        "--client al --add-config SCRAM-SHA-256=[password=x]",
        "--user al --ip 127.0.0.2 --add-config producer_byte_rate=1",
        "--entity-type users --add-config producer_byte_rate=1",
    ]:
        assert tool(f"--alter {refused}") == ""
    assert tool("--describe --user al") == "Quota configs for user-principal 'al' are producer_byte_rate=2.0E7\n"


def client_metrics(t, _broker, _folder):
    def tool(*arguments):
        return t("kafka-client-metrics", *arguments, sort=True, shape=[(r"for [\w-]{22}\.", "for ID.")])

    tool("--alter", "--name", "a", "--interval", 2000, "--metrics", "x.,y.", "--match", "client_id=app.*")
    t("kafka-configs", "--alter", "--client-metrics", "b", "--add-config", "metrics=[p,q]")
    assert sorted(tool("--list").split()) == ["a", "b"]
    assert {"interval.ms=2000", "metrics=x.,y.", "metrics=p,q"} < set(tool("--describe").split())
    assert "match=client_id=app.*" in t("kafka-configs", "--describe", "--entity-type", "client-metrics", sort=True)
    tool("--alter", "--name", "a", "--interval", "")
    assert "interval.ms=2000" not in tool("--describe", "--name", "a")
    assert tool("--alter", "--name", "a", "--interval", 1).startswith("Error while executing client metrics command")
    tool("--delete", "--name", "a")
    assert "doesn't exist" in tool("--describe", "--name", "a")
    assert "doesn't exist" in t("kafka-configs", "--describe", "--client-metrics", "a")
    assert re.search(r"for [\w-]{22}\.", tool("--alter", "--generate-name", "--metrics", "*"))


def features(t, _broker, _folder):
    for tool in ("kafka-features", "kafka-storage"):
        assert "streams.version=1" in t(tool, "version-mapping", option="")
        wanted = ("eligible.leader.replicas.version=1", "metadata.version=30", "group.version=1")
        assert "(4.0-IV1)" in t(tool, "feature-dependencies", *(f"--feature={it}" for it in wanted), option="")
    for release in ("3.8", "3.9", "4.0-IV0", "4.0-IV1", "4.0-IV2", "4.0", "4.1-IV0", "4.1", "4.2-IV0", "4.2"):
        t("kafka-features", "version-mapping", "--release-version", release, option="")
    assert "was upgraded to 30" in t("kafka-features", "upgrade", "--metadata", "4.3")
    assert "downgrade" in t("kafka-features", "downgrade", "--feature", "transaction.version=1", "--dry-run")
    assert "disable" in t("kafka-features", "disable", "--feature", "group.version")


def streams_reset(t, broker, folder):
    def reset(line):
        t("kafka-streams-application-reset", "--application-id", "app", *line.split(), sort=True)
        asked = [confluent_kafka.TopicPartition(*at) for at in [("in", 0), ("in", 1), ("through", 0)]]
        return [at.offset for at in consumer.committed(asked, timeout=60)]

    def topics():
        return set(t("kafka-topics", "--list", "--topic", "app.*", sort=True).split())

    written(broker, "in", partitions=2, count=20)
    written(broker, "through", count=5)
    kept, joined = {"app-output", "apple-changelog"}, "app-KTABLE-FK-JOIN-SUBSCRIPTION-RESPONSE-0000000014-topic"
    for name in (*kept, joined, "app-counts-changelog"):
        create_topic(broker, name)
    # The member must not notice its removal and join again.
    slow = {"heartbeat.interval.ms": 280_000, "session.timeout.ms": 290_000, "enable.auto.commit": False}
    consumer = confluent_kafka.Consumer({"bootstrap.servers": broker.address, "group.id": "app", **slow})
    try:
        consumer.subscribe(["in"])
        until("the member has partitions", lambda: (consumer.poll(0), consumer.assignment())[1])
        assert reset("--input-topics in") == [confluent_kafka.OFFSET_INVALID] * 3
        named = "--input-topics in --intermediate-topics through --internal-topics app-counts-changelog"
        assert reset(f"{named} --force --to-offset 4") == [4, 4, 5]
        assert reset("--input-topics in --dry-run") == [4, 4, 5]
        assert topics() == {*kept, joined}
        (folder / "plan").write_text("in,0,3\nin,1,99\n")
        for target, offsets in [
            ("--shift-by -1", [3, 3]),
            ("--to-latest", [10, 10]),
            ("--to-datetime 2001-01-01T00:00:00.000", [0, 0]),
            ("--by-duration PT1S", [10, 10]),
            ("--shift-by -99", [0, 0]),
            (f"--from-file {folder}/plan", [3, 10]),
            ("--input-topics missing", [0, 0]),
        ]:
            assert reset(f"--input-topics in {target}")[:2] == offsets, target
        assert reset("") == [0, 0, 5] and topics() == kept
    finally:
        consumer.close()


@pytest.mark.parametrize("scenario", [transactions, quotas_and_users, client_metrics, features, streams_reset])
def test_the_command_does_what_the_tool_does(scenario, brokers, broker_kind, tmp_path, request):
    def played(program):
        broker = brokers.create(broker_kind, **SETTINGS).start()
        transcript = Transcript(program, broker, [])
        scenario(transcript, broker, tmp_path)
        return [line for line in transcript.lines if not re.match("err |out .* is deprecated", line)]

    ours = played(Ours(tmp_path))
    if request.getfixturevalue("full"):
        assert ours == played(request.getfixturevalue("toolbox"))
