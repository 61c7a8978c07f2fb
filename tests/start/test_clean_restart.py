"""Does a single node keep its leader epochs, and the files of its partitions, over a clean restart?"""

import pytest

from harness.batch import small
from harness.session import Session
from harness.topics import create_topic

ASKS_KAFKA = False
PARTITIONS = 20
REPLACED_FILES = ("leader-epoch-checkpoint", "partition.metadata")
pytestmark = pytest.mark.in_turn


def identities(broker):
    found = {path: path.stat() for name in REPLACED_FILES for path in broker.directory.glob(f"t-*/{name}")}
    return {path: (status.st_ino, status.st_mtime_ns) for path, status in found.items()}


def test_no_file_of_a_partition_is_replaced(brokers, broker_kind):
    broker = brokers.create(broker_kind).start()
    create_topic(broker, "t", PARTITIONS)
    broker.stop()
    before = identities(broker)
    assert len(before) == PARTITIONS * len(REPLACED_FILES)
    with Session(broker.start().address) as session:
        assert session.produce("t", small(b"x")).error == 0
        partitions = session.call("Metadata", 12, topics=[{"name": "t"}]).topics[0].partitions
    assert {partition.leader_epoch for partition in partitions} == {0}
    broker.stop()
    assert identities(broker) == before
