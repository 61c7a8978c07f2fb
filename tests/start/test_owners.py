"""Partitions get their shards by count, and by their recorded load at a start. A core-direct listener shows them."""

import confluent_kafka

from harness.batch import small
from harness.broker import free_port
from harness.session import Session, until_ready
from harness.topics import create_topic


def owners(broker, topics: str) -> list[int]:
    with Session(broker.address) as session:
        found = session.call("Metadata", 12, topics=[{"name": name} for name in topics]).topics
    return [topic.partitions[0].leader_id % 10_000 for topic in sorted(found, key=lambda topic: topic.name)]


def test_eight_topics_get_eight_shards(brokers):
    broker = brokers.create("direct-2")
    broker.shards = 8
    broker.port = free_port(following=8)
    broker.plain_port = broker.port + 8
    broker.settings["listeners"] = f"DIRECT://{broker.address},PLAINTEXT://{broker.plain_address}"
    broker.start()
    with Session(broker.plain_address) as session:
        for name in "abcdefgh":
            create_topic(broker, name)
            # The partitions of __consumer_offsets come in between.
            until_ready(lambda: session.call("FindCoordinator", 3, key_type=0, key="group"))
        assert owners(broker, "abcdefgh") == list(range(8))
        assert session.call("DeleteTopics", 6, topics=[{"name": "e"}]).topics[0].error == 0
    create_topic(broker, "e")
    assert owners(broker, "abcdefgh") == list(range(8))


def test_a_restart_separates_busy_partitions_and_clients_follow(brokers):
    broker = brokers.create("direct-2").start()
    producer = confluent_kafka.Producer({"bootstrap.servers": broker.address, "reconnect.backoff.max.ms": 100})

    def produce_to_each():
        errors = []
        for name in "abcd":
            producer.produce(name, b"x", on_delivery=lambda error, _: errors.append(error))
        producer.flush(60)
        assert errors == [None] * 4

    for name in "abcd":
        create_topic(broker, name)
    with Session(broker.plain_address) as session:
        # One is busy with writes, the other with reads.
        for name in "a" * 40 + "c":
            assert session.produce(name, small(b"x" * 100_000)).error == 0
        for _ in range(40):
            with Session(broker.plain_address) as reader:
                assert reader.fetch("c", 0).records
    produce_to_each()
    assert owners(broker, "abcd") == [0, 1, 0, 1]
    broker.stop()
    broker.start()
    a, b, c, d = owners(broker, "abcd")
    assert a != c and b != d
    produce_to_each()

    broker.stop()
    path = broker.directory / ".corelane_load"
    assert path.read_text().splitlines()[:2] == ["0", "2"], "a short run keeps the load of the one before"
    path.write_bytes(path.read_bytes()[:-3])
    broker.start()
    assert owners(broker, "abcd") == [0, 1, 0, 1]
    assert "partitions are placed by count" in broker.output_tail()
    broker.stop()
    assert not path.exists()
