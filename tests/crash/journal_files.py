"""Reads the journals and segments of a data directory, independently of the broker."""

import struct
from pathlib import Path

BLOCK_BYTES = 4096
RING_START = 2 * BLOCK_BYTES
# Only the salt and a sequence number of each.
FILE_HEADER, FRAME_HEADER = struct.Struct(">24xQQ"), struct.Struct(">8xQQ")


def journals(directory: Path) -> list[Path]:
    return sorted(directory.glob(".corelane_journal_*"))


def token_files(directory: Path) -> list[Path]:
    return sorted(directory.glob("*/0[89]*.txnindex.cleaned"))


def needed_frames(journal: Path) -> list[int]:
    """The positions of the frames that no checkpoint has freed, oldest first."""
    data = journal.read_bytes()
    if len(data) <= RING_START:
        return []
    salt, first_needed = max(FILE_HEADER.unpack_from(data, at) for at in (0, BLOCK_BYTES))
    blocks = sorted((*FRAME_HEADER.unpack_from(data, at), at) for at in range(RING_START, len(data), BLOCK_BYTES))
    return [at for its_salt, sequence, at in blocks if its_salt == salt and sequence >= first_needed]


def has_wrapped(journal: Path) -> bool:
    data = journal.read_bytes()
    return len(data) > RING_START and FRAME_HEADER.unpack_from(data, RING_START)[1] > 0


def segments(directory: Path, topic: str, index: int) -> list[Path]:
    return sorted((directory / f"{topic}-{index}").glob("*.log"))


def is_in_segment(directory: Path, topic: str, index: int, offset: int, value: bytes) -> bool:
    earlier = [path for path in segments(directory, topic, index) if int(path.stem) <= offset]
    return bool(earlier) and value in earlier[-1].read_bytes()
