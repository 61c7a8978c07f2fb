"""As much of S3 as tiered storage uses, on loopback and in memory. It checks signatures, and fails when told to."""

import base64
import contextlib
import hashlib
import hmac
import re
import socket
import ssl
import threading
import time
import uuid
from collections import Counter
from collections.abc import Callable, Mapping
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, quote, unquote
from xml.sax.saxutils import escape

BUCKET = "segments"
REGION = "us-east-1"
KEY_ID = "test-key-id"
SECRET_KEY = "test-secret-key"
PART_BYTES_MIN = 5 * 1024 * 1024
PAGE_KEYS_MAX = 100
AUTHORIZATION = re.compile(r"Credential=(.+?)/\d+/(.+?)/s3/aws4_request, ?SignedHeaders=(.+?), ?Signature=(\w+)")

Response = tuple[int, dict[str, str], bytes | memoryview]


def signature(method: str, target: str, headers: Mapping[str, str], secret_key: str, region: str) -> str:
    """Signature version 4 over all of `headers`, whose names are in lower case."""
    path, _, query = target.partition("?")
    pairs = sorted((quote(name, ""), quote(value, "")) for name, value in parse_qsl(query, keep_blank_values=True))
    names = sorted(headers)
    lines = [method, path, "&".join(map("=".join, pairs)), *(f"{name}:{headers[name]}" for name in names)]
    request = "\n".join([*lines, "", ";".join(names), headers["x-amz-content-sha256"]])
    scope = [headers["x-amz-date"][:8], region, "s3", "aws4_request"]
    text = ["AWS4-HMAC-SHA256", headers["x-amz-date"], "/".join(scope), hashlib.sha256(request.encode()).hexdigest()]
    key = f"AWS4{secret_key}".encode()
    for part in [*scope, "\n".join(text)]:
        key = hmac.digest(key, part.encode(), "sha256")
    return key.hex()


def signed_headers(method: str, host: str, target: str, key_id: str = KEY_ID) -> dict[str, str]:
    """For a request without a body."""
    date = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
    headers = {"host": host, "x-amz-content-sha256": hashlib.sha256().hexdigest(), "x-amz-date": date}
    credential = f"Credential={key_id}/{date[:8]}/{REGION}/s3/aws4_request, SignedHeaders={';'.join(headers)}"
    signed = signature(method, target, headers, SECRET_KEY, REGION)
    return headers | {"authorization": f"AWS4-HMAC-SHA256 {credential}, Signature={signed}"}


def error(status: int, code: str, more: str = "") -> Response:
    return status, {}, f"<Error><Code>{code}</Code>{more}</Error>".encode()


class S3Server:
    """One bucket. A test may set the attributes at any time."""

    def __init__(self, tls: ssl.SSLContext | None = None) -> None:
        self.objects: dict[str, bytes] = {}
        # The parts of uploads that are neither completed nor aborted.
        self.uploads: dict[str, dict[int, bytes]] = {}
        self.secret_keys = {KEY_ID: SECRET_KEY}
        self.delay_seconds = 0.0
        # Whether it compares a body with its checksums, and whether an ETag is the MD5 of what it has stored.
        self.checks_bodies = True
        self.has_md5_etags = True
        # Stands for a proxy. It gets "METHOD /bucket/key?query", the body, and the function that answers a body.
        self.proxy: Callable[[str, bytes, Callable[[bytes], Response]], Response] = lambda _, body, answer: answer(body)
        # By method.
        self.requests: Counter[str] = Counter()
        self.bytes_received = 0
        # Only those of objects.
        self.bytes_sent = 0
        self._failing: re.Pattern[str] | None = None
        self._answering = threading.Event()
        self._answering.set()
        self._lock = threading.Lock()
        self._server = Server(("127.0.0.1", 0), Handler)
        self._server.store = self
        self._server.connections = set()
        if tls is not None:
            self._server.socket = tls.wrap_socket(self._server.socket, server_side=True)
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{self._server.server_port}"
        threading.Thread(target=self._server.serve_forever, args=[0.05], daemon=True).start()

    def fail(self, matching: str = "") -> None:
        """Answers 503 to each request in whose "METHOD /bucket/key?query" the pattern is found."""
        self._failing = re.compile(matching)

    def hang(self) -> None:
        """Takes requests and holds them. They take effect after `heal`, even if their sender has gone."""
        self._answering.clear()

    def heal(self) -> None:
        self._failing = None
        self._answering.set()

    def close(self) -> None:
        self.heal()
        self._server.shutdown()
        self._server.server_close()
        for connection in self._server.connections.copy():
            with contextlib.suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)

    def answer(self, method: str, target: str, headers: dict[str, str], body: bytes) -> Response:
        with self._lock:
            self.requests[method] += 1
            self.bytes_received += len(body)
        return self.proxy(f"{method} {target}", body, lambda passed: self._answer(method, target, headers, passed))

    def _answer(self, method: str, target: str, headers: dict[str, str], body: bytes) -> Response:
        self._answering.wait()
        time.sleep(self.delay_seconds)
        if (failing := self._failing) and failing.search(f"{method} {target}"):
            return error(503, "ServiceUnavailable")
        if refusal := self._authenticate(method, target, headers, body):
            return refusal
        path, _, query_text = target.partition("?")
        bucket, _, key = unquote(path).removeprefix("/").partition("/")
        query = dict(parse_qsl(query_text, keep_blank_values=True))
        if bucket != BUCKET:
            return error(404, "NoSuchBucket")
        with self._lock:
            if not key:
                return self._list(query)
            if "uploads" in query or "uploadId" in query:
                return self._multipart(method, key, query, body)
            return self._object(method, key, headers.get("range"), body)

    def _authenticate(self, method: str, target: str, headers: dict[str, str], body: bytes) -> Response | None:
        if not (found := AUTHORIZATION.search(headers.get("authorization", ""))):
            return error(403, "AccessDenied")
        key_id, region, names, given = found.groups()
        if region != REGION:
            return error(400, "AuthorizationHeaderMalformed", f"<Region>{REGION}</Region>")
        if (secret_key := self.secret_keys.get(key_id)) is None:
            return error(403, "InvalidAccessKeyId", f"<AWSAccessKeyId>{escape(key_id)}</AWSAccessKeyId>")
        if given != signature(method, target, {name: headers[name] for name in names.split(";")}, secret_key, region):
            return error(403, "SignatureDoesNotMatch")
        if not self.checks_bodies:
            return None
        if "content-md5" in headers and base64.b64decode(headers["content-md5"]) != hashlib.md5(body).digest():
            return error(400, "BadDigest")
        if headers["x-amz-content-sha256"] != hashlib.sha256(body).hexdigest():
            return error(400, "XAmzContentSHA256Mismatch")
        return None

    def _etag(self, body: bytes) -> dict[str, str]:
        return {"ETag": f'"{hashlib.md5(body).hexdigest() if self.has_md5_etags else uuid.uuid4().hex}"'}

    def _object(self, method: str, key: str, wanted: str | None, body: bytes) -> Response:
        if method == "PUT":
            self.objects[key] = body
            return 200, self._etag(body), b""
        if method == "DELETE":
            self.objects.pop(key, None)
            return 204, {}, b""
        if key not in self.objects:
            return error(404, "NoSuchKey")
        contents = memoryview(self.objects[key])
        headers = {}
        if wanted is not None:
            first, last = map(int, wanted.removeprefix("bytes=").split("-"))
            if first >= len(contents):
                return error(416, "InvalidRange")
            headers["Content-Range"] = f"bytes {first}-{min(last, len(contents) - 1)}/{len(contents)}"
            contents = contents[first : last + 1]
        self.bytes_sent += len(contents) if method == "GET" else 0
        return 206 if headers else 200, headers, contents

    def _multipart(self, method: str, key: str, query: dict[str, str], body: bytes) -> Response:
        if "uploads" in query:
            upload_id = uuid.uuid4().hex
            self.uploads[upload_id] = {}
            return 200, {}, f"<Result><UploadId>{upload_id}</UploadId></Result>".encode()
        if (parts := self.uploads.get(query["uploadId"])) is None:
            return error(404, "NoSuchUpload")
        if method == "PUT":
            parts[int(query["partNumber"])] = body
            return 200, self._etag(body), b""
        if method == "POST":
            chosen = [parts[int(number)] for number in re.findall(rb"<PartNumber>(\d+)<", body)]
            if any(len(part) < PART_BYTES_MIN for part in chosen[:-1]):
                return error(400, "EntityTooSmall")
            self.objects[key] = b"".join(chosen)
        del self.uploads[query["uploadId"]]
        return (200, {}, b'<Result><ETag>"joined"</ETag></Result>') if method == "POST" else (204, {}, b"")

    def _list(self, query: dict[str, str]) -> Response:
        after = query.get("continuation-token", "")
        keys = sorted(key for key in self.objects if key.startswith(query.get("prefix", "")) and key > after)
        page = keys[:PAGE_KEYS_MAX]
        modified = "<LastModified>2026-01-01T00:00:00Z</LastModified>"
        rows = [
            f"<Contents><Key>{escape(key)}</Key><Size>{len(self.objects[key])}</Size>{modified}</Contents>"
            for key in page
        ]
        if page != keys:
            rows.append(f"<NextContinuationToken>{escape(page[-1])}</NextContinuationToken>")
        return 200, {}, f"<ListBucketResult>{''.join(rows)}</ListBucketResult>".encode()


class Server(ThreadingHTTPServer):
    request_queue_size = 128
    store: S3Server
    connections: set[socket.socket]


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: Server

    def handle(self) -> None:
        self.server.connections.add(self.connection)
        # Tests kill brokers.
        with contextlib.suppress(OSError):
            super().handle()
        self.server.connections.discard(self.connection)

    def serve(self) -> None:
        headers = {name.lower(): value for name, value in self.headers.items()}
        length = int(headers.get("content-length", 0))
        if len(body := self.rfile.read(length)) < length:
            raise ConnectionError("the request broke off")
        status, answer_headers, contents = self.server.store.answer(self.command, self.path, headers, body)
        self.send_response(status)
        for name, value in ({"Content-Length": str(len(contents))} | answer_headers).items():
            self.send_header(name, value)
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(contents)
            # An answer that announces more breaks off.
            self.close_connection |= "Content-Length" in answer_headers

    do_DELETE = do_GET = do_HEAD = do_POST = do_PUT = serve

    def log_message(self, format: str, *args: object) -> None:
        """The counters say enough."""
