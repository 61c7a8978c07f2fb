"""The cluster as the records of the metadata log describe it. Requests are drawn from this, so that most are valid."""

from copy import deepcopy
from types import SimpleNamespace
from uuid import UUID

NO_LEADER, LEADER_UNCHANGED, RECOVERY_UNCHANGED = -1, -2, -1
RECOVERED, RECOVERING = 0, 1
FENCE, UNFENCE = 1, -1


class Model:
    def __init__(self) -> None:
        self.brokers: dict[int, SimpleNamespace] = {}
        self.topics: dict[str, UUID] = {}
        self.partitions: dict[tuple[UUID, int], SimpleNamespace] = {}
        self.features: dict[str, int] = {}
        # Those of all records so far.
        self.offsets: list[int] = []
        # That of the last record before this round.
        self.offset_at_start = 0

    def apply(self, offset: int, record: SimpleNamespace) -> None:
        self.offsets.append(offset)
        record = deepcopy(record)
        match record.kind:
            case "RegisterBroker":
                record.offset = offset
                self.brokers[record.broker_id] = record
            case "UnregisterBroker":
                del self.brokers[record.broker_id]
            case "BrokerRegistrationChange":
                self._change_broker(record)
            case "Topic":
                self.topics[record.name] = record.topic_id
            case "RemoveTopic":
                del self.topics[self.name_of(record.topic_id)]
                self.partitions = {key: each for key, each in self.partitions.items() if key[0] != record.topic_id}
            case "Partition":
                record.topic = self.name_of(record.topic_id)
                self.partitions[record.topic_id, record.index] = record
            case "PartitionChange":
                self._change_partition(record)
            case "ClearElr":
                for partition in self.partitions.values():
                    if record.name in ("", partition.topic) and (partition.elr or partition.last_known_elr):
                        partition.elr = partition.last_known_elr = []
                        partition.partition_epoch += 1
            case "FeatureLevel":
                self.features[record.name] = record.level

    def _change_broker(self, change: SimpleNamespace) -> None:
        broker = self.brokers[change.broker_id]
        if change.fenced:
            broker.fenced = change.fenced == FENCE
        broker.in_controlled_shutdown |= bool(change.in_controlled_shutdown)
        broker.log_dirs = change.log_dirs or broker.log_dirs

    def _change_partition(self, change: SimpleNamespace) -> None:
        partition = self.partitions[change.topic_id, change.index]
        partition.partition_epoch += 1
        for name in ("isr", "replicas", "removing", "adding", "elr", "last_known_elr", "directories"):
            if getattr(change, name) is not None:
                setattr(partition, name, getattr(change, name))
        if change.leader != LEADER_UNCHANGED:
            partition.leader = change.leader
            partition.leader_epoch += 1
        if change.recovery_state != RECOVERY_UNCHANGED:
            partition.recovery_state = change.recovery_state

    def name_of(self, topic_id: UUID) -> str:
        return next(name for name, each in self.topics.items() if each == topic_id)

    def is_active(self, broker_id: int) -> bool:
        broker = self.brokers.get(broker_id)
        return broker is not None and not broker.fenced and not broker.in_controlled_shutdown

    def epoch_of(self, broker_id: int) -> int:
        return int(self.brokers[broker_id].broker_epoch) if broker_id in self.brokers else -1
