"""A compressed batch whose records do not fit its header is refused. Stored, it would hide or block later records."""

import gzip
from concurrent.futures import ThreadPoolExecutor

import lz4.frame
import pytest
import snappy
import zstandard

from harness.batch import HEADER, Batch, small, with_crc
from harness.errors import INVALID_RECORD
from harness.session import Session
from harness.topics import create_topic
from protocol.test_data_path_bounds import peak_bytes

CODECS = {
    "gzip": (1, gzip.compress),
    "snappy": (2, snappy.compress),
    "lz4": (3, lambda plain: lz4.frame.compress(plain, block_linked=False)),
    "zstd": (4, zstandard.compress),
}
# A shard validates the first size itself, and leaves the second to a helper thread.
each_size = pytest.mark.parametrize("size", [10, 300_000])


def with_payload(batch: Batch, codec_id: int, compress) -> bytes:
    plain = batch.encode()
    data = bytearray(plain[: HEADER.size] + compress(plain[HEADER.size :]))
    data[22] |= codec_id
    data[8:12] = (len(data) - 12).to_bytes(4, "big")
    return with_crc(bytes(data))


@each_size
@pytest.mark.parametrize("codec", CODECS)
def test_only_a_payload_that_fits_its_header_is_stored(session, broker, made, codec, size):
    codec_id, compress = CODECS[codec]
    values = [bytes(size), b"second"]
    faulty = {
        "a large delta": with_payload(small(*values, offset_deltas=[0, 1_000]), codec_id, compress),
        "the same delta": with_payload(small(*values, offset_deltas=[0, 0]), codec_id, compress),
        "a record more": with_payload(small(*values, count=1, last_offset_delta=0), codec_id, compress),
        "a record less": with_payload(small(*values, count=3, last_offset_delta=2), codec_id, compress),
        "a cut stream": with_payload(small(*values), codec_id, lambda plain: compress(plain)[:-4]),
    }
    for name, batch in faulty.items():
        error = session.produce(made, batch).error
        assert error != 0 if broker.is_reference else error == INVALID_RECORD, name

    good = with_payload(small(*values), codec_id, compress)
    assert session.produce(made, good).base_offset == 0
    assert session.fetch(made, 0).records[16:] == good[16:]


def test_linked_blocks_of_lz4_are_refused(session, made):
    """Java's consumer cannot read them."""
    linked = with_payload(small(bytes(300_000)), 3, lambda plain: lz4.frame.compress(plain, block_linked=True))
    assert session.produce(made, linked).error != 0
    assert session.end_offset(made) == 0


def framed_snappy(plain: bytes) -> bytes:
    block = snappy.compress(plain)
    return b"\x82SNAPPY\0" + (1).to_bytes(4, "big") * 2 + len(block).to_bytes(4, "big") + block


@each_size
@pytest.mark.parametrize(("codec_id", "compress"), [(1, gzip.compress), (2, framed_snappy)], ids=["gzip", "snappy"])
def test_a_payload_of_two_streams_is_refused(session, broker, made, codec_id, compress, size):
    """Kafka stores it, and librdkafka then skips records or stops."""
    batch = small(bytes(size), b"second")
    assert session.produce(made, with_payload(batch, codec_id, compress)).error == 0
    for at in (0, 10):
        split = with_payload(batch, codec_id, lambda plain, at=at: compress(plain[:at]) + compress(plain[at:]))
        assert session.produce(made, split).error == (0 if broker.is_reference else INVALID_RECORD), at


@each_size
@pytest.mark.parametrize("codec", CODECS)
def test_a_fresh_record_is_found_although_the_header_names_an_earlier_time(session, made, codec, size):
    batch = Batch([(b"k", bytes(size), 0), (b"k", b"later", 5_000)])
    batch.max_timestamp = batch.base_timestamp
    assert session.produce(made, with_payload(batch, *CODECS[codec])).error == 0
    found = session.list_offset(made, batch.base_timestamp + 1)
    assert (found.error, found.offset, found.timestamp) == (0, 1, batch.base_timestamp + 5_000)


def test_wide_windows_of_zstd_are_not_in_memory_together(brokers):
    window_bytes, count = 128 * 2**20, 16
    parameters = zstandard.ZstdCompressionParameters(window_log=27, compression_level=1)
    compress = zstandard.ZstdCompressor(compression_params=parameters).compress
    batch = with_payload(small(*[bytes(2**20)] * 160), 4, compress)
    broker = brokers.create("corelane-2").start()
    create_topic(broker, "wide", count)
    before = peak_bytes(broker)

    def produce(partition):
        with Session(broker.address) as session:
            return session.produce("wide", batch, partition=partition).error

    with ThreadPoolExecutor(count) as pool:
        assert list(pool.map(produce, range(count))) == [0] * count
    assert window_bytes / 2 < peak_bytes(broker) - before < window_bytes * 1.75
