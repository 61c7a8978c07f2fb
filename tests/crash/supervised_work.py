"""`Work` for clusters in which clients can reach a transaction coordinator that does not know of its successor.

In transaction version 2 the brokers add partitions to a transaction, and they ask the new coordinator. The producer
sends its commit to the old one, which knows of no open transaction and answers INVALID_TXN_STATE. If it is still ending
the previous transaction, it answers PRODUCER_FENCED. Kafka's coordinator has the same rules. Both errors are fatal for
the producer, so the job starts again, as under a supervisor. Each restart needs a new epoch of its coordinator.
"""

from functools import reduce
from math import inf
from pathlib import Path

from crash.work import Work
from harness.cluster import Cluster
from harness.copier import Copier

FATAL = ("InvalidTxnStateException", "ProducerFencedException")
STATE_TOPIC = "__transaction_state"


def is_excused(failure: str, epoch_before: float, epoch: int) -> bool:
    return "the job has ended" in failure and any(name in failure for name in FATAL) and epoch > epoch_before


def state_partition(transactional_id: str, partitions: int) -> int:
    """Kafka takes the absolute value of Java's hash."""
    unsigned = reduce(lambda high, low: (31 * high + low) % 2**32, transactional_id.encode(), 0)
    return min(unsigned, 2**32 - unsigned) % partitions


class SupervisedWork(Work):
    def __init__(self, cluster: Cluster, directory: Path, records_per_second: int, **configs: object):
        super().__init__(cluster, directory, records_per_second, **configs)
        self.restarts = 0
        # The coordinator's epoch when the job last made progress.
        self._epoch = inf
        self._job = (cluster.address, *self.topics, directory, 500, getattr(cluster, "client_properties", None))

    def await_progress(self) -> None:
        try:
            super().await_progress()
        except AssertionError as failure:
            if not is_excused(str(failure), self._epoch, self._coordinator_epoch()):
                raise
            self.restarts += 1
            print("the copier starts again after a fatal answer to its commit", flush=True)
            self.copier = Copier(*self._job)
            super().await_progress()
        self._epoch = self._coordinator_epoch()

    def _coordinator_epoch(self) -> int:
        index = state_partition(f"copier of {self.topics[0]}", self.cluster.partitions(STATE_TOPIC))
        return int(self.cluster.partition(STATE_TOPIC, index).leader_epoch)
