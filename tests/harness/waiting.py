"""The one way in which tests wait: for a condition, with a deadline far above the usual time."""

import time
from collections.abc import Callable

# The machine may be busy with something else.
CHANGE_SECONDS_MAX = 60
POLL_SECONDS_MIN = 0.005
POLL_SECONDS_MAX = 0.1



class NotYet(Exception):
    """Why something that is awaited is not there."""


def until[Found](what: str, look: Callable[[], Found | None], seconds: float = CHANGE_SECONDS_MAX) -> Found:
    """Returns the first true result of `look`. A broker that cannot be reached for a moment is asked again."""
    deadline = time.monotonic() + seconds
    pause = POLL_SECONDS_MIN
    while True:
        last: object
        try:
            if found := look():
                return found
            last = found
        except (OSError, EOFError, NotYet) as failed:
            last = failed
        if time.monotonic() >= deadline:
            raise AssertionError(f"not within {seconds} s: {what}; at last: {last!r}")
        time.sleep(pause)
        pause = min(1.5 * pause, POLL_SECONDS_MAX)


def until_equal(read: Callable[[], object], expected: object, seconds: float = CHANGE_SECONDS_MAX) -> None:
    """`until`, with the last value in the message of a failure."""

    def is_equal() -> bool:
        if (found := read()) != expected:
            raise NotYet(repr(found))
        return True

    until(f"the value is {expected!r}", is_equal, seconds)
