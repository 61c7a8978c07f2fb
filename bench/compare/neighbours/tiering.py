"""Neighbours that use tiered storage. The store is a directory, which all nodes share."""

import itertools
import os
import struct
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

import machine
from brokers import Cluster
from cost.load import MIB, TIMEOUT_SECONDS, expect, opened
from cost.shapes import LARGE

from harness.session import Session
from harness.waiting import NotYet, until

from .records import Step

SHAPE = replace(LARGE, readers=0)
STEP_BYTES = SHAPE.batch_records * SHAPE.record_bytes
SEGMENT_BATCHES = 8
TOPIC = {"remote.storage.enable": "true", "segment.bytes": SEGMENT_BATCHES * MIB, "local.retention.bytes": 1}
# The producer waits beyond this lag, so that slow uploads show in its pace.
LAG_BATCHES_MAX = 4 * SEGMENT_BATCHES
# Twice the default cache of remote records, so that each pass downloads them again.
REPLAYED_BATCHES = 256
UPLOADED_BYTES_MAX = 256 * MIB
# The timestamps of ListOffsets.
LOCAL_START = -4
LAST_COPIED = -5


def store(cluster: Cluster) -> Path:
    """One level deeper than a data directory, because a turn waits until those have no folder of its topics."""
    return Path(cluster.directory) / "remote" / "store"


def settings(cluster: Cluster) -> dict[str, object]:
    return {
        "remote.log.storage.system.enable": "true",
        "rsm.config.storage.root": store(cluster),
        "rlmm.config.remote.log.metadata.topic.replication.factor": len(cluster.nodes),
        "rlmm.config.remote.log.metadata.topic.min.isr": min(len(cluster.nodes), 2),
        # The defaults would leave most turns without an upload.
        "remote.log.manager.task.interval.ms": 100,
        "log.retention.check.interval.ms": 1000,
        "log.initial.task.delay.ms": 0,
    }


def await_offset(session: Session, topic: str, timestamp: int, at_least: int) -> None:
    def has_risen() -> bool:
        answer = session.list_offset(topic, timestamp, version=9)
        if answer.error or answer.offset < at_least:
            raise NotYet(answer)
        return True

    until(f"offset {timestamp} of {topic} reaches {at_least}", has_risen)


def copied_offset_due(steps: int) -> int | None:
    """The offset that must be uploaded after so many steps. Only the end of a segment has one."""
    if steps % SEGMENT_BATCHES or steps <= LAG_BATCHES_MAX:
        return None
    return int((steps - LAG_BATCHES_MAX) * SHAPE.batch_records - 1)


@contextmanager
def uploads(cluster: Cluster, topic: str) -> Iterator[Step]:
    def step() -> None:
        load.step()
        if (offset := copied_offset_due(load.steps)) is not None:
            await_offset(session, topic, LAST_COPIED, offset)

    configs = TOPIC | {"retention.bytes": UPLOADED_BYTES_MAX}
    with opened(cluster, topic, SHAPE, configs) as load, Session(cluster.address, TIMEOUT_SECONDS) as session:
        # The first upload waits for the topic that lists the segments.
        for _ in range(SEGMENT_BATCHES + 1):
            load.step()
        await_offset(session, topic, LAST_COPIED, 0)
        yield step


@contextmanager
def replay(cluster: Cluster, topic: str) -> Iterator[Step]:
    end = REPLAYED_BATCHES * SHAPE.batch_records
    offsets = itertools.cycle(range(0, end, SHAPE.batch_records))

    def fetch(offset: int) -> bytes:
        answer = session.fetch(topic, offset, max_wait_ms=500, min_bytes=1)
        expect("Fetch's error", answer.error, 0)
        return bytes(answer.records)

    def step() -> None:
        offset = next(offsets)
        if offset == 0:
            machine.forget(store(cluster))
        records = until(f"offset {offset} is downloaded", lambda: fetch(offset))
        batch_bytes = len(load.batches[0])
        expect("a batch's offset and length", struct.unpack_from(">qi", records), (offset, batch_bytes - 12))
        expect("whether the batch is whole", len(records) >= batch_bytes, True)

    with opened(cluster, topic, SHAPE, TOPIC) as load, Session(cluster.address, TIMEOUT_SECONDS) as session:
        while load.steps <= REPLAYED_BATCHES:
            load.step()
        await_offset(session, topic, LOCAL_START, end)
        os.sync()
        yield step
