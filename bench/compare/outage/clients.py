"""The clients as processes, one for each library, and the times of their records.

A program takes `ADDRESSES START_US TICK_US CLIENT...`. Each client is one argument with the words
`NAME ROLE TOPIC PARTITIONS RATE SETTING=VALUE...`. Record n is due n / RATE seconds after the start, rounded down to a
tick. It goes to partition n modulo PARTITIONS, and its value is `NAME n`, padded with spaces.

A program prints lines `NAME EVENT n TIME_US`, with the time of the wall clock. The events are:

done       The record was acknowledged. A consumer reports the receipt of the eager producer's record instead.
failed     The library gave the record up.
repeated   The library returned an error, and the program tries again.
refreshed  franz-go has asked for metadata.
backoff    franz-go has asked a dead node for metadata, and sleeps before it asks the next one.
"""

import subprocess
import sys
import time
from array import array
from bisect import bisect_left
from collections.abc import Iterator
from pathlib import Path
from typing import TypedDict

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, TopicPartition

from harness.java import QUICK_START
from harness.paths import KAFKA, TESTS, WORK
from harness.waiting import until_equal

from .cases import Client

HERE = Path(__file__).resolve().parent
BUILT = WORK / "outage"
JARS = f"{WORK}/kafka/libs/*"
PROGRAMS = {
    "librdkafka": [sys.executable, str(HERE / "librdkafka.py")],
    "Java": [
        "java", "-Xms256m", "-Xmx256m", *QUICK_START, f"-Dlog4j2.configurationFile={KAFKA}/log4j2.properties",
        "-Dkafka.log.level=WARN", "-cp", f"{JARS}:{BUILT}", "Outage",
    ],
    "franz-go": [str(BUILT / "outage")],
}
START_SECONDS = 3
READ_SECONDS_MAX = 300
RECOVERY_SECONDS_MAX = 180


class Figure(TypedDict):
    """The slowest record. It is open if it had not arrived when the trial ended, so its time is a lower bound."""

    seconds: float
    is_open: bool
    due_at: float
    partition: int
    errors: int
    backoffs: int


def build() -> None:
    subprocess.run(["go", "build", "-o", f"{BUILT}/", "./outage"], cwd=TESTS / "clients" / "go", check=True)
    source, made = HERE / "Outage.java", BUILT / "Outage.class"
    if not made.exists() or made.stat().st_mtime < source.stat().st_mtime:
        subprocess.run(["javac", "-proc:none", "-d", BUILT, "-cp", JARS, source], check=True)


class Progress:
    """The events of one client. Times are seconds of the wall clock."""

    def __init__(self, client: Client, start_us: int, tick_us: int):
        self.client, self.start_us, self.tick_us = client, start_us, tick_us
        # By sequence, with 0 for a record under way.
        self.times = array("d")
        self.failed: set[int] = set()
        self.errors: list[int] = []
        self.backoffs: list[float] = []
        self.first_open = 0
        self.refreshed_at = 0.0

    def note(self, event: str, sequence: int, at: float) -> None:
        if event == "refreshed":
            self.refreshed_at = at
        if event == "backoff":
            self.backoffs.append(at)
        if event in ("failed", "repeated"):
            self.errors.append(sequence)
        if event == "failed":
            self.failed.add(sequence)
        if event in ("done", "failed") and not self.ended_at(sequence):
            self.times.extend([0.0] * (sequence + 1 - len(self.times)))
            self.times[sequence] = at
        while self.ended_at(self.first_open):
            self.first_open += 1

    def ended_at(self, sequence: int) -> float:
        return self.times[sequence] if sequence < len(self.times) else 0

    def acknowledged(self) -> Iterator[str]:
        return (f"{self.client.name} {each}" for each, at in enumerate(self.times) if at and each not in self.failed)

    def due_at(self, sequence: int) -> float:
        return (self.start_us + sequence * 1_000_000 // self.client.rate // self.tick_us * self.tick_us) / 1e6

    def figure(self, begin: float, end: float, now: float) -> Figure:
        """Of the records that were under way at some time from `begin` to `end`."""
        due = range(bisect_left(range(1 << 40), end, key=self.due_at))
        # The clients have caught up before each trial, so older records have arrived.
        recent = due[bisect_left(due, begin - 30, key=self.due_at) :]
        counted = {each for each in recent if (self.ended_at(each) or now) >= begin} or {due[-1]}
        seconds, slowest = max(((self.ended_at(each) or now) - self.due_at(each), each) for each in counted)
        return Figure(
            seconds=round(seconds, 4),
            is_open=self.first_open < len(due),
            due_at=self.due_at(slowest),
            partition=slowest % self.client.partitions,
            errors=sum(each in counted for each in self.errors),
            backoffs=sum(begin <= at < self.due_at(slowest) + seconds for at in self.backoffs),
        )


class Clients:
    def __init__(self, clients: list[Client], tick_ms: int, addresses: str, directory: Path):
        self.start_us, self.tick_us = int((time.time() + START_SECONDS) * 1e6), tick_ms * 1_000
        self.addresses, self.directory = addresses, directory
        self.progress = {client.name: Progress(client, self.start_us, self.tick_us) for client in clients}
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        self.read_bytes = dict.fromkeys(PROGRAMS, 0)

    def start(self, before: list[str]) -> None:
        """`before`: the words before each command."""
        arguments = [self.addresses, str(self.start_us), str(self.tick_us)]
        for library, program in PROGRAMS.items():
            own = [each.client for each in self.progress.values() if each.client.library == library]
            command = [*before, "setpriv", "--pdeathsig", "KILL", *program, *arguments]
            command += [f"{it.name} {it.role} {it.topic} {it.partitions} {it.rate} {it.settings}" for it in own]
            with open(self.events(library), "wb") as events, open(self.directory / f"{library}.output", "wb") as log:
                self.processes[library] = subprocess.Popen(command, stdout=events, stderr=log, start_new_session=True)

    def events(self, library: str) -> Path:
        return self.directory / f"{library}.events"

    def end(self) -> None:
        for process in self.processes.values():
            process.kill()
            process.wait()

    def read(self) -> None:
        for library, process in self.processes.items():
            assert process.poll() is None, f"the clients of {library} have ended; see {self.directory}"
            with open(self.events(library)) as file:
                file.seek(self.read_bytes[library])
                lines = file.read().split("\n")[:-1]
            for line in lines:
                self.read_bytes[library] += len(line) + 1
                name, event, sequence, time_us = line.split()
                self.progress[name].note(event, int(sequence), int(time_us) / 1e6)

    def behind(self, moment: float) -> list[str]:
        """The clients that still wait for a record which was due before this moment."""
        self.read()
        return [name for name, each in self.progress.items() if each.due_at(each.first_open) < moment]

    def await_records(self, moment: float) -> None:
        until_equal(lambda: self.behind(moment), [], RECOVERY_SECONDS_MAX)

    def refreshed_at(self) -> float:
        return max(each.refreshed_at for each in self.progress.values() if not each.client.settings)

    def figures(self, begin: float, end: float) -> dict[str, Figure]:
        now = time.time()
        self.read()
        rows: dict[str, list[Figure]] = {}
        for each in self.progress.values():
            rows.setdefault(each.client.label, []).append(each.figure(begin, end, now))
        figures = {}
        for label, row in rows.items():
            slowest = figures[label] = max(row, key=lambda figure: figure["seconds"])
            slowest["errors"] = sum(figure["errors"] for figure in row)
            slowest["is_open"] = any(figure["is_open"] for figure in row)
        return figures

    def finish(self) -> tuple[int, list[str]]:
        """Ends the clients. Returns the number of acknowledged records, and those that the cluster lacks."""
        self.read()
        writers = [each for each in self.progress.values() if each.client.role not in ("consumer", "commits")]
        missing = {value for each in writers for value in each.acknowledged()}
        acknowledged = len(missing)
        # A transaction that stays open hides later ones. So the clients go on until all earlier ones have markers.
        for _ in range(2):
            self.await_records(time.time() + 1)
        self.end()
        topics = {each.client.topic: each.client.partitions for each in writers}
        missing.difference_update(committed_values(self.addresses, topics))
        return acknowledged, sorted(missing)


def committed_values(addresses: str, topics: dict[str, int]) -> Iterator[str]:
    unread = {(topic, index) for topic, partitions in topics.items() for index in range(partitions)}
    consumer = Consumer({
        "bootstrap.servers": addresses, "group.id": "check", "enable.auto.commit": False, "enable.partition.eof": True,
        "fetch.queue.backoff.ms": 10, "log_level": 4,
    })
    deadline = time.monotonic() + READ_SECONDS_MAX
    try:
        consumer.assign([TopicPartition(topic, index, OFFSET_BEGINNING) for topic, index in unread])
        while unread:
            assert time.monotonic() < deadline, f"no end of {sorted(unread)}"
            for message in consumer.consume(10_000, 0.2):
                if error := message.error():
                    assert error.code() == KafkaError._PARTITION_EOF, error
                    unread -= {(message.topic(), message.partition())}
                else:
                    yield (message.value() or b"").decode().rstrip()
    finally:
        consumer.close()
