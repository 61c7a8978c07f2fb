"""Requests of brokers about themselves."""

from collections.abc import Iterator
from itertools import pairwise
from random import Random
from uuid import UUID

from controller.draws import BROKERS, UNKNOWN_BROKER, UNKNOWN_ID, Draws, Fields, Request
from controller.model import Model

FEATURES = {
    "metadata.version": (7, 30),
    "kraft.version": (0, 1),
    "eligible.leader.replicas.version": (0, 1),
    "group.version": (0, 1),
    "transaction.version": (0, 2),
    "share.version": (0, 1),
    "streams.version": (0, 1),
}
# The share of the brokers that are down between two rounds.
DOWN_SHARE = 0.6


def directories(broker_id: int) -> list[UUID]:
    return [UUID(int=(broker_id << 64) + number) for number in range(1 + broker_id % 3)]


def features(ranges: dict[str, tuple[int, int]]) -> list[Fields]:
    return [{"name": name, "min_version": least, "max_version": most} for name, (least, most) in ranges.items()]


class BrokerDraws(Draws):
    def __init__(self, random: Random, model: Model, cluster_id: str):
        super().__init__(random, model)
        self.cluster_id = cluster_id
        # These have no session, and keep silent until they have registered anew.
        self.down: set[int] = set()

    def begin_round(self) -> None:
        self.down = {number for number, broker in self.model.brokers.items() if broker.fenced}

    def join(self) -> Iterator[Request]:
        for number in BROKERS:
            yield Request("BrokerRegistration", 4, self._registration(number))
            yield self._heartbeat(number)

    def go_down(self) -> Iterator[Request]:
        for number in self.random.sample(BROKERS, int(DOWN_SHARE * len(BROKERS))):
            if number in self.model.brokers and not self.model.brokers[number].fenced:
                yield self._heartbeat(number, want_fence=True)

    def take_directories(self) -> Iterator[Request]:
        """Each broker asks for a directory of the next one. Kafka could not replay such a registration."""
        for (number, broker), (_, other) in pairwise(self.model.brokers.items()):
            fields = self._registration_of(number, broker.incarnation_id, broker.rack)
            yield Request("BrokerRegistration", 4, fields | {"log_dirs": [*broker.log_dirs, other.log_dirs[-1]]})

    def _registration(self, number: int) -> Fields:
        return self._registration_of(number, self.new_id(), self.one(None, f"rack-{number % 3}"))

    def _registration_of(self, number: int, incarnation_id: UUID, rack: str | None) -> Fields:
        return {
            "broker_id": number,
            "cluster_id": self.cluster_id,
            "incarnation_id": incarnation_id,
            "listeners": [{"name": "PLAINTEXT", "host": "localhost", "port": 9_000 + number}],
            "features": features(FEATURES),
            "rack": rack,
            "log_dirs": directories(number),
            "previous_broker_epoch": self.model.epoch_of(number),
        }

    def restart(self) -> Request | None:
        """After a clean stop, a crash, or with other disks."""
        absent = [number for number in BROKERS if number in self.down or number not in self.model.brokers]
        if not absent:
            return None
        number = self.one(*absent)
        self.down.discard(number)
        unclean = {"previous_broker_epoch": -1}
        other_disk = {"log_dirs": [self.new_id(), *directories(number)[1:]]}
        fields = self.spoiled(self._registration(number), 0.5, unclean, unclean, unclean | other_disk, other_disk)
        return Request("BrokerRegistration", self.one(2, 3, 4, 4, 4, 4), fields)

    def odd_registration(self) -> Request:
        number = self.one(*BROKERS)
        fields = self._registration(number)
        if number in self.model.brokers and self.chance(0.8):
            fields["incarnation_id"] = self.model.brokers[number].incarnation_id
        fields = self.spoiled(
            fields, 0.6,
            {"cluster_id": "another"},
            {"is_migrating": True},
            {"log_dirs": self.one([], [UUID(int=1)], directories(number) * 2, directories(number % len(BROKERS) + 1))},
            {"features": features(FEATURES | {"metadata.version": (7, 8)})},
            {"features": features(dict(self.some(list(FEATURES.items()), 5)))},
            {"features": features(FEATURES | {"unheard.version": (self.one(0, 1), 3)})},
        )
        return Request("BrokerRegistration", self.one(0, 1, 2, 3, 4, 4, 4, 4), fields)

    def _heartbeat(self, number: int, **wishes: object) -> Request:
        sender = {"broker_id": number, "broker_epoch": self.model.epoch_of(number)}
        # A process that has begun to stop never changes its mind.
        if number in self.model.brokers and self.model.brokers[number].in_controlled_shutdown:
            wishes["want_shut_down"] = True
        return Request("BrokerHeartbeat", 2, sender | {"metadata_offset": self.model.offsets[-1]} | wishes)

    def _running(self) -> list[int]:
        return [number for number in self.model.brokers if number not in self.down] or [UNKNOWN_BROKER]

    def heartbeat(self) -> Iterator[Request]:
        """A fenced broker comes back, or one that stops asks again."""
        waiting = [number for number in self._running() if not self.model.is_active(number)]
        number = self.one(*(waiting if waiting and self.chance(0.8) else self._running()))
        broker = self.model.brokers.get(number)
        request = self._heartbeat(number, **self.sender(number))
        if broker and self.chance(0.2):
            request.fields["metadata_offset"] = self.one(-1, broker.broker_epoch, broker.offset)
        request.version = self.one(0, 1, 2)
        yield request
        # The next one follows soon.
        if number in waiting and self.model.is_active(number):
            yield self._heartbeat(number)

    def fence(self) -> Request:
        return self._heartbeat(self.one(*self._running()), want_fence=True, want_shut_down=self.chance(0.2))

    def shut_down(self) -> Iterator[Request]:
        """A controlled shutdown, which ends once the others have applied it. The id is free after UnregisterBroker."""
        number = self.one(*self._running())
        yield self._heartbeat(number, want_shut_down=True)
        yield self._heartbeat(number, want_shut_down=True)
        if self.chance(0.7):
            yield from (self._heartbeat(other) for other in self._running() if self.model.is_active(other))
            yield self._heartbeat(number, want_shut_down=True)

    def lose_directory(self) -> Request:
        active = list(filter(self.model.is_active, self._running()))
        number = self.one(*(active if active and self.chance(0.95) else self._running()))
        return self._heartbeat(number, offline_log_dirs=self.some([*directories(number)[1:], UNKNOWN_ID], 2))

    def cordon(self) -> Request:
        number = self.one(*self._running())
        return self._heartbeat(number, cordoned_log_dirs=self.one([], [], self.some(directories(number), 3)))

    def unregister(self) -> Request:
        stopped = [number for number, broker in self.model.brokers.items() if broker.in_controlled_shutdown]
        candidates = [number for number in stopped or BROKERS if number not in self.down]
        return Request("UnregisterBroker", 0, {"broker_id": self.one(*candidates, *candidates, UNKNOWN_BROKER)})

    def producer_ids(self) -> Request:
        return Request("AllocateProducerIds", 0, self.sender(self.one(*BROKERS)))
