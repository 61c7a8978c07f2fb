"""The latency of a small stream while a neighbour keeps the same broker busy. It needs root or an `rtprio`.

The subject `apart` shows what the machine allows: the stream has its own Corelane there, with real-time priority.
"""

import argparse
import itertools
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace
from functools import partial

import brokers
import schedule
import watch
from brokers import Cluster, Subject
from cost import KAFKA_SHAPE_WARM_SECONDS, METHOD, duration
from results import Figures, Results, markdown, new_parser, number, paragraphs, spread, turns

from harness.broker import free_port

from . import control, records, stream, tiering
from .cases import CASES, ONCE, UNLIMITED, Case
from .turn import NAMES, PACE, PREFIX, Turn, move_kafka, thread_ids

APART = brokers.parse_subject("apart=corelane")
CORELANE_WARM_SECONDS = 0.1
# Members send no heartbeats during the turns of other subjects.
SESSIONS = ("group.consumer.session.timeout.ms", "group.consumer.max.session.timeout.ms")
SETTINGS = schedule.SETTINGS | dict.fromkeys(SESSIONS, 3_600_000)
DISTURBED = "**disturbed with no repeats left, so the ratios prove nothing**"
REPEATED = "the round was disturbed and began again"
PACE_PERCENT_MIN = 95
HOLDS_HEAD = ["case", "subject", "task that held a shard for over 1 ms", "times", "longest, ms"]


def main(argv: list[str]) -> int:
    options = parse(argv)
    stream.require_real_time()
    results = Results.of([*brokers.subjects(options), APART], options)
    options.results.mkdir(parents=True, exist_ok=True)
    brokers.pin_load()
    holds: dict[str, list[list[str]]] = {}
    jobs = [schedule.Job([name], options.replicas, partial(measure, name, options, results, holds))
            for name in options.cases]
    schedule.run(jobs, options, results, SETTINGS)
    rows = [[name, *row] for name, each in holds.items() for row in each]
    (options.results / "summary.md").write_text(summary(results) + "\n")
    return int(results.finish(options.results, markdown([HOLDS_HEAD, *rows]) if rows else "", summary(results)))


def summary(results: Results, against: Sequence[str] = ()) -> str:
    """A line for each case, with the stream's p99. The ratios are the first subject's to `against`, or to all."""
    first, *rest = results.subjects
    others = against or rest
    lines = [["neighbour", *(f"{each}, ms" for each in results.subjects), *(f"{first} / {each}" for each in others)]]
    notes = [note for note in results.grouped_doubts() if REPEATED not in note]
    for case, figures in results.rounds.items():
        p99s = figures[stream.P99]
        medians = {each: results.median(case, stream.P99, each) for each in p99s}
        ratios = [number(medians[first] / medians[each]) if {first, each} <= set(p99s) else "" for each in others]
        lines.append([f"`{case}`", *(spread(p99s.get(each, [])) for each in results.subjects), *ratios])
    for each in results.subjects:
        missed = [f"`{case}` {pace:.0f} %" for case, figures in results.rounds.items()
                  if each in figures.get(PACE, {}) and (pace := results.median(case, PACE, each)) < PACE_PERCENT_MIN]
        if missed:
            notes.append(f"- {each}: the neighbour reached only a part of its pace ({', '.join(missed)}).")
    notes += [f"- **Failed:** {failure}" for failure in results.failures]
    method = "The stream's p99 in {rounds} rounds of {seconds:g} s. Replicas: {replicas}.".format(**results.method)
    head = f"{results.origin()}\n{method} Shards of {first}: {results.subjects[first]['shards']}."
    return str(paragraphs(head, markdown(lines), "\n".join(notes)))


def parse(argv: list[str]) -> argparse.Namespace:
    parser = new_parser("neighbours", __doc__)
    add = parser.add_argument
    add("--cases", type=case_names, default=list(CASES), help=f"with commas (default: {', '.join(CASES)})")
    add("--shards", type=brokers.positive, help="of each Corelane but `apart` (default: the subject's)")
    add("--replicas", type=int, choices=(1, 3), default=1, help="and as many nodes (default: %(default)s)")
    add("--seconds", type=duration, default=2, help="of a turn (default: %(default)s)")
    add("--warm-seconds", type=duration, default=METHOD["warm_seconds"], help="for a new Kafka (default: %(default)s)")
    add("--case-warm-seconds", type=duration, default=KAFKA_SHAPE_WARM_SECONDS,
        help="for Kafka in each case (default: %(default)s)")
    add("--calm-ms", type=duration, default=2.5, help="a higher p99 of `apart` repeats a round (default: %(default)s)")
    add("--repeats", type=int, default=5, help="the most for a case (default: %(default)s)")
    options: argparse.Namespace = parser.parse_args(argv)
    options.subject = [each if each.is_kafka else replace(each, shards=options.shards or each.shards)
                       for each in brokers.subjects(options)]
    if any(each.name == APART.name for each in options.subject):
        parser.error("every run has the subject `apart`; choose another name")
    return options


def case_names(text: str) -> list[str]:
    names = list(dict.fromkeys(text.split(",")))
    for name in names:
        if name not in CASES:
            raise argparse.ArgumentTypeError(f"{name!r} is none of {', '.join(CASES)}")
    return names


def measure(
    name: str, options: argparse.Namespace, results: Results, holds: dict[str, list[list[str]]],
    kafkas: dict[str, Cluster],
) -> None:
    case = CASES[name]
    subjects = [each for each in brokers.subjects(options) if case.runs_on_kafka or not each.is_kafka]
    if not subjects:
        print(f"{name} is left out: it does not run on Kafka", file=sys.stderr)
        return
    for kafka in kafkas.values():
        move_kafka(kafka, brokers.LOAD_CORE)
    with ExitStack() as stack:
        clusters = [stack.enter_context(borrowed(kafkas[each.name], case) if each.is_kafka
                                        else corelane(each, case, options.replicas)) for each in subjects]
        own = stack.enter_context(Cluster(APART, options.replicas, settings=SETTINGS))
        # These fork, so they start before any neighbour has threads.
        streams = {each: stack.enter_context(stream.started(each, f"stream-{name}")) for each in [*clusters, own]}
        shared = [stack.enter_context(warmed(case, each, streams[each], options)) for each in clusters]
        for thread_id in thread_ids(own):
            with suppress(ProcessLookupError):
                stream.make_real_time(thread_id)
        take_rounds(name, Turn(case, clusters[0], streams[own], shared[0].step), shared, options, results)
        holds[name] = [[turn.cluster.subject.name, *row] for turn in shared for row in turn.holds.rows()]


def corelane(subject: Subject, case: Case, nodes: int) -> Cluster:
    cluster = Cluster(subject, nodes, case.has_tls, {**SETTINGS, **case.settings})
    if case.needs_metrics:
        cluster.nodes[0].settings[control.ADMIN_ADDRESS] = f"localhost:{free_port()}"
    if case.needs_second_directory:
        cluster.nodes[0].settings["log.dirs"] = ",".join(map(str, records.two_directories(cluster)))
    if case.needs_store:
        tiering.store(cluster).mkdir(parents=True)
        cluster.settings = tiering.settings(cluster) | cluster.settings
    return cluster


@contextmanager
def borrowed(kafka: Cluster, case: Case) -> Iterator[Cluster]:
    """Gives Kafka the settings of the case. After the block, they and the neighbour's files are gone."""
    for name, value in case.settings.items():
        records.configure(kafka, records.BROKER_RESOURCE, "", name, value)
    yield kafka
    for name in case.settings:
        records.configure(kafka, records.BROKER_RESOURCE, "", name, None)
    records.await_removal(kafka, PREFIX)


@contextmanager
def warmed(case: Case, cluster: Cluster, small: stream.Stream, options: argparse.Namespace) -> Iterator[Turn]:
    if cluster.subject.is_kafka and not cluster.is_warmed:
        Turn(CASES["keys"], cluster, small, None).warm(options.warm_seconds)
    with ExitStack() as stack:
        step = None if case.pace in (ONCE, UNLIMITED) else stack.enter_context(case.prepare(cluster, next(NAMES)))
        turn = Turn(case, cluster, small, step)
        if cluster.subject.is_kafka:
            turn.warm(options.case_warm_seconds)
        elif step:
            turn.warm(CORELANE_WARM_SECONDS)
        yield turn


def take_rounds(name: str, apart: Turn, shared: list[Turn], options: argparse.Namespace, results: Results) -> None:
    order = turns(shared, options.rounds)
    calm_ms = options.calm_ms * apart.case.calm_factor
    repeats_left = options.repeats
    for _ in range(options.rounds):
        figures, notes, repeats = until_calm(partial(apart.measure, options.seconds), calm_ms, repeats_left)
        repeats_left -= repeats
        results.add(name, APART.name, figures, [*notes, REPEATED] if repeats else notes)
        for turn in itertools.islice(order, len(shared)):
            results.add(name, turn.cluster.subject.name, *turn.measure(options.seconds))


def until_calm(
    measure_apart: Callable[[], tuple[Figures, list[str]]], calm_ms: float, repeats_max: int
) -> tuple[Figures, list[str], int]:
    """Returns the last turn's figures and notes, and the number of repeats."""
    repeats = 0
    while True:
        figures, notes = measure_apart()
        if figures[stream.P99] <= calm_ms and set(notes) <= {watch.COMPILING}:
            return figures, notes, repeats
        if repeats >= repeats_max:
            return figures, [*notes, DISTURBED], repeats
        repeats += 1
