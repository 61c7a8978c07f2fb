"""Old records are read past the page cache: once, in bounded memory, and with the bytes of their files."""

import errno
import os
import resource
import subprocess
import time
from contextlib import ExitStack

import pytest

from growth.batches import Consumer, Meter, Producer
from harness.machine import without_io_uring
from harness.topics import create_topic
from harness.waiting import until

ASKS_KAFKA = False
pytestmark = pytest.mark.in_turn

EXT4_AND_XFS = (b"ef53", b"58465342")
MIB = 1 << 20
SHARD_BYTES_MAX = 34 * MIB
BATCH_BYTES = 8_001
PARTITIONS = 12
BATCHES = 800


@pytest.fixture
def meter(brokers, broker_kind, tmp_path):
    return Meter(brokers.create(broker_kind), tmp_path)


def evict(producer: Producer) -> None:
    for path in producer.files():
        with path.open("rb") as file:
            os.fdatasync(file)
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        # A file that is being written stays in the page cache.
        os.utime(path, (time.time() - 60,) * 2)


def fill(meter: Meter) -> Producer:
    create_topic(meter.broker.start(), "old", PARTITIONS)
    producer = Producer(meter.broker, "old", PARTITIONS, BATCH_BYTES)
    for _ in range(BATCHES):
        producer.write()
    # The first fetch allocates the stand-in for records in files.
    with Consumer(producer) as consumer:
        consumer.catch_up()
    evict(producer)
    return producer


@pytest.mark.parametrize("runtime", ["io_uring", "epoll"])
def test_a_replay_reads_each_byte_once_and_gives_its_memory_back(meter, runtime):
    if runtime == "epoll":
        meter.broker.in_child = without_io_uring(errno.EPERM)

    def replay_is_direct() -> bool:
        evict(producer)
        with Consumer(producer) as consumer:
            read_before = meter.io()["read_bytes"]
            before = meter.counts.peak_bytes = meter.live_bytes()
            consumer.catch_up()
            read_bytes = meter.io()["read_bytes"] - read_before
            blocks_before = resource.getrusage(resource.RUSAGE_SELF).ru_inblock
            consumer.compare_with_files()
            uncached_bytes = (resource.getrusage(resource.RUSAGE_SELF).ru_inblock - blocks_before) * 512
            if subprocess.check_output(["stat", "-f", "-c", "%t", producer.files()[0]]).strip() not in EXT4_AND_XFS:
                pytest.skip("this file system may have no direct reads")
            assert read_bytes < 1.15 * PARTITIONS * BATCHES * BATCH_BYTES
            assert meter.counts.peak_bytes - before < meter.broker.shards * SHARD_BYTES_MAX
            until("the chunks are freed", lambda: meter.live_bytes() - before < MIB)
        return uncached_bytes > MIB

    with fill(meter) as producer:
        # Other tests may make the device look slow. The broker then uses the page cache for a while.
        until("a replay goes past the page cache", replay_is_direct)


def test_stopped_readers_hold_neither_memory_nor_other_readers(meter):
    with fill(meter) as producer, ExitStack() as stack:
        before = meter.counts.peak_bytes = meter.live_bytes()
        consumers = [stack.enter_context(Consumer(producer, partition_max_bytes=n * MIB)) for n in range(1, 6)]
        for consumer in consumers[1:]:
            consumer.begin_poll()
        consumers[0].catch_up()
        until("the chunks are freed", lambda: meter.live_bytes() - before < 2 * MIB)
        evict(producer)
        for consumer in consumers:
            consumer.catch_up()
        for consumer in consumers:
            consumer.compare_with_files()
        assert meter.counts.peak_bytes - before < meter.broker.shards * SHARD_BYTES_MAX


def test_the_buffers_of_large_requests_are_few_and_then_freed(meter):
    create_topic(meter.broker.start(), "large")
    with Producer(meter.broker, "large", 1, 900_000) as producer:
        before = meter.counts.peak_bytes = meter.live_bytes()
        for _ in range(40):
            producer.write()
        assert meter.counts.peak_bytes - before < 6 * MIB
        until("the buffers are freed", lambda: meter.live_bytes() - before < 500_000)
