"""The subjects of a comparison, and their nodes as processes on one core."""

import argparse
import os
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Self

import process

from harness.broker import READY_SECONDS_MAX, Corelane, free_port
from harness.connection import Connection
from harness.nodes import Node
from harness.paths import KAFKA, WORK
from harness.voters import random_id
from harness.waiting import until
from security.certificates import Authority

CORES = sorted(os.sched_getaffinity(0))
BROKER_CORE = CORES[0]
LOAD_CORE = CORES[-1]
# Java ends idle compiler threads, and their time could then not be left out.
STEADY_COMPILERS = "-XX:-UseDynamicNumberOfCompilerThreads"
# Kafka is tuned for one core. ../README.md gives the reasons.
JAVA_TUNING = (
    "-Xms1G", "-Xmx1G", "-Xmn512M", "-XX:+UseSerialGC", "-XX:+UseTransparentHugePages", "-XX:ActiveProcessorCount=1",
)
KAFKA_TUNING = {
    "num.network.threads": 2,
    "num.io.threads": 4,
    "group.coordinator.threads": 1,
    "add.partitions.to.txn.retry.backoff.ms": 2,
    "socket.send.buffer.bytes": -1,
    "socket.receive.buffer.bytes": -1,
    "replica.socket.receive.buffer.bytes": -1,
}
JAVA_OPTIONS = (
    *JAVA_TUNING, "-XX:-UsePerfData", STEADY_COMPILERS, f"-Dlog4j2.configurationFile={KAFKA}/log4j2.properties",
)
KAFKA_JARS = f"{WORK}/kafka/libs/*"
SETTINGS: dict[str, object] = {
    # The files of a deleted topic would else go a minute later, in another turn. With 0, Kafka polls for them.
    "log.segment.delete.delay.ms": 1000,
    "group.initial.rebalance.delay.ms": 0,
    "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SSL:SSL,CONTROLLER:PLAINTEXT",
}
DELETION_LOOK_SECONDS = 0.05
SUBJECT_FORM = "[NAME=]kafka|corelane[,binary=PATH][,shards=N][,SETTING=VALUE]..."


@dataclass(frozen=True)
class Subject:
    """Kafka, or a build of Corelane, with its settings."""

    name: str
    binary: Path | None = None
    shards: int = 1
    settings: Mapping[str, str] = field(default_factory=dict, hash=False)

    @property
    def is_kafka(self) -> bool:
        return self.binary is None


def parse_subject(text: str) -> Subject:
    head, *pairs = text.split(",")
    name, _, program = head.rpartition("=")
    settings = dict(pair.partition("=")[::2] for pair in pairs)
    if program not in ("kafka", "corelane") or not all(key and value for key, value in settings.items()):
        raise argparse.ArgumentTypeError(f"{text}: write {SUBJECT_FORM}")
    if program == "kafka":
        if settings.keys() & {"binary", "shards"}:
            raise argparse.ArgumentTypeError(f"{text}: only Corelane has a binary and shards")
        return Subject(name or text, settings=settings)
    binary = Path(settings.pop("binary", Corelane.binary)).absolute()
    return Subject(name or text, binary, positive(settings.pop("shards", "1")), settings)


def positive(text: str) -> int:
    if not text.isdecimal() or int(text) == 0:
        raise argparse.ArgumentTypeError(f"{text} is not a positive whole number")
    return int(text)


def add_subject_option(parser: argparse.ArgumentParser, default: tuple[str, ...] = ("corelane", "kafka")) -> None:
    parser.set_defaults(default_subjects=[parse_subject(text) for text in default])
    parser.add_argument("--subject", action="append", type=parse_subject,
                        help=f"{SUBJECT_FORM}; give it once for each (default: {' and '.join(default)})")


def subjects(options: argparse.Namespace) -> list[Subject]:
    chosen: list[Subject] = options.subject or options.default_subjects
    if len({subject.name for subject in chosen}) < len(chosen):
        raise SystemExit("two subjects have the same name")
    for subject in chosen:
        if subject.binary and not shutil.which(subject.binary):
            raise SystemExit(f"there is no program {subject.binary}")
    return chosen


def kafka_tool(java_class: str) -> list[str]:
    """tests/kafka/tool has only Java's first compiler, which would slow a long run down."""
    return ["java", "-Xmx1G", "-XX:+UseSerialGC", f"-Dlog4j2.configurationFile={KAFKA}/log4j2.properties",
            "-Dkafka.log.level=ERROR", "-cp", KAFKA_JARS, f"org.apache.kafka.tools.{java_class}"]


def pin_load() -> None:
    """Moves this thread, and all that it starts, to the load's core."""
    if BROKER_CORE == LOAD_CORE:
        raise SystemExit("the comparison needs two cores")
    os.sched_setaffinity(0, {LOAD_CORE})


class Member(Node):
    def __init__(self, subject: Subject, directory: Path, node_id: int):
        super().__init__(directory, node_id, {})
        self.subject = subject
        self.kind = subject.name
        self.is_reference = subject.is_kafka
        self.tls_address = f"127.0.0.1:{free_port()}"
        self.controller_address = f"127.0.0.1:{free_port()}"
        self.before += ["taskset", "-c", str(BROKER_CORE)]

    def command(self) -> list[str]:
        file = str(self.properties_path)
        if self.subject.is_kafka:
            options = os.environ.get("KAFKA_JAVA_OPTIONS", "").split()
            return ["java", *JAVA_OPTIONS, *options, "-Dkafka.log.level=INFO", "-cp", KAFKA_JARS, "kafka.Kafka", file]
        # Builds 6f66891 and f55f2ce lack the flag.
        shards = ["--shards", str(self.subject.shards)] if self.subject.shards > 1 else []
        return [str(self.subject.binary), "start", "--config", file, "--cores", str(BROKER_CORE), *shards]

    def format_directory(self, arguments: list[str], toolbox: object = None) -> None:
        tool = [str(KAFKA / "tool"), "kafka-storage"] if self.subject.is_kafka else [str(self.subject.binary)]
        subprocess.run([*tool, *arguments], check=True, stdout=subprocess.DEVNULL)


class Cluster:
    """The nodes of a subject, on empty directories. They and their data last as long as the `with` block."""

    def __init__(
        self, subject: Subject, nodes: int = 1, tls: bool = False, settings: Mapping[str, object] | None = None
    ):
        self.subject = subject
        self.has_tls = tls
        tuning = KAFKA_TUNING if subject.is_kafka else {}
        self.settings = {**SETTINGS, **tuning, **(settings or {}), **subject.settings}
        self.directory = Path(tempfile.mkdtemp(prefix="compare-", dir=os.environ.get("CORELANE_BENCH_DATA", WORK)))
        self.nodes = [Member(subject, self.directory / f"node-{number}", number) for number in range(1, nodes + 1)]
        self.address = self.nodes[0].address
        self.tls_address = self.nodes[0].tls_address
        self.authority: Path | None = None
        self.is_warmed = False

    def __enter__(self) -> Self:
        try:
            self._configure()
            for node in self.nodes:
                node.spawn()
            for node in self.nodes:
                node.wait_until_ready()
            until("all nodes are listed", self._are_listed, READY_SECONDS_MAX)
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        for node in self.nodes:
            if node.is_alive():
                node.kill()
        shutil.rmtree(self.directory)

    @property
    def pids(self) -> list[int]:
        for node in self.nodes:
            assert node.is_alive(), f"{node.kind} has ended:\n{node.output_tail()}"
        return [node.process.pid for node in self.nodes if node.process]

    def cpu_seconds(self) -> float:
        """Of all nodes, without Java's compilers."""
        return float(sum(map(process.serving_cpu_seconds, self.pids)))

    def await_deletions(self, pattern: str = "*-delete") -> None:
        """Fails only when no partition goes any more. With `discard`, a file system takes minutes for a large topic."""

        def count() -> int:
            return len(list(self.directory.glob(f"*/{pattern}")))

        while left := count():
            until(f"one of {left} deleted partitions is gone", lambda: count() != left)
            time.sleep(DELETION_LOOK_SECONDS)

    def freeze(self) -> None:
        for pid in self.pids:
            os.kill(pid, signal.SIGSTOP)

    @contextmanager
    def thawed(self) -> Iterator[None]:
        for pid in self.pids:
            os.kill(pid, signal.SIGCONT)
        yield
        self.freeze()

    def write_out(self) -> None:
        """Returns when the segments on the device have all records. A broker's own buffers count too."""

        def is_complete(node: Member) -> bool:
            with Connection(node.address, READY_SECONDS_MAX) as connection:
                directories = connection.call("DescribeLogDirs", 4, topics=None).results
            sizes = {f"{topic.name}-{partition.index}": partition.size
                     for directory in directories for topic in directory.topics for partition in topic.partitions}
            # Retention may delete a segment between the listing and its size, which `until` tries again.
            return all(sum(path.stat().st_size for path in node.directory.glob(f"{name}/*.log")) >= size
                       for name, size in sizes.items() if size)

        os.sync()
        for node in self.nodes:
            until("the segments have all records", partial(is_complete, node))
        os.sync()

    def settle(self) -> None:
        """Waits for the work that a load left behind."""
        os.sync()
        process.await_quiet(self.pids, 10)

    @contextmanager
    def warming(self) -> Iterator[None]:
        """Lets Java's compilers use every core. Beside a busy broker they would hardly get to run."""
        self._move_compilers(CORES)
        yield
        self._move_compilers([BROKER_CORE])
        self.is_warmed = True

    def _move_compilers(self, cores: list[int]) -> None:
        for pid in self.pids:
            for thread in process.compilers(pid):
                with suppress(ProcessLookupError):
                    os.sched_setaffinity(int(thread.name), cores)

    def _are_listed(self) -> bool:
        with Connection(self.address) as connection:
            return len(connection.call("Metadata", 1, topics=[]).brokers) == len(self.nodes)

    def _configure(self) -> None:
        has_quorum = self.subject.is_kafka or len(self.nodes) > 1
        shared = (self._quorum_settings() if has_quorum else {}) | (self._tls_settings() if self.has_tls else {})
        cluster_id = random_id()
        for node in self.nodes:
            listeners = [f"PLAINTEXT://{node.address}"]
            if self.has_tls:
                listeners.append(f"SSL://{node.tls_address}")
            if has_quorum:
                listeners.append(f"CONTROLLER://{node.controller_address}")
            node.settings = {"listeners": ",".join(listeners), **shared, **self.settings, **node.settings}
            node.write_properties()
            if has_quorum or "log.dirs" in node.settings:
                node.format_directory(["format", "-t", cluster_id, "-c", str(node.properties_path)])

    def _quorum_settings(self) -> dict[str, object]:
        return {
            # Kafka deletes nothing before this time.
            **({"log.initial.task.delay.ms": 1000} if self.subject.is_kafka else {}),
            "process.roles": "broker,controller",
            "controller.listener.names": "CONTROLLER",
            "controller.quorum.voters": ",".join(f"{node.node_id}@{node.controller_address}" for node in self.nodes),
            "offsets.topic.replication.factor": len(self.nodes),
            "transaction.state.log.replication.factor": min(len(self.nodes), 3),
            "transaction.state.log.min.isr": min(len(self.nodes), 2),
            # A node that waits for the shared core must not lose its place.
            "controller.quorum.fetch.timeout.ms": 10_000,
            "broker.session.timeout.ms": 60_000,
        }

    def _tls_settings(self) -> dict[str, object]:
        identity = Authority(self.directory / "certificates").issue("broker")
        self.authority = identity.authority
        return {
            "ssl.keystore.type": "PEM",
            "ssl.keystore.location": identity.pem,
            "ssl.enabled.protocols": "TLSv1.3",
            "ssl.cipher.suites": "TLS_AES_256_GCM_SHA384",
        }
