"""Does each record that a share group gives up reach its dead-letter topic, even if it must wait for that?"""

import pytest

from harness.batch import small
from harness.broker import free_port
from harness.drivers import Confluent
from harness.errors import INVALID_CONFIG
from harness.monitoring import scraped
from harness.newest_kafka import QUICK_GROUPS
from harness.records import Record, numbered, random_bytes
from harness.session import Session
from harness.share_consumers import ACCEPT, GROUP_RESOURCE, REJECT, RELEASE, Librdkafka, ShareConsumer, configure_group
from harness.share_state import ARCHIVING, ShareState
from harness.topics import create_topic
from harness.waiting import until, until_equal

pytestmark = pytest.mark.default_cases(broker_kind=["corelane-2"])

REFERENCE = "kafka-4.4"
ADMIN = "corelane.admin.address"
ENABLED = {"errors.deadletterqueue.group.enable": "true"}
NAME, PREFIX = "errors.deadletterqueue.topic.name", "errors.deadletterqueue.topic.name.prefix"
TOPIC_RESOURCE = 2
REJECTED, EXCEEDED = "Offset rejected by client.", "Offset delivery count exceeded the threshold."


@pytest.fixture(scope="module")
def broker(module_brokers, broker_kind):
    return module_brokers.share(broker_kind, **QUICK_GROUPS, **{ADMIN: f"127.0.0.1:{free_port()}"})


@pytest.fixture(scope="module")
def driver():
    driver = Librdkafka()
    yield driver
    driver.close()


@pytest.fixture
def ours(broker):
    if broker.is_reference:
        pytest.skip("Kafka takes any name, and drops the letters that it cannot write")
    return broker


def alter(broker, kind, name, settings):
    """None deletes a setting."""
    configs = [{"name": key, "operation": int(value is None), "value": value} for key, value in settings.items()]
    with Session(broker.address) as session:
        resource = {"type": kind, "name": name, "configs": configs}
        return session.call("IncrementalAlterConfigs", 1, resources=[resource]).results[0]


class Queue:
    """A topic and a share group of the same name. The records are in the topic's last partition."""

    def __init__(self, broker, driver, name, copies=True, prefix="dlq.", partitions=1):
        self.broker, self.driver, self.name, self.target = broker, driver, name, prefix + name
        self.state = ShareState(broker.address, name, create_topic(broker, name, partitions), partitions - 1)
        self.counted = None if broker.is_reference else self.counts()
        configure_group(
            broker.address, name, share_delivery_count_limit=2, errors_deadletterqueue_topic_name=self.target,
            errors_deadletterqueue_copy_record_enable=str(copies).lower(),
        )

    def consumer(self):
        return ShareConsumer(self.driver, self.broker.address, self.name, [self.name])

    def run(self, records, decide=lambda _: REJECT, repeats=0, codec="none"):
        """Returns when the group has passed all records."""
        Confluent().produce(self.broker.address, self.name, records, codec=codec)
        with self.consumer() as consumer:
            consumer.work(len(records) + repeats, decide)
            self.await_end(len(records))

    def reject(self, records):
        Confluent().produce(self.broker.address, self.name, records)
        with self.consumer() as consumer:
            consumer.work(len(records), lambda _: REJECT)

    def await_waiting(self, partitions):
        until_equal(lambda: self.samples()["corelane_dead_letters_waiting_partitions"], partitions)

    def await_end(self, end):
        until("all records are finished", lambda: sum(self.state.summary()[2:]) >= end)

    def letters(self, partition=0):
        """By their offset in the source."""
        found = Confluent().consume(self.broker.address, self.target, partition)
        letters = {int(dict(each.headers)["__dlq.errors.offset"]): each for each in found}
        assert len(letters) == len(found)
        return dict(sorted(letters.items()))

    def samples(self):
        return scraped(int(self.broker.settings[ADMIN].split(":")[1]))

    def counts(self):
        samples = self.samples()
        return [samples[f"corelane_dead_letters_{name}_total"] for name in ("written", "incomplete", "lost")]

    def assert_reported(self, *counts, words=""):
        if self.broker.is_reference:
            return
        until_equal(self.counts, [before + more for before, more in zip(self.counted, counts, strict=True)])
        if words:
            log = self.broker.log_path
            until(words, lambda: any(self.target in line and words in line for line in log.read_text().splitlines()))


def test_a_letter_names_its_record_and_the_cause(broker, driver, topic):
    queue = Queue(broker, driver, topic, copies=False, partitions=4)
    create_topic(broker, queue.target, 2, **ENABLED)
    records = [Record(3, each.timestamp, b"key", b"value", (("own", b"header"),)) for each in numbered(3)]
    queue.run(records, lambda it: [ACCEPT, REJECT, RELEASE][it.offset], repeats=1)
    letters = queue.letters(partition=1)
    assert list(letters) == [1, 2]
    for offset, count, message in [(1, 1, REJECTED), (2, 2, EXCEEDED)]:
        told = {"topic": topic, "partition": 3, "offset": offset, "group": topic, "delivery.count": count}
        headers = tuple((f"__dlq.errors.{name}", str(it).encode()) for name, it in {**told, "message": message}.items())
        assert (letters[offset].key, letters[offset].value, letters[offset].headers) == (None, None, headers)
    queue.assert_reported(2, 0, 0)


@pytest.mark.one_of("codec")
@pytest.mark.parametrize("codec", ["none", "gzip", "snappy", "lz4", "zstd"])
def test_keys_and_values_are_copied_in_batches_that_fit(broker, driver, topic, codec):
    queue = Queue(broker, driver, topic)
    create_topic(broker, queue.target, max_message_bytes=50_000, compression_type="lz4", **ENABLED)
    records = numbered(400)
    queue.run(records, lambda it: REJECT if it.offset % 7 else ACCEPT, codec=codec)
    expected = {offset: (each.key, each.value) for offset, each in enumerate(records) if offset % 7}
    assert {offset: (each.key, each.value) for offset, each in queue.letters().items()} == expected
    queue.assert_reported(len(expected), 0, 0)


def test_a_record_that_is_too_large_gets_a_letter_without_its_value(broker, driver, topic):
    if broker.is_reference:
        pytest.skip("Kafka writes no letter for it")
    queue = Queue(broker, driver, topic)
    create_topic(broker, queue.target, max_message_bytes=2000, **ENABLED)
    now = numbered(1)[0].timestamp
    queue.run([Record(0, now, None, value) for value in (b"a", random_bytes(2000, 1).hex().encode(), b"c")])
    assert [each.value for each in queue.letters().values()] == [b"a", None, b"c"]
    queue.assert_reported(3, 1, 0, words="raise its max.message.bytes")


def test_a_deleted_record_gets_a_letter_without_its_value(broker, driver, topic):
    queue = Queue(broker, driver, topic)
    create_topic(broker, queue.target, **ENABLED)
    with Session(broker.address) as session, queue.consumer() as consumer:
        assert session.produce(topic, small(b"a", b"b", b"c")).error == 0
        assert len(consumer.take()) == 3
        deletion = [{"name": topic, "partitions": [{"index": 0, "offset": 1}]}]
        assert session.call("DeleteRecords", 2, topics=deletion).topics[0].partitions[0].error == 0
        consumer.settle([REJECT, ACCEPT, REJECT])
        until_equal(lambda: [each.value for each in queue.letters().values()], [None, b"c"])
    queue.assert_reported(2, 1, 0, words="check its retention")


def test_letters_wait_until_their_topic_is_mended(ours, driver, topic):
    faults = {
        "does not exist; create it": None,
        "set errors.deadletterqueue.group.enable=true": {},
        "set cleanup.policy=delete": ENABLED | {"cleanup.policy": "compact"},
        "raise max.message.bytes": ENABLED | {"max.message.bytes": 100},
    }
    queues = [Queue(ours, driver, f"{topic}-{number}", copies=False) for number in range(len(faults))]
    for queue, (words, settings) in zip(queues, faults.items(), strict=True):
        if settings is not None:
            create_topic(ours, queue.target, **settings)
        queue.reject(numbered(5))
        queue.assert_reported(0, 0, 0, words=words)
        assert queue.state.start() == 0
    queues[0].await_waiting(len(queues))
    create_topic(ours, queues[0].target)
    sound = ENABLED | {"cleanup.policy": None, "max.message.bytes": None}
    assert not any(alter(ours, TOPIC_RESOURCE, queue.target, sound).error for queue in queues)
    for queue in queues:
        queue.await_end(5)
        assert list(queue.letters()) == list(range(5))
    queues[0].await_waiting(0)
    queues[0].assert_reported(20, 0, 0)


def test_waiting_letters_let_other_groups_pass_and_end_with_their_setting(ours, driver, topic):
    stuck, sound = Queue(ours, driver, topic, partitions=20), Queue(ours, driver, f"{topic}-sound")
    create_topic(ours, sound.target, **ENABLED)
    records = [Record(index, each.timestamp, None, b"job") for index, each in enumerate(numbered(20))]
    stuck.reject(records)
    stuck.await_waiting(20)
    stuck.reject(records)
    sound.run(numbered(3))
    assert alter(ours, GROUP_RESOURCE, topic, {NAME: None}).error == 0
    stuck.await_end(2)
    stuck.await_waiting(0)
    stuck.assert_reported(3, 0, 40)


def test_the_wait_ends_with_the_group(ours, driver, topic):
    queue = Queue(ours, driver, topic)
    queue.reject(numbered(1))
    queue.await_waiting(1)
    with Session(ours.address) as session:
        until_equal(lambda: session.call("DeleteGroups", 2, groups=[topic]).results[0].error, 0)
    queue.await_waiting(0)


def test_a_stored_name_with_a_wrong_prefix_loads_and_can_be_mended(brokers, driver):
    broker = brokers.create("corelane-2", **QUICK_GROUPS, **{ADMIN: f"127.0.0.1:{free_port()}", PREFIX: ""}).start()
    queue = Queue(broker, driver, "jobs", prefix="failed-")
    broker.stop()
    del broker.settings[PREFIX]
    broker.start()
    assert alter(broker, GROUP_RESOURCE, "jobs", {NAME: queue.target, "share.delivery.count.limit": "3"}).error == 0
    queue.reject(numbered(2))
    queue.assert_reported(0, 0, 0, words="does not begin with")
    create_topic(broker, "dlq.jobs", **ENABLED)
    assert alter(broker, GROUP_RESOURCE, "jobs", {NAME: "dlq.jobs"}).error == 0
    queue.assert_reported(2, 0, 0)


@pytest.mark.parametrize("passes", [True, pytest.param(False, marks=pytest.mark.full_only)])
def test_a_failed_read_is_repeated_for_a_while(ours, driver, topic, passes):
    queue = Queue(ours, driver, topic)
    create_topic(ours, queue.target, **ENABLED)
    with Session(ours.address) as session, queue.consumer() as consumer:
        assert session.produce(topic, small(b"a", b"b")).error == 0
        assert len(consumer.take()) == 2
        [segment] = (ours.directory / f"{topic}-0").glob("*.log")
        whole = segment.read_bytes()
        segment.write_bytes(whole[:-1])
        consumer.settle([REJECT, REJECT])
    queue.assert_reported(0, 0, 0, words="cannot be read from their source")
    if not passes:
        queue.await_end(2)
    with segment.open("ab") as file:
        file.write(whole[-1:])
    queue.await_end(2)
    assert [each.value for each in queue.letters().values()] == ([b"a", b"b"] if passes else [None, None])


def test_the_broker_may_create_the_topic(brokers, broker_kind, driver):
    settings = {
        "errors.deadletterqueue.auto.create.topics.enable": "true",
        "errors.deadletterqueue.topic.name.prefix": "",
        "auto.create.topics.enable": "false",
        ADMIN: f"127.0.0.1:{free_port()}",
    }
    queue = Queue(brokers.create(broker_kind, **QUICK_GROUPS, **settings).start(), driver, "jobs", prefix="failed-")
    queue.run(numbered(5))
    assert list(queue.letters()) == list(range(5))


def test_letters_that_a_crash_has_interrupted_are_written(brokers, driver):
    broker = brokers.create("corelane-2", **QUICK_GROUPS, **{ADMIN: f"127.0.0.1:{free_port()}"}).start()
    queue = Queue(broker, driver, "jobs")
    create_topic(broker, queue.target, **ENABLED)
    queue.run(numbered(1), lambda _: ACCEPT)
    with Session(broker.address) as session:
        assert session.produce("jobs", small(b"a", b"b")).error == 0
    state_epoch, leader_epoch, *_ = queue.state.summary()
    assert queue.state.write(1, (1, 2, ARCHIVING, 1), state_epoch=state_epoch, leader_epoch=leader_epoch) == 0
    broker.kill()
    broker.start()
    with queue.consumer() as consumer:
        until("the records are archived", lambda: consumer.poll() or queue.state.start() == 3)
    assert [each.value for each in queue.letters().values()] == [b"a", b"b"]


def test_an_internal_topic_cannot_be_named(broker):
    result = alter(broker, GROUP_RESOURCE, "g", {NAME: "__consumer_offsets"})
    assert result.error == INVALID_CONFIG
    assert "DLQ topic name must not start with '__'" in result.error_message


@pytest.mark.parametrize("api", ["AlterConfigs", "IncrementalAlterConfigs"])
@pytest.mark.parametrize(("name", "words"), [("jobs-dlq", 'must begin with "dlq."'), ("dlq.my jobs", NAME)])
def test_a_name_that_cannot_work_is_refused(ours, api, name, words):
    resource = {"type": GROUP_RESOURCE, "name": "g", "configs": [{"name": NAME, "value": name}]}
    with Session(ours.address) as session:
        [result] = session.call(api, 1, resources=[resource]).results
    assert result.error == INVALID_CONFIG
    assert words in result.error_message
