"""Nodes that form a cluster by `corelane start --cluster` and `--join`. Each loopback address stands for a machine."""

import contextlib
import re
from pathlib import Path

from harness.broker import Broker, Corelane, free_port
from harness.voters import describe_quorum
from harness.waiting import CHANGE_SECONDS_MAX, NotYet, until

# The controller listener and the listener for other brokers follow the port for clients.
INTERNAL_PORTS = 2
VOTERS = 3


class Machine(Broker):
    """A plain start runs a single node, until `found` or `join` has made it a member."""

    kind = "corelane"

    def __init__(self, directory: Path, host: str, settings: dict[str, object] | None = None):
        super().__init__(directory, settings)
        self.host, self.port = host, free_port(INTERNAL_PORTS)
        self.binary = Corelane.binary
        self.cores = ["--cores", "1"]
        self.ready_seconds_max = CHANGE_SECONDS_MAX
        self.join_file = self.directory / "join.key"
        # The arguments of the next start only.
        self.flags: list[str] = []
        self.readiness_before = 0

    @property
    def address(self) -> str:
        return f"{self.host}:{self.port}"

    @property
    def controller_address(self) -> str:
        return f"{self.host}:{self.port + 1}"

    @property
    def node_id(self) -> int:
        return int(re.findall(r"^node\.id=(\d+)", (self.directory / "meta.properties").read_text(), re.MULTILINE)[0])

    def command(self) -> list[str]:
        is_single = not self.flags and not (self.directory / "cluster.properties").exists()
        listeners = {"listeners": f"PLAINTEXT://{self.address}"} if is_single else {}
        settings = {"log.dirs": self.directory, **listeners, **self.settings}
        overrides = [f"--override={name}={value}" for name, value in settings.items()]
        return [str(self.binary), "start", *self.cores, *self.flags, *overrides]

    def founding_flags(self) -> list[str]:
        return ["--cluster", self.host, "--port", str(self.port)]

    def joining_flags(self, member: Machine) -> list[str]:
        own = ["--host", self.host, "--port", str(self.port)]
        return ["--join", member.controller_address, "--join-file", str(member.join_file), *own]

    def found(self) -> None:
        self.flags = self.founding_flags()
        self.start()

    def spawn_join(self, member: Machine) -> None:
        self.flags, self.join_file = self.joining_flags(member), member.join_file
        self.spawn()

    def join(self, member: Machine) -> None:
        self.spawn_join(member)
        self.wait_until_ready()

    def spawn(self) -> None:
        self.readiness_before = self.output().count("\nready in ")
        super().spawn()
        self.flags = []

    def wait_until_ready(self) -> None:
        def is_ready() -> bool:
            assert self.is_alive(), f"the node on {self.host} has ended:\n{self.output_tail()}"
            if self.output().count("\nready in ") == self.readiness_before:
                raise NotYet(self.output_tail())
            return True

        until(f"the node on {self.host} is ready", is_ready, self.ready_seconds_max)

    def output(self) -> str:
        return self.log_path.read_text(errors="replace") if self.log_path.exists() else ""

    def voters(self) -> list[int]:
        def listed() -> list[int]:
            quorum = describe_quorum(self.address)
            if quorum.error:
                raise NotYet(quorum)
            return sorted(voter.replica_id for voter in quorum.current_voters)

        return until("the metadata log has a leader", listed)

    def await_voters(self, count: int) -> None:
        until(f"the quorum has {count} voters", lambda: len(self.voters()) == count)


class Machines(contextlib.AbstractContextManager["Machines"]):
    """The machines of one test. Their processes are killed at its end."""

    machine_type = Machine

    def __init__(self, directory: Path):
        self.directory = directory
        self.all: list[Machine] = []

    def __enter__(self) -> Machines:
        return self

    def __exit__(self, *_: object) -> None:
        for machine in self.all:
            if machine.is_alive():
                machine.kill()

    def add(self, settings: dict[str, object] | None = None) -> Machine:
        host = f"127.0.0.{len(self.all) + 2}"
        self.all.append(self.machine_type(self.directory / host, host, settings))
        return self.all[-1]

    def form(self, count: int = VOTERS, settings: dict[str, object] | None = None) -> list[Machine]:
        """A new cluster, whose node ids are in the order of the list."""
        first, *others = machines = [self.add(settings) for _ in range(count)]
        first.found()
        for machine in others:
            machine.join(first)
        first.await_voters(VOTERS if count >= VOTERS else 1)
        return machines


class LocalCluster(Broker):
    """`corelane cluster local`. Its address is that of node 1."""

    kind = "cluster local"

    def __init__(self, directory: Path):
        super().__init__(directory)
        self.port = free_port(2 * VOTERS - 1)
        self.flags: list[str] = []

    def command(self) -> list[str]:
        place = ["--directory", str(self.directory), "--port", str(self.port)]
        return [str(Corelane.binary), "cluster", "local", *self.flags, *place]

    def address_of(self, node_id: int) -> str:
        return f"127.0.0.1:{self.port + node_id - 1}"

    def spawn(self) -> None:
        self.log_path.unlink(missing_ok=True)
        super().spawn()

    def wait_until_ready(self) -> None:
        self.await_line("ready in ")

    def await_line(self, pattern: str) -> re.Match[str]:
        def find() -> re.Match[str] | None:
            assert self.is_alive(), f"{self.kind} has ended:\n{self.output_tail()}"
            return re.search(f"^{pattern}", self.log_path.read_text(), re.MULTILINE)

        return until(f"{self.kind} prints {pattern}", find)

    def process_ids(self) -> list[int]:
        """Those of its table, by node id."""
        return [int(self.await_line(rf"{node_id} +\S+ +(\d+)")[1]) for node_id in range(1, VOTERS + 1)]
