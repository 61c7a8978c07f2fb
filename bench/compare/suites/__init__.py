"""The rows of the matrix, a file for each question. A suite is given a started life and yields its rows one by one."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass

from brokers import Life
from loads import Figures, Loads

from . import (
    cold, connections, consume, crowds, defaults, latency, partitions, produce, restart, round_trip, scrapes, strict, tls,
    transactions,
)  # fmt: skip

Rows = Iterator[tuple[str, Figures]]


@dataclass
class Suite:
    about: str
    measure: Callable[[Loads], Rows]
    # What the stand-in does with batches, or that it has no part in this.
    bare_mode: str | None
    is_warmed: bool
    # Changes the settings of a broker before it starts.
    prepare: Callable[[Life], None] | None = None
    # The contenders that take no part.
    without: tuple[str, ...] = ("mosquitto",)
    # Its set-up takes long, so it runs all rounds itself, in one life of each broker.
    has_one_life: bool = False

    def takes(self, kind: str) -> bool:
        return kind not in self.without and (kind != "bare" or self.bare_mode is not None)


SUITES = {
    "produce": Suite("producing, as fast as it goes", produce.measure, "append", True),
    "defaults": Suite("producing with default settings: batches of 16 KiB, idempotence", defaults.measure, "append", True),
    "consume": Suite("reading what lies in the page cache, and following producers", consume.measure, "memory", True),
    "latency": Suite("time from the producer to the consumer", latency.measure, "memory", True),
    "round-trip": Suite("one message at a time, to a consumer and back", round_trip.measure, "memory", False, without=()),
    "tls": Suite("through TLS", tls.measure, None, True, tls.prepare),
    "crowds": Suite("through TLS, beside crowds of connections", crowds.measure, None, True, tls.prepare, has_one_life=True),
    "scrapes": Suite("scrapes of the metrics", scrapes.measure, None, False, scrapes.prepare, ("mosquitto", "kafka"), has_one_life=True),
    "strict": Suite("records that are on the device before they are acknowledged", strict.measure, None, True),
    "transactions": Suite("producing in transactions", transactions.measure, None, True),
    "cold": Suite("new records, while somebody reads old ones that are in no memory", cold.measure, "memory", True),
    "connections": Suite("connections that do nothing", connections.measure, "discard", False),
    "partitions": Suite("thousands of partitions", partitions.measure, None, True),
    "restart": Suite("starts, and kill -9 to the next acknowledgement", restart.measure, None, False),
}
