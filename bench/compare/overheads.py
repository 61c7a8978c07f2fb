"""The costs of many shards: idle timers, wake-ups of owners, connections between brokers, and checkpoints."""

import json
import os
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path

from process import cpu_seconds
from results import Figures, Results, new_parser

from harness.batch import small
from harness.broker import Corelane, free_port
from harness.cluster import Cluster
from harness.links import NoLinks
from harness.nodes import CorelaneBroker
from harness.paths import WORK
from harness.session import Session
from harness.toolbox import Toolbox
from harness.waiting import until

IDLE = "idle, cores"
IDLE_SECONDS = 0.5
RECORDS, RECORD_BYTES = 131_072, 1024
GIB = RECORDS * RECORD_BYTES / (1 << 30)
CLUSTER_SHARDS = 64
MANY_PARTITIONS = 3000

# Shards, partitions, the producer's batch.size, and the broker's settings.
LOADS: list[tuple[int, int, int, dict[str, object]]] = [
    (1, 1, 16384, {}),
    (1, 64, 16384, {}),
    (32, 64, 16384, {}),
    (64, 64, 16384, {}),
    (128, 64, 16384, {}),
    (2, 2, 16384, {}),
    (128, 2, 16384, {}),
    (64, 64, 16384, {"corelane.spin.us": 50}),
    (64, 64, 16384, {"corelane.io.engine": "epoll"}),
    (64, 64, 16384, {"corelane.core.direct.listeners": "PLAINTEXT"}),
    (1, 64, 262144, {}),
    (64, 64, 262144, {}),
]


def idle_cores(pid: int) -> float:
    before = cpu_seconds(pid)
    begun = time.monotonic()
    time.sleep(IDLE_SECONDS)
    return float(cpu_seconds(pid) - before) / (time.monotonic() - begun)


def corelane(broker: Corelane, *arguments: object) -> str:
    command = [Corelane.binary, *arguments, "-b", broker.address]
    return subprocess.check_output(list(map(str, command)), text=True, timeout=90)


def load_cost(broker: Corelane, idle: float, *arguments: object) -> float:
    """CPU seconds for each GiB, less what the broker uses in that time without a load."""
    assert broker.process
    before = cpu_seconds(broker.process.pid)
    begun = time.monotonic()
    output = corelane(broker, "perf", *arguments, "--num-records", RECORDS, "--json")
    used = cpu_seconds(broker.process.pid) - before - idle * (time.monotonic() - begun)
    assert json.loads(output.splitlines()[-1])["records"] == RECORDS, output
    return float(used / GIB)


def one_round(broker: Corelane, topic: str, partitions: int, batch_bytes: int) -> Figures:
    corelane(broker, "topics", "create", topic, "--partitions", partitions)
    os.sync()
    assert broker.process
    idle = idle_cores(broker.process.pid)
    shape = ("--record-size", RECORD_BYTES, "--command-property", f"batch.size={batch_bytes}", "linger.ms=5")
    producing = load_cost(broker, idle, "producer", "--topic", topic, *shape)
    os.sync()
    reading = load_cost(broker, idle, "consumer", "--topic", topic, "--check-values", 0)
    corelane(broker, "topics", "delete", topic)
    return {IDLE: idle, "producing, s/GiB": producing, "reading, s/GiB": reading}


def single_broker(directory: Path, results: Results, rounds: int) -> None:
    for number, (shards, partitions, batch_bytes, settings) in enumerate(LOADS):
        broker = Corelane(directory / f"single-{number}", shards)
        # A core-direct listener takes a port for each shard.
        broker.port = free_port(following=shards - 1)
        broker.settings |= {"log.segment.delete.delay.ms": 0, "group.initial.rebalance.delay.ms": 0} | settings
        row = f"shards={shards}, partitions={partitions}, batch.size={batch_bytes}"
        row += "".join(f", {name}={value}" for name, value in settings.items())
        with ExitStack() as running:
            broker.start()
            running.callback(broker.stop)
            for each in range(rounds):
                results.add(row, "corelane", one_round(broker, f"round-{each}", partitions, batch_bytes))


def sockets(pid: int) -> int:
    return sum(os.readlink(each).startswith("socket:") for each in Path(f"/proc/{pid}/fd").iterdir())


def create_topic(cluster: Cluster, name: str, replicas: list[list[int]]) -> None:
    assignments = [{"index": index, "broker_ids": each} for index, each in enumerate(replicas)]
    created = cluster.change("CreateTopics", 7, topics=[{"name": name, "assignments": assignments}]).topics[0]
    assert created.error == 0, created
    cluster.await_leader(name, replicas[0][0])
    os.sync()


def checkpoint_ms(session: Session) -> float:
    """DeleteRecords is answered when the checkpoints of all partitions are on the device."""
    offset = session.produce("one", small(b"x")).base_offset + 1
    begun = time.monotonic()
    deleted = session.call("DeleteRecords", 2, topics=[{"name": "one", "partitions": [{"index": 0, "offset": offset}]}])
    assert deleted.topics[0].partitions[0].low_watermark == offset, deleted
    return (time.monotonic() - begun) * 1000


@contextmanager
def three_brokers(directory: Path) -> Iterator[Cluster]:
    toolbox = Toolbox()
    cluster = Cluster(directory, ["corelane"] * 3, toolbox, links=NoLinks)
    try:
        # A broker that creates thousands of logs on a shared core must not be fenced.
        for node in (cluster.controller, *cluster.brokers.values()):
            node.settings |= {"broker.session.timeout.ms": 60_000, "broker.heartbeat.interval.ms": 2000}
            if isinstance(node, CorelaneBroker):
                node.start_options = ["--shards", str(CLUSTER_SHARDS)]
        yield cluster.start()
    finally:
        cluster.end()
        toolbox.close()


def in_a_cluster(cluster: Cluster, results: Results, rounds: int) -> None:
    def report(state: str, figure: str, measure: Callable[[], float]) -> None:
        for _ in range(rounds):
            results.add(f"one of three brokers with {CLUSTER_SHARDS} shards, {state}", "corelane", {figure: measure()})

    broker = cluster.brokers[1]
    assert broker.process
    pid = broker.process.pid
    report("without topics", IDLE, partial(idle_cores, pid))
    spread = [[1 + (index + step) % 3 for step in range(3)] for index in range(3 * CLUSTER_SHARDS)]
    create_topic(cluster, "spread", spread)
    until("each shard follows both other brokers", lambda: sockets(pid) >= 4 * CLUSTER_SHARDS)
    state = f"{len(spread)} partitions of three replicas"
    report(state, "sockets", partial(sockets, pid))
    report(state, IDLE, partial(idle_cores, pid))
    cluster.create_topic("one", [1])
    session = Session(broker.address)
    with session:
        report(state, "checkpoint, ms", partial(checkpoint_ms, session))
        create_topic(cluster, "many", [[1]] * MANY_PARTITIONS)
        until("all logs are there", lambda: len(list(broker.directory.glob("many-*"))) == MANY_PARTITIONS)
        os.sync()
        state = f"{MANY_PARTITIONS} more partitions"
        report(state, "checkpoint, ms", partial(checkpoint_ms, session))
        report(state, IDLE, partial(idle_cores, pid))


def main(argv: list[str]) -> int:
    options = new_parser("overheads", __doc__, subjects=()).parse_args(argv)
    results = Results.begin(options, "corelane")
    with tempfile.TemporaryDirectory(dir=WORK) as directory:
        single_broker(Path(directory), results, options.rounds)
        with three_brokers(Path(directory) / "cluster") as cluster:
            in_a_cluster(cluster, results, options.rounds)
    return int(results.finish(options.results))
