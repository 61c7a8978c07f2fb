"""`corelane groups` and `configs` on share and streams groups, and what our scripts do beyond Kafka's."""

import signal
import subprocess
from contextlib import ExitStack

import pytest

from clients.group_tool_scenarios import DELIVERY, Terminal, counting_member
from clients.test_command_line import Ours
from harness.broker import Corelane
from harness.newest_kafka import QUICK_GROUPS
from harness.record_commands import Commands
from harness.session import Session
from harness.share_group import ShareGroup
from harness.topics import create_topic
from harness.waiting import until, until_equal

ASKS_KAFKA = False
BROKER_SETTINGS = QUICK_GROUPS
pytestmark = pytest.mark.in_turn


@pytest.fixture
def terminal(broker, tmp_path):
    return Terminal(Ours(tmp_path), broker)


def rows(broker, line, *fields):
    return [tuple(row[field] for field in fields) for row in Commands(broker.address).rows(*line.split())]


def refusal(broker, line):
    return Commands(broker.address).errors(*line.split())


def completed(broker, beginning):
    line = [Corelane.binary, "__complete", "fish", "corelane", "groups", "describe", "-b", broker.address, beginning]
    return subprocess.run(line, capture_output=True, text=True, check=True).stdout.split()


def test_a_share_group(broker, terminal):
    topic = terminal.topic("jobs", 2, 10)
    rows(broker, "groups reset-offsets workers --share -t jobs --to-earliest --execute")
    rows(broker, "groups reset-offsets workers -t jobs:1 --shift-by 2 --execute")
    assert rows(broker, "groups describe workers", "partition", "start_offset", "lag") == [(0, 0, 5), (1, 2, 3)]
    assert ("workers", "share") in rows(broker, "groups list", "group", "type")
    assert ("workers",) not in rows(broker, "groups list --type streams,classic", "group")
    until_equal(lambda: completed(broker, "wor"), ["workers"])
    settings = "share.record.lock.duration.ms=1m,errors.deadletterqueue.topic.name=dlq.jobs"
    Commands(broker.address).run("configs", "alter", "--group", "workers", "--add-config", settings)
    assert "duration.ms=60000" in Commands(broker.address).out("configs", "describe", "--group", "workers")

    group = ShareGroup(broker.address, "workers")
    group.beat("\x1b[2J", "jobs")
    group.settle({topic: 2})
    assert rows(broker, "groups describe workers --members", "assignment") == [({"jobs": [0, 1]},)]
    assert r"\u{1b}[2J" in Commands(broker.address).out("groups", "describe", "workers", "--members")
    assert rows(broker, "groups describe workers --state", "type", "state", "members") == [("share", "Stable", 1)]
    for change in ("delete", "delete-offsets -t jobs", "reset-offsets --all-topics --to-latest --execute"):
        assert "Stop its members first" in refusal(broker, f"groups {change} -g workers")
    group.leave("\x1b[2J")

    assert "whole topics" in refusal(broker, "groups delete-offsets -g workers -t jobs:0")
    terminal("share-groups --delete --group workers --dry-run")
    assert rows(broker, "groups delete-offsets -g workers -t jobs", "topic", "error") == [("jobs", None)]
    assert group.offsets() == {}
    assert rows(broker, "groups delete workers", "error") == [(None,)]
    assert "GROUP_ID_NOT_FOUND" in refusal(broker, "groups describe workers")


def test_a_missing_dead_letter_topic_is_noted(broker):
    def notes(topic):
        setting = f"errors.deadletterqueue.topic.name={topic}"
        line = [Corelane.binary, "configs", "alter", "-b", broker.address, "--group", "noted", "--add-config", setting]
        return subprocess.run(line, capture_output=True, text=True, check=True).stderr

    note, remedy = notes("dlq.noted").splitlines()
    assert "the dead-letter topic does not exist" in note
    Commands(broker.address).run(*remedy.split()[1:])
    assert notes("dlq.noted") == notes("") == ""


def test_a_streams_group(broker, terminal):
    terminal.topic("app-in", 1, 5)
    with Session(broker.address) as session:
        member = counting_member(broker, session, "app")
        assert member.commit("app-in", offset=2) == 0
        assert rows(broker, "groups list --type streams", "group", "state") == [("app", "Stable")]
        assert rows(broker, "groups describe app", "lag", "member") == [(3, "only"), (None, "only")]
        tasks = {"active": {"0": [0], "1": [0]}, "standby": {}, "warmup": {}}
        assert rows(broker, "groups describe app --members", "tasks", "target_tasks") == [(tasks, tasks)]
        assert rows(broker, "groups describe app --state", "type", "assignment_strategy") == [("streams", "sticky")]
        until_equal(lambda: completed(broker, "ap"), ["app"])
        terminal("streams-application-reset --application-id app --force")
        assert "still active" in terminal.errors
        terminal("console-share-consumer --topic app-in --group app")
        assert "not a share group" in terminal.errors
        member.leave()
    reset = "streams-groups --group app --reset-offsets --all-input-topics --to-earliest --execute"
    terminal(f"{reset} --delete-internal-topic app-in")
    assert "no internal topic" in terminal.errors
    terminal(f"{reset} --delete-internal-topic app-counts-changelog")
    assert terminal("topics --list", only="app-") == [["app-in"], ["app-keys-repartition"]]
    rows(broker, "groups reset-offsets app --all-topics --shift-by 1 --execute")
    assert rows(broker, "groups describe app", "current_offset", "member") == [(1, None)]
    assert rows(broker, "groups delete-offsets -g app -t app-in", "partition", "error") == [(0, None)]
    assert rows(broker, "groups delete app", "error") == [(None,)]


def test_a_limit_costs_other_records_no_delivery_attempt(brokers, tmp_path):
    """On a core-direct listener, the consumer has a session with each shard."""
    terminal = Terminal(Ours(tmp_path), brokers.create("direct-2", **QUICK_GROUPS).start())
    terminal.topic("jobs", 4, 12)
    terminal.configure("few", "share.auto.offset.reset=earliest")
    line = f"console-share-consumer --topic jobs --group few {DELIVERY} --max-messages 4"
    printed = [(int(value), delivery) for _ in range(3) for _, delivery, value in terminal(line)]
    assert sorted(printed) == [(number, "Delivery:1") for number in range(12)]


def test_console_consumers_share_a_topic_through_a_kill(brokers, tmp_path):
    broker = brokers.create("direct-2", **QUICK_GROUPS).start()
    create_topic(broker, "jobs", 8)
    group = ShareGroup(broker.address, "console-share-consumer")
    assert group.reset("jobs", dict.fromkeys(range(8), 0)).error == 0
    script, outputs = tmp_path / "kafka-console-share-consumer", [tmp_path / name for name in "abc"]
    script.symlink_to(Corelane.binary)

    def work_off(numbers):
        for index in range(8):
            Commands(broker.address).run("produce", "jobs", "-p", index, stdin="\n".join(map(str, numbers[index::8])))
        until_equal(lambda: {lag for _, lag in group.offsets().values()}, {0})

    with ExitStack() as stack:
        line = [script, "--bootstrap-server", broker.address, "--topic", "jobs"]
        consumers = [subprocess.Popen(line, stdout=stack.enter_context(path.open("w"))) for path in outputs]
        for consumer in consumers:
            stack.callback(consumer.kill)
        until("all have joined", lambda: len(group.describe().members) == len(consumers))
        work_off(range(2_000))
        broker.kill()
        broker.start()
        work_off(range(2_000, 4_000))
        for consumer in consumers:
            consumer.send_signal(signal.SIGINT)
        assert [consumer.wait(60) for consumer in consumers] == [0] * len(consumers)
    assert group.describe().state == "Empty"
    assert sorted(int(value) for path in outputs for value in path.read_text().split()) == list(range(4_000))
