"""Does a share group get the new records of a log that has lost its end, and repeat nothing otherwise?"""

import os

import pytest

from harness.broker import KINDS, free_port
from harness.monitoring import scraped
from harness.newest_kafka import QUICK_GROUPS
from harness.session import Session
from harness.share_group import ShareGroup
from harness.share_queue import Queue
from harness.share_session import ACCEPT, RELEASE, acquired
from harness.share_state import ShareState
from harness.topics import create_topic
from harness.waiting import until_equal


class Jobs(Queue):
    def __init__(self, brokers):
        self.port = free_port()
        settings = QUICK_GROUPS | {"corelane.admin.address": f"localhost:{self.port}"}
        super().__init__(brokers.create("corelane-2", **settings).start(), "jobs")
        self.group = ShareGroup(self.broker.address, "jobs")

    def finish(self, first, last):
        member = self.member()
        assert member.take() == [(first, last, 1)]
        assert member.acknowledge((first, last, ACCEPT)) == 0

    def lose_all_but_the_first_batch(self, is_clean=False):
        (self.broker.stop if is_clean else self.broker.kill)()
        segment = self.broker.directory / "jobs-0" / f"{0:020}.log"
        os.truncate(segment, 12 + int.from_bytes(segment.read_bytes()[8:12], "big"))
        self.broker.start()
        self.admin = self.enter_context(Session(self.broker.address))

    def rewinds(self):
        return scraped(self.port)["corelane_share_rewinds_total"]


@pytest.fixture
def jobs(brokers):
    with Jobs(brokers) as queue:
        yield queue


@pytest.mark.parametrize(("new", "restarts"), [(5, 0), (100, 0), (100, 1), (100, 2)])
def test_new_records_at_finished_offsets_are_delivered(jobs, new, restarts):
    if restarts == 2:
        jobs.kill_and_start()
    jobs.produce(10, 90)
    jobs.finish(0, 99)
    jobs.lose_all_but_the_first_batch()
    jobs.produce(new)
    if restarts:
        jobs.kill_and_start()
    jobs.finish(10, 9 + new)
    until_equal(jobs.rewinds, 1)
    assert "goes back from offset 100 to 10" in jobs.broker.log_path.read_text()

    jobs.kill_and_start()
    jobs.produce(1)
    jobs.finish(10 + new, 10 + new)
    assert jobs.rewinds() == 0


@pytest.mark.parametrize("restarts", [0, 1])
def test_new_records_are_delivered_after_a_restore_of_a_stopped_node(jobs, restarts):
    jobs.produce(10, 90)
    jobs.finish(0, 99)
    jobs.lose_all_but_the_first_batch(is_clean=True)
    jobs.produce(100)
    if restarts:
        jobs.kill_and_start()
    jobs.finish(10, 109)


def test_an_epoch_is_exact_only_while_it_is_known_and_its_leader_writes(jobs):
    [state] = jobs.states

    def is_exact():
        return state.call("ReadShareGroupStateSummary", {"leader_epoch": -2}).error_message == "exact leader epoch"

    assert state.initialize(state_epoch=1) == 0
    jobs.kill_and_start()
    assert is_exact()
    assert state.write(0, state_epoch=1, leader_epoch=99) == 0
    jobs.kill_and_start()
    assert state.read(0) == (0, [])
    assert not is_exact()
    jobs.produce(1)
    jobs.finish(0, 0)
    assert is_exact()
    assert state.read(99) == (1, [])
    jobs.kill_and_start()
    assert not is_exact()


def test_a_rewind_keeps_the_state_of_surviving_records_and_allows_a_reset(jobs):
    assert jobs.group.reset("jobs", {0: 0}).error == 0
    jobs.produce(10, 10)
    member = jobs.member()
    member.take()
    assert member.acknowledge((0, 1, ACCEPT), (2, 2, RELEASE), (3, 19, ACCEPT)) == 0
    jobs.lose_all_but_the_first_batch()
    jobs.produce(20)
    for _ in range(2):
        assert jobs.member().take() == [(2, 2, 2), (10, 29, 1)]
        assert jobs.group.offsets() == {("jobs", 0): (2, 21)}
        jobs.kill_and_start()
    assert jobs.group.reset("jobs", {0: 25}).error == 0
    jobs.finish(25, 29)


def test_a_reset_in_a_later_leader_epoch_is_no_loss(jobs):
    jobs.produce(10)
    jobs.kill_and_start()
    jobs.produce(10)
    assert jobs.group.reset("jobs", {0: 15}).error == 0
    jobs.finish(15, 19)
    assert jobs.rewinds() == 0


def test_a_reset_by_an_older_release_is_no_loss(jobs, format_3_program):
    program, jobs.broker.binary = jobs.broker.binary, format_3_program
    jobs.produce(10)
    jobs.kill_and_start()
    jobs.produce(10)
    assert jobs.group.reset("jobs", {0: 15}).error == 0
    jobs.broker.stop()
    jobs.broker.binary = program
    jobs.broker.start()
    jobs.finish(15, 19)
    assert "covers offsets 10 to 14, which are newer than its leader epoch" in jobs.broker.log_path.read_text()


def test_an_older_release_continues_with_a_marked_state(jobs, format_3_program):
    program = jobs.broker.binary
    for turn, following in enumerate([format_3_program, program, program]):
        jobs.produce(10)
        jobs.finish(10 * turn, 10 * turn + 9)
        jobs.broker.binary = following
        jobs.kill_and_start()


def test_a_reset_beyond_the_end_has_no_lag_and_goes_on_at_the_end(jobs):
    jobs.produce(10)
    assert jobs.group.reset("jobs", {0: 2**63 - 1}).error == 0
    assert jobs.group.offsets() == {("jobs", 0): (2**63 - 1, 0)}
    assert scraped(jobs.port)['kafka_consumergroup_lag_sum{consumergroup="jobs",topic="jobs"}'] == 0
    member = jobs.member()
    assert acquired(member.fetch()) == []
    until_equal(jobs.states[0].start, 10)
    jobs.produce(2)
    assert member.take() == [(10, 11, 1)]


@pytest.mark.full_only
@pytest.mark.parametrize("kafka", ["kafka", "kafka-4.4"])
def test_kafka_ignores_the_mark_and_its_reset_removes_it(brokers, tmp_path, kafka):
    topic_id, seen = None, []
    for turn, kind in enumerate(["corelane-2", kafka, "corelane-2"]):
        brokers.started.append(KINDS[kind](tmp_path / "data", {"share.coordinator.state.topic.num.partitions": 1}))
        broker = brokers.started[-1].start()
        topic_id = topic_id or create_topic(broker, "jobs")
        state = ShareState(broker.address, "g", topic_id)
        assert turn > 0 or state.initialize(3) == 0
        found = state.call("ReadShareGroupStateSummary", {"leader_epoch": -2})
        seen.append((found.error, found.start, found.error_message))
        assert turn == 0 or state.initialize(7, state_epoch=turn) == 0
        broker.stop()
    assert seen == [(0, 3, "exact leader epoch"), (0, 3, None), (0, 7, None)]
