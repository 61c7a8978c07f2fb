"""`Work` for clusters in which clients can reach a transaction coordinator that does not know of its successor.

In transaction version 2 the brokers add partitions to a transaction, and they ask the new coordinator. The producer
sends its commit to the old one, which knows of no open transaction and answers INVALID_TXN_STATE. If it is still ending
the previous transaction, it answers PRODUCER_FENCED. Kafka's coordinator has the same rules. Both errors are fatal for
the producer, so the job starts again, as under a supervisor.
"""

from pathlib import Path

from crash.work import Work
from harness.copier import Copier
from harness.voting_cluster import VotingCluster

FATAL = ("InvalidTxnStateException", "ProducerFencedException")


class SupervisedWork(Work):
    def __init__(self, cluster: VotingCluster, directory: Path, records_per_second: int):
        super().__init__(cluster, directory, records_per_second)
        self.restarts = 0
        self._job = (cluster.address, *self.topics, directory, 500, cluster.client_properties)

    def await_progress(self) -> None:
        try:
            super().await_progress()
        except AssertionError as failure:
            if "the job has ended" not in str(failure) or not any(name in str(failure) for name in FATAL):
                raise
            self.restarts += 1
            print("the copier starts again after a fatal answer to its commit", flush=True)
            self.copier = Copier(*self._job)
            super().await_progress()
