"""Does a voter refuse to start or to vote when it could make the quorum lose committed records?"""

import itertools
import shutil
import struct
from pathlib import Path

import pytest

from harness.cluster import batches
from harness.controller_session import ControllerSession
from harness.errors import BROKER_NOT_AVAILABLE, TOPIC_ALREADY_EXISTS
from harness.quorum import VOTERS, QuorumCluster
from harness.session import Session
from harness.topics import create_topic
from harness.waiting import until

OVERRIDE = "corelane.quorum.empty.voter.may.vote"
SMALL_SEGMENTS = {"internal.metadata.log.segment.bytes": 1000, "metadata.log.max.record.bytes.between.snapshots": 2000}
WITHHOLDS = "votes only for a candidate with an empty log"


def segment(folder: Path) -> Path:
    (only,) = folder.glob("*.log")
    return only


def remove_segments(folder: Path) -> None:
    segment(folder).unlink()


def flip_a_bit(folder: Path) -> None:
    """In the records of the first batch."""
    content = bytearray(segment(folder).read_bytes())
    content[70] ^= 1
    segment(folder).write_bytes(content)


def cut_inside_a_batch(folder: Path) -> None:
    segment(folder).write_bytes(batches(segment(folder).read_bytes())[:-5])


def cut_after_the_first_batch(folder: Path) -> None:
    content = segment(folder).read_bytes()
    segment(folder).write_bytes(content[: 12 + int.from_bytes(content[8:12], "big")])


def remove_quorum_state(folder: Path) -> None:
    (folder / "quorum-state").unlink()


DAMAGES = {
    shutil.rmtree: "is missing, although this node has had one",
    remove_segments: "is missing, although this node has had one",
    flip_a_bit: "cannot be used",
    cut_inside_a_batch: "cannot be used",
    cut_after_the_first_batch: "has had records up to offset",
    remove_quorum_state: "could vote twice",
}


@pytest.mark.parametrize("is_static", [True, False], ids=["static", "dynamic"])
@pytest.mark.parametrize("ending", ["stop", "kill"])
@pytest.mark.default_cases(is_static=[True], ending=["kill"])
def test_a_voter_that_has_lost_a_part_of_its_log_does_not_start(quorum_with, is_static, ending, tmp_path):
    quiet = {"metadata.max.idle.interval.ms": 0, "metadata.log.max.snapshot.interval.ms": 0}
    cluster = quorum_with(is_combined=False, is_static=is_static, settings=quiet).start()
    voter = cluster.standbys()[0]
    quota = {"entity": [{"type": "user", "name": "alice"}], "ops": [{"key": "producer_byte_rate", "value": 1.0}]}
    assert cluster.change("AlterClientQuotas", 1, entries=[quota]).entries[0].error == 0
    # A crash may tear a batch that the voter does not know to be committed.
    mark = voter.metadata_directory / "committed-offset"
    until("it knows of the last commit", lambda: int(mark.read_text().split()[0]) == cluster.quorum().high_watermark)
    getattr(voter, ending)()
    whole = shutil.copytree(voter.directory, tmp_path / "whole")
    for damage, answer in DAMAGES.items():
        damage(voter.metadata_directory)
        # A restart policy must not get it past the check.
        for _ in range(2):
            said = voter.refusal()
            assert answer in said and "Replace a dead voter" in said, damage.__name__
        shutil.rmtree(voter.directory)
        shutil.copytree(whole, voter.directory)
    cluster.start_nodes(voter.node_id)
    cluster.await_caught_up()


def set_quota(cluster, rate: int) -> int:
    quota = {"entity": [{"type": "user", "name": "alice"}], "ops": [{"key": "producer_byte_rate", "value": rate}]}
    return cluster.change("AlterClientQuotas", 1, entries=[quota]).entries[0].error


def write_snapshots(cluster, voter) -> None:
    for rate in range(1, 60):
        assert set_quota(cluster, rate) == 0
    until("it has a late snapshot", lambda: newest_snapshot(voter) > 40)


def killed_with_snapshots(quorum_with):
    """A standby with many segments, which snapshots cover. It cannot fetch them again, since no other voter runs."""
    cluster = quorum_with(is_combined=False, settings=SMALL_SEGMENTS).start()
    voter = cluster.standbys()[0]
    write_snapshots(cluster, voter)
    for node in cluster.voters.values():
        node.kill()
    return cluster, voter


def newest_snapshot(voter) -> int:
    return max((int(path.name[:20]) for path in voter.metadata_directory.glob("0*.checkpoint")), default=0)


def log_of(voter) -> bytes:
    return b"".join(batches(path.read_bytes()) for path in sorted(voter.metadata_directory.glob("*.log")))


def flip_in_second_segment(voter, position: int) -> Path:
    path = sorted(voter.metadata_directory.glob("*.log"))[1]
    content = bytearray(path.read_bytes())
    content[position] ^= 1
    path.write_bytes(content)
    return path


def test_damage_behind_a_snapshot_is_refused_and_nothing_is_truncated(quorum_with):
    _, voter = killed_with_snapshots(quorum_with)
    damaged = flip_in_second_segment(voter, 70)
    before = log_of(voter)
    for mark in (None, f"snapshot {newest_snapshot(voter)}\n", f"append {newest_snapshot(voter)}\n", "append 1\n"):
        if mark:
            (voter.metadata_directory / "unfinished-write").write_text(mark)
        said = voter.refusal()
        assert damaged.name in said and "Replace a dead voter" in said
        assert log_of(voter) == before
    damaged.unlink()
    before = log_of(voter)
    assert "are missing" in voter.refusal()
    assert log_of(voter) == before


def test_a_raised_base_offset_behind_a_snapshot_truncates_nothing(quorum_with):
    """No checksum covers that field, and the wrong offset lies beyond all that is known to be synced."""
    _, voter = killed_with_snapshots(quorum_with)
    damaged = flip_in_second_segment(voter, 5)
    before = log_of(voter)
    (voter.metadata_directory / "unfinished-write").write_text("append 1\n")
    assert f"{damaged.name} is corrupt at byte 0" in voter.refusal()
    assert log_of(voter) == before


def with_records_beyond_a_snapshot(quorum_with):
    """A killed standby with one segment and one snapshot, of which the segment has later records."""
    settings = {"metadata.log.max.record.bytes.between.snapshots": 4000, "metadata.max.idle.interval.ms": 0}
    cluster = quorum_with(is_combined=False, settings=settings).start()
    voter = cluster.standbys()[0]
    rates = itertools.count(1)
    until("it has a snapshot", lambda: set_quota(cluster, next(rates)) == 0 and newest_snapshot(voter))

    def add_records() -> bool:
        snapshot = newest_snapshot(voter)
        for _ in range(10):
            assert set_quota(cluster, next(rates)) == 0
        cluster.await_caught_up()
        return newest_snapshot(voter) == snapshot

    until("no further snapshot covers the records", add_records)
    for node in cluster.voters.values():
        node.kill()
    (voter.metadata_directory / "committed-offset").unlink()
    return voter, newest_snapshot(voter)


def test_a_segment_that_overlaps_the_next_is_no_gap(quorum_with):
    voter, end = with_records_beyond_a_snapshot(quorum_with)
    before = log_of(voter)
    (voter.metadata_directory / f"{end:020}.log").touch()
    assert f"overlaps {end:020}.log" in voter.refusal()
    assert log_of(voter) == before


def test_damage_does_not_make_a_loaded_snapshot_look_unfinished(quorum_with):
    voter, end = with_records_beyond_a_snapshot(quorum_with)
    folder, later = voter.metadata_directory, log_of(voter)
    while struct.unpack_from(">q", later)[0] < end:
        later = later[12 + struct.unpack_from(">i", later, 8)[0] :]
    for damaged in (bytes(512) + later[512:], struct.pack(">q", 1) + later[8:]):
        for path in [*folder.glob("*.log"), *folder.glob("*index")]:
            path.unlink()
        (folder / f"{end:020}.log").write_bytes(damaged)
        (folder / "unfinished-write").write_text(f"snapshot {end}\n")
        assert "Replace a dead voter" in voter.refusal()
        assert segment(folder).read_bytes() == damaged


def test_a_stale_mark_and_a_damaged_header_do_not_empty_the_log(quorum_with):
    voter, end = with_records_beyond_a_snapshot(quorum_with)
    folder = voter.metadata_directory
    whole = log_of(voter)
    positions = [0]
    while struct.unpack_from(">q", whole, positions[-1])[0] < end:
        positions.append(positions[-1] + 12 + struct.unpack_from(">i", whole, positions[-1] + 8)[0])
    covered, beyond = positions[-2:]
    only = whole[beyond : beyond + 12 + struct.unpack_from(">i", whole, beyond + 8)[0]]
    epochs = (folder / "leader-epoch-checkpoint").read_bytes()
    lowered_offset = whole[:covered] + bytes(8) + whole[covered + 8 :]
    lowered_epoch = only[:12] + bytes(4) + only[16:]
    for base, damaged in [(0, lowered_offset), (end, lowered_epoch)]:
        for path in [*folder.glob("*.log"), *folder.glob("*index")]:
            path.unlink()
        (folder / f"{base:020}.log").write_bytes(damaged)
        (folder / "leader-epoch-checkpoint").write_bytes(epochs)
        (folder / "unfinished-write").write_text(f"snapshot {end}\n")
        assert "Replace a dead voter" in voter.refusal()
        assert segment(folder).read_bytes() == damaged


@pytest.mark.parametrize("ending", ["kill", "stop"])
def test_a_voter_with_a_gap_behind_a_snapshot_gives_a_follower_the_snapshot(quorum_with, ending):
    cluster = quorum_with(is_combined=False, settings=SMALL_SEGMENTS).start()
    lagging, voter = cluster.standbys()
    lagging.kill()
    write_snapshots(cluster, voter)
    getattr(voter, ending)()
    for node in cluster.running_voters():
        node.kill()
    segments = sorted(voter.metadata_directory.glob("*.log"))
    missing = max(at for at, path in enumerate(segments) if int(path.stem) <= newest_snapshot(voter)) - 1
    segments[missing].unlink()
    cluster.spawn(voter)
    cluster.spawn(lagging)
    voter.await_output("a gap that a snapshot covers")
    until("the follower has the snapshot", lambda: newest_snapshot(lagging) > 40)
    assert min(voter.metadata_directory.glob("*.log")) == segments[missing + 1]
    # A new leader answers NOT_CONTROLLER until its controller is active.
    until("the two commit a change", lambda: set_quota(cluster, 100) == 0)


def test_a_load_is_completed_if_the_log_ends_at_the_snapshot_in_a_later_epoch(quorum_with):
    cluster, voter = killed_with_snapshots(quorum_with)
    folder, end = voter.metadata_directory, newest_snapshot(voter)
    for path in folder.glob("*.log"):
        kept = bytearray()
        content = batches(path.read_bytes())
        while content and struct.unpack_from(">q", content)[0] < end:
            size = 12 + struct.unpack_from(">i", content, 8)[0]
            # No checksum covers the epoch.
            kept += content[:12] + struct.pack(">i", 1_000) + content[16:size]
            content = content[size:]
        path.write_bytes(kept)
        if not kept:
            path.unlink()
    (folder / "committed-offset").unlink(missing_ok=True)
    mark = folder / "unfinished-write"
    mark.write_text(f"snapshot {end}\n")
    cluster.spawn(voter)
    until("the mark is gone", lambda: not mark.exists())
    assert int(segment(folder).stem) == end


@pytest.mark.parametrize("kind", ["append", "snapshot"])
def test_the_mark_of_an_unfinished_write_removes_no_whole_batch(quorum_with, kind):
    """Apache Kafka leaves the mark in place, and acknowledges further records."""
    cluster, voter = killed_with_snapshots(quorum_with)
    before, mark = log_of(voter), voter.metadata_directory / "unfinished-write"
    mark.write_text(f"{kind} {newest_snapshot(voter) - 5 * (kind == 'append')}\n")
    cluster.spawn(voter)
    until("the mark is gone", lambda: not mark.exists())
    voter.kill()
    assert log_of(voter) == before


@pytest.mark.parametrize("was_static", [False, True], ids=["single", "only static voter"])
def test_the_only_voter_refuses_settings_with_more_voters(quorum_with, was_static):
    cluster = quorum_with()
    node = cluster.voters[1]
    three = node.settings.pop(VOTERS)
    if was_static:
        node.settings |= {VOTERS: f"1@{node.quorum_address}", "corelane.controller.listen": "true"}
    node.format(cluster.id, cluster.toolbox)
    create_topic(node.start(), "orders")
    node.stop()
    before, node.settings = node.settings, node.settings | {VOTERS: three}
    node.write_properties()
    assert "corelane start --join" in node.refusal()
    node.settings = before
    node.write_properties()
    with Session(node.start().address) as session:
        assert session.end_offset("orders") == 0


def with_an_emptied_voter(cluster: QuorumCluster):
    """Topic `late` is committed by two voters. One of them is then emptied, and runs with the one that lacks it."""
    behind, emptied = cluster.start().standbys()
    complete = cluster.active()
    cluster.await_caught_up()
    behind.stop()
    cluster.create_topic("late", [1])
    for node in (cluster.brokers[1], complete, emptied):
        node.kill()
    emptied.format(cluster.id, cluster.toolbox)
    for voter in (behind, emptied):
        cluster.spawn(voter)
    emptied.await_output(WITHHOLDS)
    assert OVERRIDE in emptied.said()
    assert all(voter.describe_quorum().error for voter in (behind, emptied)), "nobody leads"
    return behind, emptied, complete


@pytest.mark.parametrize("is_static", [True, False], ids=["static", "initial controllers"])
@pytest.mark.default_cases(is_static=[True])
def test_an_emptied_voter_elects_nobody_who_may_lack_records(quorum_with, is_static):
    cluster = quorum_with(is_combined=False, is_static=is_static, brokers=["corelane"])
    _, _, complete = with_an_emptied_voter(cluster)
    cluster.start_nodes(complete.node_id)
    cluster.await_caught_up()
    assert cluster.change("CreateTopics", 7, topics=[{"name": "late"}]).topics[0].error == TOPIC_ALREADY_EXISTS


@pytest.mark.full_only
def test_the_override_lets_an_emptied_voter_vote(quorum_with):
    cluster = quorum_with(is_combined=False, brokers=["corelane"])
    behind, emptied, _ = with_an_emptied_voter(cluster)
    emptied.stop()
    emptied.settings[OVERRIDE] = "true"
    cluster.start_nodes(emptied.node_id)
    assert cluster.active() is behind
    cluster.await_caught_up()


def lonely_newcomer(quorum_with, settings: dict[str, object]):
    """A controller that is to join others, of which none runs."""
    cluster = quorum_with(is_combined=False, is_static=False)
    voter = cluster.voters[101]
    voter.settings |= settings
    voter.format_options = ("--no-initial-controllers",)
    voter.format(cluster.id, cluster.toolbox)
    cluster.spawn(voter)
    voter.await_output("a controller cannot be reached")
    return voter


def test_a_controller_that_reaches_no_other_stops_at_a_signal(quorum_with):
    lonely_newcomer(quorum_with, {}).stop()


@pytest.mark.parametrize("is_open", ["false", "true"])
def test_a_controller_admits_only_super_users_before_it_knows_the_acls(quorum_with, is_open):
    """The others may try again. A Kafka node would exit on CLUSTER_AUTHORIZATION_FAILED."""
    voter = lonely_newcomer(quorum_with, {"super.users": "User:other", "allow.everyone.if.no.acl.found": is_open})
    with ControllerSession(voter.controller.address) as connection:
        assert connection.call("BrokerHeartbeat", 1).error == BROKER_NOT_AVAILABLE
