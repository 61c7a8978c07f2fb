"""Moves replicas between the data directories of a broker."""

from collections.abc import Iterable
from pathlib import Path

from harness.connection import Connection


def ask_for(address: str, disk: Path, topic: str, partitions: Iterable[int] = (0,)) -> set[int]:
    """The errors of AlterReplicaLogDirs."""
    dirs = [{"path": str(disk), "topics": [{"name": topic, "partitions": list(partitions)}]}]
    with Connection(address) as connection:
        return {it.error for it in connection.call("AlterReplicaLogDirs", 2, dirs=dirs).topics[0].partitions}


def folders(disks: Iterable[Path], topic: str) -> list[Path]:
    """Those of a topic's logs, copies and retired sources."""
    return sorted(folder for disk in disks for folder in disk.glob(f"{topic}-*"))
