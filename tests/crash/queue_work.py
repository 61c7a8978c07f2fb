"""A producer and share consumers that work through faults, and keep the history that queue_check.py judges."""

import threading
import time
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import AbstractContextManager, ExitStack, contextmanager
from functools import partial
from itertools import count, cycle
from typing import Any

from confluent_kafka import Producer

from crash.queue_check import Attempt, Fault, History
from crash.queue_diagnosis import Place, diagnose
from harness.drivers import Franz, JsonLines
from harness.share_consumers import ACCEPT, REJECT, RELEASE, SHARE_CLIENTS, Delivery, ShareConsumer, configure_group
from harness.waiting import NotYet, until

TOPIC, PARTITIONS = "jobs", 12
WORKERS_PER_GROUP = 2
BATCH_RECORDS, BATCH_INTERVAL_SECONDS = 8, 0.02
PROGRESS_RECORDS = 200
# A killed consumer keeps its partitions for this time.
SESSION_MS = 3_000
# Clients wait up to a minute for a silent broker.
RECOVERY_SECONDS_MAX = 240


def decide(delivery: Delivery) -> int:
    if int(delivery.value) % 7 == 0 and delivery.attempt == 1:
        return RELEASE
    return REJECT if int(delivery.value) % 11 == 0 else ACCEPT


def kill(client: JsonLines) -> None:
    client.process.kill()
    client.process.wait()


class QueueWork(ExitStack):
    """The topic must exist. The workers take the `clients` in turn, and each has a process of its own."""

    def __init__(self, address: str, groups: int, clients: Sequence[str]):
        super().__init__()
        self.address = address
        self.histories = {f"workers-{number}": History() for number in range(groups)}
        self.produced: dict[str, Place] = {}
        self.faults: list[Fault] = []
        # The error codes of commits, by group and partition, each with its client.
        self._refusals: defaultdict[tuple[str, int], list[tuple[str, int]]] = defaultdict(list)
        self._numbers = count()
        self._tasks: list[Future[None]] = []
        for group in self.histories:
            for broker in address.split(","):
                configure_group(broker, group, share_delivery_count_limit=10, share_session_timeout_ms=SESSION_MS)
        places = zip(sorted([*self.histories] * WORKERS_PER_GROUP), cycle(clients))
        self._workers = [(group, self._start(SHARE_CLIENTS[name])) for group, name in places]

    def _start(self, kind: type[JsonLines]) -> JsonLines:
        client = kind()
        self.callback(kill, client)
        return client

    def go_through(self, fault: Callable[[], object]) -> None:
        """One fault under load. Meanwhile a consumer of each group holds records, and is killed afterwards.

        The held records keep the start offsets back, so later acknowledgements must survive as ranges.
        """
        with self._working():
            with self._running([self._produce]):
                holder = self._start(Franz)
                for consumer in [ShareConsumer(holder, self.address, group, [TOPIC]) for group in self.histories]:
                    consumer.take()
                self.await_progress()
                began_at = time.monotonic()
                fault()
                self.faults.append(Fault(began_at, next(self._numbers)))
                kill(holder)
                self.await_progress()
            self._check(RECOVERY_SECONDS_MAX)

    def finish(self, seconds: float = RECOVERY_SECONDS_MAX) -> None:
        """New consumers read a last record of each partition, and so everything that is available before it."""
        self.produce_to_each()
        with self._working():
            self._check(seconds)

    def await_progress(self) -> None:
        goals = {group: history.confirmed() + PROGRESS_RECORDS for group, history in self.histories.items()}

        def has_progress() -> bool:
            self._raise_failures()
            if slow := [group for group, goal in goals.items() if self.histories[group].confirmed() < goal]:
                raise NotYet(f"{slow}")
            return True

        until("all groups make progress", has_progress, RECOVERY_SECONDS_MAX)

    def _check(self, seconds: float) -> None:
        def has_all() -> bool:
            self._raise_failures()
            for group, history in self.histories.items():
                if lost := history.lost(set(self.produced)):
                    raise NotYet(f"{group} has lost {len(lost)} records: {sorted(lost, key=int)[:20]}")
            return True

        try:
            until("all records are finished", has_all, seconds)
        except AssertionError as failure:
            for group, history in self.histories.items():
                if lost := {self.produced[value] for value in history.lost(set(self.produced))}:
                    failure.add_note(diagnose(self.address.split(",")[0], group, TOPIC, lost, self._refusals))
            raise
        for group, history in self.histories.items():
            repeated = history.repeated(self.faults)
            values = {first.value for first, _ in repeated}
            assert not repeated, f"{group} got {len(values)} confirmed records again: {repeated[:3]}"

    def _raise_failures(self) -> None:
        for task in self._tasks:
            if task.done():
                task.result()

    @contextmanager
    def _running(self, loops: Sequence[Callable[[threading.Event], None]]) -> Iterator[None]:
        stop = threading.Event()
        with ThreadPoolExecutor(len(loops)) as threads:
            self._tasks += [threads.submit(loop, stop) for loop in loops]
            try:
                yield
            finally:
                stop.set()
        self._raise_failures()

    def _working(self) -> AbstractContextManager[None]:
        return self._running([partial(self._consume, group, client) for group, client in self._workers])

    def produce_to_each(self) -> None:
        with self._producer() as send:
            for partition in range(PARTITIONS):
                send(partition)

    def _produce(self, stop: threading.Event) -> None:
        partitions = cycle(range(PARTITIONS))
        with self._producer() as send:
            while not stop.wait(BATCH_INTERVAL_SECONDS):
                for partition in [next(partitions)] * BATCH_RECORDS:
                    send(partition)

    @contextmanager
    def _producer(self) -> Iterator[Callable[[int], None]]:
        settings = {"enable.idempotence": True, "reconnect.backoff.max.ms": 200, "log_level": 2}
        producer = Producer({"bootstrap.servers": self.address, **settings})

        def on_delivery(error: object, record: Any) -> None:
            assert error is None, error
            self.produced[record.value().decode()] = Place(record.partition(), record.offset())

        def send(partition: int) -> None:
            producer.produce(TOPIC, str(next(self._numbers)), partition=partition, on_delivery=on_delivery)
            producer.poll(0)

        yield send
        assert producer.flush(RECOVERY_SECONDS_MAX) == 0

    def _consume(self, group: str, client: JsonLines, stop: threading.Event) -> None:
        opened_at = time.monotonic()
        with ShareConsumer(client, self.address, group, [TOPIC]) as consumer:
            while not stop.is_set():
                began_at = time.monotonic()
                if not (polled := consumer.poll()):
                    continue
                times = (opened_at, began_at, time.monotonic())
                attempts = [Attempt(each.value, client.name, *times, decide(each) != RELEASE) for each in polled]
                self.histories[group].attempts.extend(attempts)
                consumer.acknowledge(map(decide, polled))
                outcomes = consumer.commit_sync()
                for outcome in outcomes:
                    if outcome.error:
                        self._refusals[group, outcome.partition].append((client.name, outcome.error))
                confirmed = {each.partition for each in outcomes} - {each.partition for each in outcomes if each.error}
                for delivery, attempt in zip(polled, attempts, strict=True):
                    if attempt.is_finished and delivery.partition in confirmed:
                        attempt.confirmed_at = time.monotonic()
