"""Times each feature on a small and a large input, beside Kafka or a floor, and lists the worst gap first."""

import argparse
import itertools
import time
from contextlib import ExitStack
from functools import partial

import brokers
import machine
import schedule
import watch
from brokers import Cluster
from cost import duration, matching
from results import Figures, Results, markdown, new_parser, number, paragraphs, turns

from . import coordinated, librdkafka, programs, records
from .path import CPU, TIME, Path, Prepare

METHOD = {"seconds": 0.5, "warm_seconds": 8}
SETTINGS = {
    **schedule.SETTINGS,
    # The cleaner then begins at once.
    "log.cleaner.backoff.ms": 100,
    "log.initial.task.delay.ms": 0,
    "share.coordinator.state.topic.replication.factor": 1,
    "share.coordinator.state.topic.min.isr": 1,
}
WARM_MIB = 256
FLOOR = "time of the floor's step, ms"
NAMES = (f"sweep{index}" for index in itertools.count())
PATHS = {
    f"{name}-{size}": path
    for module in (records, coordinated, programs, librdkafka)
    for size in ("small", "large")
    for name, path in module.paths(size).items()
}


def main(argv: list[str]) -> int:
    parser = new_parser("sweep", __doc__)
    add = parser.add_argument
    add("--paths", type=partial(matching, PATHS), default=list(PATHS),
        help=f"names or patterns, with commas (default: {', '.join(PATHS)})")
    add("--seconds", type=duration, help="of a turn (default: %(default)s)")
    add("--warm-seconds", type=duration, help="of Kafka, for each path (default: %(default)s)")
    parser.set_defaults(**METHOD)
    options = parser.parse_args(argv)
    results = Results.begin(options)
    brokers.pin_load()
    jobs = [schedule.Job([name], PATHS[name].nodes, partial(take_turns, name, options, results))
            for name in options.paths]
    schedule.run(jobs, options, results, SETTINGS)
    return int(results.finish(options.results, ranking(results)))


def take_turns(name: str, options: argparse.Namespace, results: Results, kafkas: dict[str, Cluster]) -> None:
    path = PATHS[name]
    with ExitStack() as stack:
        clusters = []
        for subject in brokers.subjects(options):
            if path.floor and subject.is_kafka:
                continue
            if path.cluster:
                cluster = stack.enter_context(path.cluster(subject))
            else:
                cluster = kafkas.get(subject.name) or stack.enter_context(Cluster(subject, path.nodes, True, SETTINGS))
            warm(cluster, path, options.warm_seconds if subject.is_kafka else 0)
            clusters.append(cluster)
        for cluster in turns(clusters, options.rounds):
            figures, doubts = measure(cluster, path.prepare, path.is_once, options.seconds)
            if path.floor:
                figures[FLOOR] = measure(cluster, path.floor, path.is_once, options.seconds)[0][TIME]
            results.add(name, cluster.subject.name, figures, doubts)


def warm(cluster: Cluster, path: Path, seconds: float) -> None:
    end = time.monotonic() + seconds
    with cluster.warming():
        measure(cluster, path.prepare, path.is_once, seconds)
        while time.monotonic() < end:
            measure(cluster, path.prepare, path.is_once, seconds)


def measure(cluster: Cluster, prepare: Prepare, is_once: bool, seconds: float) -> tuple[Figures, list[str]]:
    with prepare(cluster, next(NAMES)) as step:
        if not is_once:
            # The first step opens files and finds coordinators.
            step()
        cluster.settle()
        with machine.warm_pages(WARM_MIB):
            probe = watch.Probe(cluster.pids, [])
            before, begun, steps = probe(), time.monotonic(), 0
            while not steps or not (is_once or time.monotonic() >= begun + seconds):
                step()
                steps += 1
            took = time.monotonic() - begun
            used = {name: value - before[name] for name, value in probe().items()}
    cluster.await_deletions()
    figures = {CPU: used["broker"] / steps * 1e3, TIME: took / steps * 1e3}
    return figures, watch.doubts({name: used[name] / used["time"] for name in watch.CLOCKS})


def ranking(results: Results) -> str:
    """The first subject against the last one, and against the floors."""
    first, last = next(iter(results.subjects)), next(reversed(results.subjects))
    gaps: dict[str, list[tuple[float, list[str]]]] = {last: [], "the floor": []}
    for name, measured in results.rounds.items():
        figure = PATHS[name].figure
        for reference, values in ((last, (figure, last)), ("the floor", (FLOOR, first))):
            if first != reference and first in measured[figure] and values[1] in measured.get(values[0], {}):
                ours, theirs = results.median(name, figure, first), results.median(name, *values)
                gaps[reference].append((ours / theirs, [f"`{name}`", figure, *map(number, (ours, theirs))]))
    return str(paragraphs(*(
        markdown([["path", "figure", first, reference, "ratio"],
                  *([*cells, number(ratio)] for ratio, cells in sorted(found, reverse=True))])
        for reference, found in gaps.items() if found
    )))
