"""The reasons why a measured row must not be published."""

from collections.abc import Iterator, Sequence

import watch
from results import ROUNDS, Results

from . import rows

SECONDS_MIN = 20
# The highest ratio between the subjects' medians.
WORK_RATIOS_MAX = {rows.RECORDS: 1, rows.RATE: 1.02, rows.BATCH: 1.15}
FALL_RATIO_MAX = 1.1
BUSY_PERCENT_MAX = 95


def objections(results: Results, row: str) -> list[str]:
    if not results.has(row):
        return [f"`{row}` is not measured"]
    checks = (brevity, unequal_work, saturation, warming)
    return [f"`{row}`: {text}" for check in checks for text in check(results, row)]


def brevity(results: Results, row: str) -> Iterator[str]:
    if results.method["rounds"] < ROUNDS:
        yield f"it has fewer than {ROUNDS} rounds"
    if min(map(min, results.rounds[row][rows.SECONDS].values())) < SECONDS_MIN:
        yield f"a round is shorter than {SECONDS_MIN} s"


def unequal_work(results: Results, row: str) -> Iterator[str]:
    for figure, ratio_max in WORK_RATIOS_MAX.items():
        medians = [results.median(row, figure, each) for each in results.rounds[row].get(figure, {})]
        if medians and max(medians) > ratio_max * min(medians):
            yield f"unequal work: {min(medians):g} and {max(medians):g} {figure}"
    yield from (f"unequal work: {note}" for note in sorted(set(results.notes[row])) if note.endswith(rows.NOT_HELD))


def saturation(results: Results, row: str) -> Iterator[str]:
    """On a full core, latency is a queue's, and starved compilers would look finished."""
    for subject in results.rounds[row].get(rows.BROKER_BUSY, {}):
        if results.median(row, rows.BROKER_BUSY, subject) > BUSY_PERCENT_MAX:
            yield f"the core of {subject} was full; lower the rate"


def warming(results: Results, row: str) -> Iterator[str]:
    """A fall that the first subject shares is the machine's."""
    figures = results.rounds[row]
    first = next(iter(results.subjects))
    for kafka in (name for name, each in results.subjects.items() if each["program"] == "kafka"):
        if rows.COMPILERS in figures and (percent := max(figures[rows.COMPILERS][kafka])) > 100 * watch.COMPILERS_MAX:
            yield f"{kafka} was still warming: its compilers took {percent:.1f} % of a core"
        for figure in filter(figures.get, (rows.CPU, rows.P50)):
            values = figures[figure]
            if falls(values[kafka]) and falls([a / b for a, b in zip(values[kafka], values[first], strict=True)]):
                yield f"{kafka} was still warming: '{figure}' fell from the first rounds to the last"


def falls(values: Sequence[float]) -> bool:
    return min(values[:2]) > FALL_RATIO_MAX * max(values[-2:])
