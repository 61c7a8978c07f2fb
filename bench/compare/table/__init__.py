"""Measures latency and CPU: Java's clients give each subject equal work. It needs root or an `rtprio`.

The results are saved after each part. With the same --results, a later run measures the parts that are named,
or else those that cannot be published yet. The exit status is 1 if a part of this run cannot be published.
"""

import argparse
import os
import subprocess
import sys
import time
import traceback
from collections.abc import Iterator
from contextlib import ExitStack, closing, suppress
from dataclasses import asdict, replace
from functools import cached_property

import brokers
import process
import watch
from brokers import Cluster
from loads import Driver
from neighbours.stream import require_real_time
from results import Figures, Results, new_parser

from . import kills, verdict
from .rows import FAILOVER, PARTS, ROWS, Row
from .turn import CORELANE_WARM_SECONDS, WARM_TRIAL_SECONDS, Load, Turn, schedule_compilers

# A frozen Kafka must keep its session.
SETTINGS = {"broker.session.timeout.ms": 3_600_000}
# The row, the subject, the figures and the notes of each turn.
Round = list[tuple[str, str, Figures, list[str]]]


def main(argv: list[str]) -> int:
    options = parse(argv)
    require_real_time()
    results = begun_or_resumed(options)
    parts = [part for part in PARTS if (part in options.parts if options.parts else objections(results, part))]
    brokers.pin_load()
    with ExitStack() as stack:
        run = Run(options, results, stack)
        for part in parts:
            begun = time.monotonic()
            try:
                run.measure(part)
            except Exception:
                traceback.print_exc()
                for row in PARTS[part]:
                    results.forget(row)
                stack.close()
                run = Run(options, results, stack)
            results.save(options.results)
            print(f"{part} took {time.monotonic() - begun:.0f} s", *objections(results, part), sep="; ", flush=True)
        found = [f"- **Not publishable:** {text}." for part in parts for text in objections(results, part)]
        results.finish(options.results, "\n".join(found))
    return int(bool(found))


def parse(argv: list[str]) -> argparse.Namespace:
    parser = new_parser("table", __doc__)
    add = parser.add_argument
    add("parts", nargs="*", metavar="PART", help=", ".join(PARTS))
    add("--seconds", type=brokers.positive, default=verdict.SECONDS_MIN, help="of a round (default: %(default)s)")
    add("--warm-seconds", type=brokers.positive, default=150, help="the most for a part (default: %(default)s)")
    add("--extra-rounds", type=int, default=3, help="the most that replace cold or disturbed ones (default: 3)")
    add("--rate", type=row_rate, action="append", default=[], metavar="ROW=N", help="records a second, for all")
    options: argparse.Namespace = parser.parse_intermixed_args(argv)
    if unknown := set(options.parts) - set(PARTS):
        parser.error(f"{min(unknown)} is none of {', '.join(PARTS)}")
    return options


def row_rate(text: str) -> tuple[str, Row]:
    name, _, rate = text.partition("=")
    if name not in ROWS:
        raise argparse.ArgumentTypeError(f"{name} is none of {', '.join(ROWS)}")
    if brokers.positive(rate) % (ROWS[name].transaction_records or 1):
        raise argparse.ArgumentTypeError(f"{rate} records are no whole number of transactions")
    return name, replace(ROWS[name], rate=int(rate))


def objections(results: Results, part: str) -> list[str]:
    return [text for row in PARTS[part] for text in verdict.objections(results, row)]


def begun_or_resumed(options: argparse.Namespace) -> Results:
    new = Results.begin(options)
    new.method = {
        "rounds": options.rounds,
        "seconds": options.seconds,
        "java": subprocess.check_output(["java", "--version"], text=True).splitlines()[0],
        "java_options": [*brokers.JAVA_TUNING, *os.environ.get("KAFKA_JAVA_OPTIONS", "").split()],
        "kafka_settings": brokers.KAFKA_TUNING,
        "failover_settings": kills.SETTINGS,
        "rows": {},
    }
    if not (options.results / "results.json").exists():
        return new
    old = Results.read(options.results)
    if (old.subjects, old.method | {"rows": {}}, old.machine) != (new.subjects, new.method, new.machine):
        raise SystemExit(f"the run in {options.results} had other subjects, options or another machine")
    return old


class Run:
    """Brokers and clients start when a part first needs them, and stay warm until the stack ends."""

    def __init__(self, options: argparse.Namespace, results: Results, stack: ExitStack):
        self.options = options
        self.results = results
        self.stack = stack
        self.rows = ROWS | dict(options.rate)

    @cached_property
    def clusters(self) -> list[Cluster]:
        clusters = []
        for subject in brokers.subjects(self.options):
            clusters.append(self.stack.enter_context(Cluster(subject, settings=SETTINGS)))
            clusters[-1].freeze()
        return clusters

    @cached_property
    def driver(self) -> Driver:
        return self.stack.enter_context(closing(Driver("java")))

    @cached_property
    def stream_driver(self) -> Driver:
        """It has real-time priority, so that the stream waits for the broker and not for the neighbour's clients."""
        driver = self.stack.enter_context(closing(Driver("java")))
        for thread in process.threads_named(driver.process.pid, ""):
            with suppress(ProcessLookupError):
                os.sched_setscheduler(int(thread.name), os.SCHED_RR, os.sched_param(1))
        schedule_compilers([driver.process.pid], os.SCHED_OTHER)
        return driver

    def measure(self, part: str) -> None:
        for row in PARTS[part]:
            self.results.forget(row)
            self.results.method["rows"][row] = asdict(self.rows[row])
        if part == FAILOVER:
            self._kill_nodes()
        else:
            keep_warm_rounds(self._rounds(PARTS[part]), self.results, self.options.extra_rounds)

    def _rounds(self, names: list[str]) -> Iterator[Round]:
        rows = [self.rows[name] for name in names]
        part = [(row, self.stream_driver if row.is_stream else self.driver) for row in rows]
        turns = [Turn(cluster, part) for cluster in self.clusters]
        for turn in reversed(turns):
            turn.warm(self.options.warm_seconds)
        while True:
            yield [(name, turn.cluster.subject.name, *measured)
                   for turn in turns for name, measured in zip(names, turn.measure(self.options.seconds), strict=True)]
            turns.append(turns.pop(0))

    def _kill_nodes(self) -> None:
        """The subjects take no turns, since a frozen cluster would fail over."""
        for subject in brokers.subjects(self.options):
            with Cluster(subject, kills.NODES, settings=kills.SETTINGS) as cluster:
                load = Load(self.rows[FAILOVER], cluster, self.driver)
                warm_seconds = 2 * WARM_TRIAL_SECONDS if subject.is_kafka else CORELANE_WARM_SECONDS
                kills.warm(load, min(warm_seconds, self.options.warm_seconds))
                for _ in range(self.options.rounds):
                    self.results.add(FAILOVER, subject.name, kills.measure(load, self.options.seconds))


def keep_warm_rounds(rounds: Iterator[Round], results: Results, extra_rounds: int) -> None:
    """Another round replaces a doubtful one for all subjects, or else the oldest while Kafka is still warming."""
    kept: list[Round] = []
    for _ in range(results.method["rounds"]):
        kept.append(next(rounds))
        for turn in kept[-1]:
            results.add(*turn)
    names = {name for name, *_ in kept[0]}
    for _ in range(extra_rounds):
        doubts = [(index, note) for note in (watch.COMPILING, watch.STOLEN) for index, each in enumerate(kept)
                  if any(note in notes for *_, notes in each)]
        doubts += [(0, text) for name in names for text in verdict.warming(results, name)]
        if not doubts:
            return
        index, reason = doubts[0]
        print(f"one more round, because {reason}", file=sys.stderr)
        del kept[index]
        kept.append(next(rounds))
        for name in names:
            results.forget(name)
        for each in kept:
            for turn in each:
                results.add(*turn)
