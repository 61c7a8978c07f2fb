"""A cluster with several Corelane voters on loopback: combined nodes 1, 2, 3 …, or controllers 101, 102, 103 …"""

import subprocess
from collections.abc import Iterable, Sequence
from contextlib import suppress
from pathlib import Path
from types import SimpleNamespace

from harness.barrier import await_metadata
from harness.broker import READY_SECONDS_MAX
from harness.cluster import Cluster
from harness.links import NoLinks
from harness.nodes import CONTROLLER_ID, CONTROLLER_SETTINGS, Controller, CorelaneBroker, Node
from harness.toolbox import Toolbox
from harness.voters import METADATA_TOPIC, describe_quorum, random_id
from harness.waiting import CHANGE_SECONDS_MAX, NotYet, until

VOTERS = "controller.quorum.voters"
BOOTSTRAP_SERVERS = "controller.quorum.bootstrap.servers"


class Voter(CorelaneBroker):
    """A node with a controller. `address` is for clients, and open only on a combined node.

    `controller.address` is where tests ask its controller. `quorum_address` is where other nodes do.
    """

    def __init__(self, directory: Path, node_id: int, links: NoLinks, is_combined: bool):
        super().__init__(directory, node_id, links, {})
        self.is_combined = is_combined
        self.controller = Controller(directory, NoLinks(), True, {})
        self.quorum_address = f"127.0.0.1:{links.relay(node_id, self.controller.port)}"
        self.metadata_directory = directory / f"{METADATA_TOPIC}-0"
        # Where the output of the last start begins.
        self.begin = 0
        own = {"listeners": self.controller.address, "advertised.listeners": self.quorum_address}
        if is_combined:
            self.settings = {**CONTROLLER_SETTINGS, **self.settings, "process.roles": "broker,controller"}
            self.settings |= {name: f"{self.settings[name]},CONTROLLER://{address}" for name, address in own.items()}
        else:
            self.settings = {**CONTROLLER_SETTINGS, "controller.listener.names": "CONTROLLER"}
            self.settings |= {name: f"CONTROLLER://{address}" for name, address in own.items()}
            self.prepare(shards=1)

    def spawn(self) -> None:
        self.begin = self.log_path.stat().st_size if self.log_path.exists() else 0
        super().spawn()

    def said(self) -> str:
        """Its output since the last start."""
        return self.log_path.read_bytes()[self.begin :].decode(errors="replace")

    def await_output(self, text: str, seconds: float = CHANGE_SECONDS_MAX) -> None:
        def has_said() -> bool:
            assert self.is_alive(), f"node {self.node_id} has ended:\n{self.output_tail()}"
            if text not in self.said():
                raise NotYet(self.output_tail(10))
            return True

        until(f"node {self.node_id} says {text!r}", has_said, seconds)

    def wait_until_ready(self) -> None:
        """It needs a majority of the voters."""
        self.await_output("ready in", READY_SECONDS_MAX)
        if self.is_combined:
            super().wait_until_ready()

    def refusal(self) -> str:
        """Starts the node, which must end with an error, and returns its output."""
        self.spawn()
        assert self.process is not None
        with suppress(subprocess.TimeoutExpired):
            self.process.wait(CHANGE_SECONDS_MAX)
        status = self.process.poll()
        self.kill()
        assert status == 1, f"node {self.node_id} has status {status}:\n{self.said()}"
        return self.said()

    def describe_quorum(self) -> SimpleNamespace:
        return describe_quorum(self.controller.address)


class QuorumCluster(Cluster):
    """`voters` has the nodes with a controller. Combined ones are among `brokers` too.

    `brokers`: the kinds of further nodes that are only brokers. `settings` are for all nodes. Static voters are named
    in the settings, and dynamic ones when they are formatted.
    """

    def __init__(
        self,
        directory: Path,
        toolbox: Toolbox,
        voters: int = 3,
        is_combined: bool = True,
        is_static: bool = True,
        brokers: Sequence[str] = (),
        settings: dict[str, object] | None = None,
        links: type[NoLinks] = NoLinks,
    ):
        # The constructor of the base class would make a single controller.
        self.toolbox, self.links, self.id = toolbox, links(), random_id()
        self.controller_kind, self.is_reference, self.is_combined = "corelane", False, is_combined
        self.brokers, self.paused, self._directory = {}, set(), directory
        self.voters: dict[int, Voter] = {}
        replicas = max(1, min(3, len(brokers) + (voters if is_combined else 0)))
        self._settings = {f"{name}.replication.factor": replicas for name in ("offsets.topic", "transaction.state.log")}
        self._settings |= settings or {}
        first = 1 if is_combined else CONTROLLER_ID + 1
        for number in range(first, first + voters):
            self.place_voter(number)
        for number, kind in enumerate(brokers, len(self.brokers) + 1):
            self._place(number, kind)
        self.name_voters(self.voters, is_static)
        if not is_static:
            initial = ",".join(f"{number}@{it.quorum_address}:{random_id()}" for number, it in self.voters.items())
            for voter in self.voters.values():
                voter.format_options = ("--initial-controllers", initial)

    def place_voter(self, number: int) -> Voter:
        """A node that is neither formatted nor started. It knows the voters that were named last."""
        voter = self.voters[number] = Voter(self._directory / f"node-{number}", number, self.links, self.is_combined)
        voter.settings |= self._settings
        if self.is_combined:
            self.brokers[number] = voter
        return voter

    def name_voters(self, numbers: Iterable[int], is_static: bool) -> None:
        """Changes the settings of all nodes for their next start."""
        named = [(f"{number}@" if is_static else "") + self.voters[number].quorum_address for number in numbers]
        for settings in (self._settings, *(node.settings for node in self.nodes.values())):
            settings.pop(BOOTSTRAP_SERVERS if is_static else VOTERS, None)
            settings[VOTERS if is_static else BOOTSTRAP_SERVERS] = ",".join(named)

    @property
    def nodes(self) -> dict[int, Node]:
        return {**self.voters, **self.brokers}

    # --- Life and death --------------------------------------------------------------------------------------------

    def start(self) -> QuorumCluster:
        for node in self.nodes.values():
            node.format(self.id, self.toolbox)
        self.start_nodes(*self.nodes)
        return self

    def spawn(self, node: Node) -> None:
        node.write_properties()
        super().spawn(node)

    def start_nodes(self, *numbers: int) -> None:
        """All at once, because none is ready without a majority."""
        for number in numbers:
            self.spawn(self.nodes[number])
        for number in numbers:
            self.nodes[number].wait_until_ready()
        self.settle()

    def repair(self) -> None:
        self.links.heal()
        for number in list(self.paused):
            self.resume(number)
        dead = [node for node in self.nodes.values() if not node.is_alive()]
        for node in dead:
            node.process = None
        self.start_nodes(*(node.node_id for node in dead))
        until("all brokers are unfenced", lambda: self.unfenced() == set(self.brokers))

    # --- The quorum ------------------------------------------------------------------------------------------------

    def running_voters(self) -> list[Voter]:
        return [voter for number, voter in self.voters.items() if voter.is_alive() and number not in self.paused]

    def quorum(self) -> SimpleNamespace:
        """Waits for a leader that has committed a record, and returns its epoch, voters and observers."""

        def describe() -> SimpleNamespace:
            answers = []
            for voter in self.running_voters():
                # A node that has just started may not listen yet.
                with suppress(OSError, EOFError):
                    answers.append(voter.describe_quorum())
            led = [answer for answer in answers if answer.error == 0 and answer.high_watermark > 0]
            if not led:
                raise NotYet(f"{answers}")
            return max(led, key=lambda answer: answer.leader_epoch)

        return until("the quorum has a leader", describe)

    def active(self) -> Voter:
        """The leader of the quorum."""
        return self.voters[self.quorum().leader_id]

    def standbys(self) -> list[Voter]:
        active = self.active()
        return [voter for voter in self.running_voters() if voter is not active]

    def voter_ids(self) -> set[int]:
        return {voter.replica_id for voter in self.quorum().current_voters}

    def await_caught_up(self, *numbers: int) -> None:
        """Waits until these nodes, or all voters that run, have every record that is committed now."""
        wanted = set(numbers) or {voter.node_id for voter in self.running_voters()}
        committed = self.quorum().high_watermark

        def have_all() -> bool:
            quorum = self.quorum()
            replicas = [*quorum.current_voters, *quorum.observers]
            if wanted - {replica.replica_id for replica in replicas if replica.log_end_offset >= committed}:
                raise NotYet(f"{quorum}")
            return True

        until(f"nodes {wanted} have the metadata log", have_all)

    @property
    def controller(self) -> Controller:  # type: ignore[override]
        """The controller listener of the leader."""
        return self.active().controller

    def settle(self) -> None:
        """The barrier. A broker forwards the markers, because the leader may change meanwhile."""
        leader = self.active().node_id
        following = [broker.address for broker in self.running() if not self.links.is_cut(broker.node_id, leader)]
        if following:
            await_metadata(following[0], following)
