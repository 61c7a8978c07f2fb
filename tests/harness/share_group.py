"""A share group and its members, over the bare protocol."""

from types import SimpleNamespace
from uuid import UUID

from harness.session import Session, until_ready
from harness.waiting import NotYet, until

JOIN, LEAVE = 0, -1
ACKNOWLEDGED = 2


class ShareGroup:
    """Sends each request to the current coordinator."""

    def __init__(self, address: str, name: str):
        self.address, self.name = address, name
        self.epochs: dict[str, int] = {}
        self.assigned: dict[str, set[tuple[UUID, int]]] = {}

    def call(self, api: str, version: int, part: str = "", **fields: object) -> SimpleNamespace:
        """The answer, or the first element of its list `part`, once the coordinator has loaded the group."""

        def ask() -> SimpleNamespace:
            with Session(self.address) as session:
                found = until_ready(lambda: session.call("FindCoordinator", 4, keys=[self.name]).coordinators[0])
            with Session(f"{found.host}:{found.port}") as session:
                answer = session.call(api, version, **fields)
            return getattr(answer, part)[0] if part else answer

        answer: SimpleNamespace = until_ready(ask)
        return answer

    def beat(self, member: str, *topics: str, **fields: object) -> SimpleNamespace:
        usual: dict[str, object] = {"member_epoch": self.epochs.get(member, JOIN)}
        usual |= {"group_id": self.name, "member_id": member, "subscribed_topic_names": list(topics) or None}
        answer = self.call("ShareGroupHeartbeat", 1, "", **usual | fields)
        if answer.error == 0:
            self.epochs[member] = answer.member_epoch
        if answer.assignment:
            listed = answer.assignment.topic_partitions
            self.assigned[member] = {(topic.topic_id, index) for topic in listed for index in topic.partitions}
        return answer

    def leave(self, member: str) -> None:
        assert self.beat(member, member_epoch=LEAVE).member_epoch == LEAVE
        del self.epochs[member], self.assigned[member]

    def settle(self, partition_counts: dict[UUID, int]) -> None:
        """Sends heartbeats until the members are in the group's epoch, and together have exactly these topics."""
        wanted = {(topic, index) for topic, count in partition_counts.items() for index in range(count)}

        def is_settled() -> bool:
            assert {self.beat(member).error for member in self.epochs} == {0}
            if set().union(*self.assigned.values()) != wanted:
                raise NotYet(self.assigned)
            return set(self.epochs.values()) == {self.describe().epoch}

        until("the members have their partitions", is_settled)

    def describe(self) -> SimpleNamespace:
        return self.call("ShareGroupDescribe", 1, "groups", groups=[self.name])

    def offsets(self, named: dict[str, list[int]] | None = None) -> dict[tuple[str, int], tuple[int, int]]:
        """The start offset and the lag of each partition."""
        topics = named and [{"name": name, "partitions": indexes} for name, indexes in named.items()]
        answer = self.call("DescribeShareGroupOffsets", 1, "groups", groups=[{"group_id": self.name, "topics": topics}])
        listed = [(topic.name, partition) for topic in answer.topics for partition in topic.partitions]
        assert {answer.error, *(partition.error for _, partition in listed)} == {0}, answer
        return {(name, it.index): (it.start_offset, it.lag) for name, it in listed}

    def reset(self, topic: str, starts: dict[int, int]) -> SimpleNamespace:
        partitions = [{"index": index, "start_offset": start} for index, start in starts.items()]
        topics = [{"name": topic, "partitions": partitions}]
        return self.call("AlterShareGroupOffsets", 0, group_id=self.name, topics=topics)

    def delete_offsets(self, *topics: str) -> SimpleNamespace:
        return self.call("DeleteShareGroupOffsets", 0, group_id=self.name, topics=[{"name": name} for name in topics])

    def delete(self) -> int:
        return int(self.call("DeleteGroups", 2, "results", groups=[self.name]).error)

    def store_acknowledgement(self, topic: UUID, offset: int) -> None:
        """Acts as the leader of partition 0 on a single node. `offset` lies beyond the start offset."""
        batch = {"first": offset, "last": offset, "state": ACKNOWLEDGED, "deliveries": 1}
        listed = self.call("DescribeShareGroupOffsets", 0, "groups", groups=[{"group_id": self.name}]).topics
        [start] = [it.start_offset for its in listed for it in its.partitions if (its.topic_id, it.index) == (topic, 0)]
        state = {"state_epoch": self.describe().epoch, "start": start, "complete": 1}
        topics = [{"topic_id": topic, "partitions": [{"index": 0, "leader_epoch": 0, "batches": [batch], **state}]}]
        with Session(self.address) as session:
            answer = session.call("WriteShareGroupState", 1, group_id=self.name, topics=topics)
        assert answer.topics[0].partitions[0].error == 0, answer
