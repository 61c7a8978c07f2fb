"""Each call of the REST API, with its errors. Every test has an empty registry of its own."""

import hashlib
import json
import time
import uuid
from urllib.parse import quote

import pytest

from harness.web import avro, registry_for

POST = "POST /subjects/s/versions"
REFERRER = avro("Outer", inner="Inner") | {"references": [{"name": "Inner", "subject": "inner", "version": 1}]}


@pytest.fixture
def registry(module_brokers, topic):
    with registry_for(module_brokers.share("corelane-2").address, topic) as registry:
        yield registry


def test_an_empty_registry_answers_the_probes_of_tools(registry):
    assert registry.call("GET /") == {}
    assert registry.call("GET /subjects/") == registry.call("GET /schemas") == []
    assert registry.call("GET /contexts") == ["."]
    assert registry.call("GET /contexts?offset=1") == []
    assert registry.call("GET /v1/metadata/deployment") == {"attributes": []}
    assert sorted(registry.call("GET /schemas/types")) == ["AVRO", "JSON", "PROTOBUF"]
    assert registry.call("GET /config") == {"compatibilityLevel": "BACKWARD"}
    assert registry.call("GET /mode") == {"mode": "READWRITE"}
    assert len(registry.call("GET /v1/metadata/id")["scope"]["clusters"]["kafka-cluster"]) == 22
    assert registry.call("GET /v1/metadata/version")["version"].count(".") == 2
    assert registry.send("GET /")[0].headers["Content-Type"] == "application/vnd.schemaregistry.v1+json"
    assert registry.send("GET /", Accept="application/json")[0].headers["Content-Type"] == "application/json"


def test_a_schema_has_one_id_and_is_found_in_every_way(registry):
    first, second = avro(a="int"), avro(a="long")
    start_ms = time.time_ns() // 10**6
    ids = [registry.register(*pair) for pair in [("s", first), ("s", second), ("s", first), ("t", first)]]
    assert ids == [1, 2, 1, 1]
    guid = str(uuid.UUID(bytes=hashlib.md5(second["schema"].encode()).digest()))
    expected = {"subject": "s", "version": 2, "id": 2, "guid": guid, "schemaType": "AVRO", **second}
    assert registry.call("POST /subjects/s", second | {"addedByANewerClient": 1}) == expected
    expected["ts"] = registry.call("GET /schemas")[1]["ts"]
    assert start_ms <= expected["ts"] <= time.time() * 1000
    for path in ["schemas/ids/2", "subjects/s/versions/2", "subjects/:.:s/versions/latest", "subjects/s/versions/-1"]:
        assert registry.call(f"GET /{path}") == expected
        assert registry.send(f"GET /{path}/schema")[1].decode() == second["schema"]
    assert registry.call(f"GET /schemas/guids/{guid}") == expected
    assert registry.call(f"GET /schemas/guids/{guid}/ids") == [{"context": ".", "id": 2}]
    assert registry.call("GET /schemas/ids/1/subjects") == ["s", "t"]
    assert registry.call("GET /schemas/ids/2/versions") == [{"subject": "s", "version": 2}]
    assert registry.call("GET /schemas/ids/1?fetchMaxId=True")["maxId"] == 2
    assert registry.call("GET /schemas/ids/1?subject=t")["subject"] == "t"
    assert registry.call("GET /schemas?latestOnly=true&subjectPrefix=s") == [expected]
    assert registry.call("GET /schemas?offset=1&limit=1") == [expected]
    assert registry.call("GET /subjects/s/versions?limit=-1") == [1, 2]
    assert registry.error("POST /subjects/t", second) == 40403


def test_names_and_texts_survive_any_spelling(registry):
    subject = 'a/b "c"\\ %20+ü<😀>?'
    registry.register(subject, avro(a="int"))
    assert registry.call("GET /subjects") == [subject]
    untidy = "\ufeff" + json.dumps(json.loads(avro(a="int")["schema"]), indent=2).replace("\n", "\r\n")
    body = {"schema": untidy, "references": None, "metadata": None, "ruleSet": {"domainRules": []}, "id": -1}
    assert registry.register(subject, json.dumps(body).encode("utf-8-sig")) == 1
    assert registry.call(f"GET /subjects/{quote(subject, safe='')}/versions") == [1]


def test_each_level_accepts_exactly_its_changes(registry):
    # A reader needs its fields in the writer, so subsets are backward compatible and supersets forward compatible.
    histories = {"fewer": "ab ab a", "more": "a a ab", "same": "a a a", "like latest": "b a a", "other": "a a b"}
    for level, accepted in {
        "NONE": set(histories),
        "BACKWARD": {"fewer", "same", "like latest"},
        "BACKWARD_TRANSITIVE": {"fewer", "same"},
        "FORWARD": {"more", "same", "like latest"},
        "FORWARD_TRANSITIVE": {"more", "same"},
        "FULL": {"same", "like latest"},
        "FULL_TRANSITIVE": {"same"},
    }.items():
        for name, history in histories.items():
            subject = level + name.replace(" ", "")
            # Namespaces make the versions differ, and do not affect compatibility.
            *old, new = [avro(f"v{n}.R", **dict.fromkeys(fields, "int")) for n, fields in enumerate(history.split())]
            registry.call(f"PUT /config/{subject}", {"compatibility": "NONE"})
            for schema in old:
                registry.register(subject, schema)
            registry.call(f"PUT /config/{subject}", {"compatibility": level})
            verdict = registry.call(f"POST /compatibility/subjects/{subject}/versions?verbose=true", new)
            assert verdict["is_compatible"] == (not verdict["messages"]) == (name in accepted), subject
            status = registry.send(f"POST /subjects/{subject}/versions", new)[0].status
            assert status == (200 if name in accepted else 409), subject


def test_compatibility_with_one_version(registry):
    test = "POST /compatibility/subjects/s/versions"
    assert registry.call(f"{test}/latest", avro()) == {"is_compatible": True}
    registry.register("s", avro(amount="int"))
    registry.register("s", avro(amount="double"))
    assert [registry.call(f"{test}/{v}", avro(amount="long"))["is_compatible"] for v in (1, 2)] == [True, False]
    assert registry.error(f"{test}/3", avro()) == 40402
    assert registry.error(POST, avro(amount="long"), saying="oldSchemaVersion: 2") == 40901
    assert registry.error(POST, {"schemaType": "JSON", "schema": "{}"}) == 40901


def test_a_subject_inherits_each_setting_that_it_lacks(registry):
    assert registry.call("PUT /config", {"compatibility": "full"}) == {"compatibility": "FULL"}
    assert registry.error("GET /config/s") == 40408
    assert registry.call("GET /config/s?defaultToGlobal=true") == {"compatibilityLevel": "FULL"}
    registry.call("PUT /config/s", {"normalize": True})
    assert registry.call("GET /config/s") == {"compatibilityLevel": "FULL", "normalize": True}
    one, swapped, wider = (
        {"schemaType": "JSON", "schema": json.dumps({"properties": {name: {"type": "string"} for name in names}})}
        for names in ("ab", "ba", "abc")
    )
    assert registry.register("s", swapped) == registry.register("s", one)
    assert registry.error(POST, wider) == 40901
    registry.call("PUT /config/s", {"compatibilityPolicy": "LENIENT"})
    assert registry.register("s", wider) == 2
    assert registry.call("DELETE /config/s")["normalize"]
    assert registry.error("POST /subjects/s", swapped) == 40403
    assert registry.call("POST /subjects/s?normalize=true", swapped)["id"] == 1
    assert registry.call("DELETE /config") == {"compatibilityLevel": "FULL"}
    assert registry.call("GET /config") == {"compatibilityLevel": "BACKWARD"}


def test_deletion_is_soft_and_then_permanent(registry):
    registry.register("s", avro(a="int"))
    registry.register("s", avro(a="long"))
    registry.call("PUT /config/s", {"compatibility": "BACKWARD"})
    assert registry.error("DELETE /subjects/s/versions/2?permanent=true") == 40407
    assert registry.call("DELETE /subjects/s/versions/latest") == 2
    assert registry.error("DELETE /subjects/s/versions/2") == 40406
    assert registry.error("GET /subjects/s/versions/2") == 40402
    assert registry.call("GET /subjects/s/versions/2?deleted=true") == registry.call("GET /schemas/ids/2")
    assert registry.call("GET /subjects/s/versions?deletedOnly=true") == [2]
    assert registry.register("s", avro(a="long")) == 2
    assert registry.call("GET /subjects/s/versions?deleted=true") == [1, 3]
    assert registry.error("DELETE /subjects/s?permanent=true") == 40405
    assert registry.call("DELETE /subjects/s") == [1, 3]
    assert registry.error("DELETE /subjects/s") == 40404
    assert (registry.call("GET /subjects"), registry.call("GET /subjects?deleted=true")) == ([], ["s"])
    assert registry.call("DELETE /subjects/s/versions/1?permanent=true") == 1
    assert registry.call("DELETE /subjects/s?permanent=true") == [3]
    assert (registry.error("GET /schemas/ids/2"), registry.error("GET /config/s")) == (40403, 40408)
    assert registry.register("s", avro(b="string")) == 3


def test_references_are_resolved_pinned_and_protected(registry):
    assert registry.error(POST, REFERRER, saying="subject 'inner'") == 42201
    registry.register("inner", avro("Inner", a="int"))
    registry.register("s", REFERRER)
    top = avro("Top", outer="Outer") | {"references": [{"name": "Outer", "subject": "s", "version": -1}]}
    assert registry.call("POST /subjects/top/versions", top)["references"][0]["version"] == 1
    resolved = registry.call("GET /schemas/ids/3/schema?format=resolved")
    assert resolved["fields"][0]["type"]["fields"][0]["type"]["fields"] == [{"name": "a", "type": "int"}]
    assert registry.call("GET /subjects/inner/versions/1/referencedby") == [2]
    assert registry.error("DELETE /subjects/inner") == registry.error("DELETE /subjects/inner/versions/1") == 42206
    for subject in ["top", "s", "inner"]:
        registry.call(f"DELETE /subjects/{subject}")
    assert registry.error("DELETE /subjects/inner?permanent=true") == 42206
    assert registry.error("POST /subjects/other/versions", REFERRER) == 42201


def test_read_only_modes(registry):
    registry.register("s", avro(a="int"))
    assert registry.call("PUT /mode", {"mode": "READONLY"}) == {"mode": "READONLY"}
    for line, body in [(POST, avro()), ("DELETE /subjects/s", None), ("PUT /config", {"compatibility": "NONE"})]:
        assert registry.error(line, body, saying="read-only") == 42205
    assert registry.register("s", avro(a="int")) == 1
    assert registry.error("GET /mode/s") == 40409
    registry.call("PUT /mode/s", {"mode": "READWRITE"})
    assert registry.register("s", avro(a="long")) == 2
    registry.call("PUT /mode", {"mode": "READONLY_OVERRIDE"})
    assert registry.error(POST, avro()) == 42205
    registry.call("DELETE /mode")
    assert registry.call("DELETE /mode/s") == {"mode": "READWRITE"}


def test_import_keeps_the_callers_numbers_and_replaces_nothing(registry):
    registry.register("s", avro(a="int"))
    imported = avro(b="string") | {"id": 70, "version": 5}
    assert registry.error(POST, imported, saying="IMPORT") == 42205
    assert registry.error("PUT /mode/s", {"mode": "IMPORT"}, saying="force=true") == 42205
    registry.call("PUT /mode/s?force=true", {"mode": "IMPORT"})
    assert registry.register("s", imported) == registry.register("s", imported) == 70
    assert registry.call("GET /subjects/s/versions") == [1, 5]
    assert registry.error(POST, avro()) == registry.error(POST, avro() | {"id": 70}) == 42205
    assert registry.error(POST, avro() | {"id": 71, "version": 5}) == 42207
    assert registry.register("t", avro()) == 71
    registry.register("s", avro("Last") | {"id": 2**31 - 1})
    assert registry.error("POST /subjects/u/versions", avro("Beyond"), saying="highest id") == 42205


def test_bad_and_unsupported_requests_say_why_and_change_nothing(registry):
    for line, body, code, saying in [
        (POST, b"", 400, "JSON"),
        (POST, b"\xff{", 400, "JSON"),
        (POST, b'{"schema":' + b"[" * 100_000, 400, "recursion"),
        (POST, b" " * (2**20 + 1), 413, "references"),
        (POST, {"schema": {"type": "int"}}, 42201, "as a string"),
        (POST, {"schema": "[" * 100_000}, 42201, "Invalid schema"),
        (POST, avro(a="nothing"), 42201, "nothing"),
        (POST, avro() | {"schemaType": "XML"}, 42201, "PROTOBUF"),
        (POST, {"schema": "{}", "schematype": "JSON"}, 42201, "'schematype'"),
        (POST, avro() | {"propagateSchemaTags": True}, 42205, "not support the field 'propagateSchemaTags'"),
        (POST, avro() | {"metadata": {"properties": {"a": "b"}}}, 42205, "not support the field 'metadata'"),
        (POST, avro() | {"ruleSet": {"domainRules": [{"name": "r"}]}}, 42205, "not support the field 'ruleSet'"),
        (f"{POST}?normalize=yes", avro(), 400, "true or false"),
        ("POST /subjects/:.other:s/versions", avro(), 42205, "not support contexts"),
        ("POST /subjects/a%0Ab/versions", avro(), 42208, "control"),
        ("POST /subjects/%FF/versions", avro(), 400, "UTF-8"),
        ("GET /contexts/.other/subjects", None, 42205, "not support contexts"),
        ("GET /schemas/ids/1?subject=:.other:", None, 42205, "not support contexts"),
        ("GET /schemas?ruleType=CEL", None, 42205, "ruleType"),
        ("GET /dek-registry/v1/keks", None, 404, "not support field encryption"),
        ("GET /subjects?limit=many", None, 400, "limit"),
        ("GET /subjects/s/versions", None, 40401, "'s'"),
        ("GET /subjects/s/versions/0", None, 42202, "latest"),
        ("GET /schemas/ids/99999999999", None, 40403, "not found"),
        ("PUT /config", {"compatibility": "SIDEWAYS"}, 42203, "FULL_TRANSITIVE"),
        ("PUT /config", {"compatibility": "NONE", "alias": "t"}, 42205, "not support the setting 'alias'"),
        ("PUT /config", {"compatibility": "NONE", "validate": False}, 42205, "not support the setting 'validate'"),
        ("PUT /config", {}, 42203, "sets nothing"),
        ("PUT /mode", {"mode": "FORWARD"}, 42204, "IMPORT"),
    ]:
        assert registry.error(line, body, saying) == code, line
    assert registry.send(POST, avro(), Origin="https://page.example")[0].status == 403
    assert registry.send("GET /subjects", Host="page.example")[0].status == 403
    assert registry.call("GET /subjects") == []
    assert registry.call("GET /config") == {"compatibilityLevel": "BACKWARD"}
