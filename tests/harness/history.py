"""Checks that each epoch has one leader, and that no offset ever holds two different records.

A record that is not committed may give way to one of another epoch. So there are two rules for offsets: one epoch
writes an offset once, and a committed offset never changes. The second holds for all replicas.
"""

import os
import threading
from dataclasses import dataclass
from pathlib import Path

import crc32c

from harness.batch import CRC_COVERS_FROM, HEADER

# The base offset and the length itself.
UNCOUNTED_BYTES = 12


@dataclass(frozen=True, slots=True)
class Content:
    """A batch, wherever it is stored."""

    offsets: range
    epoch: int
    crc: int


@dataclass(frozen=True, slots=True)
class Stored:
    content: Content
    segment: str
    position: int


def read_batches(folder: Path, first: Stored | None) -> list[Stored]:
    """The whole batches of a log from this one on. Its node may write, cut or remove the files meanwhile."""
    found: list[Stored] = []
    try:
        for segment in sorted(name for name in os.listdir(folder) if name.endswith(".log")):
            if first and segment < first.segment:
                continue
            start = first.position if first and segment == first.segment else 0
            with open(folder / segment, "rb") as file:
                file.seek(start)
                while len(header := file.read(HEADER.size)) == HEADER.size:
                    base, length, epoch, _, crc, _, last_delta = HEADER.unpack(header)[:7]
                    body_bytes = UNCOUNTED_BYTES + length - HEADER.size
                    if body_bytes < 0 or crc32c.crc32c(header[CRC_COVERS_FROM:] + file.read(body_bytes)) != crc:
                        break
                    if found and base != found[-1].content.offsets.stop:
                        return found
                    found.append(Stored(Content(range(base, base + last_delta + 1), epoch, crc), segment, start))
                    start += UNCOUNTED_BYTES + length
    except FileNotFoundError:
        pass
    return found


class History:
    """All that was seen of the logs of a cluster. A log has the name of its folder. Any thread may add to it."""

    def __init__(self) -> None:
        self.leaders: dict[tuple[str, int], int] = {}
        self.committed: dict[tuple[str, int], Content] = {}
        self.committed_ends: dict[str, int] = {}
        self._written: dict[tuple[str, int, int], Content] = {}
        # The last committed batch of each replica.
        self._checked: dict[Path, Stored] = {}
        self._lock = threading.Lock()

    def note_leader(self, log: str, epoch: int, leader: int) -> None:
        """A negative id stands for a leader that is not known."""
        if leader >= 0:
            known = self.leaders.setdefault((log, epoch), leader)
            assert known == leader, f"two leaders: epoch {epoch} of {log} has {known} and {leader}"

    def read_replica(self, folder: Path, high_watermark: int = 0) -> int:
        """Checks the new batches of a replica, whose node has told this high watermark before the call. Returns the
        offset up to which the replica is known to hold the committed log."""
        with self._lock:
            log, last = folder.name, self._checked.pop(folder, None)
            batches = read_batches(folder, last)
            if last and batches[:1] != [last]:
                batches = read_batches(folder, None)
            committed_count = 0
            for count, content in enumerate((batch.content for batch in batches), 1):
                for offset in content.offsets:
                    known = self._written.setdefault((log, content.epoch, offset), content)
                    assert known == content, f"two records in one epoch: {folder} has {content}, not {known}"
                # All that precedes a committed batch is committed too.
                if content.offsets.stop <= high_watermark or self.committed.get((log, content.offsets[0])) == content:
                    committed_count = count
            for batch in batches[:committed_count]:
                self._note_committed(folder, batch.content)
                self._checked[folder] = batch
            return self._checked[folder].content.offsets.stop if committed_count else 0

    def _note_committed(self, folder: Path, content: Content) -> None:
        log = folder.name
        for offset in content.offsets:
            known = self.committed.setdefault((log, offset), content)
            assert known == content, f"two records at a committed offset: {folder} has {content}, not {known}"
        self.committed_ends[log] = max(content.offsets.stop, self.committed_ends.get(log, 0))

    def rewind(self) -> None:
        """Each replica is read from its start again."""
        with self._lock:
            self._checked.clear()
