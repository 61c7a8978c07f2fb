"""Does the end of tiering keep every record of the leader, and delete the objects whatever happens to the settings?"""

import shutil

import pytest

from cluster.test_forming import corelane
from harness.cluster import KINDS
from harness.drivers import Confluent
from harness.nodes import CorelaneBroker
from harness.session import Session
from harness.waiting import until, until_equal
from tiered.logs import (
    BROKER_RESOURCE,
    LAST_COPIED,
    LOCAL_START,
    LOG_START,
    SEGMENT_BYTES,
    TOPIC_RESOURCE,
    Log,
    alter,
)
from tiered.test_cluster import History, cluster, objects
from tiered.test_topic_life import INVALID_CONFIG
from tiered.test_wrong_store import remote_findings

__all__ = ["cluster"]

FLOOR = "corelane.log.dir.min.free.bytes"
SKIPS_COPIED = "follower.fetch.last.tiered.offset.enable"
OFF = {"remote_storage_enable": "false", "remote_log_delete_on_disable": "true"}
REMOVED = {"remote_storage_enable": None, "remote_log_delete_on_disable": None}
WHOLE_LOG_BYTES = 100 * SEGMENT_BYTES
NO_ROOM = "its disk has less than twice the minimum of free space"


def first_base(cluster, number):
    return min(Log(cluster.brokers[number], "t").local_bases(), default=None)


def with_short_followers(cluster, *followers):
    """Broker 1 leads t, and these followers have begun behind its uploads."""
    for broker in cluster.brokers.values():
        broker.settings[SKIPS_COPIED] = "true"
    founders = [number for number in (1, 2, 3) if number not in followers]
    history = History(cluster.start(), founders, tail_bytes=WHOLE_LOG_BYTES)
    history.fill(9)
    leader = history.log
    leader.await_offset(LAST_COPIED, leader.local_bases()[-1] - 1)
    # An empty follower skips nothing while the leader has offset 0 on its disk.
    history.log.alter(local_retention_bytes=len(cluster.log(1, "t")) - 2 * SEGMENT_BYTES)
    for number in founders:
        until("a segment is removed", lambda number=number: first_base(cluster, number) > 0)
    history.log.alter(local_retention_bytes=WHOLE_LOG_BYTES)
    history.assign(1, 2, 3)
    cluster.await_isr("t", 1, 2, 3)
    assert all(first_base(cluster, number) > first_base(cluster, 1) for number in followers)
    return history


def committed(history):
    """The offsets and values that a `read_committed` consumer gets from the leader."""
    log = history.log
    read = Confluent().consume(log.broker.address, "t", 0, log.offset(LOG_START), read_committed=True)
    return [(record.offset, record.value[:12]) for record in read]


def turn_off(history):
    """Returns the new log start, and the committed records from there on."""
    start = history.log.offset(LOCAL_START)
    kept = [record for record in committed(history) if record[0] >= start]
    history.log.alter(**OFF)
    until_equal(lambda: history.log.offset(LOG_START), start)
    return start, kept


def local_starts(cluster):
    done = corelane("offsets", "t", "--time", "earliest-local", "--replicas", "-b", cluster.brokers[1].address)
    assert done.returncode == 0, done
    return sorted(done.stdout.split())


@pytest.mark.cluster
def test_followers_fetch_the_records_of_the_leader_again(cluster, store):
    history = with_short_followers(cluster, 2, 3)
    epoch = cluster.partition("t").leader_epoch
    start, kept = turn_off(history)
    until_equal(lambda: objects(store), set())
    assert [first_base(cluster, number) for number in (2, 3)] == [start, start]
    assert local_starts(cluster) == [f"t:0:{number}:{start}" for number in (1, 2, 3)]
    assert (cluster.partition("t").leader_epoch, sorted(cluster.partition("t").isr)) == (epoch, [1, 2, 3])
    cluster.await_equal_logs("t")
    history.elect(3, 2, 1)
    assert committed(history) == kept
    history.plain.assert_is_known()


@pytest.mark.cluster
@pytest.mark.parametrize("ending", ["kill", "stop"])
@pytest.mark.default_cases(ending=["kill"])
def test_a_follower_that_leads_before_it_has_the_records_loses_none(cluster, store, ending):
    short = cluster.brokers[3]
    # Near its floor, it takes new records and fetches no old ones.
    short.settings[FLOOR] = int(shutil.disk_usage(store).free * 0.7)
    history = with_short_followers(cluster, 3)
    short_start = first_base(cluster, 3)
    start, kept = turn_off(history)
    history.log.alter(**REMOVED)
    history.elect(3, 2, 1)
    assert committed(history) == kept, "the store serves them meanwhile"
    # The copies may go while it is out of sync.
    getattr(short, ending)()
    cluster.start_broker(3)
    cluster.await_isr("t", 1, 2, 3)
    history.elect(3, 2, 1)
    assert history.log.offset(LOG_START) == start
    until("the cause is logged", lambda: NO_ROOM in short.log_path.read_text())
    assert {f"t:0:1:{start}", f"t:0:3:{short_start}"} < set(local_starts(cluster))
    [finding] = remote_findings(short)
    assert finding["kind"] == "remote_refetch_pending" and "on broker 3" in finding["cause"], finding

    assert alter(short, BROKER_RESOURCE, "3", {FLOOR: 0}).error == 0
    until_equal(lambda: (objects(store), first_base(cluster, 3)), (set(), start))
    assert committed(history) == kept
    assert remote_findings(short) == []


@pytest.mark.cluster
@pytest.mark.full_only
def test_a_follower_that_was_down_fetches_the_records_later(cluster, store):
    history = with_short_followers(cluster, 3)
    cluster.brokers[3].stop()
    start, kept = turn_off(history)
    until_equal(lambda: objects(store), set())
    history.log.alter(**REMOVED)
    cluster.start_broker(3)
    until_equal(lambda: first_base(cluster, 3), start)
    history.elect(3, 2, 1)
    assert committed(history) == kept


@pytest.mark.cluster
@pytest.mark.full_only
def test_a_follower_that_has_missed_a_pause_of_tiering_takes_no_record_for_expired(cluster, store):
    history = with_short_followers(cluster, 3)
    short = cluster.brokers[3]
    short.stop()
    start, kept = turn_off(history)
    until_equal(lambda: objects(store), set())
    history.log.alter(remote_storage_enable="true", remote_log_copy_disable="true", local_retention_bytes=None)
    cluster.start_broker(3)
    cluster.await_isr("t", 1, 2, 3)
    history.elect(3, 2, 1)
    until("the leader has seen the gap", lambda: remote_findings(short) or history.log.offset(LOG_START) > start)
    assert history.log.offset(LOG_START) == start
    assert [it["kind"] for it in remote_findings(short)] == ["remote_segment_missing"]
    history.elect(1, 2, 3)
    assert committed(history) == kept


@pytest.mark.cluster
@pytest.mark.full_only
def test_a_replica_of_an_earlier_release_keeps_tiering_on(cluster, format_5_program, monkeypatch):
    monkeypatch.setitem(KINDS, "released", type("ReleasedBroker", (CorelaneBroker,), {"binary": format_5_program}))
    history = History(cluster.start(), [1, 2, 3])
    cluster.change_program(3, "released")
    off = {name.replace("_", "."): value for name, value in OFF.items()}
    refused = alter(history.log.broker, TOPIC_RESOURCE, "t", off)
    assert refused.error == INVALID_CONFIG and refused.error_message.startswith("Broker 3 runs"), refused
    cluster.change_program(3, "corelane")
    history.log.alter(**OFF)


@pytest.mark.cluster
def test_an_empty_replica_skips_the_copies_of_a_log_that_is_all_local(cluster):
    for broker in cluster.brokers.values():
        broker.settings[SKIPS_COPIED] = "true"
    history = History(cluster.start(), [1], tail_bytes=WHOLE_LOG_BYTES)
    history.fill(5)
    _, start, *_, active = history.log.local_bases()
    history.log.await_offset(LAST_COPIED, active - 1)
    with Session(cluster.brokers[1].address) as session:
        asked = [{"name": "t", "partitions": [{"index": 0, "offset": start}]}]
        assert session.call("DeleteRecords", 2, topics=asked, timeout_ms=60_000).topics[0].partitions[0].error == 0
    history.assign(1, 2)
    cluster.await_isr("t", 1, 2)
    assert first_base(cluster, 2) == active


@pytest.mark.parametrize("is_killed", [False, True])
def test_the_deletion_outlives_its_setting(tiered_broker, store, is_killed):
    log = Log.create(tiered_broker, "t")
    end = log.fill(4)
    local_start = log.await_tiered()
    until_equal(log.local_bases, [local_start])
    away = store.rename(store.with_name("away"))
    log.alter(**OFF)
    log.alter(**REMOVED)
    if is_killed:
        until("the request is stored", (tiered_broker.directory / "t-0" / "remote-deletion-requested").exists)
        tiered_broker.kill()
        tiered_broker.start()
    away.rename(store)
    until_equal(lambda: log.objects(store), [])
    log.check(local_start, end)
