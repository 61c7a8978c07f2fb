"""The brokers' CPU time for identical requests.

A step produces one batch to each partition, and then each reader fetches them all. Unlike a real client, it does not
send larger batches to a slower broker.
"""

import argparse
import math
import time
from collections.abc import Collection
from contextlib import ExitStack
from dataclasses import dataclass, replace
from fnmatch import fnmatchcase
from functools import partial

import brokers
import machine
import schedule
import watch
from brokers import Cluster
from results import Figures, Results, new_parser, turns

from .load import MIB, Load, opened
from .shapes import SHAPES, TWINS

METHOD = {"seconds": 0.5, "strict_seconds": 10, "warm_seconds": 40}
KAFKA_SHAPE_WARM_SECONDS = 6
CORELANE_WARM_SECONDS = 1
JOURNAL_BYTES = 64 * MIB
BLOCK_BYTES = 4096
PREFIX = "cost:"

CPU = "CPU for a batch, µs"
CORE = "busy core for a batch, µs"
STEP = "step, ms"
JOURNALS = "written by a shard, in journals of 64 MiB"


def main(argv: list[str]) -> int:
    parser = new_parser("cost", __doc__)
    add = parser.add_argument
    add("--shapes", type=partial(matching, SHAPES), default=list(SHAPES),
        help=f"names or patterns, with commas (default: {', '.join(SHAPES)})")
    add("--seconds", type=duration, help="of a turn (default: %(default)s)")
    add("--strict-seconds", type=duration,
        help="the longest that a strict turn goes on to fill Corelane's journals (default: %(default)s)")
    add("--warm-seconds", type=duration, help="for a new Kafka (default: %(default)s)")
    parser.set_defaults(**METHOD)
    options = parser.parse_args(argv)
    results = Results.begin(options)
    brokers.pin_load()
    schedule.run(jobs(options.shapes, options, results), options, results)
    return int(results.finish(options.results, ratios(results)))


def duration(text: str) -> float:
    if not 0 <= float(text) < math.inf:
        raise ValueError(text)
    return float(text)


def matching(names: Collection[str], text: str) -> list[str]:
    patterns = text.split(",")
    for pattern in patterns:
        if not any(fnmatchcase(name, pattern) for name in names):
            raise argparse.ArgumentTypeError(f"{pattern!r} matches none of {', '.join(names)}")
    return [name for name in names if any(fnmatchcase(name, pattern) for pattern in patterns)]


def ratios(results: Results) -> str:
    twins = {PREFIX + strict: PREFIX + plain for strict, plain in TWINS.items()}
    return str(results.strict_to_plain(twins, (CPU, CORE, STEP)))


def jobs(names: list[str], options: argparse.Namespace, results: Results) -> list[schedule.Job]:
    return [
        schedule.Job([PREFIX + name for name in twins], SHAPES[twins[0]].nodes,
                     partial(take_turns, twins, options, results))
        for twins in schedule.paired(names, TWINS)
    ]


@dataclass
class Turn:
    """A shape on a subject."""

    name: str
    cluster: Cluster
    load: Load
    options: argparse.Namespace
    step_ms: float = math.inf

    def warm(self) -> None:
        # The first step waits for followers to find the topic.
        self.load.step()
        seconds = self.options.warm_seconds
        if not self.cluster.subject.is_kafka:
            seconds = min(seconds, CORELANE_WARM_SECONDS)
        elif self.cluster.is_warmed:
            seconds = min(seconds, KAFKA_SHAPE_WARM_SECONDS)
        with self.cluster.warming():
            self.step_ms = self._run(seconds, 0)[0][STEP]
        self.cluster.settle()

    def measure(self) -> tuple[Figures, list[str]]:
        shape, subject = self.load.shape, self.cluster.subject
        step_bytes = self.load.step_bytes
        frame_bytes = math.ceil(step_bytes / min(subject.shards, shape.partitions) / BLOCK_BYTES) * BLOCK_BYTES
        # Each turn has checkpoints, or the median would leave them out.
        journal_steps = JOURNAL_BYTES / frame_bytes if shape.is_strict and not subject.is_kafka else 0
        # The warm-up had cold pages, so a turn may be much faster.
        steps = max(3 * self.options.seconds * 1000 / self.step_ms, journal_steps)
        with machine.warm_pages(min(256 + int(steps * shape.nodes * step_bytes / MIB), 3072)):
            result = self._run(self.options.seconds, journal_steps)
        self.cluster.settle()
        return result

    def _run(self, seconds: float, journal_steps: float) -> tuple[Figures, list[str]]:
        probe = watch.Probe(self.cluster.pids, [])
        before = probe()
        begun = time.monotonic()
        steps = [self.load.step()]
        while time.monotonic() < begun + seconds:
            steps.append(self.load.step())
        while len(steps) < journal_steps and time.monotonic() < begun + self.options.strict_seconds:
            steps.append(self.load.step())
        used = {name: value - before[name] for name, value in probe().items()}
        batches = len(steps) * self.load.shape.partitions
        figures = {
            CPU: used["broker"] / batches * 1e6,
            CORE: used["broker_core"] / batches * 1e6,
            STEP: sum(steps) / len(steps) * 1e3,
        }
        if journal_steps:
            figures[JOURNALS] = len(steps) / journal_steps
        return figures, watch.doubts({name: used[name] / used["time"] for name in watch.CLOCKS})


def take_turns(names: list[str], options: argparse.Namespace, results: Results, kafkas: dict[str, Cluster]) -> None:
    with ExitStack() as stack:
        all_turns = []
        for subject in brokers.subjects(options):
            for name in names:
                shape = SHAPES[name]
                # Each twin has its own Corelane, so that no checkpoint is charged to the plain one.
                sharded = replace(subject, shards=shape.shards or subject.shards)
                cluster = kafkas.get(subject.name) or stack.enter_context(
                    Cluster(sharded, shape.nodes, shape.has_tls, schedule.SETTINGS))
                all_turns.append(Turn(name, cluster, stack.enter_context(opened(cluster, name, shape)), options))
                all_turns[-1].warm()
        for turn in turns(all_turns, options.rounds):
            results.add(PREFIX + turn.name, turn.cluster.subject.name, *turn.measure())
