"""Checks the history of a share group: no confirmed record returns, and no other is lost."""

from collections import Counter, defaultdict
from dataclasses import dataclass, field

# One answer to a ShareFetch with the clients' default limit.
BUFFERED_RECORDS_MAX = 500


@dataclass(frozen=True)
class Fault:
    began_at: float
    # Values count up. This one and all higher ones were produced after the fault had ended.
    next_value: int


@dataclass
class Attempt:
    """One delivery of a record. The times are those of one monotonic clock."""

    value: str
    consumer: str
    opened_at: float
    poll_began_at: float
    poll_ended_at: float
    # The consumer tried to accept or reject it. That may have taken effect without a confirmation.
    is_finished: bool
    confirmed_at: float | None = None


@dataclass
class History:
    attempts: list[Attempt] = field(default_factory=list)

    def confirmed(self) -> int:
        return sum(each.confirmed_at is not None for each in self.attempts)

    def lost(self, produced: set[str]) -> set[str]:
        return produced - {each.value for each in self.attempts if each.is_finished}

    def repeated(self, faults: list[Fault]) -> list[tuple[Attempt, Attempt]]:
        """Pairs of a confirmed delivery and one that the broker made after the confirmation."""
        by_value = defaultdict(list)
        for attempt in self.attempts:
            by_value[attempt.value].append(attempt)
        pairs = ((first, second) for same in by_value.values() for first in same for second in same)
        repeated = []
        excused: Counter[tuple[Fault | None, float]] = Counter()
        for first, second in pairs:
            if first.confirmed_at is not None and second.poll_began_at >= first.confirmed_at:
                fault = next((fault for fault in faults if may_be_buffered(first, second, fault)), None)
                excused[fault, second.opened_at] += 1
                if fault is None or excused[fault, second.opened_at] > BUFFERED_RECORDS_MAX:
                    repeated.append((first, second))
        return repeated


def may_be_buffered(first: Attempt, second: Attempt, fault: Fault) -> bool:
    """Clients buffer records. If a fault freed the record for `first`, then `second` may be the copy from before it."""
    return second.opened_at < fault.began_at < first.poll_ended_at and int(first.value) < fault.next_value
