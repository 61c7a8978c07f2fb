"""Calls of the scripts for share and streams groups, for test_group_tools.py. Each scenario asserts its effects."""

import re
from collections.abc import Callable
from datetime import UTC, datetime
from typing import Protocol
from uuid import UUID

from confluent_kafka import Producer

from clients.tool_scenarios import START_MS, file_of
from harness.barrier import await_metadata
from harness.batch import small
from harness.broker import Broker
from harness.drivers import Confluent
from harness.newest_kafka import tool
from harness.records import numbered
from harness.session import Session
from harness.share_group import ShareGroup
from harness.streams_group import StreamsGroup, StreamsMember, subtopology
from harness.topics import create_topic
from harness.waiting import NotYet, until

# Only addresses and files are hidden. Unlike in harness/toolbox.py, messages and padding count.
HIDDEN = [(r"127\.0\.0\.1:\d{5}", "BROKER"), (r"/\S*/given", "FILE")]
EPOCHS = r"(?<= )\d+ +(?=\S)"
DELIVERY = "--formatter-property print.offset=true --formatter-property print.delivery=true"


class Scripts(Protocol):
    def run(self, tool: str, *arguments: object) -> tuple[int, str, str]: ...


class Terminal:
    """Runs scripts against one broker, and keeps their status and standard output."""

    def __init__(self, scripts: Scripts, broker: Broker):
        self.scripts, self.broker = scripts, broker
        self.lines: list[str] = []
        self.errors = ""

    def __call__(self, line: str, only: str = "", hide: str = "", awaited: str = "") -> list[list[str]]:
        """The words of each printed line that matches `only`. The call is repeated until it prints `awaited`."""
        name, *arguments = line.split()

        def run() -> tuple[int, str, str]:
            done = self.scripts.run(f"kafka-{name}", "--bootstrap-server", self.broker.address, *arguments)
            if not re.search(awaited, done[1]):
                raise NotYet(done)
            return done

        status, out, self.errors = until(f"{line} prints {awaited}", run)
        # The toolbox replaces System.exit with an exception, which some tools print.
        printed = [it for it in out.splitlines() if it and re.search(only, it) and "the tool has ended" not in it]
        self.keep(f"{line} ends with {status}", [re.sub(hide, "… ", it) if hide else it for it in printed])
        return sorted(it.split() for it in printed)

    def keep(self, call: str, printed: list[str]) -> None:
        # Java prints many tables in the order of a hash map.
        text = "\n".join([f"$ {call}", *sorted(line.rstrip() for line in printed)])
        for pattern, name in HIDDEN:
            text = re.sub(pattern, name, text)
        self.lines += text.splitlines()

    def topic(self, name: str, partitions: int, records: int) -> UUID:
        topic = create_topic(self.broker, name, partitions)
        Confluent().produce(self.broker.address, name, numbered(records, partitions, START_MS), one_batch=True)
        return topic

    def configure(self, group: str, settings: str) -> None:
        self(f"configs --alter --group {group} --add-config {settings}")
        self(f"configs --describe --group {group}", awaited=settings.partition(",")[0])

    def await_no_lag(self, group: str) -> None:
        """Kafka stores a start offset only with the next acknowledgement, so that column is hidden."""
        self(f"share-groups --describe --group {group}", awaited=r" 0\s*$", hide=r"\d+ +(?=0$)")


def column(rows: list[list[str]], index: int) -> list[str]:
    return [row[index] for row in rows if row[0] not in ("GROUP", "TOPIC")]


def share_offsets(t: Terminal) -> None:
    t.topic("moved", 12, 60)
    t.topic("moved-with-a-long-name", 1, 3)
    group, time = "share-groups --group movers", datetime.fromtimestamp(START_MS / 1000 + 24, UTC)
    t(f"{group} --describe")
    t(f"{group} --reset-offsets --topic moved --to-earliest --dry-run")
    assert t("share-groups --list", only="movers") == []
    for target, start in [
        ("--topic moved --to-earliest", 0),
        ("--all-topics --to-latest", 5),
        (f"--topic moved --to-datetime {time:%FT%T}.000", 2),
        ("--all-topics --to-current", 2),
        ("--topic moved:0,11 --to-offset 99", 5),
        (f"--from-file {file_of('moved,0,1')}", 1),
    ]:
        t(f"{group} --reset-offsets {target} --execute")
        assert ["movers", "moved", "0", str(start), str(5 - start)] in t(f"{group} --describe")
    t(f"{group} --reset-offsets --topic moved-with-a-long-name --to-earliest --execute")
    t(f"{group} --reset-offsets --all-topics --to-current --dry-run --export")
    t(f"{group} --reset-offsets --all-topics --to-latest")
    t(f"{group} --reset-offsets --topic moved:12 --to-latest --execute", hide="(?<=due to ).*")
    t(f"{group} --delete --topic moved")
    t(f"{group} --describe --offsets --verbose")
    t(f"{group} --delete-offsets --topic moved --topic none")
    assert column(t(f"{group} --describe"), 1) == ["moved-with-a-long-name"]
    t(f"{group} --delete-offsets --topic moved --topic moved-with-a-long-name")
    t(f"{group} --describe")
    t(f"{group} --group nobody --delete")
    assert t("share-groups --list", only="movers") == []
    t(f"{group} --delete-offsets --topic moved")


def share_members(t: Terminal) -> None:
    topics = {t.topic(name, 3, 3): 3 for name in ("crew-a", "crew-b")}
    crew, group = ShareGroup(t.broker.address, "crew"), "share-groups --group crew"
    crew.beat("a-member-with-a-long-id", "crew-a")
    crew.beat("second", "crew-b")
    crew.settle(topics)
    t("consumer-groups --group crew-plain --reset-offsets --topic crew-a --to-earliest --execute")
    assert column(t(f"{group} --describe --members"), -1) == ["crew-a:0,1,2", "crew-b:0,1,2"]
    for view in ("--members", "--state"):
        t(f"{group} --describe {view} --verbose", hide=EPOCHS)
    for line in ("--describe --state", "--delete", "--delete-offsets --topic crew-a"):
        t(f"{group} {line}")
    t(f"{group} --reset-offsets --all-topics --to-earliest --execute")
    assert "Share group 'crew' is not empty." in t.errors
    for line, names in [
        ("share-groups --list", ["crew"]),
        ("share-groups --list --state", ["crew"]),
        ("share-groups --list --state empty", []),
        ("share-groups --list --state Assigning", []),
        ("consumer-groups --list", ["crew-plain"]),
        ("groups --list", ["crew", "crew-plain"]),
        ("groups --list --share", ["crew"]),
        ("groups --list --protocol share", ["crew"]),
        ("groups --list --consumer", ["crew-plain"]),
    ]:
        assert column(t(line, only="GROUP|crew"), 0) == names
    for member in list(crew.epochs):
        crew.leave(member)
    t(f"{group} --describe --members")
    assert "Share group 'crew' has no active members." in t.errors
    for other_type in ("share-groups --group crew-plain", "consumer-groups --group crew"):
        t(f"{other_type} --describe")
        t(f"{other_type} --delete-offsets --topic crew-a")
        t(f"{other_type} --reset-offsets --topic crew-a --to-latest --execute", hide="(?<=due to ).*")
    t(f"{group} --group crew-plain --delete")
    assert column(t("groups --list", only="crew"), 0) == ["crew-plain"]


def group_settings(t: Terminal) -> None:
    create_topic(t.broker, "dlq.tuned", errors_deadletterqueue_group_enable="true")
    t.configure("tuned", "share.auto.offset.reset=by_duration:PT1H,share.isolation.level=read_committed")
    t.configure("tuned", "share.delivery.count.limit=3,share.record.lock.duration.ms=20000")
    t.configure("tuned", "errors.deadletterqueue.topic.name=dlq.tuned,streams.num.standby.replicas=1")
    for wrong in ("share.auto.offset.reset=none", "share.delivery.count.limit=11", "streams.num.standby.replicas=3"):
        t(f"configs --alter --entity-type groups --entity-name tuned --add-config {wrong}")
        assert wrong.partition("=")[0] in t.errors
    t("configs --describe --group tuned --all")


def console_consumer(t: Terminal) -> None:
    def consume(group: str, options: str) -> list[list[str]]:
        return t(f"console-share-consumer --topic jobs --group {group} {DELIVERY} {options}")

    t.topic("jobs", 1, 4)
    create_topic(t.broker, "dlq.jobs", errors_deadletterqueue_group_enable="true")
    t.configure("console-share-consumer", "share.auto.offset.reset=earliest")
    assert column(t("console-share-consumer --topic jobs --max-messages 3"), 0) == ["0", "1", "2"]
    assert "Processed a total of 3 messages" in t.errors
    assert t("console-share-consumer --topic jobs --max-messages 1") == [["3"]]
    assert t("console-share-consumer --topic jobs --timeout-ms 500") == []
    t.await_no_lag("console-share-consumer")

    t.configure("retries", "share.auto.offset.reset=earliest,errors.deadletterqueue.topic.name=dlq.jobs")
    assert column(consume("retries", "--release --max-messages 4"), 1) == ["Delivery:1"] * 4
    assert column(consume("retries", "--reject --max-messages 4"), 1) == ["Delivery:2"] * 4
    t("get-offsets --topic dlq.jobs", awaited="dlq.jobs:0:4")
    t.await_no_lag("retries")

    t.configure("picky", "share.auto.offset.reset=earliest,errors.deadletterqueue.topic.name=dlq.jobs")
    numbers = "--value-deserializer org.apache.kafka.common.serialization.LongDeserializer"
    t(f"console-share-consumer --topic jobs --group picky {numbers} --reject-message-on-error --max-messages 4")
    t("get-offsets --topic dlq.jobs", awaited="dlq.jobs:0:8")
    for wrong in ("--from-beginning", "--release --reject", "--command-property auto.offset.reset=earliest"):
        assert consume("picky", wrong) == []


def transactions(t: Terminal) -> None:
    """The markers and the aborted records must not hold the start offset back."""
    create_topic(t.broker, "paid")
    producer = Producer({"bootstrap.servers": t.broker.address, "transactional.id": "payer"})
    producer.init_transactions()
    for value, end in zip("abc", [producer.commit_transaction, producer.abort_transaction] * 2, strict=False):
        producer.begin_transaction()
        producer.produce("paid", value.encode())
        producer.flush()
        end()
    with Session(t.broker.address) as session:
        until("the last marker", lambda: session.end_offset("paid") == 6)
        assert session.produce("paid", small(b"d")).error == 0
    for level, values in [("read_committed", "acd"), ("read_uncommitted", "abcd")]:
        t.configure(level, f"share.auto.offset.reset=earliest,share.isolation.level={level}")
        printed = t(f"console-share-consumer --topic paid --group {level} --max-messages {len(values)}")
        assert column(printed, 0) == list(values)
        t.await_no_lag(level)


def counting_member(broker: Broker, session: Session, name: str) -> StreamsMember:
    """The only member of an application that repartitions the topic NAME-in, and counts its records."""
    keyed = [f"{name}-keys-repartition"]
    counting = subtopology(reads=keyed, logs=[f"{name}-counts-changelog"])
    member = StreamsGroup(session, name, subtopology(f"{name}-in", writes=keyed), counting).join("only")
    member.group.settle(member)
    # The coordinator's shard may know the internal topics before the others do.
    await_metadata(broker.address, [broker.address])
    return member


def streams_members(t: Terminal) -> None:
    t.topic("busy-in", 2, 10)
    group = "streams-groups --group busy"
    with Session(t.broker.address) as session:
        member = counting_member(t.broker, session, "busy")
        assert member.commit("busy-in", offset=2) == 0
        assert column(t(f"{group} --describe"), -1) == ["3", "5", "0", "0"]
        assert t(f"{group} --describe --members")[1][-3:] == ["ACTIVE:", "0:[0,1];", "1:[0,1];"]
        for view in ("--members", "--state"):
            t(f"{group} --describe {view} --verbose", hide=EPOCHS)
        for line in (
            "--describe --verbose", "--describe --state", "--delete --delete-all-internal-topics",
            "--delete-offsets --input-topic busy-in:0",
            "--reset-offsets --all-input-topics --to-earliest --execute --delete-all-internal-topics",
        ):
            t(f"{group} {line}")
        assert len(t("topics --list", only="busy")) == 3
        for line in ("streams-groups --list", "streams-groups --list --state Stable", "groups --list --streams"):
            assert column(t(line, only="GROUP|busy"), 0) == ["busy"]
        assert t("consumer-groups --list", only="busy") == t("share-groups --list", only="busy") == []
        t("consumer-groups --describe --group busy")
        member.leave()
    for view in ("--offsets", "--members", "--state"):
        t(f"{group} --describe {view}")
    t("streams-groups --group nobody --describe")


def streams_offsets(t: Terminal) -> None:
    t.topic("idle-in", 2, 10)
    t.topic("unrelated", 1, 1)
    with Session(t.broker.address) as session:
        member = counting_member(t.broker, session, "idle")
        for topic in ("idle-in", "idle-keys-repartition"):
            errors = [member.commit(topic, index) for index in range(2)]
            assert errors == [0, 0], f"the commits of {topic} got the errors {errors}"
        member.leave()
    group = "streams-groups --group idle"
    reset = f"{group} --reset-offsets"
    assert column(t(f"{reset} --all-input-topics --to-latest --dry-run"), -1) == ["5", "5"]
    t(f"{reset} --input-topic idle-in:1 --shift-by 2 --execute")
    assert t(f"{reset} --all-input-topics --to-current --dry-run --export") == [["idle-in,0,1"], ["idle-in,1,3"]]
    t(f"{reset} --from-file {file_of('idle-in,0,4')} --execute")
    t(f"{reset} --input-topic unrelated --to-earliest --execute")
    t(f"{reset} --all-input-topics --to-earliest --dry-run --delete-all-internal-topics")
    assert column(t(f"{group} --delete-offsets --all-input-topics", only="idle-"), -1) == ["Successful"] * 2
    t(f"{group} --group nobody --delete --delete-all-internal-topics")
    t("topics --list --topic idle-.*", awaited="^idle-in$")


def verifiable_consumer(t: Terminal) -> None:
    t.topic("verified", 1, 20)
    for mode in ("auto", "sync", "async"):
        line = f"--topic verified --group-id {mode} --acknowledgement-mode {mode} --offset-reset-strategy earliest"
        arguments = ["--bootstrap-server", t.broker.address, "--max-messages", "20", "--verbose", *line.split()]
        out = re.sub(r'"timestamp":\d+', "TIME", tool("kafka-verifiable-share-consumer", *arguments))
        out = re.sub(r'(?<="offsets":\[)[\d,]+', lambda offsets: ",".join(sorted(offsets[0].split(","))), out)
        assert out.count("record_data") == 20
        t.keep(line, out.splitlines())
        t.await_no_lag(mode)


def perf_test(t: Terminal) -> None:
    t.topic("measured", 4, 5_000)
    t.configure("perf-share-consumer", "share.auto.offset.reset=earliest")
    line = "share-consumer-perf-test --topic measured --num-records 5000 --threads 2 --timeout 50000"
    assert t(line, hide=r"\d[\d.:-]*")[0][-2] == "5000,"


SCENARIOS: list[Callable[[Terminal], None]] = [
    share_offsets, share_members, group_settings, console_consumer, transactions, streams_members, streams_offsets,
]
# Corelane does not stand in for these tools.
JAVA_SCENARIOS = [verifiable_consumer, perf_test]
