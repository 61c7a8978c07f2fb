"""A cluster with three brokers and three voters. Each node is Kafka's or ours, and the other program can replace it."""

import os
from pathlib import Path
from types import SimpleNamespace

from harness.barrier import append, await_metadata
from harness.broker import READY_SECONDS_MAX, free_port
from harness.cluster import Cluster
from harness.connection import Connection
from harness.links import NoLinks
from harness.network import Network
from harness.nodes import BROKER_SETTINGS, CONTROLLER_SETTINGS, ClusterBroker, CorelaneNode, KafkaNode
from harness.toolbox import Toolbox
from harness.voters import as_text, describe_quorum, directory_id, random_id
from harness.waiting import NotYet, until

BROKERS = (1, 2, 3)
SEPARATE_VOTERS = (101, 102, 103)
INTERNAL_TOPICS = ("__consumer_offsets", "__transaction_state")
# A node that is paused takes connections, and answers nothing.
ANSWER_SECONDS_MAX = 2
QUORUM_SETTINGS: dict[str, object] = {
    "controller.listener.names": "CONTROLLER",
    "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
    # With a minimum of one, the only replica in sync may be the one whose disk is emptied.
    "min.insync.replicas": 2,
    "transaction.state.log.min.isr": 2,
    # A connection over a link that drops packets is given up after these times. Corelane has fixed ones.
    "replica.socket.timeout.ms": 5_000,
    "socket.connection.setup.timeout.ms": 2_000,
    "socket.connection.setup.timeout.max.ms": 2_000,
    "initial.broker.registration.timeout.ms": READY_SECONDS_MAX * 1_000,
}
# The settings of a cluster with default timers.
KEPT_SETTINGS = (
    "process.roles", "listeners", "advertised.listeners", "listener.security.protocol.map", "controller.listener.names",
    "controller.quorum.voters", "controller.quorum.bootstrap.servers", "min.insync.replicas",
)


class Member(ClusterBroker):
    """A broker, a voter or both. `settings` are all that it is told."""

    def __init__(self, directory: Path, node_id: int, settings: dict[str, object]):
        self.listeners = dict(each.split("://") for each in str(settings["listeners"]).split(","))
        super().__init__(directory, node_id, NoLinks(), {})
        self.settings = dict(settings)

    @property
    def address(self) -> str:
        return self.listeners.get("PLAINTEXT") or self.controller_address

    @property
    def controller_address(self) -> str:
        return self.listeners["CONTROLLER"]

    def led_quorum(self) -> SimpleNamespace | None:
        """The quorum as this voter describes it, if it believes that it leads."""
        try:
            quorum = describe_quorum(self.controller_address, ANSWER_SECONDS_MAX)
        except (OSError, EOFError):
            return None
        return None if quorum.error else quorum


class KafkaMember(KafkaNode, Member):
    program = "kafka"


class CorelaneMember(CorelaneNode, Member):
    program = "corelane"

    def __init__(self, directory: Path, node_id: int, settings: dict[str, object]):
        super().__init__(directory, node_id, settings)
        self.prepare(shards=1 + node_id % 2)


PROGRAMS: dict[str, type[KafkaMember | CorelaneMember]] = {"kafka": KafkaMember, "corelane": CorelaneMember}


class VotingCluster(Cluster):
    """`voters`: the brokers themselves, or nodes of their own. Without a `network` all nodes are on loopback.

    `has_default_timers`: the nodes run as users get them, on all cores. Otherwise their timers are shortened.
    It has no `controller`: requests for one go to the voter that leads.
    """

    def __init__(
        self,
        directory: Path,
        program: str,
        toolbox: Toolbox,
        voters: tuple[int, ...] = BROKERS,
        has_static_voters: bool = False,
        network: Network | None = None,
        has_default_timers: bool = False,
    ):
        self.has_default_timers = has_default_timers
        self.toolbox, self.voters, self.has_static_voters, self.network = toolbox, voters, has_static_voters, network
        self.id = random_id()
        self.links = NoLinks()
        self.paused = set()
        self.is_reference = program == "kafka"
        self._directory = directory
        self._controller_addresses = {number: self._free_address(number) for number in voters}
        self._told = {number: self._all_settings(number) for number in sorted({*BROKERS, *voters})}
        self._nodes: dict[int, KafkaMember | CorelaneMember] = {}
        self.brokers = {}
        for number in self._told:
            self._place(number, program)
        # A transaction outlasts any fault, and the copier does not wait long for a node that stands still.
        self.client_properties = directory / "client.properties"
        self.client_properties.write_text("transaction.timeout.ms=600000\nrequest.timeout.ms=5000\n")

    @property
    def nodes(self) -> dict[int, KafkaMember | CorelaneMember]:
        return self._nodes

    def _free_address(self, number: int) -> str:
        return f"{self.network.host(number) if self.network else '127.0.0.1'}:{free_port()}"

    def _all_settings(self, number: int) -> dict[str, object]:
        settings: dict[str, object] = {}
        listeners = {}
        if number in BROKERS:
            settings |= BROKER_SETTINGS
            listeners["broker"] = f"PLAINTEXT://{self._free_address(number)}"
        if number in self.voters:
            settings |= CONTROLLER_SETTINGS
            listeners["controller"] = f"CONTROLLER://{self._controller_addresses[number]}"
        if self.has_static_voters:
            voters = (f"{voter}@{address}" for voter, address in self._controller_addresses.items())
            settings["controller.quorum.voters"] = ",".join(voters)
        else:
            settings["controller.quorum.bootstrap.servers"] = ",".join(self._controller_addresses.values())
        settings["listeners"] = settings["advertised.listeners"] = ",".join(listeners.values())
        settings |= QUORUM_SETTINGS | {"process.roles": ",".join(listeners)}
        return {name: value for name, value in settings.items() if name in KEPT_SETTINGS or not self.has_default_timers}

    def _place(self, number: int, kind: str) -> None:
        node = self._nodes[number] = PROGRAMS[kind](self._directory / f"node-{number}", number, self._told[number])
        if self.has_default_timers and isinstance(node, CorelaneMember):
            node.cores = sorted(os.sched_getaffinity(0))
        if self.network:
            node.before = [*self.network.inside(number), *node.before]
        if number in BROKERS:
            self.brokers[number] = node
        node.write_properties()

    # --- Life and death --------------------------------------------------------------------------------------------

    def start(self) -> VotingCluster:
        """Formats all nodes, and starts them."""
        initial = ",".join(f"{voter}@{at}:{random_id()}" for voter, at in self._controller_addresses.items())
        for number, node in self.nodes.items():
            if number in self.voters and not self.has_static_voters:
                node.format_options = ("--initial-controllers", initial)
            node.format(self.id, self.toolbox)
        self.repair()
        return self

    def change_program(self, number: int, kind: str) -> None:
        """The node stops, and the other program starts on its directory and with its settings."""
        self.nodes[number].stop()
        self._place(number, kind)
        self.repair()

    def replace_disk(self, number: int) -> None:
        """For a dead dynamic voter: it starts on an empty directory, and that one replaces the old among the voters."""
        node = self.nodes[number]
        node.format_options = ("--no-initial-controllers",)
        node.format(self.id, self.toolbox)
        self.spawn(node)
        others = [voter for voter in self.voters if voter != number]
        new = directory_id(node)

        def is_replaced() -> bool:
            # A change may be refused for now, or take effect without an answer. So the leader is asked each time.
            leader, quorum = self.await_quorum(*self.voters)
            listed = {voter.replica_id: as_text(voter.directory_id) for voter in quorum.current_voters}
            if listed.get(number) == new:
                return True
            if number in listed:
                step = ["remove-controller", f"--controller-id={number}", f"--controller-directory-id={listed[number]}"]
            else:
                step = ["--command-config", str(node.properties_path), "add-controller"]
            target = ["--bootstrap-controller", leader.controller_address]
            raise NotYet(self.toolbox.run("kafka-metadata-quorum", *target, *step))

        self.await_quorum(*others)
        until(f"the new directory of {number} is a voter", is_replaced, READY_SECONDS_MAX)

    def repair(self) -> None:
        """Ends whatever a test has done. Returns when all voters follow one leader, and all brokers are unfenced."""
        if self.network:
            self.network.heal()
        for number in list(self.paused):
            self.resume(number)
        for node in self.nodes.values():
            if node.process is None:
                self.spawn(node)
        for broker in self.brokers.values():
            broker.wait_until_ready()
        self.settle()
        committed = self.await_quorum(*self.voters)[1].high_watermark

        def all_follow() -> bool:
            quorum = self.await_quorum(*self.voters)[1]
            ends = {voter.replica_id: voter.log_end_offset for voter in quorum.current_voters}
            if set(ends) != set(self.voters) or min(ends.values()) < committed:
                raise NotYet(f"{quorum}")
            return True

        until("all voters follow", all_follow)
        until("all brokers are unfenced", lambda: self.unfenced() == set(self.brokers))

    # --- Topics ------------------------------------------------------------------------------------------------------

    def create_spread_topic(self, name: str, partitions: int) -> None:
        """The nodes lead its partitions in turn. Both survivors inherit partitions of a lost node."""
        orders = ([1, 2, 3], [2, 3, 1], [3, 1, 2], [1, 3, 2], [2, 1, 3], [3, 2, 1])
        assignments = [{"index": index, "broker_ids": orders[index % len(orders)]} for index in range(partitions)]
        created = self.change("CreateTopics", 7, topics=[{"name": name, "assignments": assignments}]).topics[0]
        assert created.error == 0, created

    def all_partitions(self, topic: str | None = None) -> list[SimpleNamespace]:
        """Those of one topic, or of all."""
        with Connection(self.running()[0].address) as connection:
            topics = connection.call("Metadata", 7, topics=[{"name": topic}] if topic else None).topics
        return [partition for each in topics for partition in each.partitions]

    def await_full_isrs(self) -> None:
        def are_full() -> bool:
            if short := [each for each in self.all_partitions() if len(each.isr) < len(BROKERS)]:
                raise NotYet(f"{len(short)} partitions, such as {short[0]}")
            return True

        until("all replicas are in sync", are_full, READY_SECONDS_MAX)

    def elect_preferred_leaders(self) -> None:
        def are_elected() -> bool:
            if all(each.leader_id == each.replicas[0] for each in self.all_partitions()):
                return True
            # A controller limits the elections of one request.
            self.change("ElectLeaders", 2, election_type=0, topics=None)
            return False

        self.await_full_isrs()
        until("preferred leaders are elected", are_elected, READY_SECONDS_MAX)

    def await_sync(self, *topics: str) -> None:
        """All replicas of these topics and of the internal ones are in sync. Preferred leaders are asked to lead."""
        for topic in (*topics, *INTERNAL_TOPICS):
            for index in range(3):
                self.await_isr(topic, *BROKERS, index=index)
        self.change("ElectLeaders", 2, election_type=0, topics=None)

    # --- The quorum ------------------------------------------------------------------------------------------------

    def await_quorum(self, *among: int) -> tuple[KafkaMember | CorelaneMember, SimpleNamespace]:
        """Waits until one of these voters leads and has committed a record. Returns it, and its view of the quorum."""

        def leads() -> tuple[KafkaMember | CorelaneMember, SimpleNamespace] | None:
            for number, node in self.nodes.items():
                assert node.process is None or node.is_alive(), f"node {number} has ended:\n{node.output_tail()}"
            views = [(self.nodes[each], self.nodes[each].led_quorum()) for each in among if each not in self.paused]
            led = [(node, quorum) for node, quorum in views if quorum and quorum.high_watermark >= 0]
            return max(led, key=lambda view: view[1].leader_epoch, default=None)

        return until(f"one of {among} leads the quorum", leads)

    def feature_level(self, name: str) -> int:
        with Connection(self.running()[0].address) as connection:
            answer = connection.call("ApiVersions", 3, client_software_name="raw", client_software_version="1")
        return next((int(each.last_level) for each in answer.finalized_features if each.name == name), 0)

    def quorum_leader(self) -> KafkaMember | CorelaneMember:
        return self.await_quorum(*self.voters)[0]

    def hand_quorum_to(self, number: int) -> None:
        """The third voter misses some records, so only this one can win when the leader stands still."""

        def leads() -> bool:
            leader = self.quorum_leader()
            if leader.node_id == number:
                return True
            (third,) = set(self.voters) - {leader.node_id, number}
            self.pause(third)
            try:
                # The first may reach it still, in the answer to a fetch that waits.
                for marker in ("45001", "45002"):
                    append(leader.controller_address, marker)
                self.pause(leader.node_id)
                self.resume(third)
                self.await_quorum(number, third)
            finally:
                self.repair()
            raise NotYet(f"{leader.node_id} has led")

        until(f"{number} leads the quorum", leads, READY_SECONDS_MAX)

    def settle(self) -> None:
        # A broker finds the active controller, also when that changes meanwhile.
        running = [broker.address for broker in self.running()]
        await_metadata(running[0], running)

    def change(self, name: str, version: int, **fields: object) -> SimpleNamespace:
        with Connection(self.running()[0].address, READY_SECONDS_MAX) as connection:
            response = connection.call(name, version, **fields)
        self.settle()
        return response
