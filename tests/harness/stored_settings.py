"""Puts settings into the metadata log of stopped nodes, also those that no request can store."""

import subprocess
from pathlib import Path

from harness.batch import Batch, decode_all
from harness.broker import Corelane
from harness.waiting import until

VALID = {"log.cleaner.min.compaction.lag.ms": "1234"}
# A start refuses each of these in a settings file, or does not know it.
OUTDATED = {
    "corelane.append.engine": "ring",
    "corelane.fetch.path": "copy",
    "group.share.session.timeout.ms": "1",
    "group.streams.assignment.interval.ms": "999999",
    "errors.deadletterqueue.topic.name.prefix": "${env:PREFIX}",
}
# The frame's version, the type ConfigRecord, its version, and the resource type of brokers.
BROKER_CONFIG_RECORD = bytes([1, 4, 0, 4])
NO_TAGS = NULL = b"\0"


def default_of_brokers(name: str, value: str | None) -> bytes:
    """The record that sets a default of all brokers, or deletes it."""
    strings = [NULL if text is None else bytes([len(text) + 1]) + text.encode() for text in ("", name, value)]
    return BROKER_CONFIG_RECORD + b"".join(strings) + NO_TAGS


def last_segment(directory: Path) -> Path:
    return max((directory / "__cluster_metadata-0").glob("*.log"))


def store_settings(*directories: Path) -> None:
    """Appends the settings to the longest of these metadata logs, and gives each node that log."""
    segments = [last_segment(directory) for directory in directories]
    log = max((segment.read_bytes() for segment in segments), key=len)
    last = decode_all(log)[-1]
    records = [(None, default_of_brokers(name, value)) for name, value in (VALID | OUTDATED).items()]
    batch = Batch(records, base_offset=last.last_offset + 1, leader_epoch=last.leader_epoch)
    for segment in segments:
        segment.write_bytes(log + batch.encode())


def await_deletion(directory: Path) -> None:
    """Reads the metadata log, because DescribeConfigs leaves out a stored value that the broker ignores."""

    def are_deleted() -> bool:
        log = b"".join(segment.read_bytes() for segment in last_segment(directory).parent.glob("*.log"))
        return all(default_of_brokers(name, None) in log for name in OUTDATED)

    until("the settings are deleted", are_deleted)


def check_and_delete_settings(address: str, directory: Path) -> None:
    """The valid setting is there, and the outdated ones can be deleted."""

    def configs(*arguments: str) -> str:
        command = ["kafka-configs", *arguments, "--entity-type", "brokers", "--entity-default"]
        command += ["--bootstrap-server", address]
        return subprocess.check_output(command, executable=Corelane.binary, text=True, timeout=60)

    configs("--alter", "--delete-config", ",".join(OUTDATED))
    await_deletion(directory)
    assert "log.cleaner.min.compaction.lag.ms=1234" in configs("--describe")
