"""How many files a broker holds open, and what it does when it may not open more."""

import os
import resource
import time
from contextlib import ExitStack, contextmanager, suppress

import pytest

from harness.batch import Batch, decode_all
from harness.broker import Broker
from harness.errors import KAFKA_STORAGE_ERROR, NOT_LEADER_OR_FOLLOWER, UNKNOWN_TOPIC_OR_PARTITION
from harness.session import Session
from harness.topics import create_topic
from harness.waiting import until

pytestmark = pytest.mark.in_turn

LEADERS_SECONDS_MAX = 60
PARTITIONS = 200
# Corelane starts with no less than 1024.
FILES_MAX = 1100
# What else may come to be open meanwhile: connections, files that are open for a moment.
OTHER_FILES_MAX = 40
CORELANE = pytest.mark.parametrize("kind", ["corelane-1", "corelane-2"])


def limited(brokers, kind: str, files_max: int = FILES_MAX):
    broker = brokers.create(kind)
    broker.before = ["prlimit", f"--nofile={files_max}"]
    return broker.start()


def open_files(broker) -> int:
    return len(os.listdir(f"/proc/{broker.process.pid}/fd"))


def open_paths(broker) -> set[str]:
    directory = f"/proc/{broker.process.pid}/fd"
    paths = set()
    for name in os.listdir(directory):
        with suppress(FileNotFoundError):
            paths.add(os.readlink(f"{directory}/{name}"))
    return paths


def allow_files(broker, count: int) -> None:
    resource.prlimit(broker.process.pid, resource.RLIMIT_NOFILE, (count, FILES_MAX))


@contextmanager
def no_descriptor_left(broker):
    """As if connections held all of them."""
    allow_files(broker, 0)
    try:
        yield
    finally:
        allow_files(broker, FILES_MAX)


def test_an_empty_partition_holds_one_file(brokers, broker_kind):
    broker = brokers.create(broker_kind).start()
    create_topic(broker, "first")
    before = open_files(broker)
    create_topic(broker, "t", partitions=PARTITIONS)
    until("each partition has one file open", lambda: open_files(broker) - before <= PARTITIONS + OTHER_FILES_MAX)


@CORELANE
def test_partitions_that_roll_together(brokers, kind):
    """Each round ends a segment of each partition, as with those of topics that were made together."""
    broker = limited(brokers, kind)
    create_topic(broker, "t", partitions=PARTITIONS, segment_ms=1000)
    begun_ms = int(time.time() * 1000) - 1_000_000
    with Session(broker.address) as session:
        for number in range(6):
            records = Batch([(None, b"x")], base_timestamp=begun_ms + number * 5_000).encode()
            partitions = [{"index": index, "records": records} for index in range(PARTITIONS)]
            answer = session.call("Produce", 9, acks=-1, topics=[{"name": "t", "partitions": partitions}])
            assert {partition.error for partition in answer.topics[0].partitions} == {0}, f"round {number}"
        # All of it can be read, although not all of it can be open.
        for index in range(PARTITIONS):
            assert session.list_offset("t", begun_ms + 1, partition=index).offset == 1
            assert session.fetch("t", 0, partition=index).error == 0
    assert "Too many open files" not in broker.output_tail(1000)


def write_to_each(session: Session, partitions: int, **batch: int) -> None:
    """One batch for each partition. After a start, Kafka refuses those that have no leader yet."""
    records = Batch([(None, b"x")], **batch).encode()
    missing = set(range(partitions))
    deadline = time.monotonic() + LEADERS_SECONDS_MAX
    while missing:
        assert time.monotonic() < deadline, f"{len(missing)} partitions take no records"
        wanted = [{"index": index, "records": records} for index in missing]
        answer = session.call("Produce", 9, acks=-1, topics=[{"name": "t", "partitions": wanted}])
        refused = {partition.index: partition.error for partition in answer.topics[0].partitions if partition.error}
        assert set(refused.values()) <= {UNKNOWN_TOPIC_OR_PARTITION, NOT_LEADER_OR_FOLLOWER}
        missing = set(refused)


def read_all(session: Session, partitions: int) -> set[tuple[int, int]]:
    """Error and number of batches of each partition, all asked for at once."""
    wanted = [{"index": index, "fetch_offset": 0, "max_bytes": 10_000} for index in range(partitions)]
    answer = session.call("Fetch", 12, max_wait_ms=0, min_bytes=0, topics=[{"name": "t", "partitions": wanted}])
    return {(partition.error, len(decode_all(partition.records))) for partition in answer.topics[0].partitions}


def test_partitions_outlive_starts_with_twice_as_many_files(brokers, broker_kind):
    """In the proportion of 10,000 partitions to 20,000 files."""
    partitions = FILES_MAX // 2
    broker = limited(brokers, broker_kind)
    create_topic(broker, "t", partitions=partitions)
    for batches, end in enumerate([Broker.kill, Broker.stop, Broker.stop], 1):
        with Session(broker.address) as session:
            write_to_each(session, partitions)
            assert read_all(session, partitions) == {(0, batches)}
        end(broker)
        broker.start()
    with Session(broker.address) as session:
        assert read_all(session, partitions) == {(0, 3)}


@CORELANE
def test_a_clean_stop_needs_few_descriptors(brokers, kind):
    broker = limited(brokers, kind)
    create_topic(broker, "t", partitions=PARTITIONS)
    with Session(broker.address) as session:
        write_to_each(session, PARTITIONS)
    allow_files(broker, open_files(broker) + 16)
    broker.stop()


@CORELANE
def test_logs_give_up_files_for_connections(brokers, kind):
    """The first shard accepts connections, and needs the files of the other shard too."""
    # An eighth of the limit stays open. That must hold the indexes too, which are written at any time after a roll.
    broker = limited(brokers, kind, 8192)
    needed = open_files(broker) + PARTITIONS
    create_topic(broker, "t", partitions=PARTITIONS, segment_ms=1000)
    now_ms = int(time.time() * 1000)
    with ExitStack() as stack:
        session = stack.enter_context(Session(broker.address))
        write_to_each(session, PARTITIONS, base_timestamp=now_ms - 5_000)
        write_to_each(session, PARTITIONS, base_timestamp=now_ms)
        assert read_all(session, PARTITIONS) == {(0, 1)}
        ended = {str(broker.directory / f"t-{index}" / f"{0:020}.log") for index in range(PARTITIONS)}
        assert ended <= open_paths(broker), "the segments that have ended are open"
        allow_files(broker, needed + PARTITIONS)
        for _ in range(PARTITIONS - OTHER_FILES_MAX):
            assert stack.enter_context(Session(broker.address)).end_offset("t") == 2


def test_a_sync_waits_for_descriptors_and_does_not_fence_the_log(brokers):
    broker = limited(brokers, "corelane-1")
    create_topic(broker, "t", flush_ms=100)
    with Session(broker.address) as session:
        assert session.end_offset("t") == 0
        with no_descriptor_left(broker):
            # The first sync of a log opens its directory.
            assert session.produce("t", Batch([(None, b"x")])).error == 0
            deadline = time.monotonic() + LEADERS_SECONDS_MAX
            while "an fsync waits until files can be opened" not in broker.output_tail():
                assert "fenced" not in broker.output_tail() and time.monotonic() < deadline, broker.output_tail()
                time.sleep(0.1)
        assert session.produce("t", Batch([(None, b"x")])).error == 0
    # It fails if the log is fenced.
    broker.stop()


@CORELANE
def test_a_topic_whose_logs_cannot_be_opened_is_an_error(brokers, kind):
    broker = limited(brokers, kind)
    with Session(broker.address) as session:
        wanted = [{"name": "many", "num_partitions": 2 * FILES_MAX, "replication_factor": 1}]
        answer = session.call("CreateTopics", 7, topics=wanted).topics[0]
        assert answer.error == KAFKA_STORAGE_ERROR
        assert "could not be opened" in answer.error_message
    # A clean stop would need all of them.
    broker.kill()
