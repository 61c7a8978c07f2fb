"""The memory that serves readers at the end of a log is bounded, and readers that miss it get the file's bytes."""

import errno
import os
from contextlib import ExitStack

import pytest

from growth.batches import Consumer, Meter, Producer, deliver
from harness.machine import without_io_uring
from harness.topics import create_topic

ASKS_KAFKA = False
MIB = 1 << 20
CACHE_BYTES = 4 * MIB
SHARD_BYTES_MAX = 16 * MIB
PARTITIONS = 60
BATCH_BYTES = 8_000
STEP_BYTES = PARTITIONS * BATCH_BYTES


@pytest.fixture
def meter(brokers, broker_kind, tmp_path):
    return Meter(brokers.create(broker_kind), tmp_path)


def start_producing(broker) -> Producer:
    # The first fetch allocates the stand-in for records in files. That is large, but its pages are never touched.
    create_topic(broker.start(), "first")
    with Producer(broker, "first", 1, BATCH_BYTES) as producer, Consumer(producer) as consumer:
        for _ in range(10):
            producer.write()
        consumer.catch_up()
    create_topic(broker, "keys", PARTITIONS)
    producer = Producer(broker, "keys", PARTITIONS, BATCH_BYTES)
    producer.write()
    return producer


@pytest.mark.in_turn
def test_only_partitions_with_readers_fill_the_cache(meter):
    steps = meter.broker.shards * CACHE_BYTES // STEP_BYTES
    with start_producing(meter.broker) as producer, Consumer(producer) as consumer:
        before = meter.live_bytes()
        for _ in range(steps):
            producer.write()
        assert meter.live_bytes() - before < CACHE_BYTES / 2
        consumer.catch_up()
        for _ in range(steps):
            deliver(producer, [consumer])
        assert meter.live_bytes() - before > CACHE_BYTES * 3 / 4


@pytest.mark.in_turn
def test_stopped_readers_hold_neither_memory_nor_the_producer(meter):
    bytes_max = meter.broker.shards * SHARD_BYTES_MAX
    with start_producing(meter.broker) as producer, ExitStack() as stack:
        # The first one goes on, so that all writes are cached.
        consumers = [stack.enter_context(Consumer(producer, has_session=number < 3)) for number in range(5)]
        for consumer in consumers:
            consumer.catch_up()
        before = meter.counts.peak_bytes = meter.live_bytes()
        deliver(producer, consumers)
        # Two stop between requests, and two with a response that they do not read.
        for consumer in consumers[1::2]:
            consumer.begin_poll()
        for _ in range((bytes_max + CACHE_BYTES) // STEP_BYTES):
            deliver(producer, consumers[:1])
        assert meter.counts.peak_bytes - before < bytes_max
        for consumer in consumers:
            consumer.catch_up()
            consumer.compare_with_files()


@pytest.mark.in_turn
@pytest.mark.parametrize("runtime", ["io_uring", "epoll"])
def test_a_cold_read_gives_the_bytes_of_the_file(meter, runtime):
    if runtime == "epoll":
        meter.broker.in_child = without_io_uring(errno.EPERM)
    create_topic(meter.broker.start(), "keys", 4)
    with Producer(meter.broker, "keys", 4, BATCH_BYTES) as producer:
        for _ in range(80):
            producer.write()
        before = meter.io()["read_bytes"]
        # A small range is copied into the response, and a large one is sent from the file.
        for partition_max_bytes in (3 * BATCH_BYTES, MIB):
            for path in producer.files():
                with path.open("rb") as file:
                    os.fdatasync(file)
                    os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
            with Consumer(producer, partition_max_bytes=partition_max_bytes) as consumer:
                consumer.catch_up()
                consumer.compare_with_files()
        if meter.io()["read_bytes"] == before:
            pytest.skip("this file system has read nothing from a device")
