"""Every leader of a compacted partition gives the same result, and tombstones and markers still go in the end."""

import shutil
from functools import partial

import pytest
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition

from harness.batch import Batch
from harness.cleaning import CLEANING, COMPACTED, LOG_PASSES, await_passes, logged, served, write_until
from harness.cluster import Cluster
from harness.session import Session, until_ready
from harness.waiting import CHANGE_SECONDS_MAX, until

OFFSETS = "__consumer_offsets"
# The key of the marker's record, between its length and that of the value.
ABORT_MARKER = b"\x08\0\0\0\0\x0c"
BROKER_RESOURCE = 4


@pytest.fixture
def cluster(request, tmp_path, cluster_toolbox, monkeypatch):
    monkeypatch.setenv("RUST_LOG", LOG_PASSES)
    kinds = ["corelane", "corelane", getattr(request, "param", "corelane")]
    with Cluster(tmp_path, kinds, cluster_toolbox, controller="corelane", settings=CLEANING) as cluster:
        yield cluster.start()


def write(cluster, key=b"filler", value=b"x"):
    def is_written():
        with Session(cluster.await_leader("t", 1, 2, 3).address) as session:
            return session.produce("t", Batch([(key, value)])).error == 0

    until("the record is written", is_written)


def table_under(cluster, *replicas):
    """The last committed value of each key, once the first of these replicas leads."""
    cluster.await_isr("t", *replicas)
    cluster.elect("t", *replicas)
    leader = cluster.await_leader("t", replicas[0])
    consumer = Consumer({"bootstrap.servers": leader.address, "group.id": "reader", "enable.partition.eof": True,
                         "enable.auto.commit": False, "isolation.level": "read_committed"})
    consumer.assign([TopicPartition("t", 0, 0)])
    table = {}
    while not (message := consumer.poll(CHANGE_SECONDS_MAX)).error():
        table[message.key()] = message.value()
    consumer.close()
    assert message.error().code() == KafkaError._PARTITION_EOF
    return {key: value for key, value in table.items() if value and key != b"filler"}


def await_removal(cluster, topic, fill, content):
    brokers = [broker for broker in cluster.running() if not broker.is_reference]
    write_until(f"{content} is gone", fill, lambda: all(content not in served(broker, topic) for broker in brokers))


def begin(producer, key):
    producer.begin_transaction()
    producer.produce("t", b"value", key)
    assert producer.flush(CHANGE_SECONDS_MAX) == 0


@pytest.mark.parametrize("cluster", ["corelane", pytest.param("kafka", marks=pytest.mark.full_only)], indirect=True)
def test_a_returning_replica_revives_no_deleted_or_aborted_record(cluster):
    fill = partial(write, cluster)
    cluster.create_topic("t", [1, 2, 3], **COMPACTED)
    write(cluster, b"deleted", b"value")
    producer = Producer({"bootstrap.servers": cluster.address, "transactional.id": "writer",
                         "transaction.timeout.ms": 900_000, "log_level": 0})
    producer.init_transactions(CHANGE_SECONDS_MAX)
    begin(producer, b"aborted")
    cluster.brokers[3].stop()
    write(cluster, b"deleted", None)
    producer.abort_transaction(CHANGE_SECONDS_MAX)
    begin(producer, b"committed")
    producer.commit_transaction(CHANGE_SECONDS_MAX)

    # Broker 2 compacts as a follower, after a restart, and as the leader.
    await_passes(cluster.brokers[2], "t", fill)
    cluster.kill(2)
    cluster.start_broker(2)
    cluster.await_isr("t", 1, 2)
    cluster.elect("t", 2, 1, 3)
    await_passes(cluster.brokers[2], "t", fill)
    meanwhile = served(cluster.brokers[2], "t")

    cluster.start_broker(3)
    assert table_under(cluster, 3, 1, 2) == {b"committed": b"value"}
    assert ABORT_MARKER in meanwhile and b"aborted" not in meanwhile
    assert logged(cluster.brokers[2], "t", "corelane cluster move --from 3")
    await_removal(cluster, "t", fill, b"deleted")
    await_removal(cluster, "t", fill, ABORT_MARKER)


@pytest.mark.parametrize("way", ["restored", "moved away and back"])
def test_a_replica_that_nobody_has_waited_for_revives_no_deleted_or_aborted_record(cluster, way, tmp_path):
    fill = partial(write, cluster)
    old = cluster.brokers[3]
    cluster.create_topic("t", [1, 3], **COMPACTED)
    write(cluster, b"deleted", b"value")
    write(cluster, b"kept", b"value")
    producer = Producer({"bootstrap.servers": cluster.address, "transactional.id": "writer",
                         "transaction.timeout.ms": 900_000, "log_level": 0})
    producer.init_transactions(CHANGE_SECONDS_MAX)
    begin(producer, b"aborted")
    old.stop()
    if way == "restored":
        copy = shutil.copytree(old.directory / "t-0", tmp_path / "copy")
        cluster.start_broker(3)
    else:
        reassign(cluster, 1)
    write(cluster, b"deleted", None)
    producer.abort_transaction(CHANGE_SECONDS_MAX)
    begin(producer, b"committed")
    producer.commit_transaction(CHANGE_SECONDS_MAX)
    for content in (b"deleted", ABORT_MARKER):
        write_until(f"{content} is gone", fill, lambda it=content: it not in served(cluster.brokers[1], "t"))

    if way == "restored":
        old.stop()
        shutil.rmtree(old.directory / "t-0")
        shutil.copytree(copy, old.directory / "t-0")
    else:
        reassign(cluster, 1, 3)
    cluster.start_broker(3)
    assert table_under(cluster, 3, 1) == {b"kept": b"value", b"committed": b"value"}


def reassign(cluster, *replicas):
    topics = [{"name": "t", "partitions": [{"index": 0, "replicas": list(replicas)}]}]
    assert cluster.change("AlterPartitionReassignments", 0, topics=topics).topics[0].partitions[0].error == 0


def restart_with(cluster, number, settings):
    broker = cluster.brokers[number]
    broker.stop()
    broker.settings |= settings
    broker.write_properties()
    cluster.start_broker(number)


def test_a_warning_names_the_replica_in_sync_that_cannot_compact(cluster):
    fill = partial(write, cluster)
    warned = partial(logged, cluster.brokers[1], "t")
    restart_with(cluster, 2, {"log.cleaner.enable": "false"})
    cluster.create_topic("t", [1, 2], **COMPACTED)
    write(cluster, b"account", b"balance=100")
    write_until("the leader warns", fill, lambda: warned("replica=2 error=its cleaner is off"))
    with open(cluster.brokers[2].directory / "t-0" / f"{0:020}.log", "r+b") as segment:
        segment.seek(segment.read().index(b"balance=100"))
        segment.write(b"balance=900")
    restart_with(cluster, 2, {"log.cleaner.enable": "true"})
    write_until("the leader warns", fill, lambda: warned("replica=2 error=its log is corrupt"))


def throttle(cluster, number, rate):
    configs = [{"name": "follower.replication.throttled.rate", "operation": 0, "value": str(rate)}]
    resources = [{"type": BROKER_RESOURCE, "name": str(number), "configs": configs}]
    assert cluster.change("IncrementalAlterConfigs", 1, resources=resources).results[0].error == 0


def test_a_new_replica_copies_a_value_from_one_leader_and_its_tombstone_from_the_next(cluster):
    late = cluster.brokers[1]
    restart_with(cluster, 1, {"log.cleaner.backoff.ms": 24 * 3_600_000})
    cluster.create_topic("t", [1, 2], follower_replication_throttled_replicas="*", **COMPACTED)
    write(cluster, b"deleted", b"old value" * 10_000)
    await_passes(cluster.brokers[2], "t", partial(write, cluster))
    write(cluster, b"deleted", None)
    await_passes(cluster.brokers[2], "t", partial(write, cluster))

    throttle(cluster, 3, 1)
    cluster.elect("t", 1, 2, 3)
    until("the copy has begun", lambda: b"old value" in cluster.log(3, "t"))
    late.stop()
    await_passes(cluster.brokers[2], "t", partial(write, cluster))
    throttle(cluster, 3, 1 << 30)
    assert table_under(cluster, 3, 2) == {}
    # Broker 1 is no replica any more.
    await_removal(cluster, "t", partial(write, cluster), b"deleted")


def commit(cluster, group):
    topics = [{"name": "t", "partitions": [{"index": 0, "offset": 5}]}]
    with Session(cluster.await_leader(OFFSETS, 1, 2, 3).address) as session:
        ask = partial(session.call, "OffsetCommit", 8, group_id=group, topics=topics)
        assert until_ready(lambda: ask().topics[0].partitions[0]).error == 0


def test_a_returning_coordinator_revives_no_deleted_group(cluster):
    fill = partial(commit, cluster, "filler")
    cluster.create_topic("t", [1])
    cluster.create_topic(OFFSETS, [1, 2, 3], **COMPACTED)
    commit(cluster, "deleted")
    cluster.brokers[3].stop()
    with Session(cluster.await_leader(OFFSETS, 1, 2).address) as session:
        assert until_ready(lambda: session.call("DeleteGroups", 2, groups=["deleted"]).results[0]).error == 0
    await_passes(cluster.brokers[1], OFFSETS, fill)
    cluster.start_broker(3)
    cluster.await_isr(OFFSETS, 1, 2, 3)
    cluster.elect(OFFSETS, 3, 1, 2)
    with Session(cluster.await_leader(OFFSETS, 3).address) as session:
        assert until_ready(lambda: session.call("OffsetFetch", 7, group_id="deleted", topics=None)).topics == []
    await_removal(cluster, OFFSETS, fill, b"deleted")
