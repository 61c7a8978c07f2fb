"""A log that is written behind is reconfigured, deleted, moved, compacted or replicated, and its broker is killed."""

import os

import pytest

from crash.journal_files import token_files
from crash.write_behind import (
    FORCED,
    KILLS_MAX,
    PARTITIONS,
    TOPIC,
    Ledger,
    direct_bytes,
    forced,
    logs_behind,
    stored_end,
    tail_journals,
)
from harness.batch import Batch, decode_all
from harness.cleaning import CLEANING
from harness.disk_moves import ask_for, folders
from harness.session import Session
from harness.topics import create_topic
from harness.voting_cluster import BROKERS, VotingCluster
from harness.waiting import until
from start.test_log_directories import corelane, form

KEYS = 20


@pytest.fixture
def broker(brokers):
    return brokers.create("corelane-2", **forced(**CLEANING))


def test_a_topic_becomes_strict_and_plain_again(broker, full):
    create_topic(broker.start(), TOPIC, PARTITIONS)
    ledger = Ledger()
    with ledger.load(broker):
        for _ in range(10 if full else 2):
            ledger.write_behind(broker, 0)
            corelane(broker, "configs", "alter", "--topic", TOPIC, "--add-config", "flush.messages=1")
            ledger.write_until(broker, "no log is written behind", lambda: logs_behind(broker) == 0)
            corelane(broker, "configs", "alter", "--topic", TOPIC, "--delete-config", "flush.messages")
    ledger.kill_ahead_of_segments(broker)
    ledger.assert_kept(broker.start())


def test_a_new_topic_gets_no_record_of_a_deleted_one(broker):
    create_topic(broker.start(), TOPIC, PARTITIONS)
    old, new = Ledger(), Ledger()
    old.write_behind(broker, 0)
    corelane(broker, "topics", "delete", TOPIC)
    create_topic(broker, TOPIC, PARTITIONS)
    new.write(broker, 2)
    broker.kill()
    assert tail_journals(broker.directory)
    is_equal = new.read(broker.start()) == new.logs
    assert is_equal


def test_logs_move_between_disks(broker, tmp_path, full):
    disks = [tmp_path / "one", tmp_path / "two"]
    broker.settings["log.dirs"] = ",".join(map(str, disks))
    form(broker)
    create_topic(broker.start(), TOPIC, PARTITIONS, segment_bytes=1 << 20)
    ledger = Ledger()
    with ledger.load(broker):
        for target in disks * (5 if full else 1):
            ledger.write_behind(broker, 0)
            assert ask_for(broker.address, target, TOPIC, range(PARTITIONS)) == {0}
            moved = [target / f"{TOPIC}-{index}" for index in range(PARTITIONS)]
            until("they have moved", lambda moved=moved: set(moved) <= set(folders(disks, TOPIC)))
    ledger.kill_ahead_of_segments(broker, disks[-1])
    ledger.assert_kept(broker.start())


def read_latest(session):
    """The last value of each key, and the number of records. A value begins with its key."""
    latest, count, offset = {}, 0, 0
    while batches := decode_all(session.fetch(TOPIC, offset).records):
        values = [value for batch in batches for value in batch.values]
        latest |= {value[0]: value for value in values}
        count, offset = count + len(values), batches[-1].base_offset + 1
    return latest, count


def test_compaction_keeps_the_last_value_of_each_key(broker):
    settings = {"cleanup_policy": "compact", "segment_bytes": 1 << 20, "min_cleanable_dirty_ratio": 0}
    create_topic(broker.start(), TOPIC, **settings)
    latest, end = {}, 0

    def write(session):
        nonlocal end
        # Key 0 is rare, so that the cleaner must keep old records too.
        for key in range(end > 0, KEYS):
            latest[key] = bytes([key]) + os.urandom(10_000)
            assert session.produce(TOPIC, Batch([(bytes([key]), latest[key])])).base_offset == end
            end += 1

    def is_compacted(session, since):
        write(session)
        stored = sum(path.stat().st_size for path in broker.directory.glob(f"{TOPIC}-0/*.log"))
        return end > since + 500 and stored < 2 << 20 and direct_bytes(broker) and logs_behind(broker)

    for _ in range(KILLS_MAX):
        with Session(broker.address) as session:
            until("it is compacted and written behind", lambda since=end: is_compacted(session, since))
            write(session)
        broker.kill()
        is_lacking = stored_end(broker.directory, TOPIC, 0) < end
        with Session(broker.start().address) as session:
            found, count = read_latest(session)
        is_equal = found == latest
        assert is_equal and count < end
        if is_lacking:
            return
    pytest.fail("after each kill, the segment had all records")


@pytest.fixture
def cluster(tmp_path, toolbox):
    with VotingCluster(tmp_path, "corelane", toolbox) as cluster:
        for node in cluster.nodes.values():
            node.settings |= FORCED
        yield cluster.start()


@pytest.mark.cluster
def test_three_replicas_lose_their_leader_and_then_all_are_killed(cluster, full):
    ledger = Ledger(partitions=1)

    def write_behind_everywhere():
        leader = cluster.await_leader(TOPIC, *(node.node_id for node in cluster.running()))
        wanted = {node: direct_bytes(node) for node in cluster.running()}

        def are_behind():
            return all(direct_bytes(node) > it and token_files(node.directory) for node, it in wanted.items())

        ledger.write_until(leader, "all replicas are written behind", are_behind)
        return leader

    cluster.create_topic(TOPIC, BROKERS, segment_bytes=1 << 20)
    for _ in range(5 if full else 1):
        leader = write_behind_everywhere()
        with ledger.load(leader):
            ledger.write(leader)
            cluster.kill(leader.node_id)
        ledger.assert_kept(write_behind_everywhere())
        cluster.repair()
        cluster.await_isr(TOPIC, *BROKERS)
    for _ in range(KILLS_MAX):
        write_behind_everywhere()
        for number in BROKERS:
            cluster.kill(number)
        has_no_segment_all = all(ledger.lacking(node.directory) for node in cluster.nodes.values())
        cluster.repair()
        cluster.await_isr(TOPIC, *BROKERS)
        ledger.assert_kept(cluster.await_leader(TOPIC, *BROKERS))
        if has_no_segment_all:
            break
    else:
        pytest.fail("after each kill, some segment had all records")
    cluster.await_equal_logs(TOPIC)
