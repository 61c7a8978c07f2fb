"""A healthy disk does not count as hanging while duplicates keep an append queue busy without moving an offset."""

import time
from collections import deque

import pytest

from harness.batch import small
from harness.compressed import compressed
from harness.session import PRODUCE_VERSION, Session
from harness.waiting import until

SESSION_SECONDS = 2
IN_FLIGHT = 32
SETTINGS = {
    "broker.session.timeout.ms": SESSION_SECONDS * 1_000,
    "broker.heartbeat.interval.ms": 250,
}


@pytest.mark.full_only
def test_duplicates_do_not_fail_the_directory(brokers, topic):
    broker = brokers.create("corelane-1", **SETTINGS).start()
    with Session(broker.address) as producer, Session(broker.address) as watcher:
        watcher.call("Metadata", 1, topics=[{"name": topic}])
        producer_id, epoch = producer.producer_id()
        # Opening it takes much longer than sending it, so the queue never runs empty.
        values = [bytes(200)] * 40_000
        batch = compressed(small(*values, producer_id=producer_id, producer_epoch=epoch, base_sequence=0))
        until("the original is stored", lambda: producer.produce(topic, batch).error == 0)

        in_flight = deque(producer.send_produce(topic, batch) for _ in range(IN_FLIGHT))
        deadline = time.monotonic() + 3 * SESSION_SECONDS
        while in_flight:
            answer = producer.receive("Produce", PRODUCE_VERSION, in_flight.popleft()).topics[0].partitions[0]
            if time.monotonic() < deadline:
                in_flight.append(producer.send_produce(topic, batch))
            (directory,) = watcher.call("DescribeLogDirs", 4, topics=[]).results
            assert directory.error == 0, "the directory counts as failing"
            assert (answer.error, answer.base_offset) == (0, 0)
