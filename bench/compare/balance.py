"""The latency of a producer while `corelane cluster balance` fills a fourth node.

The producer's own partitions move too. A first balance tells how long a turn has to be.
"""

import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

import brokers
import loads
import machine
from results import Figures, Results, new_parser, spread

P99 = "p99, ms"
WITHOUT, DURING = "without a balance", "during a balance"
RECORD_BYTES = 1 << 16


def run(cluster: brokers.Cluster, *arguments: object) -> float:
    begun = time.monotonic()
    line = [*map(str, (cluster.subject.binary, *arguments)), "-b", cluster.address]
    done = subprocess.run(line, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done
    return time.monotonic() - begun


def empty_fourth_node(cluster: brokers.Cluster) -> None:
    run(cluster, "cluster", "move", "--from", 4)
    cluster.await_deletions()
    cluster.settle()


def produce(cluster: brokers.Cluster, seconds: float, rate: int) -> Figures:
    load = ["--record-size", 100, "--keys", "uniform:10000", "--throughput", rate, "--duration", f"{int(seconds)}s"]
    latency = loads.perf("producer", "-b", cluster.address, "--topic", "live", *load)
    return {"p50, ms": latency["p50_ms"], P99: latency["p99_ms"], "maximum, ms": latency["max_ms"]}


def main(argv: list[str]) -> int:
    parser = new_parser("balance", __doc__, subjects=("corelane",))
    parser.add_argument("--stored-mib", type=brokers.positive, default=512, help="default: %(default)s")
    parser.add_argument("--rate", type=brokers.positive, default=1000, help="records/s (default: %(default)s)")
    parser.add_argument("--throttle", help="of the balance (default: that of the command)")
    options = parser.parse_args(argv)
    command = ["cluster", "balance", *(["--throttle", options.throttle] if options.throttle else [])]
    subject, *others = brokers.subjects(options)
    if subject.is_kafka or others:
        parser.error("name one subject, which must be Corelane")
    results = Results.begin(options)
    brokers.pin_load()
    with brokers.Cluster(subject, 4) as cluster, ThreadPoolExecutor() as pool:
        for topic in ("live", "stored"):
            run(cluster, "topics", "create", topic, "--partitions", 24, "--replication-factor", 3)
        empty_fourth_node(cluster)
        size = ["--record-size", RECORD_BYTES, "--num-records", (options.stored_mib << 20) // RECORD_BYTES]
        loads.perf("producer", "-b", cluster.address, "--topic", "stored", *size)
        seconds = max(1, run(cluster, *command))
        for _ in range(options.rounds):
            empty_fourth_node(cluster)
            with machine.warm_pages(options.stored_mib):
                results.add(WITHOUT, subject.name, produce(cluster, seconds, options.rate))
            with machine.warm_pages(options.stored_mib):
                balance = pool.submit(run, cluster, *command)
                figures = produce(cluster, seconds, options.rate)
                results.add(DURING, subject.name, figures | {"the balance, s": balance.result()})
    pairs = zip(*(results.rounds[row][P99][subject.name] for row in (DURING, WITHOUT)), strict=True)
    return int(results.finish(options.results, f"p99 during to without: {spread([a / b for a, b in pairs])}"))
