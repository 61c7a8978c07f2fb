"""The share consumers of real clients behind one interface. A test decides each poll, acknowledgement and commit."""

import sys
from collections.abc import Callable, Iterable
from itertools import count
from typing import Any, NamedTuple, Self

from harness.connection import Connection
from harness.drivers import Franz, Java, JsonLines
from harness.newest_kafka import NewestJava
from harness.waiting import NotYet, until

ACCEPT, RELEASE, REJECT, RENEW = 1, 2, 3, 4
GROUP_RESOURCE = 32
WAIT_MS = 50
COMMIT_MS_MAX = 60_000


class Librdkafka(JsonLines):
    name = "librdkafka"

    @classmethod
    def program(cls) -> list[str]:
        return [sys.executable, "-m", "clients.python.share_driver"]


SHARE_CLIENTS: dict[str, type[JsonLines]] = {kind.name: kind for kind in (Java, NewestJava, Librdkafka, Franz)}


class Delivery(NamedTuple):
    topic: str
    partition: int
    offset: int
    value: str
    attempt: int


class Outcome(NamedTuple):
    """The result of the acknowledgements for one partition."""

    topic: str
    partition: int
    error: int


class ShareConsumer:
    """A member of a share group. The process of one client can hold many."""

    _ids = count()

    def __init__(
        self, client: JsonLines, address: str, group: str, topics: list[str], mode: str = "explicit",
        records_max: int = 500, record_limit: bool = False, wait_ms: int = WAIT_MS,
    ):
        self.client, self.address, self.id, self.is_open = client, address, next(self._ids), True
        limits = {"records_max": records_max, "record_limit": record_limit, "wait_ms": wait_ms}
        self._step("open", group=group, topics=topics, mode=mode, **limits)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _step(self, step: str, **fields: object) -> list[Any]:
        asked = {"step": step, "consumer": self.id, "wait_ms": WAIT_MS, **fields}
        return self.client._ask("share", self.address, share=asked)["rows"] or []

    def poll(self) -> list[Delivery]:
        return [Delivery(*row) for row in self._step("poll")]

    def acknowledge(self, types: Iterable[int]) -> None:
        """Takes one type for each record of the last poll."""
        self._step("acknowledge", types=list(types))

    def commit_sync(self) -> list[Outcome]:
        return [Outcome(*row) for row in self._step("commit_sync", wait_ms=COMMIT_MS_MAX)]

    def commit_async(self) -> None:
        self._step("commit_async")

    def callbacks(self) -> list[Outcome]:
        """Everything that the client's callback has reported so far."""
        return [Outcome(*row) for row in self._step("callbacks")]

    def close(self) -> None:
        if self.is_open and self.client.is_alive():
            self.is_open = False
            self._step("close")

    def take(self) -> list[Delivery]:
        """The records of the first poll that has any."""
        return until("records are delivered", self.poll)

    def settle(self, types: Iterable[int]) -> None:
        """Acknowledges the last poll, and expects the broker's confirmation."""
        self.acknowledge(types)
        outcomes = self.commit_sync()
        assert {outcome.error for outcome in outcomes} == {0}, outcomes

    def work(self, deliveries: int, decide: Callable[[Delivery], int] = lambda _: ACCEPT) -> list[Delivery]:
        """Polls and settles until at least that many deliveries have come."""
        seen: list[Delivery] = []

        def has_all() -> bool:
            while len(seen) < deliveries:
                if not (polled := self.poll()):
                    raise NotYet(f"{len(seen)} deliveries, ending in {seen[-5:]}")
                self.settle(map(decide, polled))
                seen.extend(polled)
            return True

        until(f"{deliveries} deliveries", has_all)
        return seen


def configure_group(address: str, group: str, **settings: object) -> None:
    """Sets `share.auto.offset.reset=earliest` and `settings`, and returns when this broker has applied them."""
    wanted = {"share.auto.offset.reset": "earliest"}
    wanted |= {name.replace("_", "."): str(value) for name, value in settings.items()}
    resource = {"type": GROUP_RESOURCE, "name": group}
    configs = [{"name": name, "operation": 0, "value": value} for name, value in wanted.items()]
    with Connection(address) as connection:
        result = connection.call("IncrementalAlterConfigs", 1, resources=[{**resource, "configs": configs}]).results[0]
        assert result.error == 0, result

        def is_applied() -> bool:
            asked = [{"resource_type": GROUP_RESOURCE, "resource_name": group}]
            described = connection.call("DescribeConfigs", 4, resources=asked).results[0].configs
            return wanted.items() <= {each.name: each.value for each in described}.items()

        until(f"{group} has its settings", is_applied)
