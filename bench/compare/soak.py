"""Runs `keys` for 30 minutes on each subject, while segments roll and retention deletes them.

The exit status is 1 if a record is lost, the load falls behind, or a partition did not both roll and lose a segment.
"""

import argparse
import json
import os
import shutil
import statistics
import time
from dataclasses import asdict
from datetime import UTC, datetime
from pathlib import Path
from urllib.parse import quote

import brokers
import loads
import process
import watch
from loads import Json
from results import Results, markdown, new_parser, number

PREFIX = "soak"
SETTINGS = {"log.retention.check.interval.ms": 10_000}
RETAINED_SEGMENTS = 2
FILES_SECONDS = 5
WORST_SECONDS = 10
# A second is slow if its slowest record takes this many times as long as that of the median second.
SLOW_FACTOR = 3
PARTS = 6


class Files:
    """Samples a node's descriptors and its heap, and counts the segments that come and go."""

    def __init__(self, directory: Path, pid: int):
        self.directory = directory
        self.pid = pid
        self.seen: dict[str, set[str]] = {}

    def __call__(self) -> watch.Sample:
        # Listing takes milliseconds, for which the load must not wait.
        os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0))
        rolled = []
        deleted = []
        for folder, _, names in os.walk(self.directory):
            if Path(folder).name.startswith(PREFIX):
                present = {name for name in names if name.endswith(".log")}
                seen = self.seen.setdefault(folder, set())
                seen |= present
                rolled.append(len(seen) - 1)
                deleted.append(len(seen - present))
        return {
            "rolled": sum(rolled), "rolled_min": min(rolled, default=0),
            "deleted": sum(deleted), "deleted_min": min(deleted, default=0),
            "segments": len(rolled) + sum(rolled) - sum(deleted),
            "descriptors": len(os.listdir(f"/proc/{self.pid}/fd")),
            "anonymous_mb": process.status(Path(f"/proc/{self.pid}/status"), "RssAnon") * 1024 / 1e6,
            # Last, so that a sample which saw the topic's deletion falls outside the measured time.
            "time": time.time(),
        }


def measure(subject: brokers.Subject, options: argparse.Namespace, log: Path) -> Json:
    segment_bytes = options.segment_mib << 20
    arguments = [
        "keys", "--prefix", PREFIX, "--rate", options.rate, "--replication-factor", 1,
        "--duration", f"{options.seconds}s", "--warm-up", f"{options.warm_seconds}s",
        "--topic-config", f"segment.bytes={segment_bytes}",
        "--topic-config", f"retention.bytes={RETAINED_SEGMENTS * segment_bytes}",
    ]
    with brokers.Cluster(subject, settings=SETTINGS) as cluster:
        try:
            if subject.is_kafka and options.warm_seconds:
                # A cold Kafka falls behind, and would begin the measured time with that backlog.
                with cluster.warming():
                    warm = ["keys", "--rate", options.rate, "--duration", f"{2 * options.warm_seconds}s"]
                    loads.own(cluster, [*warm, "--warm-up", "0s"])
                cluster.settle()
            with (
                watch.stalls() as stalls,
                watch.repeated(watch.Probe(cluster.pids, []), 0.5) as samples,
                watch.repeated(Files(cluster.nodes[0].directory, cluster.pids[0]), FILES_SECONDS) as files,
            ):
                result = loads.own(cluster, arguments, may_fail=True)
        finally:
            shutil.copy(cluster.nodes[0].log_path, log)
    # A trial that fails its audit is among the steps.
    trial = (result["measured"] or result["steps"] or [None])[0]
    series = {"samples": samples, "files": files, "stalls": stalls}
    return {"subject": subject.name, "trial": trial, "error": result.get("error"), **series}


def stalled_ms(stalls: list[watch.Stall], second: float, latency_ms: float) -> float:
    """The most that the machine can have added to a record that arrived in this second after `latency_ms`."""
    length = latency_ms / 1000
    near = [stall for stall in stalls if stall.end > second - length and stall.start < second + 1]
    return 1000 * float(max((watch.stalled_seconds(near, each.start, each.start + length) for each in near), default=0))


def worst_seconds(run: Json, start: float, seconds: list[watch.Sample]) -> str:
    stalls = [watch.Stall(*each) for each in run["stalls"]]
    usual_ms = statistics.median(each["max_ms"] for each in seconds)
    rows = [["worst seconds, UTC", "second", "max, ms", "p99, ms", "machine stalled, ms", "steal, %", "broker, cores",
             "its core busy", "load's core busy", "the machine's"]]
    slow = []
    for each in sorted(seconds, key=lambda each: -each["max_ms"]):
        stalled = stalled_ms(stalls, each["time"], each["max_ms"])
        is_machine = stalled > max(each["max_ms"] - usual_ms, 0) / 2
        if each["max_ms"] > SLOW_FACTOR * usual_ms:
            slow.append(is_machine)
        # The machine's stalls must not crowd out the others.
        if len(rows) <= WORST_SECONDS or (not is_machine and sum(row[-1] == "no" for row in rows) < WORST_SECONDS / 2):
            times = [sample["time"] for sample in run["samples"]]
            before = max((at for at in times if at <= each["time"]), default=times[0])
            after = min((at for at in times if at >= each["time"] + 1), default=times[-1])
            used = watch.usage(run["samples"], before, after - before)
            figures = (each["max_ms"], each["p99_ms"], stalled, 100 * used["steal"], used["broker"],
                       used["broker_core"], used["load_core"])
            rows.append([f"{datetime.fromtimestamp(each['time'], UTC):%T.%f}"[:-5], f"{each['time'] - start:.0f}",
                         *map(number, figures), "yes" if is_machine else "no"])
    total = watch.stalled_seconds(stalls, start, start + run["trial"]["seconds"])
    return (f"The slowest record of the median second took {number(usual_ms)} ms. In {len(slow)} seconds one took over "
            f"{SLOW_FACTOR} times as long. The machine explains {sum(slow)} of them; it stalled for {number(total)} s."
            f"\n\n{markdown(rows)}")


def drift(samples: list[watch.Sample], name: str, start: float, seconds: float) -> list[float]:
    """The median of each part of the time, and the last less the second. The logs still grow in the first."""
    parts = [[each[name] for each in samples if (each["time"] - start) * PARTS // seconds == part]
             for part in range(PARTS)]
    medians = [statistics.median(part or [float("nan")]) for part in parts]
    return [*medians, medians[-1] - medians[1]]


def report(run: Json) -> tuple[str, bool]:
    """The text, and whether the run passed its checks."""
    trial = run["trial"]
    if not trial:
        return f"**Failed:** {run['error']}\n", False
    start = trial["started_unix_ms"] / 1000
    length = trial["seconds"]
    seconds = [{"time": start + each["second"], **each["end_to_end"]}
               for each in trial["timeline"] if each["end_to_end"]["records"] and each["second"] < length]
    files = [each for each in run["files"] if each["time"] < start + length][-1]
    used = watch.usage(run["samples"], start, length)
    series = {
        "resident memory, MB": (run["samples"], "memory_mb"), "of it anonymous, MB": (run["files"], "anonymous_mb"),
        "descriptors": (run["files"], "descriptors"), "segments": (run["files"], "segments"),
        "p50 of a second, ms": (seconds, "p50_ms"), "p99 of a second, ms": (seconds, "p99_ms"),
    }
    problems = {
        run["error"]: run["error"], "the load fell behind": not trial["kept_up"],
        "a partition did not roll": files["rolled_min"] < 1, "a partition lost no segment": files["deleted_min"] < 1,
    }
    parts = [
        f"## {run['subject']}",
        f"{number(trial['published_rate'])} records a second for {length:.0f} s from "
        f"{datetime.fromtimestamp(start, UTC):%F %T} UTC: {trial['lost']} lost, {trial['duplicated']} duplicated. "
        f"The broker took {used['broker']:.0%} of its core, the load's core was {used['load_core']:.0%} busy, "
        f"and steal was {used['steal']:.2%}.\nWith the warm-up, {files['rolled']} segments rolled and "
        f"{files['deleted']} were deleted: at least {files['rolled_min']} and {files['deleted_min']} in each "
        "partition.",
        markdown([["latency, ms", *(f"p{each}" for each in loads.PERCENTILES.values())]] + [
            [kind.replace("_", " "), *(number(trial[kind][name]) for name in loads.PERCENTILES)]
            for kind in ("publish", "end_to_end")
        ]),
        worst_seconds(run, start, seconds),
        markdown([["median until", *(f"{length * (part + 1) / PARTS:.0f} s" for part in range(PARTS)), "drift"]] + [
            [title, *map(number, drift(samples, name, start, length))] for title, (samples, name) in series.items()
        ]),
        *(f"**Failed:** {problem}." for problem, is_found in problems.items() if is_found),
    ]
    return "\n\n".join(parts) + "\n", not any(problems.values())


def main(argv: list[str]) -> int:
    parser = new_parser("soak", __doc__, has_rounds=False)
    add = parser.add_argument
    add("--seconds", type=brokers.positive, default=1800, help="default: %(default)s")
    add("--warm-seconds", type=int, default=30, help="Kafka gets three times as many (default: %(default)s)")
    add("--rate", type=brokers.positive, default=10_000, help="records a second (default: %(default)s)")
    add("--segment-mib", type=brokers.positive, default=8, help="100 partitions keep 3 or 4 each (default: 8)")
    add("--report", type=Path, metavar="FILE", help="only print the report of an earlier run's series")
    options = parser.parse_args(argv)
    if options.report:
        text, has_passed = report(json.loads(options.report.read_text()))
        print(text)
        return int(not has_passed)
    origin = asdict(Results.begin(options))
    brokers.pin_load()
    status = 0
    for subject in brokers.subjects(options):
        stem = options.results / quote(subject.name, safe=",=")
        print(f"Soaking {subject.name} for {options.seconds} s. The series go to {stem}.json.\n", flush=True)
        run = measure(subject, options, Path(f"{stem}.log"))
        Path(f"{stem}.json").write_text(json.dumps(run | {"origin": origin}))
        text, has_passed = report(run)
        Path(f"{stem}.md").write_text(text)
        print(text, flush=True)
        status |= not has_passed
    return status
