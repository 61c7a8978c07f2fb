"""The registry's topic: its format, taking one over, several writers, compaction and crashes."""

import base64
import http.client
import itertools
import json
import subprocess
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress

import pytest

from harness.broker import Corelane, free_port
from harness.message_set import Message, encode
from harness.old_logs import replace_segments
from harness.schemas_topic import stored, write
from harness.topics import create_topic
from harness.waiting import until
from harness.web import Registry, avro, registry_for

QUICK_CLEANER = {"log.initial.task.delay.ms": 0, "log.cleaner.backoff.ms": 100}
# These tests meet Apache Kafka in every run, the others with --reference.
WITH_KAFKA = ("test_records_have", "test_instances_that")


@pytest.fixture(params=["corelane-2", "kafka"])
def behind(module_brokers, request):
    if request.param == "kafka" and not (request.config.option.reference or request.node.name.startswith(WITH_KAFKA)):
        pytest.skip("runs with --reference")
    return module_brokers.share(request.param, **QUICK_CLEANER)


def read(broker, topic):
    command = ["kcat", "-b", broker.address, "-C", "-t", topic, "-e", "-J", "-X", "fetch.wait.max.ms=10"]
    lines = subprocess.run(command, capture_output=True, check=True, timeout=60).stdout.splitlines()
    return [(record["key"], json.loads(record["payload"] or "null")) for record in map(json.loads, lines)]


def test_records_have_confluents_format(behind, topic):
    references = [{"name": "a.json", "subject": "t", "version": 1}]
    referrer = {"schemaType": "JSON", "schema": '{"$ref":"a.json"}', "references": references}
    with registry_for(behind.address, topic) as registry:
        registry.register("s", avro())
        registry.register("s", avro())
        registry.register("t", {"schemaType": "JSON", "schema": "{}"})
        registry.register("u", referrer)
        registry.call("PUT /config", {"compatibility": "FULL"})
        registry.call("PUT /mode/t", {"mode": "READONLY"})
        registry.call("DELETE /subjects/s")
        registry.call("DELETE /subjects/s?permanent=true")
    key, first = '{"keytype":"SCHEMA","subject":"%s","version":1,"magic":1}', {"version": 1, "deleted": False}
    assert read(behind, topic) == [
        (key % "s", {"subject": "s", "id": 1} | first | avro()),
        (key % "t", {"subject": "t", "id": 2, "schemaType": "JSON", "schema": "{}"} | first),
        (key % "u", {"subject": "u", "id": 3} | first | referrer),
        ('{"keytype":"CONFIG","magic":0}', {"compatibilityLevel": "FULL"}),
        ('{"keytype":"MODE","subject":"t","magic":0}', {"subject": "t", "mode": "READONLY"}),
        ('{"keytype":"DELETE_SUBJECT","subject":"s","magic":0}', {"subject": "s", "version": 1}),
        (key % "s", None),
        ('{"keytype":"DELETE_SUBJECT","subject":"s","magic":0}', None),
        ('{"keytype":"NOOP","magic":0}', {"maxId": 3}),
    ]


def test_an_existing_topic_is_taken_over(behind, topic, capfd):
    create_topic(behind, topic, cleanup_policy="compact")
    spaced = {"schema": json.dumps(json.loads(avro(a="int")["schema"]), indent=1)}
    guid, rules = uuid.uuid4(), {"domainRules": [{"name": "hide", "type": "ENCRYPT"}]}
    write(behind, topic, [
        ({"keytype": "NOOP", "magic": 0}, None),
        stored("old", 1, 21, spaced),
        stored("ruled", 1, 22, avro("Ruled") | {"ruleSet": rules, "md5": base64.b64encode(guid.bytes).decode()}),
        stored("cleared", 1, 23, avro("Cleared") | {"deleted": True}),
        ({"keytype": "CLEAR_SUBJECT", "subject": "cleared", "magic": 0}, {"subject": "cleared"}),
        stored("soft", 1, 24, avro("Soft") | {"references": None}),
        ({"keytype": "DELETE_SUBJECT", "subject": "soft", "magic": 0}, {"subject": "soft", "version": 1}),
        stored(":.other:old", 1, 21, avro("Foreign")),
        stored("clash", 1, 21, avro("Clash")),
        stored("damaged", 1, 40, {"schema": 7}),
        ("no JSON", "at all"),
        ({"keytype": "CONFIG", "subject": None, "magic": 0}, {"compatibilityLevel": "FORWARD"}),
        ({"keytype": "CONFIG", "subject": "grouped", "magic": 0}, {"compatibilityGroup": "major"}),
    ])
    with registry_for(behind.address, topic) as registry:
        assert registry.call("GET /subjects") == ["clash", "old", "ruled"]
        assert registry.call("GET /subjects?deletedOnly=true") == ["soft"]
        assert registry.call("GET /schemas/ids/21")["schema"] == spaced["schema"]
        assert registry.call(f"GET /schemas/guids/{guid}")["ruleSet"] == rules
        assert registry.register("old", avro(a="int")) == 21
        assert registry.register("ruled", avro("Ruled")) == 22
        assert registry.register("old", avro(a="int", b="int")) == 41
        assert registry.register("clash", avro("Clash")) == 42
        assert registry.error("POST /subjects/ruled/versions", avro("Ruled", a="int"), saying="inherit") == 42205
        assert registry.error("POST /subjects/grouped/versions", avro(), saying="compatibilityGroup") == 42205
    log = capfd.readouterr().err
    assert all(reason in log for reason in ["contexts are not supported", "its id 21", "not understood"]), log


def test_a_topic_with_messages_of_an_old_format_is_taken_over(brokers):
    broker = brokers.create("corelane-2").start()
    create_topic(broker, "_schemas", cleanup_policy="compact")
    broker.stop()
    key, value = (json.dumps(part).encode() for part in stored("old", 1, 21, avro("Old")))
    replace_segments(broker.directory / "_schemas-0", {0: encode(Message(key, value))})
    with registry_for(broker.start().address, "_schemas") as registry:
        assert registry.call("GET /subjects") == ["old"]
        assert registry.register("new", avro("New")) == 22


def test_a_topic_of_many_fetches_is_loaded_by_concurrent_requests(behind, topic):
    create_topic(behind, topic, cleanup_policy="compact", compression_type="uncompressed", max_message_bytes=2**21)
    write(behind, topic, [stored(f"s{n}", 1, n, avro(f"R{n}" + "x" * 10_000)) for n in range(1, 901)])
    with registry_for(behind.address, topic) as registry, ThreadPoolExecutor(4) as pool:
        assert [len(subjects) for subjects in pool.map(registry.call, ["GET /subjects"] * 4)] == [900] * 4
        assert registry.error("GET /schemas", saying="limit=") == 42209


def test_unsuitable_topics_are_refused(behind, topic):
    for suffix, configs, code, saying in [
        ("a", {"partitions": 2, "cleanup_policy": "compact"}, 50001, "exactly one"),
        ("b", {"cleanup_policy": "compact,delete"}, 50001, "set it to compact"),
        ("c", {"cleanup_policy": "compact", "max_message_bytes": 100}, 42209, "max.message.bytes"),
    ]:
        create_topic(behind, topic + suffix, **configs)
        with registry_for(behind.address, topic + suffix) as registry:
            assert registry.error("POST /subjects/s/versions", avro(), saying) == code


def test_instances_that_write_at_once_give_out_each_id_and_version_once(behind, topic):
    count = 60
    with ExitStack() as stack, ThreadPoolExecutor(6) as pool:
        instances = [stack.enter_context(registry_for(behind.address, topic)) for _ in range(3)]

        def register(number):
            schema = avro(f"v{number}.R")
            schema_id = instances[number % 3].register("s", schema)
            assert f'"v{number}"' in instances[number % 3 - 1].call(f"GET /schemas/ids/{schema_id}")["schema"]
            return schema_id

        expected = list(range(1, count + 1))
        assert sorted(pool.map(register, range(count))) == expected
    assert [(value["id"], value["version"]) for _, value in read(behind, topic)] == [(n, n) for n in expected]


def test_after_compaction_deleted_schemas_are_gone_and_their_ids_stay_taken(behind, topic):
    configs = {"segment_ms": 50, "min_cleanable_dirty_ratio": 0, "delete_retention_ms": 0}
    create_topic(behind, topic, cleanup_policy="compact", **configs)
    with registry_for(behind.address, topic) as busy, registry_for(behind.address, topic) as idle:
        busy.register("s", avro())
        assert idle.call("GET /subjects") == ["s"]
        busy.call("DELETE /subjects/s/versions/1")
        busy.call("DELETE /subjects/s/versions/1?permanent=true")

        def is_compacted():
            busy.call("PUT /config", {"compatibility": "FULL"})
            return all("SCHEMA" not in key for key, _ in read(behind, topic))

        until("the tombstone has expired", is_compacted)
        assert idle.call("GET /subjects?deleted=true") == []
        assert idle.register("t", avro("Other")) == 2


def test_a_topic_that_was_replaced_is_read_anew(module_brokers, topic):
    address = module_brokers.share("corelane-2", **QUICK_CLEANER).address
    with registry_for(address, topic) as busy, registry_for(address, topic) as idle:
        busy.register("before", avro())
        assert idle.call("GET /subjects") == ["before"]
        subprocess.run([Corelane.binary, "topics", "delete", topic, "-b", address], check=True, timeout=60)
        busy.register("after", avro())
        assert idle.call("GET /subjects") == ["after"]


def test_acknowledged_schemas_survive_kills(brokers, full):
    address = f"127.0.0.1:{free_port()}"
    broker = brokers.create("corelane-2", **{"corelane.registry.address": address}).start()
    inside, numbers, acknowledged = Registry(f"http://{address}"), itertools.count(), {}

    def register_until_killed():
        with suppress(OSError, http.client.HTTPException):
            while True:
                name = f"R{next(numbers)}"
                acknowledged[name] = inside.register(name, avro(name))

    with registry_for(broker.address, "_schemas") as outside, ThreadPoolExecutor(3) as pool:
        for _ in range(20 if full else 3):
            goal = len(acknowledged) + 10
            writers = [pool.submit(register_until_killed) for _ in range(3)]
            try:
                until("more schemas are registered", lambda goal=goal: len(acknowledged) >= goal)
            finally:
                broker.kill()
            for writer in writers:
                writer.result()
            broker.start()
            for registry in (inside, outside):
                found = {schema["subject"]: schema["id"] for schema in registry.call("GET /schemas")}
                assert acknowledged.items() <= found.items()
                assert len(set(found.values())) == len(found)
