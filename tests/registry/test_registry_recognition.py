"""Does the registry recognise a schema that it has, whoever stored it and however it is spelled?"""

import base64
import hashlib
import json
import uuid
from contextlib import contextmanager
from pathlib import Path

import pytest
from google.protobuf.descriptor_pb2 import FileDescriptorProto

from harness.schemas_topic import stored, write
from harness.topics import create_topic
from harness.web import avro, registry_for

POST, LOOK_UP = "POST /subjects/s/versions", "POST /subjects/s"
# The records that the program of commit f77e855c left in its topic, and its responses to requests.
RELEASED = Path(__file__).parent / "released_topic.jsonl"

CONTRACT = {
    "metadata": {"tags": {"b": ["Y", "X"], "a": ["Z"]}, "properties": {"owner": "é", "b": "1"}, "sensitive": ["b"]},
    "ruleSet": {
        "domainRules": [{"name": "hide", "type": "ENCRYPT", "tags": ["PII"], "params": {"k": "v"}, "disabled": True}],
        "migrationRules": [
            {"name": "m", "doc": "d", "kind": "CONDITION", "mode": "UPGRADE", "expr": "e"}
            | {"onSuccess": "NONE", "onFailure": "DLQ"}
        ],
        "enableAt": "CLIENT",
    },
}
INT = {"schema": '"int"'}
# Confluent's class `Schema` computed these for INT.
GUID_WITH_CONTRACT = "f0ee9c47-2ce1-813b-dc74-325e1c124a9a"
GUID_AS_VERSION_2 = "75b38dc3-3cb5-df5a-463e-26bc6ac19a23"


@pytest.fixture
def take_over(module_brokers, topic):
    @contextmanager
    def start(*records):
        broker = module_brokers.share("corelane-2")
        create_topic(broker, topic, cleanup_policy="compact")
        write(broker, topic, records)
        with registry_for(broker.address, topic) as registry:
            yield registry

    return start


@pytest.fixture
def registry(take_over):
    with take_over() as registry:
        yield registry


def proto(text):
    return {"schemaType": "PROTOBUF", "schema": f'syntax = "proto3";\n\n{text}\n'}


def refers(name, subject):
    return {"references": [{"name": name, "subject": subject, "version": 1}]}


def test_a_topic_of_the_last_release_gives_the_same_answers(take_over):
    lines = [json.loads(line) for line in RELEASED.read_text().splitlines()]
    with take_over(*(line["record"] for line in lines if "record" in line)) as registry:
        for line in (line for line in lines if "sent" in line):
            sent, old = line["sent"], line["response"]
            path = f"/subjects/{old['subject']}"
            assert registry.call(f"POST {path}", sent) == registry.call(f"POST {path}/versions", sent) == old
            assert old.items() < registry.call(f"GET /schemas/ids/{old['id']}").items()
            assert old.items() < registry.call(f"GET /schemas/guids/{old['guid']}").items()
            if old["subject"].startswith("invalid"):
                assert registry.error(f"POST {path}-copy/versions", sent, saying="validateNewSchemas") == 42201
            registry.call(f"PUT /config/{old['subject']}-copy", {"validateNewSchemas": False})
            if old["version"] == 1:
                assert registry.register(f"{old['subject']}-copy", sent) == old["id"]
        former = lines[-1]["response"]
        assert registry.call(f"GET /schemas/guids/{former['guid']}")["id"] == former["id"]


def test_ecmascript_classes_and_blank_metadata_are_valid(registry):
    patterns = {"patternProperties": dict.fromkeys(["^[^[]+$", "[^]", "[:-@[-`]"], True)}
    assert registry.register("json", {"schemaType": "JSON", "schema": json.dumps(patterns)}) == 1
    assert registry.error(POST, {"schemaType": "JSON", "schema": '{"pattern": "[a][b"}'}, saying="unclosed") == 42201
    assert registry.register("s", INT | {"metadata": [], "ruleSet": ""}) == registry.register("t", INT)
    assert registry.error(POST, INT | {"metadata": "x"}, saying="must be an object") == 42201


def test_of_equal_versions_the_one_that_reads_the_records_alike_is_found(take_over):
    nested, field = "message N {} message O {}", "map<int32, M> a = 1;"
    bodies = [proto(f"message M {{ {one} {other} }}") for one, other in [(nested, field), (field, nested)]]
    bodies += [proto("") | {"schema": f"enum E {{ {it} }}"} for it in ("A = 1; B = 2;", "B = 2; A = 1;")]
    with take_over(*(stored("s", number, number, body) for number, body in enumerate(bodies, 1))) as registry:
        assert [registry.call(f"{LOOK_UP}?normalize=true", body)["id"] for body in bodies] == [1, 2, 3, 4]


def test_avro_references_may_be_spelled_out(registry):
    address = avro("Address", street="string")
    registry.register("address", address)
    registry.register("twin", address)
    first = registry.call(POST, avro("Person", home="Address") | refers("Address", "address"))
    inline = avro("Person", home=json.loads(address["schema"]))
    assert registry.call(LOOK_UP, inline) == registry.call(POST, inline) == first
    assert registry.error(LOOK_UP, avro("Person", home=json.loads(avro("Address")["schema"]))) == 40403
    assert registry.error(LOOK_UP, avro("Person", home="Address") | refers("Address", "twin")) == 40403
    registry.call("DELETE /subjects/s")
    assert registry.call("GET /subjects/address/versions/1/referencedby") == []
    assert registry.call("GET /subjects/address/versions/1/referencedby?deleted=true") == [first["id"]]
    registry.call("DELETE /subjects/address")
    assert "references" not in registry.call(POST, inline)


def test_a_descriptor_finds_the_text_without_its_custom_options(take_over):
    def descriptor(is_personal):
        field = {"name": "a", "number": 1, "type": "TYPE_STRING"}
        file = FileDescriptorProto(syntax="proto3", dependency=["o.proto"])
        # Field 1000, as a varint.
        file.message_type.add(name="M").field.add(**field).options.MergeFromString(bytes([0xC0, 0x3E, is_personal]))
        return plain | {"schema": base64.b64encode(file.SerializeToString()).decode()}

    options = 'import "google/protobuf/descriptor.proto"; extend google.protobuf.FieldOptions { bool pii = 1000; }'
    plain = proto('import "o.proto"; message M { string a = 1; }') | refers("o.proto", "o")
    with take_over(stored("o", 1, 1, proto(options)), stored("s", 1, 2, plain)) as registry:
        assert registry.call(LOOK_UP, descriptor(True))["id"] == registry.register("s", descriptor(True)) == 2
        text = proto('import "o.proto"; message M { string a = 1 [(pii) = true]; }')
        assert registry.error(LOOK_UP, plain | text) == 40403
        assert [registry.register("t", descriptor(flag)) for flag in (True, False, True)] == [3, 4, 3]


def test_a_stored_schema_with_an_unknown_import_is_found(take_over):
    unused, used = (proto(f'import "x.proto"; message M {{ {kind} a = 1; }}') for kind in ("int32", "x.Y"))
    with take_over(stored("s", 1, 1, used), stored("s", 2, 2, unused)) as registry:
        assert registry.register("s", used) == 1
        assert registry.register("s", unused | {"schema": "// A comment.\n" + unused["schema"]}) == 2
        for body in (used, unused):
            assert registry.error("POST /subjects/t/versions", body, saying="the import 'x.proto'") == 42201
        assert registry.register("s", proto("message M { int32 a = 1; }")) == 3


def test_import_keeps_text_and_guid(registry):
    registry.call("PUT /mode", {"mode": "IMPORT"})
    message = proto("message M {\n  reserved 6, 4;\n\n  int32 a = 1;\n}")
    bodies = [message, {"schema": '{"type":"int","b":1,"a":2}'}, {"schemaType": "JSON", "schema": '{"b": 1, "a": 2}'}]
    for number, body in enumerate(bodies, 1):
        registry.call(f"{POST}?normalize=true", body | {"id": number})
        guid = uuid.UUID(bytes=hashlib.md5(body["schema"].encode()).digest())
        assert registry.call(f"GET /schemas/guids/{guid}?format=unknown")["schema"] == body["schema"]
    respelled = proto("message M { reserved 6, 4; int32 a = 1; }") | {"id": 1}
    assert registry.call("POST /subjects/t/versions", respelled)["schema"] == message["schema"]
    assert registry.call(POST, {"schema": '/* Other libraries fail here. */ "int"', "id": 4})["schema"] == '"int"'
    numbered = INT | {"id": 5, "metadata": {"properties": {"confluent:version": "2"}}}
    assert registry.call(POST, numbered)["guid"] == GUID_AS_VERSION_2
    assert registry.error(POST, INT | CONTRACT | {"id": 6}, saying="sensitive") == 42205
    ruled = INT | {"ruleSet": CONTRACT["ruleSet"]}
    assert registry.error(POST, ruled | {"id": 4}, saying="another schema") == 42205
    assert registry.call(POST, ruled | {"id": 6})["ruleSet"] == CONTRACT["ruleSet"]
    assert registry.call("PUT /mode", {"mode": None}) == {"mode": None}
    assert registry.register("u", message) == 1


def test_metadata_and_rules_give_confluents_guid(take_over):
    with take_over(stored("s", 1, 7, INT | CONTRACT)) as registry:
        assert registry.call(f"GET /schemas/guids/{GUID_WITH_CONTRACT}")["guid"] == GUID_WITH_CONTRACT


def test_a_chosen_version_gets_a_new_id(registry):
    def numbers(body):
        response = registry.call(POST, body)
        return response["id"], response["version"], response["metadata"]["properties"]["confluent:version"]

    assert registry.register("s", INT) == registry.register("s", INT | {"version": -1}) == 1
    assert registry.error(POST, INT | {"version": 3}, saying="is 2") == 42201
    second = registry.call(POST, INT | {"version": 2})
    assert (second["id"], second["guid"]) == (2, GUID_AS_VERSION_2)
    assert [registry.call(LOOK_UP, body)["version"] for body in (INT, second)] == [1, 2]
    assert numbers({"schema": '"long"'}) == numbers({"schema": '"long"'}) == (3, 3, "3")
    rollback = INT | {"version": -1}
    assert registry.error(POST, rollback) == 40901
    registry.call(f"{POST}?force=true", rollback)
    assert numbers(rollback) == (4, 4, "4")


def test_validation_can_be_turned_off(take_over):
    fields = [{"name": "a", "type": "int", "default": None}]
    flawed = {"schema": json.dumps({"type": "record", "name": "R", "fields": fields})}
    with take_over(({"keytype": "CONFIG", "magic": 0}, {"validateNewSchemas": False})) as registry:
        assert registry.register("t", flawed) == 1
        assert registry.error(POST, avro("a-b"), saying="not a valid name") == 42201
        assert registry.call("PUT /config/s", {"validateNewSchemas": True}) == {"validateNewSchemas": True}
        test = "POST /compatibility/subjects/s/versions"
        assert registry.error(POST, flawed) == registry.error(test, flawed) == 42201
        verdict = registry.call(f"{test}?verbose=true", flawed)
        assert not verdict["is_compatible"]
        assert "expected int, found null" in verdict["messages"][0]


def test_the_global_context_applies_and_can_be_changed(take_over, capfd):
    key = {"subject": ":.__GLOBAL:", "magic": 0}
    mode, config = ({"keytype": kind} | key for kind in ("MODE", "CONFIG"))
    records = [(mode, {"mode": "READONLY"}), (config, {"compatibilityLevel": "FULL"}), ({"keytype": "ASSOC"}, {})]
    with take_over(*records) as registry:
        assert registry.error(POST, INT, saying="read-only") == 42205
        registry.call("DELETE /mode/:.__GLOBAL:")
        assert registry.register("s", INT) == 1
        assert registry.error(POST, {"schema": '"long"'}, saying="FULL") == 40901
    assert "associations are not supported" in capfd.readouterr().err
