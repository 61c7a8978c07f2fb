"""The produce form begins with the topic's schema, and Confluent's deserializers read its samples."""

import base64
import datetime
import json
import uuid

import pytest
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer
from confluent_kafka.serialization import SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory, timestamp_pb2
from playwright.sync_api import expect

from console.test_replay import allow
from harness.web import avro

MOMENT = datetime.datetime(2026, 1, 31, 14, 5, 9, tzinfo=datetime.UTC)
# For each format: a schema, and a recursive one that refers to it.
SCHEMAS = {
    "AVRO": (
        avro("Line", sku="string", price={"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2})[
            "schema"
        ],
        avro(
            "Order",
            id={"type": "string", "logicalType": "uuid"},
            at={"type": "long", "logicalType": "timestamp-micros"},
            lines={"type": "array", "items": "Line"},
            parent=["null", "Order"],
            note=["null", "int", "string"],
        )["schema"],
    ),
    "JSON": (
        '{"type":"object","properties":{"sku":{"type":"string","pattern":"^[A-Z]-[0-9]{3}$"}},"required":["sku"]}',
        json.dumps(
            {
                "type": "object",
                "required": ["lines"],
                "additionalProperties": False,
                "properties": {
                    "at": {"type": "string", "format": "date-time"},
                    "parent": {"$ref": "#"},
                    "lines": {"type": "array", "items": {"$ref": "Line"}, "minItems": 1},
                },
            }
        ),
    ),
    "PROTOBUF": (
        'syntax = "proto3"; message Line { string sku = 1; }',
        """syntax = "proto3"; import "Line"; import "google/protobuf/timestamp.proto";
        message Order { repeated Line lines = 1; Order parent = 2; google.protobuf.Timestamp at = 3; }
        message Refund { string reason = 1; }""",
    ),
}


@pytest.mark.parametrize("kind", SCHEMAS)
def test_the_untouched_form_sends_what_consumers_read(site, tab, topic, kind):
    line, order = ({"schema": text, "schemaType": kind} for text in SCHEMAS[kind])
    site.registry.register(f"{topic}-key", {"schema": '"long"'})
    references = [{"name": "Line", "subject": topic, "version": 1}]
    ids = [
        site.registry.register(topic, line),
        site.registry.register(f"{topic}-value", order | {"references": references}),
    ]
    tab.confirms = False
    tab.open("/produce", topic=topic, partition=0)
    tab.submit("Send")
    [(key, value, _)] = site.read(topic, 1)
    client = SchemaRegistryClient({"url": site.registry.url, "basic.auth.user.info": site.registry.login})
    assert AvroDeserializer(client)(key, SerializationContext(topic, "key")) == 0
    context = SerializationContext(topic, "value")
    if kind == "AVRO":
        read = AvroDeserializer(client)(value, context)
        assert isinstance(read.pop("id"), uuid.UUID)
        assert read == {"at": MOMENT, "lines": [{"sku": "text", "price": 0}], "parent": None, "note": 0}
    elif kind == "JSON":
        read = JSONDeserializer(None, schema_registry_client=client)(value, context)
        assert read == {"at": "2026-01-31T14:05:09Z", "lines": [{"sku": "A-000"}]}
    else:
        read = ProtobufDeserializer(order_class(site, ids), schema_registry_client=client)(value, context)
        assert (read.lines[0].sku, read.at.seconds) == ("text", MOMENT.timestamp())
        tab.open("/produce", topic=topic)
        tab.fill(value_message="Refund")
        tab.button("Insert sample").last.click()
        expect(tab.page.locator('[name="value"]')).to_have_value('{\n  "reason": "text"\n}')


def order_class(site, ids):
    pool = descriptor_pool.DescriptorPool()
    pool.AddSerializedFile(timestamp_pb2.DESCRIPTOR.serialized_pb)
    for name, number in zip(["Line", "Order"], ids, strict=True):
        serialized = site.registry.call(f"GET /schemas/ids/{number}?format=serialized")["schema"]
        file = descriptor_pb2.FileDescriptorProto.FromString(base64.b64decode(serialized))
        file.name = name
        pool.Add(file)
    return message_factory.GetMessageClass(pool.FindMessageTypeByName("Order"))


def test_a_quoted_decimal_must_be_corrected(site, tab, topic):
    site.registry.register(f"{topic}-value", {"schema": SCHEMAS["AVRO"][0]})
    for price in ("12.50", "5"):
        tab.open("/produce", topic=topic, partition=0)
        tab.refused("Send", "leave out the quotes", value=json.dumps({"sku": "a", "price": price}))


def test_another_format_needs_a_confirmation(site, tab, topic):
    site.registry.register(f"{topic}-value", avro("Endless", inner="Endless"))
    tab.open("/produce", topic=topic, partition=0)
    tab.sees("There is no sample")
    warning = tab.page.locator(".warning")
    expect(warning).to_be_hidden()
    tab.fill(value_format="text", value="dismissed")
    expect(warning).to_be_visible()
    tab.confirms = False
    tab.button("Send").click()
    tab.confirms = True
    tab.submit("Send", value="confirmed")
    assert tab.values() == ["confirmed"]
    tab.open("/produce", topic=topic, partition=0, offset=0)
    expect(warning).to_be_visible()


def test_a_user_who_may_not_ask_the_registry_is_warned(site, new_tab, topic):
    site.add_user("writer")
    allow(site, "writer", "WRITE", topic)
    tab = new_tab(site.url).log_in("writer")
    tab.open("/produce", topic=topic)
    tab.sees("cannot tell whether this topic's values need a schema", ".warning:visible")
