"""The time and size of a scrape of Corelane's metrics, and the effect of one each second on the workload `keys`."""

import time

import brokers
import loads
import watch
from results import Figures, Results, new_parser, turns
from workloads import SAMPLE_SECONDS, figures_of

from harness.broker import free_port
from harness.monitoring import ask
from harness.topics import create_topic

TOPIC_PARTITIONS = 10


def scrape(port: int) -> Figures:
    begun = time.monotonic()
    status, text = ask(port, "/metrics")
    assert status == 200 and 'topic="idle-0"' in text, f"/metrics answered {status}: {text[:200]}"
    return {"time, ms": (time.monotonic() - begun) * 1000, "size, MB": len(text) / 1e6}


def keys(cluster: brokers.Cluster) -> tuple[Figures, list[str]]:
    cluster.settle()
    with watch.repeated(watch.Probe(cluster.pids, []), SAMPLE_SECONDS) as samples:
        trial = loads.own(cluster, ["keys", "--duration=10s", "--warm-up=1s"])["measured"][0]
    figures, notes = figures_of(trial, samples)
    return figures, notes


def main(argv: list[str]) -> int:
    parser = new_parser("scrapes", __doc__, subjects=("corelane",))
    parser.add_argument("--partitions", type=brokers.positive, default=1000, help="default: %(default)s")
    options = parser.parse_args(argv)
    if any(subject.is_kafka for subject in brokers.subjects(options)):
        parser.error("Kafka has no /metrics")
    results = Results.begin(options)
    brokers.pin_load()
    port = free_port()
    for subject in turns(brokers.subjects(options), options.rounds):
        with brokers.Cluster(subject, settings={"corelane.admin.address": f"localhost:{port}"}) as cluster:
            for number in range(0, options.partitions, TOPIC_PARTITIONS):
                create_topic(cluster.nodes[0], f"idle-{number}", TOPIC_PARTITIONS)
            cluster.settle()
            results.add(f"a scrape of {options.partitions:,} partitions", subject.name, scrape(port))
            results.add("keys", subject.name, *keys(cluster))
            with watch.repeated(lambda: scrape(port), 1):
                results.add("keys, scraped each second", subject.name, *keys(cluster))
    return int(results.finish(options.results))
