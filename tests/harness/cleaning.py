"""Settings with which retention and compaction never rest, and views of a compacted log."""

from collections.abc import Callable

from harness.batch import HEADER
from harness.broker import Broker
from harness.session import Session
from harness.waiting import until

RESTLESS: dict[str, object] = {
    "log.cleaner.backoff.ms": 20,
    "log.initial.task.delay.ms": 0,
    "log.retention.check.interval.ms": 100,
}
CLEANING = RESTLESS | {"offsets.topic.num.partitions": 1, "log.cleaner.dedupe.buffer.size": 4 << 20}
# Nearly every batch ends a segment, which makes a pass due.
COMPACTED = {"cleanup_policy": "compact", "delete_retention_ms": 0, "segment_ms": 1, "min_cleanable_dirty_ratio": 0}
# By time alone, three passes remove a marker: its records go, it gets a delete horizon, and it goes.
PASSES = 5
# The value of RUST_LOG that `await_passes` needs.
LOG_PASSES = "warn,corelane_server::storage::jobs::compaction=info"


def logged(broker: Broker, topic: str, text: str) -> list[str]:
    return [line for line in broker.log_path.read_text().splitlines() if text in line and f"{topic}-0" in line]


def write_until(what: str, write: Callable[[], object], holds: Callable[[], object]) -> None:
    def write_and_look() -> object:
        write()
        return holds()

    until(what, write_and_look)


def await_passes(broker: Broker, topic: str, write: Callable[[], object]) -> None:
    wanted = len(logged(broker, topic, "log cleaned")) + PASSES
    write_until(f"{topic} is compacted", write, lambda: len(logged(broker, topic, "log cleaned")) >= wanted)


def served(broker: Broker, topic: str) -> bytes:
    """The batches of a leader or a follower. Its files would change while they are read."""
    log = b""
    offset = 0
    with Session(broker.address) as session:
        while True:
            answer = session.fetch(topic, offset)
            assert answer.error == 0, answer
            if not answer.records:
                return log
            position = len(log)
            log += answer.records
            while position < len(log):
                base_offset, length, *_, last_delta = HEADER.unpack_from(log, position)[:7]
                offset = base_offset + last_delta + 1
                position += 12 + length
