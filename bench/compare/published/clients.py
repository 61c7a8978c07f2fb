"""One run of a load, measured and checked. The clients compare what arrives with what they sent."""

import json
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from brokers import REPOSITORY

from harness.broker import Corelane
from harness.connection import Connection

from . import process
from .cases import OWN

Figures = dict[str, float]

LOAD = REPOSITORY / "tests" / ".work" / "load"
GIB = 1 << 30
BULK_RECORD_BYTES = 1024
RUN_SECONDS_MAX = 90
POLL_SECONDS = 0.05
# The CPU time is read this long before a load ends, so that it leaves out the client's departure.
MARGIN_SECONDS = 0.1
PERCENTILES = ("p50", "p95", "p99", "p999")


@dataclass
class Topic:
    name: str
    partitions: int
    # Of the broker that leads all partitions.
    address: str
    pid: int
    # The listener for librdkafka and the authority that it trusts there, if it uses TLS.
    tls: tuple[str, Path] | None = None

    def ends(self) -> list[int]:
        partitions = [{"index": index, "timestamp": -1} for index in range(self.partitions)]
        with Connection(self.address) as connection:
            answered = connection.call("ListOffsets", 7, topics=[{"name": self.name, "partitions": partitions}])
        found = sorted(answered.topics[0].partitions, key=lambda partition: partition.index)
        errors = {partition.error for partition in found} - {0}
        assert not errors, f"ListOffsets of {self.name}: errors {errors}"
        return [partition.offset for partition in found]


def own(mode: str, topic: Topic, *arguments: object) -> list[object]:
    return [Corelane.binary, "perf", mode, "-b", topic.address, "--topic", topic.name, "--json", *arguments]


def librdkafka(mode: str, topic: Topic, *arguments: object) -> list[object]:
    if not topic.tls:
        return [LOAD, mode, topic.address, topic.name, *arguments]
    address, authority = topic.tls
    return [LOAD, mode, address, topic.name, *arguments, "security.protocol=ssl", f"ssl.ca.location={authority}"]


@contextmanager
def started(command: list[object]) -> Iterator["subprocess.Popen[str]"]:
    with subprocess.Popen(list(map(str, command)), stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as client:
        try:
            yield client
        finally:
            client.kill()


def result(client: "subprocess.Popen[str]") -> Figures:
    output, errors = client.communicate(timeout=RUN_SECONDS_MAX)
    assert client.returncode == 0, f"the client ended with status {client.returncode}: {errors.strip()[-500:]}"
    told: Figures = json.loads(output.splitlines()[-1])
    return told


def run(command: list[object]) -> Figures:
    with started(command) as client:
        return result(client)


def await_first_records(topic: Topic, before: int, rate: int, client: "subprocess.Popen[str]") -> float:
    """Returns when a load at a fixed rate began. The estimate is early rather than late while the broker keeps up."""
    deadline = time.monotonic() + RUN_SECONDS_MAX
    while True:
        asked = time.monotonic()
        if (written := sum(topic.ends()) - before) > 0:
            return asked - written / rate
        if client.poll() is not None:
            result(client)
        assert asked < deadline, "the client sends nothing"
        time.sleep(POLL_SECONDS)


def paced(client: str, topic: Topic, rate: int, record_bytes: int, lead_in_seconds: float, seconds: float) -> Figures:
    """From a producer to a consumer at a fixed rate, without linger, over all partitions.

    The broker's costs are those of a window within the load, so they leave out connecting and finding offsets."""
    lead_in, records = int(rate * lead_in_seconds), int(rate * seconds)
    if client == OWN:
        first_each = 0
        counts = ("--num-records", records, "--warmup-records", lead_in, "--record-size", record_bytes)
        command = own("end-to-end", topic, *counts, "--throughput", rate, "--linger-ms", 0, "--acks", "all")
    else:
        first_each = 1
        shape = (f"load.partitions={topic.partitions}", f"load.warm_up={lead_in}")
        settings = ("linger.ms=0", "acks=all", "socket.nagle.disable=true")
        command = librdkafka("spread", topic, rate, records, record_bytes, *shape, *settings)
    ends, threads = topic.ends(), process.threads_named(topic.pid, "corelane-shard")

    def used_at(moment: float) -> tuple[float, float, int]:
        time.sleep(max(moment - time.monotonic(), 0))
        return time.monotonic(), process.serving_cpu_seconds(topic.pid), process.wake_ups(threads)

    with started(command) as running:
        begun = await_first_records(topic, sum(ends) + first_each * topic.partitions, rate, running)
        first = used_at(begun + lead_in_seconds)
        last = used_at(begun + lead_in_seconds + seconds - MARGIN_SECONDS)
        is_within_load = running.poll() is None
        told = result(running)
    window_seconds, cpu_seconds, wake_ups = (after - before for before, after in zip(first, last, strict=True))
    assert is_within_load and window_seconds > seconds / 2, "the window for the CPU time missed the load"
    written = [after - before - first_each for before, after in zip(ends, topic.ends(), strict=True)]
    assert sum(written) == lead_in + records, f"{lead_in + records} records were sent, and {sum(written)} are there"
    busy = sum(count > 0 for count in written)
    assert busy >= topic.partitions / 2, f"{client} wrote to only {busy} of {topic.partitions} partitions"
    figures = {f"{name}_ms": told[f"{name}_ms"] for name in PERCENTILES}
    figures["cpu_us"] = cpu_seconds / (window_seconds * rate) * 1e6
    return figures | ({"wake_ups": wake_ups / (window_seconds * rate)} if threads else {})


def moved(name: str, command: list[object], records: int, cpu_seconds: Callable[[], float]) -> Figures:
    before = cpu_seconds()
    told = run(command)
    used = cpu_seconds() - before
    assert told["records"] == records, f"{told['records']} records were moved instead of {records}"
    return {f"{name}_mb_s": told["bytes"] / told["seconds"] / 1e6, f"{name}_cpu_s_gib": used / (told["bytes"] / GIB)}


def produce(client: str, topic: Topic, gib: float, settings: tuple[str, ...], pids: list[int]) -> Figures:
    """As fast as it goes. The CPU time is that of all these processes."""
    records, before = int(gib * GIB / BULK_RECORD_BYTES), sum(topic.ends())
    if client == OWN:
        shape = ("--num-records", records, "--record-size", BULK_RECORD_BYTES, "--throughput", -1)
        command = own("producer", topic, *shape, "--command-property", *settings)
    else:
        sending = (*settings, "socket.nagle.disable=true")
        command = librdkafka("produce", topic, topic.partitions, records, BULK_RECORD_BYTES, *sending)
    figures = moved("produce", command, records, lambda: sum(map(process.serving_cpu_seconds, pids)))
    held = sum(topic.ends()) - before
    assert held == records, f"{records} records were acknowledged, and {held} are there"
    return figures


def produce_and_consume(client: str, topic: Topic, gib: float, settings: tuple[str, ...]) -> Figures:
    """Fills an empty topic, and then reads it from the page cache."""
    figures = produce(client, topic, gib, settings, [topic.pid])
    records = sum(topic.ends())
    if client == OWN:
        command = own("consumer", topic, "--num-records", records, "--check-values", 0)
    else:
        command = librdkafka("consume", topic, topic.partitions, records, BULK_RECORD_BYTES)
    figures |= moved("consume", command, records, lambda: process.serving_cpu_seconds(topic.pid))
    both = figures["produce_cpu_s_gib"] + figures["consume_cpu_s_gib"]
    return figures | {"cpu_s_gib": both, "memory_mb": process.peak_memory_mb(topic.pid)}


def one_at_a_time(topic: Topic, records: int) -> Figures:
    """A producer for each partition. Each sends a record when its last one is acknowledged."""
    lead_in, before = records // 10, sum(topic.ends())
    counts = ("--num-records", records + lead_in, "--warmup-records", lead_in, "--record-size", BULK_RECORD_BYTES)
    shape = ("--acks", "all", "--linger-ms", 0, "--producers", topic.partitions, "--unacknowledged", 1)
    told = run(own("producer", topic, *counts, *shape))
    held = sum(topic.ends()) - before
    assert held == records + lead_in, f"{records + lead_in} records were acknowledged, and {held} are there"
    return {"records_s": told["records"] / told["seconds"]}
