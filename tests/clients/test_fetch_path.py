"""Records come back the same whichever way they get from the page cache to the socket, and the broker chooses the way."""

from pathlib import Path

import pytest

from harness.connection import Connection
from harness.records import assert_same, by_partition, every_shape, numbered
from harness.topics import create_topic


def writes_of(broker) -> int:
    """Calls of the broker that the kernel counts as writes: sendfile(2) is one, a send on a socket is not."""
    for line in Path(f"/proc/{broker.process.pid}/io").read_text().splitlines():
        if line.startswith("syscw:"):
            return int(line.split()[1])
    raise AssertionError("the kernel does not count write calls")


# A fetch of less than 64 KiB is copied, and a larger one goes by sendfile(2).
@pytest.mark.parametrize("size", ["small", "large"])
@pytest.mark.in_turn
def test_records_come_back_the_same(brokers, broker_kind, clients, size):
    broker = brokers.create(broker_kind).start()
    client = clients["confluent-kafka"]
    create_topic(broker, "fetched", partitions=2, segment_bytes=1 << 20)
    records = numbered(100, partitions=2) if size == "small" else every_shape(2) + numbered(2_000, partitions=2)
    acknowledged = client.produce(broker.address, "fetched", records)
    for partition, expected in by_partition(records, acknowledged).items():
        assert_same(expected, client.consume(broker.address, "fetched", partition))
        # From the middle of a batch, where the plan begins with a batch that began earlier.
        middle = len(expected) // 2
        assert_same(expected[middle:], client.consume(broker.address, "fetched", partition, start=middle))


@pytest.mark.only_on("corelane-1", reason="told on one shard only: between shards, wake-ups count as writes too")
def test_the_size_alone_decides_the_way(brokers, broker_kind, clients):
    calls = {}
    for count in (100, 20_000):
        broker = brokers.create(broker_kind).start()
        create_topic(broker, "fetched")
        clients["confluent-kafka"].produce(broker.address, "fetched", numbered(count, step_ms=1))
        with Connection(broker.address) as connection:
            wanted = [{"name": "fetched", "partitions": [{"index": 0, "fetch_offset": 0, "max_bytes": 1 << 20}]}]

            def fetch():
                answer = connection.call("Fetch", 11, max_wait_ms=0, min_bytes=1, max_bytes=1 << 20, topics=wanted)
                assert answer.topics[0].partitions[0].records, "records come back"

            fetch()
            before = writes_of(broker)
            for _ in range(100):
                fetch()
            calls[count] = writes_of(broker) - before
    assert calls[100] < 50 and calls[20_000] >= 100, calls
