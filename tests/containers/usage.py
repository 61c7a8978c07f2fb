"""The steps that the tests of the image share: start a broker, write numbers, and read them again."""

import sys
from typing import Any

from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition

from harness.engine import Engine, execute
from harness.paths import TESTS
from harness.waiting import CHANGE_SECONDS_MAX, until

ONE = "127.0.0.1:9092"
READY = "ready in "
VOLUME = "--volume=corelane:/var/lib/kafka/data"


def start_broker(engine: Engine, *arguments: str) -> str:
    """`docker run ARGUMENTS`. The broker then serves at `ONE`."""
    container = engine.start(f"--publish={ONE}:9092", *arguments)
    engine.until_logged(container, READY)
    return container


def end(engine: Engine, container: str, signal: str = "TERM") -> int:
    """Returns the exit code."""
    engine.docker("kill", "--signal", signal, container)
    return int(engine.docker("wait", container, seconds=CHANGE_SECONDS_MAX).stdout)


def client_settings(servers: str) -> dict[str, Any]:
    return {"bootstrap.servers": servers, "broker.address.family": "v4", "log_level": 0}


def write(servers: str, numbers: range) -> None:
    producer = Producer(client_settings(servers) | {"enable.idempotence": True})
    errors = []
    for number in numbers:
        producer.produce("numbers", str(number), str(number), on_delivery=lambda error, _: errors.append(error))
    producer.flush(2 * CHANGE_SECONDS_MAX)
    assert errors == [None] * len(numbers), set(map(str, errors))


def read(servers: str) -> list[int]:
    """All numbers of the topic, sorted."""
    settings = {"group.id": "unused", "enable.auto.commit": False, "enable.partition.eof": True}
    consumer = Consumer(client_settings(servers) | settings)
    numbers = []
    try:
        unread = set(consumer.list_topics("numbers", CHANGE_SECONDS_MAX).topics["numbers"].partitions)
        consumer.assign([TopicPartition("numbers", partition, 0) for partition in unread])

        def is_at_end() -> bool:
            for message in consumer.consume(5_000, 0.1):
                if error := message.error():
                    assert error.code() == KafkaError._PARTITION_EOF, error
                    unread.discard(message.partition())
                else:
                    numbers.append(int(message.value() or b""))
            return not unread

        until("all partitions are read", is_at_end)
    finally:
        consumer.close()
    return sorted(numbers)


def assert_copies(servers: str, value: str = "tea") -> None:
    """A client uses groups and transactions."""
    assert execute(sys.executable, TESTS / "install" / "client.py", servers, value).stdout == f"{value}\n"
