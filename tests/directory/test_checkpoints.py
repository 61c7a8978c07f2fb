"""The checkpoint files name a partition by its topic's name. No log may inherit an entry that lies beyond its end."""

import pytest

from harness.batch import Batch, decode_all
from harness.errors import KAFKA_STORAGE_ERROR
from harness.session import Session
from harness.topics import create_topic
from harness.waiting import until

EARLIEST = -2
FILES = ["recovery-point", "log-start", "replication", "cleaner"]


def produce(session: Session, topic: str, count: int) -> None:
    for _ in range(count):
        assert session.produce(topic, Batch([(None, b"x")])).error == 0


def delete_records(session: Session, topic: str, offset: int) -> None:
    topics = [{"name": topic, "partitions": [{"index": 0, "offset": offset}]}]
    assert session.call("DeleteRecords", 2, topics=topics).topics[0].partitions[0].low_watermark == offset


def kill_and_start(broker) -> None:
    broker.kill()
    broker.start()


@pytest.mark.parametrize("is_killed_between", [False, True])
def test_a_topic_does_not_inherit_the_log_start_of_a_deleted_one(brokers, broker_kind, is_killed_between):
    if broker_kind == "kafka" and is_killed_between:
        pytest.skip("with Kafka, a kill can undo DeleteRecords")
    broker = brokers.create(broker_kind).start()
    for topic in ["t", "other"]:
        create_topic(broker, topic)
    with Session(broker.address) as session:
        for topic in ["t", "other"]:
            produce(session, topic, 10)
            delete_records(session, topic, 3)
        assert session.call("DeleteTopics", 6, topics=[{"name": "t"}]).topics[0].error == 0
    if is_killed_between:
        kill_and_start(broker)
    create_topic(broker, "t")
    with Session(broker.address) as session:
        produce(session, "t", 5)
    kill_and_start(broker)
    with Session(broker.address) as session:
        assert session.list_offset("t", EARLIEST).offset == 0
        assert len(decode_all(session.fetch("t", 0).records)) == 5
        assert session.list_offset("other", EARLIEST).offset == 3


def test_a_start_lowers_entries_beyond_the_end_of_a_log(brokers, broker_kind):
    """A follower leaves such files if it is killed right after it has cut its log."""
    if broker_kind == "kafka":
        pytest.skip("Kafka starts without lowering them")
    broker = brokers.create(broker_kind).start()
    create_topic(broker, "t")
    with Session(broker.address) as session:
        produce(session, "t", 5)
    broker.kill()
    paths = {name: broker.directory / f"{name}-offset-checkpoint" for name in FILES}
    for path in paths.values():
        path.write_text("0\n1\nt 0 9\n")
    broker.start()
    entries = {name: path.read_text().splitlines()[2:] for name, path in paths.items()}
    assert entries == {"recovery-point": ["t 0 5"], "log-start": ["t 0 5"], "replication": ["t 0 5"], "cleaner": []}


@pytest.mark.parametrize("records", [0, 5])
def test_a_log_takes_no_records_until_its_entries_are_lowered(brokers, broker_kind, records):
    if broker_kind == "kafka":
        pytest.skip("Kafka starts without lowering them")
    broker = brokers.create(broker_kind).start()
    create_topic(broker, "t")
    with Session(broker.address) as session:
        produce(session, "t", records)
    broker.kill()
    path = broker.directory / "recovery-point-offset-checkpoint"
    path.write_text("0\n1\nt 0 9\n")
    # The broker replaces a file by one of this name.
    obstacle = path.with_suffix(".tmp")
    obstacle.mkdir()
    broker.start()
    with Session(broker.address) as session:
        assert session.produce("t", Batch([(None, b"x")])).error == KAFKA_STORAGE_ERROR
        fetched = session.fetch("t", 0)
        assert (fetched.error, len(decode_all(fetched.records))) == (0, records)
        obstacle.rmdir()
        until("the log takes records", lambda: session.produce("t", Batch([(None, b"x")])).error == 0)
    assert path.read_text().splitlines()[2:] == [f"t 0 {records}"]


def test_a_deletion_writes_only_the_raised_log_starts(brokers):
    broker = brokers.create("corelane-2").start()
    create_topic(broker, "t", partitions=20)
    with Session(broker.address) as session:
        produce(session, "t", 5)

        def entries():
            delete_records(session, "t", 3)
            return (broker.directory / "log-start-offset-checkpoint").read_text().splitlines()[2:]

        # The periodic checkpoint lists all logs, and may come between once.
        assert ["t 0 3"] in (entries(), entries())
