"""Valid logs with indexes that take little disk space. Each batch has one value of zeros, which is mostly a hole."""

import os
import struct
import time
from pathlib import Path

import crc32c

from harness.batch import small
from harness.old_logs import replace_segments

# Ten segments stay within the default retention of a week.
SEGMENT_MS = 12 * 3_600_000
NO_PRODUCERS = struct.pack(">hIi", 1, crc32c.crc32c(bytes(4)), 0)


class SparseSegment:
    def __init__(self, offsets: range, first_ms: int, value_bytes: int):
        self.stem = f"{offsets.start:020}"
        self.size_bytes = 0
        # The batches without their trailing zeros, by position.
        self.heads: dict[int, bytes] = {}
        self.side_files = {"index": b"", "timeindex": b"", "snapshot": NO_PRODUCERS}
        for delta, offset in enumerate(offsets):
            timestamp = first_ms + delta
            batch = small(bytes(value_bytes), base_offset=offset, leader_epoch=0, base_timestamp=timestamp).encode()
            if delta:
                self.side_files["index"] += struct.pack(">ii", delta, self.size_bytes)
                self.side_files["timeindex"] += struct.pack(">qi", timestamp, delta)
            self.heads[self.size_bytes] = batch.rstrip(b"\0")
            self.size_bytes += len(batch)

    def write(self, partition: Path) -> None:
        with open(f"{partition}/{self.stem}.log", "wb") as file:
            file.truncate(self.size_bytes)
            for position, head in self.heads.items():
                os.pwrite(file.fileno(), head, position)
        for suffix, contents in self.side_files.items():
            (partition / f"{self.stem}.{suffix}").write_bytes(contents)

    def link(self, source: Path, partition: Path) -> None:
        for suffix in ("log", *self.side_files):
            os.link(f"{source}/{self.stem}.{suffix}", f"{partition}/{self.stem}.{suffix}")


class SparseLog:
    def __init__(self, segments: int, segment_batches: int, value_bytes: int):
        first_ms = int(time.time() * 1000) - segments * SEGMENT_MS
        self.end_offset = segments * segment_batches
        self.segments = [
            SparseSegment(range(base, base + segment_batches), first_ms + number * SEGMENT_MS, value_bytes)
            for number, base in enumerate(range(0, self.end_offset, segment_batches))
        ]
        self.size_bytes = sum(segment.size_bytes for segment in self.segments)

    def install(self, tails: dict[Path, bytes]) -> None:
        """Gives this log to empty partitions of a stopped node, each with further batches of its own. They share their
        older segments by hard links. Each has its own last two, because appends and recovery write to those."""
        first = next(iter(tails))
        for partition, tail in tails.items():
            replace_segments(partition, {})
            for segment in self.segments:
                if partition == first or segment in self.segments[-2:]:
                    segment.write(partition)
                else:
                    segment.link(first, partition)
            with open(partition / f"{self.segments[-1].stem}.log", "ab") as active:
                active.write(tail)


def write_checkpoints(directory: Path, end_offsets: dict[tuple[str, int], int]) -> None:
    """Records that all logs of a stopped node have leader epoch 0, and are synced and replicated up to their ends."""
    lines = "".join(f"{topic} {index} {offset}\n" for (topic, index), offset in end_offsets.items())
    for name in ("recovery-point-offset-checkpoint", "replication-offset-checkpoint"):
        (directory / name).write_text(f"0\n{len(end_offsets)}\n{lines}")
    for topic, index in end_offsets:
        (directory / f"{topic}-{index}" / "leader-epoch-checkpoint").write_text("0\n1\n0 0\n")
