"""Zero-copy sends and the journal's registered buffers are used, and a broker without locked memory does without."""

import os
import random
import re
import resource
from contextlib import closing

import confluent_kafka
import pytest

from harness.broker import Broker, free_port
from harness.secured import Security
from harness.topics import create_topic
from harness.waiting import until

TOPIC = "strict"
PARTITIONS = 8
# The records of one partition are too few for sendfile, and enough for a zero-copy send.
ROUNDS = 10
VALUE_BYTES = 4_000
ANSWER_SECONDS_MAX = 120
TLS = Security("SSL")


def create(brokers, engine: str = "io_uring", **settings: str) -> Broker:
    if engine == "io_uring" and Broker.in_child:
        pytest.skip("io_uring is forbidden")
    broker = brokers.create("corelane-1")
    broker.settings |= {"corelane.io.engine": engine, "corelane.send.zero.copy": "true", **settings}
    broker.before = ["env", "RUST_LOG=warn,corelane_server::sys=debug"]
    return broker


def produce(broker: Broker) -> set[tuple[int, int, bytes]]:
    create_topic(broker, TOPIC, PARTITIONS, flush_messages=1)
    producer = confluent_kafka.Producer({"bootstrap.servers": broker.address, "enable.idempotence": True})
    records = set()
    for offset in range(ROUNDS):
        for partition in range(PARTITIONS):
            value = random.Random(len(records)).randbytes(VALUE_BYTES)
            producer.produce(TOPIC, value, partition=partition)
            records.add((partition, offset, value))
        assert producer.flush(ANSWER_SECONDS_MAX) == 0

    # The journal is made in the background.
    create_topic(broker, "witness", flush_messages=1)

    def is_journaled() -> bool:
        producer.produce("witness", b"in the journal")
        assert producer.flush(ANSWER_SECONDS_MAX) == 0
        return any(b"in the journal" in path.read_bytes() for path in broker.directory.glob(".corelane_journal_*"))

    until("a record is in the journal", is_journaled)
    return records


def check(records: set[tuple[int, int, bytes]], address: str, **settings: str) -> None:
    client = {"bootstrap.servers": address, "group.id": "g", "enable.auto.commit": False, "check.crcs": True}
    with closing(confluent_kafka.Consumer(client | settings)) as consumer:
        consumer.assign([confluent_kafka.TopicPartition(TOPIC, partition, 0) for partition in range(PARTITIONS)])
        messages = consumer.consume(len(records), ANSWER_SECONDS_MAX)
        assert {(message.partition(), message.offset(), message.value()) for message in messages} == records


def stop(broker: Broker) -> tuple[int, int]:
    """Returns the bytes of zero-copy sends, and those written from registered buffers."""
    broker.stop()
    [(sent, written)] = re.findall(r"shard=0 sent_bytes=(\d+) written_bytes=(\d+)", broker.log_path.read_text())
    return int(sent), int(written)


@pytest.mark.parametrize("protocol", ["PLAINTEXT", "SSL"])
def test_both_are_used(brokers, protocol):
    broker, tls_address = create(brokers, **TLS.of_broker()), f"127.0.0.1:{free_port()}"
    broker.settings["listeners"] = f"PLAINTEXT://{broker.address},SSL://{tls_address}"
    records = produce(broker.start())
    if protocol == "SSL":
        check(records, tls_address, **TLS.of_client()["librdkafka"])
    else:
        check(records, broker.address)
    sent_bytes, written_bytes = stop(broker)
    if os.geteuid() != 0 and "os error 12" in broker.log_path.read_text():
        pytest.skip("other processes of this user hold the locked memory")
    assert sent_bytes > 0
    assert written_bytes > 0


def test_sends_are_copied_by_default(brokers):
    broker = create(brokers)
    del broker.settings["corelane.send.zero.copy"]
    check(produce(broker.start()), broker.address)
    assert stop(broker)[0] == 0


def test_both_fall_back_without_locked_memory(brokers):
    broker = create(brokers)
    if os.geteuid() == 0:
        broker.before += ["setpriv", "--bounding-set=-ipc_lock", "--inh-caps=-ipc_lock"]
    broker.start()
    # A low limit from the start would depend on the other processes of this user, whose rings count too.
    soft, hard = resource.prlimit(broker.process.pid, resource.RLIMIT_MEMLOCK, (4096, 4096))
    assert hard == resource.RLIM_INFINITY or soft == hard // 2, "half is left for the rings of other nodes"
    check(produce(broker), broker.address)
    sent_bytes, written_bytes = stop(broker)
    assert written_bytes == 0
    # Older kernels do not count these sends as locked memory.
    assert broker.log_path.read_text().count("zero-copy sends are copied") == (0 if sent_bytes else 1)


def test_epoll_says_that_it_copies(brokers):
    broker = create(brokers, "epoll").start()
    check(produce(broker), broker.address)
    assert broker.log_path.read_text().count("corelane.send.zero.copy has no effect without io_uring") == 1
