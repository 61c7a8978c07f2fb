"""`corelane consume --group` in one group with other clients: nothing is passed over, and nothing is read twice.

Members come and go cleanly while records are written, in both orders. Kafka's console consumer has the default assignors,
librdkafka's member offers cooperative-sticky alone.
"""

import re
import signal
import subprocess
import threading
import time
from collections import Counter
from pathlib import Path

import confluent_kafka
import pytest

from harness.broker import Corelane
from harness.paths import KAFKA
from harness.topics import create_topic

PARTITIONS = 4
SECONDS_MAX = 60
SETTINGS = {"group.initial.rebalance.delay.ms": 0, "offsets.topic.num.partitions": 5}


# Our program under the name of Kafka's tool.
LINK: list[Path] = []


class Story:
    """Who has read which records, in the order of arrival."""

    def __init__(self):
        self.read: list[tuple[str, int, int]] = []

    def of(self, who: str) -> int:
        return sum(name == who for name, _, _ in self.read)

    def wait(self, what: str, until) -> None:
        deadline = time.monotonic() + SECONDS_MAX
        while not until():
            assert time.monotonic() < deadline, f"not within {SECONDS_MAX} s: {what}"
            time.sleep(0.05)


class Printing:
    """A member that prints partition and offset of each record."""

    def __init__(self, name: str, story: Story, command: list):
        self.process = subprocess.Popen(
            [*map(str, command)], stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True,
            # Who starts the tests in the background has them, and what they start, ignore an interrupt.
            preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL),
        )

        def follow():
            for line in self.process.stdout:
                partition, offset = map(int, re.findall(r"\d+", line))
                story.read.append((name, partition, offset))
        self.reader = threading.Thread(target=follow, daemon=True)
        self.reader.start()

    def leave(self) -> None:
        self.process.send_signal(signal.SIGINT)
        self.process.wait(SECONDS_MAX)
        self.reader.join(5)


class Librdkafka:
    """A member that keeps its partitions while others come and go."""

    def __init__(self, name: str, story: Story, broker: str, topic: str):
        self.is_leaving = threading.Event()
        self.consumer = confluent_kafka.Consumer({
            "bootstrap.servers": broker, "group.id": topic, "auto.offset.reset": "earliest", "heartbeat.interval.ms": 500,
            "partition.assignment.strategy": "cooperative-sticky", "session.timeout.ms": 6_000,
        })  # fmt: skip
        self.consumer.subscribe([topic])

        def follow():
            while not self.is_leaving.is_set():
                message = self.consumer.poll(0.1)
                if message is not None and not message.error():
                    story.read.append((name, message.partition(), message.offset()))
            self.consumer.close()
        self.reader = threading.Thread(target=follow, daemon=True)
        self.reader.start()

    def leave(self) -> None:
        self.is_leaving.set()
        self.reader.join(SECONDS_MAX)


def console_consumer(program: list, name, story, broker, topic, *settings):
    """Kafka's tool, or ours under its name."""
    shown = [f"--formatter-property=print.{each}" for each in ("partition=true", "offset=true", "value=false")]
    settings = [f"--command-property={each}" for each in ("heartbeat.interval.ms=500", "session.timeout.ms=6000", *settings)]
    return Printing(name, story, [*program, "--bootstrap-server", broker, "--topic", topic, "--group", topic,
                                  "--from-beginning", *shown, *settings])


def java(*where):
    return console_consumer([KAFKA / "tool", "kafka-console-consumer"], *where)


def ours(*where):
    return console_consumer([LINK[0]], *where)


def cooperative(*where):
    return ours(*where, "partition.assignment.strategy=org.apache.kafka.clients.consumer.CooperativeStickyAssignor")


# Those that are played in every run come first.
PAIRS = {
    "java-then-ours": (java, ours), "librdkafka-then-ours": (Librdkafka, ours),
    "cooperative-then-librdkafka": (cooperative, Librdkafka), "ours-then-java": (ours, java),
    "ours-then-librdkafka": (ours, Librdkafka), "librdkafka-then-cooperative": (Librdkafka, cooperative),
    "cooperative-then-cooperative": (cooperative, cooperative),
}  # fmt: skip
DEFAULT_PAIRS = list(PAIRS)[:3]


@pytest.fixture(autouse=True)
def link(tmp_path):
    LINK[:] = [tmp_path / "kafka-console-consumer.sh"]
    LINK[0].symlink_to(Corelane.binary)


@pytest.fixture
def broker(module_brokers, broker_kind):
    return module_brokers.share(broker_kind, **SETTINGS)


@pytest.mark.parametrize("pair", PAIRS)
@pytest.mark.default_cases(pair=DEFAULT_PAIRS, broker_kind=["corelane-1"])
def test_each_record_is_read_once(broker, broker_kind, pair, topic):
    create_topic(broker, topic, partitions=PARTITIONS)
    producer = confluent_kafka.Producer({"bootstrap.servers": broker.address, "linger.ms": 5})
    written = [0] * PARTITIONS
    is_over = threading.Event()

    def write():
        while not is_over.wait(0.01):
            for partition in range(PARTITIONS):
                producer.produce(topic, b"x", partition=partition)
                written[partition] += 1
            producer.poll(0)
        producer.flush(SECONDS_MAX)
    writer = threading.Thread(target=write, daemon=True)
    writer.start()

    story, members = Story(), []
    first, second = PAIRS[pair]
    try:
        members.append(first("first", story, broker.address, topic))
        story.wait("the first reads", lambda: story.of("first") > 100)
        members.append(second("second", story, broker.address, topic))
        story.wait("the second reads", lambda: story.of("second") > 100)
        so_far = story.of("first")
        story.wait("the first reads on", lambda: story.of("first") > so_far + 100)
        members.pop(0).leave()
        is_over.set()
        writer.join(SECONDS_MAX)
        story.wait("all is read", lambda: len(set((partition, offset) for _, partition, offset in story.read)) >= sum(written))
    finally:
        is_over.set()
        for member in members:
            member.leave()
    places = [(partition, offset) for _, partition, offset in story.read]
    assert sorted(set(places)) == [(partition, offset) for partition in range(PARTITIONS) for offset in range(written[partition])]
    twice = sorted(place for place, times in Counter(places).items() if times > 1)
    assert not twice, f"{len(twice)} records were read twice: {twice[:5]}"
