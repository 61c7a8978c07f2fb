"""The throughput of three replicas when producers with acks=all offer three times their capacity.

The exit status is 1 if a replica leaves the ISR.
"""

import time
from concurrent.futures import ThreadPoolExecutor

import brokers
import loads
import machine
from results import Figures, Results, new_parser, spread, turns

from harness.connection import Connection

THROUGHPUT = "MiB/s"
SHORT = "samples with a short ISR"
RECORDS_PER_MIB = 64
PARTITIONS = 6
LEAD_IN_SECONDS = 5
SAMPLE_SECONDS = 0.5
FEW_PRODUCERS = 4
UNLIMITED = -1
# Retention keeps the logs small, so the disk's size does not limit a turn.
BROKER_SETTINGS = {"log.retention.check.interval.ms": 1_000, "log.initial.task.delay.ms": 1_000}
TOPIC_SETTINGS = {"segment.bytes": str(32 << 20), "retention.bytes": str(32 << 20)}
WARM_MIB = 4_096


def committed_mib(cluster: brokers.Cluster, topic: str) -> float:
    asked = [{"name": topic, "partitions": [{"index": index, "timestamp": -1} for index in range(PARTITIONS)]}]
    ends = []
    for node in cluster.nodes:
        with Connection(node.address) as connection:
            answered = connection.call("ListOffsets", 7, topics=asked).topics[0].partitions
        ends += [each.offset for each in answered if not each.error]
    assert len(ends) == PARTITIONS, "a partition has lost its leader"
    return float(sum(ends) / RECORDS_PER_MIB)


def has_short_isr(cluster: brokers.Cluster, topic: str) -> bool:
    with Connection(cluster.address) as connection:
        partitions = connection.call("Metadata", 7, topics=[{"name": topic}]).topics[0].partitions
    return any(len(each.isr) < len(each.replicas) for each in partitions)


def produce(cluster: brokers.Cluster, producers: int, rate: int, seconds: int) -> Figures:
    load = [
        "--record-size", (1 << 20) // RECORDS_PER_MIB, "--batch-size", 512 << 10, "--acks", "all",
        "--producers", producers, "--throughput", rate, "--duration", f"{seconds + LEAD_IN_SECONDS + 2}s",
        "--command-property", f"buffer.memory={8 << 20}",
    ]
    cluster.await_deletions()
    cluster.settle()
    with (
        loads.topic(cluster, PARTITIONS, TOPIC_SETTINGS) as topic,
        machine.warm_pages(WARM_MIB),
        ThreadPoolExecutor() as pool,
    ):
        running = pool.submit(loads.perf, "producer", "-b", cluster.address, "-t", topic, *load)
        time.sleep(LEAD_IN_SECONDS)
        before = committed_mib(cluster, topic)
        begun = time.monotonic()
        short = 0
        while time.monotonic() < begun + seconds:
            short += has_short_isr(cluster, topic)
            time.sleep(SAMPLE_SECONDS)
        throughput = (committed_mib(cluster, topic) - before) / (time.monotonic() - begun)
        running.result()
    return {THROUGHPUT: throughput, SHORT: short}


def main(argv: list[str]) -> int:
    parser = new_parser("overload", __doc__, subjects=("corelane",))
    parser.add_argument("--producers", type=brokers.positive, default=128, help="default: %(default)s")
    parser.add_argument("--seconds", type=brokers.positive, default=45,
                        help="of overload (default: %(default)s, in which a leader drops a stalled follower)")
    options = parser.parse_args(argv)
    results = Results.begin(options)
    brokers.pin_load()
    ratios: dict[str, list[float]] = {name: [] for name in results.subjects}
    for subject in turns(brokers.subjects(options), options.rounds):
        with brokers.Cluster(subject, 3, settings=BROKER_SETTINGS) as cluster:
            capacity = produce(cluster, FEW_PRODUCERS, UNLIMITED, max(options.seconds // 3, 1))
            rate = int(3 * capacity[THROUGHPUT] * RECORDS_PER_MIB)
            overload = produce(cluster, options.producers, rate, options.seconds)
        results.add("capacity", subject.name, capacity)
        results.add("overload", subject.name, overload)
        ratios[subject.name].append(overload[THROUGHPUT] / capacity[THROUGHPUT])
        if capacity[SHORT] or overload[SHORT]:
            results.failures.append(f"{subject.name}: a replica left the ISR")
    lines = [f"{name}, overload to capacity: {spread(each)}" for name, each in ratios.items()]
    return int(results.finish(options.results, *lines))
