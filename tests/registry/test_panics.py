"""A panic in the console, the registry or the metrics fails one request. On any other thread it ends the process.

These tests hold for every build: `CORELANE=target/release/corelane`. server/admin/src/test_panics.rs causes the panics.
"""

import json
import signal

import pytest

from harness.batch import Batch
from harness.session import Session
from harness.web import Registry, avro, web_broker

POST = "POST /subjects/s/versions"
PANICS = ["env", "CORELANE_TEST_PANICS=1"]


def panic(server, line, place):
    response, text = server.send(line, b"{}" if line.startswith("POST") else None, **{"Corelane-Panic": place})
    return response.status, text.decode()


@pytest.fixture(scope="module")
def web(module_brokers):
    return web_broker(module_brokers, before=PANICS)


@pytest.mark.parametrize("place", ["request", "worker"])
def test_a_panic_fails_only_its_request(web, place):
    for server, line in [
        (web.console, "GET /login"), (web.registry, "GET /subjects"),
        (web.admin, "GET /metrics"), (web.admin, "GET /metrics/clients"), (web.admin, "GET /healthz"),
    ]:
        status, text = panic(server, line, place)
        assert status == 500 and "bug in Corelane" in text, line
        assert server.send(line)[0].status == 200, line
    assert json.loads(panic(web.registry, "GET /subjects", place)[1])["error_code"] == 500
    assert r'and goes on: "a test asked\nfor it"' in web.broker.output_tail()


def test_panics_use_up_no_connections_and_end_no_session(web):
    headers = web.log_in()
    for _ in range(70):
        assert web.console.send("POST /topics", b"name=t", **headers, **{"Corelane-Panic": "body"})[0].status == 500
    assert web.console.send("GET /topics", **headers)[0].status == 200


def test_a_registry_that_panicked_reloads_its_store(web):
    def loads():
        """Each load of the topic logs its unusable record."""
        assert web.registry.call("GET /subjects/s/versions") == [1]
        return web.broker.log_path.read_text().count("cannot fully use a record")

    assert web.registry.register("s", avro()) == 1
    with Session(web.broker.address) as session:
        assert session.produce("_schemas", Batch([(b"no JSON", b"")])).error == 0
    assert [loads(), loads()] == [1, 1]
    assert panic(web.registry, POST, "body")[0] == 500
    assert [loads(), loads()] == [2, 2]
    assert web.registry.register("t", avro("Other")) == 2


def test_a_panic_on_another_thread_aborts_the_process(brokers):
    web = web_broker(brokers, before=["prlimit", "--core=0", *PANICS])
    with pytest.raises(ConnectionError):
        panic(web.admin, "GET /healthz", "other-thread")
    assert web.broker.process.wait(60) == -signal.SIGABRT
    assert "a test asked" in web.broker.log_path.read_text()


@pytest.fixture(scope="module")
def ordinary(module_brokers):
    web = web_broker(module_brokers)
    assert web.registry.register("s", avro()) == 1
    return web


def test_no_request_can_ask_an_ordinary_broker_for_a_panic(ordinary):
    for server in (ordinary.console, ordinary.registry, ordinary.admin):
        for place in ("request", "body", "worker", "other-thread"):
            assert panic(server, "POST /subjects/s", place)[0] < 500


def refusal(registry: Registry, kind: str, text: str, saying: str) -> int:
    return registry.error("POST /subjects/s", {"schemaType": kind, "schema": text}, saying)


def test_a_schema_that_redefines_protobufs_options_is_refused(ordinary):
    text = 'syntax = "proto3"; package google.protobuf; message FieldOptions { repeated int32 x = 2 [packed = true]; }'
    assert refusal(ordinary.registry, "PROTOBUF", text, "descriptor.proto") == 42201
    assert "panicked" not in ordinary.broker.log_path.read_text()


def test_deep_nesting_overflows_no_stack(ordinary):
    registry = ordinary.registry
    for kind, opening, core, limit in [
        ("AVRO", '{"type":"array","items":', '"int"', 199),
        ("JSON", '{"items":', "true", 199),
        ("PROTOBUF", "message M {", "", 31),
    ]:
        assert refusal(registry, kind, opening * 20_000 + core + "}" * 20_000, "deeper than the limit") == 42201
        deepest = {"schemaType": kind, "schema": opening * limit + core + "}" * limit}
        registry.register(kind, deepest)
        assert registry.call(f"POST /compatibility/subjects/{kind}/versions", deepest) == {"is_compatible": True}
    for line in (POST, "PUT /config", "PUT /mode"):
        assert registry.error(line, b'{"metadata":' + b"[" * 200_000) == 400
