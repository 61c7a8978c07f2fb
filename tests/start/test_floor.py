"""A node refuses producers before its disk is full, and goes on with everything else."""

import subprocess

import pytest

from harness.batch import small
from harness.errors import KAFKA_STORAGE_ERROR
from harness.session import Session, begin_coordinating
from harness.topics import create_topic
from harness.waiting import until

pytestmark = pytest.mark.in_turn

ASKS_KAFKA = False
MIB = 1 << 20
FLOOR = "corelane.log.dir.min.free.bytes"
FLOOR_BYTES = 8 * MIB
LARGE = small(bytes(500_000))


def run(broker, *arguments):
    subprocess.run([broker.binary, *arguments, "-b", broker.address], check=True, timeout=60)


@pytest.fixture
def disk(small_disk):
    return small_disk(48 * MIB)


@pytest.fixture
def broker(brokers, broker_kind, disk):
    settings = {FLOOR: FLOOR_BYTES, "offsets.topic.num.partitions": 1, "transaction.state.log.num.partitions": 1}
    broker = brokers.create(broker_kind, **settings)
    broker.directory = disk.mount_point / "data"
    broker.log_path = disk.mount_point.with_name("output")
    broker.before = disk.inside
    create_topic(broker.start(), "there")
    create_topic(broker, "large", 2)
    return broker


def flood(session, disk):
    """Sends more than the disk holds, without a wait. Returns the number of stored batches."""
    batch = LARGE.encode()
    answers = []

    def is_stopped():
        sent = [session.send_produce("large", batch, partition=number % 2) for number in range(100)]
        answers.extend(session.receive("Produce", 9, number).topics[0].partitions[0] for number in sent)
        # Appends during a slow measurement count twice, until the next one.
        return all(answer.error for answer in answers[-len(sent) :]) and disk.room() < 2 * FLOOR_BYTES + MIB

    until("the flood is stopped", is_stopped)
    assert {answer.error for answer in answers} == {0, KAFKA_STORAGE_ERROR}
    assert all(FLOOR in answer.error_message for answer in answers if answer.error)
    return sum(answer.error == 0 for answer in answers)


def test_a_flood_stops_at_the_floor_and_nothing_is_deleted(broker, disk):
    with Session(broker.address) as session:
        producer, epoch = session.producer_id()
        first = small(b"first", producer_id=producer, producer_epoch=epoch, base_sequence=0)
        assert session.produce("there", first).error == 0
        stored = flood(session, disk)
        # A measurement misses the credit of the shards, and the writes in progress.
        assert disk.room() > FLOOR_BYTES // 3
        disk.leave(FLOOR_BYTES // 2)
        assert session.produce("there", small(b"new")).error == KAFKA_STORAGE_ERROR
        duplicate = session.produce("there", first)
        assert (duplicate.error, duplicate.base_offset) == (0, 0)
        begin_coordinating(session)
        commit = {"group_id": "g", "topics": [{"name": "there", "partitions": [{"index": 0, "offset": 1}]}]}
        assert session.call("OffsetCommit", 8, **commit).topics[0].partitions[0].error == 0
    broker.kill()
    with Session(broker.start().address) as session:
        assert session.produce("there", small(b"new")).error == KAFKA_STORAGE_ERROR
        assert session.end_offset("large", 0) + session.end_offset("large", 1) == stored
        assert [session.list_offset("large", -2, index).offset for index in range(2)] == [0, 0]
    assert "No space left" not in broker.log_path.read_text()


def delete_records(broker):
    topics = [{"name": "large", "partitions": [{"index": index, "offset": -1} for index in range(2)]}]
    with Session(broker.address) as session:
        assert session.call("DeleteRecords", 2, topics=topics).topics[0].partitions[0].error == 0


REMEDIES = {
    "topic": lambda broker: run(broker, "topics", "delete", "large"),
    "records": delete_records,
    "retention": lambda broker: run(broker, "configs", "alter", "-t", "large", "--add-config", "retention.ms=1"),
    "floor": lambda broker: run(broker, "configs", "alter", "--broker-defaults", "--add-config", f"{FLOOR}=0"),
}


@pytest.mark.parametrize("remedy", REMEDIES)
def test_producers_are_served_again_without_the_usual_timers(broker, disk, remedy):
    with Session(broker.address) as session:
        flood(session, disk)
        REMEDIES[remedy](broker)
        # The usual timers need 90 s.
        until("it takes records", lambda: session.produce("there", LARGE).error == 0)
