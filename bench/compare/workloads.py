"""Measures the subjects in turns on the workloads of `corelane perf run`. The broker has one core, the load another.

A row is a workload, with any of these words after commas:

  java, librdkafka   that client, in place of ours
  tls                clients use TLS
  replicas           three nodes on the broker's core, and three replicas
  capacity           the highest rate within --slo
  OPTION=VALUE       an option of `corelane perf run`, such as rate=2000 or groups=2

The row cost:SHAPE is that shape of the command `cost`, with its default times.
"""

import argparse
import json
import sys
import time
from contextlib import ExitStack, closing
from dataclasses import dataclass
from functools import partial

import brokers
import capacity
import cost
import loads
import machine
import schedule
import watch
from brokers import Cluster
from loads import Driver, Json
from results import Figures, Results, new_parser, turns

CLIENTS = ("java", "librdkafka")
SEARCHED = ("keys", "bulk", "keys,tls", "keys,replicas", "durable")
# The workloads' eight clients can fill the load's core, which then adds to their latency.
JAVA_ROWS = tuple(f"{row},java{clients}" for clients in (",producers=1,consumers=1", "") for row in ("keys", "durable"))
WORKLOAD_ROWS = (
    # The first row warms Kafka, which a high rate does sooner.
    "keys,rate=20000", "keys", "keys,rate=5000", "keys,rate=2000",
    *JAVA_ROWS, *(f"{row},capacity" for row in SEARCHED),
)
COST_ROWS = tuple(cost.PREFIX + shape for shape in (
    "keys", "keys-strict", "keys-5-readers", "keys-separate", "keys-zstd", "keys-tls", "16KiB", "1MB",
    "keys-3-replicas", "keys-3-replicas-strict",
))
ROWS = (*WORKLOAD_ROWS, *COST_ROWS)
METHOD = {"rounds": 5, "seconds": 3, "lead_in_seconds": 2, "warm_seconds": 80, "warm_mib": 2048, "slo": "p99<100ms"}
QUICK = {"rounds": 1, "seconds": 2, "lead_in_seconds": 1, "warm_seconds": 0, "warm_mib": 0}
SAMPLE_SECONDS = 0.25
LOCATE_SECONDS = 2
WARM_TRIAL_SECONDS = 10
# A share of a core.
LOAD_MAX = 0.95

CAPACITY = "capacity, records/s"
CPU = "CPU for a record, µs"
MEMORY = "resident memory, MB"
P50 = "end to end p50, ms"
P99 = "end to end p99, ms"
DRAIN = "reading the backlog, s"
NOT_HELD = "the rate was not held"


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
    if name.startswith(cost.PREFIX) and name.removeprefix(cost.PREFIX) not in cost.SHAPES:
        raise argparse.ArgumentTypeError(f"{name}: the shapes are {', '.join(cost.SHAPES)}")
    workload, *words = name.split(",")
    if unknown := [word for word in words if "=" not in word and word not in (*CLIENTS, "tls", "replicas", "capacity")]:
        raise argparse.ArgumentTypeError(f"{name}: unknown word '{unknown[0]}'")
    if sum(word in (*CLIENTS, "capacity") for word in words) > 1:
        raise argparse.ArgumentTypeError(f"{name}: java, librdkafka and capacity exclude each other")
    client = next((word for word in words if word in CLIENTS), None)
    options = tuple(f"--{word}" for word in words if "=" in word)
    return Row(name, workload, client, "tls" in words, 3 if "replicas" in words else 1, "capacity" in words, options)


def twins(names: list[str]) -> dict[str, str]:
    """`durable` is `keys` with flush.messages=1. Their latencies compare at a fixed rate."""
    return {name: name.replace("durable", "keys", 1) for name in names
            if name.startswith("durable") and not {"capacity", "groups=0"}.intersection(name.split(","))}


def ratios(results: Results) -> str:
    return str(results.strict_to_plain(twins(list(results.rounds)), (CPU, P50, P99)))


def slowness(row: Row) -> int:
    """Several nodes on one core take longer to compile their code, and to begin a topic."""
    return min(row.nodes, 2)


def arguments(row: Row, options: argparse.Namespace, seconds: int, rate: int | None = None) -> list[str]:
    given = [*(each for each in row.options if not each.startswith("--rate=")), f"--rate={rate}"]
    return [
        row.workload, *(given if rate else row.options), f"--replication-factor={row.nodes}", f"--duration={seconds}s",
        f"--warm-up={options.lead_in_seconds * slowness(row)}s",
        # A follower that left the ISR would make the row cheaper.
        f"--topic-config=min.insync.replicas={row.nodes}",
    ]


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
        NOT_HELD: not trial["kept_up"],
        "records arrived twice": trial["duplicated"],
        "the load's core was full": used["load_core"] > LOAD_MAX,
    }
    notes = [*filter(doubts.get, doubts), *watch.doubts(used)]
    return {name: value for name, value in figures.items() if value is not None}, notes


class Turn:
    """A row on a subject."""

    def __init__(self, row: Row, workload: Json, cluster: Cluster, driver: Driver | None, options: argparse.Namespace):
        self.row = row
        self.workload = workload
        self.cluster = cluster
        self.driver = driver
        self.options = options
        self.search = capacity.Search(workload["rate"])
        # Of the last trial.
        self.samples: list[watch.Sample] = []

    def warm(self) -> None:
        """Repeats the load until Java's compilers are done, in the broker and in the client."""
        is_kafka = self.cluster.subject.is_kafka
        is_new = (is_kafka and not self.cluster.is_warmed) or (self.driver and not self.driver.is_warmed)
        deadline = time.monotonic() + self.options.warm_seconds * (slowness(self.row) if is_new else 1 / 8)
        seconds = WARM_TRIAL_SECONDS if is_new else self.options.seconds
        with self.cluster.warming():
            while (is_kafka or self.driver) and time.monotonic() < deadline:
                trial = self._trial("warming", seconds)
                used = watch.usage(self.samples, trial["started_unix_ms"] / 1000, trial["seconds"])
                if used["compilers"] < watch.COMPILERS_MAX:
                    break
        if self.driver:
            self.driver.is_warmed = True
        if self.row.is_capacity:
            self.search.locate(partial(self._trial, "locating", LOCATE_SECONDS))

    def measure(self) -> tuple[Figures, list[str]]:
        attempt = partial(self._trial, "measuring", self.options.seconds)
        trial = self.search.round(attempt) if self.row.is_capacity else attempt()
        if not trial:
            return {CAPACITY: 0}, [capacity.NO_RATE]
        figures, notes = figures_of(trial, self.samples)
        if self.row.is_capacity:
            return {CAPACITY: trial["rate"]} | figures, notes + self.search.doubts()
        return figures, notes

    def _trial(self, purpose: str, seconds: int, rate: int | None = None) -> Json:
        begun = time.monotonic()
        records = (rate or self.workload["rate"]) * (self.workload["warm_up_seconds"] + seconds)
        written = (records * self.workload["record_bytes"] + self.workload["backlog_bytes"]) * self.row.nodes
        mib = 0 if purpose == "warming" else min(128 + (written >> 20), self.options.warm_mib)
        probe = watch.Probe(self.cluster.pids, [self.driver.process.pid] if self.driver else [])
        with machine.warm_pages(mib), watch.repeated(probe, SAMPLE_SECONDS) as self.samples:
            trial = self._load(seconds, rate)
        self.cluster.await_deletions()
        self.cluster.settle()
        subject = self.cluster.subject.name
        with (self.options.results / "trials.jsonl").open("a") as file:
            print(json.dumps({"row": self.row.name, "subject": subject, "purpose": purpose} | trial), file=file)
        p99_ms = (trial["end_to_end"] or trial["publish"] or {}).get("p99_ms")
        print(f"  {subject}, {purpose} at {trial['rate']:,}/s: p99 {p99_ms} ms; took {time.monotonic() - begun:.1f} s",
              file=sys.stderr)
        return trial

    def _load(self, seconds: int, rate: int | None) -> Json:
        if self.driver:
            return self.driver.run(self.cluster, self.workload | {"duration_seconds": seconds}, self.row.tls)
        given = arguments(self.row, self.options, seconds, rate)
        slo = [f"--slo={self.options.slo}", "--slo-on=end-to-end"] if rate else []
        result = loads.own(self.cluster, given + slo, self.row.tls, may_fail=bool(slo))
        assert result["measured"], result["error"]
        trial = result["measured"][0]
        # A rate that is too high is the only error that a search expects.
        is_sound = not (trial["lost"] or trial["unread"] or trial["duplicated"])
        assert "error" not in result or (is_sound and not capacity.holds(trial)), result["error"]
        return trial


def take_turns(rows: list[Row], options: argparse.Namespace, results: Results, kafkas: dict[str, Cluster]) -> None:
    """Corelane starts anew, so that its memory is that of one row."""
    with ExitStack() as stack:
        driver = stack.enter_context(closing(Driver(rows[0].client))) if rows[0].client else None
        all_turns = []
        for subject in brokers.subjects(options):
            for row in rows:
                cluster = kafkas.get(subject.name) or stack.enter_context(
                    Cluster(subject, row.nodes, row.tls, schedule.SETTINGS))
                all_turns.append(Turn(row, results.method["workloads"][row.name], cluster, driver, options))
                all_turns[-1].warm()
        for turn in turns(all_turns, options.rounds):
            results.add(turn.row.name, turn.cluster.subject.name, *turn.measure())


def resumed(new: Results, options: argparse.Namespace) -> Results:
    if not (options.results / "results.json").exists():
        raise SystemExit("--resume needs the folder of an earlier run in --results")
    old = Results.read(options.results)
    old.method["resume"] = True
    if (old.subjects, old.method, old.machine) != (new.subjects, new.method, new.machine):
        raise SystemExit("the earlier run had other subjects, rows, options or another machine")
    old.repeats += old.failures
    old.failures = []
    return old


def main(argv: list[str]) -> int:
    parser = new_parser("workloads", __doc__)
    add = parser.add_argument
    add("rows", nargs="*", type=parse_row, metavar="ROW", help="default: those of --list")
    add("--list", action="store_true", help="print the default rows")
    add("--resume", action="store_true", help="measure only the rows that the run in --results did not finish")
    add("--quick", action="store_true", help="one short round with a cold Java; it is no measurement")
    add("--seconds", type=brokers.positive, help="of a round (default: %(default)s)")
    add("--lead-in-seconds", type=int, help="of load before a round counts (default: %(default)s)")
    add("--warm-seconds", type=int, help="the longest warm-up of a new Java (default: %(default)s)")
    add("--warm-mib", type=int, help="the most memory to touch before a round; see warm.c (default: %(default)s)")
    add("--slo", help="the objective of a capacity, end to end (default: %(default)s)")
    parser.set_defaults(**METHOD | (QUICK if "--quick" in argv else {}))
    options = parser.parse_intermixed_args(argv)
    if options.list:
        print(*ROWS, sep="\n")
        return 0
    rows = list(dict.fromkeys(options.rows or map(parse_row, ROWS)))
    shapes = [row.name.removeprefix(cost.PREFIX) for row in rows if row.name.startswith(cost.PREFIX)]
    try:
        definitions = {row.name: loads.perf("run", *arguments(row, options, options.seconds), "--dry-run")
                       for row in rows if not row.name.startswith(cost.PREFIX)}
    except AssertionError as error:
        parser.error(str(error))
    if any(row.client == "librdkafka" for row in rows):
        # A missing library shows now, and not in the middle of the run.
        Driver("librdkafka").close()
    results = Results.begin(options)
    results.method["workloads"] = definitions
    if options.resume:
        results = resumed(results, options)
    jobs = []
    for names in schedule.paired(list(definitions), twins(list(definitions))):
        group = list(map(parse_row, names))
        jobs.append(schedule.Job(names, group[0].nodes, partial(take_turns, group, options, results)))
    cost_options = argparse.Namespace(**vars(options) | cost.METHOD | {"warm_seconds": options.warm_seconds})
    brokers.pin_load()
    schedule.run(jobs + cost.jobs(shapes, cost_options, results), options, results)
    return int(results.finish(options.results, ratios(results), cost.ratios(results)))
