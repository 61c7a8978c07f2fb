"""Does `corelane tiered rebuild` give consumers their records back, and no record that was deleted or left aside?"""

import shutil

import pytest

from harness.batch import Batch
from harness.cluster import Cluster
from harness.links import NoLinks
from harness.session import Session
from harness.topics import create_topic
from harness.waiting import until
from tiered.ledger import run_tiered, verify
from tiered.logs import LAST_COPIED, LOG_START, SEGMENT_RECORDS, TIERED_TOPIC, Log
from tiered.test_lost_logs import delete_before, lose
from tiered.test_metadata_topic import FAILS, METADATA, append, await_line, delete_topic, settings, tiered_log

STOPPED, DAMAGED = 1, 3
REPAIRED = f"{METADATA}-0: brokers go on behind its lost records"
OTHER_ID = "A" * 22


@pytest.fixture
def node(brokers, store):
    """Its list has tiny segments until it is damaged. They would refuse the batch of a rebuild."""
    node = brokers.create("corelane-2", **settings(store)).start()
    create_topic(node, METADATA, **{"internal.segment.bytes": 1024, "retention.ms": -1})
    return node


def rebuild(node, store, *more):
    done = run_tiered("rebuild", node.address, settings(store), *more)
    assert done.stdout, done
    return done.returncode, done.stdout.splitlines()


def contents(store):
    return {file: file.read_bytes() for file in store.rglob("*") if file.is_file()}


def empty_list(node):
    """No broker can notice this loss."""
    Log(node, METADATA).alter(internal_segment_bytes=None)
    lose(Log(node, METADATA))


def expire_list(node):
    """Leaves the last segment, as retention does."""
    Log(node, METADATA).alter(internal_segment_bytes=None)
    node.stop()
    folder = node.directory / f"{METADATA}-0"
    last = max(folder.glob("*.log")).stem
    for file in folder.glob("0*"):
        if file.stem < last:
            file.unlink()
    node.start()
    await_line(node, FAILS, "were removed")


def spoil_list(node):
    empty_list(node)
    append(node, Batch([(None, b"hello")]))
    await_line(node, FAILS, "cannot be read")


@pytest.mark.parametrize("damage", [expire_list, empty_list, pytest.param(spoil_list, marks=pytest.mark.full_only)])
def test_consumers_get_their_records_again(node, store, damage):
    log, end = tiered_log(node, "orders", 8)
    damage(node)
    before = contents(store)
    records = Log(node, METADATA).offset(-1)
    status, preview = rebuild(node, store, "--dry-run")
    assert status == 0 and preview[0].startswith("orders-0: would list"), preview
    assert Log(node, METADATA).offset(-1) == records

    status, lines = rebuild(node, store)
    assert (status, lines) == (0, [it.replace("would list", "listed").replace("would go", "go") for it in preview])
    assert (REPAIRED in lines) == (damage is not empty_list)
    log.check(0, end)
    assert contents(store) == before
    assert verify(node.address, settings(store), "--records") == (0, [])
    assert rebuild(node, store) == (0, ["1 tiered partition: listed 0 segments, 0 gaps, 0 stopped"])

    node.kill()
    node.start()
    end = log.fill(2)
    log.await_tiered()
    log.check(0, end)


def test_deleted_records_and_topics_stay_deleted(node, store, tmp_path):
    tiered_log(node, "gone", 2)
    log, end = tiered_log(node, "orders")
    backup = shutil.copytree(store, tmp_path / "backup")
    start = SEGMENT_RECORDS + 7
    delete_before(log, start)
    delete_topic(node, "gone")
    until("the objects are deleted", lambda: len(list(store.rglob("*.log"))) == 2)
    empty_list(node)
    shutil.copytree(backup, store, dirs_exist_ok=True)
    assert rebuild(node, store) == (0, [
        f"orders-0: listed 2 segments with the offsets {start} to {3 * SEGMENT_RECORDS - 1}",
        "orders-0: left out: 1 deleted, 0 diverged, 0 redundant",
        "1 tiered partition: listed 2 segments, 0 gaps, 0 stopped",
    ])  # fmt: skip
    log.check(start, end)
    lose(log)
    log.check(start, end - SEGMENT_RECORDS)


def test_diverged_records_stay_aside(node, store, tmp_path):
    log, _ = tiered_log(node, "orders", 2)
    folder = node.directory / "orders-0"
    node.stop()
    backup = shutil.copytree(folder, tmp_path / "backup")
    node.start()
    log.fill(3)
    log.await_tiered()
    aside = set(log.objects(store, "*.log")[2:])
    node.stop()
    shutil.rmtree(folder)
    backup.rename(folder)
    node.start()
    end = log.fill(3)
    log.await_tiered()
    empty_list(node)
    status, lines = rebuild(node, store)
    assert (status, lines[1]) == (0, "orders-0: left out: 0 deleted, 2 diverged, 0 redundant"), lines
    log.check(0, end)
    _, findings = verify(node.address, settings(store))
    assert {store / it["key"] for it in findings if it["key"].endswith(".log")} == aside


def test_a_wrong_store_or_two_histories_repair_nothing(node, store, tmp_path):
    log, end = tiered_log(node, "orders", 8)
    other = Log.create(node, "other")
    other.fill(2)
    other.await_tiered()
    expire_list(node)
    (tmp_path / "empty").mkdir()
    records = Log(node, METADATA).offset(-1)
    status, lines = rebuild(node, tmp_path / "empty")
    assert status == DAMAGED and lines[0].startswith("orders-0: gap: the store has no copy of the offsets 0 to"), lines
    assert Log(node, METADATA).offset(-1) == records

    # A copy with the same offsets and epoch, and other records.
    manifest = log.objects(store, "*.rsm-manifest")[0]
    twin = manifest.with_name(f"{0:020}-{OTHER_ID}.rsm-manifest")
    twin.write_text(manifest.read_text().replace(manifest.stem[21:], OTHER_ID))
    shutil.copy(manifest.with_suffix(".indexes"), twin.with_suffix(".indexes"))
    shutil.copy(other.objects(store, "*.log")[0], twin.with_suffix(".log"))
    status, lines = rebuild(node, store)
    assert status == STOPPED and lines[0].startswith("orders-0: stopped:"), lines
    assert twin.name in lines[0] and f"differ at offset {SEGMENT_RECORDS - 1}" in lines[0]
    assert REPAIRED not in lines

    twin.unlink()
    assert rebuild(node, store)[0] == 0
    log.check(0, end)


@pytest.mark.cluster
@pytest.mark.full_only
def test_a_cluster_serves_all_records_after_the_loss_of_every_replica_of_the_list(tmp_path, store):
    kinds = ["corelane"] * 3
    with Cluster(tmp_path, kinds, None, links=NoLinks, controller="corelane", settings=settings(store)) as cluster:
        cluster.controller.settings["remote.log.storage.system.enable"] = "true"
        cluster.start()
        cluster.create_topic(METADATA, [3], retention_ms=-1)
        cluster.create_topic("orders", [1, 2], **TIERED_TOPIC)
        log = Log(cluster.brokers[1], "orders")
        end = log.fill(4)
        log.await_tiered()
        assert log.offset(LAST_COPIED) > log.offset(LOG_START)
        for broker in cluster.brokers.values():
            broker.stop()
        shutil.rmtree(cluster.brokers[3].directory / f"{METADATA}-0")
        cluster.repair()
        cluster.await_isr("orders", 1, 2)
        cluster.await_leader(METADATA, 3)
        leader = cluster.await_leader("orders", 1, 2)
        with Session(leader.address) as session:
            assert not session.fetch("orders", 0, max_wait_ms=500, min_bytes=1).records
        assert rebuild(leader, store)[0] == 0
        for order in ([1, 2], [2, 1]):
            cluster.elect("orders", *order)
            Log(cluster.brokers[order[0]], "orders").check(0, end)
