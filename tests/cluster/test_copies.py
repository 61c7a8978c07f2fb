"""Do other partitions and new metadata go on while a reassignment copies, creates and removes replicas?"""

import re
import select
from contextlib import contextmanager
from itertools import count
from threading import Event

import pytest

from cluster.test_followers import (
    EPOCHS_IN_WRITING,
    TOPIC_ID_IN_WRITING,
    folder,
    produce,
)
from cluster.test_moving import await_move, move
from harness.connection import FOR_EVER_MS
from harness.controller_session import ControllerSession
from harness.session import FETCH_VERSION, Session
from harness.slow_disk import stalling
from harness.waiting import until

MARK = b"a record that does not arrive"


@pytest.fixture
def cluster(patient_cluster):
    """No follower leaves the ISR by itself. Brokers 2 and 4 have one shard, so their partitions share fetchers."""
    return patient_cluster


@contextmanager
def withholding_marked_records(cluster, leader, follower):
    """A response that has the mark never ends. Gives a function that says whether there was one."""
    seen = Event()

    def rewrite(piece):
        if MARK not in piece:
            return piece
        seen.set()
        return b""

    cluster.links.rewrite = rewrite
    try:
        yield seen.is_set
    finally:
        cluster.links.refuse(leader, follower)
        cluster.links.rewrite = bytes
        cluster.links.heal()


def test_a_copy_delays_neither_old_replicas_nor_finished_copies(cluster):
    cluster.create_topic("never-copied", [1, 2])
    for topic, value in [("copied-before", b"value"), ("copied-now", MARK * 2)]:
        cluster.create_topic(topic, [1])
        produce(cluster, 1, topic, value)
    # The leader epoch stays, so only the hand-over takes this replica off the connection for copies.
    move(cluster, "copied-before", 1, 2)
    await_move(cluster, "copied-before", 1, 2)
    with withholding_marked_records(cluster, 1, 2) as is_withheld:
        move(cluster, "copied-now", 1, 2)
        until("the leader sends the copy", is_withheld)
        produce(cluster, 1, "never-copied")
        produce(cluster, 1, "copied-before")
        assert cluster.partition("copied-now").isr == [1]
    await_move(cluster, "copied-now", 1, 2)
    cluster.await_equal_logs("copied-now")


def test_a_follower_polls_briefly_only_while_it_has_copies(cluster):
    """Producers may wait for a copy from its hand-over on, and only the next fetch can have it."""
    cluster.create_topic("idle", [1, 2])
    cluster.create_topic("held", [1])
    produce(cluster, 1, "held", MARK * 2)
    waits_ms = []

    def note_waits(piece):
        found = re.findall(rb"broker-2-fetcher-0\0(....)", piece, re.DOTALL)
        waits_ms.extend(int.from_bytes(wait, "big") for wait in found)
        return piece

    with withholding_marked_records(cluster, 1, 2) as is_withheld:
        move(cluster, "held", 1, 2)
        until("the leader sends the copy", is_withheld)
        withhold = cluster.links.rewrite
        cluster.links.rewrite = lambda piece: withhold(note_waits(piece))
        until("the follower asks for short waits", lambda: waits_ms.count(10) >= 20)
    await_move(cluster, "held", 1, 2)
    waits_ms.clear()
    cluster.links.rewrite = note_waits
    until("the follower asks for long waits", lambda: waits_ms[-4:] == [500] * 4)
    cluster.links.rewrite = bytes


@pytest.mark.full_only
def test_a_replica_that_returns_at_once_finds_its_name_free(cluster):
    """The broker waits 2 s for the old folder. That may not be enough on a busy machine."""
    cluster.create_topic("returning", [1])
    folder(cluster, 2, "returning").mkdir()
    output = cluster.brokers[2].log_path
    before = output.stat().st_size
    with stalling(folder(cluster, 2, "returning") / TOPIC_ID_IN_WRITING) as is_creating:
        move(cluster, "returning", 1, 2)
        until("the new log is being created", is_creating)
        cancel = [{"name": "returning", "partitions": [{"index": 0, "replicas": None}]}]
        cluster.change("AlterPartitionReassignments", 0, topics=cancel)
        with ControllerSession(cluster.controller.address) as session:
            back = [{"name": "returning", "partitions": [{"index": 0, "replicas": [1, 2]}]}]
            session.call("AlterPartitionReassignments", 0, topics=back)
        until("the leader knows", lambda: 2 in cluster.partition("returning", told_by=cluster.brokers[1]).replicas)
    await_move(cluster, "returning", 1, 2)
    assert b"could not be opened" not in output.read_bytes()[before:]


def test_metadata_waits_neither_for_an_arriving_nor_for_a_leaving_replica(cluster):
    """A wait for either would last until the warning of a slow log. On a busy machine that warning may come first
    anyway, so one round without it is enough."""

    def is_published_before_the_warning(number):
        arriving, leaving = f"arriving-{number}", f"leaving-{number}"
        cluster.create_topic(arriving, [1])
        cluster.create_topic(leaving, [1, 2])
        for topic in (arriving, leaving):
            produce(cluster, 1, topic)
        cluster.elect(leaving, 2, 1)
        folder(cluster, 2, arriving).mkdir()
        output = cluster.brokers[2].log_path
        before = output.stat().st_size
        with (
            stalling(folder(cluster, 2, arriving) / TOPIC_ID_IN_WRITING) as is_creating,
            stalling(folder(cluster, 2, leaving) / EPOCHS_IN_WRITING) as is_cutting,
        ):
            cluster.elect(leaving, 1, 2)
            until("the follower cuts its log", is_cutting)
            move(cluster, arriving, 1, 2)
            until("the new log is being created", is_creating)
            move(cluster, leaving, 1)
            assert cluster.partition(leaving, told_by=cluster.brokers[2]).replicas == [1]
            has_warned = b"log is slow to open" in output.read_bytes()[before:]
        await_move(cluster, arriving, 1, 2)
        cluster.await_equal_logs(arriving)
        until("the old log is gone", lambda: not list(cluster.brokers[2].directory.glob(f"{leaving}-0*")))
        return not has_warned

    rounds = count()
    until("the metadata comes before the warning", lambda: is_published_before_the_warning(next(rounds)))


@pytest.mark.parametrize(("change", "replicas"), [("new-epoch", [1, 2]), ("new-replica", [1, 2, 3, 4])])
def test_a_leader_that_stays_ends_the_long_polls_of_followers(cluster, change, replicas):
    """A follower can ask for the changed partition only in its next fetch."""
    cluster.create_topic(change, [1, 2, 3], [1, 2, 3])
    idle = [{"name": change, "partitions": [{"index": 1, "fetch_offset": 0, "max_bytes": 1_000}]}]
    with Session(cluster.brokers[1].address) as follower:

        def is_answered():
            return bool(select.select([follower.socket], [], [], 0)[0])

        def begins_long_poll():
            follower.send("Fetch", FETCH_VERSION, replica_id=2, max_wait_ms=FOR_EVER_MS, min_bytes=1, topics=idle)
            cluster.settle()
            if not is_answered():
                return True
            follower.receive_frame()
            return False

        until("the short polls after the topic's creation have ended", begins_long_poll)
        move(cluster, change, *replicas)
        until("the poll has ended", is_answered)
