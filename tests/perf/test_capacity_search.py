"""Latencies, objectives and the search for a rate.

One record may always be late at the end. So searches use a few records a second, which leaves a busy machine time.
"""

import time

import pytest

from harness.perf_run import QUICK_GROUPS, paused, set_quota

pytestmark = pytest.mark.in_turn
# The short window keeps a client from exceeding its quota for long.
BROKER_SETTINGS = QUICK_GROUPS | {"quota.window.num": 2}


def test_a_search_ends_at_the_highest_allowed_rate(broker, perf, observer):
    flags = ["--find-rate", "--rate=1", "--max-rate=2", "--slo=p99<60s", "--step-duration=1s", "--duration=2s"]
    [result] = perf.start(perf.workload(), "-b", broker.address, *flags, "--json").results()
    assert (result["capacity"], result["limit"]) == (2, "max-rate")
    assert {(step["rate"], step["seconds"]) for step in result["steps"]} == {(1, 1), (2, 1)}
    assert [(trial["rate"], trial["seconds"]) for trial in result["measured"]] == [(2, 2)]
    observer.await_clean()


@pytest.mark.full_only
def test_a_file_without_a_rate_asks_for_a_search(broker, perf):
    run = perf.start(perf.workload(producerRate=0), "-b", broker.address, "--max-rate=1", "--duration=1s").finish()
    assert "--max-rate ended the search" in run.output


@pytest.mark.full_only
@pytest.mark.parametrize("quota", ["producer_byte_rate", "consumer_byte_rate"])
def test_a_search_finds_a_quota_of_ten_records_a_second(broker, perf, quota):
    client = ["-b", broker.address, "--client-id", perf.prefix]
    set_quota(broker, perf.prefix, f"{quota}=100000")
    workload = perf.workload(messageSize=10_000, partitionsPerTopic=1, producerRate=4)
    one_record_a_fetch = "--consumer-property=max.partition.fetch.bytes=11000"
    [result] = perf.start(workload, *client, one_record_a_fetch, "--find-rate", "--duration=4s", "--json").results()
    assert result["limit"] == "throughput"
    assert 7 <= result["capacity"] <= 15, [(step["rate"], step["kept_up"]) for step in result["steps"]]


@pytest.mark.full_only
def test_a_drain_ratio_of_zero_does_not_wait_for_slow_consumers(broker, perf):
    set_quota(broker, perf.prefix, "consumer_byte_rate=50000")
    workload = perf.workload(producerRate=1_000, backlogDrainRatio=0)
    flags = ["--client-id", perf.prefix, "--consumer-property=fetch.max.bytes=20000", "--backlog=300KB"]
    trial = perf.start(workload, "-b", broker.address, *flags, "--duration=1s", "--json").trial()
    assert trial["backlog"]["drain_seconds"] < 1
    assert trial["consumed_rate"] < trial["published_rate"]


def test_a_long_fetch_wait_does_not_excuse_slow_producers(broker, perf):
    set_quota(broker, perf.prefix, "producer_byte_rate=100000")
    driver = perf.driver(consumerConfig={"fetch.min.bytes": 2, "fetch.max.wait.ms": 3_000})
    flags = ["--client-id", perf.prefix, "--driver", driver, "--duration=1s", "--json"]
    run = perf.start(perf.workload(messageSize=10_000, producerRate=40), "-b", broker.address, *flags)
    assert not run.trial()["kept_up"]


def test_no_rate_holds_if_batches_linger_longer_than_the_objective(broker, perf):
    flags = ["--find-rate", "--rate=1", "--slo=p99<500ms", "--producer-property=linger.ms=2000", "--duration=1s"]
    run = perf.start(perf.workload(), "-b", broker.address, *flags, "--json")
    [result] = run.results(1)
    assert (result["capacity"], result["limit"], result["measured"]) == (None, "objectives", [])
    assert "linger.ms=0" in run.errors


def test_latency_counts_from_when_a_record_was_due(broker, perf):
    """The buffer holds two records. Timed from when they were sent, only those two would be slow."""
    small_buffer = ["--producer-property=buffer.memory=2500", "--producer-property=batch.size=1000"]
    workload = perf.workload(messageSize=1_000, producerRate=20)
    run = perf.start(workload, "-b", broker.address, *small_buffer, "--duration=5s", "--slo=p95<1s", "--json")
    run.await_text("  running")
    with paused(broker):
        time.sleep(3)
    trial = run.trial(1)
    assert trial["publish"]["p95_ms"] > 2_000
    assert trial["end_to_end"]["p95_ms"] > 2_000
    assert trial["missed"] == ["p95<1s"]
    assert not trial["generator"]["is_limit"]
    assert 0 in [second["publish"]["records"] for second in trial["timeline"]]


def test_a_stall_of_the_generator_is_not_blamed_on_the_cluster(broker, perf):
    run = perf.start(perf.workload(), "-b", broker.address, "--duration=4s", "--slo=p99<1s", "--json")
    with paused(run.await_text("  running")):
        time.sleep(3)
    generator = run.trial(1)["generator"]
    assert generator["is_limit"]
    assert generator["late_p99_ms"] > 2_000
    assert "The load generator was the limit" in run.errors


@pytest.mark.full_only
def test_a_saturated_generator_says_so(broker, perf):
    """Compressing takes it far longer than the broker needs for the batches."""
    workload = perf.workload(producerRate=100_000_000, messageSize=1_000, subscriptionsPerTopic=0)
    properties = ["compression.type=gzip", "buffer.memory=2000000000", "batch.size=500000"]
    flags = [f"--producer-property={each}" for each in properties]
    run = perf.start(workload, "-b", broker.address, *flags, "--threads=1", "--duration=2s", "--json")
    trial = run.trial()
    assert trial["unsent"] > 0
    assert not trial["kept_up"]
    assert trial["generator"]["is_limit"], trial["generator"]
    assert "The load generator was the limit" in run.errors
