"""Every client gets all its records through although it is over its quotas, and reads no faster than they say."""

import time
from dataclasses import replace

import pytest

from harness.connection import Connection
from harness.records import numbered
from harness.topics import create_topic

pytestmark = pytest.mark.in_turn

# More than the largest batch: Kafka never gives out one that is larger than what a window brings.
RATE = 1_100_000
VALUE = b"x" * 30_000
QUOTAS = ("producer_byte_rate", "consumer_byte_rate")


@pytest.fixture(scope="module")
def broker_of_module(module_brokers, broker_kind, clients):
    """With a window of one second, so that little has to be sent to be over the rate. A topic has enough for three."""
    is_new = broker_kind not in module_brokers.shared
    broker = module_brokers.share(broker_kind, **{"quota.window.num": 2, "group.initial.rebalance.delay.ms": 0})
    if is_new:
        create_topic(broker, "written")
        clients["confluent-kafka"].produce(broker.address, "written", large(110))
        everybody = {"entity": [{"type": "user", "name": None}], "ops": [{"key": key, "value": RATE} for key in QUOTAS]}
        with Connection(broker.address) as connection:
            assert connection.call("AlterClientQuotas", 1, entries=[everybody]).entries[0].error == 0
    return broker


def large(count: int) -> list:
    return [replace(record, value=VALUE) for record in numbered(count)]


@pytest.mark.default_cases(client=["confluent-kafka", "java"])
def test_a_consumer_reads_everything_at_its_rate(client, broker):
    begun = time.monotonic()
    received = client.consume(broker.address, "written", 0)
    assert [record.value for record in received] == [VALUE] * 110
    # One second's worth is free.
    assert time.monotonic() - begun > 1.5


@pytest.mark.default_cases(client=["confluent-kafka", "java"])
def test_a_producer_over_its_rate_writes_everything(client, broker, topic):
    create_topic(broker, topic)
    # kcat is started for each record.
    count = 3 if client.name == "kcat" else 80
    assert len(client.produce(broker.address, topic, large(count))) == count
    with Connection(broker.address) as connection:
        asked = [{"name": topic, "partitions": [{"index": 0, "timestamp": -1}]}]
        assert connection.call("ListOffsets", 7, topics=asked).topics[0].partitions[0].offset == count
