"""The CPU time for a GiB that a reader with a fetch session takes, when it is behind in few or in many partitions."""

import time
from contextlib import ExitStack

import brokers
import loads
from results import Results, new_parser, spread, turns

from harness.connection import Connection
from harness.old_logs import replace_segments
from harness.sparse_logs import SparseSegment, write_checkpoints
from harness.topics import opened
from harness.waiting import until

CPU = "CPU for a GiB, s"
BATCHES = 1_000
SEGMENT = SparseSegment(range(BATCHES), int(time.time() * 1000), value_bytes=16_000)
BATCH_BYTES = SEGMENT.size_bytes // BATCHES
# The defaults of a follower.
PARTITION_BYTES = 1 << 20
RESPONSE_BYTES = 10 << 20
FEW = 100
MANY = 1_000
KAFKA_WARM_TURNS = 10


def fill(cluster: brokers.Cluster, topic: str) -> None:
    """Gives every partition a hard link to one closed segment."""
    [node] = cluster.nodes
    node.stop()
    partitions = [node.directory / f"{topic}-{index}" for index in range(MANY)]
    for partition in partitions:
        replace_segments(partition, {BATCHES: b""})
    SEGMENT.write(partitions[0])
    for partition in partitions[1:]:
        SEGMENT.link(partitions[0], partition)
    write_checkpoints(node.directory, {(topic, index): BATCHES for index in range(MANY)})
    node.spawn()
    node.wait_until_ready()
    until("the topic is served", lambda: opened(node, topic))


def read_gib(cluster: brokers.Cluster, topic: str, partitions: int) -> float:
    offsets = [0] * partitions
    changed = list(range(partitions))
    session = {"session_id": 0, "session_epoch": 0}
    before = cluster.cpu_seconds()
    with Connection(cluster.address) as connection:
        while (gib := sum(offsets) * BATCH_BYTES / (1 << 30)) < 1:
            wanted = [{"index": each, "fetch_offset": offsets[each], "max_bytes": PARTITION_BYTES} for each in changed]
            topics = [{"name": topic, "partitions": wanted}]
            answer = connection.call("Fetch", 11, max_bytes=RESPONSE_BYTES, topics=topics, **session)
            assert answer.error == 0 and answer.session_id != 0, answer.error
            session = {"session_id": answer.session_id, "session_epoch": session["session_epoch"] + 1}
            served = [each for each in answer.topics[0].partitions if len(each.records or b"") >= BATCH_BYTES]
            assert served and not any(each.error for each in answer.topics[0].partitions)
            for each in served:
                assert int.from_bytes(each.records[:8]) == offsets[each.index]
                offsets[each.index] += len(each.records) // BATCH_BYTES
            changed = [each.index for each in served]
    return float((cluster.cpu_seconds() - before) / gib)


def main(argv: list[str]) -> int:
    options = new_parser("catch-up", __doc__).parse_args(argv)
    results = Results.begin(options)
    brokers.pin_load()
    with ExitStack() as stack:
        clusters = [stack.enter_context(brokers.Cluster(each)) for each in brokers.subjects(options)]
        topics = {cluster: stack.enter_context(loads.topic(cluster, MANY)) for cluster in clusters}
        for cluster, topic in topics.items():
            fill(cluster, topic)
            with cluster.warming():
                for _ in range(KAFKA_WARM_TURNS if cluster.subject.is_kafka else 1):
                    read_gib(cluster, topic, MANY)
            cluster.settle()
        for cluster in turns(clusters, options.rounds):
            for partitions in (FEW, MANY):
                figures = {CPU: read_gib(cluster, topics[cluster], partitions)}
                results.add(f"{partitions:,} partitions", cluster.subject.name, figures)
    few, many = (row[CPU] for row in results.rounds.values())
    ratios = {name: [a / b for a, b in zip(many[name], few[name], strict=True)] for name in results.subjects}
    return int(results.finish(options.results, *(f"{name}, many to few: {spread(ratios[name])}" for name in ratios)))
