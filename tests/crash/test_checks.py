"""Each excuse of a checker has a case just outside it, which still fails."""

from itertools import chain, count, repeat
from types import SimpleNamespace

import pytest

from crash.check import assert_nothing_lost
from crash.queue_check import BUFFERED_RECORDS_MAX, Attempt, Fault, History
from crash.supervised_work import is_excused
from harness import copier


def delivered_twice(value, opened_at=0):
    first = Attempt(str(value), "first", 0, 3, 4, is_finished=True, confirmed_at=5)
    return first, Attempt(str(value), "second", opened_at, 7, 8, is_finished=True)


@pytest.mark.parametrize(
    ("fault", "opened_at", "is_repeated"),
    [(Fault(1, 10), 0, False), (Fault(1, 9), 0, True), (Fault(6, 10), 0, True), (Fault(1, 10), 2, True)],
)
def test_only_a_copy_from_before_the_end_of_a_fault_is_excused(fault, opened_at, is_repeated):
    pair = delivered_twice(9, opened_at)
    assert History([*pair]).repeated([fault]) == [pair] * is_repeated


@pytest.mark.parametrize("excess", [0, 1])
def test_a_consumer_has_buffered_only_so_many_copies(excess):
    count = BUFFERED_RECORDS_MAX + excess
    history = History([attempt for value in range(count) for attempt in delivered_twice(value)])
    assert len(history.repeated([Fault(1, count)])) == excess


def test_a_duplicate_is_excused_only_in_a_later_epoch():
    logs = {("t", 0): [(0, "p", 0), (1, "p", 0)]}
    assert_nothing_lost([], logs, {("t", 0): {0: 0, 1: 1}})
    for epochs in (None, {("t", 0): {0: 1, 1: 1}}):
        with pytest.raises(AssertionError, match="duplicates"):
            assert_nothing_lost([], logs, epochs)


def test_a_fenced_job_is_excused_only_by_a_new_coordinator():
    fenced = "the job has ended: ProducerFencedException"
    assert is_excused(fenced, epoch_before=3, epoch=4)
    assert not is_excused(fenced, epoch_before=3, epoch=3)
    assert not is_excused("the job has ended: OutOfOrderSequenceException", epoch_before=3, epoch=4)


def test_a_copy_may_be_slow_but_must_not_stall(monkeypatch):
    clock = count(step=copier.STALL_SECONDS_MAX / 4)
    monkeypatch.setattr(copier, "time", SimpleNamespace(monotonic=clock.__next__, sleep=lambda _: None))

    def finish(counts):
        class Job(SimpleNamespace):
            copied = property(lambda _: next(counts))

        copier.Copier.finish(Job(told=str, end=str), 100)

    finish(count())
    with pytest.raises(AssertionError, match="99 of 100"):
        finish(chain(range(99), repeat(99, 10), [100]))
