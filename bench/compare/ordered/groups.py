"""A new topic with a group of the same name, and the records for it."""

import random
import struct
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import cache

import loads
import zstandard
from brokers import Cluster
from cost.shapes import ZSTD, text

from harness.batch import HEADER, Batch, with_crc
from harness.session import Session
from harness.share_consumers import configure_group
from harness.share_group import ShareGroup
from harness.share_session import ShareSession, acquired
from harness.topics import by_leader
from harness.waiting import until, until_equal

from .workers import Job, Workers, check

VALUE_BYTES = 1000
WORK_MS = 10


@cache
def batches(keys: tuple[int, ...], batch_records: int) -> list[bytes]:
    source = random.Random(0)
    values = [text(source, VALUE_BYTES) for _ in range(batch_records)]
    encoded = []
    for first in range(0, len(keys), batch_records):
        records = [(b"%08d" % key, values[index]) for index, key in enumerate(keys[first : first + batch_records])]
        plain = Batch(records, attributes=ZSTD).encode()
        after_length = plain[12 : HEADER.size] + zstandard.compress(plain[HEADER.size :])
        encoded.append(with_crc(struct.pack(">qi", 0, len(after_length)) + after_length))
    return encoded


class Group(ShareGroup):
    """Only partition 0 gets records. `address` is its leader."""

    def produce(self, encoded: Sequence[bytes]) -> None:
        with Session(self.address) as session:
            for batch in encoded:
                answer = session.produce(self.name, batch)
                assert answer.error == 0, answer

    def share(self, workers: Workers, count: int) -> None:
        workers.ask("share", self.address, self.name, count, WORK_MS)
        until_equal(lambda: sum(bool(each.assignment.topic_partitions) for each in self.describe().members), count)

    def consume(self, workers: Workers, count: int) -> None:
        def state() -> tuple[str, int]:
            described = self.call("DescribeGroups", 5, "groups", groups=[self.name])
            return described.state, len(described.members)

        workers.ask("consume", self.address, self.name, count, WORK_MS)
        until_equal(state, ("Stable", count))

    def finish(self, workers: Workers, keys: Sequence[int], first_offset: int = 0) -> list[Job]:
        """Waits until the broker has stored all outcomes, and returns the checked jobs."""
        workers.await_jobs(len(keys) - first_offset)
        until_equal(lambda: self.offsets()[self.name, 0], (len(keys), 0))
        jobs = workers.leave()
        check(jobs, keys, first_offset)
        return jobs

    def bare_session(self) -> ShareSession:
        """An open session on the empty topic. It fetches only when told to, and takes no place in the group."""
        until("the group has the topic", lambda: self.beat("bare", self.name) and self.assigned.get("bare"))
        [(topic_id, _)] = self.assigned["bare"]
        self.leave("bare")
        session = ShareSession(self.address, self.name, "bare", topic_id)
        assert not acquired(session.fetch())
        return session


@contextmanager
def new_group(cluster: Cluster, **settings: object) -> Iterator[Group]:
    """The topic has a partition for each node. The settings get the prefix `corelane.share.`."""
    with loads.topic(cluster, len(cluster.nodes)) as name:
        [leader] = (address for address, led in by_leader(cluster.address, name).items() if 0 in led)
        configure_group(leader, name, **{f"corelane.share.{key}": value for key, value in settings.items()})
        yield Group(leader, name)
