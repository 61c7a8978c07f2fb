"""The stored state of a share partition, through the requests that brokers send to its coordinator."""

import base64
import random
from dataclasses import dataclass
from types import SimpleNamespace
from uuid import UUID

from harness.connection import Connection
from harness.messages import APIS
from harness.session import NOT_READY
from harness.waiting import NotYet, until

STATE_TOPIC = "__share_group_state"
SHARE_KEY = 2
AVAILABLE, ACKNOWLEDGED, ARCHIVING, ARCHIVED = 0, 2, 3, 4
QUICK_PRUNING = {
    "share.coordinator.state.topic.prune.interval.ms": 100,
    "share.coordinator.cold.partition.snapshot.interval.ms": 100,
}

# First offset, last offset, state and delivery count.
Range = tuple[int, int, int, int]


def state_batches(*ranges: Range) -> list[dict[str, int]]:
    return [dict(zip(("first", "last", "state", "deliveries"), each, strict=True)) for each in ranges]


def random_ranges(chance: random.Random, start: int) -> list[Range]:
    firsts = [max(0, start + chance.randrange(-5, 40)) for _ in range(chance.randrange(4))]
    states = (AVAILABLE, ACKNOWLEDGED, ARCHIVING, ARCHIVED)
    return [(first, first + chance.randrange(8), chance.choice(states), chance.randint(1, 3)) for first in firsts]


@dataclass
class ShareState:
    address: str
    group: str
    topic_id: UUID
    index: int = 0

    @property
    def key(self) -> str:
        return f"{self.group}:{base64.urlsafe_b64encode(self.topic_id.bytes).decode().rstrip('=')}:{self.index}"

    def call(self, api: str, *entries: dict[str, object]) -> SimpleNamespace:
        """Names the partition once for each entry, and returns its one result."""
        topics = [{"topic_id": self.topic_id, "partitions": [{"index": self.index, **entry} for entry in entries]}]

        def answered() -> SimpleNamespace:
            with Connection(self.address) as connection:
                found = connection.call("FindCoordinator", 6, key_type=SHARE_KEY, keys=[self.key]).coordinators[0]
            if found.error:
                raise NotYet(f"{found}")
            with Connection(f"{found.host}:{found.port}") as connection:
                [topic] = connection.call(api, APIS[api].versions[-1], group_id=self.group, topics=topics).topics
            results: list[SimpleNamespace] = topic.partitions
            [result] = results
            if result.error in NOT_READY:
                raise NotYet(f"{result}")
            return result

        return until(f"the coordinator answers {api}", answered)

    def initialize(self, start: int = -1, state_epoch: int = 0) -> int:
        return int(self.call("InitializeShareGroupState", {"start": start, "state_epoch": state_epoch}).error)

    def write(self, start: int, *ranges: Range, **fields: int) -> int:
        entry = {"start": start, "batches": state_batches(*ranges), **fields}
        return int(self.call("WriteShareGroupState", entry).error)

    def delete(self) -> int:
        return int(self.call("DeleteShareGroupState", {}).error)

    def read(self, leader_epoch: int = 0) -> int | tuple[int, list[Range]]:
        """The error, or the start offset and the ranges."""
        found = self.call("ReadShareGroupState", {"leader_epoch": leader_epoch})
        return found.error or (found.start, [(it.first, it.last, it.state, it.deliveries) for it in found.batches])

    def summary(self) -> int | tuple[int, int, int, int]:
        """The error, or the state epoch, the leader epoch, the start offset and the count of finished offsets."""
        found = self.call("ReadShareGroupStateSummary", {})
        return found.error or (found.state_epoch, found.leader_epoch, found.start, found.complete)

    def start(self) -> int:
        return int(self.call("ReadShareGroupStateSummary", {}).start)
