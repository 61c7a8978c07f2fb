"""A damaged batch never gets a valid checksum, and its keys supersede no others."""

import json
import subprocess
from functools import partial

import pytest

from harness.batch import Batch
from harness.cleaning import COMPACTED, LOG_PASSES, RESTLESS, await_passes, logged, served, write_until
from harness.errors import COORDINATOR_LOAD_IN_PROGRESS, CORRUPT_MESSAGE
from harness.session import NOT_READY, Session, begin_coordinating, until_ready
from harness.topics import create_topic

ASKS_KAFKA = False
pytestmark = pytest.mark.in_turn

OFFSETS = "__consumer_offsets"


@pytest.fixture
def node(brokers, broker_kind, monkeypatch):
    """It compacts only after the damage."""
    monkeypatch.setenv("RUST_LOG", LOG_PASSES)
    settings = RESTLESS | {"log.cleaner.enable": "false", "offsets.topic.num.partitions": 1}
    return brokers.create(broker_kind, **settings).start()


def write(broker, *records):
    with Session(broker.address) as session:
        assert session.produce("t", Batch(list(records))).error == 0


def damage(broker, topic, good, bad):
    broker.stop()
    (segment,) = (path for path in (broker.directory / f"{topic}-0").glob("*.log") if good in path.read_bytes())
    segment.write_bytes(segment.read_bytes().replace(good, bad))
    broker.settings["log.cleaner.enable"] = "true"
    broker.start()
    return segment


def remove_damaged_batch(broker, segment):
    """The steps of the manual."""
    broker.stop()
    dumped = subprocess.run([broker.binary, "log", "dump", "--json", segment], capture_output=True, check=False)
    (batch,) = (row for row in map(json.loads, dumped.stdout.splitlines()) if not row["is_valid"])
    content = segment.read_bytes()
    segment.write_bytes(content[: batch["position"]] + content[batch["position"] + batch["size"] :])
    segment.with_suffix(".index").unlink()
    segment.with_suffix(".timeindex").unlink()
    broker.start()


@pytest.mark.parametrize(("good", "bad"), [(b"balance=100", b"balance=900"), (b"key-c", b"key-b")])
def test_compaction_reports_a_damaged_batch_and_changes_nothing(node, good, bad):
    create_topic(node, "t", **COMPACTED)
    write(node, (b"key-b", b"only value"))
    write(node, (b"key-a", b"old"), (b"key-c", b"balance=100"))
    write(node, (b"key-a", b"new"))
    before = served(node, "t")
    segment = damage(node, "t", good, bad)
    fill = partial(write, node, (b"filler", b"x"))
    report = partial(logged, node, "t", "offset 1 has a wrong checksum")
    write_until("a pass meets the batch", fill, lambda: report() or b"old" not in served(node, "t"))
    assert served(node, "t").startswith(before.replace(good, bad))
    assert "ERROR" in report()[0]

    remove_damaged_batch(node, segment)
    await_passes(node, "t", fill)
    assert b"only value" in served(node, "t") and b"new" in served(node, "t")


@pytest.mark.parametrize("version", [1, 3])
def test_an_old_client_reads_up_to_the_damage_and_gets_an_error_there(node, version):
    create_topic(node, "t")
    for value in (b"before", b"balance=100", b"after"):
        write(node, (None, value))
    damage(node, "t", b"balance=100", b"balance=900")
    with Session(node.address) as session:
        assert session.fetch_old("t", 0, version).records.endswith(b"before")
        assert session.fetch_old("t", 1, version).error == CORRUPT_MESSAGE
        assert session.fetch_old("t", 2, version).records.endswith(b"after")


def fetch_offsets(broker):
    with Session(broker.address) as session:
        ask = partial(session.call, "OffsetFetch", 7, group_id="g", topics=None)
        return until_ready(ask, {COORDINATOR_LOAD_IN_PROGRESS})


def test_a_coordinator_serves_no_damaged_offset(node):
    create_topic(node, "there")
    with Session(node.address) as session:
        begin_coordinating(session)
        for group, offset in [("g", 1_000_001), ("other", 7)]:
            topics = [{"name": "there", "partitions": [{"index": 0, "offset": offset}]}]
            assert session.call("OffsetCommit", 8, group_id=group, topics=topics).topics[0].partitions[0].error == 0
    segment = damage(node, OFFSETS, (1_000_001).to_bytes(8), (9_000_001).to_bytes(8))
    assert fetch_offsets(node).error in NOT_READY
    assert logged(node, OFFSETS, "wrong checksum")

    remove_damaged_batch(node, segment)
    assert fetch_offsets(node).topics[0].partitions[0].offset == 5
