"""Describes the partitions in which a share group has unfinished records, for the message of a failed test.

| observation | likely cause |
| --- | --- |
| The start offset has passed the records. | They are lost. |
| No member has the partition. | The group coordinator has not assigned it. |
| A new session gets the records. | The member does not fetch them. |
| A new session gets an error or nothing. | The leader or the share coordinator is stuck, or a member holds locks. |
"""

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import NamedTuple

from harness.connection import Connection
from harness.share_group import ShareGroup
from harness.share_session import ShareSession, acquired, rows

FETCH_WAIT_MS = 2_000


class Place(NamedTuple):
    partition: int
    offset: int


def diagnose(
    address: str, group: str, topic: str, lost: set[Place], refusals: Mapping[tuple[str, int], Sequence[object]],
) -> str:
    """This acquires records, so the test cannot go on afterwards."""
    described = ShareGroup(address, group)
    lines = [
        f"{group} has the members {or_failure(partial(assignment, described))}",
        f"  start offsets and lags: {or_failure(described.offsets)}",
    ]
    for index in sorted({place.partition for place in lost}):
        offsets = [place.offset for place in lost if place.partition == index]
        lines += [
            f"  {topic}-{index} has {len(offsets)} unfinished records at offsets {min(offsets)} to {max(offsets)}",
            f"    failed commits: {dict(Counter(refusals.get((group, index), [])))}",
            f"    {or_failure(partial(fetch_from_leader, address, group, topic, index))}",
        ]
    return "\n".join(lines)


def or_failure(ask: Callable[[], object]) -> object:
    """A broken cluster must not hide the test's own failure."""
    try:
        return ask()
    except Exception as failure:
        return f"unknown ({failure!r})"


def assignment(group: ShareGroup) -> list[tuple[str, list[int]]]:
    return [
        (member.client_id, sorted(index for topic in member.assignment.topic_partitions for index in topic.partitions))
        for member in group.describe().members
    ]


def fetch_from_leader(address: str, group: str, topic: str, index: int) -> str:
    """The session joins no group, so it needs no assignment and changes none."""
    with Connection(address) as connection:
        metadata = connection.call("Metadata", 12, topics=[{"name": topic}])
    [partition] = [each for each in metadata.topics[0].partitions if each.index == index]
    leader = next((each for each in metadata.brokers if each.node_id == partition.leader_id), None)
    if leader is None:
        return "it has no leader"
    topic_id = metadata.topics[0].topic_id
    with ShareSession(f"{leader.host}:{leader.port}", group, f"diagnosis-{index}", topic_id, [index]) as session:
        answer = session.fetch(max_wait_ms=FETCH_WAIT_MS)
    return (
        f"broker {leader.node_id} leads in epoch {partition.leader_epoch}; a new session gets the ranges "
        f"{acquired(answer)[:5]} and the errors {[row.error for row in rows(answer) if row.error]}"
    )
