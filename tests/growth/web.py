"""A counted process that serves the console and the registry for the node with the large state."""

import json
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from urllib.parse import quote, urlencode

from console.connect_worker import MockWorker
from growth import state
from growth.client import ADMIN, PASSWORD
from growth.counter import Cost, Counter
from growth.documents import Growth, to_json
from growth.node import LargeNode
from growth.routes import console_routes
from growth.rule import SMALL
from growth.samples import CONTRACT, FRESH_NUMBER, NEW, PRELUDES, Document, console_samples, look_up, registry_samples
from growth.sender import next_serial
from growth.vocabulary import FRESH
from harness.voters import as_text
from harness.web import Registry, avro, console_login, served

SUBJECTS, VERSIONS, CONNECTORS = 200, 30, 100
CONSOLE_ROUTES = console_routes()


@dataclass
class Case:
    # "console" or "registry"
    server: str
    route: str
    document: Document
    growth: Growth = field(default_factory=Growth)


class Site:
    def __init__(self, node: LargeNode, urls: dict[str, str], counter: Counter):
        self.counter = counter
        self.console, self.registry = Registry(urls["console"]), Registry(urls["registry"], f"{ADMIN}:{PASSWORD}")
        self.session = console_login(self.console, ADMIN, PASSWORD)
        fields = dict.fromkeys((f"field{number}" for number in range(200)), "string")
        for _ in range(VERSIONS):
            self.registry.register("subject-0", avro("T0", **fields))
            fields.popitem()
        for number in range(1, SUBJECTS):
            self.registry.register(f"subject-{number}", avro(f"T{number}"))
        lists = {"type": "map", "values": {"type": "array", "items": "string"}}
        self.registry.register("lists", {"schema": json.dumps(lists)})
        guid = self.registry.call("GET /subjects/subject-0/versions/1")["guid"]
        self.words = {"GUID": guid, "TOPIC-ID": as_text(node.topic_ids[0])}
        # Of the last response.
        self.status, self.text = 0, b""

    def cost(self, case: Case, size: int) -> Cost:
        self.words[FRESH] = next_serial()
        self.words[str(FRESH_NUMBER)] = f"1{self.words[FRESH]}"
        if route := look_up(PRELUDES, case.route):
            server = "console" if route in CONSOLE_ROUTES else "registry"
            samples = console_samples if server == "console" else registry_samples
            self._send(server, *self._encode(Case(server, route, samples(route)[0]), SMALL))
        line, body = self._encode(case, size)
        if case.document.get("body") is CONTRACT:
            self.registry.call(self._fill(f"PUT /mode/{NEW}"), {"mode": "IMPORT"})
        elif "schema" in (case.document.get("body") or {}):
            # A check of compatibility compares two grown schemas. Other routes find a small one.
            stored = body if "compatibility" in case.route else self._encode(replace(case, growth=Growth()), size)[1]
            self._send("registry", self._fill(f"POST /subjects/{NEW}/versions"), stored)
        cost = self.counter.measure(lambda: self._send(case.server, line, body))
        if case.route.startswith("POST /log"):
            self.session = console_login(self.console, ADMIN, PASSWORD)
        return cost

    def _encode(self, case: Case, size: int) -> tuple[str, bytes]:
        parts = dict(case.growth.render(case.document, size))
        query = urlencode([*parts.get("query", []), *parts.get("unread", [])])
        body = to_json(parts["body"]) if parts.get("body") else urlencode(parts.get("form", []))
        return self._fill(f"{case.route.split()[0]} {quote(parts['path'])}?{query}"), self._fill(body).encode()

    def _fill(self, text: str) -> str:
        for word, value in self.words.items():
            text = text.replace(word, value)
        return text

    def _send(self, server: str, line: str, body: bytes) -> None:
        self.status, self.text = 0, b""
        # A server may refuse a request before it has read all of it.
        with suppress(BrokenPipeError, ConnectionResetError):
            client, headers = (self.console, self.session) if server == "console" else (self.registry, {})
            response, self.text = client.send(line, body, **headers)
            self.status = response.status


@contextmanager
def site_for(node: LargeNode, directory: Path) -> Iterator[Site]:
    counter, config = Counter(directory), directory / "client.properties"
    config.write_text("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n")
    with closing(MockWorker()) as worker:
        for name in state.names("connector", CONNECTORS):
            worker.add(name, "FAILED" if name == "connector-0" else "RUNNING", "RUNNING", trace="at line\n" * 100)
        addresses = ["--address", "127.0.0.1:0", "--registry-address", "127.0.0.1:0", "--connect", f"main={worker.url}"]
        arguments = ["console", "-b", node.address, "--command-config", config, *addresses]
        with served(*arguments, env=counter.environment) as server:
            counter.pid = server.process.pid
            yield Site(node, server.urls, counter)
