"""A topic and a share group of the same name, for tests over the bare protocol."""

import time
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager

from harness.batch import Batch, small
from harness.broker import Broker
from harness.newest_kafka import QUICK_GROUPS
from harness.session import Session
from harness.share_session import ShareSession, configure_group
from harness.share_state import ShareState
from harness.topics import create_topic
from harness.waiting import until

HOUR_MS = 3_600_000
# No lock runs out unless a test shortens it.
PATIENT_QUEUES = QUICK_GROUPS | {
    "group.share.record.lock.duration.ms": HOUR_MS,
    "group.share.max.record.lock.duration.ms": HOUR_MS,
    "log.cleaner.backoff.ms": 50,
    "log.cleaner.dedupe.buffer.size": 4 << 20,
}
ENDLESS_BACKOFF = {"retry_backoff_ms": HOUR_MS, "retry_backoff_max_ms": HOUR_MS}
COMPACTED = {"cleanup_policy": "compact", "segment_ms": 1, "min_cleanable_dirty_ratio": 0}


@contextmanager
def at_least(ms: int) -> Iterator[None]:
    """The block must take so long. It includes the cause of the wait, so a busy machine cannot fail it."""
    begun = time.monotonic()
    yield
    took_ms = (time.monotonic() - begun) * 1000
    assert took_ms >= ms, f"it came after {took_ms:.1f} ms, and was due after {ms} ms"


def keyed(keys: Iterable[object], value: bytes = b"job") -> Batch:
    """One record for each key. The key "-" is null."""
    return Batch([(None if key == "-" else str(key).encode(), value) for key in keys])


class Queue(ExitStack):
    def __init__(self, broker: Broker, name: str, partitions: int = 1, start: int = 0, **topic_settings: object):
        super().__init__()
        self.broker, self.name, self.partitions = broker, name, partitions
        self.topic_id = create_topic(broker, name, partitions, **topic_settings)
        self.admin = self.enter_context(Session(broker.address))
        self.states = [ShareState(broker.address, name, self.topic_id, index) for index in range(partitions)]
        assert not any(state.initialize(start) for state in self.states)

    def configure(self, **settings: object) -> None:
        assert configure_group(self.admin, self.name, **settings) == 0

    def produce(self, *batch_lengths: int, partition: int = 0, value: bytes = b"job") -> None:
        for length in batch_lengths:
            assert self.admin.produce(self.name, small(*[value] * length), partition=partition).error == 0

    def append(self, *batches: Batch | bytes, partition: int = 0) -> None:
        for batch in batches:
            assert self.admin.produce(self.name, batch, partition=partition).error == 0

    def delete_before(self, offset: int) -> None:
        topics = [{"name": self.name, "partitions": [{"offset": offset}]}]
        assert self.admin.call("DeleteRecords", 2, topics=topics).topics[0].partitions[0].error == 0

    def compact_away(self, key: str) -> None:
        """Appends records with this key until the first batch of the log has lost its own."""

        def first_batch() -> bytes:
            return bytes(self.admin.fetch(self.name, 0, partition_max_bytes=1).records)

        def is_compacted() -> bool:
            self.append(keyed([key]))
            return first_batch() != before

        before = first_batch()
        until("the first batch is compacted", is_compacted)

    def member(self, name: str = "m") -> ShareSession:
        session = ShareSession(self.broker.address, self.name, name, self.topic_id, range(self.partitions))
        return self.enter_context(session)

    def kill_and_start(self) -> None:
        self.broker.kill()
        self.broker.start()
        self.admin = self.enter_context(Session(self.broker.address))
