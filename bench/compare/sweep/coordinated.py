"""Paths through a coordinator or the metadata: transactions, committed offsets, share groups and lookups."""

from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial

from brokers import Cluster
from cost.load import TIMEOUT_SECONDS, accepted, expect, opened
from cost.shapes import Shape
from neighbours.control import groups_of_first_node

from harness.connection import Connection
from harness.errors import CONCURRENT_TRANSACTIONS
from harness.session import NOT_READY, until_ready
from harness.share_consumers import configure_group
from harness.share_session import ACCEPT, Acquired, ShareSession, acquired, all_as, offsets, rows
from harness.transactor import END_RAISING, PRODUCE_ADDING, Transactor
from harness.waiting import until

from .path import Path, Step

PARTITIONS = {"small": 2, "large": 150}
# The records in a batch, which is also what a share consumer fetches.
QUEUED_RECORDS = {"small": 1, "large": 450}


def idle(partitions: int) -> Shape:
    return Shape(partitions, batch_records=1, readers=0)


@contextmanager
def transactions(partitions: int, cluster: Cluster, topic: str) -> Iterator[Step]:
    """One record for each partition, and a commit."""

    def step() -> None:
        request = producer.produce_request(topic, 0, range(partitions)) | {"acks": -1}
        written = client.call("Produce", PRODUCE_ADDING, **request).topics[0].partitions
        expect("Produce's errors", {each.error for each in written}, {0})
        end = partial(client.call, "EndTxn", END_RAISING, committed=True, **producer.named)
        ended = accepted(until_ready(end, NOT_READY | {CONCURRENT_TRANSACTIONS}))
        producer.producer_id, producer.epoch = ended.producer_id, ended.producer_epoch

    with opened(cluster, topic, idle(partitions)), Connection(cluster.address, TIMEOUT_SECONDS) as client:
        until("a coordinator", lambda: accepted(client.call("FindCoordinator", 3, key=topic, key_type=1)))
        producer = Transactor(cluster.address, topic)
        yield step


@contextmanager
def committed_offsets(partitions: int, is_fetched: bool, cluster: Cluster, topic: str) -> Iterator[Step]:
    def commit() -> None:
        committed = client.call("OffsetCommit", 8, group_id=group, topics=topics).topics[0].partitions
        expect("OffsetCommit's errors", {each.error for each in committed}, {0})

    def fetch() -> None:
        found = client.call("OffsetFetch", 7, group_id=group, topics=None).topics[0].partitions
        expect("committed offsets", sorted(each.offset for each in found), list(range(partitions)))

    topics = [{"name": topic, "partitions": [{"index": index, "offset": index} for index in range(partitions)]}]
    with opened(cluster, topic, idle(partitions)), Connection(cluster.address, TIMEOUT_SECONDS) as client:
        [group] = groups_of_first_node(cluster, topic, 1)
        commit()
        yield fetch if is_fetched else commit


@contextmanager
def share_group(records: int, cluster: Cluster, topic: str) -> Iterator[Step]:
    """A batch is produced and fetched. The next fetch accepts it."""

    held: list[Acquired] = []

    def step() -> None:
        load.produce()
        answer = member.fetch(*all_as(ACCEPT, held), max_wait_ms=TIMEOUT_SECONDS * 500)
        expect("errors of acknowledgements", {row.acknowledge_error for row in rows(answer)}, {0})
        held[:] = acquired(answer) or member.take()
        expect("acquired offsets", offsets(held), list(range((load.steps - 1) * records, load.steps * records)))

    with opened(cluster, topic, Shape(1, records, record_bytes=230, readers=0)) as load:
        configure_group(cluster.address, topic)
        topic_id = load.links[0].call("Metadata", 12, topics=[{"name": topic}]).topics[0].topic_id
        with ShareSession(cluster.address, topic, "member", topic_id) as member:
            load.produce()
            # Only a member's heartbeat makes Kafka initialise the group's state.
            heartbeat = partial(member.call, "ShareGroupHeartbeat", 1, group_id=topic, member_id="member")
            groups_of_first_node(cluster, topic, 1)
            until("the member joins", lambda: accepted(heartbeat(member_epoch=0, subscribed_topic_names=[topic])))
            held += member.take()
            yield step


@contextmanager
def lookups(partitions: int, cluster: Cluster, topic: str) -> Iterator[Step]:
    """Metadata and ListOffsets, as a consumer sends them when it starts."""

    def step() -> None:
        described = client.call("Metadata", 12, topics=[{"name": topic}]).topics[0].partitions
        asked = [{"name": topic, "partitions": [{"index": each.index, "timestamp": -1} for each in described]}]
        ends = client.call("ListOffsets", 7, topics=asked).topics[0].partitions
        expect("end offsets", [each.offset for each in ends], [0] * partitions)

    with opened(cluster, topic, idle(partitions)), Connection(cluster.address, TIMEOUT_SECONDS) as client:
        yield step


def paths(size: str) -> dict[str, Path]:
    partitions = PARTITIONS[size]
    return {
        "transactions": Path(partial(transactions, partitions)),
        "offset-commits": Path(partial(committed_offsets, partitions, False)),
        "offset-fetches": Path(partial(committed_offsets, partitions, True)),
        "share-groups": Path(partial(share_group, QUEUED_RECORDS[size])),
        "lookups": Path(partial(lookups, partitions)),
    }
