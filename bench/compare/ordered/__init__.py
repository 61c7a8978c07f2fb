"""Share groups with order by key, back-off and delay. bench/README.md describes the parts."""

import argparse
import traceback
from collections.abc import Callable
from contextlib import ExitStack, closing
from fnmatch import fnmatchcase
from typing import NamedTuple

import brokers
from queues import SETTINGS
from results import Figures, Results, new_parser, turns

from . import parts
from .workers import FRANZ, JAVA, LIBRDKAFKA, Workers


class Part(NamedTuple):
    measure: Callable[..., Figures]
    client: str | None = None
    nodes: int = 1


PARTS = {
    "keys": Part(parts.many_keys, FRANZ),
    **{f"hot-{client}": Part(parts.hot_key, client) for client in (FRANZ, JAVA, LIBRDKAFKA)},
    "hot-librdkafka-3-nodes": Part(parts.hot_key, LIBRDKAFKA, nodes=3),
    "stuck": Part(parts.stuck_key, FRANZ),
    "pauses": Part(parts.pauses),
    "delays": Part(parts.delays),
}


def matching(pattern: str) -> list[str]:
    if names := [name for name in PARTS if fnmatchcase(name, pattern)]:
        return names
    raise argparse.ArgumentTypeError(f"{pattern} matches none of {', '.join(PARTS)}")


def run(name: str, options: argparse.Namespace, results: Results) -> None:
    measure, client, nodes = PARTS[name]
    with ExitStack() as stack:
        load = (stack.enter_context(closing(Workers(client))), options) if client else ()
        subjects = brokers.subjects(options)
        clusters = [stack.enter_context(brokers.Cluster(each, nodes, settings=SETTINGS)) for each in subjects]
        for cluster in turns(clusters, options.rounds):
            results.add(name, cluster.subject.name, measure(cluster, *load))


def main(argv: list[str]) -> int:
    parser = new_parser("ordered", __doc__, subjects=("corelane",))
    add = parser.add_argument
    add("parts", nargs="*", type=matching, default=[PARTS], help=f"{', '.join(PARTS)}, or a pattern (default: all)")
    add("--records", type=brokers.positive, default=50_000, help="in a turn of `keys` (default: %(default)s)")
    add("--batch-records", type=brokers.positive, default=100, help="default: %(default)s")
    add("--hot-workers", type=brokers.positive, default=4, help="for a hot key on one node (default: %(default)s)")
    options = parser.parse_args(argv)
    if any(subject.is_kafka for subject in brokers.subjects(options)):
        parser.error("Kafka has no order by key, back-off or delay: name only Corelane as a subject")
    results = Results.begin(options)
    brokers.pin_load()
    for name in dict.fromkeys(name for names in options.parts for name in names):
        try:
            run(name, options, results)
        except (AssertionError, OSError, EOFError) as error:
            traceback.print_exc()
            results.failures.append(f"{name}: {error!r}")
    return int(results.finish(options.results))
