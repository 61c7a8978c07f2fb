"""The pieces that the parts share: a cluster with a store, a topic whose records are remote, and its reader."""

import argparse
import itertools
import struct
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from brokers import Cluster, Subject
from cost.load import MIB, TIMEOUT_SECONDS, Load, expect, opened
from neighbours import tiering
from results import Results

from harness.session import Session

# The figure, the row that is measured, and the row that it is compared with.
Ratio = tuple[str, str, str]
Part = Callable[[Subject, argparse.Namespace, Results], list[Ratio]]

NAMES = (f"tiering{index}" for index in itertools.count())
SEGMENT_BYTES = 32 * MIB
PLAIN: dict[str, object] = {"segment.bytes": SEGMENT_BYTES}
TIERED = PLAIN | {"remote.storage.enable": "true", "local.retention.bytes": 1}
# Kafka has no limit by default.
UNPACED = {"remote.log.manager.copy.max.bytes.per.second": 1 << 40}
METADATA_PARTITIONS = "rlmm.config.remote.log.metadata.topic.num.partitions"
KAFKA_STORAGE_ERROR = 56


def with_store(subject: Subject, settings: Mapping[str, object], nodes: int = 1) -> Cluster:
    """The store is a directory, unless `settings` name a bucket."""
    cluster = Cluster(subject, nodes)
    own = tiering.settings(cluster) | {METADATA_PARTITIONS: 1, "remote.log.manager.task.interval.ms": 500}
    if "rsm.config.storage.s3.bucket.name" in settings:
        del own["rsm.config.storage.root"]
    store_of(cluster).mkdir(parents=True)
    cluster.settings = own | dict(settings) | cluster.settings
    return cluster


def store_of(cluster: Cluster) -> Path:
    return Path(tiering.store(cluster))


@contextmanager
def filled(cluster: Cluster, configs: Mapping[str, object], batches: int) -> Iterator[tuple[str, Load]]:
    """A topic with so many batches of 1 MB in ended segments."""
    topic = next(NAMES)
    with opened(cluster, topic, tiering.SHAPE, configs) as load:
        while load.steps <= batches + SEGMENT_BYTES // len(load.batches[0]):
            load.step()
        yield topic, load


def await_remote(cluster: Cluster, topic: str, batches: int) -> None:
    with Session(cluster.address, TIMEOUT_SECONDS) as session:
        tiering.await_offset(session, topic, tiering.LOCAL_START, batches * tiering.SHAPE.batch_records)


def fetch_batch(session: Session, topic: str, number: int) -> int:
    """The bytes of that batch; 0 if it is not downloaded yet, or the store fails."""
    offset = number * tiering.SHAPE.batch_records
    answer = session.fetch(topic, offset, max_wait_ms=500, min_bytes=1)
    if answer.error == KAFKA_STORAGE_ERROR or not (answer.error or answer.records):
        return 0
    expect("Fetch's error", answer.error, 0)
    base, length = struct.unpack_from(">qi", answer.records)
    expect("a batch's offset, and whether it is whole", (base, 12 + length <= len(answer.records)), (offset, True))
    return int(12 + length)


def read_batches(cluster: Cluster, topic: str, batches: int, bytes_a_second: float = float("inf")) -> int:
    """Reads one batch in each fetch, and returns their bytes. A reader that is late does not catch up."""
    delivered = 0
    with Session(cluster.address, TIMEOUT_SECONDS) as session:
        for number in range(batches):
            begun = time.monotonic()
            while not (size := fetch_batch(session, topic, number)):
                assert time.monotonic() < begun + TIMEOUT_SECONDS, f"batch {number} of {topic} is not delivered"
            delivered += size
            time.sleep(max(0, begun + size / bytes_a_second - time.monotonic()))
    return delivered
