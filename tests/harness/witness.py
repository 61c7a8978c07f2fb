"""Watches the nodes of a cluster all through a test, for `History`. It also changes metadata all the time."""

import json
import threading
from collections.abc import Callable, Sequence
from contextlib import suppress
from itertools import count

from harness.barrier import GROUP_RESOURCE, SET, SETTING
from harness.connection import Connection
from harness.history import History
from harness.voters import METADATA_TOPIC
from harness.voting_cluster import ANSWER_SECONDS_MAX, INTERNAL_TOPICS, VotingCluster
from harness.waiting import NotYet, until

METADATA_LOG = f"{METADATA_TOPIC}-0"
LOOK_SECONDS = 0.3
CHANGE_SECONDS = 0.5
CHANGED_VALUE = "50000"
PARTITIONS = range(3)


class Witness:
    """Each node has threads of its own, so that one which does not answer hides nothing that the others do."""

    def __init__(self, cluster: VotingCluster, topics: Sequence[str]):
        self.cluster = cluster
        self.topics = [*topics, *INTERNAL_TOPICS]
        self.history = History()
        # The groups whose setting a controller has acknowledged.
        self.changed: list[str] = []
        self._numbers = count()
        self._failures: list[Exception] = []
        self._ending = threading.Event()
        jobs = [(self._watch_broker, number, LOOK_SECONDS) for number in cluster.brokers]
        jobs += [(self._watch_voter, number, LOOK_SECONDS) for number in cluster.voters]
        jobs += [(self._change_metadata, number, CHANGE_SECONDS) for number in cluster.voters]
        self._threads = [threading.Thread(target=self._repeat, args=job, daemon=True) for job in jobs]
        for thread in self._threads:
            thread.start()

    def await_agreement(self) -> None:
        """Nothing wrong was seen, and every replica holds all that is known to be committed by now."""
        ends = dict(self.history.committed_ends)

        def agree() -> bool:
            self._raise_failure()
            for log, end in ends.items():
                for node in (self.cluster.nodes if log == METADATA_LOG else self.cluster.brokers).values():
                    if (held := self.history.read_replica(node.directory / log)) < end:
                        raise NotYet(f"node {node.node_id} has {log} up to offset {held} of {end}")
            return True

        until("all replicas hold the committed records", agree)

    def finish(self) -> None:
        """Checks all logs from their start, and that every broker knows of every acknowledged change."""
        self.end()
        self.history.rewind()
        self.await_agreement()
        assert {METADATA_LOG, f"{self.topics[0]}-0"} <= set(self.history.committed_ends), "no commit was seen"
        self.assert_changes_kept()

    def assert_changes_kept(self) -> None:
        assert self.changed, "no change of metadata was acknowledged"
        self.cluster.settle()
        asked = [
            {"resource_type": GROUP_RESOURCE, "resource_name": group, "configuration_keys": [SETTING]}
            for group in self.changed
        ]
        for number, broker in self.cluster.brokers.items():
            with Connection(broker.address) as connection:
                results = connection.call("DescribeConfigs", 4, resources=asked).results
            kept = sum([config.value for config in result.configs] == [CHANGED_VALUE] for result in results)
            assert kept == len(asked), f"lost changes: broker {number} has {kept} of {len(asked)}"

    def end(self) -> None:
        self._ending.set()
        for thread in self._threads:
            thread.join()

    def _raise_failure(self) -> None:
        if self._failures:
            raise AssertionError(f"the witness has seen: {self._failures[0]!r}") from self._failures[0]

    def _repeat(self, job: Callable[[int], None], number: int, seconds: float) -> None:
        try:
            while not self._ending.wait(seconds):
                # The node may be down, or stand still.
                with suppress(OSError, EOFError):
                    job(number)
        except Exception as failure:
            self._failures.append(failure)

    def _watch_voter(self, number: int) -> None:
        node = self.cluster.nodes[number]
        folder = node.directory / METADATA_LOG
        state = json.loads((folder / "quorum-state").read_text())
        self.history.note_leader(METADATA_LOG, state["leaderEpoch"], state["leaderId"])
        if quorum := node.led_quorum():
            self.history.note_leader(METADATA_LOG, quorum.leader_epoch, number)
        self.history.read_replica(folder, quorum.high_watermark if quorum else 0)

    def _watch_broker(self, number: int) -> None:
        node = self.cluster.nodes[number]
        named = [{"name": name} for name in self.topics]
        latest = [{"index": index, "timestamp": -1} for index in PARTITIONS]
        with Connection(node.address, ANSWER_SECONDS_MAX) as connection:
            described = connection.call("DescribeTopicPartitions", 0, topics=named)
            listed = connection.call("ListOffsets", 7, topics=[{**topic, "partitions": latest} for topic in named])
        for topic in described.topics:
            for partition in topic.partitions:
                self.history.note_leader(f"{topic.name}-{partition.index}", partition.leader_epoch, partition.leader_id)
        for topic in listed.topics:
            for partition in topic.partitions:
                high_watermark = partition.offset if partition.error == 0 else 0
                self.history.read_replica(node.directory / f"{topic.name}-{partition.index}", high_watermark)

    def _change_metadata(self, number: int) -> None:
        """Every voter is asked, since a leader that was cut off must not acknowledge anything."""
        group = f"witness-{next(self._numbers)}"
        change = {"name": SETTING, "operation": SET, "value": CHANGED_VALUE}
        resource = {"type": GROUP_RESOURCE, "name": group, "configs": [change]}
        with Connection(self.cluster.nodes[number].controller_address, ANSWER_SECONDS_MAX) as connection:
            if connection.call("IncrementalAlterConfigs", 1, resources=[resource]).results[0].error == 0:
                self.changed.append(group)
