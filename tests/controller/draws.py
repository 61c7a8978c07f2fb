"""The base of all drawn requests: a seeded choice among the brokers and partitions of the model."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from random import Random
from types import SimpleNamespace
from typing import Any
from uuid import UUID

from controller.model import Model

BROKERS = range(1, 11)
UNKNOWN_BROKER = 77
UNKNOWN_ID = UUID(int=1 << 100)
Fields = dict[str, Any]


@dataclass
class Request:
    api: str
    version: int
    fields: Fields


class Draws:
    def __init__(self, random: Random, model: Model):
        self.random, self.model = random, model

    def chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def one[Item](self, *items: Item) -> Item:
        return self.random.choice(items)

    def some[Item](self, items: Sequence[Item], most: int) -> list[Item]:
        """At least one, if there is any."""
        return self.random.sample(items, min(len(items), self.random.randint(1, most)))

    def spoiled(self, fields: Fields, probability: float, *mistakes: Fields) -> Fields:
        return fields | self.one(*mistakes) if self.chance(probability) else fields

    def new_id(self) -> UUID:
        return UUID(int=self.random.getrandbits(127))

    def sender(self, broker_id: int) -> Fields:
        fields = {"broker_id": broker_id, "broker_epoch": self.model.epoch_of(broker_id)}
        return self.spoiled(fields, 0.05, {"broker_epoch": -1}, {"broker_epoch": 10**9}, {"broker_id": UNKNOWN_BROKER})

    def partitions(self, most: int, preferred: Callable[[SimpleNamespace], object] = bool) -> list[SimpleNamespace]:
        known = list(self.model.partitions.values())
        fitting = list(filter(preferred, known))
        return self.some(fitting if fitting and self.chance(0.85) else known, most)

    def replicas(self, count: int) -> list[int]:
        """Registered brokers, and now and then a list that no controller takes."""
        known = sorted(self.model.brokers)
        replicas = self.random.sample(known, min(count, len(known)))
        if self.chance(0.04):
            return self.one([], replicas + replicas[:1], [*replicas[1:], UNKNOWN_BROKER])
        return replicas


def by_topic(key: str, entries: Sequence[tuple[object, object]]) -> list[Fields]:
    """Groups the entries of partitions under their topics, as requests do."""
    topics = dict.fromkeys(topic for topic, _ in entries)
    return [{key: topic, "partitions": [entry for its, entry in entries if its == topic]} for topic in topics]
