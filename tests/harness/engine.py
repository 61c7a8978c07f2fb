"""A private Docker engine, and Podman beside it. `tests/setup/wide containers` installs them. They need root.

They have their own network, mounts, process ids, socket and storage, and reach no image registry. The calling thread
moves into their network, and so do the threads and processes that it starts from then on. These reach published ports
at 127.0.0.1, and containers at their addresses.
"""

import ctypes
import json
import os
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any
from unittest import mock

from harness.network import CLONE_NEWNET, LIBC
from harness.paths import TESTS, WORK
from harness.waiting import until

PROGRAMS = WORK / "engines" / "usr"
COMPOSE = WORK / "docker-compose" / "bin" / "docker-compose"
COMMAND_SECONDS_MAX = 180

Done = subprocess.CompletedProcess[str]


def execute(*command: object, check: bool = True, stdin: str = "", seconds: float = COMMAND_SECONDS_MAX) -> Done:
    words = [str(word) for word in command]
    done = subprocess.run(words, input=stdin, capture_output=True, text=True, timeout=seconds, check=False)
    assert not check or done.returncode == 0, f"{words} ended with {done.returncode}:\n{done.stdout}{done.stderr}"
    return done


class Engine:
    """`private_engine` makes one. The commands take the options of `execute`."""

    def __init__(self, folder: Path, holder: int) -> None:
        self.socket = f"unix://{folder}/docker.sock"
        self.control_group = folder.name
        # The words before a command that needs the engine's mounts.
        self.inside = ["nsenter", f"--mount=/proc/{holder}/ns/mnt", f"--pid=/proc/{holder}/ns/pid_for_children"]

    def docker(self, *arguments: object, **options: Any) -> Done:
        return execute(PROGRAMS / "bin" / "docker", "--host", self.socket, *arguments, **options)

    def compose(self, *arguments: object, **options: Any) -> Done:
        return execute(COMPOSE, "--host", self.socket, *arguments, **options)

    def podman(self, *arguments: object, **options: Any) -> Done:
        flags = ["--storage-driver=overlay", "--cgroup-manager=cgroupfs", "--events-backend=none", "--runtime=runc"]
        return execute(*self.inside, PROGRAMS / "bin" / "podman", *flags, *arguments, **options)

    def start(self, *arguments: object) -> str:
        """`docker run --detach ARGUMENTS`. Returns the id of the container."""
        return self.docker("run", "--detach", "--pull=never", *arguments).stdout.strip()

    def inspect(self, container: str) -> Any:
        return json.loads(self.docker("container", "inspect", container).stdout)[0]

    def logs(self, container: str) -> str:
        done = self.docker("logs", container)
        return done.stdout + done.stderr

    def until_logged(self, container: str, text: str, times: int = 1) -> None:
        def is_logged() -> bool:
            state = self.inspect(container)["State"]
            logs = self.logs(container)
            assert state["Running"] or logs.count(text) >= times, f"the container ended: {state}\n{logs}"
            return logs.count(text) >= times

        until(f"the container prints {text!r}", is_logged)

    def containers(self) -> list[str]:
        return self.docker("ps", "--all", "--format={{.Names}}").stdout.split()

    def clear(self) -> None:
        """Removes Docker's containers, volumes and networks. The images stay."""
        if containers := self.containers():
            self.docker("rm", "--force", *containers)
        self.docker("volume", "prune", "--force")
        self.docker("network", "prune", "--force")


@contextmanager
def private_engine() -> Iterator[Engine]:
    """Meanwhile, the environment of this process leads every Docker client to this engine."""
    assert os.geteuid() == 0, "the container engine needs root"
    assert (PROGRAMS / "sbin" / "dockerd").exists(), "Docker is missing: tests/setup/wide containers"
    with ExitStack() as stack:
        # The path of a socket must be short.
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="corelane-engine-", dir="/tmp")))
        stack.callback(remove_control_groups, folder.name)
        stack.enter_context(mock.patch.dict(os.environ, environment(folder), clear=True))
        stack.enter_context(own_network())
        (folder / "config.json").write_text("{}")
        log = stack.enter_context((folder / "log").open("w"))
        unshare = ["unshare", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
        command = [*unshare, str(TESTS / "harness" / "engine.sh"), str(folder), folder.name]
        # Ctrl-C must leave the engine to the fixtures that clean up.
        holder = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=log, stderr=log, start_new_session=True)
        stack.enter_context(holder)
        engine = Engine(folder, holder.pid)
        try:
            until("Docker answers", lambda: engine.docker("version", check=False).returncode == 0)
        except AssertionError as failed:
            raise AssertionError((folder / "log").read_text()) from failed
        yield engine


def environment(folder: Path) -> dict[str, str]:
    others = ("DOCKER_", "COMPOSE_", "CONTAINER", "TESTCONTAINERS_")
    return {name: value for name, value in os.environ.items() if not name.startswith(others)} | {
        "PATH": f"{PROGRAMS}/bin:{PROGRAMS}/sbin:{os.environ['PATH']}:/usr/sbin",
        "DOCKER_HOST": f"unix://{folder}/docker.sock",
        "DOCKER_CONFIG": str(folder),
        "TESTCONTAINERS_HOST_OVERRIDE": "127.0.0.1",
        # Both would pull an image.
        "TESTCONTAINERS_RYUK_DISABLED": "true",
        "TESTCONTAINERS_CHECKS_DISABLE": "true",
    }


@contextmanager
def own_network() -> Iterator[None]:
    with open("/proc/thread-self/ns/net") as home:
        if LIBC.unshare(CLONE_NEWNET) != 0:
            raise OSError(ctypes.get_errno(), "unshare")
        try:
            yield
        finally:
            if LIBC.setns(home.fileno(), CLONE_NEWNET) != 0:
                raise OSError(ctypes.get_errno(), "setns")


def remove_control_groups(name: str) -> None:
    def remove() -> bool:
        for folder, _, _ in os.walk("/sys/fs/cgroup", topdown=False):
            if name in Path(folder).parts:
                os.rmdir(folder)
        return True

    until("the control groups of the engine are empty", remove)
