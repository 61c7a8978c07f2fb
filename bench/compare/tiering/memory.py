"""The memory that a broker adds while one consumer replays 200 cold partitions."""

import argparse
import struct
import time
from pathlib import Path

import process
from brokers import Cluster, Subject
from cost.load import MIB, TIMEOUT_SECONDS, await_leader, created, expect
from cost.shapes import Shape
from results import Results

from harness.session import Session
from tiered.logs import Log

from .part import TIERED, UNPACED, Ratio, with_store

TOPIC = "cold"
SHAPE = Shape(partitions=200, batch_records=60, readers=0, has_request_per_batch=True)
# A partition has two remote segments of 4 MiB, with 66 batches each.
SEGMENT_BYTES = 4 * MIB
BATCHES = 128
CACHE_MIB = 128
MEMORY = "memory, MiB"
ADDED = "added by 200 cold partitions"
CACHE = "the remote cache's size"


def of_cold_partitions(subject: Subject, options: argparse.Namespace, results: Results) -> list[Ratio]:
    with with_store(subject, UNPACED) as cluster:
        with created(cluster, TOPIC, SHAPE, TIERED | {"segment.bytes": SEGMENT_BYTES}) as load:
            while load.steps < BATCHES + 8:
                load.step()
        for index in range(SHAPE.partitions):
            Log(cluster.nodes[0], TOPIC, index).await_offset(-4, BATCHES * SHAPE.batch_records)
        for _ in range(options.rounds):
            cluster.nodes[0].stop()
            cluster.nodes[0].start()
            await_leader(cluster, [TOPIC], SHAPE.partitions)
            cluster.settle()
            status = Path(f"/proc/{cluster.pids[0]}/status")
            before = process.status(status, "VmRSS")
            begun = time.monotonic()
            rate = replay(cluster) / MIB / (time.monotonic() - begun)
            added = (process.status(status, "VmHWM") - before) / 1024
            results.add(ADDED, subject.name, {MEMORY: added, "replay, MiB/s": rate})
            results.add(CACHE, subject.name, {MEMORY: CACHE_MIB})
    return [(MEMORY, ADDED, CACHE)]


def replay(cluster: Cluster) -> int:
    """With the limits of Java's consumer, which also moves a partition to the end once it has had records."""
    offsets = dict.fromkeys(range(SHAPE.partitions), 0)
    delivered = 0
    with Session(cluster.address, TIMEOUT_SECONDS) as session:
        give_up = time.monotonic() + 5 * TIMEOUT_SECONDS
        while offsets:
            assert time.monotonic() < give_up, f"{len(offsets)} partitions are not read"
            asked = [{"index": index, "fetch_offset": offset, "max_bytes": MIB} for index, offset in offsets.items()]
            limits = {"max_wait_ms": 500, "min_bytes": 1, "max_bytes": 50 * MIB}
            answer = session.call("Fetch", 12, topics=[{"name": TOPIC, "partitions": asked}], **limits)
            for part in answer.topics[0].partitions:
                expect("Fetch's error", part.error, 0)
                if part.records:
                    offset = after_batches(part.records, offsets.pop(part.index))
                    delivered += len(part.records)
                    if offset < BATCHES * SHAPE.batch_records:
                        offsets[part.index] = offset
    return delivered


def after_batches(records: bytes, offset: int) -> int:
    """The offset behind the whole batches, which must begin at `offset`."""
    position = 0
    while position + 12 <= len(records):
        base, length = struct.unpack_from(">qi", records, position)
        expect("a batch's offset", base, offset)
        position += 12 + length
        offset += SHAPE.batch_records if position <= len(records) else 0
    return offset
