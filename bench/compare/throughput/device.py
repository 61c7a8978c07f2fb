"""The device under the brokers' data: its work, its used space, and the rate of plain direct reads."""

import mmap
import os
import time
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from results import Figures

SECTOR_BYTES = 512
READ_BYTES = 4 << 20

WRITTEN = "bytes written by the device, for a stored byte"
READ = "bytes read by the device, for a stored byte"
REQUESTS = "requests of the device, for a stored MB"
SPACE = "disk space, for a stored byte"


class Counts(NamedTuple):
    requests: int
    read_bytes: int
    written_bytes: int


def counts(directory: Path) -> Counts | None:
    """`None` if the file system names no block device, as overlayfs and btrfs."""
    number = directory.stat().st_dev
    path = Path(f"/sys/dev/block/{os.major(number)}:{os.minor(number)}/stat")
    return parse_counts(path.read_text()) if path.exists() else None


def parse_counts(text: str) -> Counts:
    """Linux describes the fields in Documentation/block/stat.rst."""
    reads, _, read_sectors, _, writes, _, written_sectors = map(int, text.split()[:7])
    return Counts(reads + writes, read_sectors * SECTOR_BYTES, written_sectors * SECTOR_BYTES)


def work(before: Counts | None, after: Counts | None, stored_bytes: int) -> Figures:
    if before is None or after is None:
        return {}
    return {
        WRITTEN: (after.written_bytes - before.written_bytes) / stored_bytes,
        READ: (after.read_bytes - before.read_bytes) / stored_bytes,
        REQUESTS: (after.requests - before.requests) / stored_bytes * 1e6,
    }


def space(directory: Path, prefix: str, stored_bytes: int) -> Figures:
    """Of the topics whose names begin with `prefix`."""
    blocks = 0
    for path in directory.glob(f"*/{prefix}.*/*"):
        # A journal's token may go at any time.
        with suppress(FileNotFoundError):
            blocks += path.stat().st_blocks
    return {SPACE: blocks * SECTOR_BYTES / stored_bytes}


def direct_mb_per_second(files: list[Path]) -> float:
    """Reads the files past the page cache, one large request at a time."""
    total = 0
    with mmap.mmap(-1, READ_BYTES) as buffer:
        begun = time.monotonic()
        for path in files:
            with open(os.open(path, os.O_RDONLY | os.O_DIRECT), "rb", buffering=0) as file:
                while (count := file.readinto(buffer)) == READ_BYTES:
                    total += count
                total += count or 0
        return total / 1e6 / (time.monotonic() - begun)
