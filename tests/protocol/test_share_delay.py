"""Does a group with a delay get no record before it is that old?"""

import time
from dataclasses import replace

import pytest

from harness.connection import FOR_EVER_MS
from harness.share_queue import HOUR_MS, PATIENT_QUEUES, Queue, at_least, keyed
from harness.share_session import FINAL_EPOCH, RELEASE, acquired
from harness.waiting import until

ASKS_KAFKA = False
BROKER_SETTINGS = PATIENT_QUEUES
DELAY_MS = 250
pytestmark = pytest.mark.parametrize("order", ["none", "key"])


def aged(keys, age_ms):
    return replace(keyed(keys), base_timestamp=int(time.time() * 1000) - age_ms)


def test_a_waiting_fetch_gets_each_batch_when_it_is_due(queue, order):
    queue.configure(order=order, delivery_delay_ms=DELAY_MS)
    member = queue.member()
    with at_least(DELAY_MS):
        queue.append(keyed("a"))
        assert member.finished(1) == [0]
    member.begin("ShareFetch", max_wait_ms=FOR_EVER_MS, min_bytes=70)
    with at_least(DELAY_MS):
        queue.append(keyed("a", bytes(100)))
        assert acquired(member.finish("ShareFetch")) == [(1, 1, 1)]


def test_delivery_stops_at_the_first_batch_whose_largest_timestamp_is_young(queue, order):
    queue.configure(order=order, delivery_delay_ms=HOUR_MS)
    mixed = aged("c", 2 * HOUR_MS)
    mixed.records += [(b"d", b"young", 2 * HOUR_MS), (b"e", b"old")]
    queue.append(aged("ab", 2 * HOUR_MS), mixed, aged("f", 2 * HOUR_MS))
    member = queue.member()
    assert member.finished(2) == [0, 1]
    assert member.gets_nothing()
    member.begin("ShareFetch", max_wait_ms=FOR_EVER_MS, mode=1, max_records=1)
    queue.configure(delivery_delay_ms=0)
    assert acquired(member.finish("ShareFetch")) == [(2, 2, 1)]
    assert member.finished(3) == [3, 4, 5]


def test_switching_it_on_holds_new_records_and_no_retry(queue, order):
    queue.configure(order=order)
    queue.append(keyed("a"))
    member = queue.member()
    member.hold()
    queue.configure(delivery_delay_ms=HOUR_MS)
    queue.append(keyed("b"))
    assert member.acknowledge((0, 0, RELEASE)) == 0
    assert member.hold() == {0: 2}
    assert queue.member("other").gets_nothing()


@pytest.mark.full_only
def test_any_number_of_records_wait_across_a_kill_and_nothing_is_stored(queue, order):
    queue.configure(order=order, order_takeover_ms=0, delivery_delay_ms=HOUR_MS)
    with at_least(1000):
        queue.append(aged("a", HOUR_MS - 1000), *[keyed(range(1000)).encode()] * 25)
        queue.kill_and_start()
        member = queue.member()
        assert member.finished(1) == [0]
    assert member.gets_nothing()
    assert queue.states[0].summary()[2:] == (1, 0)
    queue.configure(delivery_delay_ms=1)
    assert sorted(member.finished(25_000)) == list(range(1, 25_001))


@pytest.mark.parametrize("clock", ["fast", "absent"])
@pytest.mark.one_of("order")
def test_a_wrong_clock_holds_records_only_for_the_delay_even_without_sessions(queue, order, clock):
    def visit():
        with queue.member() as member:
            ranges = acquired(member.fetch(max_wait_ms=20))
            assert member.acknowledge(epoch=FINAL_EPOCH) == 0
            return ranges

    queue.configure(order=order, delivery_delay_ms=DELAY_MS)
    with at_least(DELAY_MS):
        queue.append(aged("a", -HOUR_MS // 2) if clock == "fast" else replace(keyed("a"), base_timestamp=-1))
        assert until("the record is due", visit) == [(0, 0, 1)]


def test_the_delays_of_batches_from_a_fast_clock_do_not_add_up(queue, order):
    queue.configure(order=order, delivery_delay_ms=DELAY_MS)
    queue.append(*[aged("-", -HOUR_MS // 2)] * 20)
    member = queue.member()
    assert member.hold(max_records=1) == {0: 1}
    for offset in range(1, 20):
        assert acquired(member.fetch(max_wait_ms=0, max_records=1)) == [(offset, offset, 1)]


@pytest.mark.one_of("order")
def test_log_append_time_overrules_a_slow_clock(broker, topic, order):
    with Queue(broker, topic, message_timestamp_type="LogAppendTime") as queue:
        queue.configure(order=order, delivery_delay_ms=DELAY_MS)
        with at_least(DELAY_MS):
            queue.append(aged("a", HOUR_MS))
            assert queue.member().hold() == {0: 1}
