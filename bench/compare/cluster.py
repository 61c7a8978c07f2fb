"""Three Corelane brokers beside three of Apache Kafka on this machine, under the same client and the same controller.

Topics have three replicas, and producers wait for all of them that are in sync (acks=all). Latency is measured
at half of the rate at which Kafka saturates. Prints a table, and keeps every figure in
tests/.work/reports/. Needs a release build, the Python of tests/.work/venv, and the machine for itself.
"""

import argparse
import datetime
import json
import os
import shutil
import statistics
import subprocess
import time
from itertools import pairwise
from pathlib import Path

from brokers import REPOSITORY
from compare import commit, machine

from crash.check import read_acknowledged
from crash.test_kill import Load
from harness.broker import Corelane
from harness.cluster import Cluster
from harness.links import NoLinks
from harness.nodes import CorelaneBroker, KafkaBroker
from harness.toolbox import Toolbox

KINDS = ("kafka", "corelane")
PARTITIONS = 6
RECORD_BYTES = 1024
GIB = 1 << 30
TICKS_PER_SECOND = os.sysconf("SC_CLK_TCK")
GAP_RECORDS_PER_SECOND = 500
FILL_BATCH_BYTES = 512 * 1024
# What `kafka-server-start.sh` gives a broker.
KafkaBroker.java_options = (
    "-Xms1G", "-Xmx1G", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35",
    "-XX:-UsePerfData",
)
FIGURES = [
    ("throughput", "MB/s"),
    ("broker CPU", "s/GiB"),
    ("p50 at the rate", "ms"),
    ("p99 at the rate", "ms"),
    ("CPU at the rate", "s/GiB"),
    ("gap after kill -9", "s"),
    ("restored", "s"),
]


def cpu_seconds(cluster: Cluster) -> float:
    """User and system time of all brokers that run."""
    ticks = 0
    for broker in cluster.running():
        assert broker.process is not None
        fields = Path(f"/proc/{broker.process.pid}/stat").read_text().rpartition(")")[2].split()
        ticks += int(fields[11]) + int(fields[12])
    return ticks / TICKS_PER_SECOND


def replicas(turn: int) -> list[int]:
    return [(turn + place) % 3 + 1 for place in range(3)]


def produce(cluster: Cluster, topic: str, records: int, rate: int = -1, *more: str) -> tuple[dict[str, float], float]:
    """What our client says of its steady state, and the CPU seconds of the brokers for each GiB."""
    os.sync()
    before = cpu_seconds(cluster)
    warm_up = 0 if rate < 0 else rate * 2
    line = [
        str(Corelane.binary), "perf", "producer", "--bootstrap-server", cluster.address, "--topic", topic, "--json",
        "--num-records", str(records + warm_up), "--record-size", str(RECORD_BYTES), "--throughput", str(rate),
        "--acks", "all", "--warmup-records", str(warm_up), "--linger-ms", "1" if rate > 0 else "5", *more,
    ]
    done = subprocess.run(line, stdout=subprocess.PIPE, text=True, check=True)
    told = json.loads(done.stdout.splitlines()[-1])
    return told, (cpu_seconds(cluster) - before) / ((records + warm_up) * RECORD_BYTES / GIB)


def longest_gap(cluster: Cluster, topic: str, directory: Path) -> float:
    """Seconds without an acknowledgement of a partition whose leader is killed."""
    directory.mkdir()
    cluster.create_topic(topic, replicas(0), min_insync_replicas=2)
    load = Load(cluster, directory, {topic: 1}, GAP_RECORDS_PER_SECOND)
    try:
        load.acknowledged_after(0)
        time.sleep(2)
        killed_ns = time.monotonic_ns()
        cluster.kill(1)
        load.acknowledged_after(killed_ns + 1_000_000_000)
        time.sleep(0.5)
        load.stop()
    finally:
        load.end()
    times = [each.time_ns for each in read_acknowledged(load.path) if each.time_ns > killed_ns - 1_000_000_000]
    return max(later - earlier for earlier, later in pairwise(times)) / 1e9


def restore(cluster: Cluster, topic: str, gib: float) -> float:
    """Seconds from the start of broker 1, which is down, until it has fetched so much and is in sync again."""
    produce(cluster, topic, int(gib * GIB / RECORD_BYTES), -1, "--command-property", f"batch.size={FILL_BATCH_BYTES}")
    os.sync()
    begun = time.monotonic()
    cluster.start_broker(1)
    for index in range(3):
        cluster.await_isr(topic, 1, 2, 3, index=index)
    return time.monotonic() - begun


def measure_load(cluster: Cluster, options: argparse.Namespace, rounds: list[dict[str, float]]) -> None:
    cluster.create_topic("load", *map(replicas, range(PARTITIONS)), min_insync_replicas=2)
    records = int(options.gib * GIB / RECORD_BYTES)
    warm_until = time.monotonic() + (options.warm_seconds if cluster.is_reference else 1)
    while time.monotonic() < warm_until:
        produce(cluster, "load", records // 2)
    for figures in rounds:
        fastest, cpu = produce(cluster, "load", records)
        figures.update({"throughput": fastest["bytes"] / fastest["seconds"] / 1e6, "broker CPU": cpu})
    saturation = statistics.median(figures["throughput"] for figures in rounds) * 1e6 / RECORD_BYTES
    options.rate = options.rate or int(saturation / 2)
    for figures in rounds:
        paced, cpu = produce(cluster, "load", options.rate * options.seconds, options.rate)
        figures.update({"p50 at the rate": paced["p50_ms"], "p99 at the rate": paced["p99_ms"], "CPU at the rate": cpu})
    # A killed broker would recover this log, which takes Kafka long and is not what a restore measures.
    cluster.delete_topic("load")


def measure(kind: str, options: argparse.Namespace, toolbox: Toolbox) -> list[dict[str, float]]:
    """All rounds run on one cluster, because three Java VMs on few cores take long to warm up."""
    directory = options.work / "cluster"
    shutil.rmtree(directory, ignore_errors=True)
    cluster = Cluster(directory, [kind] * 3, toolbox, links=NoLinks)
    cores = sorted(os.sched_getaffinity(0))
    for number, broker in cluster.brokers.items():
        broker.settings["log.segment.delete.delay.ms"] = 0
        # Kafka's default. With the short time of the tests, followers would leave the ISR under full load.
        broker.settings["replica.lag.time.max.ms"] = 30_000
        if isinstance(broker, CorelaneBroker):
            broker.cores = [cores[(number * options.shards + shard) % len(cores)] for shard in range(options.shards)]
    rounds: list[dict[str, float]] = [{} for _ in range(options.rounds)]
    try:
        measure_load(cluster.start(), options, rounds)
        for number, figures in enumerate(rounds, 1):
            lacking = f"restored-{number}"
            cluster.create_topic(lacking, *map(replicas, range(3)), min_insync_replicas=2)
            figures["gap after kill -9"] = longest_gap(cluster, f"killed-{number}", directory / f"load-{number}")
            figures["restored"] = restore(cluster, lacking, options.restore_gib)
            cluster.delete_topic(lacking)
            print(f"round {number} {kind}:", *(f"{name} {value:.4g};" for name, value in figures.items()), flush=True)
        return rounds
    finally:
        cluster.end()
        shutil.rmtree(directory, ignore_errors=True)


def table(runs: dict[str, list[dict[str, float]]]) -> str:
    lines = ["| figure | " + " | ".join(runs) + " | ratio |", "| --- |" + " ---: |" * (len(runs) + 1)]
    for name, unit in FIGURES:
        medians, cells = [], []
        for of_kind in runs.values():
            if values := [run[name] for run in of_kind if name in run]:
                medians.append(statistics.median(values))
                cells.append(f"{medians[-1]:,.4g} ({min(values):,.4g} to {max(values):,.4g})")
        if cells:
            ratio = f"{medians[-1] / medians[0]:.2g}" if len(medians) == len(runs) else ""
            lines.append(f"| {name}, {unit} | " + " | ".join(cells) + f" | {ratio} |")
    return "\n".join(lines)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=5, help="medians are taken over them")
    parser.add_argument("--gib", type=float, default=1, help="that are written as fast as possible")
    parser.add_argument("--rate", type=int, default=0, help="records a second for latency, in place of that half")
    parser.add_argument("--seconds", type=int, default=15, help="at that rate")
    parser.add_argument("--restore-gib", type=float, default=2, help="that a follower lacks")
    parser.add_argument("--shards", type=int, default=1, help="of each Corelane broker; they take the cores in turn")
    parser.add_argument("--warm-seconds", type=int, default=90, help="of full load before Kafka is measured")
    parser.add_argument("--kinds", default=",".join(KINDS), help="which brokers, separated by commas")
    work = REPOSITORY / "tests" / ".work"
    parser.add_argument("--work", type=Path, default=work / "compare", help="where data goes")
    parser.add_argument("--results", type=Path, default=work / "reports", help="where results go")
    options = parser.parse_args()
    measured = commit()
    toolbox = Toolbox()
    try:
        runs = {kind: measure(kind, options, toolbox) for kind in options.kinds.split(",")}
    finally:
        toolbox.close()
    today = datetime.date.today().isoformat()
    names = ("rounds", "gib", "rate", "seconds", "restore_gib", "shards", "warm_seconds")
    settings = {name: getattr(options, name) for name in names}
    options.results.mkdir(parents=True, exist_ok=True)
    raw = {"date": today, "commit": measured, "machine": machine(), "settings": settings, "runs": runs}
    (options.results / f"{today}-cluster.json").write_text(json.dumps(raw, indent=1) + "\n")
    print(table(runs))


if __name__ == "__main__":
    main()
