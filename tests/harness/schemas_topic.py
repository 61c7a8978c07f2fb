"""Fills the topic of a schema registry as another registry would."""

import json
from collections.abc import Iterable, Sequence
from typing import Any

from confluent_kafka import Producer

from harness.broker import Broker

Members = dict[str, Any]


def write(broker: Broker, topic: str, records: Iterable[Sequence[Members | str | None]]) -> None:
    producer = Producer({"bootstrap.servers": broker.address, "compression.type": "gzip", "enable.idempotence": True})
    for record in records:
        key, value = (json.dumps(part) if isinstance(part, dict) else part for part in record)
        producer.produce(topic, key=key, value=value)
    assert producer.flush(60) == 0


def stored(subject: str, version: int, schema_id: int, body: Members) -> tuple[Members, Members]:
    key = {"subject": subject, "version": version}
    return key | {"magic": 1, "keytype": "SCHEMA"}, key | {"id": schema_id} | body
