"""Timestamps of compressed batches whose header does not name the largest one, as several producers send them.

Sarama before 1.45.1 leaves the field at −1, kafka-go's `Conn` names the time of the last record, and kafkajs the largest
one that the application set. Kafka takes it from the records, so that lookups by time find each of them.
"""

import time

import pytest

from harness.batch import Batch, decode_all
from harness.compressed import compressed
from harness.errors import INVALID_TIMESTAMP
from harness.records import Record
from harness.topics import create_topic

# The version in which kafka-go's `Conn` sends its batches.
PRODUCE_VERSION = 7
# Seconds after the base timestamp. The largest is neither the first nor the last.
SECONDS = (0, 1, 5, 2)


def batch_at(start_ms: int, max_timestamp: int | None, seconds=SECONDS) -> Batch:
    records = [(b"k", b"v", second * 1_000) for second in seconds]
    return Batch(records, base_timestamp=start_ms, max_timestamp=max_timestamp)


@pytest.fixture
def start_ms() -> int:
    return int(time.time() * 1000) - 3_000_000


@pytest.mark.parametrize("shape", [Batch.encode, compressed], ids=["plain", "compressed"])
@pytest.mark.parametrize("claimed", [None, "-1", "0", "below the base", "that of the last"])
def test_each_record_is_found_by_its_time(session, made, start_ms, shape, claimed):
    def claim(at_ms):
        return {None: None, "-1": -1, "0": 0, "below the base": at_ms - 1, "that of the last": at_ms + 2_000}[claimed]

    for batch_start_ms in (start_ms, start_ms + 10_000):
        batch = shape(batch_at(batch_start_ms, claim(batch_start_ms)))
        assert session.produce(made, batch, version=PRODUCE_VERSION).error == 0

    def search(seconds):
        found = session.list_offset(made, start_ms + int(seconds * 1000))
        assert found.error == 0
        return found.offset, found.timestamp - start_ms if found.offset >= 0 else found.timestamp

    assert [search(seconds) for seconds in (0, 0.5, 1, 2, 5, 5.001, 10, 11, 14, 15, 15.001)] == [
        (0, 0), (1, 1_000), (1, 1_000), (2, 5_000), (2, 5_000), (4, 10_000), (4, 10_000), (5, 11_000),
        (6, 15_000), (6, 15_000), (-1, -1),
    ]
    largest = session.list_offset(made, -3)
    assert (largest.error, largest.offset, largest.timestamp) == (0, 6, start_ms + 15_000)
    stored = decode_all(session.fetch(made, 0).records)
    assert [(batch.base_timestamp, batch.max_timestamp) for batch in stored] == [
        (start_ms, start_ms + 5_000), (start_ms + 10_000, start_ms + 15_000),
    ]


@pytest.mark.parametrize("idempotent", [False, True], ids=["plain", "idempotent"])
def test_the_present_is_found_where_kafkajs_leaves_it_out(session, broker, made, clients, start_ms, idempotent):
    """A record without a time of the application's gets the present, but the header names the largest of the others."""
    before_ms = int(time.time() * 1000)
    records = [Record(0, at_ms, b"k", b"v") for at_ms in (start_ms, None, start_ms + 1_000)]
    clients["kafkajs"].produce(broker.address, made, records, codec="gzip", idempotent=idempotent)
    found = session.list_offset(made, start_ms + 1_001)
    assert (found.error, found.offset) == (0, 1)
    assert before_ms <= found.timestamp <= int(time.time() * 1000)


def test_the_append_time_replaces_whatever_the_header_says(session, broker, topic, start_ms):
    create_topic(broker, topic, message_timestamp_type="LogAppendTime")
    before_ms = int(time.time() * 1000)
    assert session.produce(topic, compressed(batch_at(start_ms, -1))).error == 0
    (stored,) = decode_all(session.fetch(topic, 0).records)
    assert (stored.base_timestamp, stored.attributes) == (start_ms, 0b1001)
    assert before_ms <= stored.max_timestamp <= int(time.time() * 1000)
    found = session.list_offset(topic, start_ms + 1_000)
    assert (found.error, found.offset, found.timestamp) == (0, 0, stored.max_timestamp)


def test_a_record_out_of_range_is_named_though_the_header_hides_it(session, made, start_ms):
    """The topic takes an hour ahead of the broker's clock."""
    refused = session.produce(made, compressed(batch_at(start_ms, -1, (0, 1, 100_000, 2))))
    assert refused.error == INVALID_TIMESTAMP
    assert [fault.batch_index for fault in refused.record_errors] == [2]
    assert session.end_offset(made) == 0


def test_records_without_a_time_stay_so(session, made):
    assert session.produce(made, compressed(Batch([(b"k", b"v")] * 2, base_timestamp=-1, max_timestamp=-1))).error == 0
    (stored,) = decode_all(session.fetch(made, 0).records)
    assert (stored.base_timestamp, stored.max_timestamp) == (-1, -1)
    found = session.list_offset(made, 0)
    assert (found.error, found.offset, found.timestamp) == (0, -1, -1)
