"""The search for the highest rate that holds. It locates the rate once, and each round goes on from the last."""

import math
from collections.abc import Callable
from dataclasses import dataclass

from loads import Json

RATE_MIN = 100
# Factors between rates.
LEAP = 4
LOCATED = 1.25
STEP = 1.1
STEP_MAX = 2

LOWER_BOUND = "the load may have been the limit, so the capacity is a lower bound"
RISING = "no higher rate had failed, so the capacity is a lower bound"
RECOVERING = "latency was still falling at the rate that failed"
NO_RATE = "no rate met the objective"

# Runs a trial at a rate.
Attempt = Callable[[int], Json]


def holds(trial: Json) -> bool:
    return bool(trial["kept_up"] and not trial["missed"])


@dataclass
class Search:
    rate: int
    # The next round begins this much higher.
    rise: float = STEP
    failure: Json | None = None

    def locate(self, attempt: Attempt) -> None:
        held, failed = 0, math.inf
        while failed > max(held * LOCATED, RATE_MIN):
            trial = attempt(self.rate)
            # One hiccup must not cap the search so low that the rounds cannot make up for it.
            if not holds(trial) and trial["kept_up"] and self.rate >= 2 * held:
                trial = attempt(self.rate)
            if holds(trial):
                held = self.rate
            else:
                self.failure = trial
                # An overloaded broker shows about how much it can take, which spares trials.
                failed = min(self.rate, max(trial["published_rate"] * LOCATED, self.rate / 2))
            self._move_to(min(held * LEAP, math.sqrt(held * failed)) if held else failed / LEAP)
        self._move_to(held)

    def round(self, attempt: Attempt) -> Json | None:
        """Lowers the rate until it holds, and returns that trial. Steps in one direction grow."""
        self._move_to(self.rate * self.rise)
        self.rise = min(max(self.rise**2, STEP), STEP_MAX)
        fall = STEP
        while not holds(trial := attempt(self.rate)):
            self.failure = trial
            self.rise = 1
            if self.rate == RATE_MIN:
                return None
            self._move_to(self.rate / fall)
            fall = min(fall * STEP, STEP_MAX)
        return trial

    def doubts(self) -> list[str]:
        """About the last round."""
        if not self.failure or self.failure["rate"] * STEP < self.rate:
            return [RISING]
        p99s = [second["end_to_end"]["p99_ms"] for second in self.failure["timeline"]]
        doubts = {LOWER_BOUND: self.failure["generator"]["is_limit"], RECOVERING: p99s and p99s[0] > 2 * p99s[-1]}
        return list(filter(doubts.get, doubts))

    def _move_to(self, rate: float) -> None:
        self.rate = max(round(rate), RATE_MIN)
