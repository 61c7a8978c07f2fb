"""One turn of each part."""

import argparse
import random
import statistics
import time
from collections import Counter

import process
from brokers import Cluster
from results import Figures

from harness.batch import small
from harness.share_session import ACCEPT, RELEASE, acquired

from .groups import batches, new_group
from .workers import Workers, check, rate

RATE = "records/s"
KEYS = 10_000
WORKERS = 200
CONSUMER_GROUP_RECORDS = 100
HOT_RECORDS = 50
PASSING_RECORDS = 30_000
WAITING_RECORDS = 10
WAIT_MS = 200
# One less than the default delivery limit.
WAITS = 4
# Only the broker's timer ends such a poll in time.
LONG_POLL_MS = 5_000


def random_keys(records: int) -> tuple[int, ...]:
    return tuple(random.Random(0).choices(range(KEYS), k=records))


def many_keys(cluster: Cluster, workers: Workers, options: argparse.Namespace) -> Figures:
    def clocks() -> tuple[float, float, float]:
        return time.monotonic(), cluster.cpu_seconds(), process.cpu_seconds(workers.process.pid)

    keys = random_keys(options.records)
    encoded = batches(keys, options.batch_records)
    with new_group(cluster, order="key") as group:
        group.share(workers, WORKERS)
        before = clocks()
        group.produce(encoded)
        workers.await_jobs(len(keys))
        seconds, broker_seconds, workers_seconds = (b - a for a, b in zip(before, clocks(), strict=True))
        response_bytes, record_bytes = workers.ask("bytes")
        jobs = group.finish(workers, keys)
    by_worker = Counter(job.worker for job in jobs)
    counts = [by_worker[worker] for worker in range(WORKERS)]
    baseline = consumer_group_rate(cluster, workers, options)
    return {
        RATE: rate(jobs),
        f"consumer group, {RATE}": baseline,
        "ratio to the consumer group": rate(jobs) / baseline,
        "broker CPU, µs/record": broker_seconds / len(jobs) * 1e6,
        "response bytes / acquired bytes": response_bytes / record_bytes,
        "jobs of a worker, fewest": min(counts),
        "jobs of a worker, median": statistics.median(counts),
        "jobs of a worker, most": max(counts),
        "broker, cores": broker_seconds / seconds,
        "workers, cores": workers_seconds / seconds,
    }


def consumer_group_rate(cluster: Cluster, workers: Workers, options: argparse.Namespace) -> float:
    keys = random_keys(CONSUMER_GROUP_RECORDS)
    with new_group(cluster) as group:
        group.consume(workers, WORKERS)
        group.produce(batches(keys, options.batch_records))
        workers.await_jobs(len(keys))
        jobs = workers.leave()
    check(jobs, keys)
    return rate(jobs)


def hot_key(cluster: Cluster, workers: Workers, options: argparse.Namespace) -> Figures:
    keys = (0,) * HOT_RECORDS
    with new_group(cluster, order="key") as group:
        # Several workers would divide a cluster's partitions, and none would have to poll all nodes.
        group.share(workers, options.hot_workers if len(cluster.nodes) == 1 else 1)
        group.produce(batches(keys, options.batch_records))
        return {RATE: rate(group.finish(workers, keys))}


def stuck_key(cluster: Cluster, workers: Workers, options: argparse.Namespace) -> Figures:
    stuck = (KEYS,) * (1 + WAITING_RECORDS)
    passing = random_keys(PASSING_RECORDS)
    encoded = batches(passing, options.batch_records)
    with new_group(cluster, order="key") as group, group.bare_session() as holder:
        group.produce(batches(stuck, options.batch_records))
        assert holder.take() == [(0, 0, 1)]
        group.share(workers, WORKERS)
        group.produce(encoded)
        workers.await_jobs(len(passing))
        assert holder.acknowledge((0, 0, ACCEPT)) == 0, "the stuck record has lost its lock"
        jobs = sorted(group.finish(workers, stuck + passing, first_offset=1))
    passed = jobs[WAITING_RECORDS:]
    assert max(job.ended_us for job in passed) <= jobs[0].begun_us, "a record of the stuck key did not wait"
    return {RATE: rate(passed)}


def pauses(cluster: Cluster) -> Figures:
    waited_ms = []
    # A pause at its maximum has no jitter.
    settings = {"retry_backoff_ms": WAIT_MS, "retry_backoff_max_ms": WAIT_MS}
    with new_group(cluster, **settings) as group, group.bare_session() as session:
        group.produce([small(b"job").encode()])
        assert session.take() == [(0, 0, 1)]
        for attempt in range(2, 2 + WAITS):
            released = time.monotonic()
            assert session.acknowledge((0, 0, RELEASE)) == 0
            assert acquired(session.fetch(max_wait_ms=LONG_POLL_MS)) == [(0, 0, attempt)]
            waited_ms.append((time.monotonic() - released) * 1000)
    return lateness(waited_ms)


def delays(cluster: Cluster) -> Figures:
    waited_ms = []
    with new_group(cluster, delivery_delay_ms=WAIT_MS) as group, group.bare_session() as session:
        for offset in range(WAITS):
            session.begin("ShareFetch", max_wait_ms=LONG_POLL_MS, min_bytes=1)
            batch = small(b"job")
            group.produce([batch.encode()])
            assert acquired(session.finish("ShareFetch")) == [(offset, offset, 1)]
            waited_ms.append(time.time() * 1000 - batch.base_timestamp)
            assert session.acknowledge((offset, offset, ACCEPT)) == 0
    return lateness(waited_ms)


def lateness(waited_ms: list[float]) -> Figures:
    assert min(waited_ms) >= WAIT_MS, f"a record came {WAIT_MS - min(waited_ms):.2f} ms early"
    return {"least late, ms": min(waited_ms) - WAIT_MS, "most late, ms": max(waited_ms) - WAIT_MS}
