"""The time of a start without topics, and from kill -9 with data to the next acknowledgement."""

import time

import brokers
import loads
import process
from results import Figures, Results, new_parser, turns

from harness.broker import READY_SECONDS_MAX
from harness.session import Session
from harness.waiting import until


def start(cluster: brokers.Cluster) -> Figures:
    cluster.nodes[0].stop()
    begun = time.monotonic()
    cluster.nodes[0].start()
    return {
        "to the first answer, ms": (time.monotonic() - begun) * 1000,
        "CPU, s": process.cpu_seconds(cluster.pids[0]),
        "peak memory, MB": process.peak_memory_mb(cluster.pids[0]),
    }


def recover(cluster: brokers.Cluster, records: int, partitions: int) -> Figures:
    with loads.topic(cluster, partitions) as topic:
        loads.perf("producer", "-b", cluster.address, "-t", topic, "--num-records", records, "--record-size", 1024)
        begun = time.monotonic()
        cluster.nodes[0].kill()
        cluster.nodes[0].spawn()
        while not loads.acknowledges(cluster.address, topic):
            assert cluster.pids and time.monotonic() < begun + READY_SECONDS_MAX, "the broker acknowledges nothing"
            time.sleep(0.002)
        seconds = time.monotonic() - begun
        with Session(cluster.address) as session:
            until("no record is lost", lambda: sum(session.end_offset(topic, n) for n in range(partitions)) > records)
    return {"to the next acknowledgement, ms": seconds * 1000}


def main(argv: list[str]) -> int:
    parser = new_parser("start", __doc__)
    parser.add_argument("--mib", type=brokers.positive, default=2048, help="of data at the kill (default: %(default)s)")
    parser.add_argument("--partitions", type=brokers.positive, default=8, help="default: %(default)s")
    options = parser.parse_args(argv)
    results = Results.begin(options)
    brokers.pin_load()
    for subject in turns(brokers.subjects(options), options.rounds):
        # Kafka waits for its old session to end, so that has its default length.
        with brokers.Cluster(subject, settings={"broker.session.timeout.ms": 9000}) as cluster:
            results.add("a start without topics", subject.name, start(cluster))
            results.add("kill -9", subject.name, recover(cluster, options.mib * 1024, options.partitions))
    return int(results.finish(options.results))
