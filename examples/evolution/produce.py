"""Sends one order to the topic orders. The serializer registers the schema first."""

import argparse
import json
from pathlib import Path

from confluent_kafka import KafkaError, Message, Producer
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.schema_registry.error import SchemaRegistryError
from confluent_kafka.serialization import MessageField, SerializationContext

TOPIC = "orders"


def report(error: KafkaError | None, record: Message) -> None:
    if error:
        raise SystemExit(f"The order was not delivered: {error.str()}. Is the broker running?")
    schema_id = int.from_bytes((record.value() or b"")[1:5], "big")
    print(f"sent with schema id {schema_id}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("schema", type=Path, help="the file with the writer's schema")
    parser.add_argument("order", help="the order as JSON")
    parser.add_argument("--bootstrap-server", default="localhost:9092")
    parser.add_argument("--registry", default="http://localhost:8081")
    arguments = parser.parse_args()

    registry = SchemaRegistryClient({"url": arguments.registry})
    try:
        # A strict serializer refuses fields that the schema lacks. By default it would drop them.
        settings = {"validate.strict.allow.default": True}
        serialize = AvroSerializer(registry, arguments.schema.read_text("utf-8-sig"), conf=settings)
        value = serialize(json.loads(arguments.order), SerializationContext(TOPIC, MessageField.VALUE))
    except SchemaRegistryError as error:
        raise SystemExit(f"refused: {error.error_message}") from None
    except (OSError, ValueError, TypeError) as error:
        raise SystemExit(f"Check the schema file and the order: {error}") from None

    producer = Producer({"bootstrap.servers": arguments.bootstrap_server, "delivery.timeout.ms": 15_000})
    producer.produce(TOPIC, value, on_delivery=report)
    producer.flush()


if __name__ == "__main__":
    main()
