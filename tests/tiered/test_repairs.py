"""A copy that is lost or corrupt costs no local segment, and is uploaded again."""

import shutil

import pytest

from harness.batch import small
from harness.cluster import Cluster
from harness.drivers import Confluent
from harness.links import NoLinks
from harness.object_stores import S3Mock
from harness.session import Session, until_ready
from harness.transactor import END_KEEPING, Transactor
from harness.waiting import until, until_equal
from tiered.logs import (
    LAST_COPIED,
    LOCAL_START,
    QUICK_TIERING,
    SEGMENT_BYTES,
    SEGMENT_RECORDS,
    TIERED_TOPIC,
    VALUE_BYTES,
    Log,
    tiered_settings,
)

SUFFIXES = ["log", "indexes", "rsm-manifest"]


def copied_log(broker, topic):
    """Three copies, whose segments are all local."""
    log = Log.create(broker, topic, local_retention_bytes=None)
    log.await_offset(LAST_COPIED, log.fill(4) - SEGMENT_RECORDS - 1)
    return log


def await_replaced(log, store, lost):
    """Waits until the objects that belong with `lost` are deleted."""
    until("the lost copy is replaced", lambda: not log.objects(store, f"{lost.stem}.*"))


@pytest.mark.parametrize("suffix", SUFFIXES)
@pytest.mark.parametrize("damage", ["removed", "shortened"])
@pytest.mark.one_of("damage")
def test_a_lost_copy_is_uploaded_again_long_before_its_segment_goes(shared_broker, shared_store, topic, suffix, damage):
    log = copied_log(shared_broker, topic)
    lost = log.objects(shared_store, f"*.{suffix}")[1]
    if damage == "removed":
        lost.unlink()
    else:
        lost.write_bytes(lost.read_bytes()[:-1])
    await_replaced(log, shared_store, lost)
    assert log.remote_bases(shared_store) == [0, SEGMENT_RECORDS, 2 * SEGMENT_RECORDS]
    log.alter(local_retention_bytes=1)
    log.await_tiered()
    log.check(0, 4 * SEGMENT_RECORDS)


def test_a_lost_copy_keeps_its_segment_until_the_new_one_is_stored(brokers):
    with S3Mock() as mock:
        broker = brokers.create("corelane-2", **QUICK_TIERING | mock.settings()).start()
        log = copied_log(broker, "t")
        mock.fail("PUT")
        del mock.objects[sorted(key for key in mock.objects if key.endswith(".log"))[1]]
        log.alter(local_retention_bytes=1)
        until("the broker names the copy", lambda: "so the local segment stays" in broker.output_tail(200))
        assert log.await_offset(LOCAL_START, SEGMENT_RECORDS) == SEGMENT_RECORDS
        broker.kill()
        mock.heal()
        broker.start()
        log.await_tiered()
        log.check(0, 4 * SEGMENT_RECORDS)
        broker.stop()


def test_an_empty_mount_point_gets_no_copy_again(tiered_broker, store):
    log = copied_log(tiered_broker, "t")
    objects = log.objects(store)
    mounted = store.rename(store.with_name("unmounted"))
    store.mkdir()
    log.alter(local_retention_bytes=1)
    until("the broker notices", lambda: "mount the directory" in tiered_broker.log_path.read_text())
    assert (list(store.iterdir()), log.offset(LOCAL_START)) == ([], 0)
    mounted.rename(store)
    log.await_tiered()
    assert log.objects(store) == objects


@pytest.fixture
def cluster(tmp_path, store):
    """Two brokers, which have not started yet. Only the first has a local retention."""
    settings = tiered_settings(store) | {
        "rlmm.config.remote.log.metadata.topic.replication.factor": 2,
        "rlmm.config.remote.log.metadata.topic.min.isr": 1,
    }
    with Cluster(tmp_path, ["corelane"] * 2, None, links=NoLinks, controller="corelane", settings=settings) as cluster:
        cluster.controller.settings["remote.log.storage.system.enable"] = "true"
        cluster.brokers[1].settings["log.local.retention.bytes"] = 1
        yield cluster


def log_that_only_the_follower_keeps(cluster):
    cluster.start()
    cluster.create_topic("t", [1, 2], **{name: value for name, value in TIERED_TOPIC.items() if "local" not in name})
    log = Log(cluster.brokers[1], "t")
    log.fill(4)
    log.await_tiered()
    return log


@pytest.mark.cluster
def test_a_follower_uploads_a_lost_copy_whose_segment_the_leader_has_removed(cluster, store):
    log = log_that_only_the_follower_keeps(cluster)
    until_equal(lambda: Log(cluster.brokers[2], "t").local_bases()[0], 0)
    lost = log.objects(store, "*.log")[1]
    lost.unlink()
    await_replaced(log, store, lost)
    log.check(0, 4 * SEGMENT_RECORDS)


@pytest.mark.cluster
@pytest.mark.full_only
def test_a_follower_with_a_clone_of_the_store_replaces_nothing(cluster, store, tmp_path):
    clone = tmp_path / "clone"
    clone.mkdir()
    cluster.brokers[2].settings["rsm.config.storage.root"] = clone
    log = log_that_only_the_follower_keeps(cluster)
    [marker] = store.glob("corelane-cluster-*")
    shutil.copy(marker, clone)
    objects = log.objects(store)
    until("the follower misses a copy", lambda: "so the local segment stays" in cluster.brokers[2].output_tail(200))
    # Each of these takes two rounds.
    for _ in range(15):
        end = log.fill(1)
        log.await_tiered()
    assert (log.objects(clone), log.objects(store)[: len(objects)]) == ([], objects)
    log.check(0, end)


@pytest.mark.full_only
@pytest.mark.parametrize("damaged", [None, "records", "aborts"])
def test_copies_of_an_earlier_release_are_read_back(brokers, store, format_5_program, damaged):
    broker = brokers.create("corelane-2", **tiered_settings(store))
    broker.binary = format_5_program
    log = Log.create(broker.start(), "t", local_retention_bytes=None)
    with Session(broker.address) as session:
        until_ready(lambda: session.call("FindCoordinator", 4, key_type=1, keys=["t"]).coordinators[0])
    writer = Transactor(broker.address, "t")
    writer.add("t")
    assert writer.write(broker.address, 9, "t") == {0}
    writer.end(END_KEEPING, committed=False)
    count = 3 * SEGMENT_BYTES // VALUE_BYTES
    with Session(broker.address) as session:
        until("the marker is there", lambda: session.end_offset("t") == 2)
        assert {session.produce("t", small(bytes(VALUE_BYTES))).error for _ in range(count)} == {0}
    last = log.local_bases()[-1]
    log.await_offset(LAST_COPIED, last - 1)
    broker.stop()
    objects = log.objects(store)
    first = log.objects(store, "*.indexes" if damaged == "aborts" else "*.log")[0]
    if damaged:
        contents = bytearray(first.read_bytes())
        # The object ends with the transaction index. This byte is a part of the producer's id.
        contents[-26] ^= 1
        first.write_bytes(contents)
    del broker.binary
    broker.start()
    log.alter(local_retention_bytes=1)
    log.await_offset(LOCAL_START, last)
    if damaged:
        assert f"{first.name} is corrupt" in broker.log_path.read_text()
        await_replaced(log, store, first)
    else:
        assert log.objects(store) == objects
    records = Confluent().consume(broker.address, "t", 0, read_committed=True)
    assert [record.offset for record in records] == list(range(2, 2 + count))
