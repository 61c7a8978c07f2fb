"""librdkafka sends each partition's batch on its own. The floor is `corelane perf sink`, which only answers."""

import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial

import brokers
from brokers import Cluster
from cost.load import TIMEOUT_SECONDS, expect, opened
from cost.shapes import Shape
from transactions import new_producer

from harness.broker import free_port

from .path import TIME, Path, Step

PARTITIONS = {"small": 12, "large": 1000}
VALUE = bytes(310)


def stepping(address: str, topic: str, partitions: int) -> Step:
    """A step has one record for each partition, and ends with the last acknowledgement."""

    def step() -> None:
        errors: list[object] = []
        for index in range(partitions):
            producer.produce(topic, VALUE, partition=index, on_delivery=lambda error, _: errors.append(error))
        producer.flush(TIMEOUT_SECONDS)
        expect("the errors of the records", errors, [None] * partitions)

    producer = new_producer(address, {"enable.idempotence": "true"})
    producer.list_topics(topic, TIMEOUT_SECONDS)
    return step


@contextmanager
def to_the_broker(partitions: int, cluster: Cluster, topic: str) -> Iterator[Step]:
    with opened(cluster, topic, Shape(partitions, batch_records=1, readers=0)):
        yield stepping(cluster.address, topic, partitions)


@contextmanager
def to_the_sink(partitions: int, _: Cluster, topic: str) -> Iterator[Step]:
    port = free_port()
    sink = [os.environ["CORELANE_LOAD"], "perf", "sink", f"--port={port}", f"--partitions={partitions}"]
    with subprocess.Popen(["taskset", "-c", str(brokers.BROKER_CORE), *sink], stdout=subprocess.PIPE) as process:
        try:
            assert process.stdout and process.stdout.readline(), "the sink has not started"
            yield stepping(f"127.0.0.1:{port}", topic, partitions)
        finally:
            process.kill()


def paths(size: str) -> dict[str, Path]:
    partitions = PARTITIONS[size]
    return {"librdkafka": Path(partial(to_the_broker, partitions), TIME, floor=partial(to_the_sink, partitions))}
