"""Logs as Apache Kafka before 0.11 left them, and a way to put files in the place of a partition's segments."""

from dataclasses import replace
from pathlib import Path

from harness.message_set import GZIP, LZ4, NONE, Message, encode, wrap

# Format and codec of each run of messages, in the order of the log.
RUNS = [(0, NONE), (0, GZIP), (0, LZ4), (1, NONE), (1, GZIP), (1, LZ4)]
RUN_MESSAGES = 50
MESSAGES = len(RUNS) * RUN_MESSAGES
WRAPPED_MESSAGES = 5


def old_messages(first_ms: int) -> list[Message]:
    """Each has a key of its own. Those of format 1 have the timestamp `first_ms` plus their offset."""
    magics = [magic for magic, _ in RUNS for _ in range(RUN_MESSAGES)]
    return [
        Message(b"key-%d" % offset, b"value-%d" % offset * 10, first_ms + offset if magic else -1, offset, magic)
        for offset, magic in enumerate(magics)
    ]


def old_segment(messages: list[Message]) -> bytes:
    """The messages as a broker stored them."""
    stored = b""
    for first in range(0, len(messages), WRAPPED_MESSAGES):
        some = messages[first : first + WRAPPED_MESSAGES]
        magic, codec = RUNS[some[0].offset // RUN_MESSAGES]
        inner = [replace(message, offset=message.offset - some[0].offset) for message in some] if magic else some
        stored += encode(*some) if codec == NONE else wrap(codec, *inner, offset=some[-1].offset)
    return stored


def replace_segments(partition: Path, segments: dict[int, bytes]) -> None:
    """Replaces the log of a stopped broker by these segments, named by their first offsets. They have no indexes."""
    for path in partition.iterdir():
        if path.name != "partition.metadata":
            path.unlink()
    for base, contents in segments.items():
        (partition / f"{base:020}.log").write_bytes(contents)
