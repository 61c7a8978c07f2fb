"""A KRaft cluster on loopback: a controller and brokers 1, 2, 3 … of either kind, and faults between them."""

import base64
import os
import signal
import subprocess
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from types import SimpleNamespace
from typing import TYPE_CHECKING

from harness.barrier import await_metadata
from harness.batch import HEADER
from harness.broker import Corelane
from harness.connection import Connection
from harness.controller_session import ControllerSession
from harness.errors import ELECTION_NOT_NEEDED
from harness.links import Links, NoLinks
from harness.newest_kafka import NewestBroker, NewestController
from harness.nodes import (
    CONTROLLER_ID,
    ClusterBroker,
    Controller,
    CorelaneBroker,
    CorelaneController,
    KafkaBroker,
    KafkaController,
    Node,
)
from harness.toolbox import Toolbox
from harness.waiting import NotYet, until

if TYPE_CHECKING:
    from typing import Self

# Far above what it takes: the machine may be busy with something else.
MOVE_SECONDS_MAX = 120
# Brokers hear from the controller this much later than a test does. A test that lacks a barrier then fails every time.
METADATA_DELAY_SECONDS = 0.03
KINDS: dict[str, type[ClusterBroker]] = {"kafka": KafkaBroker, "newest": NewestBroker, "corelane": CorelaneBroker}
CONTROLLERS: dict[str, type[Controller]] = {
    "kafka": KafkaController, "newest": NewestController, "corelane": CorelaneController,
}


class Cluster:
    """`release`: one whose metadata.version the cluster has, the newest by default. `controller`: its kind.

    `settings` are for every broker. `with` ends the cluster, but does not start it.
    """

    # A broker of Kafka or of an earlier release has run in it.
    has_had_other_brokers = False
    # The directory to which it tiers.
    store: Path | None = None

    def __init__(
        self,
        directory: Path,
        kinds: Sequence[str],
        toolbox: Toolbox,
        release: str = "",
        has_static_voters: bool = False,
        links: type[NoLinks] = Links,
        controller: str = "kafka",
        settings: Mapping[str, object] | None = None,
    ):
        self.toolbox = toolbox
        self.controller_kind = controller
        self.id = base64.urlsafe_b64encode(b"test" + os.urandom(12)).decode().rstrip("=")
        self.links = links()
        self.links.delay(CONTROLLER_ID, METADATA_DELAY_SECONDS)
        self.controller = self.make_controller(directory / "controller", has_static_voters)
        if release:
            self.controller.format_options += ("--release-version", release)
        self._settings: dict[str, object] = dict(self.controller.quorum)
        for topic in ("offsets.topic", "transaction.state.log", "share.coordinator.state.topic"):
            self._settings[f"{topic}.replication.factor"] = max(1, min(3, len(kinds)))
        self._settings.update(settings or {})
        self._directory = directory
        self.brokers: dict[int, ClusterBroker] = {}
        for number, kind in enumerate(kinds, 1):
            self._place(number, kind)
        self.paused: set[int] = set()
        self.is_reference = all(broker.is_reference for broker in self.brokers.values())

    def make_controller(self, directory: Path, has_static_voters: bool) -> Controller:
        return CONTROLLERS[self.controller_kind](directory, self.links, has_static_voters, {})

    @property
    def nodes(self) -> Mapping[int, Node]:
        return {CONTROLLER_ID: self.controller, **self.brokers}

    @property
    def address(self) -> str:
        """What clients are told: all brokers."""
        return ",".join(broker.address for broker in self.brokers.values())

    # --- Life and death --------------------------------------------------------------------------------------------

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.end()

    def start(self) -> Cluster:
        self.start_controller()
        for broker in self.brokers.values():
            broker.format(self.id, self.toolbox)
            self.spawn(broker)
        for broker in self.brokers.values():
            broker.wait_until_ready()
        self.settle()
        return self

    def start_controller(self) -> None:
        self.controller.format(self.id, self.toolbox)
        self.spawn(self.controller)

    def spawn(self, node: Node) -> None:
        if node.node_id in self.brokers and getattr(node, "binary", None) != Corelane.binary:
            self.has_had_other_brokers = True
        node.spawn()
        assert node.process is not None
        self.links.process_ids[node.node_id] = node.process.pid

    def _place(self, number: int, kind: str) -> None:
        self.brokers[number] = KINDS[kind](self._directory / f"broker-{number}", number, self.links, self._settings)

    def add_broker(self, number: int, kind: str, prepare: Callable[[ClusterBroker], None] | None = None) -> None:
        """A new broker on an empty directory joins."""
        self._place(number, kind)
        if prepare:
            prepare(self.brokers[number])
        self.brokers[number].format(self.id, self.toolbox)
        self.start_broker(number)

    def client_options(self) -> list[str]:
        return ["--bootstrap-server", self.running()[0].address]

    def corelane(self, *arguments: str) -> str:
        """What `corelane cluster` prints. It asks one broker for the others."""
        line = [str(Corelane.binary), "cluster", *arguments, *self.client_options()]
        done = subprocess.run(line, check=False, capture_output=True, text=True, timeout=MOVE_SECONDS_MAX)
        assert done.returncode == 0, f"{line}: {done.stdout}{done.stderr}"
        self.settle()
        return done.stdout

    def remove_broker(self, number: int) -> None:
        """It has nothing any more, and the cluster forgets it."""
        self.brokers.pop(number).stop()
        answered = self.change("UnregisterBroker", 0, broker_id=number)
        assert answered.error == 0, answered

    def change_program(self, number: int, kind: str) -> None:
        """The other program starts on the directory and the settings of a broker that has stopped."""
        before = self.brokers[number]
        before.stop()
        self._place(number, kind)
        self.brokers[number].succeed(before)
        self.start_broker(number)

    def change_controller(self, kind: str) -> None:
        """The controller stops, and the other program starts on its directory and at its addresses."""
        before, self.controller_kind = self.controller, kind
        before.stop()
        self.controller = self.make_controller(before.directory, "controller.quorum.voters" in before.quorum)
        self.controller.succeed(before)
        self.restart_controller()

    def restart_controller(self) -> None:
        self.spawn(self.controller)
        self.controller.wait_until_ready()
        self.settle()

    def start_broker(self, number: int) -> None:
        self.spawn(self.brokers[number])
        self.brokers[number].wait_until_ready()
        self.settle()

    def kill(self, number: int) -> None:
        self.paused.discard(number)
        self.nodes[number].kill()

    def pause(self, number: int) -> None:
        """The process stands still, as in a long collection of garbage or on a machine that was suspended."""
        self._signal(number, signal.SIGSTOP)
        self.paused.add(number)

    def resume(self, number: int) -> None:
        if number in self.paused:
            self._signal(number, signal.SIGCONT)
            self.paused.remove(number)

    def _signal(self, number: int, which: signal.Signals) -> None:
        process = self.nodes[number].process
        assert process is not None
        process.send_signal(which)

    def replace_disk(self, number: int) -> None:
        """For a dead broker: its directory is empty, and formatted for the same node."""
        self.brokers[number].format(self.id, self.toolbox)

    def repair(self) -> None:
        """Ends whatever a test has done: all brokers run and reach each other."""
        self.links.heal()
        for number in list(self.paused):
            self.resume(number)
        dead = [broker for broker in self.brokers.values() if not broker.is_alive()]
        for broker in dead:
            broker.process = None
            self.spawn(broker)
        for broker in dead:
            broker.wait_until_ready()
        until("all brokers are unfenced", lambda: self.unfenced() == set(self.brokers))

    def end(self) -> None:
        for node in self.nodes.values():
            if node.is_alive():
                node.kill()
        self.links.close()

    # --- Changes of metadata ---------------------------------------------------------------------------------------

    def settle(self) -> None:
        """The barrier: returns when the brokers have applied all changes that the controller has acknowledged. It
        leaves out brokers that a test has paused or cut off from the controller."""
        if self.controller.is_alive():
            following = [broker for broker in self.running() if not self.links.is_cut(broker.node_id, CONTROLLER_ID)]
            await_metadata(self.controller.address, [broker.address for broker in following])

    def change(self, name: str, version: int, **fields: object) -> SimpleNamespace:
        """Sends a request to the controller, and returns the response when the brokers have applied the change."""
        with ControllerSession(self.controller.address) as connection:
            response = connection.call(name, version, **fields)
        self.settle()
        return response

    # --- What the cluster says of itself ---------------------------------------------------------------------------

    def running(self) -> list[ClusterBroker]:
        """Those of Apache Kafka first."""
        running = [broker for number, broker in self.brokers.items() if broker.is_alive() and number not in self.paused]
        return sorted(running, key=lambda broker: not broker.is_reference)

    def unfenced(self) -> set[int]:
        """In the eyes of all that run: one that was cut off does not know yet that it is fenced."""
        found = set(self.brokers)
        for broker in self.running():
            with Connection(broker.address) as connection:
                described = connection.call("DescribeCluster", 2, include_fenced_brokers=True)
            found &= {broker.node_id for broker in described.brokers if not broker.is_fenced}
        return found

    def partition(self, topic: str, index: int = 0, told_by: ClusterBroker | None = None) -> SimpleNamespace:
        """Leader, epoch, replicas, ISR and so on."""
        with Connection((told_by or self.running()[0]).address) as connection:
            described = connection.call("DescribeTopicPartitions", 0, topics=[{"name": topic}]).topics[0]
        found = [partition for partition in described.partitions if partition.index == index]
        return found[0] if found else SimpleNamespace(leader_id=-1, isr=[], replicas=[])

    def partitions(self, topic: str, told_by: ClusterBroker | None = None) -> int:
        """How many a topic has; 0 before it exists."""
        with Connection((told_by or self.running()[0]).address) as connection:
            described = connection.call("DescribeTopicPartitions", 0, topics=[{"name": topic}]).topics[0]
        return len(described.partitions)

    def leader(self, topic: str, index: int = 0) -> ClusterBroker | None:
        return self.brokers.get(self.partition(topic, index).leader_id)

    def await_leader(self, topic: str, *among: int, index: int = 0) -> ClusterBroker:
        """Waits until one of these brokers leads, and knows it."""
        return until(f"one of {among} leads {topic}-{index}", lambda: self._leader_among(topic, index, among))

    def await_preferred_leader(self, topic: str, index: int = 0) -> ClusterBroker:
        """Waits until the first replica that runs leads. One that was fenced for a moment gets its partition back."""

        def leads() -> ClusterBroker:
            partition = self.partition(topic, index)
            first = next((it for it in partition.replicas if self.brokers[it].is_alive()), -1)
            if partition.replicas and partition.leader_id != first:
                self.change("ElectLeaders", 2, election_type=0, topics=[{"name": topic, "partitions": [index]}])
            return self._leader_among(topic, index, [first])

        return until(f"the first replica leads {topic}-{index}", leads)

    def _leader_among(self, topic: str, index: int, among: Sequence[int]) -> ClusterBroker:
        partition = self.partition(topic, index)
        leader = self.brokers.get(partition.leader_id)
        if leader is None or leader.node_id not in among:
            raise NotYet(f"{partition}")
        asked = [{"name": topic, "partitions": [{"index": index, "timestamp": -1}]}]
        with Connection(leader.address) as connection:
            answer = connection.call("ListOffsets", 7, topics=asked).topics[0].partitions[0]
        if answer.error != 0:
            raise NotYet(f"{leader.node_id} leads, and answers {answer}")
        return leader

    def await_isr(self, topic: str, *members: int, index: int = 0) -> None:
        """Waits until all brokers that run know of these members."""

        def all_know() -> bool:
            return all(set(self.partition(topic, index, broker).isr) == set(members) for broker in self.running())

        until(f"the ISR of {topic}-{index} is {members}", all_know)

    def tool(self, name: str, *arguments: object, through: int = 0) -> str:
        """What one of Kafka's tools prints. It asks this broker, or the controller if it is told none."""
        node: Node = self.brokers[through] if through else self.controller
        option = "--bootstrap-server" if through else "--bootstrap-controller"
        # kafka-cluster wants its command first, argparse4j's other tools their options.
        target = [option, node.address]
        line = [*arguments, *target] if name == "kafka-cluster" else [*target, *arguments]
        status, output, errors = self.toolbox.run(name, *line)
        assert status == 0, f"{name} {line} ended with {status}:\n{output}\n{errors}"
        self.settle()
        return str(output)

    def elect(self, topic: str, *replicas: int) -> None:
        """Has the first of the replicas lead partition 0. Returns when all brokers have applied that."""
        order = [{"name": topic, "partitions": [{"index": 0, "replicas": list(replicas)}]}]
        assert self.change("AlterPartitionReassignments", 0, topics=order).topics[0].partitions[0].error == 0
        answer = self.change("ElectLeaders", 2, election_type=0, topics=[{"name": topic, "partitions": [0]}])
        assert answer.topics[0].partitions[0].error in (0, ELECTION_NOT_NEEDED), answer

    def elect_preferred_leaders(self) -> None:
        """Of all partitions. The answer lists those whose leader changed or could not."""

        def elected() -> bool:
            with Connection(self.controller.address) as connection:
                answer = connection.call("ElectLeaders", 2, election_type=0, topics=None)
            errors = {partition.error for topic in answer.topics for partition in topic.partitions} | {answer.error}
            if errors - {0, ELECTION_NOT_NEEDED}:
                raise NotYet(f"{answer}")
            return True

        until("preferred leaders are elected", elected)
        self.settle()

    # --- Topics ----------------------------------------------------------------------------------------------------

    def create_topic(self, name: str, *assignment: Sequence[int], **configs: object) -> None:
        """One partition for each list of replicas, of which the first leads. The controller is asked itself, so that
        nothing here depends on a broker's forwarding. Returns when all replicas that run are in sync."""
        topic = {
            "name": name,
            "assignments": [{"index": index, "broker_ids": list(each)} for index, each in enumerate(assignment)],
            "configs": [{"name": key.replace("_", "."), "value": str(value)} for key, value in configs.items()],
        }

        def create() -> SimpleNamespace:
            answer: SimpleNamespace = self.change("CreateTopics", 7, topics=[topic]).topics[0]
            # A broker that lacks the processor for a second is fenced until its next heartbeat.
            if "are fenced" in (answer.error_message or ""):
                raise NotYet(answer.error_message)
            return answer

        created = until(f"a replica of each partition of {name} is unfenced", create)
        assert created.error == 0, f"create {name}: error {created.error} {created.error_message}"
        for index, replicas in enumerate(assignment):
            running = [number for number in replicas if self.brokers[number].is_alive()]
            self.await_isr(name, *running, index=index)
            self.await_preferred_leader(name, index)

    def delete_topic(self, name: str) -> None:
        """Returns when all brokers that run know of it."""
        deleted = self.change("DeleteTopics", 6, topics=[{"name": name}]).topics[0]
        assert deleted.error == 0, deleted

    def log(self, number: int, topic: str, index: int = 0) -> bytes:
        """All batches that a broker has on disk, whatever its segments are."""
        folders = (directory / f"{topic}-{index}" for directory in self.brokers[number].data_directories)
        return b"".join(batches(segment.read_bytes()) for folder in folders for segment in sorted(folder.glob("*.log")))

    def remote_log(self, topic: str, index: int = 0) -> bytes:
        """The batches in the store of a tiered cluster. Its segments may overlap."""
        segments = sorted(self.store.glob(f"{topic}-*/{index}/*.log")) if self.store else []
        return b"".join(batches(segment.read_bytes()) for segment in segments)

    def await_equal_logs(self, topic: str, index: int = 0) -> bytes:
        """Waits until all replicas have the same bytes, and returns them."""
        replicas = self.partition(topic, index).replicas

        def equal() -> bytes | None:
            first, *others = (self.log(number, topic, index) for number in replicas)
            return first if first and all(other == first for other in others) else None

        return until(f"{topic}-{index} is the same on {replicas}", equal)


def batches(segment: bytes) -> bytes:
    """A segment without the room that may be reserved behind its last batch."""
    end = 0
    while end + HEADER.size <= len(segment):
        length = int.from_bytes(segment[end + 8 : end + 12], "big")
        if length == 0 or end + 12 + length > len(segment):
            break
        end += 12 + length
    return segment[:end]
