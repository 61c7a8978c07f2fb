"""Neighbours that write, read, compact or delete records. Each prepares a cluster, and yields its step."""

import itertools
import os
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from functools import cache
from pathlib import Path

import machine
from brokers import Cluster
from cost.load import (
    FETCHED,
    MIB,
    PRODUCE,
    PRODUCED,
    TIMEOUT_SECONDS,
    Load,
    created,
    delete_topics,
    expect,
    frame,
    opened,
)
from cost.shapes import LARGE, Shape

from harness.batch import Batch
from harness.connection import Connection
from harness.disk_moves import ask_for, folders
from harness.waiting import until

Step = Callable[[], object]
WIDE = replace(LARGE, partitions=16, readers=0)
MOVED_BATCHES = 256
MOVED_BYTES = MOVED_BATCHES * LARGE.batch_records * LARGE.record_bytes
REPLAYED_STEPS = 8
GREEDY_PRODUCERS = 4
COMPACTED_BATCHES = 48
COMPACTED_BATCH_RECORDS = 8_000
KEY_PREFIX = b"prefix"
TOPIC_RESOURCE = 2
BROKER_RESOURCE = 4


@contextmanager
def produce_and_fetch(shape: Shape, cluster: Cluster, topic: str) -> Iterator[Step]:
    with opened(cluster, topic, shape) as load:
        yield load.step


class Producer(Connection):
    """Repeats one request without idempotence, which costs the client next to nothing."""

    def __init__(self, cluster: Cluster, load: Load):
        super().__init__(cluster.address, TIMEOUT_SECONDS)
        self.load = load
        self.request = frame(PRODUCE, 0, *load.produce_bodies())

    def produce(self) -> None:
        self.socket.sendall(self.request)

    def await_response(self) -> None:
        results = PRODUCED.iter_unpack(self.receive_frame()[8 + len(self.load.topics) : -4])
        expect("Produce's errors", [error for _, error, _ in results], [0] * self.load.shape.partitions)


@contextmanager
def connected(count: int, shape: Shape, cluster: Cluster, topic: str) -> Iterator[list[Producer]]:
    with opened(cluster, topic, shape) as load, ExitStack() as stack:
        producers = [stack.enter_context(Producer(cluster, load)) for _ in range(count)]
        # The first request waits for followers to find the topic.
        producers[0].produce()
        producers[0].await_response()
        yield producers


@contextmanager
def burst(count: int, shape: Shape, cluster: Cluster, topic: str) -> Iterator[Step]:
    def step() -> None:
        for producer in producers:
            producer.produce()
        for producer in producers:
            producer.await_response()

    with connected(count, shape, cluster, topic) as producers:
        yield step


@contextmanager
def greedy(shape: Shape, cluster: Cluster, topic: str) -> Iterator[Step]:
    """A step completes one request. The others stay in flight, so the broker always has work."""
    in_flight: list[Producer] = []

    def step() -> None:
        while idle:
            in_flight.append(idle.pop())
            in_flight[-1].produce()
        in_flight[0].await_response()
        idle.append(in_flight.pop(0))

    with connected(GREEDY_PRODUCERS, shape, cluster, topic) as idle:
        yield step
        for producer in in_flight:
            producer.await_response()


@contextmanager
def replay(has_tls: bool, cluster: Cluster, topic: str) -> Iterator[Step]:
    offsets = itertools.cycle(range(0, REPLAYED_STEPS * WIDE.batch_records, WIDE.batch_records))

    def step() -> None:
        offset = next(offsets)
        if offset == 0:
            for partition in cluster.nodes[0].directory.glob(f"{topic}-*"):
                machine.forget(partition)
        entries = load.fetch(load.links[0], offset)
        for _ in load.batches:
            partition, error, _, length = FETCHED.unpack_from(entries)
            is_whole = length >= len(load.batches[partition])
            expect("Fetch's error, and whether it has a whole batch", (error, is_whole), (0, True))
            entries = entries[FETCHED.size + length :]

    with opened(cluster, topic, replace(WIDE, has_tls=has_tls)) as load:
        load.links[0].buffer = memoryview(bytearray((WIDE.partitions + 1) * MIB))
        for _ in range(REPLAYED_STEPS):
            load.step()
        os.sync()
        yield step


@contextmanager
def deletion(cluster: Cluster, topic: str) -> Iterator[Step]:
    with created(cluster, topic, Shape(partitions=500, batch_records=30, readers=0)) as load:
        for _ in range(4):
            load.step()
    cluster.settle()

    def step() -> None:
        delete_topics(cluster, [topic])
        await_removal(cluster, f"{topic}-")

    yield step


@cache
def keyed_batch() -> bytes:
    return Batch([(KEY_PREFIX + b"%06d" % key, bytes(100)) for key in range(COMPACTED_BATCH_RECORDS)]).encode()


@contextmanager
def compaction(cluster: Cluster, topic: str, batches: int = COMPACTED_BATCHES) -> Iterator[Step]:
    """The log is written first and then gets its policy, so that the step is only the cleaner's work."""

    def log_bytes() -> int:
        return sum(file.stat().st_size for file in cluster.directory.glob(f"*/{topic}-0/*.log"))

    def step() -> None:
        before = log_bytes()
        configure(cluster, TOPIC_RESOURCE, topic, "cleanup.policy", "compact")
        # Half of the records go, except in the active segment.
        until("the log is compacted", lambda: log_bytes() < 0.6 * before)

    shape = Shape(partitions=1, batch_records=COMPACTED_BATCH_RECORDS, record_bytes=0, readers=0)
    with opened(cluster, topic, shape, {"segment.bytes": 4 * MIB}) as load:
        for index in range(batches):
            load.batches = [bytearray(keyed_batch().replace(KEY_PREFIX, b"%06d" % (index // 2)))]
            load.step()
        cluster.settle()
        yield step


def two_directories(cluster: Cluster) -> list[Path]:
    return [cluster.nodes[0].directory, cluster.directory / "second"]


@contextmanager
def disk_move(rate: str | None, cluster: Cluster, topic: str) -> Iterator[Step]:
    configure(cluster, BROKER_RESOURCE, "", "replica.alter.log.dirs.io.max.bytes.per.second", rate)
    disks = two_directories(cluster)

    def step() -> None:
        (target,) = (disk for disk in disks if not folders([disk], topic))
        expect("AlterReplicaLogDirs' errors", ask_for(cluster.nodes[0].address, target, topic), {0})
        until("the log has moved", lambda: folders(disks, topic) == [target / f"{topic}-0"])

    with opened(cluster, topic, replace(LARGE, partitions=1, readers=0)) as load:
        for _ in range(MOVED_BATCHES):
            load.step()
        cluster.settle()
        yield step


def configure(cluster: Cluster, resource_type: int, resource: str, name: str, value: str | None) -> None:
    """No value restores the default."""
    change = {"name": name, "operation": int(value is None), "value": value}
    resources = [{"type": resource_type, "name": resource, "configs": [change]}]
    with Connection(cluster.address, TIMEOUT_SECONDS) as connection:
        response = connection.call("IncrementalAlterConfigs", 1, resources=resources)
    expect(f"the error for {name}", response.results[0].error, 0)


def await_removal(cluster: Cluster, prefix: str) -> None:
    """Also waits for partitions that are not renamed yet."""
    cluster.await_deletions(f"{prefix}*")
