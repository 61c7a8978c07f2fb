"""The schema registry with real clients: confluent-kafka's serializers, franz-go, and the two clients of npm."""

import json
import os
import subprocess
from contextlib import closing

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import (
    Schema,
    SchemaReference,
    SchemaRegistryClient,
    SchemaRegistryError,
    header_schema_id_serializer,
)
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.confluent import meta_pb2
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory, text_format, timestamp_pb2
from google.type import money_pb2

from harness.broker import free_port
from harness.drivers import GoProgram
from harness.paths import TESTS, WORK

SECONDS_MAX = 120
USER = {"name": "Zoë", "address": {"city": "Köln"}}


@pytest.fixture(scope="module")
def broker(module_brokers):
    return module_brokers.share("corelane-2", **{"corelane.registry.address": f"127.0.0.1:{free_port()}"})


@pytest.fixture
def url(broker):
    return f"http://{broker.settings['corelane.registry.address']}"


def connect(url):
    """Each serializer and deserializer gets its own client, so that none finds a schema in another's cache."""
    return SchemaRegistryClient({"url": url})


class Avro:
    """A user with a reference to an address. `age` is the type of one more optional field."""

    number = "int"

    def __init__(self, url, age=None, settings=None):
        address = {"type": "record", "name": "shop.Address", "fields": [{"name": "city", "type": "string"}]}
        registry = connect(url)
        registry.register_schema("address.avsc", Schema(json.dumps(address)))
        fields = [{"name": "name", "type": "string"}, {"name": "address", "type": "shop.Address"}]
        fields += [{"name": "age", "type": ["null", age], "default": None}] if age else []
        text = json.dumps({"type": "record", "name": "shop.User", "fields": fields})
        schema = Schema(text, "AVRO", [SchemaReference("shop.Address", "address.avsc", 1)])
        self.value = USER | ({"age": None} if age else {})
        self.serialize = AvroSerializer(registry, schema, conf=settings)
        self.deserialize = AvroDeserializer(connect(url), schema)


class Json:
    number = "integer"

    def __init__(self, url, age=None, settings=None):
        address = {"$id": "address.json", "type": "object", "properties": {"city": {"type": "string"}}}
        registry = connect(url)
        registry.register_schema("address.json", Schema(json.dumps(address), "JSON"))
        properties = {"name": {"type": "string"}, "address": {"$ref": "address.json"}}
        properties |= {"age": {"type": age}} if age else {}
        text = json.dumps({"title": "User", "type": "object", "properties": properties, "additionalProperties": False})
        schema = Schema(text, "JSON", [SchemaReference("address.json", "address.json", 1)])
        self.value = USER
        self.serialize = JSONSerializer(schema, registry, conf=settings)
        self.deserialize = JSONDeserializer(schema, schema_registry_client=connect(url))


# Descriptors as protoc makes them. User is nested and precedes a map, so its index depends on their order.
ADDRESS_PROTO = """name: "shop/address.proto" package: "shop" syntax: "proto3"
    message_type { name: "Address" field { name: "city" number: 1 type: TYPE_STRING } }"""
USER_PROTO = """name: "shop/user.proto" package: "shop" syntax: "proto3"
    dependency: ["shop/address.proto", "google/protobuf/timestamp.proto", "google/type/money.proto"]
    dependency: "confluent/meta.proto"
    message_type { name: "Shop"
      nested_type { name: "User"
        field { name: "name" number: 1 type: TYPE_STRING proto3_optional: true oneof_index: 1
                options { [confluent.field_meta] { tags: "PII" } } }
        field { name: "address" number: 2 type: TYPE_MESSAGE type_name: ".shop.Address" oneof_index: 0 }
        field { name: "joined_at" number: 3 type: TYPE_MESSAGE type_name: ".google.protobuf.Timestamp" }
        field { name: "credit" number: 4 type: TYPE_MESSAGE type_name: ".google.type.Money" }
        oneof_decl { name: "place" } oneof_decl { name: "_name" } }
      nested_type { name: "StockEntry" options { map_entry: true }
        field { name: "key" number: 1 type: TYPE_STRING } field { name: "value" number: 2 type: TYPE_INT32 } }
      field { name: "stock" number: 1 label: LABEL_REPEATED type: TYPE_MESSAGE type_name: ".shop.Shop.StockEntry" } }"""


class Protobuf:
    number = "int32"

    def __init__(self, url, age=None, settings=None):
        pool = descriptor_pool.DescriptorPool()
        for module in (descriptor_pb2, timestamp_pb2, money_pb2, meta_pb2):
            pool.AddSerializedFile(module.DESCRIPTOR.serialized_pb)
        pool.Add(text_format.Parse(ADDRESS_PROTO, descriptor_pb2.FileDescriptorProto()))
        file = text_format.Parse(USER_PROTO, descriptor_pb2.FileDescriptorProto())
        if age:
            file.message_type[0].nested_type[0].field.add(name="age", number=5, type=f"TYPE_{age.upper()}")
        pool.Add(file)
        user = message_factory.GetMessageClass(pool.FindMessageTypeByName("shop.Shop.User"))
        self.value = user(**USER, joined_at={"seconds": 1}, credit={"units": 5})
        self.serialize = ProtobufSerializer(user, connect(url), settings)
        self.deserialize = ProtobufDeserializer(user, schema_registry_client=connect(url))


class TopLevelProtobuf(Protobuf):
    """With use.latest.version, confluent-kafka finds only messages that are not nested."""

    def __init__(self, url, settings=None):
        super().__init__(url)
        shop = message_factory.GetMessageClass(self.value.DESCRIPTOR.containing_type)
        self.value = shop(stock={"tea": 3})
        self.serialize = ProtobufSerializer(shop, connect(url), settings)


FORMATS = [Avro, Json, Protobuf]


def serialized(writer, topic, headers=None):
    return writer.serialize(writer.value, SerializationContext(topic, MessageField.VALUE, headers))


def through_broker(broker, topic, writer, reader):
    headers = []
    value = serialized(writer, topic, headers)
    producer = Producer({"bootstrap.servers": broker.address})
    producer.produce(topic, value, partition=0, headers=headers)
    assert producer.flush(SECONDS_MAX) == 0
    with closing(Consumer({"bootstrap.servers": broker.address, "group.id": topic})) as consumer:
        consumer.assign([TopicPartition(topic, 0, 0)])
        record = consumer.poll(SECONDS_MAX)
    return reader.deserialize(record.value(), SerializationContext(topic, MessageField.VALUE, record.headers()))


@pytest.mark.parametrize("serde", FORMATS)
def test_a_schema_evolves(broker, url, topic, serde):
    new = serde(url, age=serde.number)
    assert through_broker(broker, topic, serde(url), new) == new.value
    serialized(new, topic)
    with pytest.raises(SchemaRegistryError, match="/age") as refusal:
        serialized(serde(url, age="string"), topic)
    assert refusal.value.http_status_code == 409
    assert connect(url).get_versions(f"{topic}-value") == [1, 2]


@pytest.mark.parametrize("serde", FORMATS)
def test_a_guid_in_a_header_names_a_normalized_schema(broker, url, topic, serde):
    settings = {"schema.id.serializer": header_schema_id_serializer, "normalize.schemas": True}
    both = serde(url, settings=settings)
    assert through_broker(broker, topic, both, both) == both.value


@pytest.mark.parametrize("serde", [Avro, Json, TopLevelProtobuf])
def test_serializers_find_a_schema_without_registering_it(url, topic, serde):
    registered = serialized(serde(url), topic)
    for latest in (False, True):
        settings = {"auto.register.schemas": False, "use.latest.version": latest}
        assert serialized(serde(url, settings=settings), topic) == registered


def run(*command, **options):
    ran = subprocess.run(command, capture_output=True, text=True, timeout=SECONDS_MAX, check=False, **options)
    assert ran.returncode == 0, ran.stderr
    return json.loads(ran.stdout)


class FranzRegistry(GoProgram):
    package = "registry"


def test_franz_go(url):
    seen = run(*FranzRegistry.program(), url)
    assert "'price' has no default" in seen.pop("messages")[0]
    assert seen == {
        "types": ["AVRO", "PROTOBUF", "JSON"],
        "same id again": True,
        "same text by id": True,
        "references": [{"name": "Size", "subject": "go-size", "version": 1}],
        "version by lookup": 1,
        "referenced by": "go/orders-value",
        "delete referenced": 42206,
        "compatible": False,
        "register breaking": 40901,
        "level": "FORWARD",
        "register read-only": 42205,
        "second version": 2,
        "soft delete": [1, 2],
        "hard delete": [1, 2],
        "get deleted": 40401,
        "JSON": '{"type":"string"}',
        "PROTOBUF": 'syntax = "proto3";\n\nmessage Go {}\n',
    }


# The client of kafkajs does not implement Protobuf's message indexes, so it cannot exchange such records with others.
@pytest.mark.parametrize(("name", "formats"), [("confluent", FORMATS), ("kafkajs", [Avro, Json])])
def test_npm(url, topic, name, formats):
    writers = {f"{topic}-{serde.__name__}": serde(url) for serde in formats}
    records = [
        {"format": type(writer).__name__, "topic": own, "hex": serialized(writer, own).hex()}
        for own, writer in writers.items()
    ]
    environment = os.environ | {"NODE_PATH": str(WORK / "schemaregistry" / "node_modules")}
    driver = TESTS / "clients" / "schemaregistry" / "driver.js"
    seen = run("node", driver, name, url, input=json.dumps(records), env=environment)
    for (own, writer), record, copy in zip(writers.items(), records, seen["copies"], strict=True):
        assert copy["name"] == USER["name"]
        assert copy["hex"][:10] == record["hex"][:10], "another schema id"
        context = SerializationContext(own, MessageField.VALUE)
        assert writer.deserialize(bytes.fromhex(copy["hex"]), context) == writer.value
    assert seen["status"] == 409
    assert "TYPE_MISMATCH" in seen["message"]
    registry = connect(url)
    assert seen["ids"] == [registry.get_version(name, version).schema_id for version in (1, 2, 3)]
