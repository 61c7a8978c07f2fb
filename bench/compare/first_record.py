"""Measures the time from the exec of `corelane start --dev` to the first record in a consumer group.

Each round starts a broker on a new directory in TMPDIR, and waits for its ready file. A new producer then writes one
record to a topic that does not exist yet, and a new consumer joins a group and reads it. Both are confluent-kafka's,
with their default timers. The exit status is 1 if a median is above the goal.
"""

import argparse
import statistics
import tempfile
import time
from contextlib import closing
from pathlib import Path

from confluent_kafka import Consumer, Producer

from harness.dev_broker import DevBroker

ROUNDS = 5
GOAL_MS = 300
TIMEOUT_SECONDS = 60


def measure(flags: list[str], protocol: str) -> list[float]:
    """Milliseconds from the exec until the broker is ready, the record is acknowledged, and the record is read."""
    with tempfile.TemporaryDirectory() as folder:
        start = time.perf_counter()
        with DevBroker(Path(folder), *flags) as broker:
            client = {"bootstrap.servers": broker.address}
            ready = time.perf_counter()
            producer = Producer(client)
            producer.produce("greetings", b"hello")
            assert producer.flush(TIMEOUT_SECONDS) == 0
            written = time.perf_counter()
            group = {"group.id": "readers", "group.protocol": protocol, "auto.offset.reset": "earliest"}
            with closing(Consumer(client | group)) as consumer:
                consumer.subscribe(["greetings"])
                record = consumer.poll(TIMEOUT_SECONDS)
                read = time.perf_counter()
                assert record is not None and record.value() == b"hello"
            del producer
            broker.stop()
    return [1000 * (moment - start) for moment in (ready, written, read)]


def main(argv: list[str]) -> int:
    argparse.ArgumentParser(description=__doc__).parse_args(argv)
    print(f"Milliseconds since the exec, median of {ROUNDS} rounds. The goal for the first record is {GOAL_MS}.\n")
    print("| flags | group protocol | ready | written | first record | its range |")
    print("| --- | --- | --- | --- | --- | --- |")
    slowest = 0.0
    for flags in (["--temporary"], []):
        for protocol in ("classic", "consumer"):
            ready, written, read = zip(*(measure(flags, protocol) for _ in range(ROUNDS)), strict=True)
            medians = " | ".join(f"{statistics.median(times):.0f}" for times in (ready, written, read))
            print(f"| `{' '.join(['--dev', *flags])}` | {protocol} | {medians} | {min(read):.0f} to {max(read):.0f} |")
            slowest = max(slowest, statistics.median(read))
    return int(slowest > GOAL_MS)
