"""The CPU time of brokers whose partitions have no clients."""

import time
from contextlib import ExitStack

import brokers
import loads
from results import Results, new_parser

TOPIC_PARTITIONS = 1_000


def measure(clusters: list[brokers.Cluster], seconds: int, row: str, results: Results) -> None:
    """The subjects need too little to disturb each other, so they share each round."""
    before = [cluster.cpu_seconds() for cluster in clusters]
    time.sleep(seconds)
    for cluster, cpu_seconds in zip(clusters, before, strict=True):
        percent = 100 * (cluster.cpu_seconds() - cpu_seconds) / seconds
        results.add(row, cluster.subject.name, {"CPU, % of a core": percent})


def main(argv: list[str]) -> int:
    parser = new_parser("idle", __doc__)
    parser.add_argument("--topics", type=brokers.positive, default=10,
                        help=f"of {TOPIC_PARTITIONS} partitions each (default: %(default)s)")
    parser.add_argument("--nodes", type=brokers.positive, default=1, help="and replicas (default: %(default)s)")
    parser.add_argument("--seconds", type=brokers.positive, default=60,
                        help="of a round (default: %(default)s, the time between two checkpoints)")
    options = parser.parse_args(argv)
    results = Results.begin(options)
    brokers.pin_load()
    with ExitStack() as stack:
        clusters = [stack.enter_context(brokers.Cluster(each, options.nodes)) for each in brokers.subjects(options)]
        for topics in (0, options.topics):
            for cluster in clusters:
                for _ in range(topics):
                    stack.enter_context(loads.topic(cluster, TOPIC_PARTITIONS))
                cluster.settle()
            for _ in range(options.rounds):
                measure(clusters, options.seconds, f"{topics * TOPIC_PARTITIONS:,} partitions", results)
    return int(results.finish(options.results))
