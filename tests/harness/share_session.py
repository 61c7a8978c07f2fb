"""A share consumer over the bare protocol. It joins no group, because leaders do not check membership."""

from collections.abc import Iterable
from types import SimpleNamespace
from uuid import UUID

from harness.connection import FOR_EVER_MS, Connection
from harness.waiting import until

GAP, ACCEPT, RELEASE, REJECT, RENEW = range(5)
FINAL_EPOCH = -1
GROUP_RESOURCE = 32
POLL_MS = 100
# The group settings that Kafka lacks.
OWN_SETTINGS = ("order", "order_takeover_ms", "retry_backoff_ms", "retry_backoff_max_ms", "delivery_delay_ms")

# First offset, last offset, and one type or one for each offset.
Acknowledgement = tuple[int, ...]
# First offset, last offset and delivery count.
Acquired = tuple[int, int, int]


def rows(answer: SimpleNamespace) -> list[SimpleNamespace]:
    assert answer.error == 0, answer
    return [partition for topic in answer.topics for partition in topic.partitions]


def acquired(answer: SimpleNamespace) -> list[Acquired]:
    return [(each.first, each.last, each.deliveries) for row in rows(answer) for each in row.acquired]


def offsets(ranges: Iterable[Acquired]) -> list[int]:
    return [offset for first, last, _ in ranges for offset in range(first, last + 1)]


def all_as(kind: int, ranges: Iterable[Acquired]) -> list[Acknowledgement]:
    return [(first, last, kind) for first, last, _ in ranges]


def setting_name(name: str) -> str:
    return ("corelane.share." if name in OWN_SETTINGS else "share.") + name.replace("_", ".")


def configure_group(connection: Connection, group: str, **settings: object) -> int:
    """Sets `[corelane.]share.*` settings, waits until the broker describes them, and returns the error."""
    values = {setting_name(name): str(value) for name, value in settings.items()}
    resource = {"type": GROUP_RESOURCE, "name": group}
    configs = [{"name": name, "value": value} for name, value in values.items()]
    [result] = connection.call("IncrementalAlterConfigs", 1, resources=[{**resource, "configs": configs}]).results

    def is_described() -> bool:
        asked = {"resource_type": GROUP_RESOURCE, "resource_name": group}
        [described] = connection.call("DescribeConfigs", 4, resources=[asked]).results
        return values.items() <= {(each.name, each.value) for each in described.configs}

    if not result.error:
        until("the broker has the group's settings", is_described)
    return int(result.error)


class ShareSession(Connection):
    """One member on one connection. It counts the epochs of its session."""

    def __init__(self, address: str, group: str, member: str, topic_id: UUID, partitions: Iterable[int] = (0,)):
        super().__init__(address, client_id=member)
        self.group, self.member, self.topic_id, self.partitions = group, member, topic_id, list(partitions)
        self.epoch = 0
        self.version = 2

    def topics(self, partitions: Iterable[int], *acknowledgements: Acknowledgement) -> list[dict[str, object]]:
        batches = [{"first": first, "last": last, "types": types} for first, last, *types in acknowledgements]
        return [{"topic_id": self.topic_id, "partitions": [{"index": it, "batches": batches} for it in partitions]}]

    def begin(self, api: str, *acknowledgements: Acknowledgement, **fields: object) -> None:
        topics = self.topics(self.partitions, *acknowledgements) if acknowledgements or self.epoch == 0 else []
        usual = {"group_id": self.group, "member_id": self.member, "epoch": self.epoch, "topics": topics}
        self.send(api, self.version, **usual | fields)

    def finish(self, api: str) -> SimpleNamespace:
        answer = self.receive(api, self.version, self.next_correlation_id - 1)
        self.epoch += answer.error == 0
        return answer

    def fetch(self, *acknowledgements: Acknowledgement, **fields: object) -> SimpleNamespace:
        self.begin("ShareFetch", *acknowledgements, **{"max_wait_ms": POLL_MS, "min_bytes": 1} | fields)
        return self.finish("ShareFetch")

    def take(self, **fields: object) -> list[Acquired]:
        """Fetches until there are records."""
        return until("the member gets records", lambda: acquired(self.fetch(**fields)), seconds=20)

    def poll(self, **fields: object) -> SimpleNamespace:
        """The next answer with records. No fetch times out, so a lost wake-up fails the test."""

        def with_records() -> SimpleNamespace | None:
            answer = self.fetch(max_wait_ms=FOR_EVER_MS, **fields)
            return answer if acquired(answer) else None

        return until("the member gets records", with_records, seconds=20)

    def hold(self, count: int = 1, **fields: object) -> dict[int, int]:
        """Polls until it has at least so many further records. Returns their delivery counts by offset."""
        held: dict[int, int] = {}
        while len(held) < count:
            held |= {offset: each[2] for each in acquired(self.poll(**fields)) for offset in offsets([each])}
        return held

    def work(self, count: int, **fields: object) -> list[SimpleNamespace]:
        """Polls and accepts at least so many records of one partition. Returns the answers."""
        answers = []
        while count > 0:
            answers.append(self.poll(**fields))
            assert self.acknowledge(*all_as(ACCEPT, acquired(answers[-1]))) == 0
            count -= len(offsets(acquired(answers[-1])))
        return answers

    def finished(self, count: int, **fields: object) -> list[int]:
        """The offsets of such `work`, in the order of their delivery."""
        return [offset for answer in self.work(count, **fields) for offset in offsets(acquired(answer))]

    def gets_nothing(self) -> bool:
        return not acquired(self.fetch())

    def acknowledge(self, *acknowledgements: Acknowledgement, **fields: object) -> int:
        """The error of the request, or else the first one of a partition."""
        self.begin("ShareAcknowledge", *acknowledgements, **fields)
        answer = self.finish("ShareAcknowledge")
        return int(answer.error or next((row.error for row in rows(answer) if row.error), 0))
