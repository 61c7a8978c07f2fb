"""A log that comes from Apache Kafka may hold messages of formats 0 and 1. They are recovered, served and cleaned."""

import os
import subprocess
import time

import pytest

from harness.batch import Batch
from harness.broker import Corelane
from harness.message_set import Message, decode, encode
from harness.old_logs import MESSAGES, RUN_MESSAGES, old_messages, old_segment, replace_segments
from harness.session import Session, begin_coordinating, until_ready
from harness.topics import create_topic, opened
from harness.waiting import until

# The tests start brokers too often for Kafka. In `cluster/test_recovery.py` its follower copies the same messages.
ASKS_KAFKA = False
pytestmark = pytest.mark.in_turn

EARLIEST, MAX_TIMESTAMP = -2, -3
HOUR_MS = 3_600_000
FIRST_MS = int(time.time() * 1000) - HOUR_MS
OLD = old_messages(FIRST_MS)
QUICK = {"log.retention.check.interval.ms": 100, "log.initial.task.delay.ms": 0, "log.cleaner.backoff.ms": 100}


def stopped_with(brokers, broker_kind, segments, **configs):
    broker = brokers.create(broker_kind, **QUICK).start()
    create_topic(broker, "t", **configs)
    broker.stop()
    replace_segments(broker.directory / "t-0", segments)
    return broker


def start(broker):
    broker.start()
    until("the partition is open", lambda: opened(broker, "t"))


def read(client, broker, offset=0):
    return [(record.offset, record.key, record.value) for record in client.consume(broker.address, "t", 0, offset)]


def expected(messages):
    return [(message.offset, message.key, message.value) for message in messages]


@pytest.mark.parametrize("is_ended", [False, True])
def test_no_start_cuts_them(brokers, broker_kind, clients, is_ended):
    stored = old_segment(OLD)
    broker = stopped_with(brokers, broker_kind, {0: stored, MESSAGES: b""} if is_ended else {0: stored})
    new = []
    for ending in ["kill", "loss of power", "stop", "kill"]:
        start(broker)
        with Session(broker.address) as session:
            assert session.produce("t", Batch([(b"new", ending.encode())])).base_offset == MESSAGES + len(new)
        new.append((MESSAGES + len(new), b"new", ending.encode()))
        broker.stop() if ending == "stop" else broker.kill()
        if ending == "loss of power":
            (broker.directory / ".corelane_run").unlink(missing_ok=True)
    start(broker)
    assert read(clients["confluent-kafka"], broker) == expected(OLD) + new
    assert (broker.directory / "t-0" / f"{0:020}.log").read_bytes().startswith(stored)


def test_they_are_found_by_offset_and_by_time(brokers, broker_kind, clients):
    half = MESSAGES // 2 + RUN_MESSAGES
    broker = stopped_with(brokers, broker_kind, {0: old_segment(OLD[:half]), half: old_segment(OLD[half:])})
    start(broker)
    within_a_wrapper = RUN_MESSAGES + 2
    assert read(clients["confluent-kafka"], broker, within_a_wrapper) == expected(OLD[within_a_wrapper:])
    with Session(broker.address) as session:
        for message in OLD[::7]:
            # A wrapper has the offset of its last message.
            first = int.from_bytes(session.fetch("t", message.offset, partition_max_bytes=1).records[:8])
            assert message.offset <= first < message.offset + 5
            if message.magic == 1:
                found = session.list_offset("t", message.timestamp)
                assert (found.error, found.offset, found.timestamp) == (0, message.offset, message.timestamp)
        assert session.list_offset("t", 0).offset == MESSAGES // 2
        assert session.list_offset("t", FIRST_MS + MESSAGES).offset == -1
        assert session.list_offset("t", MAX_TIMESTAMP).timestamp == OLD[-1].timestamp
        # A client that knows only format 0 gets a wrapper of format 1 in its own format.
        wrapped = OLD[4 * RUN_MESSAGES : 4 * RUN_MESSAGES + 5]
        converted = decode(session.fetch_old("t", wrapped[0].offset, version=0, partition_max_bytes=400).records)
        assert expected(converted[:5]) == expected(wrapped) and {message.magic for message in converted} == {0}
    line = [Corelane.binary, "consume", "--topic", "t", "--from-beginning", "--exit"]
    printed = subprocess.run([*line, "--bootstrap-server", broker.address], check=True, capture_output=True, timeout=60)
    assert printed.stdout.split() == [message.value for message in OLD]


def test_retention_goes_by_their_timestamps_or_else_by_the_file(brokers, broker_kind):
    """Format 0 has no timestamps."""
    half = MESSAGES // 2
    young = encode(Message(b"key", b"value", offset=MESSAGES))
    segments = {0: old_segment(OLD[:half]), half: old_segment(OLD[half:]), MESSAGES: young}
    broker = stopped_with(brokers, broker_kind, segments, retention_ms=HOUR_MS // 2)
    os.utime(broker.directory / "t-0" / f"{0:020}.log", (FIRST_MS / 1000, FIRST_MS / 1000))
    start(broker)
    with Session(broker.address) as session:
        until("the old segments are deleted", lambda: session.list_offset("t", EARLIEST).offset >= MESSAGES)
        assert session.fetch("t", MESSAGES).records == young


def test_the_cleaner_removes_only_those_that_are_superseded(brokers, broker_kind, clients):
    """They include single messages, parts of wrappers and whole ones."""
    superseded = [message for message in OLD if message.offset % 3 == 0 or message.offset % RUN_MESSAGES < 5]
    newer = [Message(message.key, b"newer", FIRST_MS, MESSAGES + at, 1) for at, message in enumerate(superseded)]
    end = MESSAGES + len(newer) + 1
    newer.append(Message(OLD[7].key, None, FIRST_MS, end - 1, 1))
    segments = {0: old_segment(OLD), MESSAGES: encode(*newer), end: b""}
    broker = stopped_with(brokers, broker_kind, segments, cleanup_policy="compact")
    start(broker)
    kept = [message for message in OLD if message not in superseded and message != OLD[7]] + newer
    client = clients["confluent-kafka"]
    until("the log is compacted", lambda: read(client, broker) == expected(kept))
    broker.kill()
    (broker.directory / ".corelane_run").unlink(missing_ok=True)
    start(broker)
    assert read(client, broker) == expected(kept)
    times = [record.timestamp for record in client.consume(broker.address, "t", 0, MESSAGES // 2)]
    assert times == [message.timestamp for message in kept if message.magic == 1]


def test_a_coordinator_loads_offsets_from_them(brokers, broker_kind):
    broker = brokers.create(broker_kind, **{"offsets.topic.num.partitions": 1}).start()
    create_topic(broker, "there")
    with Session(broker.address) as session:
        begin_coordinating(session)
    broker.stop()
    # Version 1 of key and value: group, topic and partition; offset, metadata, and the times of commit and expiry.
    key = b"\0\1" + b"\0\1g" + b"\0\5there" + bytes(4)
    value = b"\0\1" + (77).to_bytes(8) + b"\0\0" + FIRST_MS.to_bytes(8) + (FIRST_MS + 48 * HOUR_MS).to_bytes(8)
    replace_segments(broker.directory / "__consumer_offsets-0", {0: encode(Message(key, value, FIRST_MS, 0, 1))})
    broker.start()
    with Session(broker.address) as session:
        asked = {"group_id": "g", "topics": [{"name": "there", "partitions": [0]}]}
        assert until_ready(lambda: session.call("OffsetFetch", 7, **asked)).topics[0].partitions[0].offset == 77


def test_log_dump_explains_them(tmp_path):
    segment = tmp_path / f"{0:020}.log"
    segment.write_bytes(old_segment(OLD))
    line = [Corelane.binary, "log", "dump", segment, "--print-data-log"]
    dump = subprocess.run(line, check=True, capture_output=True, text=True, timeout=60).stdout
    records = [line for line in dump.splitlines() if line.startswith("| ")]
    assert [int(line.split()[2]) for line in records] == list(range(MESSAGES))
    assert records[-1].endswith(OLD[-1].value.decode())
    assert "baseOffset: 50 lastOffset: 54 count: 5 " in dump
    assert "magic: 0 compresscodec: gzip" in dump and "magic: 1 compresscodec: lz4" in dump
