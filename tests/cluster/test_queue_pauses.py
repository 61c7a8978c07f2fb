"""How long does planned work hold up a key of an ordered queue, with real workers and default timers?"""

import time
from itertools import pairwise

import pytest

from cluster.test_ordered_queue import KEYS, NAME, PARTITIONS, start_worker, under_load
from harness.formed_cluster import FormedCluster
from harness.ordered_jobs import OrderedJobs, out_of_order
from harness.share_consumers import SHARE_CLIENTS, configure_group

PAUSE_SECONDS_MAX = 2
WORKERS = 3
# No key runs out of jobs during an operation.
BACKLOG_PER_KEY = 1000

pytestmark = [pytest.mark.full_only, pytest.mark.alone]


def await_all_keys(jobs):
    first = len(jobs.runs)
    under_load(jobs, "each key goes on", lambda: {run.key for run in jobs.runs[first:]} == set(KEYS))


def longest_pause(jobs, operation):
    """The longest time between two jobs of one partition, and of one key."""
    left = jobs.unfinished()
    for _ in range(BACKLOG_PER_KEY // 10):
        jobs.produce(KEYS if min(left[key] for key in KEYS) < BACKLOG_PER_KEY else [], 10)
    await_all_keys(jobs)
    begun = time.monotonic()
    operation()
    for _ in range(5):
        await_all_keys(jobs)
    return longest_gap(jobs.runs, begun, PARTITIONS), longest_gap(jobs.runs, begun, len(KEYS))


def longest_gap(runs, begun, modulus):
    times = sorted((run.key % modulus, max(begun, run.began_at)) for run in runs)
    return round(max(then - first for (one, first), (other, then) in pairwise(times) if one == other), 2)


@pytest.mark.parametrize("library", SHARE_CLIENTS)
def test_no_operation_pauses_a_key_for_long(machines, library):
    cluster = FormedCluster(machines.form())
    cluster.run("cluster", "grow")
    cluster.create_topic(NAME, *[(1, 2, 3)] * PARTITIONS)
    configure_group(cluster.brokers[1].address, NAME, corelane_share_order="key")

    def elect():
        cluster.brokers[2].start()
        cluster.await_health()
        cluster.run("cluster", "elect")

    def balance():
        machines.add().join(cluster.brokers[1])
        cluster.add(machines.all[-1])
        cluster.run("cluster", "balance")

    operations = {
        "none": lambda: None,
        "restart": lambda: cluster.run("cluster", "restart"),
        "maintenance": lambda: cluster.run("cluster", "maintenance", 1),
        "end of maintenance": lambda: cluster.run("cluster", "maintenance", 1, "--end"),
        "SIGTERM": cluster.brokers[2].stop,
        "election": elect,
        "balance": balance,
        "removal": lambda: cluster.run("cluster", "remove", 3),
    }
    with OrderedJobs(cluster.address, NAME, PARTITIONS) as jobs:
        for _ in range(WORKERS):
            start_worker(jobs, library)
        pauses = {name: longest_pause(jobs, operation) for name, operation in operations.items()}
    print(f"{library}: {len(jobs.runs)} runs, pauses in seconds: {pauses}")
    assert not out_of_order(jobs.runs)[:3]
    assert max(of_key for _, of_key in pauses.values()) <= PAUSE_SECONDS_MAX, pauses
