"""The names of contenders and loads. The part of a load's name before the colon is its group.

The contenders of a group take turns in each round, so a goal compares figures of one group only.
"""

from typing import NamedTuple

KAFKA = "kafka"
BARE = "bare"
PREVIOUS = "previous"
ONE_SHARD = "corelane-1"

# Our client keeps a fetch session. librdkafka names all partitions in every fetch.
OWN = "own client"
LIBRDKAFKA = "librdkafka"
CLIENTS = (OWN, LIBRDKAFKA)

LATENCY = "latency: own client"
BULK = "throughput: librdkafka"
TLS = "tls: librdkafka"
STRICT = "strict: own client"
START = "start: no topics"
REPLICATED_BULK = "replicas: as fast as it goes"

IDLE_PARTITIONS = 3000


class Figure(NamedTuple):
    """One number of each round."""

    case: str
    kind: str
    metric: str


def shards(count: int) -> str:
    return f"corelane-{count}"


def counted(partitions: int) -> str:
    return f"{partitions} partition{'s' if partitions > 1 else ''}"


def many_shards(client: str, partitions: int) -> str:
    return f"shards: {client}, {counted(partitions)}"


def many_partitions(client: str, partitions: int) -> str:
    return f"partitions: {client}, {counted(partitions)}"


def full_speed(client: str) -> str:
    return f"full speed: {client}, 64 partitions"


def replicated(client: str, idle_partitions: int) -> str:
    return f"replicas: {client}, {idle_partitions} idle partitions"
