"""The p99 of the neighbours' small stream, while one topic is written and another replayed at 30 MiB/s each."""

import argparse
import itertools
import time
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

import machine
from brokers import Cluster, Subject
from cost.load import MIB, TIMEOUT_SECONDS, opened
from neighbours import stream, tiering
from results import Figures, Results, turns

from harness.object_stores import S3Mock
from harness.session import Session

from .part import NAMES, PLAIN, TIERED, Ratio, await_remote, fetch_batch, filled, with_store

BYTES_A_SECOND = 30 * MIB
SECONDS = 10
# Twice the cache of remote records, so that each pass downloads them again.
REPLAYED_BATCHES = 256


@dataclass(frozen=True)
class Side:
    configs: Mapping[str, object]
    seconds: float = SECONDS
    hangs: bool = False


def beside_uploads_and_a_replay(subject: Subject, options: argparse.Namespace, results: Results) -> list[Ratio]:
    return compare({"tiered": Side(TIERED), "local": Side(PLAIN)}, subject, options, results)


def beside_a_hanging_store(subject: Subject, options: argparse.Namespace, results: Results) -> list[Ratio]:
    sides = {"hanging store": Side(TIERED, options.hang_seconds, hangs=True), "healthy store": Side(TIERED)}
    return compare(sides, subject, options, results)


def compare(sides: dict[str, Side], subject: Subject, options: argparse.Namespace, results: Results) -> list[Ratio]:
    stream.require_real_time()
    with S3Mock() as bucket, with_store(subject, bucket.settings()) as cluster, stream.started(cluster, "hot") as hot:
        for name in turns(list(sides), options.rounds):
            results.add(name, subject.name, take_turn(cluster, bucket, hot, sides[name]))
            cluster.await_deletions()
            cluster.settle()
    measured, reference = sides
    return [(stream.P99, measured, reference)]


def take_turn(cluster: Cluster, bucket: S3Mock, hot: stream.Stream, side: Side) -> Figures:
    with (
        filled(cluster, side.configs, REPLAYED_BATCHES) as (cold, _),
        opened(cluster, next(NAMES), tiering.SHAPE, side.configs) as load,
        Session(cluster.address, TIMEOUT_SECONDS) as session,
        ThreadPoolExecutor() as pool,
    ):
        if side.configs is TIERED:
            await_remote(cluster, cold, REPLAYED_BATCHES)
        cluster.settle()
        machine.forget(cluster.nodes[0].directory / f"{cold}-0")
        numbers = itertools.cycle(range(REPLAYED_BATCHES))

        def write() -> int:
            load.step()
            return len(load.batches[0])

        with machine.warm_pages(min(3072, int(2 * side.seconds * BYTES_A_SECOND / MIB))):
            if side.hangs:
                bucket.hang()
            hot.begin(side.seconds)
            written = pool.submit(paced, write, side.seconds)
            read = paced(lambda: fetch_batch(session, cold, next(numbers)), side.seconds)
            rates = {"written, MiB/s": written.result(), "replayed, MiB/s": read}
            figures: Figures = hot.finish()
            bucket.heal()
    return figures | rates


def paced(step: Callable[[], int], seconds: float) -> float:
    """`step` returns its bytes. The result is the rate that was reached, in MiB/s."""
    begun = time.monotonic()
    total = 0
    while time.monotonic() < begun + seconds:
        total += step()
        time.sleep(max(0, begun + total / BYTES_A_SECOND - time.monotonic()))
    return float(total / MIB / (time.monotonic() - begun))
