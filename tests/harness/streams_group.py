"""A streams group whose members speak the bare protocol. A task is written as Kafka Streams does: "0_1"."""

from collections.abc import Iterable
from functools import partial
from types import SimpleNamespace
from typing import Any

from harness.session import Session, until_ready
from harness.waiting import until

STALE_TOPOLOGY, MISSING_SOURCE_TOPICS, INCORRECTLY_PARTITIONED_TOPICS, MISSING_INTERNAL_TOPICS = range(4)
SHUTDOWN_APPLICATION, ASSIGNMENT_DELAYED, MISSING_CLIENT_TAGS = range(4, 7)
GROUP_RESOURCE = 32

Fields = dict[str, Any]


def subtopology(
    *sources: str, reads: Iterable[str | Fields] = (), writes: Iterable[str] = (), logs: Iterable[str | Fields] = (),
    joins: bool = False,
) -> Fields:
    """`reads` and `writes` are repartition topics, and `logs` changelogs. `joins` copartitions all inputs."""
    read, logged = ([{"name": it} if isinstance(it, str) else it for it in topics] for topics in (reads, logs))
    inputs = {"source_topics": range(len(sources)), "repartition_source_topics": range(len(read))}
    return {
        "source_topics": list(sources), "repartition_source_topics": read, "repartition_sink_topics": list(writes),
        "state_changelog_topics": logged, "copartition_groups": [inputs] if joins else [],
    }


def topology(*subtopologies: Fields, epoch: int = 0) -> Fields:
    return {"epoch": epoch, "subtopologies": [{"subtopology_id": str(n)} | it for n, it in enumerate(subtopologies)]}


def task_names(lists: list[SimpleNamespace]) -> set[str]:
    return {f"{entry.subtopology_id}_{partition}" for entry in lists for partition in entry.partitions}


def task_lists(names: Iterable[str]) -> list[Fields]:
    partitions: dict[str, list[int]] = {}
    for name, partition in (name.split("_") for name in names):
        partitions.setdefault(name, []).append(int(partition))
    return [{"subtopology_id": name, "partitions": numbers} for name, numbers in partitions.items()]


class StreamsGroup:
    def __init__(self, session: Session, name: str, *subtopologies: Fields):
        """`session` is connected to the group's coordinator."""
        self.session, self.name, self.topology = session, name, topology(*subtopologies)
        until_ready(lambda: session.call("FindCoordinator", 3, key=name))

    def join(self, name: str, **fields: object) -> StreamsMember:
        member = StreamsMember(self, name, fields)
        member.beat()
        return member

    def settle(self, *members: StreamsMember) -> None:
        """Sends heartbeats until the group is stable."""
        until(f"{self.name} is stable", lambda: [it.beat() for it in members] and self.describe().state == "Stable")

    def describe(self, **fields: object) -> Any:
        return until_ready(lambda: self.session.call("StreamsGroupDescribe", 1, groups=[self.name], **fields).groups[0])

    def configure(self, **settings: object) -> Any:
        """Sets `streams.*` settings, whose names have underscores here."""
        configs = [{"name": f"streams.{name.replace('_', '.')}", "value": str(it)} for name, it in settings.items()]
        resource = {"type": GROUP_RESOURCE, "name": self.name, "configs": configs}
        return self.session.call("IncrementalAlterConfigs", 1, resources=[resource]).results[0]

    def commit(self, topic: str, index: int = 0, offset: int = 1, version: int = 9, **fields: object) -> int:
        asked = {"group_id": self.name, "topics": [{"name": topic, "partitions": [{"index": index, "offset": offset}]}]}
        call = partial(self.session.call, "OffsetCommit", version, **asked, **fields)
        answer = until_ready(lambda: call().topics[0].partitions[0])
        return int(answer.error)


class StreamsMember:
    """It takes each assignment at once, and reports it with its next heartbeat. It runs in a process of its own."""

    def __init__(self, group: StreamsGroup, name: str, joins_with: Fields):
        self.group, self.name, self.joins_with = group, name, joins_with
        self.epoch = 0
        self.active: set[str] = set()
        self.standby: set[str] = set()
        self.statuses: dict[int, str] = {}

    def send(self, version: int = 1, **fields: object) -> Any:
        """Sends a heartbeat, and takes no notice of the response."""
        asked = {
            "group_id": self.group.name, "member_id": self.name, "member_epoch": self.epoch,
            "instance_id": self.joins_with.get("instance_id"), "endpoint_information_epoch": -1,
            "active_tasks": task_lists(self.active), "standby_tasks": task_lists(self.standby), "warmup_tasks": [],
        }
        if self.epoch == 0:
            asked |= {"topology": self.group.topology, "rebalance_timeout_ms": 600_000, "process_id": self.name}
            asked |= self.joins_with
        return until_ready(lambda: self.group.session.call("StreamsGroupHeartbeat", version, **asked | fields))

    def beat(self, **fields: Any) -> Any:
        answer = self.send(**fields)
        assert answer.error == 0, answer
        self.epoch, self.statuses = answer.member_epoch, {status.code: status.detail for status in answer.status}
        assert (answer.active_tasks is None) == (answer.standby_tasks is None) == (answer.warmup_tasks is None)
        if answer.active_tasks is not None:
            self.active, self.standby = task_names(answer.active_tasks), task_names(answer.standby_tasks)
        return answer

    def leave(self) -> None:
        self.beat(member_epoch=-1)

    def commit(self, topic: str, index: int = 0, **fields: Any) -> int:
        own: Fields = {"member_id": self.name, "generation_id": self.epoch}
        return self.group.commit(topic, index, **own | fields)
