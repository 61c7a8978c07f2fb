"""Do Corelane and Kafka with Aiven's plugin read each other's uploads, and go on with each other's directories?"""

import json

import pytest

from harness.session import Session
from harness.tiered_kafka import plugin_settings, succeed
from harness.topics import create_topic
from harness.transactor import END_KEEPING
from harness.waiting import until
from tiered.ledger import SECONDS_MAX, Ledger, run_tiered, verify
from tiered.logs import LOCAL_START, LOG_END, SEGMENT_RECORDS, TIERED_TOPIC, TOPIC_RESOURCE, Log, alter, value_at
from tiered.test_lost_logs import begin_transaction, delete_before
from tiered.test_metadata_topic import METADATA

COMPRESSED = {
    "rsm.config.compression.enabled": "true",
    # Batches cross the ends of the chunks.
    "rsm.config.chunk.size": 2_500,
    "rsm.config.key.prefix": "kafka/",
    "rsm.config.custom.metadata.fields.include": "REMOTE_SIZE,OBJECT_PREFIX,OBJECT_KEY",
}


def begin(broker, configs=TIERED_TOPIC):
    create_topic(broker.start(), "ledger", **configs)
    ledger = Ledger(broker.address, "ledger")
    ledger.write()
    return ledger


def manifests(store):
    return [json.loads(file.read_text()) for file in sorted(store.rglob("*.rsm-manifest"))]


@pytest.mark.full_only
def test_kafka_tiers_a_directory_that_we_wrote(brokers, store):
    """Kafka needs a producer snapshot for each segment, also from the time before the topic was tiered."""
    ours = brokers.create("corelane-2", **{"node.id": 1})
    ledger = begin(ours, {"internal.segment.bytes": TIERED_TOPIC["internal.segment.bytes"]})
    kafka = succeed(ours, brokers.create("kafka", **plugin_settings(store)))
    assert alter(kafka, TOPIC_RESOURCE, "ledger", TIERED_TOPIC).error == 0
    ledger.await_tiered()
    ledger.check()
    assert verify(kafka.address, plugin_settings(store)) == (0, [])


@pytest.mark.full_only
def test_kafka_reads_our_uploads_and_continues_them(brokers, store):
    settings = plugin_settings(store) | {"node.id": 1}
    ours = brokers.create("corelane-2", **settings)
    ledger = begin(ours)
    ledger.await_tiered()
    local_start = ledger.offset(LOCAL_START)

    kafka = succeed(ours, brokers.create("kafka", **settings))
    assert ledger.offset(LOCAL_START) >= local_start
    ledger.await_kafka()
    ledger.check()
    ledger.write()
    ledger.await_tiered()
    ledger.check()
    assert verify(kafka.address, settings) == (0, [])
    starts = [manifest["remoteLogSegmentMetadata"]["startOffset"] for manifest in manifests(store)]
    assert starts.count(0) == 1, "Kafka has uploaded a segment again"


@pytest.mark.full_only
def test_kafka_reads_a_copy_with_later_commits_and_a_log_start(brokers, store):
    settings = plugin_settings(store) | {"node.id": 1}
    log = Log.create(brokers.create("corelane-2", **settings).start(), "t")
    spanning = begin_transaction(log, "spanning")
    end = log.fill(2)
    spanning.end(END_KEEPING, committed=True)
    log.await_offset(LOCAL_START, SEGMENT_RECORDS)
    delete_before(log, 6)
    assert [it["segmentIndexes"]["offset"]["position"] for it in manifests(store)] == [8]

    kafka = succeed(log.broker, brokers.create("kafka", **settings))
    with Session(kafka.address) as session:
        until("Kafka serves remote records", lambda: session.fetch("t", 6, max_wait_ms=500).records, SECONDS_MAX)
    assert Log(kafka, "t").read(6, end) == [value_at(offset) for offset in range(6, end)]


@pytest.mark.full_only
@pytest.mark.parametrize("more", [{}, COMPRESSED], ids=["plain", "compressed"])
def test_we_read_kafkas_uploads_and_continue_them(brokers, store, more):
    settings = plugin_settings(store) | {"node.id": 1} | more
    kafka = brokers.create("kafka", **settings)
    ledger = begin(kafka)
    ledger.await_tiered()
    ledger.check()
    assert {manifest["compression"] for manifest in manifests(store)} == {bool(more)}

    # The custom metadata of Kafka's segments names their prefix.
    settings |= {"rsm.config.key.prefix": "corelane/"} if more else {}
    ours = succeed(kafka, brokers.create("corelane-2", **settings))
    ledger.check()
    ledger.write()
    ledger.await_tiered()
    ledger.check()
    assert verify(ours.address, settings, "--records") == (0, [])


@pytest.mark.full_only
@pytest.mark.parametrize("more", [{}, COMPRESSED], ids=["plain", "compressed"])
def test_the_list_of_kafkas_uploads_is_rebuilt_for_both_kinds_of_broker(brokers, store, more):
    settings = plugin_settings(store) | {"node.id": 1, "rlmm.config.remote.log.metadata.topic.num.partitions": 1} | more
    kafka = brokers.create("kafka", **settings)
    ledger = begin(kafka)
    ledger.await_tiered()
    # Kafka goes on behind removed records, without their segments.
    records = Log(kafka, METADATA)
    delete_before(records, records.offset(LOG_END))
    kafka.stop()
    kafka.start()
    until("Kafka answers", lambda: verify(kafka.address, settings)[0] == 3, SECONDS_MAX)
    done = run_tiered("rebuild", kafka.address, settings)
    assert done.returncode == 0 and "brokers go on behind its lost records" in done.stdout, done
    ledger.await_kafka()
    ledger.check_records()
    assert verify(kafka.address, settings, "--records") == (0, [])

    succeed(kafka, brokers.create("corelane-2", **settings))
    ledger.check()
