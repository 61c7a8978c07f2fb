"""Prints all orders in the form of one schema. The deserializer gets each writer's schema from the registry."""

import argparse
import json
from contextlib import closing
from pathlib import Path

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, TopicPartition
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer
from confluent_kafka.serialization import MessageField, SerializationContext

TOPIC = "orders"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("schema", type=Path, help="the file with the reader's schema")
    parser.add_argument("--bootstrap-server", default="localhost:9092")
    parser.add_argument("--registry", default="http://localhost:8081")
    arguments = parser.parse_args()

    registry = SchemaRegistryClient({"url": arguments.registry})
    deserialize = AvroDeserializer(registry, arguments.schema.read_text("utf-8-sig"))
    settings = {
        "bootstrap.servers": arguments.bootstrap_server,
        "group.id": "evolution",
        "enable.auto.commit": False,
        "enable.partition.eof": True,
    }
    with closing(Consumer(settings)) as consumer:
        unread = set(consumer.list_topics(TOPIC, timeout=15).topics[TOPIC].partitions)
        if not unread:
            raise SystemExit(f"There is no topic {TOPIC} yet. Run produce.py first.")
        consumer.assign([TopicPartition(TOPIC, partition, OFFSET_BEGINNING) for partition in unread])
        while unread:
            if (record := consumer.poll(15)) is None:
                raise SystemExit("The broker has stopped answering.")
            if (error := record.error()) is None:
                print(json.dumps(deserialize(record.value(), SerializationContext(TOPIC, MessageField.VALUE))))
            elif error.code() == KafkaError._PARTITION_EOF:
                unread -= {record.partition()}
            else:
                raise SystemExit(error.str())


if __name__ == "__main__":
    main()
