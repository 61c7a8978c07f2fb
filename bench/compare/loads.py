"""Runs a workload with `corelane perf run`, Kafka's Java client or librdkafka.

The other clients are the programs in `drivers`. Each reads a job as a line of `name=value` with tabs between them, and
answers with the Unix time at which record 0 was due and the count of duplicates. The file `output` then has a table of
32-bit latencies in microseconds: a row for the acknowledgements and one for each group, with a column for each record.
A missing record has -1.

Java's driver has two more options. With `gate`, it says "ready" when its clients are, and begins after another line.
With `transaction_records`, each transaction has that many records, for as many partitions, and a group's offset.
"""

import json
import math
import os
import secrets
import struct
import subprocess
from array import array
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import machine
from brokers import KAFKA_JARS, STEADY_COMPILERS, Cluster

from harness.batch import HEADER, small
from harness.connection import Connection
from harness.paths import KAFKA
from harness.session import Session
from harness.topics import opened
from harness.waiting import until

Json = dict[str, Any]
BINARY = os.environ.get("CORELANE_LOAD", "corelane")
PERCENTILES = {"p50_ms": 50, "p95_ms": 95, "p99_ms": 99, "p999_ms": 99.9, "p9999_ms": 99.99, "max_ms": 100}
KEPT_UP_SHARE = 0.98
CONTROL_BATCH = 0x20
LATE_US = 1_000_000
# Java's defaults, where those of librdkafka differ.
LIBRDKAFKA_DEFAULTS = {
    "producer.partitioner": "murmur2_random", "consumer.check.crcs": "true",
    "producer.socket.nagle.disable": "true", "consumer.socket.nagle.disable": "true",
}
LIBRDKAFKA_NAMES = {"fetch.max.wait.ms": "fetch.wait.max.ms", "max.request.size": "message.max.bytes"}


def perf(*arguments: object, may_fail: bool = False) -> Json:
    """The result of `corelane perf`. With `may_fail`, a failed run's result counts too, and has an "error"."""
    command = [BINARY, "perf", *map(str, arguments), "--json"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.stdout and (may_fail or done.returncode == 0), f"{' '.join(command)}: {done.stderr.strip()[-1000:]}"
    result: Json = json.loads(done.stdout.splitlines()[-1])
    return result | ({"error": done.stderr.strip()[-500:]} if done.returncode else {})


def java_tls(cluster: Cluster) -> Json:
    return {"security.protocol": "SSL", "ssl.truststore.type": "PEM", "ssl.truststore.location": cluster.authority}


def own(cluster: Cluster, arguments: Sequence[object], tls: bool = False, may_fail: bool = False) -> Json:
    target = ["-b", cluster.address]
    if tls:
        file = cluster.directory / "client.properties"
        file.write_text("".join(f"{name}={value}\n" for name, value in java_tls(cluster).items()))
        target = ["-b", cluster.tls_address, "--command-config", file]
    return perf("run", *arguments, *target, "--threads", 1, may_fail=may_fail)


def create_topic(cluster: Cluster, partitions: int, settings: Json | None = None) -> str:
    """A new topic with a replica on each node."""
    name = f"compare-{secrets.token_hex(4)}"
    configs = [{"name": key, "value": value} for key, value in (settings or {}).items()]
    wanted = {"name": name, "num_partitions": partitions, "replication_factor": len(cluster.nodes), "configs": configs}

    def call(api: str, version: int, **values: object) -> Any:
        with Connection(cluster.address, timeout_seconds=120) as connection:
            return connection.call(api, version, **values).topics[0]

    def is_open() -> bool:
        listed = call("Metadata", 12, topics=[{"name": name}], allow_auto_topic_creation=False).partitions
        return sum(each.leader_id >= 0 for each in listed) == partitions and opened(cluster.nodes[0], name)

    created = call("CreateTopics", 7, topics=[wanted], timeout_ms=60_000)
    assert created.error == 0, created
    until("the topic has its leaders", is_open)
    return name


@contextmanager
def topic(cluster: Cluster, partitions: int, settings: Json | None = None) -> Iterator[str]:
    """A new topic, which is deleted after the block."""
    name = create_topic(cluster, partitions, settings)
    yield name
    with Connection(cluster.address, timeout_seconds=120) as connection:
        deleted = connection.call("DeleteTopics", 6, topics=[{"name": name}], timeout_ms=60_000).topics[0]
    assert deleted.error == 0, deleted


def stored_batches(directory: Path, name: str, ends: dict[Path, int] | None = None) -> Iterator[tuple[float, int]]:
    """The Unix time and the records of each batch in a topic's segments. A call with the same `ends` continues."""
    ends = {} if ends is None else ends
    for path in directory.glob(f"{name}-*/*.log"):
        with path.open("rb") as file:
            file.seek(ends.get(path, 0))
            # A strict topic's segment may end in zeros.
            while any(header := file.read(HEADER.size)):
                _, length, _, _, _, attributes, _, first_ms, *_, records = HEADER.unpack(header)
                if not attributes & CONTROL_BATCH:
                    yield first_ms / 1000, records
                ends[path] = file.seek(struct.calcsize(">qi") + length - HEADER.size, os.SEEK_CUR)


def percentiles(latencies_us: Sequence[int]) -> dict[str, float]:
    """By nearest rank."""
    ordered = sorted(latencies_us)
    return {name: ordered[math.ceil(round(len(ordered) * p / 100, 6)) - 1] / 1000 for name, p in PERCENTILES.items()}


def summary(table: Sequence[int], records: int, skipped: int, rate: float) -> Json:
    """The figures of a driver's table, without the first `skipped` records."""
    assert min(table) >= 0, f"{table.count(-1)} acknowledgements or deliveries are missing"
    publish, *groups = (table[start + skipped : start + records] for start in range(0, len(table), records))
    in_time = sum(skipped <= number + table[number] / 1e6 * rate < records for number in range(records))
    return {
        "publish": percentiles(publish),
        "end_to_end": percentiles([latency for group in groups for latency in group]) if groups else None,
        "published_rate": rate * in_time / len(publish),
        "kept_up": in_time >= KEPT_UP_SHARE * len(publish) and all(row[-1] < LATE_US for row in (publish, *groups)),
    }


class Driver:
    """One process serves all rounds of its rows, so that Java stays warm."""

    def __init__(self, client: str):
        self.is_java = client == "java"
        self.is_warmed = not self.is_java
        if self.is_java:
            command = [
                "java", "-Xms2G", "-Xmx2G", "-XX:+UseSerialGC", "-XX:+AlwaysPreTouch", STEADY_COMPILERS,
                "-XX:-UsePerfData", f"-Dlog4j2.configurationFile={KAFKA}/log4j2.properties", "-Dkafka.log.level=ERROR",
                "-cp", KAFKA_JARS, machine.HERE / "drivers" / "Workload.java",
            ]
        else:
            command = [machine.compiled("drivers/workload", "-lrdkafka")]
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.version = self.answer()

    def close(self) -> None:
        with self.process:
            self.process.kill()

    def run(self, cluster: Cluster, workload: Json, tls: bool) -> Json:
        """Returns a trial in the form of `corelane perf run --json`."""
        assert workload["topics"] == 1 and not workload["backlog_bytes"], "drivers take one topic and no backlog"
        assert workload["record_bytes"] >= 4 and workload["rate"], "drivers need a rate and records of 4 bytes or more"
        rate = workload["rate"]
        skipped = round(rate * workload["warm_up_seconds"])
        records = skipped + round(rate * workload["duration_seconds"])
        output = cluster.directory / "latencies"
        shape = ("producers", "groups", "consumers", "keys", "record_bytes", "rate")
        with topic(cluster, workload["partitions"], workload["topic_config"]) as name:
            job = {key: workload[key] for key in shape} | {"topic": name, "records": records, "output": output}
            job |= self._settings(cluster, workload, tls)
            self.send(job)
            start, duplicated = map(float, self.answer().split())
            batches = list(stored_batches(cluster.nodes[0].directory, name))
        trial = summary(array("i", output.read_bytes()), records, skipped, rate)
        stored = sum(count for _, count in batches)
        assert stored == records, f"{records} records were sent, and {stored} are stored"
        start += skipped / rate
        counts = [count for time, count in batches if time >= start]
        return trial | {
            "rate": rate, "started_unix_ms": start * 1000, "seconds": workload["duration_seconds"], "lost": 0,
            "duplicated": duplicated, "batch_records": sum(counts) / len(counts), "client": self.version,
        }

    def send(self, job: Json) -> None:
        print(*(f"{key}={value}" for key, value in job.items()), sep="\t", file=self.process.stdin, flush=True)

    def answer(self) -> str:
        assert self.process.stdout
        line: str = self.process.stdout.readline()
        assert line, f"the client ended with status {self.process.wait()}"
        return line.strip()

    def _settings(self, cluster: Cluster, workload: Json, tls: bool) -> Json:
        shared = {"bootstrap.servers": cluster.tls_address if tls else cluster.address}
        if tls and self.is_java:
            shared |= java_tls(cluster)
        elif tls:
            shared |= {"security.protocol": "SSL", "ssl.ca.location": cluster.authority}
        settings: Json = {} if self.is_java else dict(LIBRDKAFKA_DEFAULTS)
        for role in ("producer", "consumer"):
            for name, value in (shared | workload[f"{role}_config"]).items():
                settings[f"{role}.{name if self.is_java else LIBRDKAFKA_NAMES.get(name, name)}"] = value
        if not self.is_java:
            settings["producer.queue.buffering.max.kbytes"] = int(settings.pop("producer.buffer.memory")) // 1024
        return settings | {"consumer.auto.offset.reset": "earliest"}


def acknowledges(address: str, topic: str) -> bool:
    with suppress(OSError, EOFError), Session(address) as session:
        return bool(session.produce(topic, small(b"x")).error == 0)
    return False
