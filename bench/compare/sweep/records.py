"""Paths of records: producing and fetching, catching up, compaction and tiered storage."""

import os
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from functools import partial

import machine
from brokers import Cluster, Subject
from cost.load import MIB, TIMEOUT_SECONDS, Load, expect, opened
from cost.shapes import CODECS, Shape
from neighbours import tiering
from neighbours.records import compaction
from throughput.rows import await_follower
from tiering.cpu import CHUNK_CACHE, with_plugin
from tiering.part import TIERED, UNPACED, store_of, with_store

from harness.session import Session
from harness.waiting import NotYet, until

from .path import Path, Step

# No other command has these sizes, so nothing is tuned to them.
SHAPES = {
    "small": Shape(partitions=37, batch_records=3, record_bytes=310),
    "large": Shape(partitions=3, batch_records=211, record_bytes=1700),
}
BACKLOG_BYTES = 60_000_000
COMPACTED_BATCHES = {"small": 36, "large": 120}
# Kafka allows no smaller segment than 1 MiB.
SEGMENT_BYTES = {"small": MIB, "large": 16 * MIB}
TIERED_SEGMENTS = 3


@contextmanager
def produce_and_fetch(shape: Shape, cluster: Cluster, topic: str) -> Iterator[Step]:
    with opened(cluster, topic, shape) as load:
        yield load.step


def fill(load: Load) -> None:
    while load.steps * load.step_bytes < BACKLOG_BYTES:
        load.produce()


def read(cluster: Cluster, load: Load, steps: int) -> None:
    """Reads so many batches of each partition, up to 1 MiB with each fetch."""

    def fetch(index: int, step: int) -> int:
        offset = step * load.shape.batch_records
        answer = session.fetch(load.topic, offset, index, max_wait_ms=500, min_bytes=1)
        if answer.error or not answer.records:
            raise NotYet(answer)
        expect("a batch's offset", int.from_bytes(answer.records[:8]), offset)
        return step + len(answer.records) // len(load.batches[index])

    with Session(cluster.address, TIMEOUT_SECONDS) as session:
        for index in range(load.shape.partitions):
            step = 0
            while step < steps:
                step = until("a fetch has records", partial(fetch, index, step))


@contextmanager
def consumer_catch_up(shape: Shape, cluster: Cluster, topic: str) -> Iterator[Step]:
    with opened(cluster, topic, shape) as load:
        fill(load)
        yield partial(read, cluster, load, load.steps)


@contextmanager
def follower_catch_up(shape: Shape, cluster: Cluster, topic: str) -> Iterator[Step]:
    def step() -> None:
        os.kill(follower, signal.SIGCONT)
        await_follower(cluster, load)

    follower = cluster.pids[-1]
    with opened(cluster, topic, shape) as load:
        load.step()
        load.acks = 1
        os.kill(follower, signal.SIGSTOP)
        try:
            fill(load)
            await_follower(cluster, load, place=1)
            yield step
        finally:
            os.kill(follower, signal.SIGCONT)


def tiered_cluster(subject: Subject) -> Cluster:
    return with_plugin(CHUNK_CACHE) if subject.is_kafka else with_store(subject, UNPACED)


@contextmanager
def tiered(size: str, cluster: Cluster, topic: str) -> Iterator[tuple[Load, Session, int]]:
    """One partition, and the number of batches in its backlog. Those are in ended segments."""
    configs = TIERED | {"segment.bytes": SEGMENT_BYTES[size]}
    with (opened(cluster, topic, replace(SHAPES[size], partitions=1), configs) as load,
          Session(cluster.address, TIMEOUT_SECONDS) as session):
        yield load, session, TIERED_SEGMENTS * SEGMENT_BYTES[size] // load.step_bytes


def upload(load: Load, session: Session, batches: int) -> None:
    while load.steps <= batches + batches // TIERED_SEGMENTS + 1:
        load.produce()
    tiering.await_offset(session, load.topic, tiering.LAST_COPIED, batches * load.shape.batch_records - 1)


@contextmanager
def uploads(size: str, cluster: Cluster, topic: str) -> Iterator[Step]:
    with tiered(size, cluster, topic) as parts:
        yield partial(upload, *parts)


@contextmanager
def remote_reads(size: str, cluster: Cluster, topic: str) -> Iterator[Step]:
    with tiered(size, cluster, topic) as (load, session, batches):
        upload(load, session, batches)
        tiering.await_offset(session, topic, tiering.LOCAL_START, batches * load.shape.batch_records)
        cluster.await_deletions("*/*.deleted")
        os.sync()
        machine.forget(store_of(cluster))
        yield partial(read, cluster, load, batches)


def paths(size: str) -> dict[str, Path]:
    shape = SHAPES[size]
    variants = {
        "plain": shape,
        **{name: replace(shape, codec=codec) for name, codec in CODECS.items()},
        "tls": replace(shape, has_tls=True),
        "strict": replace(shape, is_strict=True),
        "replicas": replace(shape, nodes=3),
    }
    return {
        **{name: Path(partial(produce_and_fetch, each), nodes=each.nodes) for name, each in variants.items()},
        "consumer-catch-up": Path(partial(consumer_catch_up, shape), is_once=True),
        "follower-catch-up": Path(partial(follower_catch_up, shape), is_once=True, nodes=3),
        "compaction": Path(partial(compaction, batches=COMPACTED_BATCHES[size]), is_once=True),
        "uploads": Path(partial(uploads, size), is_once=True, cluster=tiered_cluster),
        "remote-reads": Path(partial(remote_reads, size), is_once=True, cluster=tiered_cluster),
    }
