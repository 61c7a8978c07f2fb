"""The neighbours, and their paces."""

import math
from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, field, replace
from functools import partial

from brokers import Cluster
from cost.shapes import KEYS, LARGE, SHAPES, ZSTD, Shape

from . import control, records, tiering

# Paces whose cases are prepared for each turn: one step uses up the topic, or the steps would fill the disk.
ONCE = 0
UNLIMITED = math.inf


@dataclass(frozen=True)
class Case:
    # Steps a second on one node.
    pace: float
    # Gets an unused name for its topics and groups.
    prepare: Callable[[Cluster, str], AbstractContextManager[records.Step]]
    # Of the values that a step produces.
    step_bytes: int = 0
    # Kafka must be able to change these while it runs.
    settings: Mapping[str, str] = field(default_factory=dict)
    has_tls: bool = False
    needs_metrics: bool = False
    needs_second_directory: bool = False
    needs_store: bool = False
    # Multiplies --calm-ms, for a neighbour that delays even `apart`.
    calm_factor: int = 1

    @property
    def runs_on_kafka(self) -> bool:
        """Kafka has no /metrics and no plugin for a store, and keeps its one data directory for all cases."""
        return not (self.needs_metrics or self.needs_second_directory or self.needs_store)


def moving(rate: str | None) -> Case:
    return Case(UNLIMITED, partial(records.disk_move, rate), records.MOVED_BYTES, needs_second_directory=True)


def producing(
    pace: float, shape: Shape, prepare: Callable[..., AbstractContextManager[records.Step]] = records.produce_and_fetch
) -> Case:
    step_bytes = shape.partitions * shape.batch_records * shape.record_bytes
    return Case(pace, partial(prepare, shape), step_bytes, has_tls=shape.has_tls)


CASES = {
    "quiet": Case(1, lambda *_: nullcontext(lambda: None)),
    "keys": producing(50, KEYS),
    "strict": producing(10, SHAPES["keys-strict"]),
    "bulk": producing(60, LARGE),
    "tls-bulk": producing(40, SHAPES["1MB-tls"]),
    "zstd": producing(20, Shape(partitions=1, batch_records=3000, codec=ZSTD)),
    "burst": Case(2, partial(records.burst, 50, replace(KEYS, record_bytes=200))),
    "wide": replace(producing(4, records.WIDE, partial(records.burst, 1)), calm_factor=3),
    "replay": Case(6, partial(records.replay, False)),
    "tls-replay": Case(4, partial(records.replay, True), has_tls=True),
    "greedy": producing(UNLIMITED, KEYS, records.greedy),
    "greedy-bulk": producing(UNLIMITED, LARGE, records.greedy),
    "handshakes": Case(1, control.handshakes, has_tls=True),
    "topics": Case(1, control.topics),
    "deletion": Case(ONCE, records.deletion),
    "compaction": Case(ONCE, records.compaction, settings={"log.cleaner.backoff.ms": "50"}),
    "disk-move": moving(None),
    "throttled-move": moving(str(50 << 20)),
    "uploads": Case(30, tiering.uploads, tiering.STEP_BYTES, needs_store=True),
    "remote-replay": Case(30, tiering.replay, needs_store=True),
    "rebalance": Case(2, control.rebalance),
    "scrape": Case(1, control.scrape, needs_metrics=True),
    "monitoring": Case(2, control.monitoring),
}
