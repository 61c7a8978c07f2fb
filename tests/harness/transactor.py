"""A transactional producer by hand, which takes each step when a test says so."""

from collections.abc import Iterable
from types import SimpleNamespace

from harness.batch import TRANSACTIONAL, Batch
from harness.connection import Connection
from harness.errors import CONCURRENT_TRANSACTIONS
from harness.session import NOT_READY, until_ready

# The last versions of a producer that adds its partitions itself, and keeps its epoch from one transaction to the next.
PRODUCE_ADDED, END_KEEPING = 11, 4
# The first versions of one that leaves this to the leaders, and gets a new epoch at each end (KIP-890).
PRODUCE_ADDING, END_RAISING = 12, 5


class Transactor:
    """`coordinator` is the address of the broker that coordinates the id."""

    def __init__(self, coordinator: str, transactional_id: str):
        self.coordinator, self.id = coordinator, transactional_id
        made = self._ask("InitProducerId", 5, transactional_id=transactional_id, transaction_timeout_ms=900_000)
        self.producer_id, self.epoch = made.producer_id, made.producer_epoch

    @property
    def named(self) -> dict[str, object]:
        return {"transactional_id": self.id, "producer_id": self.producer_id, "producer_epoch": self.epoch}

    def add(self, topic: str) -> None:
        topics = [{"name": topic, "partitions": [0]}]
        with Connection(self.coordinator) as connection:

            def ask() -> object:
                return connection.call("AddPartitionsToTxn", 3, topics=topics, **self.named).topics[0].partitions[0]

            assert until_ready(ask, NOT_READY | {CONCURRENT_TRANSACTIONS}).error == 0

    def add_group(self, group: str) -> None:
        self._ask("AddOffsetsToTxn", 3, group_id=group, **self.named)

    def produce_request(self, topic: str, sequence: int = 0, partitions: Iterable[int] = (0,)) -> dict[str, object]:
        """The fields of a Produce with one record for each partition. It waits for the leader only."""
        producer = {"producer_id": self.producer_id, "producer_epoch": self.epoch, "base_sequence": sequence}
        records = Batch([(None, self.id.encode())], attributes=TRANSACTIONAL, **producer).encode()
        written = [{"index": index, "records": records} for index in partitions]
        return {"transactional_id": self.id, "acks": 1, "topics": [{"name": topic, "partitions": written}]}

    def write(self, leader: str, version: int, topic: str, partitions: Iterable[int] = (0,)) -> set[int]:
        """The errors of the first batches of an epoch."""
        with Connection(leader) as connection:
            answer = connection.call("Produce", version, **self.produce_request(topic, 0, partitions))
        return {partition.error for partition in answer.topics[0].partitions}

    def end(self, version: int, committed: bool) -> None:
        ended = self._ask("EndTxn", version, committed=committed, **self.named)
        if version >= END_RAISING:
            self.producer_id, self.epoch = ended.producer_id, ended.producer_epoch

    def _ask(self, name: str, version: int, **fields: object) -> SimpleNamespace:
        with Connection(self.coordinator) as connection:
            busy = NOT_READY | {CONCURRENT_TRANSACTIONS}
            answer: SimpleNamespace = until_ready(lambda: connection.call(name, version, **fields), busy)
        assert answer.error == 0, answer
        return answer
