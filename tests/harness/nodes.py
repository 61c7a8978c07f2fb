"""Nodes of a KRaft cluster as processes: controllers and brokers, Apache Kafka's and ours.

A node runs on a properties file like those that administrators write. That of a broker is the same for both kinds.
"""

import os
import shutil
import subprocess
from pathlib import Path
from types import SimpleNamespace

from harness.broker import READY_SECONDS_MAX, Broker, Corelane, free_port
from harness.connection import Connection
from harness.java import QUICK_START
from harness.links import NoLinks
from harness.machine import SmallDisk
from harness.paths import KAFKA, WORK
from harness.toolbox import Toolbox
from harness.waiting import until

CONTROLLER_ID = 100
# A broker that is killed or paused is fenced after this time, 9 s by default. The other times are as much shorter.
SESSION_SECONDS = 3

EVERY_NODE = {
    "broker.heartbeat.interval.ms": 500,
    # Snapshots are written all the time, so that a broker which begins anew has to fetch one.
    "metadata.log.max.snapshot.interval.ms": 2_000,
}
CONTROLLER_SETTINGS = {
    **EVERY_NODE,
    "process.roles": "controller",
    "broker.session.timeout.ms": SESSION_SECONDS * 1_000,
    # Tests say themselves when a preferred leader takes over.
    "auto.leader.rebalance.enable": "false",
    # ACLs can be created, and everybody may do everything.
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
}
BROKER_SETTINGS = {
    **EVERY_NODE,
    "process.roles": "broker",
    # Brokers start beside their controller. On a busy machine, Kafka's takes longer than the default of a minute.
    "initial.broker.registration.timeout.ms": READY_SECONDS_MAX * 1_000,
    # A follower that does not fetch leaves the ISR after this time or half as much again, 30 s by default.
    "replica.lag.time.max.ms": SESSION_SECONDS * 1_000,
    "replica.fetch.backoff.ms": 200,
    "group.initial.rebalance.delay.ms": 0,
    "offsets.topic.num.partitions": 3,
    "transaction.state.log.num.partitions": 3,
    "transaction.state.log.min.isr": 1,
}


class Node(Broker):
    """A process with an id, on a directory that has been formatted."""

    format_options: tuple[str, ...] = ()

    def __init__(self, directory: Path, node_id: int, settings: dict[str, object]):
        super().__init__(directory, settings)
        self.node_id = node_id
        self.properties_path = directory.with_name(f"{directory.name}.properties")
        # It ends with the test process, however that ends.
        self.before = ["setpriv", "--pdeathsig", "KILL"]

    def format(self, cluster_id: str, toolbox: Toolbox) -> None:
        """Empties the directory and prepares it for a start."""
        shutil.rmtree(self.directory, ignore_errors=True)
        self.write_properties()
        self.format_directory(["format", "-t", cluster_id, "-c", str(self.properties_path)], toolbox)

    def write_properties(self) -> None:
        self.properties_path.parent.mkdir(parents=True, exist_ok=True)
        settings = {"node.id": self.node_id, "log.dirs": self.directory, **self.settings}
        self.properties_path.write_text("".join(f"{name}={value}\n" for name, value in settings.items()))

    def format_directory(self, arguments: list[str], toolbox: Toolbox) -> None:
        status, output, errors = toolbox.run("kafka-storage", *arguments, *self.format_options)
        assert status == 0, f"kafka-storage format:\n{output}\n{errors}"

    def is_listed(self, brokers: list[SimpleNamespace]) -> bool:
        return any(broker.node_id == self.node_id for broker in brokers)


class KafkaNode(Node):
    kind = "kafka"
    is_reference = True
    # The folder of its jars.
    libraries = "kafka"
    java_options: tuple[str, ...] = ("-Xmx256m", *QUICK_START)

    def command(self) -> list[str]:
        return [
            "java", *self.java_options,
            f"-Dlog4j2.configurationFile={KAFKA}/log4j2.properties", "-Dkafka.log.level=INFO",
            "-cp", f"{WORK}/{self.libraries}/libs/*", "kafka.Kafka", str(self.properties_path),
        ]


class CorelaneNode(Node):
    """`corelane start`, with an admin port."""

    is_reference = False
    binary = Corelane.binary

    def prepare(self, shards: int) -> None:
        self.admin_port = free_port()
        self.settings["corelane.admin.address"] = f"localhost:{self.admin_port}"
        self.shards = shards
        self.kind = f"corelane-{shards}"
        self.cores = sorted(os.sched_getaffinity(0))[:shards]
        self.start_options: list[str] = []

    def format_directory(self, arguments: list[str], toolbox: Toolbox) -> None:
        self.run(*arguments, *self.format_options)

    def run(self, *arguments: str) -> None:
        subprocess.run([*self.before, self.binary, *arguments], check=True, stdout=subprocess.DEVNULL)

    def command(self) -> list[str]:
        cores = ",".join(map(str, self.cores))
        return [str(self.binary), "start", "--config", str(self.properties_path), "--cores", cores, *self.start_options]


class Controller(Node):
    """The only voter of its cluster. `quorum` is how every node is told of it. Addresses of static voters are in that
    setting only, those of others in the metadata log."""

    def __init__(self, directory: Path, links: NoLinks, has_static_voters: bool, settings: dict[str, object]):
        super().__init__(directory, CONTROLLER_ID, settings)
        advertised_address = f"127.0.0.1:{links.relay(CONTROLLER_ID, self.port)}"
        if has_static_voters:
            self.quorum = {"controller.quorum.voters": f"{CONTROLLER_ID}@{advertised_address}"}
        else:
            self.quorum = {"controller.quorum.bootstrap.servers": advertised_address}
            self.format_options = ("--standalone",)
        self.settings = {
            **CONTROLLER_SETTINGS,
            "listeners": f"CONTROLLER://{self.address}",
            "advertised.listeners": f"CONTROLLER://{advertised_address}",
            "controller.listener.names": "CONTROLLER",
            **self.quorum,
            **settings,
        }

    def is_active(self) -> bool:
        assert self.is_alive(), f"the controller has ended:\n{self.output_tail()}"
        with Connection(self.address) as connection:
            # Kafka answers reads and empty requests before its controller is active. No topic can have this name.
            return bool(connection.call("ElectLeaders", 2, topics=[{"name": "no/topic", "partitions": [0]}]).error == 0)

    def wait_until_ready(self) -> None:
        until("the controller is active", self.is_active, READY_SECONDS_MAX)

    def succeed(self, before: Controller) -> None:
        """Takes over the addresses of one that has stopped."""
        self.port, self.quorum = before.port, before.quorum
        self.settings |= {name: before.settings[name] for name in ("listeners", "advertised.listeners", *self.quorum)}
        self.write_properties()


class KafkaController(KafkaNode, Controller):
    def __init__(self, directory: Path, links: NoLinks, has_static_voters: bool, settings: dict[str, object]):
        # Topics can be marked as tiered. No broker has a remote store.
        super().__init__(directory, links, has_static_voters, {"remote.log.storage.system.enable": "true", **settings})


class CorelaneController(CorelaneNode, Controller):
    def __init__(self, directory: Path, links: NoLinks, has_static_voters: bool, settings: dict[str, object]):
        super().__init__(directory, links, has_static_voters, settings)
        self.prepare(shards=1)


class ClusterBroker(Node):
    """A broker with a listener for clients, and one that other brokers reach through a link."""

    def __init__(self, directory: Path, node_id: int, links: NoLinks, settings: dict[str, object]):
        super().__init__(directory, node_id, settings)
        # Its data directories, as the tests see them.
        self.data_directories = [directory]
        port = free_port()
        self.settings = {
            **BROKER_SETTINGS,
            "listeners": f"PLAINTEXT://{self.address},REPLICATION://127.0.0.1:{port}",
            "advertised.listeners": f"PLAINTEXT://{self.address},REPLICATION://127.0.0.1:{links.relay(node_id, port)}",
            "inter.broker.listener.name": "REPLICATION",
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,REPLICATION:PLAINTEXT,CONTROLLER:PLAINTEXT",
            "controller.listener.names": "CONTROLLER",
            "broker.rack": f"rack-{node_id}",
            "replica.selector.class": "org.apache.kafka.common.replica.RackAwareReplicaSelector",
            **settings,
        }

    def live_on(self, disk: SmallDisk) -> None:
        """To be said before it is formatted."""
        self.directory = disk.mount_point / "data"
        self.data_directories = [disk.outside(self.directory)]
        self.before = [*disk.inside, *self.before]

    def live_also_on(self, disk: SmallDisk) -> None:
        """Its second data directory is there. To be said before it is formatted."""
        self.settings["log.dirs"] = f"{self.directory},{disk.mount_point / 'data'}"
        self.data_directories.append(disk.outside(disk.mount_point / "data"))
        self.before = [*disk.inside, *self.before]

    def succeed(self, before: ClusterBroker) -> None:
        """Takes over the place of one that has stopped: its addresses, with its settings."""
        self.port, self.settings = before.port, before.settings


class KafkaBroker(KafkaNode, ClusterBroker):
    pass


class CorelaneBroker(CorelaneNode, ClusterBroker):
    """One with an even id has one shard, another has two."""

    def __init__(self, directory: Path, node_id: int, links: NoLinks, settings: dict[str, object]):
        super().__init__(directory, node_id, links, settings)
        self.prepare(shards=1 + node_id % 2)
