"""A client that runs in the network of a container.

    python -m install.client ADDRESS VALUE    writes VALUE, copies it in a transaction, and prints the copy
"""

import sys
import time
from typing import Any

from confluent_kafka import Consumer, Producer

SECONDS_MAX = 60


def read_one(address: str, topic: str) -> tuple[Any, bytes]:
    """A member of the topic's group, and the first committed value that the group has not read."""
    settings = {"group.id": f"{topic}-readers", "auto.offset.reset": "earliest", "enable.auto.commit": False}
    consumer = Consumer({"bootstrap.servers": address, "topic.metadata.refresh.interval.ms": 500, **settings})
    consumer.subscribe([topic])
    deadline = time.monotonic() + SECONDS_MAX
    while (message := consumer.poll(0.1)) is None or message.error():
        assert time.monotonic() < deadline, f"no record in {topic}: {message and message.error()}"
    return consumer, message.value() or b""


def copy(address: str, value: str) -> None:
    producer = Producer({"bootstrap.servers": address, "transactional.id": "copier"})
    producer.init_transactions(SECONDS_MAX)
    producer.begin_transaction()
    producer.produce("orders", value.encode())
    producer.commit_transaction(SECONDS_MAX)

    consumer, order = read_one(address, "orders")
    producer.begin_transaction()
    producer.produce("copies", order)
    offsets = consumer.position(consumer.assignment())
    producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata(), SECONDS_MAX)
    producer.commit_transaction(SECONDS_MAX)
    consumer.close()

    consumer, copied = read_one(address, "copies")
    consumer.commit(asynchronous=False)
    consumer.close()
    print(copied.decode())


if __name__ == "__main__":
    copy(*sys.argv[1:])
