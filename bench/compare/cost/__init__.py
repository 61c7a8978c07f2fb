"""The brokers' CPU time for identical requests.

A step produces one batch to each partition, and then each reader fetches them all. Unlike a real client, it does not
send larger batches to a slower broker.
"""

import argparse
import json
import math
import sys
import time
from contextlib import ExitStack
from dataclasses import replace
from fnmatch import fnmatchcase
from itertools import groupby
from statistics import median
from typing import NamedTuple

import brokers
import machine
from brokers import Cluster

from .load import MIB, Load, opened
from .shapes import SHAPES, template

KAFKA_SHAPE_WARM_SECONDS = 6
CORELANE_WARM_SECONDS = 1
ROW = "{:<24} {:<12} {:>9} {:>19} {:>6} {:>9} {:>8} {:>6}"


class Round(NamedTuple):
    # For a batch: the time of the broker's processes, and the busy time of their core.
    cpu_us: float
    core_us: float
    step_ms: float


def main(argv: list[str]) -> int:
    options = parse(argv)
    subjects = brokers.subjects(options)
    brokers.pin_load()
    if not options.json:
        print(f"{machine.machine()}; rounds: {options.rounds}; ratios are to {subjects[0].name}")
        print(ROW.format("shape", "subject", "CPU, µs", "lowest to highest", "ratio", "core, µs", "step, ms", "ratio"))
    try:
        for (nodes, shards), names in groupby(options.shapes, lambda name: (SHAPES[name].nodes, SHAPES[name].shards)):
            with ExitStack() as stack:
                sharded = [replace(subject, shards=shards or subject.shards) for subject in subjects]
                clusters = [stack.enter_context(Cluster(subject, nodes, tls=True)) for subject in sharded]
                kafka_warm_seconds = options.warm_seconds
                for name in names:
                    report(name, take_turns(name, clusters, kafka_warm_seconds, options), options.json)
                    kafka_warm_seconds = min(kafka_warm_seconds, KAFKA_SHAPE_WARM_SECONDS)
    except (AssertionError, OSError, EOFError) as error:
        print("failed", *getattr(error, "__notes__", ()), error, sep=": ", file=sys.stderr)
        return 1
    return 0


def parse(argv: list[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="bench/compare/run cost", description=__doc__)
    brokers.add_subject_option(parser)
    parser.add_argument("--shapes", type=shape_names, default=list(SHAPES),
                        help=f"names or patterns, with commas (default: {', '.join(SHAPES)})")
    parser.add_argument("--rounds", type=brokers.positive, default=5, help="default: %(default)s")
    parser.add_argument("--seconds", type=duration, default=1, help="of a turn (default: %(default)s)")
    parser.add_argument("--warm-seconds", type=duration, default=40, help="for a new Kafka (default: %(default)s)")
    parser.add_argument("--json", action="store_true", help="print a line for each shape and subject, with all rounds")
    return parser.parse_args(argv)


def duration(text: str) -> float:
    if not 0 <= float(text) < math.inf:
        raise ValueError(text)
    return float(text)


def shape_names(text: str) -> list[str]:
    patterns = text.split(",")
    for pattern in patterns:
        if not any(fnmatchcase(name, pattern) for name in SHAPES):
            raise argparse.ArgumentTypeError(f"{pattern!r} matches none of {', '.join(SHAPES)}")
    return [name for name in SHAPES if any(fnmatchcase(name, pattern) for pattern in patterns)]


def take_turns(
    name: str, clusters: list[Cluster], kafka_warm_seconds: float, options: argparse.Namespace
) -> dict[str, list[Round]]:
    rounds: dict[str, list[Round]] = {cluster.subject.name: [] for cluster in clusters}
    with ExitStack() as stack:
        turns = []
        try:
            for cluster in clusters:
                load = stack.enter_context(opened(cluster, name, SHAPES[name]))
                # The first step waits for followers to find the topic.
                load.step()
                seconds = kafka_warm_seconds if cluster.subject.is_kafka else CORELANE_WARM_SECONDS
                with cluster.warming():
                    warm_up = measure(cluster, load, min(seconds, options.warm_seconds))
                cluster.settle()
                turns.append((cluster, load, turn_mib(load, options.seconds * 1000 / warm_up.step_ms)))
            for _ in range(options.rounds):
                for cluster, load, mib in turns:
                    with machine.warm_pages(mib):
                        rounds[cluster.subject.name].append(measure(cluster, load, options.seconds))
                    cluster.settle()
                turns.append(turns.pop(0))
        except Exception as error:
            error.add_note(f"{name} on {cluster.subject.name}")
            raise
    return rounds


def turn_mib(load: Load, steps: float) -> int:
    """The page cache for a turn of about this many steps. The warm-up had cold pages, so a turn may be much faster."""
    return min(256 + int(3 * steps * load.shape.nodes * sum(map(len, load.batches)) / MIB), 3072)


def measure(cluster: Cluster, load: Load, seconds: float) -> Round:
    cpu_before = cluster.cpu_seconds()
    core_before, _ = machine.core_seconds(brokers.BROKER_CORE)
    deadline = time.monotonic() + seconds
    steps = [load.step()]
    while time.monotonic() < deadline:
        steps.append(load.step())
    core_after, _ = machine.core_seconds(brokers.BROKER_CORE)
    batches = len(steps) * load.shape.partitions
    return Round(
        cpu_us=(cluster.cpu_seconds() - cpu_before) / batches * 1e6,
        core_us=(core_after - core_before) / batches * 1e6,
        step_ms=sum(steps) / len(steps) * 1e3,
    )


def report(name: str, rounds: dict[str, list[Round]], as_json: bool) -> None:
    medians = {subject: Round(*map(median, zip(*each, strict=True))) for subject, each in rounds.items()}
    first = next(iter(medians.values()))
    for subject, figures in medians.items():
        cpu_ratio = figures.cpu_us / first.cpu_us
        step_ratio = figures.step_ms / first.step_ms
        if as_json:
            line = json.dumps({
                "shape": name, "subject": subject, "batch_bytes": len(template(SHAPES[name], 0)), **figures._asdict(),
                "cpu_ratio": cpu_ratio, "step_ratio": step_ratio, "rounds": [one._asdict() for one in rounds[subject]],
            })
        else:
            spread = f"{min(rounds[subject]).cpu_us:.1f} to {max(rounds[subject]).cpu_us:.1f}"
            line = ROW.format(name, subject, f"{figures.cpu_us:.1f}", spread, f"{cpu_ratio:.2f}",
                              f"{figures.core_us:.1f}", f"{figures.step_ms:.2f}", f"{step_ratio:.2f}")
        print(line, flush=True)
