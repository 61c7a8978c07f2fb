"""A cluster that never gives a broker up by itself, so that a test decides for how long something is slow."""

from pathlib import Path

from harness.cluster import Cluster
from harness.connection import Connection
from harness.toolbox import Toolbox

HOUR_MS = 3_600_000
PATIENT = {"replica.lag.time.max.ms": HOUR_MS, "broker.session.timeout.ms": HOUR_MS}
# The replicas of each partition of `__transaction_state`. Only the last one needs broker 3.
TRANSACTION_REPLICAS = [[4, 2], [1, 2], [4, 3]]
GROUP_REPLICAS = [1, 2, 3]


class PatientCluster(Cluster):
    """Four of our brokers. Sessions last for an hour, and so long a follower stays in sync without a fetch."""

    def __init__(self, directory: Path, toolbox: Toolbox, controller: str):
        super().__init__(directory, ["corelane"] * 4, toolbox, controller=controller, settings=PATIENT)
        self.controller.settings["broker.session.timeout.ms"] = HOUR_MS

    def start(self) -> PatientCluster:
        super().start()
        self.create_topic("__transaction_state", *TRANSACTION_REPLICAS, cleanup_policy="compact")
        self.create_topic("__consumer_offsets", GROUP_REPLICAS, cleanup_policy="compact")
        return self

    def transactional_id(self, prefix: str, replicas: list[int]) -> str:
        """An id whose coordinator has these replicas."""
        wanted = TRANSACTION_REPLICAS.index(replicas)
        names = (f"{prefix}-{number}" for number in range(100))
        return next(name for name in names if java_hash(name) % len(TRANSACTION_REPLICAS) == wanted)

    def transaction_state(self, transactional_id: str) -> str:
        replicas = TRANSACTION_REPLICAS[java_hash(transactional_id) % len(TRANSACTION_REPLICAS)]
        with Connection(self.brokers[replicas[0]].address) as connection:
            described = connection.call("DescribeTransactions", 0, transactional_ids=[transactional_id])
        return str(described.transactions[0].state)


def java_hash(text: str) -> int:
    """The absolute value of `String.hashCode`, by which Kafka maps an id to its coordinator."""
    value = 0
    for character in text:
        value = (31 * value + ord(character)) % 2**32
    return min(value, 2**32 - value) % 2**31
