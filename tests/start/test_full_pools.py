"""Does a full pool of descriptors or memory slow only its own users?"""

import socket
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from harness.batch import decode_all, small
from harness.machine import own_mounts
from harness.session import Session
from harness.topics import create_topic
from harness.waiting import until
from start.test_connections import produce_frame, receive_produced
from start.test_open_files import FILES_MAX, limited, open_files, write_to_each

PARTITIONS = 600
READERS = 8
MIB = 1 << 20


def read_from_the_start(broker):
    """The offsets that a consumer gets of each partition, until it has two of each."""
    offsets = {index: [] for index in range(PARTITIONS)}
    with Session(broker.address) as session:
        while behind := [index for index, read in offsets.items() if len(read) < 2]:
            wanted = [{"index": index, "fetch_offset": len(offsets[index]), "max_bytes": MIB} for index in behind]
            answer = session.call("Fetch", 12, max_wait_ms=0, min_bytes=0, topics=[{"name": "t", "partitions": wanted}])
            assert answer.topics[0].partitions[0].records, "the first partition always gets records"
            for partition in answer.topics[0].partitions:
                assert partition.error == 0
                offsets[partition.index] += [batch.base_offset for batch in decode_all(partition.records)]
    return list(offsets.values())


def test_readers_get_more_old_segments_than_the_broker_may_open(brokers):
    broker = brokers.create("corelane-2").start()
    create_topic(broker, "t", partitions=PARTITIONS, segment_ms=1000)
    with Session(broker.address, timeout_seconds=120) as session:
        for age_ms in (5_000, 0):
            write_to_each(session, PARTITIONS, base_timestamp=int(time.time() * 1000) - age_ms)
    broker.stop()
    broker.before = ["prlimit", f"--nofile={2 * PARTITIONS}"]
    broker.start()
    with ThreadPoolExecutor(READERS) as threads:
        assert list(threads.map(read_from_the_start, [broker] * READERS)) == [[[0, 1]] * PARTITIONS] * READERS
    assert "Too many open files" not in broker.output_tail(1000)


def test_leaked_connections_leave_descriptors_to_the_logs(brokers):
    broker = limited(brokers, "corelane-2")
    create_topic(broker, "t", partitions=PARTITIONS, segment_ms=1000)
    with ExitStack() as stack:
        session = stack.enter_context(Session(broker.address))
        for _ in range(FILES_MAX - PARTITIONS):
            stack.enter_context(socket.create_connection(("127.0.0.1", broker.port)))
        until("connections are refused", lambda: "descriptors are kept for logs" in broker.output_tail())
        for age_ms in (10_000, 5_000, 0):
            assert session.produce("t", small(b"x", base_timestamp=int(time.time() * 1000) - age_ms)).error == 0
    until("the connections have ended", lambda: open_files(broker) < PARTITIONS + 200)
    with Session(broker.address) as session:
        assert session.end_offset("t") == 3


def test_large_requests_beyond_the_pool_all_finish(brokers):
    sizes = {"queued.max.request.bytes": 8 * MIB, "socket.request.max.bytes": 8 * MIB, "message.max.bytes": 8 * MIB}
    broker = brokers.create("corelane-2", **sizes).start()
    create_topic(broker, "t")

    def send(mib):
        with Session(broker.address) as session:
            session.socket.sendall(produce_frame(bytes(mib * MIB)))
            return receive_produced(session)

    with ThreadPoolExecutor(12) as threads:
        assert list(threads.map(send, [2] * 11 + [7])) == [0] * 12


@pytest.mark.parametrize("settings", [{}, {"log.cleaner.dedupe.buffer.size": 100 * MIB}], ids=["default", "too large"])
def test_buffers_fit_the_control_group_unless_they_are_set(brokers, settings):
    """Files stand in for version 2 of control groups."""
    broker = brokers.create("corelane-1", **settings)
    script = f'mount -t tmpfs none /sys/fs/cgroup && echo {128 * MIB} >/sys/fs/cgroup/memory.max && exec "$@"'
    broker.before = [*own_mounts(), "sh", "-c", script, "sh"]
    assert ("over half of the memory limit" in broker.start().output_tail()) == bool(settings)
