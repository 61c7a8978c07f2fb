"""The requests of a run, drawn one at a time from its seed and the state of the cluster."""

from collections.abc import Callable, Iterator
from random import Random

from controller.admin_draws import AdminDraws
from controller.broker_draws import BrokerDraws
from controller.differences import UNSENT
from controller.draws import Request
from controller.model import Model
from controller.partition_draws import PartitionDraws

FIRST_TOPIC_REQUESTS = 10
Draw = Callable[[], Request | Iterator[Request] | None]


class Script:
    def __init__(self, seed: int, model: Model, cluster_id: str):
        self.random, self.model = Random(seed), model
        self.brokers = brokers = BrokerDraws(self.random, model, cluster_id)
        self.partitions = partitions = PartitionDraws(self.random, model)
        self.admin = admin = AdminDraws(self.random, model)
        self.weights: dict[Draw, float] = {
            brokers.restart: 2.5,
            brokers.odd_registration: 4,
            brokers.heartbeat: 12,
            brokers.fence: 5,
            brokers.shut_down: 0.7,
            brokers.lose_directory: 1.5,
            brokers.cordon: 1.5,
            brokers.unregister: 1.5,
            brokers.producer_ids: 1,
            partitions.create_topics: 3,
            partitions.try_placement: 1.5,
            partitions.create_partitions: 4,
            partitions.delete_topics: 2,
            partitions.alter_partition: 22,
            partitions.elect_leaders: 6,
            partitions.reassign: 8,
            partitions.list_reassignments: 1,
            partitions.assign_directories: 5,
            admin.alter_configs: 14,
            admin.update_features: 8,
            admin.create_acls: 1.5,
            admin.delete_acls: 2.5,
            admin.alter_quotas: 2,
            admin.alter_passwords: 3,
        }

    def prelude(self) -> Iterator[Request]:
        """Leaves a cluster with topics, of whose brokers most are down."""
        yield from self.brokers.join()
        for _ in range(FIRST_TOPIC_REQUESTS):
            yield self.partitions.create_topics()
        yield from self.brokers.go_down()

    def round(self, draws: int) -> Iterator[Request]:
        """Kafka 4.3.1 leaves its index of eligible replicas stale when a ClearElr record empties them. The next
        registration or removal of such a broker can make it resign. So those requests come before all that may clear,
        and the next round starts from a snapshot."""
        brokers, admin = self.brokers, self.admin
        brokers.begin_round()
        self.model.offset_at_start = self.model.offsets[-1]
        yield from brokers.take_directories()
        yield from self._drawn(draws // 2, admin.alter_configs, admin.update_features)
        yield admin.switch_elr(0)
        yield from self._drawn(draws // 5, admin.update_features)
        yield admin.switch_elr(1)
        yield from self._drawn(draws * 3 // 10, brokers.restart, brokers.odd_registration, brokers.unregister)
        yield admin.switch_elr(int(admin.chance(0.7)))
        yield from brokers.go_down()

    def _drawn(self, count: int, *omitted: Draw) -> Iterator[Request]:
        weights = [0 if draw in omitted else weight for draw, weight in self.weights.items()]
        for draw in self.random.choices(list(self.weights), weights, k=count):
            drawn = draw()
            for request in [drawn] if isinstance(drawn, Request) else drawn or []:
                if not any(applies(self.model, request) for applies in UNSENT):
                    yield request
