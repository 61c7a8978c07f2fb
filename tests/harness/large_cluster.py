"""Generates a large, old cluster: three nodes with default settings, each with a replica of every partition.

At `FULL_PARTITIONS` it has 50,000 segments on each node, 100,000 producers, and a million offsets of 20,000 groups.
All of them scale with the partitions. `wide_node` has 16 shards. The others have one, so that two cores can run them.
"""

import os
import re
import struct
import time
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness.batch import Batch, small
from harness.broker import free_port
from harness.connection import Connection
from harness.errors import TOPIC_ALREADY_EXISTS
from harness.formed_cluster import FormedCluster
from harness.forming import Machine, Machines
from harness.old_logs import replace_segments
from harness.patient_cluster import java_hash
from harness.sparse_logs import SparseLog, write_checkpoints
from harness.waiting import NotYet, until

FULL_PARTITIONS = 5_000
SHARDS = 16
TOPIC_PARTITIONS = 50
TOPIC_GROUPS = 200
PARTITION_PRODUCERS = 20
# Far above the ids that the controller gives to clients.
FIRST_PRODUCER_ID = 1 << 40
# The producers are older than the logs, so a search for their earlier batches goes as far back as it may.
SEQUENCE = 1_000
OFFSETS_TOPIC = "__consumer_offsets"
OFFSETS_PARTITIONS = 50
STEP_SECONDS_MAX = 600
# The default.
REMOTE_CACHE_BYTES = 128 << 20
TIERING: dict[str, object] = {
    "remote.log.storage.system.enable": "true",
    "remote.log.manager.task.interval.ms": 5_000,
    "log.retention.check.interval.ms": 5_000,
    "log.initial.task.delay.ms": 0,
}


class LargeMachine(Machine):
    def __init__(self, directory: Path, host: str, settings: dict[str, object] | None = None):
        super().__init__(directory, host, settings)
        self.admin_port = free_port()
        self.settings["corelane.admin.address"] = f"127.0.0.1:{self.admin_port}"
        self.ready_seconds_max = STEP_SECONDS_MAX
        self.before = ["setpriv", "--pdeathsig", "KILL"]

    def counter(self, file: str, name: str) -> int:
        """A number from a file of the process in /proc."""
        assert self.process is not None
        return int(re.findall(rf"{name}:\s+(\d+)", Path(f"/proc/{self.process.pid}/{file}").read_text())[0])

    def descriptors(self) -> int:
        assert self.process is not None
        return len(os.listdir(f"/proc/{self.process.pid}/fd"))


class LargeMachines(Machines):
    machine_type = LargeMachine


class LargeCluster(FormedCluster):
    def __init__(self, machines: LargeMachines, partitions: int = FULL_PARTITIONS, store: Path | None = None):
        """With a `store`, the brokers have tiered storage. The topics are not tiered yet."""
        self.is_tiered = store is not None
        # Downloads get smaller as more readers share the cache, so it scales too.
        cache_bytes = REMOTE_CACHE_BYTES * partitions // FULL_PARTITIONS
        tiering = TIERING | {"rsm.config.storage.root": store, "corelane.remote.cache.bytes": cache_bytes}
        self.node_settings: dict[str, object] = tiering if store else {}
        super().__init__(machines.form(settings=self.node_settings))
        self.machines = machines
        self.wide_node: LargeMachine = self.brokers[3]
        self.topics = [f"old-{number}" for number in range(partitions // TOPIC_PARTITIONS)]
        self.topic_partitions = [(topic, index) for topic in self.topics for index in range(TOPIC_PARTITIONS)]
        self.groups = {f"{topic}-group-{number}": topic for topic in self.topics for number in range(TOPIC_GROUPS)}
        self.old_log = SparseLog(segments=10, segment_batches=5, value_bytes=16_000)
        self.end_offset = self.old_log.end_offset + PARTITION_PRODUCERS

    def generate(self) -> LargeCluster:
        """The nodes create the topics. The records are written into their files while they are stopped."""
        with Connection(self.running()[0].address, STEP_SECONDS_MAX) as connection:
            until("groups are served", lambda: not connection.call("FindCoordinator", 3, key="group").error)
            shape = {"num_partitions": TOPIC_PARTITIONS, "replication_factor": 3}
            topics = [{"name": topic, **shape} for topic in self.topics]
            created = connection.call("CreateTopics", 7, topics=topics, timeout_ms=STEP_SECONDS_MAX * 1_000).topics
        # A broker forwards the request again if the active controller changes.
        errors = {topic.error for topic in created}
        assert errors <= {0, TOPIC_ALREADY_EXISTS}, errors
        self.await_replicas()
        with ThreadPoolExecutor() as threads:
            list(threads.map(Machine.stop, self.machines.all))
        self._write_logs()
        self.wide_node.cores = ["--shards", str(SHARDS)]
        for node in self.machines.all:
            node.spawn()
        for node in self.machines.all:
            node.wait_until_ready()
        self.await_replicas()
        return self

    def await_replicas(self) -> None:
        """Waits until every replica is open and in sync, and the preferred ones lead."""

        def are_ready(number: int) -> bool:
            assert self.brokers[number].is_alive(), self.brokers[number].output_tail()
            with Connection(self.brokers[number].address) as connection:
                topics = connection.call("Metadata", 7, topics=None).topics
                partitions = {(topic.name, each.index): each for topic in topics for each in topic.partitions}
                if short := [key for key, each in partitions.items() if len(each.isr) < len(each.replicas)]:
                    raise NotYet(f"{len(short)} ISRs are short, such as that of {short[0]}")
                if any(each.leader_id != each.replicas[0] for each in partitions.values()):
                    connection.call("ElectLeaders", 2, election_type=0, topics=None)
                    raise NotYet("other leaders than the preferred ones")
            own = {key for key, each in partitions.items() if number in each.replicas}
            return set(self.topic_partitions) <= set(partitions) and own <= set(self.sizes(number))

        until("all replicas are ready", lambda: all(map(are_ready, self.brokers)), STEP_SECONDS_MAX)

    def producer_batch(self, topic: str, index: int, producer: int) -> bytes:
        """The only batch of one of a partition's producers. These batches follow the old log."""
        partition = self.topics.index(topic) * TOPIC_PARTITIONS + index
        return small(
            b"x", base_offset=self.old_log.end_offset + producer, leader_epoch=0, base_sequence=SEQUENCE,
            producer_id=FIRST_PRODUCER_ID + partition * PARTITION_PRODUCERS + producer, producer_epoch=0,
        ).encode()

    def _write_logs(self) -> None:
        producers = range(PARTITION_PRODUCERS)
        tails = {
            f"{topic}-{index}": b"".join(self.producer_batch(topic, index, producer) for producer in producers)
            for topic, index in self.topic_partitions
        }
        commits: dict[int, list[bytes]] = defaultdict(list)
        for group, topic in self.groups.items():
            batches = commits[java_hash(group) % OFFSETS_PARTITIONS]
            batches.append(commit_batch(group, topic, base_offset=len(batches) * TOPIC_PARTITIONS))
        end_offsets = dict.fromkeys(self.topic_partitions, self.end_offset)
        end_offsets |= {(OFFSETS_TOPIC, index): len(batches) * TOPIC_PARTITIONS for index, batches in commits.items()}
        for directory in (node.directory for node in self.machines.all):
            self.old_log.install({directory / name: tail for name, tail in tails.items()})
            for index, batches in commits.items():
                replace_segments(directory / f"{OFFSETS_TOPIC}-{index}", {0: b"".join(batches)})
            write_checkpoints(directory, end_offsets)


def commit_batch(group: str, topic: str, base_offset: int) -> bytes:
    """Commits offset 1 in each partition, as OffsetCommitKey of version 1 and OffsetCommitValue of version 3."""
    key = struct.pack(">h", 1) + b"".join(struct.pack(">h", len(name)) + name.encode() for name in (group, topic))
    value = struct.pack(">hqihq", 3, 1, -1, 0, int(time.time() * 1000))
    records = [(key + struct.pack(">i", index), value) for index in range(TOPIC_PARTITIONS)]
    return Batch(records, base_offset=base_offset, leader_epoch=0).encode()
