"""Is `__remote_log_metadata` read completely or not at all, written whenever space depends on it, and swept?"""

import time
import uuid

import pytest

from cluster.test_findings import report
from harness.batch import Batch, decode_all
from harness.broker import SLOWNESS
from harness.cluster import Cluster
from harness.compressed import compressed
from harness.errors import KAFKA_STORAGE_ERROR
from harness.links import NoLinks
from harness.machine import SmallDisk
from harness.quorum import QuorumCluster
from harness.secure_cluster import READ, TOPIC, WRITE, SecureCluster, Security
from harness.session import Session
from harness.toolbox import Toolbox
from harness.topics import create_topic
from harness.waiting import until, until_equal
from tiered.logs import (
    LAST_COPIED,
    LOCAL_START,
    LOG_START,
    SEGMENT_RECORDS,
    TIERED_TOPIC,
    TOPIC_RESOURCE,
    Log,
    tiered_settings,
)
from tiered.records import COPY_FINISHED, COPY_STARTED, DELETION_FINISHED, DELETION_STARTED, segment_records

METADATA = "__remote_log_metadata"
SKIP_LOST = "corelane.remote.metadata.skip.lost"
FAILS = "the metadata topic of tiered storage fails"
FLOOR = "corelane.log.dir.min.free.bytes"
MIB = 1 << 20


def settings(store):
    return tiered_settings(store) | {"rlmm.config.remote.log.metadata.topic.num.partitions": 1}


@pytest.fixture
def node(brokers, store):
    return brokers.create("corelane-2", **settings(store)).start()


@pytest.fixture
def toolbox():
    toolbox = Toolbox()
    yield toolbox
    toolbox.close()


def await_line(broker, *parts):
    """Waits for a line of the broker's log that has all these parts."""

    def look():
        return any(all(part in line for part in parts) for line in broker.log_path.read_text().splitlines())

    until(f"the broker logs {parts}", look)


def is_reported(broker, text):
    return text in str(report(broker)["findings"])


def tiered_log(broker, topic, segments=4):
    log = Log.create(broker, topic)
    end = log.fill(segments)
    log.await_tiered()
    return log, end


def delete_topic(broker, topic):
    with Session(broker.address) as session:
        assert session.call("DeleteTopics", 5, topic_names=[topic]).topics[0].error == 0


def append(broker, *batches):
    with Session(broker.address) as session:
        for batch in batches:
            assert session.produce(METADATA, batch).error == 0


def states(broker, topic):
    """The state of each of the topic's segments after its last record."""
    name = bytes([len(topic) + 1]) + topic.encode()
    with Session(broker.address) as session:
        values = [value for batch in decode_all(session.fetch(METADATA, 0).records) for value in batch.values]
    id_at = 3 + len(name) + 21
    of_topic = [value for value in values if value[3:].startswith(name)]
    last = {value[id_at : id_at + 16]: value[-2] if value[1] == 1 else COPY_STARTED for value in of_topic}
    return list(last.values())


def test_a_deleted_topic_is_swept_once_the_store_shows_its_marker(node, store):
    gone, _ = tiered_log(node, "gone")
    kept, end = tiered_log(node, "kept")
    # To this broker, a topic that it has never seen may be newer than its metadata.
    unknown = uuid.uuid4()
    records = segment_records("unknown", unknown, 0, COPY_FINISHED)
    records += segment_records("unknown", unknown, 1, DELETION_STARTED)
    mounted = store.rename(store.with_name("mounted"))
    store.mkdir()
    append(node, Batch(records))
    delete_topic(node, "gone")
    await_line(node, "could not be deleted", "marker")
    assert set(states(node, "gone")) == {COPY_FINISHED}

    mounted.rename(store)
    until_equal(lambda: set(states(node, "gone")), {DELETION_FINISHED})
    assert gone.objects(store) == []
    until_equal(lambda: states(node, "unknown"), [COPY_FINISHED, DELETION_FINISHED])
    kept.check(0, end)


def test_an_object_that_cannot_be_deleted_keeps_no_other(node, store):
    logs = [tiered_log(node, topic, 7)[0] for topic in ("first", "second")]
    records = Log(node, METADATA).offset(-1)
    too_long = Log.create(node, "x" * 249)
    too_long.fill(2)
    Log(node, METADATA).await_offset(-1, records + 1)
    stuck = [log.objects(store, "*.log")[0] for log in logs]
    for file in stuck:
        file.unlink()
        file.mkdir()
    for log in (too_long, *logs):
        delete_topic(node, log.topic)
    until_equal(lambda: [file for log in logs for file in log.objects(store)], stuck)
    until_equal(lambda: sorted(states(node, "first")), [DELETION_STARTED] + [DELETION_FINISHED] * 5)
    for file in stuck:
        file.rmdir()
    until_equal(lambda: set(states(node, "first") + states(node, "second")), {DELETION_FINISHED})


def test_a_client_creates_the_topic_with_its_own_settings(tiered_broker):
    with Session(tiered_broker.address) as session:
        topic = session.call("Metadata", 1, topics=[{"name": METADATA}]).topics[0]
        assert (topic.error, len(topic.partitions)) == (0, 3)
        resource = {"resource_type": TOPIC_RESOURCE, "resource_name": METADATA, "configuration_keys": ["retention.ms"]}
        assert session.call("DescribeConfigs", 1, resources=[resource]).results[0].configs[0].value == "-1"


@pytest.mark.parametrize("policy", ["delete", pytest.param("compact,delete", marks=pytest.mark.full_only)])
def test_a_topic_with_a_retention_or_compaction_keeps_its_records(node, policy):
    expiring = {"retention.ms": 1, "internal.segment.bytes": 1024, "cleanup.policy": policy}
    create_topic(node, METADATA, **expiring)
    log, end = tiered_log(node, "orders", 8)
    # Two rounds of retention, of which the second has begun after the last upload.
    witness = Log.create(node, "witness", remote_storage_enable=None, local_retention_bytes=None, retention_ms=1)
    for _ in range(2):
        witness.await_offset(LOG_START, witness.fill(1))
    assert Log(node, METADATA).offset(LOG_START) == 0
    node.kill()
    node.start()
    log.check(0, end)


@pytest.mark.cluster
def test_a_survivor_below_the_minimum_isr_serves_remote_records_and_removes_no_segment(tmp_path, store):
    stale = settings(store) | {"replica.high.watermark.checkpoint.interval.ms": 3_600_000}
    with Cluster(tmp_path, ["corelane"] * 2, None, links=NoLinks, controller="corelane", settings=stale) as cluster:
        cluster.controller.settings["remote.log.storage.system.enable"] = "true"
        cluster.start()
        log = create_topics(cluster, [1, 2], [1], min_insync_replicas=2, unclean_leader_election_enable="true")
        log.fill(4)
        log.await_tiered()
        log.alter(local_retention_bytes=-2)
        end = log.fill(2)
        log.await_offset(LAST_COPIED, 5 * SEGMENT_RECORDS - 1)
        local_start = log.offset(LOCAL_START)
        cluster.kill(2)
        cluster.kill(1)
        cluster.start_broker(1)
        cluster.await_leader("orders", 1)
        log.alter(local_retention_bytes=1)
        await_line(log.broker, FAILS, "OFFSET_NOT_AVAILABLE")
        log.check(0, end)
        assert log.offset(LOCAL_START) == local_start

        cluster.start_broker(2)
        log.await_tiered()
        log.check(0, end)


def after_removed_record(broker):
    """The controller refuses the removal while a topic is tiered."""
    tiered_log(broker, "first")
    delete_topic(broker, "first")
    with Session(broker.address) as session:
        topics = [{"name": METADATA, "partitions": [{"index": 0, "offset": 1}]}]
        assert session.call("DeleteRecords", 2, topics=topics).topics[0].partitions[0].error == 0
    return tiered_log(broker, "orders")[0]


def before_foreign_record(broker):
    log, _ = tiered_log(broker, "orders")
    append(broker, Batch([(None, b"hello")]))
    return log


@pytest.mark.parametrize(
    ("damage", "cause"),
    [
        (after_removed_record, "were removed"),
        pytest.param(before_foreign_record, "cannot be read", marks=pytest.mark.full_only),
    ],
)
def test_lost_records_stop_tiering_until_the_operator_accepts_them(node, damage, cause):
    log = damage(node)
    node.stop()
    node.start()
    await_line(node, FAILS, cause, f"{SKIP_LOST}=true")
    local_start = log.offset(LOCAL_START)
    end = log.fill(3)
    with Session(node.address) as session:
        answer = session.fetch(log.topic, 0, max_wait_ms=500, min_bytes=1)
    assert not answer.records and answer.error != 1, "a consumer neither reads nor skips"
    assert (log.offset(LOG_START), log.offset(LOCAL_START)) == (0, local_start)

    node.stop()
    node.settings[SKIP_LOST] = "true"
    node.start()
    log.await_tiered()
    log.check(0, end)
    await_line(node, "lost records are skipped", cause)


def check_uploads_without_room(node, take_room):
    tiered_log(node, "first", 2)
    log = Log.create(node, "orders", local_retention_bytes=None, remote_log_copy_disable="true")
    end = log.fill(10)
    take_room()
    await_line(node, "nearly full")
    with Session(node.address) as session:
        assert session.produce("first", Batch([(None, b"refused")])).error == KAFKA_STORAGE_ERROR
    # The brokers of a cluster write as ordinary producers.
    append(node, Batch(segment_records("other", uuid.uuid4(), 0, COPY_FINISHED)))
    log.alter(remote_log_copy_disable="false", local_retention_bytes=1)
    log.await_tiered()
    log.check(0, end)


def test_uploads_go_on_below_the_minimum_free_space(node):
    def raise_floor():
        node.stop()
        node.settings[FLOOR] = 1 << 60
        node.start()

    check_uploads_without_room(node, raise_floor)


@pytest.mark.full_only
def test_uploads_free_a_full_disk(brokers, store, tmp_path):
    disk = SmallDisk(tmp_path / "disk", 96 * MIB)
    node = brokers.create("corelane-2", **settings(store), **{FLOOR: 16 * MIB})
    node.directory = disk.mount_point / "data"
    node.log_path = tmp_path / "output"
    node.before = disk.inside
    try:
        check_uploads_without_room(node.start(), disk.fill)
    finally:
        node.end()
        disk.unmount()


def create_topics(cluster, metadata_replicas, replicas, **configs):
    cluster.create_topic(METADATA, metadata_replicas, retention_ms=-1, **configs)
    cluster.create_topic("orders", replicas, **TIERED_TOPIC)
    return Log(cluster.brokers[replicas[0]], "orders")


@pytest.mark.full_only
def test_uploads_and_the_sweep_outlive_the_leader_of_the_metadata(tmp_path, toolbox, store):
    with QuorumCluster(tmp_path, toolbox, settings=settings(store)) as cluster:
        cluster.start()
        log = create_topics(cluster, [2, 3, 1], [1], min_insync_replicas=2)
        for victim, successor in [(2, 3), (3, 2)] * 3:
            cluster.repair()
            cluster.await_isr(METADATA, 1, 2, 3)
            cluster.elect(METADATA, victim, successor, 1)
            copied = log.offset(LAST_COPIED)
            log.fill(20)
            log.await_offset(LAST_COPIED, copied + 1)
            cluster.kill(victim)
            end = log.fill(3)
            log.await_tiered()
        cluster.start_broker(victim)
        cluster.await_isr(METADATA, 1, 2, 3)
        # It replays from the new leader.
        cluster.kill(1)
        cluster.start_broker(1)
        log.check(0, end)

        leader = cluster.await_leader(METADATA, 2, 3)
        cluster.delete_topic("orders")
        until_equal(lambda: log.objects(store), [])
        until("the deletions are recorded", lambda: DELETION_FINISHED in states(leader, "orders"))


@pytest.mark.full_only
def test_a_broker_that_has_read_lost_records_deletes_nothing_until_its_restart(tmp_path, toolbox, store):
    with QuorumCluster(tmp_path, toolbox, settings=settings(store)) as cluster:
        cluster.start()
        log = create_topics(cluster, [2, 3], [1], min_insync_replicas=1, unclean_leader_election_enable="true")
        cluster.kill(3)
        cluster.await_isr(METADATA, 2)
        log.fill(4)
        local_start = log.await_tiered()
        cluster.kill(2)
        cluster.start_broker(3)
        cluster.await_leader(METADATA, 3)
        log.fill(4)
        until("it is reported", lambda: is_reported(log.broker, "was truncated"), 120)
        assert (log.offset(LOG_START), log.offset(LOCAL_START)) == (0, local_start)

        cluster.kill(1)
        cluster.start_broker(1)
        until("the report is clear", lambda: not is_reported(log.broker, "was truncated"))


@pytest.mark.full_only
def test_the_inter_broker_login_is_told_which_acls_it_lacks(tmp_path, toolbox, store):
    class Tiered(Security):
        def __init__(self, directory):
            super().__init__(directory)
            self.of_all |= settings(store) | {"rlmm.config.remote.log.metadata.topic.replication.factor": 2}
            self.of_brokers |= self.of_all

    with SecureCluster(tmp_path, ["corelane"] * 2, toolbox, Tiered, controller="corelane") as cluster:
        cluster.start()
        cluster.create_topic("orders", [1], [2], **TIERED_TOPIC)
        logs = [Log(cluster.brokers[number], "orders", number - 1) for number in (1, 2)]
        ends = [log.fill(4) for log in logs]
        leader = cluster.await_leader(METADATA, 1, 2)
        refused = next(log for log in logs if log.broker is not leader)
        await_line(refused.broker, FAILS, "the inter-broker login needs ACLs for Read and Write")
        until("it is reported", lambda: is_reported(refused.broker, "TOPIC_AUTHORIZATION_FAILED"), 120)
        assert refused.offset(LOCAL_START) == 0

        acl = {"resource_type": TOPIC, "resource_name": METADATA, "resource_pattern_type": 3, "principal": "User:nodes"}
        creations = [acl | {"host": "*", "operation": it, "permission_type": 3} for it in (READ, WRITE)]
        assert all(result.error == 0 for result in cluster.change("CreateAcls", 3, creations=creations).results)
        until("the report is clear", lambda: not is_reported(refused.broker, "TOPIC_AUTHORIZATION_FAILED"))
        for log, end in zip(logs, ends, strict=True):
            log.await_tiered()
            log.check(0, end)


@pytest.mark.full_only
def test_a_start_does_not_wait_for_100_000_remote_segments(node, record_property):
    filler = create_topic(node, "filler")
    plain = Log.create(node, "plain", remote_storage_enable=None, local_retention_bytes=None)
    tiered_log(node, "first", 2)
    for base in range(0, 100_000, 1_000):
        starts = range(base, base + 1_000)
        records = [it for start in starts for it in segment_records("filler", filler, start, COPY_FINISHED)]
        append(node, compressed(Batch(records)) if base % 2_000 else Batch(records))
    log, end = tiered_log(node, "last")
    node.stop()

    began = time.monotonic()
    node.start()
    plain.fill(1)
    acknowledged = time.monotonic() - began
    log.check(0, end)
    replayed = time.monotonic() - began
    for step, seconds in (("first acknowledgement", acknowledged), ("first remote read", replayed)):
        record_property("table", ("seconds after a start with 100,000 remote segments", step, node.kind, seconds))
    assert acknowledged < 2 * SLOWNESS
