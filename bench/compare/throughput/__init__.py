"""The highest throughput of one core with identical requests, and what the device has to do for it.

The rows have readers at the end of their logs, readers that lag or replay, bursts, and slow streams. A turn has new
topics, and each record is read once by each reader.
"""

import argparse
import multiprocessing
import os
import time
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import replace
from functools import partial
from multiprocessing.connection import Connection

import brokers
import machine
import schedule
import watch
from brokers import Cluster
from cost import duration
from cost.load import MIB, opened
from results import Figures, Results, new_parser, turns

from . import device
from .rows import DEFAULT_ROWS, ROWS, Client, Row, at_the_end

METHOD = {"seconds": 2, "lag_seconds": 10, "paced_seconds": 30, "warm_seconds": 90, "mb": 1000, "backlog_rate": 50}
KAFKA_WARM_TURN_SECONDS = 10
CORELANE_WARM_SECONDS = 1
# With these, a broker frees pages as fast as it fills them, as it does after a day.
RECYCLING_TOPIC = {"segment.bytes": 16 * MIB, "retention.bytes": 16 * MIB, "file.delete.delay.ms": 0}
RECYCLING_BROKER = {"log.retention.check.interval.ms": 50}
WARM_MIB = 3072
FULL_CORE = 0.95

SUSTAINED = "MB/s, with the time to write them out"
RECORDS = "records/s, with that time"
PRODUCED = "produced, MB"
BUSY = "the broker's core is busy, %"
LOAD_IS_LIMIT = "the load's core was full"


def main(argv: list[str]) -> int:
    parser = new_parser("throughput", __doc__)
    add = parser.add_argument
    add("--rows", type=row_names, default=DEFAULT_ROWS,
        help=f"`all`, or some of {', '.join(ROWS)}, with commas (default: {','.join(DEFAULT_ROWS)})")
    add("--warm-pages", action="store_true", help="write into pages that were just freed")
    add("--seconds", type=duration, help="at the highest rate (default: %(default)s)")
    add("--lag-seconds", type=duration, help="of readers that lag (default: %(default)s)")
    add("--paced-seconds", type=duration, help="of a slow stream, or to build a backlog (default: %(default)s)")
    add("--warm-seconds", type=duration, help="the most for each row and node of Kafka (default: %(default)s)")
    add("--mb", type=brokers.positive, help="of a burst or a replay (default: %(default)s)")
    add("--backlog-rate", type=brokers.positive, help="in MB/s, on all replicas together (default: %(default)s)")
    parser.set_defaults(**METHOD)
    options = parser.parse_args(argv)
    results = Results.begin(options)
    results.method["kafka_settings"] = brokers.KAFKA_TUNING
    brokers.pin_load()
    jobs = [schedule.Job([name], ROWS[name].shape.nodes, partial(take_turns, name, options, results))
            for name in options.rows]
    schedule.run(jobs, options, results, settings(options))
    return int(results.finish(options.results))


def row_names(text: str) -> list[str]:
    names = list(ROWS) if text == "all" else text.split(",")
    for name in names:
        if name not in ROWS:
            raise argparse.ArgumentTypeError(f"{name!r} is none of {', '.join(ROWS)}")
    return names


def settings(options: argparse.Namespace) -> dict[str, object]:
    return {**schedule.SETTINGS, **(RECYCLING_BROKER if options.warm_pages else {})}


def take_turns(name: str, options: argparse.Namespace, results: Results, kafkas: dict[str, Cluster]) -> None:
    row = ROWS[name]
    own_settings = {**settings(options), **row.corelane_settings}
    with ExitStack() as stack:
        clusters = [
            kafkas.get(subject.name)
            or stack.enter_context(Cluster(subject, row.shape.nodes, row.shape.has_tls, own_settings))
            for subject in brokers.subjects(options)
        ]
        for cluster in clusters:
            warm(cluster, row, options)
        for number, cluster in enumerate(turns(clusters, options.rounds)):
            results.add(name, cluster.subject.name, *measure(cluster, f"{name}.{number}", row, options))


def warm(cluster: Cluster, row: Row, options: argparse.Namespace) -> None:
    """Kafka gets turns until its compilers rest."""
    is_kafka = cluster.subject.is_kafka
    deadline = time.monotonic() + options.warm_seconds * row.shape.nodes
    seconds = min(options.warm_seconds, KAFKA_WARM_TURN_SECONDS if is_kafka else CORELANE_WARM_SECONDS)
    short = argparse.Namespace(**vars(options) | {"seconds": seconds})
    with cluster.warming():
        while True:
            _, notes = measure(cluster, f"warm.{os.urandom(4).hex()}", replace(row, run=at_the_end), short)
            if watch.COMPILING not in notes or time.monotonic() >= deadline:
                return


def measure(cluster: Cluster, prefix: str, row: Row, options: argparse.Namespace) -> tuple[Figures, list[str]]:
    recycles = options.warm_pages and row.reads_at_the_end
    with ExitStack() as stack:
        loads = [stack.enter_context(opened(cluster, f"{prefix}.{n}", row.shape, RECYCLING_TOPIC if recycles else {}))
                 for n in range(row.clients)]
        for load in loads:
            # The first step waits for followers to find the topic.
            load.step()
        cluster.settle()
        if not options.warm_pages:
            machine.let_free_pages_cool()
        stack.enter_context(machine.warm_pages(WARM_MIB if options.warm_pages and not recycles else 0))
        probe = watch.Probe(cluster.pids, [])
        device_before = device.counts(cluster.directory)
        before = probe()
        done = at_once([partial(run_client, row, Client(cluster, load, options)) for load in loads])
        used = {name: value - before[name] for name, value in probe().items()}
        cluster.write_out()
        seconds = time.time() - before["time"]
        produced_bytes = sum(produced for _, produced in done)
        stored_bytes = produced_bytes * row.shape.nodes
        figures = {name: sum(each[name] for each, _ in done) for name in done[0][0]}
        if row.reads_at_the_end:
            records = produced_bytes / loads[0].step_bytes * row.shape.partitions * row.shape.batch_records
            figures |= {SUSTAINED: produced_bytes / 1e6 / seconds, RECORDS: records / seconds}
        figures[PRODUCED] = produced_bytes / 1e6
        figures |= device.work(device_before, device.counts(cluster.directory), stored_bytes)
        if not recycles:
            figures |= device.space(cluster.directory, prefix, stored_bytes)
    cluster.await_deletions()
    shares = {name: used[name] / used["time"] for name in watch.CLOCKS}
    figures[BUSY] = 100 * shares["broker_core"]
    return figures, watch.doubts(shares) + [LOAD_IS_LIMIT] * (shares["load_core"] > FULL_CORE)


def run_client(row: Row, client: Client) -> tuple[Figures, int]:
    """Also returns the bytes that it produced."""
    load = client.load
    first = load.steps
    return row.run(client), (load.steps - first) * load.step_bytes


def at_once(jobs: list[Callable[[], tuple[Figures, int]]]) -> list[tuple[Figures, int]]:
    """Runs each job in a process of its own, which inherits the connections."""

    def serve(job: Callable[[], tuple[Figures, int]], pipe: Connection) -> None:
        pipe.send(job())

    with ExitStack() as stack:
        pipes = []
        for job in jobs:
            receiver, sender = multiprocessing.Pipe(duplex=False)
            child = multiprocessing.get_context("fork").Process(target=serve, args=(job, sender))
            child.start()
            stack.callback(child.join)
            stack.callback(child.kill)
            sender.close()
            pipes.append(stack.enter_context(receiver))
        try:
            return [pipe.recv() for pipe in pipes]
        except EOFError:
            raise AssertionError("a client has failed") from None
