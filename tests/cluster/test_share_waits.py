"""Do the records of a queue wait while its state cannot be stored, and after an election?"""

import time

import pytest

from harness.cluster import Cluster
from harness.connection import FOR_EVER_MS
from harness.errors import COORDINATOR_NOT_AVAILABLE, NOT_LEADER_OR_FOLLOWER
from harness.session import Session
from harness.share_queue import HOUR_MS, PATIENT_QUEUES, at_least, keyed
from harness.share_session import ACCEPT, RELEASE, ShareSession, acquired, configure_group, rows
from harness.share_state import STATE_TOPIC, ShareState
from harness.waiting import until, until_equal

STATE_ON_BOTH = {
    "share.coordinator.state.topic.num.partitions": 1,
    "share.coordinator.state.topic.replication.factor": 2,
    "share.coordinator.state.topic.min.isr": 2,
}


class Jobs(Cluster):
    """Two brokers, and two records of one key for the group `g`. Broker 1 leads and coordinates."""

    def fill(self):
        self.create_topic("jobs", [1, 2], min_insync_replicas=1)
        with Session(self.brokers[1].address) as session:
            self.topic_id = session.call("Metadata", 12, topics=[{"name": "jobs"}]).topics[0].topic_id
            assert session.produce("jobs", keyed("aa")).error == 0
        self.state = ShareState(self.brokers[1].address, "g", self.topic_id)
        assert self.state.initialize(0) == 0
        if self.partition(STATE_TOPIC).leader_id != 1:
            self.elect(STATE_TOPIC, 1, 2)

    def configure(self, **settings):
        with Session(self.brokers[1].address) as session:
            assert configure_group(session, "g", **settings) == 0
        self.settle()

    def member(self, name, broker=1):
        return ShareSession(self.brokers[broker].address, "g", name, self.topic_id)

    def missed_heartbeats(self):
        return self.brokers[1].log_path.read_text().count("heartbeat not answered")

    def stop_storing(self):
        self.brokers[2].stop()
        self.await_isr(STATE_TOPIC, 1)


@pytest.fixture
def jobs(cluster_toolbox, tmp_path, request):
    settings = PATIENT_QUEUES | STATE_ON_BOTH
    cluster = Jobs(tmp_path, ["corelane", "corelane"], cluster_toolbox, controller="corelane", settings=settings)
    request.addfinalizer(cluster.end)
    cluster.controller.settings |= PATIENT_QUEUES | {"broker.session.timeout.ms": HOUR_MS}
    cluster.start().fill()
    return cluster


def test_a_new_leader_waits_for_the_takeover_and_librdkafka_gets_short_polls(jobs):
    jobs.configure(order="key", order_takeover_ms=1000)
    with jobs.member("first") as first, jobs.member("second", 2) as second:
        assert first.hold() == {0: 1}
        with at_least(1000):
            jobs.elect("jobs", 2, 1)
            assert second.finished(2) == [0, 1]
        with at_least(200):
            assert acquired(second.fetch(max_wait_ms=200)) == []
    with jobs.member("rotating", 2) as rotating:
        rotating.call("ApiVersions", 3, client_software_name="librdkafka", client_software_version="2.16.1")
        with at_least(50):
            assert acquired(rotating.fetch(max_wait_ms=FOR_EVER_MS)) == []
        jobs.configure(order="none")
        with at_least(200):
            assert acquired(rotating.fetch(max_wait_ms=200)) == []


def test_a_leader_without_a_controller_delivers_only_while_its_follower_confirms_it(jobs):
    """The follower could be its successor, and have delivered both records of the key."""
    jobs.configure(order="key")
    with jobs.member("worker") as worker:
        assert worker.fetch(max_records=0).error == 0
        jobs.pause(2)
        jobs.controller.kill()
        before = jobs.missed_heartbeats()
        until("the lease of 500 ms is over", lambda: jobs.missed_heartbeats() >= before + 3)
        assert acquired(worker.fetch(max_wait_ms=300)) == []
        jobs.resume(2)
        assert worker.finished(2) == [0, 1]


def test_a_key_goes_on_only_when_the_end_of_its_record_is_stored(jobs):
    jobs.configure(order="key")
    with jobs.member("holder") as holder, jobs.member("other") as other:
        assert other.fetch(max_records=0).error == 0
        assert holder.hold() == {0: 1}
        jobs.stop_storing()
        holder.begin("ShareAcknowledge", (0, 0, ACCEPT))
        assert acquired(other.fetch(max_wait_ms=300)) == []
        jobs.start_broker(2)
        assert other.hold() == {1: 1}
        assert jobs.state.start() == 1


@pytest.mark.full_only
@pytest.mark.parametrize("stays", [True, False], ids=["member-stays", "member-leaves"])
def test_an_accepted_job_does_not_run_again_after_its_write_has_failed(jobs, stays):
    """A write fails after 15 s, which is longer than the lock."""
    jobs.configure(record_lock_duration_ms=10_000)
    with jobs.member("holder") as holder:
        holder.socket.settimeout(60)
        assert holder.finished(1, mode=1, max_records=1) == [0]
        jobs.stop_storing()
        assert holder.hold() == {1: 1}
        assert holder.acknowledge((1, 1, ACCEPT)) == COORDINATOR_NOT_AVAILABLE
        if stays:
            assert rows(holder.fetch(max_wait_ms=1000)) == []
        else:
            holder.socket.close()
        jobs.start_broker(2)
        until_equal(jobs.state.start, 2)


@pytest.mark.full_only
def test_a_fetch_whose_release_has_failed_does_not_wait_for_that_record(jobs):
    """franz-go repeats the release, which would unlock the new delivery."""
    jobs.configure(order="key")
    with jobs.member("holder") as holder:
        holder.socket.settimeout(60)
        assert holder.hold() == {0: 1}
        jobs.stop_storing()
        [row] = rows(holder.fetch((0, 0, RELEASE), max_wait_ms=FOR_EVER_MS))
        assert (row.acknowledge_error, row.acquired) == (COORDINATOR_NOT_AVAILABLE, [])
        jobs.start_broker(2)
        assert holder.hold() == {0: 2}


@pytest.mark.full_only
@pytest.mark.parametrize("is_deposed", [True, False], ids=["deposed", "current"])
def test_a_leader_without_recent_contact_asks_its_coordinator_before_it_delivers(jobs, is_deposed):
    jobs.configure(order="key", order_takeover_ms=0)
    with jobs.member("m") as member:
        assert member.finished(1) == [0]
        if is_deposed:
            # Only the coordinator knows of this successor, which finishes the second record.
            epoch = jobs.state.summary()[1] + 1
            assert jobs.state.read(epoch) == (1, [])
            assert jobs.state.write(2, leader_epoch=epoch) == 0
        # The last contact counts for a second.
        time.sleep(1.1)
        answer = member.fetch(max_wait_ms=FOR_EVER_MS)
        [row] = rows(answer)
        assert (row.error, acquired(answer)) == ((NOT_LEADER_OR_FOLLOWER, []) if is_deposed else (0, [(1, 1, 1)]))
