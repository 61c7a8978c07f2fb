"""Backlogs of a known age, and the lag that the console shows for them."""

import time
from types import SimpleNamespace
from typing import Any

from console.browser import Tab
from harness.batch import Batch
from harness.session import Session, until_ready

TOPIC, GROUP, CLUSTER = 2, 3, 4
DENY, ALLOW = 2, 3


def produce(address: str, topic: str, ages_seconds: list[int], partition: int = 0) -> None:
    """Writes a batch of ten records for each age."""
    with Session(address) as session:
        for age in ages_seconds:
            batch = Batch([(None, b"value")] * 10, base_timestamp=int((time.time() - age) * 1000))
            assert session.produce(topic, batch, partition=partition).error == 0


def commit(address: str, group: str, topic: str, *offsets: int) -> int:
    """Returns the id of the group's coordinator."""
    ready: Any = until_ready
    topics = [{"name": topic, "partitions": [{"index": index, "offset": at} for index, at in enumerate(offsets)]}]

    # The coordinator may move between two attempts.
    def attempt() -> SimpleNamespace:
        with Session(address) as session:
            found = ready(lambda: session.call("FindCoordinator", 4, key_type=0, keys=[group]).coordinators[0])
        with Session(f"{found.host}:{found.port}") as session:
            answer = session.call("OffsetCommit", 8, group_id=group, topics=topics).topics[0].partitions[0]
        return SimpleNamespace(error=answer.error, coordinator=found.node_id)

    outcome = ready(attempt)
    assert outcome.error == 0
    return int(outcome.coordinator)


def allow_describe(address: str, user: str, *resources: tuple[int, str]) -> None:
    set_describe(address, user, ALLOW, *resources)


def set_describe(address: str, user: str, verdict: int, *resources: tuple[int, str]) -> None:
    right = {"resource_pattern_type": 3, "principal": f"User:{user}", "host": "*", "operation": 8}
    right["permission_type"] = verdict
    creations = [right | {"resource_type": kind, "resource_name": name} for kind, name in resources]
    with Session(address) as session:
        assert {result.error for result in session.call("CreateAcls", 3, creations=creations).results} == {0}


def chart(tab: Tab, group: str, name: str = "records") -> list[float]:
    """The known values of a chart. The last one is the present."""
    response = tab.page.request.get("/group/history", params={"group": group})
    assert response.ok, response.text()
    return [value for value in response.json()["charts"][name]["lines"][0]["values"] if value is not None]


def await_sample(tab: Tab, address: str, group: str, topic: str) -> None:
    """Waits for a background sample. It watches a new group, so that it records no other by looking."""
    commit(address, group, topic, 0)
    tab.open("/group", group=group)
    tab.sees("also while nobody looks")
