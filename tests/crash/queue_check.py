"""Checks the history of a share group: no confirmed record returns, and no other is lost."""

from collections import defaultdict
from dataclasses import dataclass, field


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

    def repeated(self, faults_at: list[float]) -> list[tuple[Attempt, Attempt]]:
        """Pairs of a confirmed delivery and one that the broker made after the confirmation."""
        by_value = defaultdict(list)
        for attempt in self.attempts:
            by_value[attempt.value].append(attempt)
        pairs = ((first, second) for same in by_value.values() for first in same for second in same)
        return [pair for pair in pairs if is_repetition(*pair, faults_at)]


def is_repetition(first: Attempt, second: Attempt, faults_at: list[float]) -> bool:
    if first.confirmed_at is None or second.poll_began_at < first.confirmed_at:
        return False
    # Clients buffer records. If a fault freed the record for `first`, then `second` may be the copy from before it.
    return not any(second.opened_at < fault < first.poll_ended_at for fault in faults_at)
