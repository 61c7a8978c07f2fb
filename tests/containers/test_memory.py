"""Under a memory limit, producers wait and compaction takes more passes. The kernel does not kill the broker."""

import os
import time

import pytest
from confluent_kafka import Producer

from containers.usage import ONE, client_settings, start_broker
from harness.waiting import until

LIMIT = ("--memory=128m", "--memory-swap=128m")
ENGINES = {"epoll": (), "io_uring": ("--security-opt=seccomp=unconfined",)}


def is_alive(engine, broker: str) -> bool:
    state = engine.inspect(broker)["State"]
    assert state["Running"] and not state["OOMKilled"], state
    return True


@pytest.mark.parametrize("is_paused", [False, True], ids=["running", "paused"])
@pytest.mark.parametrize("io", ENGINES)
def test_a_burst_of_four_times_the_limit(engine, io, is_paused, request):
    strict = ("-e", "KAFKA_NUM_PARTITIONS=8", "-e", "KAFKA_LOG_FLUSH_INTERVAL_MESSAGES=1")
    broker = start_broker(engine, *LIMIT, *ENGINES[io], *strict, "corelane")
    assert ("io_uring cannot be used" in engine.logs(broker)) == (io == "epoll")
    producers = [Producer(client_settings(ONE)) for _ in range(80)]
    for producer in producers:
        request.addfinalizer(producer.purge)
        producer.produce("orders", b"connects")
        assert producer.flush(60) == 0
    if is_paused:
        engine.docker("pause", broker)
    value = os.urandom(900_000)
    errors = []
    for partition in range(8):
        for producer in producers:
            producer.produce("orders", value, partition=partition, on_delivery=lambda error, _: errors.append(error))
    if is_paused:
        engine.docker("unpause", broker)
    until("all is answered", lambda: is_alive(engine, broker) and not sum(it.flush(0) for it in producers), 240)
    assert errors == [None] * 640


def test_compaction_of_more_keys_than_fit(engine):
    keys = 4_000_000
    broker = start_broker(engine, *LIMIT, "--cpus=1", "-e", "KAFKA_LOG_CLEANER_BACKOFF_MS=100", "corelane")

    def tool(name: str, *arguments: str) -> str:
        assert is_alive(engine, broker)
        return engine.docker("exec", broker, name, "--bootstrap-server", ONE, "--topic", "keys", *arguments).stdout

    producer = Producer(client_settings(ONE) | {"linger.ms": 100, "enable.idempotence": True})
    # Only the last pass finds the successor of the first record.
    for offset in range(keys + 1):
        producer.produce("keys", b"v", b"%d" % (offset % keys))
        if offset % 50_000 == 0:
            assert producer.flush(60) == 0
    settings = "cleanup.policy=compact,min.cleanable.dirty.ratio=0,segment.ms=60000"
    tool("kafka-configs", "--alter", "--add-config", settings)
    # A later record closes the segment.
    producer.produce("keys", b"v", b"later", timestamp=int(time.time() + 120) * 1_000)
    assert producer.flush(60) == 0
    first = ("--partition", "0", "--offset", "earliest", "--max-messages", "1", "--property", "print.key=true")
    until("the first record is gone", lambda: tool("kafka-console-consumer", *first) == "1\tv\n", 400)


@pytest.mark.skipif(len(os.sched_getaffinity(0)) < 2, reason="needs two cores")
@pytest.mark.parametrize(("flags", "shards"), [((), 1), (("--cores=2",), 2)], ids=["default", "chosen"])
def test_the_shards_follow_the_limit(engine, flags, shards):
    broker = start_broker(engine, "--memory=100m", "corelane", "start", "--from-environment", *flags)
    assert ("the broker uses 1 of" in engine.logs(broker)) == (shards == 1)
    assert engine.docker("exec", broker, "sh", "-c", "cat /proc/1/task/*/comm").stdout.count("-shard-") == shards


def test_settings_that_do_not_fit_get_a_warning(engine):
    broker = start_broker(engine, *LIMIT, "-e", "KAFKA_LOG_CLEANER_DEDUPE_BUFFER_SIZE=134217728", "corelane")
    assert "take over half of the memory limit" in engine.logs(broker)
    checked = engine.docker("exec", broker, "corelane", "check", "--no-writes", check=False).stdout
    assert "memory limit     128 MiB" in checked and "\n/var/lib/kafka/data:\n" in checked
