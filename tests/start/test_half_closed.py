"""A client may close its sending side, and read its response much later."""

import os
import socket
import time
from pathlib import Path

from harness.batch import small
from harness.session import FETCH_VERSION, Session
from harness.topics import create_topic
from harness.waiting import until

BATCHES = 40


def mostly_sleeps(broker):
    """A thread that spins is always runnable, however little CPU a busy machine gives it."""
    asleep = 0
    # The executor's idle thread has the same name, and is listed later.
    tasks = Path(f"/proc/{broker.process.pid}/task").iterdir()
    shard = next(task for task in tasks if (task / "comm").read_text().startswith("corelane-shard"))
    for _ in range(50):
        asleep += "\nState:\tS" in (shard / "status").read_text()
        time.sleep(0.01)
    return asleep > 25


def test_the_shard_sleeps_until_the_client_reads(brokers):
    broker = brokers.create("corelane-1").start()
    create_topic(broker, "large")
    value = os.urandom(500_000)
    batch = small(value).encode()
    topics = [{"name": "large", "partitions": [{"index": 0, "fetch_offset": 0, "max_bytes": 1 << 30}]}]
    with Session(broker.address) as session:
        assert all(session.produce("large", batch).error == 0 for _ in range(BATCHES))
        number = session.send("Fetch", FETCH_VERSION, max_wait_ms=0, min_bytes=0, max_bytes=1 << 30, topics=topics)
        session.socket.recv(1, socket.MSG_PEEK)
        session.socket.shutdown(socket.SHUT_WR)
        until("the shard sleeps", lambda: mostly_sleeps(broker))
        assert session.receive("Fetch", FETCH_VERSION, number).topics[0].partitions[0].records.count(value) == BATCHES
