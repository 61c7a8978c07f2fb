"""Connections that send slowly, that are silent, and that send much: what they cost the others."""

import os
import struct
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness.batch import small
from harness.connection import Connection
from harness.session import FETCH_VERSION, PRODUCE_VERSION, Session, produce_values, until_ready
from harness.topics import create_topic

pytestmark = pytest.mark.in_turn

VALUE_BYTES = 900_000
# More than Corelane gives large requests by default in three quarters of its memory for them, and less than Kafka's heap.
SLOW_SENDERS = 160
IDLE_MS = 1_500


def produce_frame(value: bytes) -> bytes:
    """A whole Produce for partition 0 of the topic `t`, length in front."""
    frames = []
    session = Session.__new__(Session)
    session.client_id, session.next_correlation_id, session.send_frame = "slow", 1, frames.append
    session.send("Produce", PRODUCE_VERSION, **produce_values("t", [small(value)], 0, -1, None))
    return struct.pack(">i", len(frames[0])) + frames[0]


def receive_produced(connection: Connection) -> int:
    return connection.receive("Produce", PRODUCE_VERSION, 1).topics[0].partitions[0].error


def begin(broker, frame: bytes, count: int) -> list[Connection]:
    """Connections that have each sent the beginning of a large request, a little after the other."""
    slow = [Connection(broker.address, 60) for _ in range(count)]
    for at in range(0, 24_000, 8_000):
        for connection in slow:
            connection.socket.sendall(frame[at : at + 8_000])
        time.sleep(0.11)
    return slow


def longest_wait(broker, value: bytes, requests: int = 10) -> float:
    """Of a quick producer, in seconds."""
    waits = []
    with Session(broker.address) as session:
        for _ in range(requests):
            begun = time.monotonic()
            assert session.produce("t", small(value)).error == 0
            waits.append(time.monotonic() - begun)
    return max(waits)


def finish(slow: list[Connection], frame: bytes) -> None:
    """All of them get their answers. They send at the same time: any of them may be the one that others wait for."""

    def finish_one(connection: Connection) -> int:
        with connection:
            connection.socket.sendall(frame[24_000:])
            return receive_produced(connection)

    with ThreadPoolExecutor(len(slow)) as threads:
        assert list(threads.map(finish_one, slow)) == [0] * len(slow)


def test_slow_senders_do_not_hold_up_a_quick_one(brokers, broker_kind):
    broker = brokers.create(broker_kind).start()
    create_topic(broker, "t")
    value = os.urandom(VALUE_BYTES)
    frame = produce_frame(value)
    slow = begin(broker, frame, SLOW_SENDERS)
    assert longest_wait(broker, value) < 1
    finish(slow, frame)


# The broker closes slow senders after 5 s if others wait for their memory, which is little time beside other tests.
@pytest.mark.alone
def test_slow_senders_that_use_up_the_memory_leave_some_to_a_quick_one(brokers, broker_kind):
    """Kafka reads nothing more from anybody in this case."""
    if broker_kind == "kafka":
        pytest.skip("Kafka holds up everybody once queued.max.request.bytes is used up")
    bounds = {"queued.max.request.bytes": 8 << 20, "socket.request.max.bytes": 4 << 20}
    broker = brokers.create(broker_kind, **bounds).start()
    create_topic(broker, "t")
    value = os.urandom(VALUE_BYTES)
    frame = produce_frame(value)
    slow = begin(broker, frame, 20)
    assert longest_wait(broker, value) < 1
    finish(slow, frame)


def test_the_memory_for_requests_holds_the_largest(brokers, broker_kind):
    broker = brokers.create(broker_kind, **{"queued.max.request.bytes": 1000})
    with pytest.raises(AssertionError, match="queued.max.request.bytes"):
        broker.start()


@pytest.fixture(scope="module")
def impatient(module_brokers, broker_kind):
    """A broker that closes idle connections soon."""
    broker = module_brokers.share(broker_kind, **{"connections.max.idle.ms": IDLE_MS})
    create_topic(broker, "t")
    return broker


@pytest.mark.alone
def test_idle_connections_are_closed(impatient):
    silent, half = Connection(impatient.address), Connection(impatient.address)
    half.socket.sendall(produce_frame(b"x" * 100_000)[:50_000])
    begun = time.monotonic()
    with Session(impatient.address) as busy:
        while time.monotonic() - begun < 2 * IDLE_MS / 1000:
            busy.call("Metadata", 1, topics=[])
            time.sleep(IDLE_MS / 5000)
        # Closed by now, and not at once.
        for connection in (silent, half):
            connection.expect_close()
        busy.call("Metadata", 1, topics=[])


def test_a_request_that_is_served_is_no_idleness(impatient):
    """Kafka closes the connection even then, which clients with short polls never notice."""
    with Session(impatient.address) as session:
        end = session.end_offset("t")
        begun = time.monotonic()
        wait = {"max_wait_ms": 2 * IDLE_MS, "min_bytes": 1}
        if impatient.is_reference:
            with pytest.raises(EOFError):
                session.fetch("t", end, **wait)
            return
        assert session.fetch("t", end, **wait).error == 0
        assert time.monotonic() - begun > 1.5 * IDLE_MS / 1000


def received_until_the_end(connection: Connection, at_most: int) -> int:
    """Bytes that come until the broker has closed the connection, or until as many have come as there can be."""
    received = 0
    try:
        while received < at_most and (piece := connection.socket.recv(1 << 20)):
            received += len(piece)
    except ConnectionResetError:
        pass
    return received


def test_a_client_that_takes_no_answers_is_cut_off(impatient):
    """It asks for far more than the kernel keeps for it on either side."""
    requests = 40
    with Session(impatient.address) as session:
        assert session.produce("t", small(os.urandom(VALUE_BYTES))).error == 0
        last = session.end_offset("t") - 1

    def asking() -> Session:
        session = Session(impatient.address)
        wanted = [{"name": "t", "partitions": [{"index": 0, "fetch_offset": last, "max_bytes": 1 << 20}]}]
        for _ in range(requests):
            session.send("Fetch", FETCH_VERSION, max_wait_ms=0, min_bytes=0, topics=wanted)
        return session

    deaf, hearing = asking(), asking()
    begun = time.monotonic()
    # What is taken, however slowly, keeps a connection open.
    taken = 0
    while time.monotonic() - begun < 6 * IDLE_MS / 1000:
        taken += len(hearing.socket.recv(100_000))
        time.sleep(IDLE_MS / 10_000)
    everything = requests * VALUE_BYTES
    assert received_until_the_end(deaf, everything) < everything
    assert taken + received_until_the_end(hearing, everything - taken) >= everything


def test_the_metadata_of_a_group_may_be_as_large_as_its_topic_allows(brokers, broker_kind):
    """The default is 1 MiB."""
    broker = brokers.create(broker_kind, **{"message.max.bytes": 10 << 20, "group.initial.rebalance.delay.ms": 0}).start()
    # Version 0, no topics, and what the assignor has of its own.
    subscription = struct.pack(">hii", 0, 0, 1_500_000) + bytes(1_500_000)
    with Session(broker.address) as session:
        asked = {"group_id": "large", "protocol_type": "consumer", "protocols": [{"name": "range", "metadata": subscription}]}
        until_ready(lambda: session.call("FindCoordinator", 4, keys=["large"]).coordinators[0])
        until_ready(lambda: session.call("DescribeGroups", 5, groups=["large"]).groups[0])
        joined = until_ready(lambda: session.call("JoinGroup", 3, member_id="", **asked))
        assert joined.error == 0
        mine = [{"member_id": joined.member_id, "assignment": b"all"}]
        synced = session.call(
            "SyncGroup", 3, group_id="large", generation_id=joined.generation_id, member_id=joined.member_id, assignments=mine
        )
        assert (synced.error, synced.assignment) == (0, b"all")
