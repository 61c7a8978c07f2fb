"""Settings under which a broker tiers within moments, and a partition to fill, watch and read back."""

from dataclasses import dataclass, replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from harness.batch import decode_all, small
from harness.broker import Broker
from harness.session import Session
from harness.topics import create_topic
from harness.waiting import NotYet, until

SEGMENT_BYTES = 16_384
VALUE_BYTES = 1_000
# Three such batches fill a segment.
BATCH_RECORDS = 5
SEGMENT_RECORDS = 15

# The timestamps of ListOffsets.
LOG_END = -1
LOG_START = -2
LOCAL_START = -4
LAST_COPIED = -5

TOPIC_RESOURCE = 2
BROKER_RESOURCE = 4
# LEADER_NOT_AVAILABLE, NOT_LEADER_OR_FOLLOWER, REPLICA_NOT_AVAILABLE, KAFKA_STORAGE_ERROR and OFFSET_NOT_AVAILABLE.
RETRIABLE = {5, 6, 9, 56, 78}

# The settings of a broker, except for its store.
QUICK_TIERING: dict[str, object] = {
    "remote.log.storage.system.enable": "true",
    "remote.log.manager.task.interval.ms": 100,
    "rlmm.config.remote.log.metadata.topic.num.partitions": 3,
    "log.retention.check.interval.ms": 100,
    "log.initial.task.delay.ms": 0,
    "log.segment.delete.delay.ms": 0,
}
# A topic whose closed segments leave the local disk as soon as they may.
TIERED_TOPIC: dict[str, object] = {
    "remote.storage.enable": "true",
    "internal.segment.bytes": SEGMENT_BYTES,
    "local.retention.bytes": 1,
}


def tiered_settings(store: Path) -> dict[str, object]:
    """For a broker whose store is a directory."""
    return QUICK_TIERING | {"rsm.config.storage.root": store}


def value_at(offset: int) -> bytes:
    return f"{offset}:".encode().ljust(VALUE_BYTES, b".")


def alter(broker: Broker, kind: int, name: str, configs: dict[str, object]) -> SimpleNamespace:
    """The answer to IncrementalAlterConfigs. `None` deletes a setting."""
    operations = [
        {"name": key, "operation": int(value is None), "value": None if value is None else str(value)}
        for key, value in configs.items()
    ]
    with Session(broker.address) as session:
        resources = [{"type": kind, "name": name, "configs": operations}]
        answer: SimpleNamespace = session.call("IncrementalAlterConfigs", 1, resources=resources).results[0]
    return answer


@dataclass(frozen=True)
class Log:
    """A partition at its leader. The record at each offset has the value `value_at(offset)`."""

    broker: Broker
    topic: str
    partition: int = 0

    @classmethod
    def create(cls, broker: Broker, topic: str, partitions: int = 1, **configs: Any) -> Log:
        """Creates a tiered topic with one replica. `configs` are named with `_` for `.`, and `None` omits one."""
        wanted = TIERED_TOPIC | {name.replace("_", "."): value for name, value in configs.items()}
        create_topic(broker, topic, partitions, **{name: value for name, value in wanted.items() if value is not None})
        return cls(broker, topic)

    def at(self, partition: int) -> Log:
        return replace(self, partition=partition)

    def alter(self, **configs: object) -> None:
        named = {name.replace("_", "."): value for name, value in configs.items()}
        answer = alter(self.broker, TOPIC_RESOURCE, self.topic, named)
        assert answer.error == 0, answer

    def offset(self, timestamp: int) -> int:
        """The answer to ListOffsets, once it has no retriable error."""

        def ask() -> SimpleNamespace:
            with Session(self.broker.address) as session:
                return checked(session.list_offset(self.topic, timestamp, self.partition, version=9))

        return int(until(f"ListOffsets of {self.topic} is answered", ask).offset)

    def fill(self, segments: int, **batch_fields: Any) -> int:
        """Appends records for that many segments, and returns the log's end."""
        start = self.offset(LOG_END)
        end = start + segments * SEGMENT_RECORDS
        with Session(self.broker.address) as session:
            for base in range(start, end, BATCH_RECORDS):
                batch = small(*map(value_at, range(base, base + BATCH_RECORDS)), **batch_fields)
                answer = session.produce(self.topic, batch, partition=self.partition)
                assert (answer.error, answer.base_offset) == (0, base), answer
        return end

    def await_offset(self, timestamp: int, at_least: int) -> int:
        """Waits until an answer to ListOffsets has risen that far, and returns it."""

        def look() -> list[int]:
            if (found := self.offset(timestamp)) < at_least:
                raise NotYet(f"{found}\n{self.broker.output_tail(10)}")
            return [found]

        return until(f"offset {timestamp} of {self.topic} is at least {at_least}", look)[0]

    def await_tiered(self) -> int:
        """Waits until only the last segment is local, and returns the local start."""
        return self.await_offset(LOCAL_START, self.offset(LOG_END) - SEGMENT_RECORDS)

    def read(self, start: int, end: int) -> list[bytes | None]:
        """The values of these offsets. As a consumer does, it repeats a fetch after a retriable error."""
        values: list[bytes | None] = []
        with Session(self.broker.address) as session:

            def next_values() -> list[bytes | None]:
                offset = start + len(values)
                answer = checked(session.fetch(self.topic, offset, self.partition, max_wait_ms=500, min_bytes=1))
                found: list[bytes | None] = []
                for batch in decode_all(answer.records):
                    assert batch.base_offset <= offset + len(found), f"records before {batch.base_offset} were skipped"
                    found += batch.values[offset + len(found) - batch.base_offset :]
                return found

            while start + len(values) < end:
                values += until(f"{self.topic} has records at {start + len(values)}", next_values)
        return values[: end - start]

    def check(self, start: int, end: int) -> None:
        """Asserts that the log has exactly these offsets, each with its value."""
        assert (self.offset(LOG_START), self.offset(LOG_END)) == (start, end)
        assert self.read(start, end) == [value_at(offset) for offset in range(start, end)]

    def local_bases(self) -> list[int]:
        """The base offsets of the segments on the broker's disk."""
        folder = self.broker.directory / f"{self.topic}-{self.partition}"
        return sorted(int(file.stem) for file in folder.glob("*.log"))

    def objects(self, store: Path, pattern: str = "*") -> list[Path]:
        """The partition's files in a store that is a directory."""
        return sorted(store.glob(f"{self.topic}-{'?' * 22}/{self.partition}/{pattern}"))

    def remote_bases(self, store: Path) -> list[int]:
        """The base offsets of the whole segments there."""
        return [int(file.name[:20]) for file in self.objects(store, "*.rsm-manifest")]


def checked(answer: SimpleNamespace) -> SimpleNamespace:
    """An answer for a partition, unless it has an error."""
    if answer.error in RETRIABLE:
        raise NotYet(f"error {answer.error}")
    assert answer.error == 0, answer
    return answer
