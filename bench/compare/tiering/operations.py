"""The time of a throttled move of replicas, and of a start."""

import argparse
import copy
import time
from contextlib import ExitStack

from balance import run
from brokers import Cluster, Member, Subject
from cost.load import MIB, expect
from loads import acknowledges
from results import Figures, Results, turns

from harness.batch import Batch
from harness.broker import READY_SECONDS_MAX
from harness.session import Session
from harness.topics import create_topic
from tiered.logs import Log
from tiered.records import COPY_FINISHED, segment_records

from .part import PLAIN, TIERED, UNPACED, Ratio, await_remote, filled, with_store

MOVED_BATCHES = 512
# A twentieth of the log stays local.
TAIL = {"segment.bytes": 4 * MIB, "local.retention.bytes": 24 * MIB}
THROTTLE = "25MiB"
MOVE = "throttled move, s"
SEGMENTS = {"100,000 remote segments": 100_000, "no remote segments": 0}
START = "start to the first acknowledgement, ms"


def throttled_move(subject: Subject, options: argparse.Namespace, results: Results) -> list[Ratio]:
    sides = {"5 % local": TIERED | TAIL, "all local": PLAIN | {"segment.bytes": TAIL["segment.bytes"]}}
    with with_store(subject, UNPACED, nodes=3) as cluster:
        for name in turns(list(sides), options.rounds):
            results.add(name, subject.name, move(cluster, sides[name]))
            cluster.await_deletions()
    measured, reference = sides
    return [(MOVE, measured, reference)]


def move(cluster: Cluster, configs: dict[str, object]) -> Figures:
    """Two nodes have the partition, and the third takes the second's replica."""
    pair = copy.copy(cluster)
    pair.nodes = cluster.nodes[:2]

    def stored(node: Member) -> int:
        return sum(file.stat().st_size for file in node.directory.glob(f"{topic}-0/*.log"))

    with filled(pair, configs, MOVED_BATCHES) as (topic, _):
        if "remote.storage.enable" in configs:
            await_remote(cluster, topic, MOVED_BATCHES)
        cluster.settle()
        local = stored(cluster.nodes[0])
        seconds = run(cluster, "cluster", "move", "--topic", topic, "--from", 2, "--throttle", THROTTLE)
        return {MOVE: seconds, "local, MiB": local / MIB, "stored by the new node, MiB": stored(cluster.nodes[2]) / MIB}


def start(subject: Subject, options: argparse.Namespace, results: Results) -> list[Ratio]:
    with ExitStack() as stack:
        clusters = {name: stack.enter_context(with_store(subject, {})) for name in SEGMENTS}
        for name, cluster in clusters.items():
            list_segments(cluster, SEGMENTS[name])
            cluster.nodes[0].stop()
        for name in turns(list(clusters), options.rounds):
            node = clusters[name].nodes[0]
            begun = time.monotonic()
            node.spawn()
            while not acknowledges(node.address, "live"):
                assert node.is_alive() and time.monotonic() < begun + READY_SECONDS_MAX, node.output_tail()
                time.sleep(0.001)
            results.add(name, subject.name, {START: (time.monotonic() - begun) * 1000})
            node.stop()
    measured, reference = SEGMENTS
    return [(START, measured, reference)]


def list_segments(cluster: Cluster, count: int) -> None:
    """The segments are only records of the metadata topic."""
    node = cluster.nodes[0]
    live = Log.create(node, "live")
    live.fill(2)
    live.await_tiered()
    filler = create_topic(node, "filler")
    with Session(node.address) as session:
        for base in range(0, count, 1000):
            starts = range(base, base + 1000)
            records = [it for offset in starts for it in segment_records("filler", filler, offset, COPY_FINISHED)]
            expect("Produce's error", session.produce("__remote_log_metadata", Batch(records)).error, 0)
