"""Numbered jobs for each key, workers that run them through real share consumers, and the judge of their order."""

import math
import threading
import time
from collections import Counter, defaultdict
from collections.abc import Iterable
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack
from typing import NamedTuple

from confluent_kafka import Producer

from harness.drivers import JsonLines
from harness.secured import librdkafka
from harness.share_consumers import ACCEPT, REJECT, RELEASE, Delivery, ShareConsumer
from harness.waiting import CHANGE_SECONDS_MAX, NotYet, until

WORK_SECONDS = 0.005
BACKOFF_MS = 20
# The default of Java and librdkafka.
FETCH_WAIT_MS = 500


class Run(NamedTuple):
    """One attempt of a worker at a job."""

    key: int
    number: int
    attempt: int
    client: str
    # The client has got the record after this time. It may have fetched it ahead.
    fetched_after: float
    began_at: float
    ended_at: float

    @property
    def verdict(self) -> int:
        if (self.key + self.number) % 7 == 0 and self.attempt <= 2:
            return RELEASE
        return REJECT if (self.key + self.number) % 11 == 0 else ACCEPT


def out_of_order(runs: Iterable[Run], takeover_seconds: float = math.inf) -> list[str]:
    """The promise does not cover the repetition of a job by a worker that has outlasted the takeover time."""
    by_job, found = defaultdict(list), []
    for run in runs:
        by_job[run.key, run.number].append(run)
    for (key, number), attempts in by_job.items():
        first, earlier = min(attempts, key=lambda run: run.began_at), by_job.get((key, number - 1), [])
        if number > 0 and not any(run.verdict != RELEASE and run.ended_at <= first.began_at for run in earlier):
            found.append(f"{first} began before its predecessor was finished: {earlier}")
        for run in earlier:
            if first.began_at < run.ended_at < run.fetched_after + takeover_seconds:
                found.append(f"{run} ended after its successor began: {first}")
    return found


class OrderedJobs(ExitStack):
    """The topic must exist, and the group has the same name. A key's partition is its remainder."""

    def __init__(self, address: str, name: str, partitions: int):
        super().__init__()
        self.address, self.name, self.partitions = address, name, partitions
        self.produced: Counter[int] = Counter()
        self.runs: list[Run] = []
        self._workers: list[Worker] = []
        settings = {"enable.idempotence": True, "compression.type": "zstd", "reconnect.backoff.max.ms": 200}
        self._producer = Producer({**librdkafka(address), **settings, "log_level": 2})

    def produce(self, keys: Iterable[int], jobs_per_key: int) -> None:
        for key in keys:
            for number in range(self.produced[key], self.produced[key] + jobs_per_key):
                # The client does not compress a batch that would not shrink.
                self._producer.produce(self.name, f"{key} {number}".ljust(200), str(key), key % self.partitions)
            self.produced[key] += jobs_per_key
        assert self._producer.flush(CHANGE_SECONDS_MAX) == 0

    def start_worker(self, client: JsonLines) -> Worker:
        """The worker needs the client's process for itself."""
        self._workers.append(worker := Worker(self, client))
        self.callback(worker.stop)
        return worker

    def unfinished(self) -> Counter[int]:
        """The number of such jobs for each key."""
        for worker in self._workers:
            if worker.task.done():
                worker.task.result()
        finished = {(run.key, run.number) for run in self.runs if run.verdict != RELEASE}
        return self.produced - Counter(key for key, _ in finished)

    def await_all(self) -> None:
        def has_all() -> bool:
            if left := self.unfinished():
                raise NotYet(f"jobs by key: {left}")
            return True

        until("all jobs are finished", has_all, 2 * CHANGE_SECONDS_MAX)


class Worker:
    """A thread that runs the jobs of one consumer."""

    def __init__(self, jobs: OrderedJobs, client: JsonLines):
        self.jobs, self.client = jobs, client
        # The next job of one of these partitions takes so many seconds. It is None once that job has begun.
        self.long_job: tuple[list[int], float] | None = None
        self._ended = threading.Event()
        self._is_killed = False
        self.task: Future[None] = ThreadPoolExecutor(1).submit(self._consume)

    def stop(self) -> None:
        self._ended.set()
        self.task.result()

    def kill(self) -> None:
        """The jobs of the last poll go on, as those of a worker that has only lost its connections."""
        self._is_killed = True
        self.client.process.kill()
        self.client.process.wait()

    def _consume(self) -> None:
        jobs, previous_poll_at = self.jobs, time.monotonic()
        try:
            with ShareConsumer(self.client, jobs.address, jobs.name, [jobs.name], wait_ms=FETCH_WAIT_MS) as consumer:
                while not self._ended.is_set():
                    poll_at = time.monotonic()
                    if polled := consumer.poll():
                        consumer.acknowledge([self._run(each, previous_poll_at) for each in polled])
                        consumer.commit_sync()
                    previous_poll_at = poll_at
        except (AssertionError, OSError, ValueError):
            if not self._is_killed:
                raise

    def _run(self, job: Delivery, fetched_after: float) -> int:
        began_at, seconds = time.monotonic(), WORK_SECONDS
        if (long_job := self.long_job) and job.partition in long_job[0]:
            seconds = long_job[1]
            self.long_job = None
        time.sleep(seconds)
        key, number = map(int, job.value.split())
        run = Run(key, number, job.attempt, self.client.name, fetched_after, began_at, time.monotonic())
        self.jobs.runs.append(run)
        return run.verdict
