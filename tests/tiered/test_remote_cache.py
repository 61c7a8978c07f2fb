"""Downloads delay no other partition, waste little, and stay within their memory and their quota."""

import contextlib
import random
import threading
import time

import pytest

from harness.batch import decode_all, small
from harness.broker import free_port
from harness.fetch_session import FetchSession
from harness.monitoring import scraped
from harness.object_stores import S3Mock
from harness.session import Session, until_ready
from harness.waiting import until
from tiered.logs import (
    BROKER_RESOURCE,
    LOCAL_START,
    QUICK_TIERING,
    SEGMENT_BYTES,
    SEGMENT_RECORDS,
    Log,
    alter,
    tiered_settings,
    value_at,
)

REQUEST_TIMED_OUT = 7
KAFKA_STORAGE_ERROR = 56
KIB = 1024
MIB = 1024 * KIB
ADMIN = "corelane.admin.address"
CACHE = "corelane.remote.cache.bytes"
QUOTA = "remote.log.manager.fetch.max.bytes.per.second"
# Far longer than the harness waits for a response.
ENDLESS = {"max_wait_ms": 600_000, "min_bytes": 1}


@pytest.fixture(scope="module")
def module_bucket():
    with S3Mock() as mock:
        yield mock


@pytest.fixture
def bucket(module_bucket):
    yield module_bucket
    module_bucket.heal()


@pytest.fixture(scope="module")
def node(module_brokers, module_bucket):
    settings = QUICK_TIERING | module_bucket.settings() | {ADMIN: f"127.0.0.1:{free_port()}"}
    return module_brokers.create("corelane-2", **settings).start()


def cold_log(broker, topic, partitions=1):
    log = Log.create(broker, topic, partitions)
    log.fill(4)
    log.await_tiered()
    return log


def fill_cold(log, partitions, value_bytes, segment_bytes):
    """Gives each partition a batch of each size, and moves them all to the store."""
    with Session(log.broker.address, timeout_seconds=120) as session:
        # The last one does not fit into the segment before it.
        for size in [*value_bytes, segment_bytes - 100]:
            records = small(bytes(size)).encode()
            written = [{"index": index, "records": records} for index in range(partitions)]
            topics = [{"name": log.topic, "partitions": written}]
            answer = session.call("Produce", 9, acks=-1, timeout_ms=120_000, topics=topics)
            assert not any(partition.error for partition in answer.topics[0].partitions)
    for cold in map(log.at, range(partitions)):
        # The uploads of all partitions may come first.
        until("the batches are remote", lambda it=cold: it.offset(LOCAL_START) == len(value_bytes), 60 + 2 * partitions)


def replay(log, partitions, value_bytes):
    """Reads those batches of all partitions in one session, and returns their bytes."""
    positions = dict.fromkeys(range(partitions), 0)
    changed = dict(positions)
    finished = []
    delivered_bytes = 0
    with Session(log.broker.address, timeout_seconds=60) as connection:
        session = FetchSession(connection, log.topic)
        while positions:
            answers = session.partitions(changed, finished, **ENDLESS)
            changed = {}
            finished = []
            for index, answer in answers.items():
                assert answer.error == 0, answer
                delivered_bytes += len(answer.records)
                for batch in decode_all(answer.records):
                    assert batch.base_offset == positions[index]
                    assert len(batch.values[0]) == value_bytes[batch.base_offset]
                    positions[index] += 1
                    changed[index] = positions[index]
                if positions[index] == len(value_bytes):
                    finished.append(index)
                    del positions[index], changed[index]
    return delivered_bytes


def test_a_hanging_store_delays_no_hot_partition_of_the_same_fetch(node, bucket, topic):
    cold_log(node, topic, partitions=2)
    bucket.hang()
    with Session(node.address) as producer, Session(node.address) as connection:
        session = FetchSession(connection, topic)
        for offset in range(20):
            assert producer.produce(topic, small(b"hot"), partition=1).error == 0
            answers = session.partitions({0: 0, 1: offset}, **ENDLESS)
            assert [batch.base_offset for batch in decode_all(answers[1].records)] == [offset]
            assert not any(answer.error for answer in answers.values())
            assert 0 not in answers or not answers[0].records
        assert producer.list_offset(topic, 0, version=10, timeout_ms=100).error == REQUEST_TIMED_OUT
        bucket.heal()
        assert decode_all(session.partitions({1: 20}, **ENDLESS)[0].records)[0].values[0] == value_at(0)


@pytest.mark.full_only
def test_a_failing_store_gives_a_retriable_error(node, bucket, topic):
    log = cold_log(node, topic)
    bucket.fail("GET")
    with Session(node.address) as consumer, Session(node.address) as searcher:
        topics = [{"name": topic, "partitions": [{"index": 0, "timestamp": 0}]}]
        search = searcher.send("ListOffsets", 7, topics=topics)
        assert consumer.fetch(topic, 0, **ENDLESS).error == KAFKA_STORAGE_ERROR
        assert searcher.receive("ListOffsets", 7, search).topics[0].partitions[0].error == KAFKA_STORAGE_ERROR
    bucket.heal()
    log.check(0, 4 * SEGMENT_RECORDS)


def test_a_replay_downloads_little_more_than_it_delivers(node, bucket, topic):
    segment_bytes = 8 * MIB
    log = Log.create(node, topic, internal_segment_bytes=segment_bytes, max_message_bytes=segment_bytes)
    # Some batches are larger than any range.
    value_bytes = [5 * MIB, *[100_000] * 100, 5 * MIB, 10, 10]
    fill_cold(log, 1, value_bytes, segment_bytes)
    before = bucket.bytes_sent
    delivered_bytes = replay(log, 1, value_bytes)
    assert delivered_bytes <= bucket.bytes_sent - before <= 1.1 * delivered_bytes


def test_large_ranges_of_a_directory_come_back_as_they_were_sent(brokers, tmp_path, topic):
    segment_bytes = 24 * MIB
    source = random.Random(1)
    values = [source.randbytes(source.choice([10, 5_000, 70_000, 900_000]) + offset) for offset in range(80)]
    store = tmp_path / "store"
    store.mkdir()
    broker = brokers.create("corelane-2", **tiered_settings(store)).start()
    log = Log.create(broker, topic, internal_segment_bytes=segment_bytes, max_message_bytes=segment_bytes)
    with Session(broker.address, timeout_seconds=120) as session:
        for value in [*values, bytes(segment_bytes - 100)]:
            assert session.produce(topic, small(value)).error == 0
    log.await_offset(LOCAL_START, len(values))
    for start in (37, 0):
        is_same = log.read(start, len(values)) == values[start:]
        assert is_same, f"from offset {start}"
    broker.stop()


def test_readers_that_have_ended_leave_the_cache_to_a_replay(brokers):
    segment_bytes = 8 * MIB
    value_bytes = [500_000] * 16
    with S3Mock() as bucket:
        broker = brokers.create("corelane-1", **QUICK_TIERING | bucket.settings() | {CACHE: 16 * MIB}).start()
        large = Log.create(broker, "large", internal_segment_bytes=segment_bytes, max_message_bytes=segment_bytes)
        wide = Log.create(broker, "wide", 40)
        fill_cold(large, 1, value_bytes, segment_bytes)
        fill_cold(wide, 40, [100], SEGMENT_BYTES)
        replay(wide, 40, [100])
        before = bucket.requests["GET"]
        replay(large, 1, value_bytes)
        assert bucket.requests["GET"] - before <= 12
        broker.stop()


def test_small_segments_are_opened_side_by_side(node, bucket, topic):
    log = Log.create(node, topic)
    end = log.fill(12)
    log.await_tiered()
    # Neither manifest is answered before the other is asked for.
    names = [f"/{number * SEGMENT_RECORDS:020}-" for number in (7, 8)]
    together = threading.Barrier(len(names), timeout=10)

    def gather(request, body, answer):
        if request.endswith("manifest") and any(name in request for name in names):
            with contextlib.suppress(threading.BrokenBarrierError):
                together.wait()
        return answer(body)

    passing = bucket.proxy
    bucket.proxy = gather
    try:
        log.check(0, end)
    finally:
        bucket.proxy = passing
    assert not together.broken


@pytest.mark.full_only
def test_a_seek_in_a_large_index_downloads_a_small_part(node, bucket, topic):
    segment_bytes = 2 * MIB
    count = 20_000
    sizes = {"internal_segment_bytes": segment_bytes, "max_message_bytes": segment_bytes, "index_interval_bytes": 1}
    log = Log.create(node, topic, **sizes)
    base_ms = int(time.time() * 1000) - count
    with Session(node.address) as session:
        for first in range(0, count, 500):
            sent = [session.send_produce(topic, small(b"", base_timestamp=base_ms + first + it)) for it in range(500)]
            assert not any(session.receive("Produce", 9, it).topics[0].partitions[0].error for it in sent)
        assert session.produce(topic, small(bytes(segment_bytes - 100))).error == 0
        log.await_offset(LOCAL_START, count)
        for offset in (count - 1, 16_384, 12_000, 8_192, 8_191, 1):
            before = bucket.bytes_sent
            assert session.list_offset(topic, base_ms + offset).offset == offset
            [batch] = decode_all(session.fetch(topic, offset, partition_max_bytes=1, **ENDLESS).records)
            assert batch.base_offset == offset
            assert bucket.bytes_sent - before < 1.5 * MIB


def test_the_quota_withholds_records_without_an_error(node, bucket, topic):
    log = cold_log(node, topic)
    assert alter(node, BROKER_RESOURCE, "", {QUOTA: 1}).error == 0
    try:
        with Session(node.address) as session:
            # The first download uses up the quota of hours.
            assert session.fetch(topic, 0, **ENDLESS).records
            answer = session.fetch(topic, SEGMENT_RECORDS)
            assert (answer.error, answer.records, answer.high_watermark) == (0, b"", 4 * SEGMENT_RECORDS)
            assert session.list_offset(topic, 0).offset == 0
    finally:
        assert alter(node, BROKER_RESOURCE, "", {QUOTA: None}).error == 0
    log.check(0, 4 * SEGMENT_RECORDS)


@pytest.mark.full_only
def test_the_lag_of_a_remote_record_needs_no_download(node, bucket, topic):
    log = Log.create(node, topic)
    log.fill(3, base_timestamp=int(time.time() * 1000) - 3_600_000)
    log.await_tiered()
    commit = {"group_id": topic, "topics": [{"name": topic, "partitions": [{"index": 0, "offset": 1}]}]}
    with Session(node.address) as session:
        until_ready(lambda: session.call("FindCoordinator", 4, key_type=0, keys=[topic]).coordinators[0])
        assert until_ready(lambda: session.call("OffsetCommit", 8, **commit).topics[0].partitions[0]).error == 0

    def samples(name):
        found = scraped(int(node.settings[ADMIN].split(":")[1]))
        return [value for series, value in found.items() if name in series and f'topic="{topic}"' in series]

    assert until("the lag has an age", lambda: samples("lag_seconds"))[0] >= 3_600
    assert not any(samples("remotefetch"))
    log.read(0, 1)
    until("a fetch is counted", lambda: any(samples("remotefetch")))


@pytest.mark.parametrize(
    ("partitions", "cache_bytes"), [(20, MIB), pytest.param(200, 4 * MIB, marks=pytest.mark.full_only)]
)
def test_cold_partitions_take_turns_in_a_small_cache(brokers, topic, partitions, cache_bytes):
    segment_bytes = 128 * KIB
    value_bytes = [20_000, 100_000, 1_000]
    with S3Mock() as bucket:
        broker = brokers.create("corelane-2", **QUICK_TIERING | bucket.settings() | {CACHE: cache_bytes}).start()
        log = Log.create(broker, topic, partitions, internal_segment_bytes=segment_bytes)
        fill_cold(log, partitions, value_bytes, segment_bytes)
        before = bucket.bytes_sent
        # A consumer asks once and then pauses. Its downloads must give way.
        with Session(broker.address) as paused:
            FetchSession(paused, topic).partitions(dict.fromkeys(range(partitions), 1))
            until("the downloads begin", lambda: bucket.bytes_sent - before > cache_bytes / 4)
            assert replay(log, partitions, value_bytes) > partitions * sum(value_bytes)
        broker.stop()
