"""A container without an engine: an image's root file system in namespaces that an ordinary user may make.

The archive is read as an engine reads it: index, manifest, configuration, layers, each blob with its digest. Processes
have the image's environment, folder and user, a network of their own, and no rights outside.
"""

import errno
import gzip
import hashlib
import json
import os
import shutil
import signal
import subprocess
import tarfile
import tempfile
import time
from pathlib import Path
from typing import Any

from harness.machine import without_io_uring

# Whom root becomes before it makes a container: somebody without any rights.
NOBODY = 65534
# How long to wait before something is taken for stuck.
SECONDS_MAX = 120


class Image:
    """An image in an OCI archive."""

    def __init__(self, archive: Path):
        self.archive = archive
        with tarfile.open(archive) as layout:
            self.blobs = {member.name: member for member in layout.getmembers()}
            described, latest = self._json(layout, "index.json")["manifests"]
            assert latest["digest"] == described["digest"]
            assert latest["annotations"]["io.containerd.image.name"] == "docker.io/library/corelane:latest"
            manifest = json.loads(self._blob(layout, described))
            self.configuration = json.loads(self._blob(layout, manifest["config"]))
            self.layers = [gzip.decompress(self._blob(layout, layer)) for layer in manifest["layers"]]
            (self.for_docker,) = self._json(layout, "manifest.json")
        digests = [f"sha256:{hashlib.sha256(layer).hexdigest()}" for layer in self.layers]
        assert self.configuration["rootfs"]["diff_ids"] == digests
        assert self.for_docker["Layers"] == [f"blobs/sha256/{layer['digest'][7:]}" for layer in manifest["layers"]]
        assert self.for_docker["Config"] == f"blobs/sha256/{manifest['config']['digest'][7:]}"

    def _json(self, layout: tarfile.TarFile, name: str) -> Any:
        file = layout.extractfile(self.blobs[name])
        assert file is not None
        return json.load(file)

    def _blob(self, layout: tarfile.TarFile, described: dict[str, Any]) -> bytes:
        algorithm, _, digest = described["digest"].partition(":")
        file = layout.extractfile(self.blobs[f"blobs/{algorithm}/{digest}"])
        assert file is not None
        content = file.read()
        assert (hashlib.sha256(content).hexdigest(), len(content)) == (digest, described["size"])
        return content

    @property
    def run(self) -> dict[str, Any]:
        """How the image wants to be run."""
        config: dict[str, Any] = self.configuration["config"]
        return config


def as_nobody() -> list[str]:
    """What root puts before a command to have no more rights than others."""
    if os.getuid() != 0:
        return []
    return ["setpriv", f"--reuid={NOBODY}", f"--regid={NOBODY}", "--clear-groups"]


class Container:
    """The files of an image, and namespaces with them: one for the user, mounts, the network, and the name of the host.

    It shares the network of `neighbour`, if there is one. `hosts` has the names of /etc/hosts with their addresses.
    With `is_bridged` it has a network of its own with its address in `hosts`, which a bridge joins to the neighbour's.
    """

    def __init__(
        self, image: Image, name: str = "container", hosts: dict[str, str] | None = None,
        neighbour: Container | None = None, is_bridged: bool = False,
    ):
        self.image = image
        self.folder = Path(tempfile.mkdtemp(prefix="corelane-container-"))
        self.root = self.folder / "root"
        if os.getuid() == 0:
            os.chown(self.folder, NOBODY, NOBODY)
        self.processes: list[subprocess.Popen[bytes]] = []
        # Where the output of the last start begins.
        self.begin = 0
        for layer in image.layers:
            # Like an engine without root: all files belong to whoever unpacks them.
            self._as_nobody('mkdir -p "$1" && tar -xp -C "$1" --no-same-owner', layer)
        addresses = {"localhost": "127.0.0.1", name: "127.0.0.1", **(hosts or {})}
        self._as_nobody('cat >"$1/etc/hosts"', "".join(f"{at}\t{host}\n" for host, at in addresses.items()).encode())
        namespaces = ["unshare", "--mount", "--uts", "--propagation=private"]
        if neighbour is None:
            namespaces = [*as_nobody(), *namespaces, "--user", "--map-root-user", "--net"]
        else:
            namespaces = ["nsenter", f"--target={neighbour.holder.pid}", "--user", "--net", "--", *namespaces]
            namespaces += ["--net"] if is_bridged else []
        script = """
            for folder in proc dev sys; do mount --rbind /$folder "$1/$folder" || exit; done
            "$1/bin/busybox" ip link set lo up && "$1/bin/busybox" hostname "$2" && echo ready && exec sleep infinity
        """
        self.holder: subprocess.Popen[bytes] = subprocess.Popen(
            [*namespaces, "sh", "-c", script, "sh", str(self.root), name],
            stdout=subprocess.PIPE, stdin=subprocess.DEVNULL,
        )
        assert self.holder.stdout is not None
        assert self.holder.stdout.readline() == b"ready\n", "an ordinary user cannot make these namespaces here"
        if is_bridged:
            self._join_bridge(addresses[name], neighbour)

    def _join_bridge(self, address: str, owner: Container | None) -> None:
        """The first container has the bridge, and each other one a veth pair to it."""
        if owner is None:
            device = "bridge"
            self._ip(f"link add name {device} type bridge")
        else:
            # Busybox cannot name the second device of a pair.
            device, port = "veth0", f"port{self.holder.pid}"
            owner._ip(f"link add name {port} type veth", f"link set {port} master bridge up")
            owner._ip(f"link set {device} netns {self.holder.pid}")
        self._ip(f"address add {address}/24 dev {device}", f"link set {device} up")

    def _ip(self, *commands: str) -> None:
        inside = ["nsenter", f"--target={self.holder.pid}", "--user", "--net", "--"]
        for command in commands:
            subprocess.run([*inside, str(self.root / "bin" / "busybox"), "ip", *command.split()], check=True)

    def name_hosts(self, hosts: dict[str, str]) -> None:
        """Adds names, as an engine does when other containers start."""
        self._as_nobody('cat >>"$1/etc/hosts"', "".join(f"{at}\t{host}\n" for host, at in hosts.items()).encode())

    def beside(self, *command: str) -> list[str]:
        """The command line that runs a program of this machine with the network and the host names of the container."""
        # Root stays root on its own files; anybody else has to be root in the namespace.
        user = [] if os.getuid() == 0 else ["--user"]
        return [
            "nsenter", f"--target={self.holder.pid}", *user, "--net", "--",
            "unshare", "--mount", "--propagation=private",
            "sh", "-c", 'mount --bind "$0" /etc/hosts && exec "$@"', str(self.root / "etc" / "hosts"), *command,
        ]

    def _as_nobody(self, script: str, given: bytes) -> None:
        subprocess.run([*as_nobody(), "sh", "-c", script, "sh", str(self.root)], input=given, check=True)

    def command(self, *command: str, environment: dict[str, str] | None = None) -> list[str]:
        """What runs a command inside, as the user of the image."""
        variables = [*self.image.run["Env"], *(f"{name}={value}" for name, value in (environment or {}).items())]
        user = self.image.run["User"]
        return [
            "nsenter", f"--target={self.holder.pid}", "--user", "--mount", "--net", "--uts", "--",
            "unshare", "--user", f"--map-user={user}", f"--map-group={user}", f"--root={self.root}", "--wd=/",
            "/usr/bin/env", "-i", *variables, *command,
        ]

    def start(self, environment: dict[str, str] | None = None) -> subprocess.Popen[bytes]:
        """`docker run`: the image's own command. io_uring is forbidden, as by default in an engine."""
        with self.output.open("ab") as output:
            self.begin = output.tell()
            process = subprocess.Popen(
                self.command(*self.image.run["Entrypoint"], *self.image.run["Cmd"], environment=environment),
                stdin=subprocess.DEVNULL, stdout=output, stderr=output,
                preexec_fn=without_io_uring(errno.EPERM),  # noqa: PLW1509 (no thread runs here)
            )
        self.processes.append(process)
        return process

    @property
    def output(self) -> Path:
        return self.folder / "output"

    def said(self) -> str:
        """What the broker has printed since its last start."""
        return self.output.read_bytes()[self.begin:].decode(errors="replace")

    def wait_for(self, text: str, process: subprocess.Popen[bytes]) -> None:
        """Returns once the broker has printed it."""
        deadline = time.monotonic() + SECONDS_MAX
        while text not in self.said():
            assert process.poll() is None, f"it ended with status {process.returncode}:\n{self.said()}"
            assert time.monotonic() < deadline, f"it did not say {text!r}:\n{self.said()}"
            time.sleep(0.01)

    def stop(self, process: subprocess.Popen[bytes]) -> int:
        """`docker stop`."""
        process.send_signal(getattr(signal, self.image.run["StopSignal"]))
        return process.wait(SECONDS_MAX)

    def run(self, *command: str, given: str = "") -> str:
        """`docker exec`."""
        done = subprocess.run(
            self.command(*command), input=given, capture_output=True, text=True, timeout=SECONDS_MAX, check=False
        )
        assert done.returncode == 0, f"{command}:\n{done.stdout}{done.stderr}\n{self.said()}"
        return done.stdout

    def end(self) -> None:
        for process in [*self.processes, self.holder]:
            if process.poll() is None:
                process.kill()
            process.wait()
        shutil.rmtree(self.folder)
