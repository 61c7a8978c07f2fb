"""Requests about topics and their partitions."""

from types import SimpleNamespace
from uuid import UUID

from controller.broker_draws import directories
from controller.draws import BROKERS, UNKNOWN_BROKER, UNKNOWN_ID, Draws, Fields, Request, by_topic
from controller.model import NO_LEADER, RECOVERED, RECOVERING

TOPICS = [*(f"topic-{number}" for number in range(12)), "dotted.name", "dotted_name"]
PARTITIONS_MAX = 6
PREFERRED, UNCLEAN = 0, 1
LOST_DIRECTORY = UUID(int=2)


class PartitionDraws(Draws):
    def create_topics(self) -> Request:
        free = [name for name in TOPICS if name not in self.model.topics]
        names = self.some(free if free and self.chance(0.85) else [*TOPICS, "no/name", "__cluster_metadata"], 2)
        topics = [self._new_topic(name) for name in names + names[: self.chance(0.05)]]
        return Request("CreateTopics", self.one(2, 4, 5, 7, 7), {"topics": topics, "validate_only": self.chance(0.05)})

    def _new_topic(self, name: str) -> Fields:
        factor = self.one(1, 2, 2, 3, 3, 3, 4)
        indexes = range(self.random.randint(1, 4))
        assignments = [{"index": index, "broker_ids": self.replicas(factor)} for index in indexes]
        configs = [{"name": "min.insync.replicas", "value": self.one("2", "2", "3")}][: self.chance(0.6)]
        configs += [{"name": "unclean.leader.election.enable", "value": "true"}][: self.chance(0.15)]
        return self.spoiled(
            {"name": name, "assignments": assignments, "configs": configs}, 0.12,
            {"num_partitions": 1},
            {"replication_factor": 1},
            {"assignments": assignments[1:] + assignments[-1:]},
            {"assignments": [*assignments, {"index": 9, "broker_ids": self.replicas(factor)}]},
            {"assignments": [*assignments, {"index": len(indexes), "broker_ids": self.replicas(factor + 1)}]},
            {"configs": [{"name": self.one("retention.ms", "unheard"), "value": self.one("soon", None)}]},
        )

    def _is_placement_certain(self) -> bool:
        """Kafka may place a partition on a broker whose shutdown began before a restart, and then finds no leader."""
        return not any(each.in_controlled_shutdown and not each.fenced for each in self.model.brokers.values())

    def try_placement(self) -> Request | None:
        """Each controller places replicas at random, so these requests only validate."""
        if not self._is_placement_certain():
            return None
        topic = {
            "name": "placed",
            "num_partitions": self.one(-1, 0, 1, 5),
            "replication_factor": self.one(-1, 0, *range(1, len(BROKERS) + 2)),
        }
        return Request("CreateTopics", 7, {"topics": [topic], "validate_only": True})

    def create_partitions(self) -> Request:
        name = self.one(*self.model.topics, "unknown")
        present = [each for each in self.model.partitions.values() if each.topic == name]
        factor = len(present[0].replicas) if present else 1
        added = [{"broker_ids": self.replicas(factor)} for _ in range(self.one(1, 2))]
        topic = self.spoiled(
            {"name": name, "count": len(present) + len(added), "assignments": added}, 0.3,
            {"count": len(present)},
            {"count": len(present) + 3},
            {"assignments": None if self._is_placement_certain() else []},
            {"assignments": [{"broker_ids": self.replicas(factor + 1)} for _ in added]},
        )
        validate_only = topic["assignments"] is None or len(present) >= PARTITIONS_MAX
        return Request("CreatePartitions", self.one(0, 3), {"topics": [topic], "validate_only": validate_only})

    def delete_topics(self) -> Request:
        name = self.one(*TOPICS)
        topic_id = self.model.topics.get(name, UNKNOWN_ID)
        named: list[Fields] = [{"name": name}, {"topic_id": topic_id}, {"name": name, "topic_id": topic_id}, {}]
        topics = self.some(named, 2) if self.chance(0.3) else [self.one(*named[:2])]
        # Only Kafka would obey an entry beside the malformed one.
        if named[2] in topics and name in self.model.topics:
            topics = [named[2]]
        return Request("DeleteTopics", self.one(1, 5, 6, 6, 6), {"topics": topics, "topic_names": [name]})

    def alter_partition(self) -> Request | None:
        def can_grow(partition: SimpleNamespace) -> bool:
            lacking = any(self.model.is_active(each) and each not in partition.isr for each in partition.replicas)
            return partition.leader != NO_LEADER and (lacking or partition.recovery_state == RECOVERING)

        if not (chosen := self.partitions(1, can_grow)):
            return None
        leader = chosen[0].leader if chosen[0].leader != NO_LEADER else self.one(*BROKERS)
        chosen += [each for each in self.partitions(3, lambda each: each.leader == leader) if each not in chosen]
        entries = [(UNKNOWN_ID if self.chance(0.02) else each.topic_id, self._new_isr(each)) for each in chosen]
        fields = self.sender(leader) | {"topics": by_topic("topic_id", entries)}
        return Request("AlterPartition", self.one(2, 3, 3), fields)

    def _new_isr(self, partition: SimpleNamespace) -> Fields:
        if partition.recovery_state == RECOVERING and self.chance(0.6):
            isr = partition.isr
        elif self.chance(0.2):
            isr = [each for each in partition.isr if each == partition.leader or self.chance(0.4)]
        else:
            joining = (each for each in partition.replicas if self.model.is_active(each) or self.chance(0.15))
            isr = list(dict.fromkeys([*partition.isr, *joining]))
        if self.chance(0.05):
            isr = self.one([], isr + isr[:1], isr[1:], [*isr, UNKNOWN_BROKER])
        members = [{"broker_id": each, "broker_epoch": self.model.epoch_of(each)} for each in isr]
        fields = {
            "index": partition.index,
            "leader_epoch": partition.leader_epoch,
            "partition_epoch": partition.partition_epoch,
            "recovery_state": RECOVERED,
            "isr": isr,
            "isr_with_epochs": members,
        }
        return self.spoiled(
            fields, 0.2,
            {"index": 99},
            {"leader_epoch": partition.leader_epoch + self.one(-1, -1, 1)},
            {"partition_epoch": partition.partition_epoch + self.one(-1, -1, 1)},
            {"recovery_state": RECOVERING},
            {"isr_with_epochs": [member | {"broker_epoch": self.one(-1, 10**9)} for member in members]},
        )

    def _named(self, partitions: list[SimpleNamespace]) -> list[tuple[str, int]]:
        named = [(each.topic, each.index) for each in partitions]
        return named + [self.one(("unknown", 0), (self.one(*TOPICS), 99))][: self.chance(0.1)]

    def elect_leaders(self) -> Request:
        kind = self.one(PREFERRED, UNCLEAN)
        chosen = self.partitions(3, lambda each: each.leader == NO_LEADER or kind == PREFERRED)
        topics = None if self.chance(0.1) else by_topic("name", self._named(chosen))
        version = self.one(1, 2) if kind == UNCLEAN else self.one(0, 1, 2)
        return Request("ElectLeaders", version, {"election_type": kind, "topics": topics})

    def reassign(self) -> Request:
        is_cancellation = self.chance(0.25)
        entries = []
        for partition in self.partitions(2, lambda each: each.adding or each.removing or not is_cancellation):
            kept = self.some(partition.replicas, 4)
            target = self.one(kept, self.replicas(self.one(1, 2, 3)), list(dict.fromkeys(kept[1:] + self.replicas(1))))
            topic, index = self._named([partition])[-1]
            entries.append((topic, {"index": index, "replicas": None if is_cancellation else target}))
        fields = {"topics": by_topic("name", entries), "allow_replication_factor_change": self.chance(0.8)}
        return Request("AlterPartitionReassignments", self.one(0, 1), fields)

    def list_reassignments(self) -> Request:
        topics = self.one(None, by_topic("name", self._named(self.partitions(8))))
        return Request("ListPartitionReassignments", 0, {"topics": topics})

    def assign_directories(self) -> Request:
        number = self.one(*BROKERS)
        chosen = self.partitions(5, lambda each: number in each.replicas)
        entries = [
            (UNKNOWN_ID if self.chance(0.04) else each.topic_id, {"index": 99 if self.chance(0.04) else each.index})
            for each in chosen
        ]
        directory = self.one(*directories(number) * 4, LOST_DIRECTORY, UNKNOWN_ID)
        assigned = [{"id": directory, "topics": by_topic("topic_id", entries)}]
        return Request("AssignReplicasToDirs", 0, self.sender(number) | {"directories": assigned})
