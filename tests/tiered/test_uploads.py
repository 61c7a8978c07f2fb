"""Uploads and the local retention go on under load, near the floor, and beside requests that fail."""

import threading
import time
from collections import Counter
from pathlib import Path

import pytest

from harness.batch import small
from harness.object_stores import S3Mock
from harness.s3_mock import error
from harness.session import Session
from harness.waiting import until
from tiered.logs import (
    LAST_COPIED,
    LOCAL_START,
    LOG_END,
    LOG_START,
    QUICK_TIERING,
    SEGMENT_BYTES,
    SEGMENT_RECORDS,
    Log,
    tiered_settings,
    value_at,
)

MIB = 1 << 20
INTERVAL = "remote.log.manager.task.interval.ms"


@pytest.fixture
def mock():
    with S3Mock() as mock:
        yield mock


@pytest.fixture
def broker(brokers, mock):
    return brokers.create("corelane-2", **QUICK_TIERING | mock.settings()).start()


@pytest.mark.parametrize(
    ("intervals", "kept_segments", "segments_per_second", "seconds_max"),
    [
        pytest.param(QUICK_TIERING | {INTERVAL: 500}, 60, 3, 60, id="quick"),
        pytest.param({}, 200, 1, 150, id="default", marks=pytest.mark.full_only),
    ],
)
def test_a_busy_topic_at_its_retention_uploads(
    brokers, mock, intervals, kept_segments, segments_per_second, seconds_max
):
    """Each round expires the segment whose upload it begins."""
    mock.delay_seconds = 0.005
    settings = intervals | mock.settings() | {"remote.log.storage.system.enable": "true"}
    broker = brokers.create("corelane-2", **settings).start()
    sizes = {"retention_bytes": kept_segments * SEGMENT_BYTES, "local_retention_bytes": None}
    log = Log.create(broker, "t", remote_storage_enable=None, **sizes)
    log.fill(kept_segments + 20)
    log.alter(remote_storage_enable="true", local_retention_bytes=SEGMENT_BYTES)
    began = time.monotonic()
    loaded_segments = 0

    def is_mostly_remote():
        nonlocal loaded_segments
        due = int((time.monotonic() - began) * segments_per_second) + 1 - loaded_segments
        log.fill(due)
        loaded_segments += due
        return len(log.local_bases()) < kept_segments / 2

    until("most segments are only remote", is_mostly_remote, seconds_max)
    assert 0 < log.offset(LOG_START) < log.offset(LOCAL_START)
    assert "has failed" not in broker.log_path.read_text()
    end = log.offset(LOG_END)
    start = end - (kept_segments - 1) * SEGMENT_RECORDS
    assert log.read(start, end) == [value_at(offset) for offset in range(start, end)]


@pytest.mark.parametrize("refused", ["indexes", "rsm-manifest"])
@pytest.mark.default_cases(refused=["rsm-manifest"])
def test_a_new_attempt_sends_no_object_that_has_arrived(broker, mock, refused):
    puts = Counter()

    def refuse_thrice(request, body, answer):
        suffix = request.rpartition(".")[2]
        puts[suffix] += request.startswith("PUT")
        is_refused = request.startswith("PUT") and suffix == refused and puts[suffix] <= 3
        return error(403, "AccessDenied") if is_refused else answer(body)

    mock.proxy = refuse_thrice
    log = Log.create(broker, "t")
    end = log.fill(2)
    log.await_tiered()
    expected = {"log": 1, "indexes": 1, "rsm-manifest": 1} | {refused: 4}
    assert {suffix: puts[suffix] for suffix in expected} == expected
    log.check(0, end)


def test_hanging_deletions_delay_neither_uploads_nor_the_local_retention(broker, mock):
    held = threading.Event()
    released = threading.Event()

    def hold_deletions(request, body, answer):
        if request.startswith("DELETE"):
            held.set()
            released.wait()
        return answer(body)

    log = Log.create(broker, "t", retention_bytes=4 * SEGMENT_BYTES)
    log.fill(4)
    log.await_tiered()
    mock.proxy = hold_deletions
    try:
        log.fill(3)
        until("a deletion hangs", held.is_set)
        end = log.fill(2)
        # A request gives up only after twice this time.
        until("one segment is local", lambda: log.offset(LOCAL_START) == end - SEGMENT_RECORDS, 10)
    finally:
        released.set()


def test_an_object_that_cannot_be_read_keeps_no_earlier_segment_and_no_other_partition(broker, mock):
    log = Log.create(broker, "t", 2, local_retention_bytes=None)
    for partition in (0, 1):
        log.at(partition).await_offset(LAST_COPIED, log.at(partition).fill(4) - SEGMENT_RECORDS - 1)
    denied = f"/0/{2 * SEGMENT_RECORDS:020}-"
    mock.proxy = lambda request, body, answer: error(403, "AccessDenied") if denied in request else answer(body)
    log.alter(local_retention_bytes=1)
    log.at(1).await_tiered()
    assert log.await_offset(LOCAL_START, 2 * SEGMENT_RECORDS) == 2 * SEGMENT_RECORDS


def test_a_disk_near_its_floor_rolls_and_uploads_the_active_segments(brokers, store, small_disk):
    disk = small_disk(64 * MIB)
    broker = brokers.create("corelane-2", **tiered_settings(store), **{"corelane.log.dir.min.free.bytes": 8 * MIB})
    broker.directory = disk.mount_point / "data"
    broker.log_path = disk.mount_point.with_name("output")
    broker.before = disk.inside
    log = Log.create(broker.start(), "t", 4, internal_segment_bytes=None, local_retention_bytes=MIB)
    value = bytes(500_000)
    batch = small(value).encode()
    with Session(broker.address) as session:
        for number in range(160):
            until("a record is taken", lambda it=number % 4: session.produce("t", batch, partition=it).error == 0)
    assert log.offset(LOCAL_START) > 0
    assert log.read(0, 40) == [value] * 40


@pytest.mark.full_only
def test_a_quiet_partition_does_not_make_a_segment_of_each_record(tiered_broker, store):
    quiet = Log.create(tiered_broker, "t", 2, local_retention_ms=1)
    clock = quiet.at(1)
    with Session(tiered_broker.address) as session:

        def write(log, offset):
            assert session.produce("t", small(value_at(offset)), partition=log.partition).base_offset == offset

        for offset in range(32):
            write(quiet, offset)
            quiet.await_offset(LOCAL_START, offset + 1)
        for number in range(3):
            write(quiet, 32 + number)
            write(clock, number)
            clock.await_offset(LOCAL_START, number + 1)
    assert quiet.remote_bases(store) == list(range(32))
    end = quiet.fill(1)
    quiet.await_offset(LOCAL_START, 35)
    quiet.check(0, end)


@pytest.mark.full_only
def test_an_upload_costs_the_same_among_thousands_of_local_segments(brokers, store):
    broker = brokers.create("corelane-1", **tiered_settings(store) | {INTERVAL: 2_000}).start()

    def user_ticks():
        return int(Path(f"/proc/{broker.process.pid}/stat").read_text().rpartition(")")[2].split()[11])

    def ticks_per_upload(segments):
        log = Log.create(broker, f"t{segments}", remote_storage_enable=None, local_retention_bytes=None)
        last = log.fill(segments) - SEGMENT_RECORDS - 1
        before = user_ticks()
        log.alter(remote_storage_enable="true")
        until("all are uploaded", lambda: log.offset(LAST_COPIED) >= last, 600)
        return (user_ticks() - before) / segments

    among_few = ticks_per_upload(100)
    assert ticks_per_upload(2_000) < 2 * among_few
