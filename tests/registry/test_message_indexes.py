"""Do all clients mean the same nested Protobuf message by an index, although only some count the entries of maps?"""

import base64
import re
from contextlib import contextmanager

import pytest
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pool, message_factory, text_format
from google.protobuf.descriptor_pb2 import FileDescriptorProto

from harness.record_commands import ALL, Commands
from harness.schemas_topic import stored, write
from harness.topics import create_topic
from harness.web import registry_for

# Commit f29572a stored this text for itself, for GENERATED and for DESCRIPTOR.
TEXT = """syntax = "proto3";

message O {
  map<string, string> m = 1;

  message A {
    int32 a = 1;
  }
  message B {
    int32 b = 1;
  }
}
"""
# As Java's generated classes send it.
GENERATED = TEXT.replace(
    "map<string, string> m = 1;",
    "repeated .O.MEntry m = 1; message MEntry { option map_entry = true; string key = 1; string value = 2; }",
)
DESCRIPTOR = """name: "o.proto" syntax: "proto3" message_type { name: "O"
    field { name: "m" number: 1 label: LABEL_REPEATED type: TYPE_MESSAGE type_name: ".O.MEntry" }
    nested_type { name: "MEntry" options { map_entry: true }
      field { name: "key" number: 1 type: TYPE_STRING } field { name: "value" number: 2 type: TYPE_STRING } }
    nested_type { name: "A" field { name: "a" number: 1 type: TYPE_INT32 } }
    nested_type { name: "B" field { name: "b" number: 1 type: TYPE_INT32 } } }"""


@pytest.fixture
def start(module_brokers, topic):
    @contextmanager
    def with_records(*records):
        broker, schemas = module_brokers.share("corelane-1"), f"{topic}-schemas"
        create_topic(broker, schemas, cleanup_policy="compact")
        write(broker, schemas, records)
        with registry_for(broker.address, schemas) as registry:
            yield registry, Commands(broker.address, registry.url)

    return with_records


def proto(text):
    return {"schemaType": "PROTOBUF", "schema": text}


def from_python(registry, topic, registers=True):
    pool = descriptor_pool.DescriptorPool()
    pool.Add(text_format.Parse(DESCRIPTOR, FileDescriptorProto()))
    message = message_factory.GetMessageClass(pool.FindMessageTypeByName("O.A"))
    client = SchemaRegistryClient({"url": registry.url})
    serialize = ProtobufSerializer(
        message, client, {"auto.register.schemas": registers}
    )
    return serialize(message(a=7), SerializationContext(topic, MessageField.VALUE))


def from_command(cli, topic):
    cli.run("produce", topic, "--value-message", "O.A", stdin='{"a":7}')
    return cli.run("consume", topic, *ALL, "--raw").stdout.removesuffix(b"\n")


def readings(registry, record):
    """The message for a consumer that counts in the text, as Java does, and for one that counts in the descriptor."""
    line, index = f"GET /schemas/ids/{record[4]}", record[7] // 2
    file = FileDescriptorProto.FromString(
        base64.b64decode(registry.call(f"{line}?format=serialized")["schema"])
    )
    nested = re.findall(r"message (\w+)", registry.call(line)["schema"])[1:]
    return nested[index], file.message_type[0].nested_type[index].name


def test_a_text_with_a_map(start, topic):
    with start() as (registry, cli):
        assert registry.register(f"{topic}-value", proto(TEXT)) == 1
        assert readings(registry, from_command(cli, topic)) == ("A", "A")
        assert from_python(registry, topic, registers=False)[4] == 1
        record = from_python(registry, topic)
        assert readings(registry, record) == ("A", "A")
        assert record == from_python(registry, topic, registers=False)
        cli.run("produce", topic, "--raw", stdin=record)
        assert cli.out("consume", topic, *ALL) == '{"a":7}\n' * 2


def test_entries_that_a_client_sends_are_kept(start, topic):
    with start() as (registry, cli):
        record = from_python(registry, topic)
        assert readings(registry, record) == ("A", "A")
        assert from_command(cli, topic) == record
        assert registry.register("java", proto(GENERATED)) == 1
        assert (
            registry.call(
                "POST /subjects/sorted/versions?normalize=true", proto(GENERATED)
            )["schema"]
            == TEXT
        )


def test_a_text_with_a_map_does_not_get_the_id_of_one_with_entries(start):
    with start() as (registry, _):
        assert [registry.register("s", proto(text)) for text in (GENERATED, TEXT) * 2] == [1, 2, 1, 2]


def test_a_version_of_the_last_release_keeps_its_id_and_its_descriptor(start):
    with start(stored("old-value", 1, 7, proto(TEXT))) as (registry, _):
        for topic, registers in [("old", False), ("old", True), ("new", True)]:
            record = from_python(registry, topic, registers)
            assert (record[4], readings(registry, record)[1]) == (7, "A")
        for text in (GENERATED, TEXT):
            assert [
                registry.register(subject, proto(text))
                for subject in ("old-value", "java")
            ] == [7, 7]


def test_a_lone_public_import(start, topic):
    with start(stored("o", 1, 1, proto(TEXT))) as (registry, cli):
        references = [{"name": "o.proto", "subject": "o", "version": 1}]
        registry.register(
            f"{topic}-value",
            proto('import public "o.proto";') | {"references": references},
        )
        assert from_command(cli, topic)[4:8] == bytes([2, 4, 0, 0])
        assert cli.out("consume", topic, *ALL) == '{"a":7}\n'
