"""A tiered topic on a single node, from its first upload to its deletion."""

import subprocess
import time
from pathlib import Path

import pytest

from harness.session import Session
from harness.waiting import until, until_equal
from tiered.logs import (
    BROKER_RESOURCE,
    LAST_COPIED,
    LOCAL_START,
    LOG_START,
    SEGMENT_BYTES,
    SEGMENT_RECORDS,
    TOPIC_RESOURCE,
    Log,
    alter,
)

OFFSET_OUT_OF_RANGE = 1
INVALID_CONFIG = 40
HOUR_MS = 3_600_000


def hours_ago(hours: int) -> int:
    return int(time.time() * 1000) - hours * HOUR_MS


def bases(first_segment: int, end_segment: int) -> list[int]:
    return [segment * SEGMENT_RECORDS for segment in range(first_segment, end_segment)]


def let_rounds_pass(broker, topic: str) -> None:
    """Returns when another topic has had its uploads and both retentions."""
    witness = Log.create(broker, f"{topic}-witness")
    witness.fill(3)
    witness.await_tiered()
    witness.alter(retention_bytes=1)
    witness.await_offset(LOG_START, SEGMENT_RECORDS)


def test_closed_segments_are_uploaded_unchanged_and_stay_local_by_default(shared_broker, shared_store, topic):
    log = Log.create(shared_broker, topic, local_retention_bytes=None)
    log.fill(4)
    assert log.await_offset(LAST_COPIED, 3 * SEGMENT_RECORDS - 1) == 3 * SEGMENT_RECORDS - 1
    let_rounds_pass(shared_broker, topic)
    assert (log.remote_bases(shared_store), log.local_bases()) == (bases(0, 3), bases(0, 4))
    for copy in log.objects(shared_store, "*.log"):
        assert copy.read_bytes() == (shared_broker.directory / f"{topic}-0" / f"{copy.name[:20]}.log").read_bytes()


def test_local_and_total_retention_by_size(shared_broker, shared_store, topic):
    log = Log.create(shared_broker, topic, local_retention_bytes=2 * SEGMENT_BYTES)
    end = log.fill(8)
    # Retention keeps at least its bytes, and a segment is not quite full.
    until_equal(log.local_bases, bases(5, 8))
    log.check(0, end)
    log.alter(retention_bytes=4 * SEGMENT_BYTES)
    until_equal(lambda: log.remote_bases(shared_store), bases(3, 7))
    until_equal(lambda: len(log.objects(shared_store)), 3 * 4)
    log.check(3 * SEGMENT_RECORDS, end)
    with Session(shared_broker.address) as session:
        assert session.fetch(topic, 3 * SEGMENT_RECORDS - 1).error == OFFSET_OUT_OF_RANGE


def test_local_and_total_retention_by_time(shared_broker, shared_store, topic):
    log = Log.create(shared_broker, topic, local_retention_bytes=None)
    log.fill(2, base_timestamp=hours_ago(5))
    log.fill(2, base_timestamp=hours_ago(2))
    end = log.fill(2)
    log.alter(local_retention_ms=HOUR_MS)
    until_equal(log.local_bases, bases(4, 6))
    log.check(0, end)
    log.alter(retention_ms=3 * HOUR_MS)
    until_equal(lambda: log.remote_bases(shared_store), bases(2, 5))
    log.check(2 * SEGMENT_RECORDS, end)


def test_an_expired_active_segment_is_uploaded_too(shared_broker, topic):
    log = Log.create(shared_broker, topic, local_retention_bytes=None, local_retention_ms=HOUR_MS)
    end = log.fill(1, base_timestamp=hours_ago(2))
    log.await_offset(LOCAL_START, end)
    log.check(0, end)


def test_deleted_records_leave_the_store(shared_broker, shared_store, topic):
    log = Log.create(shared_broker, topic)
    end = log.fill(5)
    log.await_tiered()
    start = 2 * SEGMENT_RECORDS + 7
    with Session(shared_broker.address) as session:
        asked = [{"name": topic, "partitions": [{"index": 0, "offset": start}]}]
        answer = session.call("DeleteRecords", 2, topics=asked, timeout_ms=60_000).topics[0].partitions[0]
        assert (answer.error, answer.low_watermark) == (0, start)
        assert session.fetch(topic, start - 1).error == OFFSET_OUT_OF_RANGE
    until_equal(lambda: log.remote_bases(shared_store), bases(2, 4))
    log.check(start, end)


def test_an_old_topic_becomes_tiered(shared_broker, topic):
    log = Log.create(shared_broker, topic, remote_storage_enable=None)
    end = log.fill(6)
    let_rounds_pass(shared_broker, topic)
    assert log.local_bases() == bases(0, 6), "local retention means nothing to a topic that is not tiered"
    log.alter(remote_storage_enable="true")
    log.await_tiered()
    log.check(0, end)


def test_uploads_stop_and_go_on(shared_broker, shared_store, topic):
    log = Log.create(shared_broker, topic)
    log.fill(3)
    log.await_tiered()
    refused = alter(shared_broker, TOPIC_RESOURCE, topic, {"remote.log.copy.disable": "true"})
    assert refused.error == INVALID_CONFIG and "local.retention.bytes" in refused.error_message
    log.alter(remote_log_copy_disable="true", local_retention_bytes=None)
    end = log.fill(3)
    let_rounds_pass(shared_broker, topic)
    assert (log.remote_bases(shared_store), log.local_bases()) == (bases(0, 2), bases(2, 6))
    log.check(0, end)
    log.alter(remote_log_copy_disable="false", local_retention_bytes=1)
    log.await_tiered()
    log.check(0, end)


def test_turning_tiering_off_deletes_the_remote_records(shared_broker, shared_store, topic):
    log = Log.create(shared_broker, topic)
    end = log.fill(4)
    local_start = log.await_tiered()
    for value in ("false", None):
        refused = alter(shared_broker, TOPIC_RESOURCE, topic, {"remote.storage.enable": value})
        assert refused.error == INVALID_CONFIG and "remote.log.delete.on.disable=true" in refused.error_message
    log.alter(remote_storage_enable="false", remote_log_delete_on_disable="true")
    until_equal(lambda: log.objects(shared_store), [])
    log.check(local_start, end)
    log.alter(remote_storage_enable="true")
    end = log.fill(2)
    log.await_tiered()
    log.check(local_start, end)


def test_the_next_process_deletes_the_remote_records_of_a_topic_that_is_no_longer_tiered(tiered_broker, store):
    log = Log.create(tiered_broker, "t")
    end = log.fill(4)
    local_start = log.await_tiered()
    # The files go after the local start has risen, and a kill would keep them.
    until_equal(log.local_bases, [local_start])
    away = store.rename(store.with_name("away"))
    log.alter(remote_storage_enable="false", remote_log_delete_on_disable=" true")
    tiered_broker.kill()
    away.rename(store)
    assert log.objects(store)
    tiered_broker.start()
    until_equal(lambda: log.objects(store), [])
    log.check(local_start, end)


def test_a_compacting_default_deletes_no_remote_record(tiered_broker, store):
    log = Log.create(tiered_broker, "t")
    end = log.fill(3)
    log.await_tiered()
    assert alter(tiered_broker, BROKER_RESOURCE, "", {"log.cleanup.policy": "compact"}).error == 0
    witness = Log.create(tiered_broker, "witness", cleanup_policy="delete")
    witness.fill(3)
    witness.await_tiered()
    assert alter(tiered_broker, BROKER_RESOURCE, "", {"log.cleanup.policy": None}).error == 0
    log.check(0, end)


def test_a_deleted_topic_leaves_the_store(shared_broker, shared_store, topic):
    log = Log.create(shared_broker, topic)
    log.fill(3)
    log.await_tiered()
    assert log.objects(shared_store)
    command = [shared_broker.binary, "topics", "delete", topic, "-b", shared_broker.address]
    subprocess.run(command, check=True, timeout=60)
    again = Log.create(shared_broker, topic)
    again.check(0, 0)
    until_equal(lambda: log.objects(shared_store), [])


@pytest.mark.parametrize("ending", ["stop", "kill"])
@pytest.mark.default_cases(ending=["kill"])
def test_remote_records_outlive_the_process(tiered_broker, ending, full):
    log = Log.create(tiered_broker, "t", partitions=2)
    logs = [log, log.at(1)]
    for _ in range(3 if full else 1):
        for each in logs:
            each.fill(3)
            each.await_tiered()
        # These are being uploaded at the end.
        ends = [each.fill(5) for each in logs]
        getattr(tiered_broker, ending)()
        tiered_broker.start()
        for each, end in zip(logs, ends, strict=True):
            each.check(0, end)
            each.await_tiered()
            each.check(0, end)


@pytest.mark.full_only
def test_local_retention_of_all_topics_changes_at_run_time(tiered_broker):
    log = Log.create(tiered_broker, "t", local_retention_bytes=None)
    end = log.fill(3)
    assert alter(tiered_broker, BROKER_RESOURCE, "", {"log.local.retention.bytes": 1}).error == 0
    log.await_tiered()
    log.check(0, end)


def test_nothing_starts_with_tiering_off(brokers, shared_broker, store):
    def store_threads(broker) -> list[str]:
        names = [file.read_text() for file in Path(f"/proc/{broker.process.pid}/task").glob("*/comm")]
        return [name for name in names if "store" in name]

    until("the thread of the store is found", lambda: store_threads(shared_broker))
    plain = brokers.create("corelane-2", **{"rsm.config.storage.root": store}).start()
    Log.create(plain, "t", remote_storage_enable=None).fill(2)
    with Session(plain.address) as session:
        assert [topic.name for topic in session.call("Metadata", 12, topics=None).topics] == ["t"]
    assert (store_threads(plain), list(store.iterdir())) == ([], [])
    assert "rsm.config.storage.root has no effect: tiered storage is off" in plain.log_path.read_text()
