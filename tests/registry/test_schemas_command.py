"""`corelane schemas`, and how commands reach a registry."""

import json
import threading
from contextlib import contextmanager
from dataclasses import replace
from http.server import BaseHTTPRequestHandler, HTTPServer
from urllib.parse import parse_qsl, unquote

import pytest

from harness.broker import free_port
from harness.record_commands import ALL, Commands
from harness.secured import PASSWORD, USER, WAYS, Secured
from harness.web import Registry, avro

ORDER = {
    "type": "record",
    "name": "Order",
    "doc": "Zoë",
    "fields": [{"name": "id", "type": "int"}],
}


@pytest.fixture
def cli(brokers):
    address = f"127.0.0.1:{free_port()}"
    return Commands(
        brokers.create("corelane-1", **{"corelane.registry.address": address})
        .start()
        .address,
        address,
    )


def test_the_life_of_a_subject(cli, tmp_path):
    subject, first, second = (
        "eu/orders ü?-value",
        tmp_path / "ORDER.AVSC",
        tmp_path / "order.json",
    )
    first.write_text(
        json.dumps(ORDER, indent=2, ensure_ascii=False),
        encoding="utf-16",
        newline="\r\n",
    )
    second.write_text(json.dumps(ORDER).replace("int", "string"), encoding="utf-8-sig")
    assert "does not exist" in cli.errors("schemas", "check", subject, first, status=0)
    assert cli.out("schemas", "register", subject, first).split()[-3:] == [
        "1",
        "1",
        "AVRO",
    ]
    for action in ("check", "register"):
        assert "TYPE_MISMATCH" in cli.errors("schemas", action, subject, second)
    assert cli.out("schemas", "compatibility", subject, "--set", "none") == "NONE\n"
    assert cli.out("schemas", "compatibility") == "BACKWARD\n"
    assert cli.out("schemas", "check", subject, second) == "compatible\n"
    assert cli.rows("schemas", "register", subject, second)[0]["version"] == 2
    assert cli.out("schemas", "compatibility", subject, "--reset") == "BACKWARD\n"
    assert "name of a subject" in cli.errors(
        "schemas", "compatibility", "", "--set", "NONE", status=2
    )
    [found] = cli.rows("schemas", "lookup", subject, first)
    for words in [
        (subject, "--version", 1),
        ("--id", found["id"]),
        ("--id", found["guid"]),
    ]:
        assert json.loads(cli.out("schemas", "get", *words)) == ORDER

    assert (
        cli.rows("schemas", "delete", subject, "--version", "latest", "--permanent")[0][
            "version"
        ]
        == 2
    )
    assert [row["version"] for row in cli.rows("schemas", "versions", "--deleted")] == [
        1
    ]
    cli.run("schemas", "delete", subject)
    assert (
        cli.out("schemas", "list"),
        cli.out("schemas", "list", "eu/", "--deleted"),
    ) == ("", f"{subject}\n")
    assert "--permanent" in cli.errors("schemas", "delete", subject)
    cli.run("schemas", "delete", subject, "--permanent")
    assert cli.out("schemas", "mode", "--set", "import") == "IMPORT\n"
    assert cli.out(
        "schemas", "register", "s", first, "--id", 70, "--version", 5
    ).split()[-3:] == ["5", "70", "AVRO"]


def test_a_reset_keeps_the_other_settings(cli):
    registry = Registry(f"http://{cli.registry}")
    registry.call("PUT /config", {"compatibility": "FULL", "normalize": True})
    registry.call(
        "PUT /config/s", {"compatibility": "NONE", "compatibilityPolicy": "LENIENT"}
    )
    registry.call("PUT /config/t", {"compatibility": "NONE"})
    for scope, level in [(["s"], "FULL"), (["t"], "FULL"), ([], "BACKWARD")]:
        assert cli.out("schemas", "compatibility", *scope, "--reset") == f"{level}\n"
    kept = {"normalize": True, "compatibilityPolicy": "LENIENT"}
    assert registry.call("GET /config/s") == kept | {"compatibilityLevel": "BACKWARD"}
    assert registry.error("GET /config/t") == 40408


def test_a_reset_needs_no_setting(cli):
    Registry(f"http://{cli.registry}").register("s", avro())
    for action, default in [("mode", "READWRITE"), ("compatibility", "BACKWARD")]:
        assert cli.out("schemas", action, "s", "--reset") == f"{default}\n"
        assert "not found" in cli.errors("schemas", action, "misspelled", "--reset")


def test_an_exported_schema_is_imported_with_its_guid(cli, tmp_path):
    file = tmp_path / "order.json"
    file.write_text(json.dumps(ORDER))
    [original] = cli.rows("schemas", "register", "s", file)
    file.write_text(cli.out("schemas", "get", "s"))
    cli.run("schemas", "mode", "copy", "--set", "import")
    for number in (5, 2):
        [copy] = cli.rows(
            "schemas", "register", "copy", file, "--id", number, "--version", number
        )
        assert copy == original | {"subject": "copy", "id": number, "version": number}


def test_avro_with_a_comment_is_recognized_under_any_name(cli, tmp_path):
    file = tmp_path / "order.json"
    file.write_text(f"/* A licence. */ {json.dumps(ORDER)}")
    assert cli.rows("schemas", "register", "s", file)[0]["schemaType"] == "AVRO"


def test_a_comment_ends_at_any_line_end(cli):
    cli.run(
        "schemas",
        "register",
        "s",
        "-",
        "--type",
        "proto",
        stdin='syntax = "proto3";\r// Text.\rmessage M {}\r',
    )
    assert "message M" in cli.out("schemas", "get", "s")


def test_references_of_references(cli, tmp_path):
    for name, text, options in [
        ("a", "message A { int32 n = 1; }", []),
        ("b", 'import "a.proto"; message B { A a = 1; }', ["--reference", "a.proto=a"]),
        (
            "t-value",
            'import "b.proto"; message C { B b = 1; }',
            ["--reference", "b.proto=b:1"],
        ),
    ]:
        (tmp_path / "schema.proto").write_text(f'syntax = "proto3"; {text}')
        cli.run("schemas", "register", name, tmp_path / "schema.proto", *options)
    assert [row["subject"] for row in cli.rows("schemas", "references", "a")] == ["b"]
    value = '{"b":{"a":{"n":7}}}\n'
    cli.run("produce", "t", stdin=value)
    for name in ("t-value", "b", "a"):
        cli.run("schemas", "delete", name)
    assert cli.out("consume", "t", *ALL) == value


def test_https_with_a_login(brokers, tmp_path, monkeypatch):
    key_store, authority = WAYS["scram"].files
    address, file = f"127.0.0.1:{free_port()}", tmp_path / "client.properties"
    settings = {
        "corelane.web.ssl.keystore.location": key_store,
        "ssl.truststore.location": authority,
    }
    broker, listeners = (
        brokers.create(
            "corelane-1", **settings, **{"corelane.registry.address": address}
        ),
        Secured(),
    )
    listeners.add_listener(broker, WAYS["scram"])
    listeners.reach(broker.start().address)
    cli, config, text = Commands(broker.address), ("--command-config", file), ""
    # Each failure names the next setting.
    for name, value in [
        ("schema.registry.url", f"https://{address}/"),
        ("schema.registry.ssl.truststore.location", authority),
        ("basic.auth.user.info", f"{USER}:{PASSWORD}"),
    ]:
        file.write_text(text)
        assert name in cli.errors("schemas", "list", *config)
        text += f"{name}={value}\n"
    file.write_text(text + "basic.auth.credentials.source=USER_INFO")
    assert not cli.errors("topics", "list", *config, status=0)
    cli.run("schemas", "register", "t-value", "-", *config, stdin=json.dumps(ORDER))
    cli.run("produce", "t", *config, "--schemas", stdin='{"id": 1}')
    assert cli.out("consume", "t", *ALL, *config, "--schemas") == '{"id":1}\n'
    assert cli.out("consume", "t", *ALL, *config).startswith("\0\0\0\0\1"), (
        "the file alone changes no bytes"
    )
    said = cli.errors(
        "consume",
        "t",
        *ALL,
        *config,
        "--registry",
        f"https://{USER}:wrong-secret@{address}",
    )
    assert "(401)" in said
    assert "wrong-secret" not in said
    assert (
        cli.out("schemas", "list", *config, "--registry", f"https://{address}")
        == "t-value\n"
    )
    by_name = f"https://{address.replace('127.0.0.1', 'localhost')}"
    assert "is not for localhost" in cli.errors(
        "schemas", "list", *config, "--registry", by_name
    )

    monkeypatch.setenv("CORELANE_PROFILES_DIR", str(tmp_path / "profiles"))
    typed = ("--registry", f"https://{address}", "--registry-user", USER)
    trust = ("--set", f"schema.registry.ssl.truststore.location={authority}")
    for name, options in [("copied", ("--from", file)), ("typed", typed + trust)]:
        cli.run("profile", "create", name, *options, stdin=PASSWORD)
        assert cli.out("consume", "t", *ALL) == '{"id":1}\n'
        assert cli.out("schemas", "list", "--profile", name) == "t-value\n"


class TerseRegistry(BaseHTTPRequestHandler):
    """A registry below a path, which leaves out all optional fields. Other paths give a web page."""

    def do_GET(self):
        self.server.logins.append(self.headers["Authorization"])
        schema = {"schema": json.dumps(ORDER)}
        body = {
            "/api/subjects/t-value/versions/latest": schema
            | {"subject": "t-value", "version": 1, "id": 9},
            "/api/subjects": ["t-value"],
            "/api/schemas/ids/9": schema,
            "/api/schemas/ids/10": schema
            | {"ruleSet": {"domainRules": [{"type": "ENCRYPT"}]}},
        }.get(self.path.partition("?")[0])
        self.send_response(200 if body else 404)
        self.end_headers()
        self.wfile.write(json.dumps(body).encode() if body else b"<html>")


@contextmanager
def serving(handler):
    with HTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever).start()
        yield server
        server.shutdown()


@pytest.fixture
def terse():
    with serving(TerseRegistry) as server:
        server.logins = []
        yield server


def test_another_registry(cli, terse, tmp_path):
    url, file = f"http://127.0.0.1:{terse.server_port}", tmp_path / "client.properties"
    file.write_text(f"schema.registry.url={url}/down, {url}/api\nbearer.auth.token=abc")
    cli, config = replace(cli, registry=""), ("--command-config", file, "--schemas")
    cli.run("produce", "t", *config, stdin='{"id":1}\n' * 100)
    assert cli.out("consume", "t", *ALL, *config) == '{"id":1}\n' * 100
    assert terse.logins == ["Bearer abc"] * 4
    assert cli.out("schemas", "list", "--command-config", file) == "t-value\n"
    assert "has rules" in cli.errors(
        "produce", "t", *config, "--value-schema", 10, stdin='{"id":1}'
    )
    assert "no GUID" in cli.errors("produce", "t", *config, "--schema-in-header")
    assert "not that of a schema registry" in cli.errors(
        "consume", "t", *ALL, *config, "--registry", url
    )
    assert terse.logins[-1] is None, "the login is for another URL"


USES_ITEM = avro(item="Item") | {
    "references": [{"name": "Item", "subject": "item", "version": 1}]
}
IN_CONTEXTS = {
    "item": avro("Item", wrong="int") | {"id": 1},
    "other-value": avro(other="int") | {"id": 2},
    ":.prod:item": avro("Item", right="int") | {"id": 1},
    **{
        f":.prod:{name}-value": USES_ITEM | {"id": number}
        for number, name in enumerate("tuv", 2)
    },
}


class LikeConfluent(BaseHTTPRequestHandler):
    """Has contexts, and pages of two items. A configuration without a level has BACKWARD, not the registry's level."""

    def do_GET(self):
        path, _, query = self.path.partition("?")
        parameters = dict(parse_qsl(query))
        versions = {
            name: body | {"subject": name, "version": 1}
            for name, body in IN_CONTEXTS.items()
        }
        match unquote(path).split("/")[1:]:
            case ["subjects"]:
                body = list(versions)
            case ["subjects", ":.prod:item", "versions", _, "referencedby"]:
                body = [2, 3, 4]
            case ["subjects", subject, "versions", _]:
                body = versions[subject]
            case ["schemas", "ids", number, *rest]:
                wanted = parameters.get("subject", "")
                found = [
                    it
                    for it in versions.values()
                    if it["id"] == int(number) and wanted in it["subject"]
                ]
                body = found[:1] if rest else found[0]
            case ["config", _]:
                body = {
                    "compatibilityLevel": self.server.level or "BACKWARD",
                    "alias": "a",
                }
            case _:
                body = {"compatibilityLevel": "FULL"}
        self.answer(
            body[int(parameters.get("offset", 0)) :][:2]
            if isinstance(body, list)
            else body
        )

    def do_PUT(self):
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        self.server.level = body["compatibility"]
        self.answer(body)

    def answer(self, body):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())


@pytest.fixture
def confluent(module_brokers):
    broker = module_brokers.share("corelane-1")
    with serving(LikeConfluent) as server:
        server.level = "NONE"
        yield Commands(broker.address, f"http://127.0.0.1:{server.server_port}")


def test_ids_and_references_keep_their_context(confluent):
    value, other = '{"item":{"right":1}}', '{"other":1}'
    for schema in (":.prod:t-value", 2):
        confluent.run("produce", "t", "--value-schema", schema, stdin=value)
    confluent.run("produce", "other", stdin=other)
    assert sorted(confluent.out("consume", "t", "other", *ALL).split()) == [
        value,
        value,
        other,
    ]


def test_lists_are_read_to_their_end(confluent):
    assert [
        row["subject"] for row in confluent.rows("schemas", "references", ":.prod:item")
    ] == list(IN_CONTEXTS)[3:]
    assert confluent.out("schemas", "list").split() == sorted(IN_CONTEXTS)


def test_a_reset_that_would_take_other_settings_along_is_refused(confluent):
    assert "together with alias" in confluent.errors(
        "schemas", "compatibility", "s", "--reset"
    )
    assert confluent.out("schemas", "compatibility", "s") == "NONE\n"
