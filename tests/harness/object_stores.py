"""Object stores for tiered storage: a directory, a mock of S3 that can fail, and SeaweedFS.

Each is a context manager. `settings()` turns tiering on for a broker, and `keys()` lists the whole objects.
"""

import http.client
import json
import re
import shutil
import subprocess
from pathlib import Path
from urllib.parse import quote
from xml.etree import ElementTree

import pytest

from harness.broker import free_port
from harness.network import Network
from harness.paths import WORK
from harness.s3_mock import BUCKET, KEY_ID, REGION, SECRET_KEY, S3Server, signed_headers
from harness.waiting import NotYet, until

__all__ = ["BUCKET", "KEY_ID", "REGION", "SECRET_KEY", "DirectoryStore", "S3Mock", "Seaweed"]

TIERING: dict[str, object] = {"remote.log.storage.system.enable": "true"}
STORAGE = "rsm.config.storage."
ADMIN_KEY_ID = "test-admin"


def bucket_settings(url: str) -> dict[str, object]:
    plugin = {
        "backend.class": "io.aiven.kafka.tieredstorage.storage.s3.S3Storage",
        "s3.endpoint.url": url,
        "s3.bucket.name": BUCKET,
        "s3.region": REGION,
        "aws.access.key.id": KEY_ID,
        "aws.secret.access.key": SECRET_KEY,
    }
    return TIERING | {STORAGE + name: value for name, value in plugin.items()}


class DirectoryStore:
    def __init__(self, root: Path) -> None:
        self.root = root
        root.mkdir(parents=True, exist_ok=True)

    def __enter__(self) -> DirectoryStore:
        return self

    def __exit__(self, *_: object) -> None:
        """The folder goes with the test's."""

    def settings(self) -> dict[str, object]:
        backend = "io.aiven.kafka.tieredstorage.storage.filesystem.FileSystemStorage"
        return TIERING | {STORAGE + "backend.class": backend, STORAGE + "root": str(self.root)}

    def keys(self) -> list[str]:
        files = (str(path.relative_to(self.root)) for path in self.root.rglob("*") if path.is_file())
        return sorted(key for key in files if not re.search(r"#\d+$", key))

    def read(self, key: str) -> bytes:
        return (self.root / key).read_bytes()


class S3Mock(S3Server):
    """Serves from the moment that it is made. `S3Server` has the faults and the counters."""

    def __enter__(self) -> S3Mock:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def settings(self) -> dict[str, object]:
        return bucket_settings(self.url)

    def keys(self) -> list[str]:
        return sorted(self.objects.copy())

    def read(self, key: str) -> bytes:
        return self.objects[key]


class Seaweed:
    """A real S3 server, which reaches no other machine: the calling thread moves into a new network namespace with it.

    Start the broker and the clients inside the `with`, on the same thread, and end them there.
    """

    program = WORK / "seaweedfs" / "bin" / "weed"

    def __init__(self, directory: Path) -> None:
        if not self.program.exists():
            if shutil.which("micromamba") is None:
                pytest.skip("SeaweedFS comes from conda-forge, which needs micromamba")
            pytest.fail("SeaweedFS is missing: tests/setup/wide seaweedfs")
        self.directory = directory
        # It names sockets in /tmp after its ports, and the namespace does not keep those apart.
        self._ports = {part: free_port() for part in ("master", "volume", "filer", "s3")}
        self.port = self._ports["s3"]

    def __enter__(self) -> Seaweed:
        self._network = Network()
        self._process: subprocess.Popen[bytes] | None = None
        try:
            self._network.add_hosts([])
            self._start()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        if self._process is not None:
            self._process.kill()
            self._process.wait()
        for part, port in self._ports.items():
            Path(f"/tmp/seaweedfs-{part}-grpc-{port + 10_000}.sock").unlink(missing_ok=True)
        self._network.close()

    def _start(self) -> None:
        self.directory.mkdir(parents=True)
        # An administrator's write would create a missing bucket.
        rights = {ADMIN_KEY_ID: ["Admin"], KEY_ID: ["Read", "Write", "List"]}
        users = [
            {"name": key_id, "credentials": [{"accessKey": key_id, "secretKey": SECRET_KEY}], "actions": actions}
            for key_id, actions in rights.items()
        ]
        (self.directory / "s3.json").write_text(json.dumps({"identities": users}))
        flags = {
            "dir": ".",
            "ip": "127.0.0.1",
            "ip.bind": "127.0.0.1",
            "master.telemetry": "false",
            # Otherwise it waits for an election.
            "master.peers": "none",
            "master.volumeSizeLimitMB": 256,
            "volume.max": 32,
            "volume.minFreeSpace": "64MiB",
            "s3.config": "s3.json",
            "s3.port.iceberg": 0,
            "s3.localSocket": "s3.sock",
            "filer.localSocket": "filer.sock",
        }
        flags |= {f"{part}.port": port for part, port in self._ports.items()}
        command = [str(self.program), "server", "-s3", *(f"-{name}={value}" for name, value in flags.items())]
        # One volume is enough. The master makes it at once, but holds large writes for its first 15 s.
        environment = {"WEED_MASTER_VOLUME_GROWTH_COPY_1": "1"}
        with open(self.directory / "output", "wb") as output:
            self._process = subprocess.Popen(
                command, cwd=self.directory, env=environment, stdin=subprocess.DEVNULL, stdout=output, stderr=output
            )
        until("SeaweedFS makes the bucket", self._make_bucket, seconds=180)

    def _make_bucket(self) -> bool:
        assert self._process is not None
        assert self._process.poll() is None, (self.directory / "output").read_text()[-4_000:]
        self._request("PUT", f"/{BUCKET}")
        return True

    def _request(self, method: str, target: str) -> bytes:
        host = f"127.0.0.1:{self.port}"
        connection = http.client.HTTPConnection(host, timeout=60)
        try:
            connection.request(method, target, headers=signed_headers(method, host, target, ADMIN_KEY_ID))
            response = connection.getresponse()
            body = response.read()
        finally:
            connection.close()
        if response.status != 200:
            raise NotYet(f"{method} {target}: {response.status} {body!r}")
        return body

    def settings(self) -> dict[str, object]:
        return bucket_settings(f"http://127.0.0.1:{self.port}")

    def keys(self) -> list[str]:
        """At most 1,000."""
        listing = ElementTree.fromstring(self._request("GET", f"/{BUCKET}?list-type=2"))
        return sorted(key.text or "" for key in listing.iterfind(".//{*}Key"))

    def read(self, key: str) -> bytes:
        return self._request("GET", f"/{BUCKET}/{quote(key)}")
