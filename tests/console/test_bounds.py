"""Large records, slow clients and wrong passwords: what the console and the registry let them cost. No browser."""

import http.client
import json
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from dataclasses import replace
from pathlib import Path
from urllib.parse import urlencode

import pytest

from console.site import PASSWORD, running
from harness.batch import small
from harness.compressed import compressed
from harness.session import Session
from harness.topics import create_topic
from harness.waiting import until
from harness.web import RESPONSE_SECONDS_MAX, Registry, avro, console_login, web_broker

MIB = 1 << 20
BUDGET_BYTES = 128 * MIB


@pytest.fixture(scope="module")
def web(module_brokers):
    web = web_broker(module_brokers)
    create_topic(web.broker, "large")
    with Session(web.broker.address) as session:
        assert session.produce("large", compressed(small(b"\1" * 31 * MIB))).error == 0
    return web


def peak_bytes(broker):
    status = Path(f"/proc/{broker.process.pid}/status").read_text()
    return int(status.partition("VmHWM:")[2].split()[0]) * 1024


def test_an_export_is_refused_before_it_is_in_memory(web):
    form = urlencode({"topic": "large", "format": "jsonl", "records": "0:0"}).encode()
    before = peak_bytes(web.broker)
    response, text = web.console.send("POST /messages/export", form, **web.log_in())
    assert response.status == 400 and b"An export may have 32" in text
    assert peak_bytes(web.broker) - before < 150 * MIB


def unread(stack, server, path, headers):
    """A response whose body stays in the server."""
    connection = http.client.HTTPConnection(server.url.partition("://")[2], timeout=RESPONSE_SECONDS_MAX)
    stack.enter_context(closing(connection)).request("GET", path, headers=headers)
    return connection.getresponse()


def test_downloads_that_nobody_reads_share_a_budget(web):
    headers, path = web.log_in(), "/record/download?topic=large&partition=0&offset=0&part=value"
    with ExitStack() as stack:
        responses = [unread(stack, web.console, path, headers) for _ in range(5)]
        assert [response.status for response in responses] == [200] * 4 + [503]
        assert web.console.send("GET /topics", **headers)[0].status == 200
        assert responses[0].read() == b"\1" * 31 * MIB
        until("the sent download makes room", lambda: unread(stack, web.console, path, headers).status == 200)
    until("closed connections make room", lambda: web.console.send(f"GET {path}", **headers)[0].status == 200)


def test_lists_of_the_registry_that_nobody_reads_share_a_budget(only_full, web):
    body = {"schemaType": "JSON", "schema": json.dumps({"title": "x" * 1_000_000})}
    for number in range(8):
        web.registry.register(f"long-{number}", body)
    with ExitStack() as stack:
        fitting = BUDGET_BYTES // 8_000_000
        responses = [unread(stack, web.registry, "/schemas?subjectPrefix=long", {}) for _ in range(fitting + 1)]
        assert [response.status for response in responses] == [200] * fitting + [503]
        assert json.load(responses[-1])["error_code"] == 503
        assert web.registry.register("small", avro()) > 0


def test_indentation_does_not_blow_up_the_page_of_a_schema(web):
    text = '{"examples":' + "[" * 150 + "0," * 50_000 + "0" + "]" * 150 + "}"
    web.registry.register("deep", {"schemaType": "JSON", "schema": text})
    response, page = web.console.send("GET /schema?subject=deep", **web.log_in())
    assert response.status == 200 and len(text) < len(page) < 3 * len(text)


def test_the_groups_of_a_pattern_in_a_schema_take_little_memory(web):
    def closed(keyword, name):
        schema = {"type": "object", keyword: {name: {"type": "string"}}, "additionalProperties": False}
        return {"schemaType": "JSON", "schema": json.dumps(schema)}

    web.registry.register("groups", closed("properties", "b"))
    before, grouped = peak_bytes(web.broker), closed("patternProperties", "()" * 2_000 + "(?:a{1000}){10}|b")
    assert web.registry.call("POST /compatibility/subjects/groups/versions/latest", grouped)["is_compatible"]
    assert peak_bytes(web.broker) - before < 100 * MIB


@pytest.fixture(scope="module")
def secured(tmp_path_factory):
    with running("corelane-1", tmp_path_factory.mktemp("secured")) as site:
        yield site


def test_the_registry_and_the_console_share_one_limit_on_wrong_passwords(secured):
    secured.add_user("ann")
    console, ann = Registry(secured.url), replace(secured.registry, login=f"ann:{PASSWORD}")
    with ThreadPoolExecutor(12) as pool:
        assert set(pool.map(lambda _: ann.send("GET /subjects")[0].status, range(12))) == {403}, "she has no ACL"
    session = console_login(console, "ann", PASSWORD)
    guesses = [replace(ann, login=f"ann:guess-{number}").error("GET /subjects") for number in range(7)]
    assert guesses == [401] * 5 + [429] * 2
    assert ann.error("GET /subjects", saying="Try again in a minute") == 429, "it would tell the right guess"
    form = urlencode({"user": "ann", "password": PASSWORD}).encode()
    assert console.send("POST /login", form, Origin=console.url)[0].status == 429
    assert b"Read on topic _schemas" in console.send("GET /schemas", **session)[1]
    assert secured.registry.call("GET /subjects") == []


def test_a_user_with_a_colon_stays_logged_in_at_the_schemas(secured):
    secured.add_user("team:bob")
    console = Registry(secured.url)
    session = console_login(console, "team:bob", PASSWORD)
    assert b"Read on topic _schemas" in console.send("GET /schemas", **session)[1]
    assert console.send("GET /topics", **session)[0].status == 200
    assert replace(secured.registry, login=f"team:bob:{PASSWORD}").error("GET /subjects") == 401
