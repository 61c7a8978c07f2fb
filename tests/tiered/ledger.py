"""A tiered partition with transactions across its segments, and a record of what each kind of reader must get."""

import json
import subprocess
import time
from dataclasses import dataclass
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import confluent_kafka

from harness.batch import small
from harness.broker import Corelane
from harness.session import Session
from harness.topics import by_leader
from harness.waiting import NotYet, until
from tiered.logs import LOCAL_START, LOG_END, LOG_START, VALUE_BYTES, checked

# Kafka takes long to load the metadata topic on a busy machine.
SECONDS_MAX = 180
ROUNDS = 8
BATCH_RECORDS = 3


@dataclass
class Entry:
    offset: int
    timestamp: int
    value: bytes
    is_aborted: bool = False


class Ledger:
    """Partition 0 of a topic with the settings `TIERED_TOPIC`. `address` names one or more brokers."""

    def __init__(self, address: str, topic: str):
        self.address = address
        self.topic = topic
        self.entries: list[Entry] = []
        # Each is newer than all records and markers before it.
        self._searched: list[Entry] = []
        # The only batch of an idempotent producer, and its offset.
        self._early: list[tuple[bytes, int]] = []

    def write(self) -> None:
        """Appends about five segments. An aborted transaction spans them all, and has its marker in the last."""
        self._write_early_batch()
        long = self._producer("long")
        short = self._producer("short")
        long.begin_transaction()
        doomed: list[Entry] = []
        for number in range(ROUNDS):
            doomed += self._send(long)
            short.begin_transaction()
            sent = self._send(short) + self._send(short)
            self._searched.append(sent[-2])
            if number % 3 == 1:
                doomed += sent
                short.abort_transaction(SECONDS_MAX)
            else:
                short.commit_transaction(SECONDS_MAX)
        long.abort_transaction(SECONDS_MAX)
        for entry in doomed:
            entry.is_aborted = True
        last = self.entries[-1].offset
        until("the markers are written", lambda: self.offset(LOG_END, isolation_level=1) == last + 3, SECONDS_MAX)

    def _producer(self, name: str) -> Any:
        settings = {"bootstrap.servers": self.address, "transactional.id": f"{self.topic}-{name}", "log_level": 0}
        producer = confluent_kafka.Producer(settings | {"transaction.timeout.ms": 900_000})
        producer.init_transactions(SECONDS_MAX)
        return producer

    def _next_entry(self) -> Entry:
        timestamp = max([int(time.time() * 1_000), *(entry.timestamp + 1 for entry in self.entries[-1:])])
        self.entries.append(Entry(-1, timestamp, f"{len(self.entries)}:".encode().ljust(VALUE_BYTES)))
        return self.entries[-1]

    def _send(self, producer: Any) -> list[Entry]:
        entries = [self._next_entry() for _ in range(BATCH_RECORDS)]
        offsets: list[int] = []
        for entry in entries:
            producer.produce(
                self.topic, entry.value, partition=0, timestamp=entry.timestamp,
                on_delivery=lambda error, message: offsets.append(error or message.offset()),
            )
        assert producer.flush(SECONDS_MAX) == 0
        for entry, offset in zip(entries, offsets, strict=True):
            assert isinstance(offset, int), offset
            entry.offset = offset
        return entries

    def _write_early_batch(self) -> None:
        with self._leader() as session:
            producer_id, epoch = session.producer_id()
        entry = self._next_entry()
        fields = {"producer_id": producer_id, "producer_epoch": epoch, "base_sequence": 0}
        batch = small(entry.value, base_timestamp=entry.timestamp, **fields).encode()
        entry.offset = self._produce(batch)
        self._early.append((batch, entry.offset))

    def _produce(self, batch: bytes) -> int:
        def send() -> SimpleNamespace:
            with self._leader() as session:
                return checked(session.produce(self.topic, batch))

        return int(until("the batch is acknowledged", send, SECONDS_MAX).base_offset)

    def _leader(self) -> Session:
        try:
            return Session(next(iter(by_leader(self.address.split(",")[0], self.topic))))
        except (KeyError, StopIteration) as error:
            raise NotYet("no leader") from error

    def offset(self, timestamp: int, **how: Any) -> int:
        """The leader's answer to ListOffsets."""

        def ask() -> SimpleNamespace:
            with self._leader() as session:
                return checked(session.list_offset(self.topic, timestamp, version=9, **how))

        return int(until(f"ListOffsets {timestamp} is answered", ask, SECONDS_MAX).offset)

    def await_tiered(self) -> None:
        """Waits until the leader has at most the last two rounds on its disk."""
        wanted = self.entries[-6 * BATCH_RECORDS].offset
        until(f"the local start is at least {wanted}", lambda: self.offset(LOCAL_START) >= wanted, SECONDS_MAX)

    def await_kafka(self) -> None:
        """After its start, Kafka answers UNKNOWN_SERVER_ERROR until it has connected to the metadata topic."""

        def serves() -> bool:
            with self._leader() as session:
                return bool(session.fetch(self.topic, 0, max_wait_ms=500, min_bytes=1).records)

        until("Kafka serves remote records", serves, SECONDS_MAX)

    def check_records(self) -> None:
        """The part of `check` that needs no state of the producers."""
        assert self.offset(LOG_START) == 0
        assert self._read(0, "read_uncommitted") == [(it.offset, it.value) for it in self.entries]

    def check(self) -> None:
        """Both isolation levels, searches by time and a producer's retries give what was written."""
        assert self.offset(LOG_START) == 0
        # The second reader begins inside a segment and inside the long transaction.
        for first in (0, len(self.entries) - 40):
            rest = self.entries[first:]
            assert self._read(rest[0].offset, "read_uncommitted") == [(it.offset, it.value) for it in rest]
            committed = [(it.offset, it.value) for it in rest if not it.is_aborted]
            assert self._read(rest[0].offset, "read_committed") == committed
        for entry in self._searched:
            assert self.offset(entry.timestamp) == entry.offset
        # Only the producer snapshots know these batches now.
        for batch, offset in self._early:
            assert self._produce(batch) == offset

    def _read(self, start: int, isolation: str) -> list[tuple[int, bytes]]:
        consumer = confluent_kafka.Consumer({
            "bootstrap.servers": self.address, "group.id": "unused", "enable.auto.commit": False, "log_level": 0,
            "enable.partition.eof": True, "auto.offset.reset": "error", "check.crcs": True,
            "isolation.level": isolation, "fetch.wait.max.ms": 100,
        })  # fmt: skip
        found: list[tuple[int, bytes]] = []
        deadline = time.monotonic() + SECONDS_MAX
        try:
            consumer.assign([confluent_kafka.TopicPartition(self.topic, 0, start)])
            while time.monotonic() < deadline:
                if (message := consumer.poll(0.2)) is None:
                    continue
                if (error := message.error()) is not None:
                    assert error.code() == confluent_kafka.KafkaError._PARTITION_EOF, error
                    return found
                found.append((message.offset() or 0, message.value() or b""))
        finally:
            consumer.close()
        raise AssertionError(f"no end of {self.topic} after {len(found)} records from offset {start}")


def run_verify(address: str, settings: dict[str, object] | Path, *more: str) -> subprocess.CompletedProcess[str]:
    return run_tiered("verify", address, settings, *more)


def run_tiered(
    action: str, address: str, settings: dict[str, object] | Path, *more: str
) -> subprocess.CompletedProcess[str]:
    """Runs `corelane tiered` with a settings file, or with these settings."""
    given = [str(settings)] if isinstance(settings, Path) else [f"--override={k}={v}" for k, v in settings.items()]
    line = [str(Corelane.binary), "tiered", action, *given, "-b", address, *more]
    return subprocess.run(line, capture_output=True, text=True, timeout=SECONDS_MAX, check=False)


def verify(address: str, settings: dict[str, object] | Path, *more: str) -> tuple[int, list[dict[str, Any]]]:
    """Its exit status and its findings."""
    done = run_verify(address, settings, "--json", *more)
    assert not done.stderr, done.stderr
    return done.returncode, [json.loads(line) for line in done.stdout.splitlines()]
