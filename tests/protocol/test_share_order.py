"""Is a record of an ordered group delivered only after the earlier records of its key are finished?

Ready records go out by offset. So a later record that arrives alone shows that the earlier ones wait.
"""

import random
import time
from collections import defaultdict, deque
from dataclasses import replace

import pytest

from harness import errors
from harness.batch import TRANSACTIONAL
from harness.connection import FOR_EVER_MS
from harness.session import produce_values, until_ready
from harness.share_queue import COMPACTED, ENDLESS_BACKOFF, HOUR_MS, PATIENT_QUEUES, Queue, at_least, keyed
from harness.share_session import ACCEPT, FINAL_EPOCH, GAP, REJECT, RELEASE, acquired, all_as, offsets, rows
from harness.share_state import ARCHIVED
from harness.transactor import END_RAISING, PRODUCE_ADDING, Transactor
from harness.waiting import CHANGE_SECONDS_MAX, until, until_equal

ASKS_KAFKA = False
BROKER_SETTINGS = PATIENT_QUEUES


@pytest.fixture
def queue(queue):
    queue.configure(order="key")
    return queue


@pytest.fixture
def holder(queue):
    """A member that holds the first of two records with the key `a`."""
    queue.append(keyed("aa"))
    member = queue.member("holder")
    assert member.hold() == {0: 1}
    return member


def sizes(answers):
    return [len(offsets(acquired(answer))) for answer in answers]


def test_one_record_of_a_key_is_out_and_null_keys_are_not_ordered(queue):
    queue.append(keyed(range(20)))
    member = queue.member()
    member.work(20)
    queue.append(keyed("aab--"), keyed(["b", "", "", "c"]))
    assert list(member.hold(6)) == [20, 22, 23, 24, 26, 28]
    assert member.acknowledge((22, 22, ACCEPT)) == 0
    assert member.hold() == {25: 1}
    assert member.acknowledge((21, 21, ACCEPT)) == errors.INVALID_RECORD_STATE


@pytest.mark.parametrize(("kind", "following"), [(ACCEPT, 1), (REJECT, 1), (GAP, 1), (RELEASE, 0)])
def test_an_acknowledgement_wakes_a_waiting_member(queue, holder, kind, following):
    other = queue.member()
    assert other.gets_nothing()
    other.begin("ShareFetch", max_wait_ms=FOR_EVER_MS)
    assert holder.acknowledge((0, 0, kind)) == 0
    assert offsets(acquired(other.finish("ShareFetch"))) == [following]
    assert queue.states[0].start() == following


def test_one_append_wakes_as_many_members_as_it_has_keys(queue):
    members = [queue.member(f"m{number}") for number in range(10)]
    for member in members:
        member.begin("ShareFetch", max_wait_ms=FOR_EVER_MS)
    queue.append(keyed([*range(10)] * 2))
    assert sorted(offsets(acquired(member.finish("ShareFetch"))) for member in members) == [[it] for it in range(10)]


def test_a_last_lock_that_runs_out_lets_its_key_go_on(queue, holder):
    queue.configure(record_lock_duration_ms=1000, delivery_count_limit=2)
    assert holder.acknowledge((0, 0, RELEASE)) == 0
    with at_least(1000):
        assert holder.hold() == {0: 2}
        assert queue.member().hold() == {1: 1}
    assert queue.states[0].start() == 1


def test_a_pausing_record_holds_its_key(queue, holder):
    queue.configure(**ENDLESS_BACKOFF)
    assert holder.acknowledge((0, 0, RELEASE)) == 0
    queue.append(keyed("b"))
    assert holder.finished(1) == [2]
    queue.configure(retry_backoff_ms=1)
    assert holder.finished(2) == [0, 1]


def test_10_000_records_of_one_key_stop_the_partition_until_the_delivery_limit(queue, holder):
    queue.configure(delivery_count_limit=2)
    queue.append(keyed("a" * 9_997 + "bac"))
    other = queue.member()
    assert other.finished(1) == [9_999]
    assert other.gets_nothing()
    assert holder.acknowledge((0, 0, RELEASE)) == 0
    assert holder.hold() == {0: 2}
    assert holder.acknowledge((0, 0, RELEASE)) == 0
    assert other.hold(2) == {1: 1, 10_001: 1}


def test_retention_does_not_free_the_key_of_a_locked_record(queue, holder):
    queue.append(keyed("ab"))
    queue.delete_before(2)
    other = queue.member()
    assert other.finished(1) == [3]
    assert other.gets_nothing()
    assert holder.acknowledge((0, 0, RELEASE)) == 0
    assert other.hold() == {2: 1}


def test_an_ignored_acknowledgement_leaves_the_lock_of_another_member(queue, holder):
    queue.delete_before(1)
    other = queue.member()
    assert other.gets_nothing()
    assert other.acknowledge((0, 0, ACCEPT)) == 0
    assert other.gets_nothing()
    assert holder.acknowledge((0, 0, ACCEPT)) == 0
    assert other.hold() == {1: 1}


@pytest.mark.parametrize("order", ["none", "key"])
@pytest.mark.one_of("order")
def test_expired_offsets_below_the_log_start_are_ignored_while_an_older_lock_holds(queue, holder, order):
    queue.configure(order=order, record_lock_duration_ms=1000)
    queue.append(keyed("b"))
    slow = queue.member()
    assert 2 in slow.hold()
    queue.configure(record_lock_duration_ms=HOUR_MS)
    queue.delete_before(3)
    until("the lock has run out", lambda: any(it[1:3] == (2, ARCHIVED) for it in queue.states[0].read()[1]))
    queue.append(keyed("c"))
    assert slow.hold() == {3: 1}
    assert slow.acknowledge((2, 3, ACCEPT)) == 0
    assert holder.acknowledge((0, 0, ACCEPT)) == 0
    until_equal(queue.states[0].start, 4)


def test_aborted_records_hold_no_key_and_open_ones_wait(queue):
    queue.configure(isolation_level="read_committed")
    until_ready(lambda: queue.admin.call("FindCoordinator", 4, key_type=1, keys=[queue.name]).coordinators[0])
    producer, member = Transactor(queue.broker.address, queue.name), queue.member()

    def write(keys):
        batch = replace(keyed(keys), attributes=TRANSACTIONAL, base_sequence=0)
        batch = replace(batch, producer_id=producer.producer_id, producer_epoch=producer.epoch)
        fields = produce_values(queue.name, [batch], 0, -1, None) | {"transactional_id": producer.id}
        until_equal(lambda: queue.admin.call("Produce", PRODUCE_ADDING, **fields).topics[0].partitions[0].error, 0)

    for commits in (False, True, False):
        write("aa")
        producer.end(END_RAISING, commits)
    write("ab")
    queue.append(keyed("b"))
    assert member.finished(1) == [3]
    assert member.hold() == {4: 1}
    assert queue.member("other").gets_nothing()
    producer.end(END_RAISING, True)
    assert member.finished(2) == [10, 11]
    assert member.acknowledge((4, 4, ACCEPT)) == 0
    assert member.finished(1) == [9]
    until_equal(queue.states[0].start, 13)


def test_switching_order_on_keeps_locks_and_switching_it_off_frees_all_keys(queue):
    queue.configure(order="none")
    queue.append(keyed("aa"))
    first, second = queue.member("first"), queue.member("second")
    assert first.hold() == {0: 1, 1: 1}
    queue.configure(order="key")
    queue.append(keyed("aaab"))
    assert second.finished(1) == [5]
    assert first.acknowledge((0, 0, ACCEPT)) == 0
    assert second.gets_nothing()
    assert first.acknowledge((1, 1, ACCEPT)) == 0
    assert first.hold() == {2: 1}
    assert second.gets_nothing()
    queue.configure(order="none")
    assert acquired(second.poll()) == [(3, 4, 1)]


def test_after_a_kill_old_records_and_their_keys_wait_for_the_lock_duration(queue, holder):
    queue.append(keyed("bc"))
    assert holder.finished(1, max_records=1) == [2]
    queue.kill_and_start()
    queue.append(keyed("acb-"))
    member = queue.member()
    assert member.finished(2) == [6, 7]
    assert member.gets_nothing()
    queue.configure(order_takeover_ms=0)
    assert member.hold(2) == {0: 1, 3: 1}
    assert member.acknowledge((0, 0, ACCEPT)) == 0
    assert member.finished(2) == [1, 4]


@pytest.mark.usefixtures("holder")
@pytest.mark.parametrize("end", ["kill", "stop"])
@pytest.mark.one_of("end")
def test_the_takeover_after_a_restart_ends_by_itself(queue, end):
    queue.configure(order_takeover_ms=1000)
    getattr(queue.broker, end)()
    with at_least(1000):
        queue.broker.start()
        assert queue.member().hold() == {0: 1}


@pytest.mark.full_only
def test_the_keys_of_a_large_takeover_leave_room_for_other_groups(brokers):
    broker = brokers.create("corelane-1", **PATIENT_QUEUES).start()
    with Queue(broker, "ordered", partitions=66) as ordered:
        ordered.configure(order="key")
        batch = keyed(range(10_000)).encode()
        for partition in range(66):
            ordered.append(batch, partition=partition)
        ordered.kill_and_start()
        member = ordered.member()
        for _ in range(3):
            assert acquired(member.fetch(max_wait_ms=1000)) == []
        with Queue(broker, "plain") as plain:
            plain.produce(500)
            assert plain.member().take() == [(0, 499, 1)]
        ordered.configure(order_takeover_ms=0)
        assert {row.index for _ in range(66) for row in rows(member.poll()) if row.acquired} == set(range(66))


def test_the_first_load_of_a_group_has_no_takeover(broker, topic):
    with Queue(broker, topic, start=-1) as queue:
        queue.configure(order="key", auto_offset_reset="earliest")
        queue.append(keyed("aa"))
        queue.kill_and_start()
        assert queue.member().finished(2) == [0, 1]


@pytest.mark.parametrize("cause", ["retention", "compaction"])
def test_a_removed_record_of_the_takeover_holds_all_keys(broker, topic, cause):
    with Queue(broker, topic, **COMPACTED if cause == "compaction" else {}) as queue:
        queue.configure(order="key")
        queue.append(keyed("ab"))
        assert queue.member().hold() == {0: 1}
        if cause == "compaction":
            queue.compact_away("a")
        else:
            queue.delete_before(1)
        queue.kill_and_start()
        queue.append(keyed("c"))
        member = queue.member()
        assert queue.states[0].start() == 0
        assert member.gets_nothing()
        queue.configure(order_takeover_ms=0)
        assert member.hold() == {1: 1}


def test_a_reload_that_loses_locks_waits_for_the_takeover(queue, holder):
    queue.configure(order_takeover_ms=600)
    with at_least(600):
        assert queue.states[0].initialize(0, state_epoch=5) == 0
        assert holder.acknowledge((0, 0, ACCEPT)) == errors.NOT_LEADER_OR_FOLLOWER
        holder.socket.close()
        assert queue.member().hold() == {0: 1}


def test_a_lost_connection_keeps_its_locks_for_the_takeover_and_then_they_pause(queue, holder):
    queue.configure(order_takeover_ms=300, retry_backoff_ms=300)
    with at_least(600):
        holder.socket.close()
        assert queue.member().hold() == {0: 2}


def test_a_member_that_reconnects_can_still_acknowledge(queue, holder):
    holder.socket.close()
    other, again = queue.member(), queue.member("holder")
    assert other.gets_nothing() and again.gets_nothing()
    assert again.acknowledge((0, 0, ACCEPT)) == 0
    assert other.hold() == {1: 1}


def test_a_clean_close_has_no_takeover(queue, holder):
    assert holder.acknowledge(epoch=FINAL_EPOCH) == 0
    assert queue.member().hold() == {0: 2}


def test_a_fetch_gets_no_more_than_its_member_has_finished_or_asks_for(queue):
    queue.append(keyed(range(300)))
    taken = sizes(queue.member().work(300, max_records=20))
    assert all(size <= max(1, sum(taken[:index])) for index, size in enumerate(taken))
    assert max(taken) == 20


def test_a_member_that_has_become_slow_gets_one_record(queue):
    queue.append(keyed(range(300)))
    member = queue.member()
    member.work(50)
    held = acquired(member.poll(max_records=1))
    time.sleep(1)
    assert member.acknowledge(*all_as(ACCEPT, held)) == 0
    assert len(member.hold()) == 1


def test_a_fetch_gets_no_more_than_its_share_of_the_sessions(queue):
    queue.append(keyed(range(200)))
    member = queue.member()
    member.work(200)
    for number in range(3):
        queue.member(f"idle{number}").fetch(max_wait_ms=0)
    queue.append(keyed([*range(40)] * 10))
    assert max(sizes(member.work(400))) == 10


def test_members_that_fetch_ahead_leave_locks_to_the_others(queue):
    queue.configure(partition_max_record_locks=100)
    queue.append(keyed(range(1000)))
    members = [queue.member(f"m{number}") for number in range(4)]
    for member in members:
        member.work(100)
    for member in members[:2] * 2:
        member.poll()
    assert members[2].take()


@pytest.mark.parametrize("min_bytes", [1, 100_000])
def test_the_long_poll_of_a_holder_ends_after_a_tenth_of_the_age_of_its_lock(holder, min_bytes):
    for age_ms, wait_ms in [(0, 10), (300, 30)]:
        time.sleep(age_ms / 1000)
        with at_least(wait_ms):
            assert acquired(holder.fetch(max_wait_ms=FOR_EVER_MS, min_bytes=min_bytes)) == []


def test_a_member_without_records_waits_as_long_as_it_asks(holder):
    holder.call("ApiVersions", 3, client_software_name="librdkafka", client_software_version="2.16.1")
    assert acquired(holder.fetch((0, 0, ACCEPT), max_wait_ms=FOR_EVER_MS)) == [(1, 1, 1)]
    with at_least(200):
        assert acquired(holder.fetch((1, 1, ACCEPT), max_wait_ms=200)) == []


class Chains:
    """The open records of a queue by key, and members that check each delivery against them."""

    def __init__(self, queue, records):
        self.chance, self.chains, self.keys = random.Random(1), defaultdict(deque), {}
        self.held = defaultdict(list)
        for partition in range(queue.partitions):
            drawn = self.chance.choices(range(40), k=records)
            queue.append(*[keyed(drawn[at : at + 25]) for at in range(0, records, 25)], partition=partition)
            for offset, key in enumerate(drawn):
                self.keys[partition, offset] = key
                self.chains[partition, key].append(offset)

    def step(self, member):
        for partition, offset, deliveries in self.held.pop(member, []):
            kind = self.chance.choice([ACCEPT] * 6 + [REJECT, RELEASE]) if deliveries < 3 else ACCEPT
            assert member.acknowledge(topics=member.topics([partition], (offset, offset, kind))) == 0
            if kind != RELEASE:
                assert self.chains[partition, self.keys.pop((partition, offset))].popleft() == offset
        for row in rows(member.fetch(max_wait_ms=5)):
            for each in row.acquired:
                for offset in range(each.first, each.last + 1):
                    assert self.chains[row.index, self.keys[row.index, offset]][0] == offset
                    self.held[member].append((row.index, offset, each.deliveries))

    def work(self, members, left):
        deadline = time.monotonic() + CHANGE_SECONDS_MAX
        while len(self.keys) > left:
            assert time.monotonic() < deadline, self.keys
            self.step(self.chance.choice(members))


@pytest.mark.many_shards
def test_keys_stay_in_order_through_releases_lost_connections_and_a_kill(broker, topic):
    with Queue(broker, topic, partitions=4) as queue:
        queue.configure(order="key", order_takeover_ms=50, retry_backoff_ms=1, delivery_count_limit=10)
        chains = Chains(queue, 200)
        for stages in [(700, 600, 400), (300, 200, 0)]:
            members = [queue.member(f"m{number}") for number in range(5)]
            for left in stages:
                chains.work(members, left)
                members.pop().socket.close()
            queue.kill_and_start()
        assert [state.start() for state in queue.states] == [200] * 4
