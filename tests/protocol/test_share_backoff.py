"""Does a failed record pause before its next delivery, while the others go on?"""

import pytest

from harness import errors
from harness.connection import FOR_EVER_MS
from harness.share_queue import ENDLESS_BACKOFF, PATIENT_QUEUES, at_least, keyed
from harness.share_session import ACCEPT, FINAL_EPOCH, REJECT, RELEASE, acquired, all_as, offsets
from harness.share_state import ARCHIVED, AVAILABLE
from harness.waiting import until, until_equal

ASKS_KAFKA = False
BROKER_SETTINGS = PATIENT_QUEUES
OPEN_RECORDS_MAX = 10_000
HIGHEST_COUNT = 32_767
WAITING_GROUPS = pytest.mark.parametrize("settings", [ENDLESS_BACKOFF, {"order": "key"}], ids=["backoff", "order"])


@pytest.fixture
def holder(queue):
    """A member that holds the only record."""
    queue.produce(1)
    member = queue.member("holder")
    assert member.hold() == {0: 1}
    return member


def test_the_pause_doubles_and_a_range_stays_whole(queue):
    queue.configure(retry_backoff_ms=150, delivery_count_limit=10)
    queue.produce(100)
    member = queue.member()
    member.hold()
    for deliveries, pause_ms in [(2, 150), (3, 300), (4, 600)]:
        with at_least(pause_ms):
            assert member.acknowledge((0, 99, RELEASE)) == 0
            assert acquired(member.poll()) == [(0, 99, deliveries)]


def test_the_maximum_cuts_the_pause(queue):
    """The pause would otherwise last 51 s."""
    queue.configure(retry_backoff_ms=200, retry_backoff_max_ms=400, delivery_count_limit=10)
    queue.produce(1)
    assert queue.states[0].write(0, (0, 0, AVAILABLE, 9)) == 0
    with at_least(400):
        assert queue.member().hold() == {0: 10}


def test_an_expired_lock_pauses(queue):
    queue.configure(retry_backoff_ms=300, record_lock_duration_ms=1000)
    queue.produce(1)
    with at_least(1300):
        assert queue.member("slow").hold() == {0: 1}
        assert queue.member().hold() == {0: 2}


def test_a_lost_connection_pauses(queue, holder):
    queue.configure(retry_backoff_ms=300)
    with at_least(300):
        holder.socket.close()
        assert queue.member().hold() == {0: 2}


def test_a_clean_close_does_not_pause(queue, holder):
    queue.configure(**ENDLESS_BACKOFF)
    assert holder.acknowledge(epoch=FINAL_EPOCH) == 0
    assert queue.member().hold() == {0: 2}


@WAITING_GROUPS
def test_a_record_that_a_quota_withholds_does_not_pause(queue, settings):
    queue.configure(**settings)
    queue.append(*[keyed("-", bytes(4000))] * 50)
    rate = {"key": "consumer_byte_rate", "value": 5000.0}
    quota = {"entity": [{"type": "client-id", "name": queue.name}], "ops": [rate]}
    assert queue.admin.call("AlterClientQuotas", 1, entries=[quota]).entries[0].error == 0
    slow, taken = queue.member("slow"), 0
    slow.client_id = queue.name
    while acquired(answer := slow.fetch(max_records=1, max_wait_ms=FOR_EVER_MS)) or not answer.throttle_time_ms:
        taken += len(acquired(answer))
        assert taken < 50
    assert queue.member().hold(max_records=1) == {taken: 1}


def test_a_record_at_its_limit_is_given_up_at_once(queue, holder):
    assert holder.acknowledge((0, 0, RELEASE)) == 0
    assert holder.hold() == {0: 2}
    queue.configure(**ENDLESS_BACKOFF, delivery_count_limit=2)
    assert holder.acknowledge((0, 0, RELEASE)) == 0
    assert queue.states[0].start() == 1


def test_new_records_pass_a_pause_and_switching_off_ends_it(queue, holder):
    queue.configure(**ENDLESS_BACKOFF)
    assert holder.acknowledge((0, 0, RELEASE)) == 0
    assert holder.acknowledge((0, 0, ACCEPT)) == errors.INVALID_RECORD_STATE
    queue.produce(1)
    assert holder.hold() == {1: 1}
    holder.begin("ShareFetch", max_wait_ms=FOR_EVER_MS)
    queue.configure(retry_backoff_ms=0)
    assert acquired(holder.finish("ShareFetch")) == [(0, 0, 2)]


def test_a_pause_goes_on_without_sessions(queue, holder):
    """If each session loaded the share partition again, the pause would never end."""

    def visit():
        with queue.member() as member:
            ranges = acquired(member.fetch(max_wait_ms=20))
            assert member.acknowledge(epoch=FINAL_EPOCH) == 0
            return ranges

    queue.configure(retry_backoff_ms=400)
    with at_least(400):
        assert holder.acknowledge((0, 0, RELEASE), epoch=FINAL_EPOCH) == 0
        assert until("the pause ends", visit) == [(0, 0, 2)]


def test_a_kill_begins_the_pause_of_the_stored_count_again(queue, holder):
    assert holder.acknowledge((0, 0, RELEASE)) == 0
    assert holder.hold() == {0: 2}
    queue.configure(retry_backoff_ms=250)
    assert holder.acknowledge((0, 0, RELEASE)) == 0
    assert queue.states[0].read() == (0, [(0, 0, AVAILABLE, 2)])
    queue.kill_and_start()
    with at_least(500):
        assert queue.member().hold() == {0: 3}


@WAITING_GROUPS
def test_the_limit_on_locks_counts_only_locked_records(queue, settings):
    queue.configure(**settings, partition_max_record_locks=100)
    queue.append(keyed(range(300)))
    member = queue.member()
    assert list(member.hold(100, mode=1)) == list(range(100))
    assert member.gets_nothing()
    assert member.acknowledge((1, 30, ACCEPT)) == 0
    assert list(member.hold(30, mode=1)) == list(range(100, 130))
    assert member.gets_nothing()


@WAITING_GROUPS
def test_30_000_records_pass_a_stuck_one_and_are_stored_as_one_range(queue, holder, settings):
    queue.configure(**settings, order_takeover_ms=0)
    queue.append(*[keyed(range(1000)).encode()] * 30)
    member = queue.member()
    assert member.hold(mode=1, max_records=1) == {1: 1}
    assert member.acknowledge((1, 1, REJECT)) == 0
    assert sorted(member.finished(29_999)) == list(range(2, 30_001))
    assert queue.states[0].read() == (0, [(1, 30_000, ARCHIVED, HIGHEST_COUNT)])
    assert queue.states[0].summary()[3] == 30_000
    queue.kill_and_start()
    queue.produce(1)
    assert queue.member().finished(2) == [0, 30_001]
    assert queue.states[0].start() == 30_002


def test_the_window_counts_offsets_again_without_back_off(queue, holder):
    queue.configure(**ENDLESS_BACKOFF, partition_max_record_locks=100)
    queue.produce(300)
    holder.finished(300)
    queue.configure(retry_backoff_ms=0)
    queue.produce(1)
    assert holder.gets_nothing()
    assert holder.acknowledge((0, 0, ACCEPT)) == 0
    assert holder.hold() == {301: 1}


@pytest.mark.full_only
def test_the_most_open_records_stop_the_partition_and_survive_a_kill(queue):
    queue.configure(**ENDLESS_BACKOFF)
    queue.append(*[keyed("-" * 1000).encode()] * 21)
    member, end = queue.member(), 0
    while end < 2 * OPEN_RECORDS_MAX - 1:
        taken = offsets(acquired(member.poll()))
        assert member.acknowledge((taken[0], taken[-1], *[(RELEASE, ACCEPT)[it % 2] for it in taken])) == 0
        end = taken[-1] + 1
    assert end == 2 * OPEN_RECORDS_MAX - 1
    assert member.gets_nothing()
    queue.kill_and_start()
    member = queue.member()
    assert member.gets_nothing()
    queue.configure(retry_backoff_ms=1)
    open_offsets = [*range(0, end, 2), *range(end, 21_000)]
    assert sorted(member.finished(len(open_offsets))) == open_offsets


def test_retention_ends_a_pause(queue):
    queue.configure(**ENDLESS_BACKOFF)
    queue.produce(3)
    member = queue.member()
    assert member.acknowledge(*all_as(RELEASE, member.take())) == 0
    queue.delete_before(2)
    until_equal(queue.states[0].start, 2)
