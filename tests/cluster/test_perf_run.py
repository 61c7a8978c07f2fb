"""`corelane perf run` on three brokers. The other tests of the command are in perf/."""

import pytest

from harness.perf_run import Observer, Perf
from harness.waiting import until

CLUSTERS = ["corelane"]


@pytest.fixture
def perf(tmp_path):
    perf = Perf(tmp_path)
    yield perf
    perf.end()


def test_the_driver_file_sets_the_replicas(cluster, perf):
    observer = Observer(cluster.address, perf.prefix)
    run = perf.start(perf.workload(), "-b", cluster.address, "--driver", perf.driver(replicationFactor=2))
    run.await_text("  running")
    cluster.settle()
    [topic] = observer.topics().values()
    assert [len(partition.replicas) for partition in topic.partitions.values()] == [2, 2]
    run.interrupt()
    observer.await_clean()


@pytest.mark.full_only
def test_a_killed_broker_costs_latency_and_no_record(cluster, perf):
    """It leads a partition and coordinates the group, and stays dead during the check and the clean-up."""
    observer = Observer(cluster.address, perf.prefix)
    run = perf.start(perf.workload(partitionsPerTopic=3), "-b", cluster.address, "--duration=8s", "--json")
    run.await_text("  running")
    cluster.settle()
    [topic], [group] = observer.topics(), observer.groups()
    assert observer.settings(topic)["min.insync.replicas"] == "2"
    until("all partitions have records", lambda: all(observer.ends(topic)))
    cluster.kill(observer.admin.describe_consumer_groups([group])[group].result().coordinator.id)
    trial = run.trial()
    assert trial["acknowledged"] + trial["unsent"] == 800
    assert trial["publish"]["max_ms"] > max(trial["publish"]["p50_ms"], 100)
    Observer(cluster.running()[0].address, perf.prefix).await_clean()


def test_a_run_outlives_its_only_bootstrap_broker(cluster, perf):
    first = cluster.running()[0]
    run = perf.start(perf.workload(), "-b", first.address, "--duration=4s", "--json").await_text("  running")
    cluster.kill(first.node_id)
    run.trial()
    Observer(cluster.running()[0].address, perf.prefix).await_clean()
