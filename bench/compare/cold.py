"""The latency of new records beside a reader of old ones, which come from the page cache or from the device.

The exit status is 1 if the reader from the device more than doubles the p99, or if the machine stalled too much to
tell. It needs root or an `rtprio`.
"""

import argparse
import os
import time

import brokers
import loads
import machine
import watch
from results import Figures, Results, new_parser, turns

RATE = 2_000
P99 = "p99, ms"
STALLED = "machine stalled, %"
STALLED_MAX = 0.1
COLD = "beside a reader from the device"


def new_records(cluster: brokers.Cluster, seconds: int) -> Figures:
    with loads.topic(cluster, 1) as topic, watch.stalls() as stalls:
        begun = time.time()
        # This load must not wait for the other reader, with which it shares a core.
        os.sched_setscheduler(0, os.SCHED_RR, os.sched_param(1))
        told = loads.perf("end-to-end", "-b", cluster.address, "-t", topic, "--record-size", 1024, "--throughput", RATE,
                          "--num-records", RATE * seconds, "--warmup-records", RATE)
        os.sched_setscheduler(0, os.SCHED_OTHER, os.sched_param(0))
        ended = time.time()
    stalled = watch.stalled_seconds(stalls, begun, ended) / (ended - begun)
    return {"p50, ms": told["p50_ms"], P99: told["p99_ms"], STALLED: 100 * stalled}


def measure(cluster: brokers.Cluster, topic: str, options: argparse.Namespace, results: Results) -> None:
    records = options.mib * 1024
    seconds = max(records // options.rate + 1, 5)
    old = ("-b", cluster.address, "-t", topic, "--num-records", records)

    def read_device() -> None:
        for partition in cluster.nodes[0].directory.glob(f"{topic}-*"):
            machine.forget(partition)
        loads.perf("consumer", *old, "--throughput", options.rate)

    loads.perf("producer", *old, "--record-size", 1024)
    cluster.settle()
    # A host that stalls the machine for the device's work goes on with that for some seconds.
    time.sleep(5)
    results.add("alone", cluster.subject.name, new_records(cluster, seconds))
    for row, read in (("beside a reader from memory", lambda: loads.perf("consumer", *old)), (COLD, read_device)):
        with watch.repeated(read, 0):
            results.add(row, cluster.subject.name, new_records(cluster, seconds))


def main(argv: list[str]) -> int:
    parser = new_parser("cold", __doc__, subjects=("corelane",))
    parser.add_argument("--mib", type=brokers.positive, default=5120, help="of old records (default: %(default)s)")
    parser.add_argument("--rate", type=brokers.positive, default=300_000,
                        help="records a second from the device (default: %(default)s)")
    options = parser.parse_args(argv)
    results = Results.begin(options)
    brokers.pin_load()
    for subject in turns(brokers.subjects(options), options.rounds):
        with brokers.Cluster(subject) as cluster, loads.topic(cluster, 8) as topic:
            measure(cluster, topic, options, results)
    for name in results.subjects:
        if any(results.median(row, STALLED, name) > STALLED_MAX for row in ("alone", COLD)):
            results.failures.append(f"{name}: the machine stalled too much; a lower --rate may help")
        elif results.median(COLD, P99, name) > 2 * results.median("alone", P99, name):
            results.failures.append(f"{name}: the reader more than doubles the p99")
    return int(results.finish(options.results))
