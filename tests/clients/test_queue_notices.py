"""Do the broker and its tool speak up about settings that would cost a queue its records?"""

import shlex
import subprocess

import pytest

from harness.batch import Batch
from harness.broker import Corelane
from harness.cleaning import LOG_PASSES
from harness.newest_kafka import QUICK_GROUPS
from harness.session import Session
from harness.share_group import ShareGroup
from harness.share_queue import Queue
from harness.share_session import ShareSession, acquired
from harness.share_state import ACKNOWLEDGED, STATE_TOPIC, ShareState
from harness.topics import create_topic
from harness.waiting import until, until_equal

CLEANING = {
    "share.coordinator.state.topic.num.partitions": 1,
    "share.coordinator.state.topic.segment.bytes": 1 << 20,
    "log.cleaner.backoff.ms": 20,
    "log.initial.task.delay.ms": 0,
}


@pytest.fixture
def node(brokers):
    return brokers.create("corelane-1", **QUICK_GROUPS).start()


def run(node, *arguments, fails=False):
    """Returns the standard error."""
    command = [Corelane.binary, *arguments, "--bootstrap-server", node.address]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert bool(done.returncode) == fails, done
    return done.stderr


def alter(node, kind, name, setting, fails=False):
    return run(node, "configs", "alter", f"--{kind}", name, "--add-config", setting, fails=fails)


def lines(node, text):
    return [line for line in node.log_path.read_text().splitlines() if text in line]


@pytest.mark.parametrize("reset", ["earliest", "by_duration:P10000D"])
def test_a_start_that_is_set_too_late_names_a_command_that_works(node, reset):
    setting, group = f"share.auto.offset.reset={reset}", ShareGroup(node.address, "it's late")
    assert alter(node, "group", "new", setting) == ""
    with Queue(node, "jobs") as queue:
        queue.produce(10)
        group.beat("m", "jobs")
        group.settle({queue.topic_id: 1})
        member = queue.enter_context(ShareSession(node.address, group.name, "m", queue.topic_id))
        assert acquired(member.fetch()) == []
        [line] = until("the broker tells of it", lambda: lines(node, "skips older records"))
        assert "skipped=10" in line
        group.leave("m")
        run(node, *shlex.split(alter(node, "group", group.name, setting).splitlines()[-1])[1:])
        assert member.take() == [(0, 9, 1)]


def test_short_retention_is_warned_of_at_the_load_and_after_each_change(node):
    def warnings():
        return len(lines(node, "retention may delete records"))

    with Queue(node, "jobs", retention_ms=1999) as queue, Queue(node, "wide", 30, retention_ms=1) as wide:
        alter(node, "group", "jobs", "corelane.share.delivery.delay.ms=1000")
        queue.member().fetch()
        until_equal(warnings, 1)
        alter(node, "group", "wide", "corelane.share.delivery.delay.ms=1000")
        alter(node, "topic", "jobs", "retention.ms=2000")
        assert warnings() == 1
        alter(node, "group", "jobs", "corelane.share.delivery.delay.ms=1001")
        until_equal(warnings, 2)
        alter(node, "topic", "jobs", "retention.ms=500")
        until_equal(warnings, 3)
        wide.member().fetch()
        until_equal(warnings, 20)


def test_a_delay_beside_short_retention_names_a_command_that_works(node):
    delay = "corelane.share.delivery.delay.ms"
    assert alter(node, "group", "jobs", f"{delay}=1d") == ""
    assert "By default a topic keeps records for 604800000 ms" in alter(node, "group", "jobs", f"{delay}=30d")
    create_topic(node, "jobs")
    assert ShareGroup(node.address, "jobs").reset("jobs", {0: 0}).error == 0
    warning = alter(node, "group", "jobs", f"{delay}=30d")
    assert "topic jobs keeps records for 604800000 ms" in warning
    run(node, *shlex.split(warning.splitlines()[-1])[1:])
    assert alter(node, "group", "jobs", f"{delay}=30d") == ""
    alter(node, "topic", "jobs", "retention.ms=-1")
    assert alter(node, "group", "jobs", f"{delay}=300d") == ""


def test_a_consumer_group_is_told_that_it_ignores_the_settings_of_queues(node):
    create_topic(node, "jobs")
    run(node, "groups", "reset-offsets", "readers", "--topic", "jobs", "--to-earliest", "--execute")
    for setting in ("delivery.delay.ms=1m", "order=key", "retry.backoff.ms=1s"):
        assert "readers is not a share group" in alter(node, "group", "readers", f"corelane.share.{setting}")
    assert alter(node, "group", "readers", "corelane.share.delivery.delay.ms=0") == ""


def test_compaction_of_the_state_is_refused(node):
    refusal = "would drop acknowledgements"
    assert refusal in run(node, "topics", "create", STATE_TOPIC, "--config", "cleanup.policy=compact", fails=True)
    with Queue(node, "jobs"):
        assert refusal in alter(node, "topic", STATE_TOPIC, "cleanup.policy=[delete,compact]", fails=True)
        alter(node, "topic", STATE_TOPIC, "cleanup.policy=delete")


def check_that_the_state_is_not_compacted(node, state):
    until("the broker warns", lambda: lines(node, "is not compacted despite"))
    # The long group id fills segments.
    ranges = [(offset, offset, ACKNOWLEDGED, 1) for offset in range(1, 160, 2)]
    assert {state.write(0, each) for each in ranges} == {0}
    create_topic(node, "witness", cleanup_policy="compact", segment_ms=1)
    with Session(node.address) as session:

        def is_cleaned_repeatedly():
            assert session.produce("witness", Batch([(b"k", b"v")])).error == 0
            return len(lines(node, "log cleaned")) >= 3

        until("the cleaner has run", is_cleaned_repeatedly)
    node.kill()
    node.start()
    assert state.read() == (0, ranges)


def test_the_default_of_the_broker_compacts_no_state(brokers, monkeypatch):
    monkeypatch.setenv("RUST_LOG", LOG_PASSES)
    node = brokers.create("corelane-1", **CLEANING, **{"log.cleanup.policy": "compact"}).start()
    state = ShareState(node.address, "g" * 30_000, create_topic(node, "jobs"))
    assert state.initialize(0) == 0
    run(node, "configs", "alter", "--topic", STATE_TOPIC, "--delete-config", "cleanup.policy")
    check_that_the_state_is_not_compacted(node, state)


def test_a_policy_that_an_older_release_accepted_compacts_no_state(brokers, format_3_program, monkeypatch):
    monkeypatch.setenv("RUST_LOG", LOG_PASSES)
    node = brokers.create("corelane-1", **CLEANING)
    node.binary = format_3_program
    state = ShareState(node.address, "g" * 30_000, create_topic(node.start(), "jobs"))
    assert state.initialize(0) == 0
    alter(node, "topic", STATE_TOPIC, "cleanup.policy=compact")
    node.stop()
    node.binary = Corelane.binary
    check_that_the_state_is_not_compacted(node.start(), state)
