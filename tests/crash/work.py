"""Clients at work on a cluster while a test does something to it."""

from pathlib import Path

from crash.check import (
    Acknowledged,
    assert_copied_once,
    assert_nothing_lost,
    consume_all,
    producer_epochs,
    read_acknowledged,
)
from crash.test_kill import Load
from harness.cluster import Cluster
from harness.copier import Copier
from harness.waiting import NotYet, until


class Work:
    """Idempotent producers with acks=all, and a group whose member copies what they write in transactions."""

    # Each of brokers 1, 2 and 3 leads a partition and follows in two.
    topics = ("orders", "copies")

    def __init__(self, cluster: Cluster, directory: Path, records_per_second: int, **configs: object):
        self.cluster = cluster
        configs = {"min_insync_replicas": 2, "segment_bytes": 1 << 20, **configs}
        for topic in self.topics:
            cluster.create_topic(topic, [1, 2, 3], [2, 3, 1], [3, 1, 2], **configs)
        self.load = Load(cluster, directory, {"orders": 3}, records_per_second)
        properties = getattr(cluster, "client_properties", None)
        self.copier = Copier(cluster.address, "orders", "copies", directory, 500, properties)

    def await_progress(self) -> None:
        """Every client goes on."""
        self.load.await_progress()
        copied = self.copier.copied

        def goes_on() -> bool:
            if self.copier.copied == copied:
                raise NotYet(self.copier.told())
            return True

        until("the copy goes on", goes_on)

    def finish(self) -> list[Acknowledged]:
        """Nothing that was acknowledged is lost, order is kept, nothing is there twice, and the copy is complete."""
        self.load.stop()
        acknowledged = read_acknowledged(self.load.path)
        orders = consume_all(self.cluster.address, {"orders": 3})
        assert_nothing_lost(acknowledged, orders, producer_epochs(self.cluster, "orders"))
        self.copier.finish(sum(map(len, orders.values())))
        assert_copied_once(self.cluster, "orders", "copies")
        return acknowledged

    def end(self) -> None:
        self.load.end()
        self.copier.end()
