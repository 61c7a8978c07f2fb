"""A stand-in for the REST API of a Connect worker, for the faults and sizes that a real one cannot be asked for."""

import json
import ssl
import threading
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import unquote

# In place of a status: no response.
SILENCE = 0


class MockWorker(ThreadingHTTPServer):
    def __init__(self, tls: ssl.SSLContext | None = None, prefix: str = ""):
        super().__init__(("127.0.0.1", 0), Handler)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True)
        self.prefix = prefix
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{self.server_port}{prefix}"
        self.closed = threading.Event()
        self.reset()
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()

    def reset(self) -> None:
        self.connectors: dict[str, dict[str, Any]] = {}
        self.requests: list[str] = []
        self.logins: set[str | None] = set()
        # Status and body for the requests whose first line contains the key.
        self.faults: dict[str, tuple[int, bytes]] = {}
        # So many changes get 409.
        self.conflicts = 0

    def close(self) -> None:
        self.closed.set()
        self.shutdown()
        self.server_close()

    def add(self, name: str, *tasks: str, state: str = "RUNNING", trace: str = "", **config: str) -> None:
        """Adds a sink whose tasks have these states."""

        def instance(state: str) -> dict[str, Any]:
            return {"state": state, "worker_id": "worker-1:8083"} | ({"trace": trace} if state == "FAILED" else {})

        listed = [instance(task) | {"id": index} for index, task in enumerate(tasks)]
        self.connectors[name] = {
            "status": {"name": name, "type": "sink", "connector": instance(state), "tasks": listed},
            "info": {"config": {"name": name} | {key.replace("_", "."): value for key, value in config.items()}},
        }

    def changes(self) -> list[str]:
        return [line for line in self.requests if not line.startswith("GET")]

    def respond(self, method: str, path: str) -> tuple[int, bytes]:
        self.requests.append(line := f"{method} {path}")
        if faults := [fault for text, fault in self.faults.items() if text in line]:
            return faults[0]
        if method != "GET":
            self.conflicts -= 1
            return 409 if self.conflicts >= 0 else 202, b""
        path, _, expansion = path.removeprefix(self.prefix).partition("?expand=")
        if path == "/connectors":
            return 200, json.dumps({name: {expansion: it[expansion]} for name, it in self.connectors.items()}).encode()
        _, _, name, resource = path.split("/")
        if found := self.connectors.get(unquote(name)):
            return 200, json.dumps((found | found["info"])[resource]).encode()
        return 404, b"{}"


class Handler(BaseHTTPRequestHandler):
    server: MockWorker

    def do_GET(self) -> None:
        self.server.logins.add(self.headers["Authorization"])
        status, body = self.server.respond(self.command, self.path)
        if status == SILENCE:
            self.server.closed.wait()
            return
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.send_header("Location", f"{self.server.url}/redirected")
        with suppress(OSError):
            self.end_headers()
            self.wfile.write(body)

    def do_PUT(self) -> None:
        self.do_GET()

    def do_POST(self) -> None:
        self.do_GET()

    def log_message(self, *_: Any) -> None:
        pass
