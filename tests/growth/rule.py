"""The rule for every request: its cost grows with its size and no faster, and its memory stays within a budget."""

from collections.abc import Callable

import pytest

from growth.counter import Cost

MIB = 1 << 20
# The two sizes of each request.
SMALL, LARGE = 1, 10
# A vector that doubles takes up to 16 times the memory for ten times the elements. A quadratic cost gives 100.
GROWTH_MAX = 20
# Timers, and buffers that only a larger request needs.
NOISE = Cost(allocations=5_000, allocated_bytes=MIB, steps=50_000, peak_bytes=MIB)


def breaches(small: Cost, large: Cost, budget_bytes: int) -> list[str]:
    found = [
        f"{name} {before:,} -> {after:,}"
        for name, before, after, noise in zip(Cost._fields, small, large, NOISE, strict=True)
        if after > GROWTH_MAX * before + noise
    ]
    if (peak_bytes := max(small.peak_bytes, large.peak_bytes)) > budget_bytes:
        found.append(f"takes {peak_bytes / MIB:.1f} MiB of {budget_bytes / MIB:.0f}")
    return found


def judge(cost: Callable[[int], Cost], budget_bytes: int, restore: Callable[[], None]) -> str:
    """Describes the breaches of a request whose `cost` depends on its size.

    The counts include the background work of the process, so a breach must show twice. A request that changes the
    state may be costly only once, so the last attempt begins with the original state.
    """

    def attempt() -> str:
        return "; ".join(breaches(cost(SMALL), cost(LARGE), budget_bytes))

    # Most requests are so cheap that their small size need not be measured.
    large = cost(LARGE)
    if not breaches(Cost(0, 0, 0, 0), large, budget_bytes) or not breaches(cost(SMALL), large, budget_bytes):
        return ""
    if found := attempt():
        return found
    restore()
    return attempt()


def expect_none(faults: list[str]) -> None:
    if faults:
        pytest.fail("\n".join(faults), pytrace=False)
