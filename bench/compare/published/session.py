"""A run: its brokers, its rounds, and what happens when a load fails."""

import os
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from brokers import KINDS, Life
from suites import tls

from harness.broker import Corelane

from . import clients, process
from .cases import BARE, KAFKA, LIBRDKAFKA
from .clients import Figures, Topic
from .record import Record

# The other suites raise SystemExit where a check fails.
FAILURES = (Exception, SystemExit)
SETTINGS = {
    # The files of a deleted topic would else go a minute later, during another load.
    "log.segment.delete.delay.ms": 0,
    "group.initial.rebalance.delay.ms": 0,
}
QUIET_SECONDS_MAX = 3
# Java ends idle compiler threads on a machine with many cores, and their time could then not be left out.
STEADY_COMPILERS = "-XX:-UseDynamicNumberOfCompilerThreads"
os.environ["KAFKA_JAVA_OPTIONS"] = f"{os.environ.get('KAFKA_JAVA_OPTIONS', '')} {STEADY_COMPILERS}"

KINDS.update({f"corelane-{n}": lambda directory, _, n=n: Corelane(directory, n) for n in (32, 64, 128)})


@dataclass
class Turn:
    """A load on a contender. Each call of `measure` is one round."""

    case: str
    kind: str
    measure: Callable[[], Figures]


class Session:
    def __init__(self, record: Record, path: Path, work: Path, wanted: set[tuple[str, str]]):
        self.record = record
        self.method = record.method
        self.path = path
        self.work = work
        # Loads with their contenders, until they are measured or have failed.
        self.pending = set(wanted)
        self.kafka: Life | None = None
        self.lives: list[Life] = []
        self.topics = 0
        self.begun = time.monotonic()

    def say(self, text: str) -> None:
        print(f"{time.monotonic() - self.begun:4.0f} s  {text}", flush=True)

    def kinds(self, case: str) -> list[str]:
        return sorted(kind for each, kind in self.pending if each == case)

    @contextmanager
    def guarded(self, *loads: tuple[str, str]) -> Iterator[None]:
        """A failure in the block ends these loads, and the run goes on."""
        try:
            yield
        except FAILURES as error:
            for case, kind in sorted(self.pending.intersection(loads)):
                self.pending.remove((case, kind))
                self.record.fail(case, kind, f"{type(error).__name__}: {error}")
                self.say(f"FAILED {case}, {kind}: {error}")
        finally:
            self.record.save(self.path)

    def rounds(self, turns: list[Turn]) -> None:
        """Warms every turn, and then measures the rounds. Each round begins with another turn."""
        for turn in turns:
            with self.guarded((turn.case, turn.kind)):
                end = time.monotonic() + (self.method.kafka_case_warm_seconds if turn.kind == KAFKA else 0)
                figures = turn.measure()
                while time.monotonic() < end:
                    figures = turn.measure()
                rounded = {metric: float(f"{value:.5g}") for metric, value in figures.items()}
                self.record.warm_up.setdefault(turn.case, {})[turn.kind] = rounded
        for number in range(self.method.rounds if turns else 0):
            first = number % len(turns)
            for turn in turns[first:] + turns[:first]:
                if (turn.case, turn.kind) in self.pending:
                    self.round(turn, number + 1)
        self.pending -= {(turn.case, turn.kind) for turn in turns}

    def round(self, turn: Turn, number: int) -> None:
        with self.guarded((turn.case, turn.kind)):
            if self.kafka and self.kafka.broker.is_alive():
                process.await_quiet([self.kafka.broker.process.pid], QUIET_SECONDS_MAX)
            figures = turn.measure()
            self.record.add(turn.case, turn.kind, figures)
            shown = ", ".join(f"{metric} {value:.4g}" for metric, value in figures.items())
            self.say(f"{number}/{self.method.rounds} {turn.case}, {turn.kind}: {shown}")

    def new_life(self, kind: str) -> Life:
        """A contender on an empty directory, not started yet."""
        life = Life(kind, self.work / f"{kind}-{len(self.lives)}" / "data", "memory", None)
        life.broker.settings |= SETTINGS
        self.lives.append(life)
        return life

    def broker(self, kind: str, group: ExitStack, has_tls: bool = False) -> Life:
        """A new process that ends with the group. Kafka is one process for all groups, so that it stays warm."""
        if kind == KAFKA and self.kafka and self.kafka.broker.is_alive():
            return self.kafka
        life = self.new_life(kind)
        with ExitStack() as starting:
            starting.push(life)
            if has_tls or kind == KAFKA:
                tls.prepare(life)
            life.start()
            if kind == KAFKA:
                self.warm_kafka(life)
                self.kafka = life
            starting.pop_all()
        if kind != KAFKA:
            group.push(life)
        return life

    @contextmanager
    def topic(self, life: Life, partitions: int, **configs: object) -> Iterator[Topic]:
        self.topics += 1
        name = f"row-{self.topics}"
        life.create_topic(name, partitions, **configs)
        try:
            yield Topic(name, partitions, life.address, life.broker.process.pid)
        finally:
            if life.kind != BARE and life.broker.is_alive():
                life.delete_topic(name)

    def warm_kafka(self, life: Life) -> None:
        """Java compiles a method after thousands of calls, so the requests are many and small."""
        self.say("warming Kafka")
        end = time.monotonic() + self.method.kafka_warm_seconds
        while time.monotonic() < end:
            with self.topic(life, 8) as topic:
                clients.produce_and_consume(LIBRDKAFKA, topic, 0.125, ("batch.size=16384",))
                warm_small_requests(topic)
            with self.topic(life, 8) as topic:
                topic.tls = life.tls
                clients.produce_and_consume(LIBRDKAFKA, topic, 0.06, ("batch.size=16384", "enable.idempotence=true"))

    def end(self) -> None:
        """Ends every broker, and removes its data."""
        for life in self.lives:
            life.__exit__()
        self.kafka = None
        os.sync()


def warm_small_requests(topic: Topic) -> None:
    """Some seconds of small requests from both clients. It measures nothing, so a cold broker may fall behind."""
    shape = ("--num-records", 8000, "--record-size", 100, "--throughput", 4000, "--linger-ms", 0)
    clients.run(clients.own("end-to-end", topic, *shape))
    settings = (f"load.partitions={topic.partitions}", "linger.ms=0", "socket.nagle.disable=true")
    clients.run(clients.librdkafka("spread", topic, 4000, 8000, 100, *settings))
