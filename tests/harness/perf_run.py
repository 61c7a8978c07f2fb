"""`corelane perf run` as a process, and an independent client that sees what it does to a cluster."""

import contextlib
import json
import os
import pty
import signal
import subprocess
import tempfile
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, ConsumerGroupTopicPartitions, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource, OffsetSpec  # type: ignore[attr-defined]

from harness.broker import Broker, Corelane
from harness.waiting import CHANGE_SECONDS_MAX, NotYet, until, until_equal

RUN_SECONDS_MAX = 300
QUICK_GROUPS = {"group.initial.rebalance.delay.ms": 0, "offsets.topic.num.partitions": 2}
# It lasts until a test ends it, or gives it a duration.
SMALL_WORKLOAD = {
    "name": "small",
    "topics": 1,
    "partitionsPerTopic": 2,
    "keyDistributor": "KEY_ROUND_ROBIN",
    "messageSize": 100,
    "useRandomizedPayloads": "true",
    "randomBytesRatio": 1,
    "randomizedPayloadPoolSize": 10,
    "producersPerTopic": 1,
    "subscriptionsPerTopic": 1,
    "consumerPerSubscription": 1,
    "producerRate": 100,
    "warmupDurationMinutes": 0,
    "testDurationMinutes": 10,
}


class Run:
    """One run. If its standard error is a terminal, it names each phase there at once."""

    def __init__(self, directory: Path, arguments: list[str], on_terminal: bool):
        reader, writer = pty.openpty() if on_terminal else os.pipe()
        output, name = tempfile.mkstemp(dir=directory, suffix=".output")
        self._output = Path(name)
        self.errors = ""
        self.process = subprocess.Popen(
            [Corelane.binary, "perf", "run", *arguments],
            cwd=directory, stdin=subprocess.DEVNULL, stdout=output, stderr=writer,
        )
        os.close(output)
        os.close(writer)
        self._reader = threading.Thread(target=self._read, args=[reader], daemon=True)
        self._reader.start()

    def _read(self, descriptor: int) -> None:
        # A terminal ends with EIO.
        with contextlib.suppress(OSError):
            while chunk := os.read(descriptor, 4_096):
                self.errors += chunk.decode(errors="replace")
        os.close(descriptor)

    @property
    def output(self) -> str:
        return self._output.read_text()

    def await_text(self, text: str, count: int = 1) -> Run:
        until(f"it prints {text!r}", lambda: self.errors.count(text) >= count or not self._reader.is_alive())
        assert self.errors.count(text) >= count, self.errors
        return self

    def finish(self, status: int = 0) -> Run:
        self.process.wait(RUN_SECONDS_MAX)
        self._reader.join()
        assert self.process.returncode == status, self.errors
        return self

    def interrupt(self, number: int = signal.SIGINT) -> Run:
        self.process.send_signal(number)
        assert "interrupted" in self.finish(1).errors, self.errors
        return self

    def results(self, status: int = 0) -> list[Any]:
        """The lines of `--json`."""
        return [json.loads(line) for line in self.finish(status).output.splitlines()]

    def trial(self, status: int = 0) -> Any:
        """The one measured trial. Every group has read each record once."""
        [result] = self.results(status)
        [trial] = result["measured"]
        assert (trial["lost"], trial["duplicated"], trial["unread"]) == (0, 0, 0), trial
        assert trial["acknowledged"] > 0, trial
        return trial


class Perf:
    """Writes the files of one test and starts its runs. `prefix` starts the names of their topics and groups."""

    def __init__(self, directory: Path):
        self.directory = directory
        self.prefix = f"perf-{os.urandom(4).hex()}"
        self._runs: list[Run] = []

    def workload(self, **fields: object) -> Path:
        """The small workload with these changes. `None` leaves a field out."""
        return self._write("workload.yaml", SMALL_WORKLOAD | fields)

    def driver(self, **fields: object) -> Path:
        """A dictionary becomes a block of properties."""
        kafka = "io.openmessaging.benchmark.driver.kafka.KafkaBenchmarkDriver"
        return self._write("driver.yaml", {"name": "test", "driverClass": kafka, **fields})

    def _write(self, name: str, fields: dict[str, object]) -> Path:
        def text(value: object) -> str:
            if isinstance(value, dict):
                return "|" + "".join(f"\n  {key}={each}" for key, each in value.items())
            return str(value)

        path = self.directory / name
        path.write_text("".join(f"{field}: {text(value)}\n" for field, value in fields.items() if value is not None))
        return path

    def start(self, *arguments: object, on_terminal: bool = True) -> Run:
        self._runs.append(Run(self.directory, [*map(str, arguments), "--prefix", self.prefix], on_terminal))
        return self._runs[-1]

    def end(self) -> None:
        for run in self._runs:
            run.process.kill()
            run.process.wait()


class Observer:
    """Sees the topics and groups with a prefix through librdkafka."""

    def __init__(self, address: str, prefix: str):
        self.address = address
        self.prefix = prefix
        self.admin: Any = AdminClient({"bootstrap.servers": address})

    def topics(self) -> dict[str, Any]:
        topics = self.admin.list_topics(timeout=CHANGE_SECONDS_MAX).topics
        return {name: topic for name, topic in topics.items() if name.startswith(self.prefix)}

    def groups(self) -> list[str]:
        def listed() -> Any:
            if (found := self.admin.list_consumer_groups().result()).errors:
                raise NotYet(found.errors)
            return found

        groups = until("the coordinators have loaded", listed).valid
        return [group.group_id for group in groups if group.group_id.startswith(self.prefix)]

    def assignments(self, group: str) -> list[list[tuple[str, int]]]:
        """The partitions of each member."""
        members = self.admin.describe_consumer_groups([group])[group].result().members
        return [[(at.topic, at.partition) for at in member.assignment.topic_partitions] for member in members]

    def settings(self, topic: str) -> dict[str, str]:
        [described] = self.admin.describe_configs([ConfigResource("topic", topic)]).values()
        return {name: entry.value for name, entry in described.result().items()}

    def ends(self, topic: str) -> list[int]:
        latest = {TopicPartition(topic, index): OffsetSpec.latest() for index in self.topics()[topic].partitions}
        return [found.result().offset for found in self.admin.list_offsets(latest).values()]

    def committed(self, group: str) -> int:
        """The sum of the committed offsets."""
        found = self.admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(group)])[group].result()
        return sum(max(at.offset, 0) for at in found.topic_partitions)

    def records(self, topic: str, count: int) -> list[Any]:
        settings: Any = {"bootstrap.servers": self.address, "group.id": "observer", "enable.auto.commit": False}
        with contextlib.closing(Consumer(settings)) as consumer:
            partitions = self.topics()[topic].partitions
            consumer.assign([TopicPartition(topic, index, OFFSET_BEGINNING) for index in partitions])
            records = list(consumer.consume(count, CHANGE_SECONDS_MAX))
        assert [record.error() for record in records] == [None] * count
        return records

    def await_clean(self) -> None:
        """A broker can list a topic for a moment after the controller has deleted it."""
        until_equal(lambda: [*self.topics(), *self.groups()], [])


def set_quota(broker: Broker, client_id: str, quota: str) -> None:
    subprocess.run([Corelane.binary, "quotas", "set", "-b", broker.address, "--client", client_id, quota], check=True)


@contextlib.contextmanager
def paused(owner: Broker | Run) -> Iterator[None]:
    assert owner.process is not None
    owner.process.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        owner.process.send_signal(signal.SIGCONT)
