"""No number of other producers or batches makes a partition store a retry twice, or refuse it."""

import pytest

from harness.batch import Batch, small
from harness.errors import (
    DUPLICATE_SEQUENCE_NUMBER,
    NOT_ENOUGH_REPLICAS,
    NOT_LEADER_OR_FOLLOWER,
    OUT_OF_ORDER_SEQUENCE_NUMBER,
)
from harness.session import PRODUCE_VERSION, Session, until_ready
from harness.topics import create_topic
from harness.waiting import until
from start.test_raised_limits import follow_remedy, near_limits

TOPIC = "orders"
# The default of corelane.partition.max.producers
PARTITION_PRODUCERS = 10_000
REQUESTS_IN_FLIGHT = 50
# A busy machine must not move leaders.
SETTINGS = {"broker.session.timeout.ms": 36_000, "replica.lag.time.max.ms": 30_000}


def batch(producer: int, sequence: int = 0) -> Batch:
    """Its timestamp says nothing about the time of the write."""
    return small(b"value", base_timestamp=1, producer_id=producer, producer_epoch=0, base_sequence=sequence)


def flood(session, producers: range, topic: str = TOPIC) -> list[int]:
    """The errors for the first batch of each producer."""
    errors = []
    for start in range(0, len(producers), REQUESTS_IN_FLIGHT):
        sent = [session.send_produce(topic, batch(each)) for each in producers[start:start + REQUESTS_IN_FLIGHT]]
        errors += [session.receive("Produce", PRODUCE_VERSION, each).topics[0].partitions[0].error for each in sent]
    return errors


def session_of(address: str, software: str) -> Session:
    session = Session(address)
    assert session.call("ApiVersions", 3, client_software_name=software, client_software_version="1").error == 0
    return session


def test_each_replica_knows_a_retry_after_many_other_producers_and_batches(quorum_with):
    def check(node):
        with session_of(node.address, "apache-kafka-java") as session:
            again = until_ready(lambda: session.produce(TOPIC, batch(0)), [NOT_LEADER_OR_FOLLOWER])
            assert (again.error, again.base_offset) == (0, 0)
            assert session.produce(TOPIC, batch(0, 2)).error == OUT_OF_ORDER_SEQUENCE_NUMBER, "a gap"
            assert session.produce(TOPIC, batch(1, 1)).error == DUPLICATE_SEQUENCE_NUMBER
            assert session.produce(TOPIC, batch(1, 0)).error == OUT_OF_ORDER_SEQUENCE_NUMBER, "it was never stored"
        # These may give old sequences to new records.
        for software in ("kgo", "librdkafka", "unknown"):
            with session_of(node.address, software) as session:
                assert session.produce(TOPIC, batch(1, 1)).error == OUT_OF_ORDER_SEQUENCE_NUMBER, software

    cluster = quorum_with(settings=SETTINGS).start()
    cluster.create_topic(TOPIC, [1, 2], retention_ms=-1)
    with Session(cluster.brokers[1].address) as session:
        for each in [batch(0), *(batch(1, sequence) for sequence in range(1, 8))]:
            assert session.produce(TOPIC, each).error == 0
        assert set(flood(session, range(2, PARTITION_PRODUCERS + 2))) == {0}
    check(cluster.brokers[1])
    cluster.elect(TOPIC, 2, 1)
    check(cluster.brokers[2])
    cluster.brokers[1].stop()
    cluster.brokers[1].start()
    cluster.await_isr(TOPIC, 1, 2)
    cluster.elect(TOPIC, 1, 2)
    check(cluster.brokers[1])


@pytest.mark.parametrize("end", ["kill", "stop"])
@pytest.mark.default_cases(end=["kill"])
def test_a_full_broker_refuses_only_the_new_producers_of_crowded_partitions(brokers, end):
    broker = brokers.create("corelane-2", **{"corelane.broker.max.producers": 1_000}).start()
    for topic in (TOPIC, "quiet", "deleted"):
        create_topic(broker, topic, retention_ms=-1)
    with Session(broker.address) as session:
        assert flood(session, range(400), "deleted") == [0] * 400
        assert flood(session, range(700)) == [0] * 600 + [NOT_ENOUGH_REPLICAS] * 100
    getattr(broker, end)()
    with Session(broker.start().address) as session:
        assert flood(session, range(700)) == [0] * 600 + [NOT_ENOUGH_REPLICAS] * 100
        assert session.produce(TOPIC, batch(600, 1)).error == NOT_LEADER_OR_FOLLOWER, "behind a refused one"
        assert session.produce(TOPIC, batch(0, 1)).base_offset == 600, "a known producer"
        assert session.produce(TOPIC, small(b"value")).base_offset == 601, "no idempotence"
        assert flood(session, range(100), "quiet") == [0] * 84 + [NOT_ENOUGH_REPLICAS] * 16, "a third of the reserve"
        assert "raise corelane.broker.max.producers" in broker.log_path.read_text()

        assert session.call("DeleteTopics", 5, topic_names=["deleted"]).topics[0].error == 0
        until("the deleted topic makes room", lambda: session.produce(TOPIC, batch(600)).error == 0)
        assert flood(session, range(601, 1_000)).count(0) == 1_000 - 84 - 601
        assert "idempotent producers" in near_limits(broker)[0]["title"]
        follow_remedy(broker, 2_000)
        assert set(flood(session, range(1_000))) == {0}
        assert session.end_offset(TOPIC) == 1_002
