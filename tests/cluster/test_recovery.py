"""What does a broker do with logs that are old, have large gaps or cannot be opened? What does its start change?"""

import shutil
import time

import pytest

from harness.batch import decode_all, small
from harness.message_set import GZIP, Message, wrap
from harness.nodes import CONTROLLER_ID
from harness.old_logs import MESSAGES, old_messages, old_segment, replace_segments
from harness.session import Session
from harness.waiting import until

ASKS_KAFKA = False
KAFKA, ONE_SHARD, TWO_SHARDS = 1, 2, 3
TOPIC_RESOURCE, EARLIEST = 2, -2
FAR = 3_000_000_000
CLEAN_STOP = ".kafka_cleanshutdown"


def create(cluster, name, *assignment):
    """Waits for nothing but the metadata."""
    assignments = [{"index": index, "broker_ids": replicas} for index, replicas in enumerate(assignment)]
    assert cluster.change("CreateTopics", 7, topics=[{"name": name, "assignments": assignments}]).topics[0].error == 0


def reassign(cluster, topic, replicas):
    topics = [{"name": topic, "partitions": [{"index": 0, "replicas": replicas}]}]
    assert cluster.change("AlterPartitionReassignments", 0, topics=topics).topics[0].partitions[0].error == 0


def test_followers_copy_old_formats_and_large_gaps_and_keep_them(cluster):
    now_ms = int(time.time() * 1000)
    near, far, after = (small(b"v", base_offset=at, leader_epoch=0).encode() for at in (0, FAR, FAR + 1))
    far_wrapper = wrap(GZIP, *(Message(b"%d" % at, b"v", now_ms, at, 1) for at in range(3)), offset=FAR + 2)
    logs = {
        "old-formats": ({0: old_segment(old_messages(now_ms))}, MESSAGES),
        "far-batch": ({0: near, FAR: far + after}, FAR + 2),
        "far-wrapper": ({0: b"", FAR: far_wrapper}, FAR + 3),
    }
    for topic in logs:
        cluster.create_topic(topic, [ONE_SHARD], retention_ms=-1)
    cluster.brokers[ONE_SHARD].stop()
    for topic, (segments, _) in logs.items():
        replace_segments(cluster.brokers[ONE_SHARD].directory / f"{topic}-0", segments)
    cluster.start_broker(ONE_SHARD)
    for topic in logs:
        # Kafka's follower shows that the leader serves them as Kafka expects.
        reassign(cluster, topic, [TWO_SHARDS, KAFKA])
    for topic in logs:
        cluster.await_isr(topic, TWO_SHARDS, KAFKA)
        reassign(cluster, topic, [TWO_SHARDS])
        cluster.await_isr(topic, TWO_SHARDS)

    broker = cluster.brokers[TWO_SHARDS]
    cluster.kill(TWO_SHARDS)
    # As after a loss of power, which checks most.
    (broker.directory / ".corelane_run").unlink()
    cluster.start_broker(TWO_SHARDS)
    for topic, (segments, end) in logs.items():
        cluster.await_leader(topic, TWO_SHARDS)
        assert cluster.log(TWO_SHARDS, topic) == b"".join(segments.values())
        with Session(broker.address) as session:
            assert session.end_offset(topic) == end
    assert (broker.directory / "far-batch-0" / f"{FAR:020}.log").read_bytes() == far + after
    with Session(broker.address) as session:
        assert decode_all(session.fetch("far-batch", 1).records)[0].base_offset == FAR
        assert session.fetch("far-wrapper", FAR).records == far_wrapper
    for topic in logs:
        cluster.delete_topic(topic)


def test_another_replica_leads_a_partition_that_cannot_be_created(cluster):
    in_the_way = cluster.brokers[TWO_SHARDS].directory / "blocked-0"
    in_the_way.write_bytes(b"")
    try:
        create(cluster, "blocked", [TWO_SHARDS, ONE_SHARD])
        cluster.await_leader("blocked", ONE_SHARD)
    finally:
        in_the_way.unlink()
    cluster.await_isr("blocked", TWO_SHARDS, ONE_SHARD)
    cluster.delete_topic("blocked")


def test_a_refused_log_is_handed_over_alone(cluster):
    cluster.create_topic("healthy", [ONE_SHARD, TWO_SHARDS])
    before = cluster.partition("healthy")
    refused = cluster.brokers[ONE_SHARD].directory / "refused-0"
    refused.mkdir()
    (refused / "partition.metadata").write_text("damaged")
    create(cluster, "refused", [ONE_SHARD, TWO_SHARDS])
    cluster.await_leader("refused", TWO_SHARDS)
    cluster.await_isr("refused", TWO_SHARDS)
    assert cluster.partition("healthy") == before
    assert [path.name for path in refused.iterdir()] == ["partition.metadata"]

    cluster.kill(ONE_SHARD)
    shutil.rmtree(refused)
    cluster.start_broker(ONE_SHARD)
    cluster.await_isr("refused", ONE_SHARD, TWO_SHARDS)
    for topic in ["healthy", "refused"]:
        cluster.delete_topic(topic)


@pytest.mark.only_controller("kafka")
def test_tiered_topics_are_neither_led_nor_followed(cluster):
    """One is created so, and one becomes tiered while it is in use."""
    tiered = {"name": "remote.storage.enable", "value": "true"}
    assignments = [{"index": 0, "broker_ids": [ONE_SHARD, TWO_SHARDS]}]
    born = {"name": "born-tiered", "assignments": assignments, "configs": [tiered]}
    assert cluster.change("CreateTopics", 7, topics=[born]).topics[0].error == 0
    cluster.create_topic("made-tiered", [TWO_SHARDS, ONE_SHARD])
    with Session(cluster.brokers[TWO_SHARDS].address) as session:
        assert session.produce("made-tiered", small(b"kept")).error == 0
    stored = cluster.await_equal_logs("made-tiered")
    made = {"type": TOPIC_RESOURCE, "name": "made-tiered", "configs": [tiered | {"operation": 0}]}
    assert cluster.change("IncrementalAlterConfigs", 1, resources=[made]).results[0].error == 0
    try:
        for number in (ONE_SHARD, TWO_SHARDS):
            with Session(cluster.brokers[number].address) as session:
                for topic in ("born-tiered", "made-tiered"):
                    assert session.produce(topic, small(b"refused"), acks=1).error != 0
                    assert session.list_offset(topic, EARLIEST).error != 0
            assert "remote.storage.enable" in cluster.brokers[number].log_path.read_text()
            assert cluster.log(number, "made-tiered") == stored
    finally:
        for topic in ("born-tiered", "made-tiered"):
            cluster.delete_topic(topic)


def test_a_refused_log_gives_way_to_an_eligible_leader_replica(cluster):
    cluster.create_topic("eligible", [ONE_SHARD, TWO_SHARDS], min_insync_replicas=2)
    for number in [ONE_SHARD, TWO_SHARDS]:
        cluster.brokers[number].stop()
    refused = cluster.brokers[ONE_SHARD].directory / "eligible-0"
    (refused / "partition.metadata").write_text("damaged")
    # The first one to return is elected, and is then the only replica in sync.
    for number in [ONE_SHARD, TWO_SHARDS]:
        cluster.start_broker(number)
    cluster.await_leader("eligible", TWO_SHARDS)
    cluster.delete_topic("eligible")
    until("its files are gone", lambda: not refused.exists())


def test_a_replica_whose_refused_log_was_removed_is_not_eligible(cluster):
    cluster.create_topic("removed", [TWO_SHARDS, ONE_SHARD], min_insync_replicas=2)
    damaged, complete = cluster.brokers[ONE_SHARD], cluster.brokers[TWO_SHARDS]
    with Session(complete.address) as session:
        assert session.produce("removed", small(b"on both")).error == 0
    damaged.stop()
    (damaged.directory / "removed-0" / "partition.metadata").write_text("damaged")
    cluster.start_broker(ONE_SHARD)
    damaged.stop()
    shutil.rmtree(damaged.directory / "removed-0")
    complete.stop()
    for number in [ONE_SHARD, TWO_SHARDS]:
        cluster.start_broker(number)
    cluster.await_isr("removed", ONE_SHARD, TWO_SHARDS)
    assert b"on both" in cluster.await_equal_logs("removed")
    cluster.delete_topic("removed")


def test_a_start_that_reaches_no_controller_keeps_the_clean_stop(cluster):
    broker = cluster.brokers[ONE_SHARD]
    broker.stop()
    stopped = (broker.directory / CLEAN_STOP).read_bytes()
    told = broker.log_path.stat().st_size
    cluster.links.refuse(ONE_SHARD, CONTROLLER_ID)
    cluster.spawn(broker)
    until("the broker misses the controller", lambda: b"no controller can be" in broker.log_path.read_bytes()[told:])
    broker.stop()
    assert (broker.directory / CLEAN_STOP).read_bytes() == stopped
    cluster.repair()
    assert not (broker.directory / CLEAN_STOP).exists()


def test_strays_are_put_aside_before_any_log_is_opened(cluster):
    """Later, the directory of a topic that is just being created would look like a stray too."""
    broker = cluster.brokers[TWO_SHARDS]
    broker.stop()
    (broker.directory / "unknown-0").mkdir()
    create(cluster, "meanwhile", *[[ONE_SHARD, TWO_SHARDS]] * 4)
    cluster.start_broker(TWO_SHARDS)
    (stray,) = broker.directory.glob("unknown-0.*-stray")
    created = [path.stat().st_mtime_ns for path in broker.directory.glob("meanwhile-?/partition.metadata")]
    assert len(created) == 4 and stray.stat().st_ctime_ns <= min(created)
    cluster.delete_topic("meanwhile")
