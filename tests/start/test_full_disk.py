"""A disk that is full when a broker starts, and one that fills up while it serves; what gives it room again must work then."""

import os
import time

import pytest

from harness.batch import Batch, decode_all
from harness.broker import Broker
from harness.errors import KAFKA_STORAGE_ERROR
from harness.machine import NO_FLOOR
from harness.session import Session, until_ready
from harness.topics import create_topic
from harness.waiting import until

pytestmark = pytest.mark.one_of("kind")

DISK_BYTES = 48 << 20
RECORD_BYTES = 60_000
SERVES_AGAIN_SECONDS_MAX = 60


@pytest.fixture
def disk(small_disk):
    return small_disk(DISK_BYTES)


@pytest.fixture
def broker_on(disk, brokers):
    """A broker, not yet started, whose folder is on the small disk."""

    def on(kind: str, **settings) -> Broker:
        broker = brokers.create(kind, **NO_FLOOR, **settings)
        broker.directory = disk.mount_point / "data"
        broker.log_path = disk.mount_point.with_name("output")
        broker.before = disk.inside
        return broker

    return on


def until_it_takes_records(ledger: "Ledger", session: Session, *partitions: tuple[str, int]) -> None:
    deadline = time.monotonic() + SERVES_AGAIN_SECONDS_MAX
    for partition in partitions:
        while ledger.produce(session, *partition) != 0:
            assert time.monotonic() < deadline, f"{partition} does not take records although there is room"
            time.sleep(0.1)


class Ledger:
    """What was acknowledged of some partitions, and whether a reader gets just that."""

    def __init__(self, *partitions: tuple[str, int]):
        self.acknowledged: dict[tuple[str, int], list[bytes]] = {partition: [] for partition in partitions}
        self.refused: dict[tuple[str, int], list[bytes]] = {partition: [] for partition in partitions}

    def produce(self, session: Session, topic: str, partition: int, padding: int = RECORD_BYTES) -> int:
        value = os.urandom(8).hex().encode() + b"x" * padding
        error = session.produce(topic, Batch([(b"key", value)]), partition=partition).error
        (self.refused if error else self.acknowledged)[topic, partition].append(value)
        return error

    def check(self, session: Session) -> None:
        for (topic, partition), values in self.acknowledged.items():
            found = read_all(session, topic, partition)
            # What was answered with an error may be there all the same, as whenever a client is left in doubt.
            in_doubt = set(self.refused[topic, partition])
            assert [value for value in found if value not in in_doubt] == values, (topic, partition)


def read_all(session: Session, topic: str, partition: int) -> list[bytes]:
    values = []
    while True:
        answer = session.fetch(topic, len(values), partition=partition)
        assert answer.error == 0, (topic, partition, answer.error)
        batches = decode_all(answer.records)
        if not batches:
            assert len(values) == answer.high_watermark
            return values
        assert batches[0].base_offset == len(values)
        values += [value for batch in batches for value in batch.values]


CORELANE = pytest.mark.parametrize("kind", ["corelane-1", "corelane-2"])


def refused_to_start(broker: Broker) -> str:
    """What it said, in this start."""
    before = broker.log_path.stat().st_size if broker.log_path.exists() else 0
    with pytest.raises(AssertionError, match="ended with status 1 while starting"):
        broker.start()
    said = broker.log_path.read_text()[before:]
    assert "panicked" not in said and "ready in" not in said
    return said


@CORELANE
def test_full_at_the_first_start(disk, broker_on, kind):
    broker = broker_on(kind)
    disk.fill()
    said = refused_to_start(broker)
    assert str(broker.directory) in said and "No space left on device" in said
    assert "make room" in said and "log.dirs" in said
    disk.free()
    broker.start()
    create_topic(broker, "t")
    broker.stop()


@CORELANE
@pytest.mark.parametrize("spare_bytes", [0, 4 << 10, 16 << 10, 64 << 10])
@pytest.mark.parametrize("end", [Broker.stop, Broker.kill], ids=["stopped", "killed"])
def test_full_at_a_later_start(disk, broker_on, kind, end, spare_bytes):
    """It starts and serves readers, and with room it serves producers too."""
    broker = broker_on(kind).start()
    create_topic(broker, "t", partitions=2)
    ledger = Ledger(("t", 0), ("t", 1))
    with Session(broker.address) as session:
        for number in range(20):
            assert ledger.produce(session, "t", number % 2) == 0
    end(broker)
    disk.fill(spare_bytes)
    broker.start()
    with Session(broker.address) as session:
        ledger.check(session)
        disk.free()
        until_it_takes_records(ledger, session, ("t", 0), ("t", 1))
        ledger.check(session)
    broker.kill()
    broker.start()
    with Session(broker.address) as session:
        ledger.check(session)
        assert ledger.produce(session, "t", 0) == 0
        ledger.check(session)
    broker.stop()


@CORELANE
@pytest.mark.parametrize("ends", ["serves on", "stopped", "killed"])
@pytest.mark.parametrize("engine", ["journal", "direct"])
@pytest.mark.one_of("engine")
@pytest.mark.default_cases(kind=["corelane-2"])
def test_it_fills_up_while_it_is_written_to(disk, broker_on, kind, ends, engine):
    broker = broker_on(kind)
    broker.settings["corelane.append.engine"] = engine
    broker.start()
    partitions = [("plain", 0), ("plain", 1), ("rolling", 0), ("strict", 0)]
    create_topic(broker, "plain", partitions=2)
    create_topic(broker, "rolling", segment_bytes=1 << 20)
    create_topic(broker, "strict", flush_messages=1)
    ledger = Ledger(*partitions)
    with Session(broker.address) as session:
        for partition in partitions:
            for _ in range(40):
                assert ledger.produce(session, *partition) == 0
        disk.fill(2 << 20)
        errors = set()
        # Large ones first, then such that fit into what is left, until nothing does.
        for padding in (RECORD_BYTES, 10_000, 100):
            for _ in range(200):
                errors.update(ledger.produce(session, *partition, padding=padding) for partition in partitions)
        assert errors == {0, KAFKA_STORAGE_ERROR}
        assert all(ledger.refused.values()), "a partition was not hit"
        assert broker.is_alive()
        ledger.check(session)

        if ends == "serves on":
            disk.free()
            until_it_takes_records(ledger, session, *partitions)
            ledger.check(session)
    if ends == "stopped":
        broker.stop()
    else:
        broker.kill()
    disk.free()
    broker.start()
    with Session(broker.address) as session:
        ledger.check(session)
        for partition in partitions:
            assert ledger.produce(session, *partition) == 0
        ledger.check(session)
    broker.stop()


# Producer ids are handed out of blocks of this size, each of which is a change of the metadata.
PRODUCER_IDS_OF_A_BLOCK = 1000


def fill_by(session: Session, topic: str) -> int:
    """Produces until the disk is full; gives the number of records that were taken."""
    for number in range(2 * DISK_BYTES // RECORD_BYTES):
        error = session.produce(topic, Batch([(b"key", os.urandom(RECORD_BYTES))])).error
        if error:
            assert error == KAFKA_STORAGE_ERROR
            return number
    raise AssertionError("the disk is not full yet")


def takes_records_again(session: Session, topic: str) -> None:
    deadline = time.monotonic() + SERVES_AGAIN_SECONDS_MAX
    while error := session.produce(topic, Batch([(b"key", b"small")])).error:
        assert time.monotonic() < deadline, f"{topic} still answers {error}"
        time.sleep(0.1)


def create(session: Session, name: str) -> int:
    return session.call("CreateTopics", 7, topics=[{"name": name, "num_partitions": 1, "replication_factor": 1}]).topics[0].error


def delete(session: Session, name: str) -> int:
    return session.call("DeleteTopics", 6, topics=[{"name": name}]).topics[0].error


def names(session: Session) -> set[str]:
    return {topic.name for topic in session.call("Metadata", 12, topics=None).topics}


@CORELANE
def test_metadata_change_again_when_there_is_room(disk, broker_on, kind):
    broker = broker_on(kind).start()
    create_topic(broker, "kept")
    create_topic(broker, "doomed")
    with Session(broker.address) as session:
        disk.fill()
        assert {create(session, f"refused-{number}") for number in range(100)} >= {KAFKA_STORAGE_ERROR}
        made = names(session)
        assert delete(session, "doomed") == 0, "a deletion gives room, and must work"
        disk.free()
        deadline = time.monotonic() + SERVES_AGAIN_SECONDS_MAX
        while create(session, "later"):
            assert time.monotonic() < deadline, "no topic can be made although there is room"
            time.sleep(0.1)
        ids = {session.producer_id()[0] for _ in range(2 * PRODUCER_IDS_OF_A_BLOCK + 1)}
        assert len(ids) == 2 * PRODUCER_IDS_OF_A_BLOCK + 1
        expected = made - {"doomed"} | {"later"}
        assert names(session) == expected
    broker.kill()
    broker.start()
    with Session(broker.address) as session:
        assert names(session) == expected, "what was refused stays away, what was acknowledged is there"
        assert session.producer_id()[0] not in ids


@CORELANE
@pytest.mark.parametrize("segment_bytes", [1 << 20, 1 << 30], ids=["many segments", "one segment"])
def test_retention_gives_a_full_disk_room(disk, broker_on, kind, segment_bytes):
    broker = broker_on(kind).start()
    create_topic(broker, "t", segment_bytes=segment_bytes, retention_ms=3_000)
    with Session(broker.address) as session:
        taken = fill_by(session, "t")
        takes_records_again(session, "t")
        assert session.list_offset("t", -2).offset > 0
        assert session.end_offset("t") >= taken
    assert disk.room() > 1 << 20
    broker.stop()


@CORELANE
def test_retention_of_an_idle_topic_gives_a_full_disk_room(disk, broker_on, kind):
    broker = broker_on(kind, **{"log.initial.task.delay.ms": 3_600_000}).start()
    create_topic(broker, "idle", retention_ms=1)
    create_topic(broker, "busy")
    with Session(broker.address) as session:
        for _ in range(100):
            assert session.produce("idle", Batch([(b"key", bytes(RECORD_BYTES))])).error == 0
        disk.fill()
        takes_records_again(session, "busy")
        until("the idle topic is emptied", lambda: session.list_offset("idle", -2).offset == 100)
    broker.stop()


@CORELANE
def test_deleting_records_gives_a_full_disk_room(disk, broker_on, kind):
    broker = broker_on(kind).start()
    create_topic(broker, "t", segment_bytes=1 << 20, retention_ms=-1)
    with Session(broker.address) as session:
        taken = fill_by(session, "t")
        asked = [{"name": "t", "partitions": [{"index": 0, "offset": taken - 1}]}]
        answer = session.call("DeleteRecords", 2, topics=asked).topics[0].partitions[0]
        assert (answer.error, answer.low_watermark) == (0, taken - 1)
        takes_records_again(session, "t")
    broker.kill()
    broker.start()
    with Session(broker.address) as session:
        assert session.list_offset("t", -2).offset == taken - 1
    broker.stop()


@CORELANE
def test_a_small_record_behind_a_deletion_does_not_keep_the_disk_full(disk, broker_on, kind):
    broker = broker_on(kind).start()
    create_topic(broker, "t", retention_ms=-1)
    with Session(broker.address) as session:
        for _ in range(100):
            assert session.produce("t", Batch([(b"key", bytes(RECORD_BYTES))])).error == 0
        disk.fill()
        asked = [{"name": "t", "partitions": [{"index": 0, "offset": -1}]}]
        assert session.call("DeleteRecords", 2, topics=asked).topics[0].partitions[0].low_watermark == 100
        # It fits into the last block of the segment.
        until("a record is taken", lambda: session.produce("t", Batch([(b"key", b"small")])).error == 0)
        until("the disk has room", lambda: disk.room() > 1 << 20)
        assert decode_all(session.fetch("t", 100).records)[0].values == [b"small"]
    broker.stop()


@CORELANE
def test_deleting_a_topic_gives_a_full_disk_room(disk, broker_on, kind):
    broker = broker_on(kind).start()
    for name in ("large", "small"):
        create_topic(broker, name)
    with Session(broker.address) as session:
        assert session.produce("small", Batch([(b"key", b"value")])).error == 0
        fill_by(session, "large")
        assert delete(session, "large") == 0
        # Its files are removed behind the answer.
        deadline = time.monotonic() + SERVES_AGAIN_SECONDS_MAX
        while create(session, "large"):
            assert time.monotonic() < deadline, "the topic is gone, and its room is not there"
            time.sleep(0.1)
        takes_records_again(session, "small")
        takes_records_again(session, "large")
    broker.stop()


@CORELANE
def test_a_stop_names_the_full_disk_that_kept_a_log_from_opening(disk, broker_on, kind, tmp_path):
    broker = broker_on(kind, **{"metadata.log.dir": str(tmp_path / "metadata")}).start()
    create_topic(broker, "old")
    ledger = Ledger(("old", 0), ("new", 0))
    with Session(broker.address) as session:
        assert ledger.produce(session, "old", 0) == 0
        disk.fill()
        assert create(session, "new") == KAFKA_STORAGE_ERROR
    with pytest.raises(AssertionError, match=r"could not be opened: 1 \(no storage space\);.*make room"):
        broker.stop()
    disk.free()
    broker.start()
    with Session(broker.address) as session:
        until_it_takes_records(ledger, session, ("old", 0), ("new", 0))
        ledger.check(session)
    broker.stop()


@CORELANE
def test_coordinators_go_on_when_there_is_room(disk, broker_on, kind):
    broker = broker_on(
        kind, **{"offsets.topic.num.partitions": 1, "transaction.state.log.num.partitions": 1}
    ).start()
    create_topic(broker, "t")

    def commit(offset: int) -> int:
        partitions = [{"index": 0, "offset": offset, "metadata": "x" * 3_000}]
        answer = session.call("OffsetCommit", 8, group_id="group", topics=[{"name": "t", "partitions": partitions}])
        return answer.topics[0].partitions[0].error

    def begin() -> int:
        return session.call("InitProducerId", 4, transactional_id="transactional").error

    with Session(broker.address) as session:
        for kind_of_key, key in enumerate(["group", "transactional"]):
            until_ready(lambda: session.call(
                "FindCoordinator", 4, key_type=kind_of_key, keys=[key]).coordinators[0])
        deadline = time.monotonic() + SERVES_AGAIN_SECONDS_MAX
        while commit(0) or begin():
            assert time.monotonic() < deadline
            time.sleep(0.05)
        disk.fill()
        # What fits into the last blocks of their logs is taken.
        commits = [commit(offset) for offset in range(1, 20)]
        acknowledged = max((offset for offset, error in enumerate(commits, 1) if not error), default=0)
        assert any(commits), "the disk is full, and commits are taken"
        assert {begin() for _ in range(100)} != {0}, "the disk is full, and transactional ids are taken"
        found = session.call("OffsetFetch", 7, group_id="group", topics=[{"name": "t", "partitions": [0]}])
        assert found.topics[0].partitions[0].offset == acknowledged
        disk.free()
        while commit(100) or begin():
            assert time.monotonic() < deadline, "coordinators do not go on although there is room"
            time.sleep(0.05)
    broker.kill()
    broker.start()
    with Session(broker.address) as session:
        def fetch():
            return session.call("OffsetFetch", 7, group_id="group", topics=[{"name": "t", "partitions": [0]}])
        assert until_ready(fetch).topics[0].partitions[0].offset == 100
    broker.stop()
