"""Holds what was acknowledged against what is in the log."""

import time
from collections import Counter
from dataclasses import dataclass

import confluent_kafka
from crash.load import payload
from harness.batch import decode_all
from harness.drivers import Confluent

CONSUME_SECONDS_MAX = 120


@dataclass(frozen=True)
class Acknowledged:
    time_ns: int
    topic: str
    partition: int
    # Not told to a producer that had sent the record before, and not got the answer.
    offset: int | None
    producer: str
    sequence: int


def read_acknowledged(path) -> list[Acknowledged]:
    records = []
    with open(path) as file:
        for line in file:
            if line.endswith("\n"):
                at, topic, partition, offset, producer, sequence = line.split()
                place = int(partition), None if offset == "None" else int(offset)
                records.append(Acknowledged(int(at), topic, *place, producer, int(sequence)))
    return records


def consume_all(address: str, topics: dict[str, int]) -> dict[tuple[str, int], list[tuple[int, str, int]]]:
    """Offset, producer and sequence of every record, by partition; the payload of each is compared on the way."""
    consumer = confluent_kafka.Consumer(
        {
            "bootstrap.servers": address,
            "group.id": "unused: partitions are assigned",
            "enable.auto.commit": False,
            "enable.partition.eof": True,
            "auto.offset.reset": "error",
            "check.crcs": True,
        }
    )
    places = [(topic, partition) for topic, count in topics.items() for partition in range(count)]
    logs: dict[tuple[str, int], list[tuple[int, str, int]]] = {place: [] for place in places}
    try:
        consumer.assign([confluent_kafka.TopicPartition(topic, partition, 0) for topic, partition in places])
        unread = set(places)
        deadline = time.monotonic() + CONSUME_SECONDS_MAX
        while unread:
            assert time.monotonic() < deadline, f"no end of {sorted(unread)}"
            for message in consumer.consume(10_000, 0.2):
                place = message.topic(), message.partition()
                if message.error():
                    assert message.error().code() == confluent_kafka.KafkaError._PARTITION_EOF, message.error()
                    unread.discard(place)
                    continue
                producer, sequence, _ = message.value().split(b":", 2)
                read = message.offset(), producer.decode(), int(sequence)
                assert message.value() == payload(read[1], read[2]), f"damaged: {place} {read}"
                logs[place].append(read)
    finally:
        consumer.close()
    return logs


def producer_epochs(cluster, topic: str) -> dict[tuple[str, int], dict[int, int]]:
    """The producer epoch of each batch, by partition and offset. The replicas must be equal, and no batch there twice.

    Only Kafka and earlier releases make librdkafka raise its epoch, with OUT_OF_ORDER_SEQUENCE_NUMBER behind a refusal.
    """
    found = {}
    for partition in range(cluster.partitions(topic)):
        local = decode_all(cluster.await_equal_logs(topic, partition))
        remote = decode_all(cluster.remote_log(topic, partition))
        batches = {batch.base_offset: batch for batch in [*remote, *local]}.values()
        numbers = Counter((batch.producer_id, batch.producer_epoch, batch.base_sequence) for batch in batches)
        assert max(numbers.values()) == 1, f"a batch is there twice: {numbers.most_common(3)}"
        found[topic, partition] = {batch.base_offset: batch.producer_epoch for batch in batches}
    renumbered = [place for place, epochs in found.items() if any(epochs.values())]
    if renumbered and not cluster.has_had_other_brokers:
        # Duplicates are the worse finding.
        assert_nothing_lost([], consume_all(cluster.address, {topic: len(found)}))
        raise AssertionError(f"producers have renumbered their batches in {renumbered}")
    return found


def epochs_of_reference(broker, topics: dict[str, int]) -> dict[tuple[str, int], dict[int, int]] | None:
    """As `producer_epochs`, for a single node. Only Kafka has that excuse."""
    if not broker.is_reference:
        return None
    found = {}
    for place in [(topic, partition) for topic, count in topics.items() for partition in range(count)]:
        segments = sorted(broker.directory.glob("{}-{}/*.log".format(*place)))
        batches = [batch for segment in segments for batch in decode_all(segment.read_bytes())]
        found[place] = {batch.base_offset: batch.producer_epoch for batch in batches}
    return found


def values_of(cluster, topic: str) -> Counter[bytes]:
    """How often each value is in a topic, for those who read committed records."""
    reader = Confluent()
    partitions = (
        reader.consume(cluster.address, topic, partition, read_committed=True)
        for partition in range(cluster.partitions(topic))
    )
    return Counter(record.value for partition in partitions for record in partition)


def assert_copied_once(cluster, source: str, target: str) -> None:
    """The job has committed its last transaction, but the markers may not be written yet."""
    wanted = values_of(cluster, source)
    deadline = time.monotonic() + CONSUME_SECONDS_MAX
    while (copies := values_of(cluster, target)).total() < wanted.total() and time.monotonic() < deadline:
        time.sleep(0.1)
    assert copies == wanted, "each record is copied once"


def assert_nothing_lost(acknowledged: list[Acknowledged], logs: dict, epochs: dict | None = None) -> None:
    """Every acknowledged record is at its offset, none is there twice, and each producer's are in its order.

    `epochs`: the result of `producer_epochs`. A record may come again in a later epoch, which no broker can recognise.
    """
    found = {(*place, offset): (producer, sequence) for place, log in logs.items() for offset, producer, sequence in log}
    somewhere = {(*place, producer, sequence) for place, log in logs.items() for _, producer, sequence in log}

    def is_there(record: Acknowledged) -> bool:
        if record.offset is None:
            return (record.topic, record.partition, record.producer, record.sequence) in somewhere
        return found.get((record.topic, record.partition, record.offset)) == (record.producer, record.sequence)

    lost = [record for record in acknowledged if not is_there(record)]
    assert not lost, f"lost: {len(lost)} of {len(acknowledged)} acknowledged records, first {lost[:3]}"

    for place, log in logs.items():
        offsets = [offset for offset, _, _ in log]
        assert offsets == list(range(len(offsets))), f"{place}: offsets have gaps"
        epoch_at = (epochs or {}).get(place, {})
        counts: Counter = Counter()
        epoch = None
        for offset, producer, sequence in log:
            epoch = epoch_at.get(offset, epoch)
            counts[producer, sequence, epoch] += 1
        duplicates = [record for record, count in counts.items() if count > 1]
        assert not duplicates, f"{place}: duplicates: {len(duplicates)}, first {duplicates[:3]}"
        if epoch_at:
            # The first of each.
            log = sorted({(producer, sequence): (at, producer, sequence) for at, producer, sequence in log[::-1]}.values())
        last: dict[str, int] = {}
        for offset, producer, sequence in log:
            assert sequence > last.get(producer, -1), f"{place}: order: {producer} {sequence} at {offset}"
            last[producer] = sequence
