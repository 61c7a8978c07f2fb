"""Does a record that comes again leave the other records alone?"""

from itertools import pairwise

import pytest

from harness.share_queue import COMPACTED, PATIENT_QUEUES, Queue, keyed
from harness.share_session import ACCEPT, RELEASE, acquired, offsets, rows
from harness.waiting import until, until_equal

ASKS_KAFKA = False
BROKER_SETTINGS = PATIENT_QUEUES
pytestmark = pytest.mark.parametrize("order", ["none", "key"])


def jobs(answer):
    """The delivery count of each partition and offset."""
    ranges = [(row.index, each) for row in rows(answer) for each in row.acquired]
    return {(index, offset): each.deliveries for index, each in ranges for offset in range(each.first, each.last + 1)}


def settle(member, held, kind):
    for partition, offset in held:
        assert member.acknowledge(topics=member.topics([partition], (offset, offset, kind))) == 0


@pytest.mark.many_shards
@pytest.mark.parametrize(("partitions", "records", "limit"), [(8, 1, 5), (8, 5, 2), (8, 5, 3), (1, 100, 2)])
@pytest.mark.one_of("order")
def test_a_poison_job_takes_no_healthy_job_with_it(broker, topic, order, partitions, records, limit):
    with Queue(broker, topic, partitions) as queue:
        queue.configure(order=order, delivery_count_limit=limit)
        member, poison = queue.member(), (0, 1)
        # These load all partitions, and raise the member's ration.
        for partition in range(partitions):
            queue.produce(1, partition=partition)
            settle(member, jobs(member.poll()), ACCEPT)
        for partition in range(partitions):
            queue.append(keyed(range(records)), partition=partition)
        left = {(partition, 1 + index) for partition in range(partitions) for index in range(records)}
        while left:
            held = jobs(member.poll())
            assert len(held) == 1 or limit not in held.values()
            settle(member, held, RELEASE if poison in held else ACCEPT)
            if held.get(poison, limit) == limit:
                left -= held.keys()
        assert {state.start() for state in queue.states} == {1 + records}


def test_busy_partitions_do_not_starve_a_last_attempt(broker, topic, order):
    with Queue(broker, topic, 4) as queue:
        queue.configure(order=order, delivery_count_limit=2)
        member = queue.member()
        queue.produce(1)
        failed = jobs(member.poll())
        for partition in range(1, 4):
            queue.append(keyed(range(1000)), partition=partition)
        settle(member, failed, RELEASE)
        assert any(jobs(member.poll(mode=1, max_records=2)) == {(0, 0): 2} for _ in range(300))


@pytest.mark.parametrize("partition", [0, 1])
def test_a_crash_does_not_count_a_last_attempt_that_was_fetched_ahead(broker, topic, order, partition):
    with Queue(broker, topic, 2) as queue:
        queue.configure(order=order, order_takeover_ms=0, delivery_count_limit=2)
        member, crashing = queue.member(), queue.member("crashing")
        queue.append(keyed(["poison"]))
        [poison] = jobs(member.poll())
        queue.append(keyed(["healthy"]), partition=partition)
        [healthy] = jobs(member.poll())
        for job in (poison, healthy):
            settle(member, [job], RELEASE)
            assert jobs(crashing.poll()) == {job: 2}
        crashing.socket.close()
        assert jobs(member.poll()) == {healthy: 2}
        until_equal(queue.states[0].start, 1)


@pytest.mark.parametrize("partition", [0, 1])
@pytest.mark.one_of("order")
def test_a_hang_does_not_count_a_last_attempt_that_was_fetched_ahead(broker, topic, order, partition):
    with Queue(broker, topic, 2) as queue:
        queue.configure(order=order, delivery_count_limit=2)
        member, hanging = queue.member(), queue.member("hanging")
        queue.append(keyed(["poison"]))
        [poison] = jobs(member.poll())
        queue.append(keyed(["healthy"]), partition=partition)
        [healthy] = jobs(member.poll())
        queue.configure(record_lock_duration_ms=2000)
        for job in (poison, healthy):
            settle(member, [job], RELEASE)
            assert jobs(hanging.poll()) == {job: 2}
        assert jobs(member.poll()) == {healthy: 2}
        until_equal(queue.states[0].start, 1)


def test_a_last_attempt_that_is_always_fetched_ahead_is_spared_only_once(queue, order):
    queue.configure(order=order, order_takeover_ms=0, delivery_count_limit=2)
    queue.append(keyed(["poison", "b", "c"]))
    members = [queue.member(f"m{number}") for number in range(3)]
    for offset, member in enumerate(members):
        assert member.hold(mode=1, max_records=1) == {offset: 1}
    for crashing, following in pairwise(members):
        crashing.socket.close()
        assert following.hold() == {0: 2}
    members[-1].socket.close()
    until_equal(queue.states[0].start, 1)


def test_a_retry_does_not_bring_the_finished_records_behind_it(queue, order):
    queue.configure(order=order)
    batch = keyed("-", bytes(20_000)).encode()
    queue.append(*[batch] * 100)
    member = queue.member()
    member.hold(100)
    assert member.acknowledge((0, 0, RELEASE), (1, 99, ACCEPT)) == 0
    queue.append(*[batch] * 9)
    answers = member.work(10, max_bytes=50 << 20)
    assert [offset for answer in answers for offset in offsets(acquired(answer))] == [0, *range(100, 109)]
    assert sum(len(row.records) for answer in answers for row in rows(answer)) == 10 * len(batch)


@pytest.mark.parametrize("removed", [0, 1, 2])
@pytest.mark.one_of("order")
def test_a_released_record_that_compaction_removes_is_passed(broker, topic, order, removed):
    with Queue(broker, topic, **COMPACTED) as queue:
        queue.configure(order=order)
        queue.append(keyed("012"))
        member = queue.member()
        member.hold(3)
        kinds = [RELEASE if offset == removed else ACCEPT for offset in range(3)]
        assert member.acknowledge((0, 2, *kinds)) == 0
        # An ordered group would deliver its cached copy.
        queue.configure(order="none")
        queue.compact_away(str(removed))
        queue.configure(order=order)
        assert min(member.hold()) >= 3
        until("the start passes it", lambda: queue.states[0].start() >= 3)
