"""`corelane console` and `corelane registry` as processes or inside a broker, and a plain HTTP client for them."""

import base64
import http.client
import json
import os
import re
import select
import ssl
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.parse import quote, urlencode

from harness.broker import READY_SECONDS_MAX, STOP_SECONDS_MAX, Broker, Corelane, free_port

RESPONSE_SECONDS_MAX = 60
CONSOLE_PASSWORD = "secret"


@dataclass
class Served:
    process: subprocess.Popen[str]
    # By "console" and "registry".
    urls: dict[str, str]


@contextmanager
def served(*arguments: object, env: dict[str, str] | None = None) -> Iterator[Served]:
    """Runs the command until the block ends, and expects a clean stop unless the test has ended it."""
    command = [str(Corelane.binary), *map(str, arguments)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, env=os.environ | (env or {})) as process:
        try:
            assert process.stdout is not None
            assert select.select([process.stdout], [], [], READY_SECONDS_MAX)[0], f"{command} is not ready"
            line = process.stdout.readline()
            assert line.startswith("ready: "), f"{command} did not start"
            yield Served(process, dict(re.findall(r"(\w+) on ([^\s,]+)", line)))
            if process.returncode is None:
                process.terminate()
                assert process.wait(STOP_SECONDS_MAX) == 0
        finally:
            process.kill()


@dataclass
class Registry:
    """A request is written as its first line, such as "GET /subjects"."""

    url: str
    # NAME:PASSWORD
    login: str = ""
    # The certificate to trust for HTTPS.
    authority: Path | None = None

    def send(self, line: str, body: Any = None, **headers: str) -> tuple[http.client.HTTPResponse, bytes]:
        method, path = line.split(" ")
        address = self.url.partition("://")[2]
        connection = http.client.HTTPConnection(address, timeout=RESPONSE_SECONDS_MAX)
        if self.authority:
            context = ssl.create_default_context(cafile=self.authority)
            connection = http.client.HTTPSConnection(address, timeout=RESPONSE_SECONDS_MAX, context=context)
        if self.login:
            headers["Authorization"] = "Basic " + base64.b64encode(self.login.encode()).decode()
        with closing(connection):
            connection.request(method, path, body if isinstance(body, bytes | None) else json.dumps(body), headers)
            response = connection.getresponse()
            return response, response.read()

    def call(self, line: str, body: Any = None) -> Any:
        response, text = self.send(line, body)
        assert response.status == 200, f"{line}: {text!r}"
        return json.loads(text)

    def error(self, line: str, body: Any = None, saying: str = "") -> int:
        """The error code of a request that must fail."""
        response, text = self.send(line, body)
        assert response.status != 200, f"{line}: {text!r}"
        error = json.loads(text)
        assert str(error["error_code"])[:3] == str(response.status)
        assert saying in error["message"], error
        return int(error["error_code"])

    def register(self, subject: str, body: Any) -> int:
        return int(self.call(f"POST /subjects/{quote(subject, safe='')}/versions", body)["id"])


@contextmanager
def registry_for(bootstrap: str, topic: str, *arguments: object) -> Iterator[Registry]:
    with served("registry", "-b", bootstrap, "--topic", topic, "--address", "127.0.0.1:0", *arguments) as server:
        yield Registry(server.urls["registry"])


def console_login(console: Registry, user: str, password: str) -> dict[str, str]:
    """The headers of requests in a new session."""
    form = urlencode({"user": user, "password": password}).encode()
    response, text = console.send("POST /login", form, Origin=console.url)
    assert response.status == 200, text
    return {"Cookie": response.headers["Set-Cookie"].partition(";")[0], "Origin": console.url}


@dataclass
class WebBroker:
    """A broker without logins, and a client for each of its HTTP servers."""

    broker: Broker
    admin: Registry
    console: Registry
    registry: Registry

    def log_in(self) -> dict[str, str]:
        return console_login(self.console, "admin", CONSOLE_PASSWORD)


def web_broker(brokers: Any, before: Sequence[str] = (), **settings: object) -> WebBroker:
    """Starts one with two shards. `before`: what stands before its command."""
    addresses = {name: f"127.0.0.1:{free_port()}" for name in ("admin", "console", "registry")}
    settings |= {f"corelane.{name}.address": address for name, address in addresses.items()}
    broker = brokers.create("corelane-2", **settings, **{"corelane.console.password": CONSOLE_PASSWORD})
    broker.before = list(before)
    return WebBroker(broker.start(), **{name: Registry(f"http://{address}") for name, address in addresses.items()})


def avro(name: str = "R", **fields: str) -> dict[str, Any]:
    """The body that registers a record with fields of these types. Its text is canonical."""
    schema = {"type": "record", "name": name, "fields": [{"name": key, "type": kind} for key, kind in fields.items()]}
    return {"schema": json.dumps(schema, separators=(",", ":"))}
