"""Measures the subjects in turns on the workloads of `corelane perf run`. The broker has one core, the load another.

A row is a workload, with any of these words after commas:

  java, librdkafka   that client, in place of ours
  tls                clients use TLS
  replicas           three nodes on the broker's core, and three replicas
  capacity           the highest rate within --slo
  OPTION=VALUE       an option of `corelane perf run`, such as rate=2000 or groups=2
"""

import argparse
import json
import subprocess
import sys
import time
from contextlib import ExitStack, closing
from dataclasses import dataclass

import brokers
import loads
import machine
import watch
from brokers import Cluster
from loads import Driver, Json
from results import Figures, Results, new_parser, turns

CLIENTS = ("java", "librdkafka")
HEADLINES = ("keys", "bulk", "keys,tls", "keys,replicas", "durable")
CURVE = {2_000: "keys,rate=2000", 5_000: "keys,rate=5000", 10_000: "keys", 20_000: "keys,rate=20000"}
ROWS = tuple(dict.fromkeys((
    *HEADLINES, "fan-out", "many-producers", "backlog,backlog=200MB", "bulk,tls", "bulk,replicas", "durable,replicas",
    *CURVE.values(),
    *(f"{workload},{client}" for client in CLIENTS for workload in ("keys", "bulk", "durable")), "keys,java,groups=2",
    *(f"{row},capacity" for row in HEADLINES),
)))
METHOD = {"rounds": 5, "seconds": 10, "lead_in_seconds": 3, "warm_seconds": 180, "warm_mib": 1024, "slo": "p99<100ms"}
QUICK = {"rounds": 1, "seconds": 2, "lead_in_seconds": 1, "warm_seconds": 0, "warm_mib": 0}
SAMPLE_SECONDS = 0.25
# Shares of a core.
COMPILERS_MAX = 0.05
STEAL_MAX = 0.02
LOAD_MAX = 0.95
LOWER_BOUND = "the load ended the search, so the capacity is a lower bound"

CAPACITY = "capacity, records/s"
CPU = "CPU for a record, µs"
MEMORY = "resident memory, MB"
P50 = "end to end p50, ms"
P99 = "end to end p99, ms"
DRAIN = "reading the backlog, s"


@dataclass(frozen=True)
class Row:
    name: str
    workload: str
    client: str | None
    tls: bool
    nodes: int
    is_capacity: bool
    options: tuple[str, ...]


def parse_row(name: str) -> Row:
    workload, *words = name.split(",")
    if unknown := [word for word in words if "=" not in word and word not in (*CLIENTS, "tls", "replicas", "capacity")]:
        raise argparse.ArgumentTypeError(f"{name}: unknown word '{unknown[0]}'")
    if sum(word in (*CLIENTS, "capacity") for word in words) > 1:
        raise argparse.ArgumentTypeError(f"{name}: java, librdkafka and capacity exclude each other")
    client = next((word for word in words if word in CLIENTS), None)
    options = tuple(f"--{word}" for word in words if "=" in word)
    return Row(name, workload, client, "tls" in words, 3 if "replicas" in words else 1, "capacity" in words, options)


def arguments(row: Row, options: argparse.Namespace) -> list[str]:
    found = [row.workload, *row.options, f"--replication-factor={row.nodes}", f"--duration={options.seconds}s"]
    # A follower that left the ISR would make the row cheaper.
    return [*found, f"--warm-up={options.lead_in_seconds}s", f"--topic-config=min.insync.replicas={row.nodes}"]


def figures_of(trial: Json, samples: list[watch.Sample]) -> tuple[Figures, list[str]]:
    """The figures of a trial, and the reasons to doubt them."""
    assert trial["published_rate"], "no record was acknowledged in the measured time"
    used = watch.usage(samples, trial["started_unix_ms"] / 1000, trial["seconds"])
    end_to_end = trial["end_to_end"] or {}
    figures = {
        "records/s": trial["published_rate"],
        CPU: used["broker"] / trial["published_rate"] * 1e6,
        "broker, cores": used["broker"],
        "broker's core busy": used["broker_core"],
        "load's core busy": used["load_core"],
        MEMORY: used["memory_mb"],
        "records in a batch": trial["batch_records"],
        "publish p50, ms": trial["publish"]["p50_ms"],
        "publish p99, ms": trial["publish"]["p99_ms"],
        P50: end_to_end.get("p50_ms"),
        P99: end_to_end.get("p99_ms"),
        "end to end p99.9, ms": end_to_end.get("p999_ms"),
        DRAIN: (trial.get("backlog") or {}).get("drain_seconds"),
    }
    doubts = {
        "the rate was not held": not trial["kept_up"],
        "records arrived twice": trial["duplicated"],
        "the load's core was full": used["load_core"] > LOAD_MAX,
        f"the host took over {STEAL_MAX:.0%} of the time": used["steal"] > STEAL_MAX,
        "Java was still compiling": used["compilers"] > COMPILERS_MAX,
    }
    return {name: value for name, value in figures.items() if value is not None}, list(filter(doubts.get, doubts))


@dataclass
class Turn:
    """A row on a subject."""

    row: Row
    cluster: Cluster
    driver: Driver | None
    options: argparse.Namespace

    def warm(self) -> None:
        """Repeats the load until Java's compilers are done, in the broker and in the client."""
        deadline = time.monotonic() + self.options.warm_seconds
        with self.cluster.warming():
            while time.monotonic() < deadline:
                print(f"{self.row.name}, {self.cluster.subject.name}: warming", file=sys.stderr)
                result, samples = self._load([])
                trial = result["measured"][0]
                if watch.usage(samples, trial["started_unix_ms"] / 1000, trial["seconds"])["compilers"] < COMPILERS_MAX:
                    break

    def measure(self) -> tuple[Figures, list[str]]:
        search = ["--find-rate", f"--slo={self.options.slo}", "--slo-on=end-to-end", "--rounds=1",
                  f"--step-duration={max(self.options.seconds // 2, 1)}s"]
        with machine.warm_pages(self.options.warm_mib):
            result, samples = self._load(search if self.row.is_capacity else [])
        with (self.options.results / "trials.jsonl").open("a") as file:
            print(json.dumps(result | {"row": self.row.name, "cluster": self.cluster.subject.name}), file=file)
        if not self.row.is_capacity:
            return figures_of(result["measured"][0], samples)
        if not result["capacity"]:
            return {CAPACITY: 0}, ["no rate met the objective"]
        figures, notes = figures_of(result["measured"][0], samples)
        if result["limit"] in ("generator", "max-rate"):
            notes.append(LOWER_BOUND)
        return {CAPACITY: result["capacity"]} | figures, notes

    def _load(self, search: list[str]) -> tuple[Json, list[watch.Sample]]:
        given = arguments(self.row, self.options)
        probe = watch.Probe(self.cluster.pids, [self.driver.process.pid] if self.driver else [])
        with watch.repeated(probe, SAMPLE_SECONDS) as samples:
            if self.driver:
                workload = loads.perf("run", *given, "--dry-run")
                result = {"measured": [self.driver.run(self.cluster, workload, self.row.tls)], "steps": []}
            else:
                result = loads.own(self.cluster, given + search, self.row.tls, may_fail=bool(search))
                # A search that finds no rate has a limit, and one that breaks off has none.
                assert result["limit"] or not search, result["error"]
        self.cluster.await_deletions()
        self.cluster.settle()
        return result, samples


def measure_row(row: Row, kafkas: dict[str, Cluster], options: argparse.Namespace, results: Results) -> None:
    """Corelane starts anew, so that its memory is that of this row."""
    with ExitStack() as stack:
        driver = stack.enter_context(closing(Driver(row.client))) if row.client else None
        clusters = [kafkas.get(subject.name) or stack.enter_context(Cluster(subject, row.nodes, row.tls))
                    for subject in brokers.subjects(options)]
        all_turns = [Turn(row, cluster, driver, options) for cluster in clusters]
        for turn in all_turns:
            turn.warm()
        for turn in turns(all_turns, options.rounds):
            results.add(row.name, turn.cluster.subject.name, *turn.measure())
            results.save(options.results)


def measure_rows(rows: list[Row], options: argparse.Namespace, results: Results) -> None:
    """Kafka serves all rows with the same number of nodes, so that it stays warm. After a failure it starts anew."""
    pending = sorted(rows, key=lambda row: row.nodes)
    while pending:
        nodes = pending[0].nodes
        with ExitStack() as stack:
            kafkas = {subject.name: stack.enter_context(Cluster(subject, nodes, any(row.tls for row in pending)))
                      for subject in brokers.subjects(options) if subject.is_kafka}
            while pending and pending[0].nodes == nodes:
                row = pending.pop(0)
                try:
                    measure_row(row, kafkas, options, results)
                except (AssertionError, OSError, EOFError, subprocess.SubprocessError) as error:
                    results.failures.append(f"`{row.name}`: {error}")
                    print(f"{row.name} failed: {error}", file=sys.stderr)
                    break


def main(argv: list[str]) -> int:
    parser = new_parser("workloads", __doc__)
    add = parser.add_argument
    add("rows", nargs="*", type=parse_row, metavar="ROW", help="default: those of --list")
    add("--list", action="store_true", help="print the default rows")
    add("--quick", action="store_true", help="one short round with a cold Java; it is no measurement")
    add("--seconds", type=brokers.positive, help="of a round; a step of a search takes half (default: %(default)s)")
    add("--lead-in-seconds", type=int, help="of load before a round counts (default: %(default)s)")
    add("--warm-seconds", type=int, help="the longest warm-up of a subject for a row (default: %(default)s)")
    add("--warm-mib", type=int, help="of memory that is touched before a round; see warm.c (default: %(default)s)")
    add("--slo", help="the objective of a capacity, end to end (default: %(default)s)")
    parser.set_defaults(**METHOD | (QUICK if "--quick" in argv else {}))
    options = parser.parse_intermixed_args(argv)
    if options.list:
        print(*ROWS, sep="\n")
        return 0
    rows = list(dict.fromkeys(options.rows or map(parse_row, ROWS)))
    try:
        definitions = {row.name: loads.perf("run", *arguments(row, options), "--dry-run") for row in rows}
    except AssertionError as error:
        parser.error(str(error))
    if any(row.client == "librdkafka" for row in rows):
        # A missing library shows now, and not after an hour.
        Driver("librdkafka").close()
    results = Results.begin(options)
    results.method["workloads"] = definitions
    brokers.pin_load()
    try:
        measure_rows(rows, options, results)
    except KeyboardInterrupt:
        results.failures.append("the run was interrupted")
    return int(results.finish(options.results))
