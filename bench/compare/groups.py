"""Many consumer groups: the time until all are stable, and its cost. The load is `corelane perf groups`.

The members join. One of each group leaves and comes back, and then all do so, one after another. At last all leave.
"""

import argparse
import re
import subprocess

import brokers
import loads
import process
from results import Figures, Results, new_parser, turns

from harness.topics import create_topic

HEARTBEATS = ("group.consumer.min.heartbeat.interval.ms", "group.consumer.heartbeat.interval.ms")
FIGURES = {
    "joining, s": r"joined in ([\d.]+) s",
    "one of each leaves and comes back, s": r"rolled in ([\d.]+) s",
    "all do so, one after another, s": r"restarted in ([\d.]+) s",
    "stable after the last is back, s": r"settled ([\d.]+) s",
    "leaving, s": r"left in ([\d.]+) s",
    "requests": r"(\d+) requests",
}


def measure(cluster: brokers.Cluster, options: argparse.Namespace) -> Figures:
    command = [loads.BINARY, "perf", "groups", "--bootstrap-server", cluster.address]
    if options.partitions:
        create_topic(cluster.nodes[0], "read", options.partitions)
    command.append("--topic=read" if options.partitions else f"--heartbeat-interval={options.heartbeat_ms}")
    with cluster.warming():
        subprocess.check_output([*command, "--groups=10", f"--members={min(options.members, 10)}", "--prefix=warm-"])
    cpu_before = cluster.cpu_seconds()
    memory_before = process.peak_memory_mb(cluster.pids[0])
    command += [f"--groups={options.groups}", f"--members={options.members}"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as load:
        assert load.stdout and "are stable" in load.stdout.readline(), "the groups did not become stable"
        memory = process.peak_memory_mb(cluster.pids[0])
        output = load.stdout.read()
    assert load.returncode == 0, output
    return {name: float(re.findall(pattern, output)[0]) for name, pattern in FIGURES.items()} | {
        "broker's CPU, s": cluster.cpu_seconds() - cpu_before,
        "peak memory when stable, MB": memory,
        "memory for a group, kB": (memory - memory_before) * 1000 / options.groups,
    }


def main(argv: list[str]) -> int:
    parser = new_parser("groups", __doc__)
    add = parser.add_argument
    add("--groups", type=brokers.positive, default=300, help="default: %(default)s")
    add("--members", type=brokers.positive, default=10, help="of each group (default: %(default)s)")
    add("--partitions", type=int, default=0, help="of a topic for the consumer protocol (default: classic protocol)")
    add("--heartbeat-ms", type=brokers.positive, default=500, help="default: %(default)s")
    options = parser.parse_args(argv)
    results = Results.begin(options)
    brokers.pin_load()
    for subject in turns(brokers.subjects(options), options.rounds):
        with brokers.Cluster(subject, settings=dict.fromkeys(HEARTBEATS, options.heartbeat_ms)) as cluster:
            results.add(f"{options.groups} groups of {options.members}", subject.name, measure(cluster, options))
    return int(results.finish(options.results))
