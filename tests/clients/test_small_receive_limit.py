"""librdkafka with a small receive buffer reads everything: no answer is larger than what it asks for."""

import time

from confluent_kafka import OFFSET_BEGINNING, Consumer, TopicPartition

import pytest

from harness.batch import small
from harness.session import Session
from harness.topics import create_topic

RECEIVE_BYTES_MAX = 500_000
READ_SECONDS_MAX = 20


@pytest.mark.in_turn
def test_more_than_one_answer_holds_is_read(broker, topic):
    create_topic(broker, topic)
    with Session(broker.address) as session:
        for number in range(20):
            assert session.produce(topic, small(b"%d" % number + b"x" * 100_000)).error == 0
    consumer = Consumer({
        "bootstrap.servers": broker.address,
        "group.id": topic,
        "enable.auto.commit": False,
        "receive.message.max.bytes": RECEIVE_BYTES_MAX,
        "fetch.max.bytes": RECEIVE_BYTES_MAX - 512,
        "message.max.bytes": RECEIVE_BYTES_MAX - 512,
        "log_level": 0,
    })
    try:
        consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
        offsets, deadline = [], time.monotonic() + READ_SECONDS_MAX
        while len(offsets) < 20 and time.monotonic() < deadline:
            message = consumer.poll(1)
            if message is not None:
                assert message.error() is None, message.error()
                offsets.append(message.offset())
        assert offsets == list(range(20))
    finally:
        consumer.close()
