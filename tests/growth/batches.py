"""Small batches for many partitions, as keys cause them, and the calls that a broker makes for each."""

import random
import time
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from growth.counter import Counter
from harness.batch import small
from harness.broker import Broker
from harness.connection import FOR_EVER_MS
from harness.session import ANSWER_SECONDS_MAX, FETCH_VERSION, PRODUCE_VERSION, Session

BATCH_BYTES = 1024
# The batch's header and the framing of its one record.
OVERHEAD_BYTES = 73
STEPS_MIN, STEPS_MAX = 10, 400
# A log gets an index entry after so many batches.
INDEX_BATCHES = 5
# The clock slows down a little later, so that it does not go back.
SLOW_CLOCK_LEAD_NS = 100_000_000


class Calls(NamedTuple):
    # The kernel counts those on files and eventfds, and sendfile as both. It omits send, recv and io_uring.
    writes: float
    reads: float
    allocations: float
    clock_readings: float

    def minus(self, other: Calls, divisor: int = 1) -> Calls:
        return Calls(*((mine - its) / divisor for mine, its in zip(self, other, strict=True)))

    def is_within(self, limits: Calls) -> bool:
        return max(self.minus(limits)) <= 0


class Meter(Counter):
    """Counts the calls of a broker, which must not have started yet."""

    def __init__(self, broker: Broker, directory: Path):
        directory.mkdir(exist_ok=True)
        super().__init__(directory)
        self.broker = broker
        broker.before += ["env", *(f"{name}={value}" for name, value in self.environment.items())]

    def settle(self) -> None:
        assert self.broker.process is not None
        self.pid = self.broker.process.pid
        self.wait_until_idle()

    @contextmanager
    def few_turns(self) -> Iterator[None]:
        """Each turn of a shard reads the clock several times. Their number depends on the machine and the build."""
        self.counts.slow_since_ns = time.monotonic_ns() + SLOW_CLOCK_LEAD_NS
        try:
            yield
        finally:
            self.counts.slow_since_ns = 0

    def io(self) -> dict[str, int]:
        self.settle()
        lines = Path(f"/proc/{self.pid}/io").read_text().splitlines()
        return {name: int(count) for name, count in (line.split(":") for line in lines)}

    def calls(self) -> Calls:
        io = self.io()
        calls = Calls(io["syscw"], io["syscr"], self.counts.allocations, self.counts.clock_readings)
        assert all(calls), f"a counter does not work: {calls}"
        return calls

    def live_bytes(self) -> int:
        self.settle()
        return int(self.counts.live_bytes)


class Producer(Session):
    """An idempotent producer. Each batch has one record of random bytes."""

    def __init__(self, broker: Broker, topic: str, partitions: int, batch_bytes: int = BATCH_BYTES):
        super().__init__(broker.address, ANSWER_SECONDS_MAX)
        self.broker, self.topic, self.batch_bytes = broker, topic, batch_bytes
        self.ends = [0] * partitions
        self.id, self.epoch = self.producer_id()
        self.random = random.Random(1)

    def next_batch(self, index: int) -> bytes:
        value = self.random.randbytes(self.batch_bytes - OVERHEAD_BYTES)
        batch = small(value, producer_id=self.id, producer_epoch=self.epoch, base_sequence=self.ends[index])
        self.ends[index] += 1
        return bytes(batch.encode())

    def write(self, indexes: Iterable[int] = ()) -> None:
        """One request with a batch for each of these partitions, or for all."""
        batches = [{"index": index, "records": self.next_batch(index)} for index in indexes or range(len(self.ends))]
        answer = self.call("Produce", PRODUCE_VERSION, acks=-1, topics=[{"name": self.topic, "partitions": batches}])
        assert {partition.error for partition in answer.topics[0].partitions} == {0}

    def stagger(self) -> None:
        """Gives the logs different lengths, so that each later request has its share of their periodic work."""
        for part in range(INDEX_BATCHES):
            self.write(range(part * len(self.ends) // INDEX_BATCHES, len(self.ends)))

    def files(self) -> list[Path]:
        return [self.broker.directory / f"{self.topic}-{index}" / f"{0:020}.log" for index in range(len(self.ends))]


class Consumer(Session):
    """Reads all that a producer writes."""

    def __init__(self, producer: Producer, has_session: bool = False, partition_max_bytes: int = 1 << 20):
        super().__init__(producer.broker.address, ANSWER_SECONDS_MAX)
        self.producer, self.partition_max_bytes = producer, partition_max_bytes
        self.received = [bytearray() for _ in producer.ends]
        self.session_id, self.session_epoch = 0, 0 if has_session else -1
        self.named = list(range(len(self.received)))
        self.poll: int | None = None

    def offsets(self) -> list[int]:
        return [len(received) // self.producer.batch_bytes for received in self.received]

    def begin_poll(self) -> int:
        offsets = self.offsets()
        asked = [{"index": it, "fetch_offset": offsets[it], "max_bytes": self.partition_max_bytes} for it in self.named]
        self.poll = self.send(
            "Fetch", FETCH_VERSION, max_wait_ms=FOR_EVER_MS, min_bytes=1, session_id=self.session_id,
            session_epoch=self.session_epoch, topics=[{"name": self.producer.topic, "partitions": asked}],
        )
        return self.poll

    def catch_up(self) -> None:
        while self.offsets() != self.producer.ends:
            answer = self.receive("Fetch", FETCH_VERSION, self.poll or self.begin_poll())
            self.poll = None
            assert answer.error == 0
            partitions = [partition for topic in answer.topics for partition in topic.partitions]
            for partition in partitions:
                assert partition.error == 0
                whole_bytes = len(partition.records) - len(partition.records) % self.producer.batch_bytes
                self.received[partition.index] += partition.records[:whole_bytes]
            if self.session_epoch >= 0:
                assert answer.session_id != 0
                self.session_id, self.session_epoch = answer.session_id, self.session_epoch + 1
                self.named = [partition.index for partition in partitions if partition.records]

    def compare_with_files(self) -> None:
        pairs = zip(self.producer.files(), self.received, strict=True)
        differing = [file for file, received in pairs if file.read_bytes() != received]
        assert not differing, f"the consumer got other bytes than those of {differing}"


def deliver(producer: Producer, consumers: Sequence[Consumer]) -> None:
    """Writes a batch to each partition, for consumers that wait at the end."""
    for consumer in consumers:
        consumer.begin_poll()
    producer.write()
    for consumer in consumers:
        consumer.catch_up()


class Load:
    """A producer and its consumers. `least` has each broker's least counts for one step."""

    def __init__(self, meters: Sequence[Meter], producer: Producer, consumers: Sequence[Consumer]):
        self.meters, self.producer, self.consumers = meters, producer, consumers
        producer.stagger()
        for consumer in consumers:
            consumer.catch_up()
        self.least = self.step()

    def step(self) -> list[Calls]:
        before = [meter.calls() for meter in self.meters]
        deliver(self.producer, self.consumers)
        return [meter.calls().minus(earlier) for meter, earlier in zip(self.meters, before, strict=True)]

    def sample(self) -> list[Calls]:
        pairs = zip(self.least, self.step(), strict=True)
        self.least = [Calls(*map(min, old, new, strict=True)) for old, new in pairs]
        return self.least


def calls_of_batch(few: Load, many: Load, limits: Calls) -> list[Calls]:
    """The calls that one more partition adds to a step, for each broker. Those of the requests cancel out.

    A busy machine adds calls: timers fire, responses come in parts, and a shard that loses its core during a write
    hands the next ones to a helper thread. So this takes the least counts, of more steps while they exceed `limits`.
    """
    added = len(many.producer.ends) - len(few.producer.ends)
    for step in range(STEPS_MAX):
        calls = [more.minus(less, added) for less, more in zip(few.sample(), many.sample(), strict=True)]
        if step >= STEPS_MIN and all(each.is_within(limits) for each in calls):
            break
    return calls
