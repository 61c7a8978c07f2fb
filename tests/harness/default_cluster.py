"""Three combined nodes with the timers that users get. The other clusters of the harness shorten them."""

import os
from types import SimpleNamespace

from harness.broker import READY_SECONDS_MAX
from harness.connection import Connection
from harness.voting_cluster import BROKERS, CorelaneMember, VotingCluster
from harness.waiting import NotYet, until

KEPT_SETTINGS = (
    "process.roles", "listeners", "advertised.listeners", "listener.security.protocol.map", "controller.listener.names",
    "controller.quorum.voters", "controller.quorum.bootstrap.servers", "min.insync.replicas",
)


class DefaultCluster(VotingCluster):
    def _all_settings(self, number: int) -> dict[str, object]:
        return {name: value for name, value in super()._all_settings(number).items() if name in KEPT_SETTINGS}

    def _place(self, number: int, kind: str) -> None:
        super()._place(number, kind)
        if isinstance(node := self.nodes[number], CorelaneMember):
            node.cores = sorted(os.sched_getaffinity(0))

    def feature_level(self, name: str) -> int:
        with Connection(self.running()[0].address) as connection:
            answer = connection.call("ApiVersions", 3, client_software_name="raw", client_software_version="1")
        return next((int(each.last_level) for each in answer.finalized_features if each.name == name), 0)

    def create_spread_topic(self, name: str, partitions: int) -> None:
        """The nodes lead its partitions in turn. Both survivors inherit partitions of a lost node."""
        orders = ([1, 2, 3], [2, 3, 1], [3, 1, 2], [1, 3, 2], [2, 1, 3], [3, 2, 1])
        assignments = [{"index": index, "broker_ids": orders[index % len(orders)]} for index in range(partitions)]
        created = self.change("CreateTopics", 7, topics=[{"name": name, "assignments": assignments}]).topics[0]
        assert created.error == 0, created

    def all_partitions(self, topic: str | None = None) -> list[SimpleNamespace]:
        """Those of one topic, or of all."""
        with Connection(self.running()[0].address) as connection:
            topics = connection.call("Metadata", 7, topics=[{"name": topic}] if topic else None).topics
        return [partition for each in topics for partition in each.partitions]

    def await_full_isrs(self) -> None:
        def are_full() -> bool:
            if short := [each for each in self.all_partitions() if len(each.isr) < len(BROKERS)]:
                raise NotYet(f"{len(short)} partitions, such as {short[0]}")
            return True

        until("all replicas are in sync", are_full, READY_SECONDS_MAX)

    def elect_preferred_leaders(self) -> None:
        def are_elected() -> bool:
            if all(each.leader_id == each.replicas[0] for each in self.all_partitions()):
                return True
            # A controller limits the elections of one request.
            self.change("ElectLeaders", 2, election_type=0, topics=None)
            return False

        self.await_full_isrs()
        until("preferred leaders are elected", are_elected, READY_SECONDS_MAX)
