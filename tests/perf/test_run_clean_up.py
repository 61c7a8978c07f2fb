"""A run notices lost records. However it ends, it removes its own topics and groups, and no others."""

import signal

import pytest
from confluent_kafka import ConsumerGroupTopicPartitions, Producer, TopicPartition
from confluent_kafka.admin import AclBinding

from harness.perf_run import QUICK_GROUPS, Observer, paused
from harness.topics import create_topic
from harness.waiting import CHANGE_SECONDS_MAX, until, until_equal

pytestmark = pytest.mark.in_turn
BROKER_SETTINGS = QUICK_GROUPS
# The text that announces each phase, and the flags that keep a run in it.
PHASES = {
    "creating": ("at 100 records/s", ["--topics=10"]),
    "warm-up": ("  warming up", ["--warm-up=10m"]),
    "backlog": ("  building backlog", ["--backlog=1GB"]),
    "search": ("  running", ["--find-rate", "--step-duration=10m"]),
    "finishing": ("  finishing", ["--duration=1s", "--producer-property=linger.ms=600000"]),
}


@pytest.mark.parametrize("phase", PHASES)
def test_ctrl_c_leaves_nothing_behind(broker, perf, observer, phase):
    text, flags = PHASES[phase]
    perf.start(perf.workload(), "-b", broker.address, *flags).await_text(text).interrupt()
    observer.await_clean()


@pytest.mark.full_only
def test_ctrl_c_while_a_group_forms_leaves_nothing_behind(brokers, broker_kind, perf):
    broker = brokers.create(broker_kind, **QUICK_GROUPS | {"group.initial.rebalance.delay.ms": 3_000}).start()
    observer = Observer(broker.address, perf.prefix)
    run = perf.start(perf.workload(consumerPerSubscription=2), "-b", broker.address).await_text("  joining")
    until("the members wait", lambda: [len(observer.assignments(group)) for group in observer.groups()] == [2])
    run.interrupt()
    observer.await_clean()


def test_sigterm_leaves_nothing_behind(broker, perf, observer):
    perf.start(perf.workload(), "-b", broker.address).await_text("  running").interrupt(signal.SIGTERM)
    observer.await_clean()


@pytest.mark.full_only
def test_ctrl_c_during_a_stall_of_the_broker_leaves_nothing_behind(broker, perf, observer):
    short_session = "--consumer-property=session.timeout.ms=15000"
    run = perf.start(perf.workload(), "-b", broker.address, short_session).await_text("  running")
    with paused(broker):
        run.process.send_signal(signal.SIGINT)
        run.await_text("cleaning up")
    run.finish(1)
    observer.await_clean()


def test_repeated_ctrl_c_does_not_wait_for_a_frozen_broker(broker, perf):
    run = perf.start(perf.workload(), "-b", broker.address, "--request-timeout-ms=600000").await_text("  running")

    def has_ended():
        run.process.send_signal(signal.SIGINT)
        return run.process.poll() is not None

    with paused(broker):
        until("the run ends", has_ended)
    assert run.process.returncode != 0
    run.await_text(perf.prefix)


def test_similar_topics_and_groups_survive(broker, perf, observer):
    """The benchmark's `reset` deletes topics by their prefix."""
    neighbour = perf.start(perf.workload(), "-b", broker.address).await_text("  running")
    [topic], [group] = observer.topics(), observer.groups()
    names = {perf.prefix, f"{topic}0", f"{topic[:-1]}1", f"{group[:-1]}1"}
    for name in names:
        create_topic(broker, name)
        offsets = ConsumerGroupTopicPartitions(name, [TopicPartition(name, 0, 7)])
        observer.admin.alter_consumer_group_offsets([offsets])[name].result()

    def existing():
        return set(observer.topics()), set(observer.groups())

    driver = perf.driver(reset="true", consumerConfig={"group.id": perf.prefix})
    perf.start(perf.workload(), "-b", broker.address, "--driver", driver, "--duration=1s").finish()
    until_equal(existing, (names | {topic}, names | {group}))
    neighbour.interrupt()
    until_equal(existing, (names, names))
    assert {observer.committed(name) for name in names} == {7}


@pytest.mark.parametrize(("flag", "message"), [
    ("--topic-config=max.message.bytes=100", "a record was not delivered"),
    ("--record-size=2000000", "max.request.size"),
    ("--topic-config=no.such.setting=1", "no.such.setting"),
    ("--replication-factor=3", "--replication-factor 1"),
    ("--html=absent/report.html", "--html"),
])
def test_an_error_leaves_nothing_behind(broker, perf, observer, flag, message):
    assert message in perf.start(perf.workload(), "-b", broker.address, flag).finish(1).errors
    observer.await_clean()


def test_a_record_of_another_producer_ends_the_run(broker, perf, observer):
    run = perf.start(perf.workload(), "-b", broker.address).await_text("  running")
    [topic] = observer.topics()
    producer = Producer({"bootstrap.servers": broker.address, "allow.auto.create.topics": False})
    producer.produce(topic, b"foreign")
    producer.flush(CHANGE_SECONDS_MAX)
    assert "that this run did not make" in run.finish(1).errors
    observer.await_clean()


def test_records_deleted_from_a_backlog_are_reported_as_lost(broker, perf, observer, tmp_path):
    # The run waits one request timeout for missing records.
    flags = ["--backlog=50KB", "--duration=1s", "--request-timeout-ms=5000", "--html=report.html", "--json"]
    run = perf.start(perf.workload(partitionsPerTopic=1), "-b", broker.address, *flags).await_text("  building backlog")
    [topic] = observer.topics()
    until("a part of the backlog is there", lambda: observer.ends(topic) >= [150])
    with paused(run):
        [deleted] = observer.admin.delete_records([TopicPartition(topic, 0, 150)]).values()
        deleted.result()
    [result] = run.results(1)
    [lost] = [trial["lost"] for trial in result["steps"] + result["measured"]]
    # The consumer has fetched the first records before its pause.
    assert 0 < lost <= 150
    assert f"{lost} acknowledged records were lost" in run.errors
    assert f"{lost} lost" in (tmp_path / "report.html").read_text()
    observer.await_clean()


def test_records_that_the_runs_own_retention_deletes_are_expired_and_not_lost(brokers, broker_kind, perf):
    eager = {"log.retention.check.interval.ms": 100, "log.initial.task.delay.ms": 0}
    broker = brokers.create(broker_kind, **QUICK_GROUPS | eager).start()
    flags = ["--backlog=50KB", "--duration=1s", "--topic-config=retention.ms=2000", "--topic-config=segment.ms=200"]
    run = perf.start(perf.workload(partitionsPerTopic=1), "-b", broker.address, *flags, "--json")
    [trial] = run.results(1)[0]["measured"]
    assert (trial["expired"] > 0, trial["lost"], trial["kept_up"]) == (True, 0, False)


def test_without_acknowledgements_a_slow_broker_loses_nothing(broker, perf):
    flags = ["--producer-property=acks=0", "--groups=0", "--record-size=100000", "--rate=20", "--duration=3s", "--json"]
    run = perf.start(perf.workload(), "-b", broker.address, *flags).await_text("  running")
    with paused(broker):
        run.await_text(" unacknowledged", 2)
    run.trial()


def test_a_group_that_may_not_be_deleted_does_not_end_a_search(brokers, broker_kind, perf):
    authorizer = {
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found": "true",
    }
    broker = brokers.create(broker_kind, **QUICK_GROUPS | authorizer).start()
    observer = Observer(broker.address, perf.prefix)
    only_reading = AclBinding("GROUP", perf.prefix, "PREFIXED", "User:ANONYMOUS", "*", "READ", "ALLOW")
    observer.admin.create_acls([only_reading])[only_reading].result()
    run = perf.start(perf.workload(), "-b", broker.address, "--find-rate", "--max-rate=2", "--duration=2s", "--json")
    assert run.results()[0]["capacity"]
    assert "GROUP_AUTHORIZATION_FAILED" in run.errors
    until_equal(observer.topics, {})
