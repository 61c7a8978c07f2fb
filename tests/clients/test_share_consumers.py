"""Do the share consumers of Java, librdkafka and franz-go work in every mode that each offers?"""

import time
from collections import Counter
from contextlib import ExitStack

import pytest

from harness.batch import Batch
from harness.drivers import CODECS, Confluent, Round
from harness.newest_kafka import QUICK_GROUPS
from harness.records import HOUR_MS, Record
from harness.secured import SECURED, WAYS
from harness.session import Session
from harness.share_consumers import ACCEPT, REJECT, RELEASE, RENEW, SHARE_CLIENTS, ShareConsumer, configure_group
from harness.topics import by_leader, create_topic
from harness.waiting import until

REFERENCE = "kafka-4.4"
CORE_DIRECT = True
BROKER_SETTINGS = QUICK_GROUPS | {
    "log.initial.task.delay.ms": 0,
    "log.cleaner.backoff.ms": 100,
    # No lock expires unless a test shortens it.
    "group.share.record.lock.duration.ms": HOUR_MS,
    "group.share.max.record.lock.duration.ms": HOUR_MS,
}
INVALID_RECORD_STATE = 121

pytestmark = [pytest.mark.default_cases(broker_kind=["corelane-2", "corelane-16"]), pytest.mark.one_of("name")]
every_client = pytest.mark.parametrize("name", SHARE_CLIENTS)
# librdkafka sends version 1 of ShareFetch, which has neither renewals nor record_limit.
clients_of_version_2 = pytest.mark.parametrize("name", [name for name in SHARE_CLIENTS if name != "librdkafka"])


class Queue(ExitStack):
    """A topic, a share group of the same name, and its consumers."""

    def __init__(self, broker, client, topic):
        super().__init__()
        self.broker, self.client, self.topic = broker, client, topic

    def create(self, partitions=1, topic_settings=None, **group_settings):
        create_topic(self.broker, self.topic, partitions, **(topic_settings or {}))
        configure_group(self.broker.address, self.topic, **group_settings)

    def leader(self, partition=0):
        return Session(next(at for at, led in by_leader(self.broker.address, self.topic).items() if partition in led))

    def write(self, values, partition=0, **fields):
        """Appends one batch. Each value is its own key."""
        batch = Batch([(str(value).encode(),) * 2 for value in values], **fields)
        with self.leader(partition) as session:
            assert session.produce(self.topic, batch, partition=partition).error == 0

    def consumer(self, group=None, topics=None, **options):
        place = (self.broker.address, group or self.topic, topics or [self.topic])
        return self.enter_context(ShareConsumer(self.client, *place, **options))

    def assert_empty(self, partitions=1):
        """Closing releases unacknowledged records. A new consumer would get those before a new record."""
        self.close()
        for partition in range(partitions):
            self.write(["witness"], partition)
        assert values(self.consumer().work(partitions)) == ["witness"] * partitions


@pytest.fixture(scope="module")
def processes():
    started = {}
    yield started
    for client in started.values():
        client.close()


@pytest.fixture
def share_client(processes, name):
    if name not in processes or not processes[name].is_alive():
        processes[name] = SHARE_CLIENTS[name]()
    return processes[name]


@pytest.fixture
def queue(broker, share_client, topic):
    with Queue(broker, share_client, topic) as queue:
        yield queue


def values(deliveries):
    return [each.value for each in deliveries]


def attempts(deliveries):
    return sorted((each.offset, each.attempt) for each in deliveries)


def records(texts, partitions=1):
    now_ms = int(time.time() * 1000)
    return [Record(index % partitions, now_ms, None, str(text).encode()) for index, text in enumerate(texts)]


@every_client
@pytest.mark.parametrize("commit", ["sync", "async", "poll"])
@pytest.mark.parametrize("mode", ["implicit", "explicit"])
def test_accepted_records_are_confirmed_and_do_not_return(queue, mode, commit):
    queue.create()
    queue.write("abc")
    consumer = queue.consumer(mode=mode)
    assert consumer.take() == [(queue.topic, 0, offset, value, 1) for offset, value in enumerate("abc")]
    if mode == "explicit":
        consumer.acknowledge([ACCEPT] * 3)
    if commit == "sync":
        assert set(consumer.commit_sync()) == {(queue.topic, 0, 0)}
    elif commit == "async":
        consumer.commit_async()
    assert set(until("the callback runs", lambda: consumer.poll() or consumer.callbacks())) == {(queue.topic, 0, 0)}
    queue.assert_empty()


@every_client
def test_closing_sends_pending_acknowledgements(queue):
    queue.create()
    queue.write("abc")
    with queue.consumer() as first:
        first.take()
        first.acknowledge([ACCEPT, RELEASE, REJECT])
    assert values(queue.consumer().work(1)) == ["b"]
    queue.assert_empty()


@every_client
@pytest.mark.parametrize("end", ["close", "kill"])
def test_the_records_of_a_consumer_that_ends_go_to_another(queue, name, end):
    queue.create()
    queue.write("abc")
    client = SHARE_CLIENTS[name]() if end == "kill" else queue.client
    with ShareConsumer(client, queue.broker.address, queue.topic, [queue.topic], record_limit=True) as first:
        assert values(first.take()) == list("abc")
        if end == "kill":
            client.process.kill()
            client.process.wait()
    assert attempts(queue.consumer().work(3)) == [(0, 2), (1, 2), (2, 2)]


@every_client
def test_only_released_records_return(queue):
    queue.create()
    queue.write(range(30))
    seen = queue.consumer().work(40, lambda each: (ACCEPT, RELEASE, REJECT)[each.offset % 3 * (each.attempt == 1)])
    assert attempts(seen) == sorted([(offset, 1) for offset in range(30)] + [(offset, 2) for offset in range(1, 30, 3)])
    queue.assert_empty()


@every_client
@pytest.mark.parametrize("limit", [2, 5])
def test_a_record_is_given_up_at_the_delivery_limit(queue, limit):
    queue.create(share_delivery_count_limit=limit)
    queue.write(range(4))
    seen = queue.consumer().work(4 * limit, lambda _: RELEASE)
    assert attempts(seen) == [(offset, attempt + 1) for offset in range(4) for attempt in range(limit)]
    queue.assert_empty()


@every_client
def test_an_expired_lock_passes_the_record_on_and_fails_a_late_acknowledgement(queue):
    queue.create(share_record_lock_duration_ms=1000, share_delivery_count_limit=10)
    queue.write("a")
    # With record_limit, franz-go does not fetch ahead.
    slow = queue.consumer(record_limit=True)
    (first,) = slow.take()
    (second,) = queue.consumer(record_limit=True).take()
    assert second.value == "a" and second.attempt > first.attempt
    slow.acknowledge([ACCEPT])
    assert slow.commit_sync() == [(queue.topic, 0, INVALID_RECORD_STATE)]


@clients_of_version_2
def test_a_renewed_record_outlasts_its_lock(queue, name):
    lock_seconds = 3
    queue.create(share_record_lock_duration_ms=lock_seconds * 1000)
    queue.write("a")
    slow = queue.consumer(record_limit=True)
    held = slow.take()
    end = time.monotonic() + lock_seconds * 1.2
    other = queue.consumer()
    while time.monotonic() < end:
        slow.settle([RENEW])
        # Java returns a renewed record from the next poll. There franz-go would accept it.
        assert name == "franz-go" or slow.take() == held
        assert other.poll() == []
    slow.settle([ACCEPT])
    queue.assert_empty()


@clients_of_version_2
def test_a_group_can_forbid_renewals(queue):
    queue.create(share_renew_acknowledge_enable="false")
    queue.write("a")
    consumer = queue.consumer()
    consumer.acknowledge(RENEW for _ in consumer.take())
    assert consumer.commit_sync() == [(queue.topic, 0, INVALID_RECORD_STATE)]


@pytest.mark.parametrize("name", ["franz-go"])
def test_a_refused_acknowledgement_does_not_send_the_client_to_broker_0(queue):
    """franz-go follows the leader that comes with any error, and waits there until the leader epoch changes."""
    if queue.broker.is_reference:
        pytest.skip("Kafka names leader 0 in epoch 0 where it means none")
    queue.create(share_renew_acknowledge_enable="false")
    queue.write("a")
    consumer = queue.consumer()
    consumer.acknowledge(RENEW for _ in consumer.take())
    assert consumer.commit_sync() == [(queue.topic, 0, INVALID_RECORD_STATE)]
    for value in "bc":
        queue.write(value)
        assert values(consumer.work(1)) == [value]


@clients_of_version_2
def test_record_limit_divides_a_batch_among_consumers(queue):
    queue.create()
    # Java sometimes fetches once more than it is asked to.
    queue.write(range(50))
    consumers = [queue.consumer(records_max=7, record_limit=True) for _ in range(3)]
    held = [consumer.take() for consumer in consumers]
    assert [len(each) for each in held] == [7, 7, 7]
    for consumer in reversed(consumers):
        consumer.settle([ACCEPT] * 7)
    queue.close()
    rest = queue.consumer().work(50 - 21)
    assert sorted(each.offset for polled in (*held, rest) for each in polled) == list(range(50))
    queue.assert_empty()


@every_client
def test_without_record_limit_a_batch_is_delivered_whole(queue):
    queue.create()
    queue.write(range(21))
    queue.write(range(21))
    assert attempts(queue.consumer(records_max=7).take()) == [(offset, 1) for offset in range(21)]


@every_client
@pytest.mark.parametrize("isolation", ["read_committed", "read_uncommitted"])
def test_transactions(queue, isolation):
    # Aborted records and markers fill the window of locks several times. Kafka then stalls with Java and librdkafka.
    locks = 2000 if queue.broker.is_reference else 100
    queue.create(share_isolation_level=isolation, share_partition_max_record_locks=locks)
    rounds = [Round(records(f"{turn}-{index}" for index in range(70)), turn % 3 == 2) for turn in range(7)]
    Confluent().transact(queue.broker.address, queue.topic, queue.topic, rounds)
    visible = [each for each in rounds if each.commit or isolation == "read_uncommitted"]
    expected = [record.value.decode() for each in visible for record in each.records]
    assert values(queue.consumer().work(len(expected))) == expected
    queue.assert_empty()


@every_client
def test_read_committed_waits_for_an_open_transaction(queue):
    queue.create(share_isolation_level="read_committed")
    queue.write(["before"])
    Confluent().transact(queue.broker.address, queue.topic, queue.topic, [Round(records(["open"]), None)])
    queue.write(["after"])
    consumer = queue.consumer()
    assert values(consumer.work(1) + consumer.poll()) == ["before"]
    Confluent().transact(queue.broker.address, queue.topic, queue.topic, [])
    assert values(consumer.work(1)) == ["after"]


@every_client
def test_the_gaps_of_a_compacted_topic_are_passed(queue):
    compacted = {"cleanup_policy": "compact", "segment_ms": HOUR_MS, "min_cleanable_dirty_ratio": 0}
    queue.create(topic_settings=compacted, share_partition_max_record_locks=100)
    # Compaction takes whole batches, and the start, the middle and the end of one.
    for batch in ("x" * 150, "xaxbx", "x" * 150, "x" * 150, "cx"):
        queue.write(batch, base_timestamp=int(time.time() * 1000) - 2 * HOUR_MS)
    queue.write("d")
    until("it is compacted", lambda: len(Confluent().consume(queue.broker.address, queue.topic, 0)) == 5)
    seen = queue.consumer().work(5)
    assert {each.value: each.offset for each in seen} == {"a": 151, "b": 153, "c": 455, "x": 456, "d": 457}
    queue.assert_empty()


@every_client
def test_parts_of_compressed_batches_are_delivered_again(queue):
    queue.create()
    texts = [f"{codec} {index} " * 20 for codec in CODECS for index in range(20)]
    for codec in CODECS:
        batch = records(text for text in texts if text.startswith(codec))
        Confluent().produce(queue.broker.address, queue.topic, batch, codec, one_batch=True)
    seen = queue.consumer().work(110, lambda each: RELEASE if (each.offset % 10, each.attempt) == (3, 1) else ACCEPT)
    assert Counter(values(seen)) == Counter(texts + texts[3::10])
    queue.assert_empty()


@every_client
@pytest.mark.parametrize(("reset", "first"), [("earliest", "old"), ("by_duration:PT1H", "recent"), ("latest", "new")])
def test_a_new_group_starts_where_its_setting_says(queue, reset, first):
    queue.create(share_auto_offset_reset=reset)
    queue.write(["old"], base_timestamp=int(time.time() * 1000) - 2 * HOUR_MS)
    queue.write(["recent"])
    consumer = queue.consumer()
    assert until("records come", lambda: queue.write(["new"]) or consumer.poll())[0].value == first


@every_client
def test_deleted_records_are_skipped(queue):
    queue.create()
    queue.write("a")
    with queue.consumer() as consumer:
        consumer.work(1)
    queue.write("bc")
    queue.write("de")
    with queue.leader() as session:
        asked = [{"name": queue.topic, "partitions": [{"index": 0, "offset": 3}]}]
        assert session.call("DeleteRecords", 2, topics=asked).topics[0].partitions[0].error == 0
    assert values(queue.consumer().work(2)) == ["d", "e"]


@every_client
@pytest.mark.full_only
def test_a_group_reads_again_after_a_reset_of_its_offsets(queue, newest_toolbox):
    queue.create()
    queue.write("abc")
    with queue.consumer() as consumer:
        first = consumer.work(3)
    reset = ["--group", queue.topic, "--topic", queue.topic, "--reset-offsets", "--to-earliest", "--execute"]
    printed = newest_toolbox.run("kafka-share-groups", "--bootstrap-server", queue.broker.address, *reset)
    assert "NEW-" in printed[1], printed
    assert queue.consumer().work(3) == first


@every_client
@pytest.mark.many_shards
def test_each_of_many_groups_gets_every_record_once(queue):
    # The members of a group outnumber the partitions of the first topic.
    topics = {f"{queue.topic}-{partitions}": partitions for partitions in (1, 7, 24)}
    for topic, partitions in topics.items():
        create_topic(queue.broker, topic, partitions)
        Confluent().produce(queue.broker.address, topic, records(range(2400), partitions))
    groups = {f"{queue.topic}-{number}": list(topics)[: 1 + number % 3] for number in range(6)}
    for group in groups:
        configure_group(queue.broker.address, group)
    members = [(group, queue.consumer(group, read)) for group, read in groups.items() for _ in range(2)]
    missing = {group: {(each, str(n)) for each in read for n in range(2400)} for group, read in groups.items()}

    def have_all():
        for group, consumer in members:
            while missing[group] and (polled := consumer.poll()):
                consumer.settle([ACCEPT] * len(polled))
                for each in polled:
                    missing[group].remove((each.topic, each.value))
        return not any(missing.values())

    until("all groups have all records", have_all, 120)


@every_client
@pytest.mark.parametrize("way", ["direct", "scram"])
def test_other_listeners(brokers, share_client, topic, way):
    """`--full` runs the whole file on a core-direct listener, and `--security` with TLS and each kind of login."""
    broker = brokers.create("direct-2" if way == "direct" else "corelane-2", **QUICK_GROUPS)
    if "listeners" not in broker.settings:
        SECURED.add_listener(broker, WAYS[way])
    with Queue(broker.start(), share_client, topic) as queue:
        queue.create(partitions=4)
        for partition in range(4):
            queue.write("ab", partition)
        seen = queue.consumer().work(16, lambda each: RELEASE if each.attempt == 1 else ACCEPT)
        assert Counter(attempts(seen)) == {(0, 1): 4, (0, 2): 4, (1, 1): 4, (1, 2): 4}
        queue.assert_empty(partitions=4)
