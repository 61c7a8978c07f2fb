"""The shapes of requests, and their batches."""

import gzip
import random
import struct
from dataclasses import dataclass, replace
from functools import cache

import cramjam
import lz4.frame
import zstandard

from harness.batch import HEADER, Batch

GZIP, SNAPPY, LZ4, ZSTD = range(1, 5)
CODECS = {"gzip": GZIP, "snappy": SNAPPY, "lz4": LZ4, "zstd": ZSTD}


@dataclass(frozen=True)
class Shape:
    """A step sends one batch to each partition."""

    partitions: int
    batch_records: int
    record_bytes: int = 1024
    codec: int = 0
    readers: int = 1
    nodes: int = 1
    # In place of the subject's number.
    shards: int | None = None
    has_request_per_batch: bool = False
    has_sessions: bool = False
    has_tls: bool = False
    is_strict: bool = False


KEYS = Shape(partitions=100, batch_records=1)
MEDIUM = Shape(partitions=8, batch_records=15)
LARGE = Shape(partitions=1, batch_records=950)
SHAPES = {
    "keys": KEYS,
    "keys-100B": replace(KEYS, record_bytes=100),
    "keys-5-readers": replace(KEYS, readers=5),
    "keys-session": replace(KEYS, has_sessions=True),
    "keys-separate": replace(KEYS, has_request_per_batch=True),
    "keys-lz4": replace(KEYS, batch_records=2, codec=LZ4),
    "keys-zstd": replace(KEYS, batch_records=2, codec=ZSTD),
    "keys-tls": replace(KEYS, has_tls=True),
    "1-partition": replace(KEYS, partitions=1),
    "16KiB": MEDIUM,
    "16KiB-lz4": replace(MEDIUM, batch_records=40, codec=LZ4),
    "16KiB-zstd": replace(MEDIUM, batch_records=40, codec=ZSTD),
    "1MB-zstd": replace(LARGE, codec=ZSTD),
    "16KiB-tls": replace(MEDIUM, has_tls=True),
    "1MB": LARGE,
    "1MB-tls": replace(LARGE, has_tls=True),
    "keys-16-shards": replace(KEYS, shards=16),
    "keys-separate-16-shards": replace(KEYS, has_request_per_batch=True, shards=16),
    "keys-3-replicas": replace(KEYS, nodes=3),
    "16KiB-3-replicas": replace(MEDIUM, nodes=3),
}
# The plain twin of each strict shape.
TWINS = {
    f"{name}-strict": name for name in ("keys", "1-partition", "16KiB", "1MB", "keys-16-shards", "keys-3-replicas")
}
SHAPES |= {strict: replace(SHAPES[plain], is_strict=True) for strict, plain in TWINS.items()}


@cache
def template(shape: Shape, partition: int) -> bytes:
    """A batch that still needs its producer, sequence and CRC. Each partition has other records."""
    source = random.Random(partition)
    records = [(source.randbytes(8), text(source, shape.record_bytes)) for _ in range(shape.batch_records)]
    plain = Batch(records, attributes=shape.codec).encode()
    body = plain[HEADER.size :]
    if shape.codec == GZIP:
        body = gzip.compress(body)
    elif shape.codec == SNAPPY:
        body = bytes(cramjam.snappy.compress_raw(body))
    elif shape.codec == LZ4:
        # Kafka refuses linked blocks.
        body = lz4.frame.compress(body, block_linked=False, store_size=False)
    elif shape.codec == ZSTD:
        body = zstandard.compress(body)
    after_length = plain[12 : HEADER.size] + body
    return struct.pack(">qi", 0, len(after_length)) + after_length


def text(source: random.Random, length: int) -> bytes:
    events = b""
    while len(events) < length:
        events += b'{"order":%d,"state":"paid","cents":%d}\n' % (source.getrandbits(28), source.getrandbits(16))
    return events[:length]
