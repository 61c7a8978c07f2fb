"""Does a response of an ordered group have exactly the acquired records? aiokafka writes and reads the batches."""

import random
import time

import pytest
from aiokafka.record.default_records import DefaultRecordBatchBuilder
from aiokafka.record.memory_records import MemoryRecords

from harness import errors
from harness.batch import HEADER
from harness.compressed import compressed
from harness.connection import FOR_EVER_MS
from harness.share_queue import COMPACTED, PATIENT_QUEUES, Queue, keyed
from harness.share_session import ACCEPT, acquired, all_as, offsets, rows
from harness.waiting import until

ASKS_KAFKA = False
BROKER_SETTINGS = PATIENT_QUEUES | {"message.max.bytes": 8 << 20}
CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
CODEC_BITS = 7
MIB = 1 << 20


@pytest.fixture
def queue(queue):
    queue.configure(order="key", order_takeover_ms=0)
    return queue


def built(codec, records, producer=(-1, -1, -1)):
    builder = DefaultRecordBatchBuilder(2, CODECS.index(codec), False, *producer, 1 << 30)
    for offset, (key, value) in enumerate(records):
        headers = [("number", b"%d" % offset), ("null", None)][: offset % 3]
        builder.append(offset, int(time.time() * 1000) - offset % 7 * 1000, key, value, headers)
    batch = bytes(builder.build())
    assert HEADER.unpack_from(batch)[5] == CODECS.index(codec)
    return batch


def decoded(data):
    """The timestamp, key, value and headers of each offset."""
    batches, records = MemoryRecords(bytes(data)), {}
    while (batch := batches.next_batch()) is not None:
        assert batch.validate_crc()
        records |= {it.offset: (it.timestamp, it.key, it.value, it.headers) for it in batch}
    return records


def sent(answer):
    [row] = rows(answer)
    return row.records


def kept_fields(batch):
    """The header without its length, checksum, codec and count."""
    base_offset, _, leader_epoch, magic, _, attributes, *rest, _ = HEADER.unpack_from(batch)
    return base_offset, leader_epoch, magic, attributes & ~CODEC_BITS, rest


def assert_slim(answers, stored):
    for answer in answers:
        assert decoded(sent(answer)) == {offset: stored[offset] for offset in offsets(acquired(answer))}


@pytest.mark.parametrize("timestamps", ["CreateTime", "LogAppendTime"])
@pytest.mark.parametrize("codec", CODECS)
@pytest.mark.one_of("timestamps")
def test_a_slim_batch_keeps_the_header_and_the_acquired_records(broker, topic, codec, timestamps):
    chance = random.Random(1)
    keys, values = [None, b"", b"long" * 100, *[b"%d" % it for it in range(20)]], [None, b"", b"job", b"job" * 1000]
    records = [(chance.choice(keys), chance.choice(values)) for _ in range(200)]
    with Queue(broker, topic, start=3, message_timestamp_type=timestamps) as queue:
        queue.configure(order="key")
        queue.append(keyed("a"), built(codec, records, (*queue.admin.producer_id(), 0)))
        source, answers = queue.admin.fetch(topic, 1).records, queue.member().work(198)
        assert_slim(answers, decoded(source))
        for answer in answers:
            assert kept_fields(sent(answer)) == kept_fields(source)
            assert HEADER.unpack_from(sent(answer))[5] & CODEC_BITS == 0
        assert queue.states[0].start() == 201


def test_a_response_spans_batches_and_respects_max_bytes(queue):
    for codec in CODECS:
        queue.append(built(codec, [(f"{codec}{it % 2}".encode(), bytes(900)) for it in range(20)]))
    answers = queue.member().work(100, max_bytes=5000)
    assert_slim(answers, decoded(queue.admin.fetch(queue.name, 0).records))
    assert 3000 < max(len(sent(answer)) for answer in answers) <= 5000


def test_the_first_record_is_sent_whatever_max_bytes_is(queue):
    queue.append(keyed("aab"))
    assert queue.member().finished(3, max_bytes=1) == [0, 1, 2]


def test_a_wholly_acquired_batch_is_sent_as_it_is_stored(queue):
    queue.append(built("zstd", [(b"a", bytes(100_000))]))
    assert sent(queue.member().poll()) == queue.admin.fetch(queue.name, 0).records


@pytest.mark.parametrize(("codec", "size"), [("none", MIB - 50), ("none", 2 * MIB), ("zstd", 40 * MIB)])
def test_a_large_record_goes_with_its_batch_and_holds_its_key(queue, codec, size):
    queue.append(built(codec, [(b"a", bytes(size)), (b"a", b"second"), (b"b", b"other")]))
    member = queue.member()
    answer = member.poll()
    assert (acquired(answer), sent(answer)) == ([(0, 0, 1)], queue.admin.fetch(queue.name, 0).records)
    assert list(decoded(sent(member.poll()))) == [2]
    assert member.acknowledge((0, 0, ACCEPT)) == 0
    assert list(decoded(sent(member.poll()))) == [1]


@pytest.mark.parametrize("codec", CODECS)
@pytest.mark.one_of("codec")
def test_the_last_byte_of_a_long_key_counts(queue, codec):
    queue.append(built(codec, [(bytes(300_000) + last, b"job") for last in (b"a", b"a", b"b")]))
    member = queue.member()
    answers = [member.poll(), member.poll()]
    assert [acquired(answer) for answer in answers] == [[(0, 0, 1)], [(2, 2, 1)]]
    assert_slim(answers, decoded(queue.admin.fetch(queue.name, 0).records))


def test_records_that_the_cache_has_dropped_are_read_again(queue):
    """60 MB wait behind three keys, in batches that are too large for one read."""

    def value(offset):
        return b"%4d" % offset * 50_000

    for first in range(0, 300, 60):
        queue.append(built("zstd", [(b"%d" % (it % 3), value(it)) for it in range(first, first + 60)]))
    queue.append(keyed(["last"]))
    member = queue.member()
    assert list(member.hold(4)) == [0, 1, 2, 300]
    assert member.acknowledge((0, 2, ACCEPT), (300, 300, ACCEPT)) == 0
    answers = member.work(297)
    assert [offset for answer in answers for offset in offsets(acquired(answer))] == list(range(3, 300))
    for answer in answers:
        values = {offset: record[2] for offset, record in decoded(sent(answer)).items()}
        assert values == {offset: value(offset) for offset in offsets(acquired(answer))}


def test_a_batch_with_more_records_than_the_window_is_delivered(queue):
    queue.append(compressed(keyed(range(25_000))))
    assert queue.member().finished(25_000) == list(range(25_000))


def test_offsets_that_compaction_has_removed_are_not_acquired(broker, topic):
    with Queue(broker, topic, **COMPACTED) as queue:
        queue.configure(order="key")
        queue.append(compressed(keyed("abc")))
        queue.compact_away("b")
        answers = queue.member().work(2, max_records=1)
        assert [acquired(answer) for answer in answers] == [[(0, 0, 1)], [(2, 2, 1)]]
        assert_slim(answers, decoded(queue.admin.fetch(topic, 0).records))


def test_a_damaged_batch_stops_the_partition_until_it_is_passed(queue):
    queue.append(keyed("ab"), keyed("c", b"intact"), keyed("c", bytes(10_000)), keyed("d"), keyed("e"))
    queue.broker.stop()
    [segment] = (queue.broker.directory / f"{queue.name}-0").glob("*.log")
    segment.write_bytes(segment.read_bytes().replace(b"intact", b"broken"))
    queue.broker.start()
    member, done = queue.member(), []

    def failure():
        answer = member.fetch(max_wait_ms=FOR_EVER_MS)
        assert member.acknowledge(*all_as(ACCEPT, acquired(answer))) == 0
        done.extend(offsets(acquired(answer)))
        return next((row for row in rows(answer) if row.error and len(done) >= 2), None)

    row = until("the records before the damage are done, and a fetch fails", failure)
    assert (done, row.error) == ([0, 1], errors.KAFKA_STORAGE_ERROR)
    assert "from offset 2" in row.error_message
    assert queue.states[0].initialize(3, state_epoch=5) == 0
    assert queue.member("next").finished(3) == [3, 4, 5]
