"""Does a partition cost as much in a large, old cluster as in one of a tenth of its size?"""

import errno
import os
import re
import time
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import closing

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from harness.connection import Connection
from harness.large_cluster import FULL_PARTITIONS, STEP_SECONDS_MAX, LargeCluster, LargeMachines
from harness.machine import without_io_uring
from harness.monitoring import ask
from harness.topics import by_leader
from harness.waiting import NotYet, until

pytestmark = [pytest.mark.full_only, pytest.mark.alone]

LARGE = int(os.environ.get("CORELANE_PARTITIONS", FULL_PARTITIONS))
SMALL = LARGE // 10
# A linear cost grows at most tenfold, and a quadratic one up to a hundredfold.
GROWTH_MAX = 15
CONSUMERS = 10
NEW_VALUE = b"new"
TIERED = "remote.storage.enable=true,local.retention.bytes=1"
# Scrapes within this time share one copy of the reports, so the later one would read nothing.
SHARED_SCRAPE_SECONDS = 0.5


def reads(nodes):
    return {
        "KiB read": sum(node.counter("io", "rchar") for node in nodes) // 1024,
        "read calls": sum(node.counter("io", "syscr") for node in nodes),
    }


def held(nodes):
    return {
        "descriptors": max(node.descriptors() for node in nodes),
        "heap KiB": max(node.counter("status", "RssAnon") for node in nodes),
    }


def cost(nodes, *jobs):
    """The reads of all these nodes while the jobs run, and the most that one of them holds."""
    before = reads(nodes)
    samples = [held(nodes)]
    with ThreadPoolExecutor(len(jobs)) as threads:
        running = [threads.submit(job) for job in jobs]
        while wait(running, timeout=0.2).not_done:
            samples.append(held(nodes))
    for job in running:
        job.result()
    peaks = {name: max(last, *(sample[name] for sample in samples)) for name, last in held(nodes).items()}
    return {name: count - before[name] for name, count in reads(nodes).items()} | peaks


def is_only_tail(cluster, size_bytes):
    segment_bytes = cluster.old_log.segments[-1].size_bytes
    return segment_bytes < size_bytes < 2 * segment_bytes


def upload(cluster):
    """Tiers all topics, until each replica has only its last segment."""

    def has_only_tails(number):
        sizes = cluster.sizes(number)
        if left := [key for key in cluster.topic_partitions if not is_only_tail(cluster, sizes[key])]:
            raise NotYet(f"broker {number} has old segments of {len(left)} partitions, such as {left[0]}")
        return True

    def tier():
        for topic in cluster.topics:
            cluster.run("configs", "alter", "--topic", topic, "--add-config", TIERED)
        until("only the tails are local", lambda: all(map(has_only_tails, cluster.brokers)), 2 * STEP_SECONDS_MAX)

    return cost(cluster.machines.all, tier)


def start_again(cluster):
    node = cluster.wide_node
    # Reads that miss the page cache would go through io_uring, and /proc does not count those.
    node.in_child = without_io_uring(errno.EPERM)
    node.start()
    counts = reads([node]) | held([node])
    cluster.await_replicas()
    return counts


def restart(cluster):
    cluster.wide_node.stop()
    return start_again(cluster)


def retry(cluster, node):
    topics = []
    for topic in cluster.topics:
        led = by_leader(node.address, topic).get(node.address, [])
        # The base offset of a client's batch is 0.
        batches = [{"index": index, "records": bytes(8) + cluster.producer_batch(topic, index, 0)[8:]} for index in led]
        topics.append({"name": topic, "partitions": batches})
    with Connection(node.address) as connection:
        answered = connection.call("Produce", 9, acks=-1, topics=topics).topics
    results = [result for topic in answered for result in topic.partitions]
    assert all(result.error or result.base_offset == cluster.old_log.end_offset for result in results)
    return {result.error for result in results} == {0}


def kill(cluster):
    errors = []
    producer = Producer({"bootstrap.servers": cluster.address, "enable.idempotence": True})
    for topic, index in cluster.topic_partitions:
        producer.produce(topic, NEW_VALUE, partition=index, on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(STEP_SECONDS_MAX) == 0 and set(errors) == {None}
    del producer
    cluster.wide_node.kill()
    counts = start_again(cluster)
    until("a retry is answered in each partition that the node leads", lambda: retry(cluster, cluster.wide_node))
    return counts


def read_all(cluster, partitions):
    """Each partition has the old records, one of each producer, and the new one."""
    end_offset = cluster.end_offset + 1
    positions = dict.fromkeys(partitions, 0)
    with closing(Consumer({"bootstrap.servers": cluster.address, "group.id": "replay", "check.crcs": True})) as client:
        client.assign([TopicPartition(topic, index, 0) for topic, index in partitions])
        for _ in range(len(partitions) * end_offset):
            record = client.poll(STEP_SECONDS_MAX)
            assert record is not None and record.error() is None
            assert record.offset() == positions[record.topic(), record.partition()] < end_offset
            assert (record.value() == NEW_VALUE) == (record.offset() == end_offset - 1)
            positions[record.topic(), record.partition()] += 1


def replay(cluster):
    shares = [cluster.topic_partitions[first::CONSUMERS] for first in range(CONSUMERS)]
    return cost(cluster.machines.all, *(lambda share=share: read_all(cluster, share) for share in shares))


def scrape(cluster):
    pages = {}

    def has_all_groups():
        for node in cluster.machines.all:
            status, pages[node] = ask(node.admin_port, "/metrics")
            if status != 200:
                raise NotYet(pages[node])
        counts = re.findall(r"^corelane_groups\{.* (\d+)$", "".join(pages.values()), re.MULTILINE)
        return sum(map(int, counts)) >= len(cluster.groups)

    until("the coordinators have loaded all groups", has_all_groups, STEP_SECONDS_MAX)
    expiry = time.monotonic() + SHARED_SCRAPE_SECONDS
    until("the last scrape has expired", lambda: time.monotonic() > expiry)
    counts = cost(cluster.machines.all, has_all_groups)
    text = "".join(pages.values())
    with_lag = re.findall(r'^kafka_consumergroup_lag_sum\{consumergroup="([^"]+)"', text, re.MULTILINE)
    return counts | {"page KiB": len(text) // 1024, "groups without lag": len(cluster.groups.keys() - with_lag)}


def balance(cluster):
    new = cluster.machines.add(cluster.node_settings)
    new.join(cluster.brokers[1])
    cluster.add(new)
    counts = cost(cluster.machines.all, lambda: cluster.run("cluster", "balance", seconds=2 * STEP_SECONDS_MAX))
    cluster.await_replicas()
    sizes = cluster.sizes(new.node_id)
    moved = [partition for partition in cluster.topic_partitions if partition in sizes]
    assert len(moved) == pytest.approx(len(cluster.topic_partitions) * 3 / 4, rel=0.1)
    if cluster.is_tiered:
        assert all(is_only_tail(cluster, sizes[partition]) for partition in moved)
    else:
        assert min(sizes[partition] for partition in moved) > cluster.old_log.size_bytes
    return counts | {"KiB moved": sum(sizes.values()) // 1024}


STEPS = {step.__name__: step for step in (restart, kill, replay, scrape, balance)}
TIERED_STEPS = {"upload": upload} | STEPS


def measure(directory, partitions, store=None):
    counts = {}
    with LargeMachines(directory) as machines:
        cluster = LargeCluster(machines, partitions, store).generate()
        print(partitions, "generated", flush=True)
        for name, step in (TIERED_STEPS if store else STEPS).items():
            counts[name] = step(cluster)
            print(partitions, name, counts[name], flush=True)
    return counts


@pytest.fixture(scope="module")
def counts(tmp_path_factory):
    return {partitions: measure(tmp_path_factory.mktemp("large"), partitions) for partitions in (SMALL, LARGE)}


@pytest.fixture(scope="module")
def tiered_counts(tmp_path_factory):
    new = tmp_path_factory.mktemp
    return {partitions: measure(new("large"), partitions, new("store")) for partitions in (SMALL, LARGE)}


def check_growth(counts, record_property, step, title):
    small = counts[SMALL][step]
    large = counts[LARGE][step]
    for name in large:
        columns = {str(SMALL): small[name], str(LARGE): large[name], "a partition": large[name] / LARGE}
        for column, count in columns.items():
            record_property("table", (title, f"{step}: {name}", column, count))
    assert not {name: (small[name], large[name]) for name in large if large[name] > GROWTH_MAX * small[name]}


@pytest.mark.parametrize("step", STEPS)
def test_costs_grow_no_faster_than_the_cluster(counts, record_property, step):
    check_growth(counts, record_property, step, "counts by the number of partitions")


@pytest.mark.parametrize("step", TIERED_STEPS)
def test_costs_of_tiered_topics_grow_no_faster_than_the_cluster(tiered_counts, record_property, step):
    check_growth(tiered_counts, record_property, step, "counts by the number of tiered partitions")


def test_a_clean_start_reads_little_of_each_replica(counts):
    assert counts[LARGE]["restart"]["KiB read"] / LARGE < 256


def test_every_group_has_a_lag(counts):
    assert counts[LARGE]["scrape"]["groups without lag"] == 0
