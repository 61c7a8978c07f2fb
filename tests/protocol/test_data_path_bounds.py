"""The parts of Produce, Fetch and share partitions that grow with something else than the records that are sent."""

import random
from pathlib import Path

import pytest

from harness.batch import TRANSACTIONAL, Batch, decode_all, small
from harness.broker import free_port
from harness.compressed import compressed
from harness.connection import FOR_EVER_MS
from harness.errors import INVALID_RECORD
from harness.fetch_session import FetchSession
from harness.monitoring import scraped
from harness.newest_kafka import QUICK_GROUPS
from harness.session import PRODUCE_VERSION, Session
from harness.share_queue import Queue
from harness.share_session import ACCEPT, RELEASE, RENEW, acquired
from harness.topics import create_topic
from harness.waiting import until, until_equal

ASKS_KAFKA = False
BROKER_SETTINGS = {"transaction.partition.verification.enable": "false"}
MIB = 1 << 20


def produce_to_each(session, topic, partitions, batch: bytes, transactional_id="t"):
    topics = [{"name": topic, "partitions": [{"index": index, "records": batch} for index in partitions]}]
    answer = session.call("Produce", PRODUCE_VERSION, acks=-1, transactional_id=transactional_id, topics=topics)
    return answer.topics[0].partitions


def in_transaction(producer: int, value_bytes: int = 1) -> bytes:
    fields = {"producer_id": producer, "producer_epoch": 0, "base_sequence": 0}
    return small(bytes(value_bytes), attributes=TRANSACTIONAL, **fields).encode()


class Logs:
    """Writes the same transactions to all partitions of a topic, without a coordinator. Each has one record, whose
    offset is also its producer's id."""

    def __init__(self, session, topic, partitions):
        self.session, self.topic, self.partitions = session, topic, list(range(partitions))
        self.end = 0
        self.markers: dict[int, int] = {}

    def begin(self, value_bytes=1) -> int:
        answers = produce_to_each(self.session, self.topic, self.partitions, in_transaction(self.end, value_bytes))
        assert {answer.base_offset for answer in answers} == {self.end}
        self.end += 1
        return self.end - 1

    def abort(self, producer):
        marker = {"producer_id": producer, "topics": [{"name": self.topic, "partitions": self.partitions}]}
        [written] = self.session.call("WriteTxnMarkers", 1, markers=[marker]).markers
        assert not any(partition.error for partition in written.topics[0].partitions)
        self.markers[producer] = self.end
        self.end += 1

    def check(self, offset, answer) -> int:
        """Compares the list of a response with its records, and returns the next offset."""
        end = offset + len(decode_all(answer.records))
        overlapping = [first for first, marker in self.markers.items() if max(first, offset) < min(marker + 1, end)]
        assert (answer.error, [each.first_offset for each in answer.aborted_transactions]) == (0, overlapping)
        return end


@pytest.fixture
def fresh(brokers, broker_kind):
    """A broker whose peak memory no other test has raised."""
    return brokers.create(broker_kind, **BROKER_SETTINGS).start()


def peak_bytes(broker) -> int:
    return int(Path(f"/proc/{broker.process.pid}/status").read_text().partition("VmHWM:")[2].split()[0]) * 1024


@pytest.mark.parametrize("has_session", [False, True])
def test_a_consumer_gets_exactly_the_aborted_transactions_of_its_records(broker, session, topic, has_session):
    create_topic(broker, topic, 3, segment_bytes=MIB)
    logs, chance, begun = Logs(session, topic, 3), random.Random(1), []
    for open_max in [0, 20, 3]:
        for _ in range(40):
            begun.append(logs.begin(chance.choice([1, 1, 1, 1, 2_000, 150_000])))
            while len(begun) > open_max:
                logs.abort(begun.pop(chance.randrange(len(begun))))
    for producer in begun:
        logs.abort(producer)
    for max_bytes in [1, 3_000, 400_000, 50 * MIB]:
        reader, offsets = FetchSession(session, topic), dict.fromkeys(logs.partitions, 0)
        how = {"isolation_level": 1, "max_bytes": max_bytes, "epoch": None if has_session else -1}
        while min(offsets.values()) < logs.end:
            before = dict(offsets)
            for index, answer in reader.partitions(offsets, **how).items():
                offsets[index] = logs.check(offsets[index], answer)
            assert offsets != before


@pytest.mark.full_only
def test_partitions_that_get_no_records_take_no_memory_for_their_lists(fresh, topic):
    create_topic(fresh, topic, 100)
    with Session(fresh.address) as session:
        logs = Logs(session, topic, 100)
        for _ in range(500):
            logs.abort(logs.begin())
        before = peak_bytes(fresh)
        topics = [{"name": topic, "partitions": [{"index": index} for index in logs.partitions]}]
        sent = [session.send("Fetch", 12, isolation_level=1, max_bytes=80_000, topics=topics) for _ in range(30)]
        for number in sent:
            for answer in session.receive("Fetch", 12, number).topics[0].partitions:
                logs.check(0, answer)
        assert peak_bytes(fresh) - before < 20 * MIB


@pytest.mark.parametrize("limits", [(MIB // 2, 50 * MIB), (2 * MIB, MIB * 3 // 4)], ids=["partition", "response"])
def test_a_small_batch_before_a_large_one_keeps_no_large_buffer(fresh, topic, limits):
    create_topic(fresh, topic, 80)
    with Session(fresh.address) as session:
        for batch in [small(bytes(2_000)).encode(), small(bytes(800_000)).encode()]:
            assert not any(session.produce(topic, batch, partition=index).error for index in range(80))
        before = peak_bytes(fresh)
        topics = [{"name": topic, "partitions": [{"index": index, "max_bytes": limits[0]} for index in range(80)]}]
        assert session.call("Fetch", 12, max_bytes=limits[1], topics=topics).topics[0].partitions[0].records
        assert peak_bytes(fresh) - before < 16 * MIB


def test_the_batches_of_a_produce_share_the_list_of_invalid_records(broker, session, topic):
    create_topic(broker, topic, cleanup_policy="compact")
    batch = compressed(Batch([(None, b"")] * 1_500, offset_deltas=[0] * 1_500))
    for count, listed in [(1, 1_000), (100, 20)]:
        answers = produce_to_each(session, topic, [0] * count, batch)
        assert {(answer.error, len(answer.record_errors)) for answer in answers} == {(INVALID_RECORD, listed)}
        assert all(answer.error_message.startswith("1500 records") for answer in answers)


def test_the_batches_of_a_produce_share_its_transactional_id(fresh, topic):
    create_topic(fresh, topic)
    with Session(fresh.address) as session:
        before = peak_bytes(fresh)
        assert not produce_to_each(session, topic, [0] * 2_000, in_transaction(1), "t" * 32_000)[0].error
        assert peak_bytes(fresh) - before < 24 * MIB


def test_a_full_budget_slows_queues_and_loses_nothing(brokers, topic):
    port, records, ranges_max = free_port(), 20_000, 2_500_000
    broker = brokers.create("corelane-1", **QUICK_GROUPS, **{"corelane.admin.address": f"127.0.0.1:{port}"}).start()

    def ranges():
        return scraped(port)["corelane_share_shard_ranges_max"]

    with Queue(broker, topic) as queue, Queue(broker, f"{topic}-large", ranges_max // records + 1) as large:
        queue.configure(record_lock_duration_ms=60_000)
        large.configure(record_lock_duration_ms=60_000)
        queue.produce(100, 100)
        with queue.member("earlier") as earlier:
            assert earlier.take(max_records=1) == [(0, 99, 1)]
            assert earlier.acknowledge((0, 99, *[RELEASE, ACCEPT] * 50)) == 0

        produce_to_each(large.admin, large.name, range(large.partitions), compressed(small(*[b""] * records)))
        hoarder, held = large.member(), []
        while len(held) < large.partitions:
            held += hoarder.take(max_records=ranges_max)
        assert sorted(held) == [(0, 31, 1)] + [(0, records - 1, 1)] * (large.partitions - 1)
        assert hoarder.acknowledge((0, 31, *[RENEW, ACCEPT] * 16), is_renewal=True) == 0
        until_equal(ranges, ranges_max + 32)
        until("the broker warns", lambda: f"limit of {ranges_max}" in broker.output_tail())

        member = queue.member()
        for start in [0, 32, 64]:
            offsets = range(start, start + 32, 2)
            assert member.take() == [(offset, offset, 2) for offset in offsets]
            if start < 64:
                assert member.acknowledge(*[(offset, offset, ACCEPT) for offset in offsets]) == 0
        member.begin("ShareFetch", max_wait_ms=FOR_EVER_MS, min_bytes=1)
        hoarder.socket.close()
        assert acquired(member.finish("ShareFetch")) == [(96, 96, 2), (98, 98, 2), (100, 199, 1)]
    until_equal(ranges, 0)
