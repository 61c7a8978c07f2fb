"""Readers get the right bytes from tail buffers that are reused all the time, and from the segments behind them."""

import socket
import time
from contextlib import ExitStack, closing

import confluent_kafka
import pytest

from crash.write_behind import KILLS_MAX, PARTITIONS, POOL_BYTES, TOPIC, Ledger, forced, stored_end
from harness.batch import decode_all
from harness.broker import Broker, free_port
from harness.newest_kafka import QUICK_GROUPS
from harness.secured import Security
from harness.session import FETCH_VERSION, Session
from harness.share_session import ACCEPT, ShareSession, acquired, all_as, offsets, rows
from harness.share_state import ShareState
from harness.topics import create_topic
from harness.waiting import CHANGE_SECONDS_MAX, until

TLS = Security("SSL")
LARGEST_TIMESTAMP = -3
# More than the kernel buffers for a socket.
STALLED_BYTES = 8 << 20
WAYS = {
    "io_uring": {"corelane.io.engine": "io_uring"},
    "zero copy": {"corelane.io.engine": "io_uring", "corelane.send.zero.copy": "true"},
    "epoll": {"corelane.io.engine": "epoll"},
}


@pytest.fixture(params=WAYS)
def broker(request, brokers):
    """Connections stay on their shard, so half of the partitions are on another one."""
    if request.param != "epoll" and Broker.in_child:
        pytest.skip("io_uring is forbidden")
    settings = WAYS[request.param] | TLS.of_broker() | {"corelane.connections.move": "false"}
    broker = brokers.create("corelane-2", **forced(**settings))
    broker.tls_address = f"127.0.0.1:{free_port()}"
    broker.settings["listeners"] = f"PLAINTEXT://{broker.address},SSL://{broker.tls_address}"
    return broker.start()


class Reader:
    def __init__(self, address, **settings):
        client = {"bootstrap.servers": address, "group.id": "g", "enable.auto.commit": False, "check.crcs": True}
        self.consumer = confluent_kafka.Consumer(client | {"fetch.wait.max.ms": 20} | settings)
        self.consumer.assign([confluent_kafka.TopicPartition(TOPIC, index, 0) for index in range(PARTITIONS)])
        self.logs = [{} for _ in range(PARTITIONS)]

    def close(self):
        self.consumer.close()

    def count(self):
        for message in self.consumer.consume(10_000, 0):
            assert message.error() is None
            self.logs[message.partition()][message.offset()] = message.value()
        return sum(map(len, self.logs))


@pytest.mark.default_cases(broker=["zero copy", "epoll"])
def test_consumers_at_the_end_and_far_behind(broker, full):
    create_topic(broker, TOPIC, PARTITIONS, segment_bytes=1 << 20)
    ledger, readers = Ledger(), []
    with ExitStack() as stack:
        with ledger.load(broker):
            # The first two follow the end. The others begin with records that have left the pool.
            for _ in range(10 if full else 2):
                for address, settings in (broker.address, {}), (broker.tls_address, TLS.of_client()["librdkafka"]):
                    readers.append(stack.enter_context(closing(Reader(address, **settings))))
                until("they read", lambda: all(reader.count() for reader in readers))
                ledger.write_behind(broker)
        for reader in readers:
            until("it has all records", lambda reader=reader: reader.count() == sum(map(len, ledger.logs)))
            is_equal = reader.logs == ledger.logs
            assert is_equal


@pytest.mark.default_cases(broker=["zero copy", "epoll"])
def test_stalled_readers_neither_block_producers_nor_get_reused_bytes(broker):
    create_topic(broker, TOPIC, PARTITIONS)
    ledger, stalled = Ledger(), []
    ledger.write_behind(broker, STALLED_BYTES)
    with ExitStack() as stack:
        # One asks for everything. The others ask again and again for the newest records, which are in the pool.
        for newest, fetches in (None, 1), (1, 100), (20, 20):
            ledger.write(broker, 1)
            reader = stack.enter_context(Session(broker.address, CHANGE_SECONDS_MAX))
            starts = [max(0, len(log) - (newest or len(log))) for log in ledger.logs]
            asked = [{"index": at, "fetch_offset": it, "max_bytes": STALLED_BYTES} for at, it in enumerate(starts)]
            fetch = {"max_wait_ms": 0, "min_bytes": 0, "topics": [{"name": TOPIC, "partitions": asked}]}
            stalled.append((reader, starts, [reader.send("Fetch", FETCH_VERSION, **fetch) for _ in range(fetches)]))
            assert reader.socket.recv(1, socket.MSG_PEEK)
        ledger.write_behind(broker, 6 * POOL_BYTES)
        for reader, starts, correlation_ids in stalled:
            for correlation_id in correlation_ids:
                for answer in reader.receive("Fetch", FETCH_VERSION, correlation_id).topics[0].partitions:
                    batches = decode_all(answer.records)
                    assert batches, answer
                    for offset, batch in enumerate(batches, starts[answer.index]):
                        is_equal = (batch.base_offset, batch.values) == (offset, [ledger.logs[answer.index][offset]])
                        assert is_equal, (answer.index, offset)


def until_served_from_buffers(broker, ledger, serve):
    """`serve` writes and reads records of partition 0. It is repeated until the segment lacks the last afterwards."""
    for _ in range(KILLS_MAX):
        ledger.write_behind(broker, 0)
        serve()
        if stored_end(broker.directory, TOPIC, 0) < len(ledger.logs[0]):
            return
    pytest.fail("the segment always had the records")


def test_share_consumers(brokers):
    broker = brokers.create("corelane-2", **forced(**QUICK_GROUPS)).start()
    topic_id, ledger, received = create_topic(broker, TOPIC), Ledger(partitions=1), {}
    assert ShareState(broker.address, "workers", topic_id).initialize(0) == 0
    with ShareSession(broker.address, "workers", "member", topic_id) as member:

        def work():
            ledger.write(broker)
            while len(received) < len(ledger.logs[0]):
                answer = member.poll()
                values = {it.base_offset: it.values[0] for row in rows(answer) for it in decode_all(row.records)}
                received.update({offset: values[offset] for offset in offsets(acquired(answer))})
                assert member.acknowledge(*all_as(ACCEPT, acquired(answer))) == 0

        ledger.write_behind(broker)
        work()
        until_served_from_buffers(broker, ledger, work)
    is_equal = received == ledger.logs[0]
    assert is_equal


def test_searches_by_time(brokers):
    broker = brokers.create("corelane-2", **forced()).start()
    create_topic(broker, TOPIC)
    ledger, times = Ledger(partitions=1), {}
    with Session(broker.address) as session:

        def search():
            for _ in range(20):
                # Later than the records that fill the pool in between.
                timestamp = times[len(ledger.logs[0])] = max([int(time.time() * 1000) + 600_000, *times.values()]) + 2
                assert not ledger.offer(session, base_timestamp=timestamp)
            assert {offset: session.list_offset(TOPIC, at).offset for offset, at in times.items()} == {
                offset: offset for offset in times
            }
            assert session.list_offset(TOPIC, LARGEST_TIMESTAMP).offset == max(times)

        until_served_from_buffers(broker, ledger, search)
        ledger.kill_ahead_of_segments(broker)
    with Session(broker.start().address) as session:
        search()
