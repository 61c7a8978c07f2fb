"""The services of a compose file as containers on one bridge, each with an address and a host name of its own."""

import subprocess
import sys
from collections.abc import Callable

from harness.container import SECONDS_MAX, Container
from harness.paths import TESTS


class Project:
    """`services` has the variables of each. As in an engine, a name resolves only once its container has started."""

    def __init__(self, create: Callable[..., Container], services: dict[str, dict[str, str]]):
        self.services = services
        self.addresses = {name: f"10.77.0.{number}" for number, name in enumerate(services, 2)}
        self.unnamed = set(services)
        self.containers: dict[str, Container] = {}
        self.copies = 0
        for name, address in self.addresses.items():
            first = next(iter(self.containers.values()), None)
            self.containers[name] = create(name, {name: address}, first, is_bridged=True)

    def start(self, name: str) -> subprocess.Popen[bytes]:
        if name in self.unnamed:
            self.unnamed.remove(name)
            for other in self.containers.keys() - {name}:
                self.containers[other].name_hosts({name: self.addresses[name]})
        return self.containers[name].start(self.services[name])

    def up(self, *names: str) -> None:
        """Starts these services or all, each after the one before has read its settings, and waits until they serve."""
        started = {}
        for name in names or self.services:
            started[name] = self.start(name)
            self.containers[name].wait_for("data in", started[name])
        for name, process in started.items():
            self.containers[name].wait_for("ready in", process)

    def stop(self, name: str) -> int:
        return self.containers[name].stop(self.containers[name].processes[-1])

    @property
    def _first(self) -> Container:
        return next(iter(self.containers.values()))

    def run(self, *command: str) -> str:
        try:
            return self._first.run(*command)
        except AssertionError as error:
            raise AssertionError(self.said()) from error

    def said(self) -> str:
        return "\n".join(f"{name}:\n{it.said()}" for name, it in self.containers.items() if it.processes)

    def quorum(self, address: str) -> dict[str, str]:
        status = self.run("kafka-metadata-quorum.sh", "--bootstrap-server", address, "describe", "--status")
        return {name: value.strip() for name, _, value in (line.partition(":") for line in status.splitlines())}

    def copy_in_transaction(self, address: str) -> None:
        """A group reads a new record of topic `orders`, and copies it in a transaction that also has its offset."""
        self.copies += 1
        assert self._client(self._first, address, f"order {self.copies}") == f"order {self.copies}\n"

    def _client(self, container: Container, *arguments: str) -> str:
        command = container.beside(sys.executable, "-m", "install.client", *arguments)
        done = subprocess.run(command, cwd=TESTS, capture_output=True, text=True, timeout=2 * SECONDS_MAX, check=False)
        assert done.returncode == 0, f"{done.stderr}\n{self.said()}"
        return done.stdout
