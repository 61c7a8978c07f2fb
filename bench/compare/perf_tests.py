"""The highest throughput of Kafka's own tools. The producer fills a new topic, and the consumer then reads it."""

import argparse
import os
import re
import subprocess
import time
from contextlib import ExitStack
from functools import partial
from typing import NamedTuple

import brokers
import loads
import machine
import schedule
import watch
from brokers import Cluster
from results import Figures, Results, new_parser, turns

PARTITIONS = 16
# A larger share of a core makes its program the limit.
FULL_CORE = 0.9
RECORDS = "records/s"
RATE = "MB/s"
REPORTED = "records/s by the tool"
BROKER_BUSY = "broker's core busy, %"
CLIENT_BUSY = "tool's core busy, %"
CLIENT_IS_LIMIT = "the tool's core was full"
TOOLS = ("producer", "consumer")


class Load(NamedTuple):
    records: int
    record_bytes: int
    batch_bytes: int


LOADS = {"100B": Load(6_000_000, 100, 16_384), "1KiB": Load(1_200_000, 1024, 1_000_000)}
ROWS = [f"{tool}-{name}" for name in LOADS for tool in TOOLS]


def main(argv: list[str]) -> int:
    parser = new_parser("perf-tests", __doc__)
    parser.add_argument("--warm-seconds", type=int, default=30, help="of Kafka, for each load (default: %(default)s)")
    options = parser.parse_args(argv)
    results = Results.begin(options)
    brokers.pin_load()
    jobs = [schedule.Job([f"{tool}-{name}" for tool in TOOLS], 1, partial(take_turns, name, options, results))
            for name in LOADS]
    schedule.run(jobs, options, results)
    return int(results.finish(options.results))


def take_turns(name: str, options: argparse.Namespace, results: Results, kafkas: dict[str, Cluster]) -> None:
    with ExitStack() as stack:
        clusters = [kafkas.get(subject.name) or stack.enter_context(Cluster(subject, settings=schedule.SETTINGS))
                    for subject in brokers.subjects(options)]
        for kafka in kafkas.values():
            deadline = time.monotonic() + options.warm_seconds
            with kafka.warming():
                while time.monotonic() < deadline:
                    measure(kafka, LOADS[name])
        for cluster in turns(clusters, options.rounds):
            for tool, measured in zip(TOOLS, measure(cluster, LOADS[name]), strict=True):
                results.add(f"{tool}-{name}", cluster.subject.name, *measured)


def measure(cluster: Cluster, load: Load) -> list[tuple[Figures, list[str]]]:
    def run(tool: str, *arguments: object) -> tuple[str, Figures, list[str]]:
        line = [*brokers.kafka_tool(tool), "--bootstrap-server", cluster.address, "--topic", topic]
        probe = watch.Probe(cluster.pids, [])
        before = probe()
        printed = subprocess.check_output([*line, "--num-records", *map(str, (load.records, *arguments))], text=True)
        used = {name: value - before[name] for name, value in probe().items()}
        shares = {name: used[name] / used["time"] for name in watch.CLOCKS}
        busy = {BROKER_BUSY: 100 * shares["broker_core"], CLIENT_BUSY: 100 * shares["load_core"]}
        notes = watch.doubts(shares) + [CLIENT_IS_LIMIT] * (shares["load_core"] > FULL_CORE)
        return printed.splitlines()[-1], busy, notes

    def rates(tool_seconds: float, write_out_seconds: float = 0) -> Figures:
        records = load.records / (tool_seconds + write_out_seconds)
        return {RECORDS: records, RATE: records * load.record_bytes / 1e6, REPORTED: load.records / tool_seconds}

    with loads.topic(cluster, PARTITIONS) as topic, machine.warm_pages(load.records * (load.record_bytes + 20) >> 20):
        batches = ("--command-property", f"batch.size={load.batch_bytes}")
        sent, busy, notes = run("ProducerPerformance", "--record-size", load.record_bytes, "--throughput", -1, *batches)
        begun = time.monotonic()
        cluster.write_out()
        produced = rates(producer_seconds(sent, load.records), time.monotonic() - begun) | busy, notes
        read, busy, notes = run("ConsumerPerformance", "--group", os.urandom(4).hex())
        consumed = rates(consumer_seconds(read, load.records)) | busy, notes
    cluster.await_deletions()
    cluster.settle()
    return [produced, consumed]


def producer_seconds(line: str, records: int) -> float:
    found = re.match(r"(\d+) records sent, ([\d.]+) records/sec", line)
    assert found and int(found[1]) == records, line
    return records / float(found[2])


def consumer_seconds(line: str, records: int) -> float:
    """The time of fetching, which leaves out joining the group."""
    _, _, _, _, count, _, _, fetch_ms, _, _ = line.split(", ")
    assert int(count) == records, line
    return int(fetch_ms) / 1000
