"""Each field of a workload and of a driver has its effect, as another client sees it."""

import pytest
from confluent_kafka import murmur2

from harness.batch import HEADER
from harness.perf_run import QUICK_GROUPS
from harness.waiting import until, until_equal

pytestmark = pytest.mark.in_turn
BROKER_SETTINGS = QUICK_GROUPS
# A value begins with its record's number.
NUMBER_BYTES = 8
QUICK_REBALANCE = "--consumer-property=heartbeat.interval.ms=200"
CODEC_MASK, LZ4 = 7, 3


def stored_batches(broker, topic):
    """The distinct pairs of codec and producer id in the topic's segments."""
    found = set()
    for segment in broker.directory.glob(f"{topic}-*/*.log"):
        with segment.open("rb") as file:
            while len(header := file.read(HEADER.size)) == HEADER.size and any(header):
                fields = HEADER.unpack(header)
                found.add((fields[5] & CODEC_MASK, fields[9]))
                file.seek(12 + fields[1] - HEADER.size, 1)
    return found


def test_topics_producers_and_groups_are_those_of_the_files(broker, perf, observer):
    workload = perf.workload(
        topics=2, partitionsPerTopic=4, producersPerTopic=5, subscriptionsPerTopic=3, consumerPerSubscription=2,
    )
    driver = perf.driver(
        replicationFactor=1,
        commonConfig={"bootstrap.servers": broker.address},
        topicConfig={"retention.ms": 7_200_000, "segment.ms": 1_000_000},
        producerConfig={"compression.type": "lz4"},
    )
    run = perf.start(workload, "--driver", driver, "--topic-config=segment.ms=2000000", QUICK_REBALANCE)
    run.await_text("  running")
    topics = observer.topics()
    assert [len(topic.partitions) for topic in topics.values()] == [4, 4]
    for topic in topics:
        assert {"retention.ms": "7200000", "segment.ms": "2000000"}.items() <= observer.settings(topic).items()
        until_equal(lambda topic=topic: [codec for codec, _ in stored_batches(broker, topic)], [LZ4] * 5)
    halves = [[[(topic, 0), (topic, 1)], [(topic, 2), (topic, 3)]] for topic in topics]
    until_equal(lambda: sorted(sorted(observer.assignments(group)) for group in observer.groups()), sorted(halves * 3))
    run.interrupt()
    observer.await_clean()


@pytest.mark.parametrize("keys", ["NO_KEY", "KEY_ROUND_ROBIN", "RANDOM_NANO"])
def test_keys_and_random_payloads(broker, perf, observer, keys):
    workload = perf.workload(keyDistributor=keys, producerRate=1_000, randomBytesRatio=0.3, randomizedPayloadPoolSize=3)
    run = perf.start(workload, "-b", broker.address, "--groups=0", "--producer-property=batch.size=1000")
    run.await_text("  running")
    [topic] = observer.topics()
    records = observer.records(topic, 800)
    until("both partitions get records", lambda: all(observer.ends(topic)))
    assert observer.groups() == []
    run.interrupt()
    distinct = {record.key() for record in records}
    if keys == "NO_KEY":
        assert distinct == {None}
    else:
        # Among 800 draws from 10,000 keys, 30 to 60 repeat.
        assert len(distinct) in ([800] if keys == "KEY_ROUND_ROBIN" else range(650, 800))
        assert all(record.partition() == murmur2(record.key(), 2) for record in records)
    assert len({record.value()[NUMBER_BYTES:30] for record in records}) == 3
    assert {record.value()[30:] for record in records} == {bytes(70)}


def test_a_payload_file_is_found_above_the_workload(broker, perf, observer, tmp_path):
    payload = bytes(range(200))
    for folder in ("payload", "workloads"):
        (tmp_path / "my checkout" / folder).mkdir(parents=True)
    (tmp_path / "my checkout/payload/200.data").write_bytes(payload)
    workload = perf.workload(useRandomizedPayloads="false", payloadFile="payload/200.data", messageSize=200)
    run = perf.start(workload.rename(tmp_path / "my checkout/workloads/a.yaml"), "-b", broker.address)
    run.await_text("  running")
    [topic] = observer.topics()
    assert {record.value()[NUMBER_BYTES:] for record in observer.records(topic, 10)} == {payload[NUMBER_BYTES:]}
    run.interrupt()


@pytest.mark.parametrize(("automatic", "interval_ms", "commits"), [
    ("false", 3_600_000, True), ("true", 100, True), ("true", 3_600_000, False),
])
def test_offsets_are_committed_as_the_driver_says(broker, perf, observer, automatic, interval_ms, commits):
    driver = perf.driver(consumerConfig={"enable.auto.commit": automatic, "auto.commit.interval.ms": interval_ms})
    run = perf.start(perf.workload(), "-b", broker.address, "--driver", driver).await_text("  running")
    [topic], [group] = observer.topics(), observer.groups()
    if commits:
        until("offsets are committed", lambda: observer.committed(group) >= 30)
    else:
        until("records are stored", lambda: sum(observer.ends(topic)) >= 100)
        assert observer.committed(group) == 0
    run.interrupt()


def test_the_rate_is_of_all_producers_and_the_warm_up_is_not_measured(broker, perf):
    workload = perf.workload(topics=2, producersPerTopic=2, subscriptionsPerTopic=3, producerRate=40)
    trial = perf.start(workload, "-b", broker.address, "--warm-up=1s", "--duration=2s", "--threads=3", "--json").trial()
    assert (trial["rate"], trial["seconds"], trial["generator"]["threads"]) == (40, 2, 3)
    timed = {kind: sum(second[kind]["records"] for second in trial["timeline"]) for kind in ("publish", "end_to_end")}
    sent = 80 - trial["unsent"]
    assert timed == {"publish": sent, "end_to_end": 3 * sent}
    assert sent < trial["acknowledged"] <= 120


def test_consumers_pause_for_a_backlog_and_then_read_it(broker, perf, observer):
    workload = perf.workload(consumerBacklogSizeGB=100, producerRate=1_000)
    trial = perf.start(workload, "-b", broker.address, "--backlog=200KB", "--duration=1s", "--json").trial()
    assert trial["acknowledged"] >= 2_000
    assert trial["backlog"]["drain_seconds"] is not None
    assert trial["end_to_end"]["max_ms"] > 1_000
    observer.await_clean()


@pytest.mark.default_cases(name=["keys"])
@pytest.mark.parametrize("name", ["keys", "bulk", "fan-out", "many-producers", "durable", "backlog"])
def test_built_in_workloads_run(broker, perf, observer, name):
    flags = ["--rate=50", "--warm-up=0s", "--duration=1s", *(["--backlog=50KB"] if name == "backlog" else [])]
    run = perf.start(name, "-b", broker.address, *flags, QUICK_REBALANCE, on_terminal=False).finish()
    assert "records checked, 0 lost, 0 duplicated." in run.output
    assert "end-to-end p99" in run.output
    assert ("backlog drained" in run.output) == (name == "backlog")
    assert "\x1b" not in run.errors
    observer.await_clean()
