"""The reasons why runs must not be published."""

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import asdict

import neighbours
import perf_tests
import transactions
import watch
from results import ROUNDS, Results
from table import rows, verdict

from .runs import (
    FRESH_ROWS,
    METHOD,
    NEIGHBOUR_SECONDS,
    REPLICATED_ROWS,
    SHARDS,
    SUBJECTS,
    THROUGHPUT_SECONDS,
    WARM_ROWS,
    WITHOUT_KAFKA,
)

ROWS: dict[str, Iterable[str]] = {
    "warm": WARM_ROWS,
    "fresh": FRESH_ROWS,
    "perf-tests": perf_tests.ROWS,
    "replicas": REPLICATED_ROWS.values(),
    "transactions": [f"a transaction of {client}" for client in transactions.CLIENTS],
}


def objections(runs: Mapping[str, Results]) -> Iterator[str]:
    for name, run in runs.items():
        yield from run_objections(name, run)
    programs = {each["program"] for run in runs.values() for name, each in run.subjects.items() if name != "kafka"}
    if len(programs) > 1:
        yield "the runs measured different binaries"
    if len(machines := {run.machine for run in runs.values()}) > 1:
        yield f"the runs had different machines: {'; '.join(sorted(machines))}"
    commit, *others = sorted({run.commit for run in runs.values()})
    if others or not re.fullmatch("[0-9a-f]+", commit):
        yield f"{' and '.join([commit, *others])} is not one commit; --commit names that of the binary"


def run_objections(name: str, run: Results) -> Iterator[str]:
    if name == "table":
        yield from table_objections(run)
    elif name == "neighbours":
        yield from neighbours_objections(run)
    else:
        yield from (f"`{name}`: {text}" for text in row_objections(name, run))


def row_objections(name: str, run: Results) -> Iterator[str]:
    if not has_subjects(run, dict.fromkeys(["corelane"] if name in WITHOUT_KAFKA else SUBJECTS, 1)):
        yield "it has other subjects or settings"
    if run.method["rounds"] < ROUNDS or (name in ("warm", "fresh") and run.method["seconds"] < THROUGHPUT_SECONDS):
        yield "its rounds are too few or too short"
    for row in ROWS[name]:
        if not run.has(row):
            yield f"`{row}` is not measured"
        elif 2 * run.notes[row].count(f"kafka: {watch.COMPILING}") > run.method["rounds"]:
            yield f"Kafka was still warming in most rounds of `{row}`"


def has_subjects(results: Results, shards: dict[str, int]) -> bool:
    """Corelane must be first: the verdict and the ratios refer to the first subject."""
    found = {name: (each["program"] == "kafka", each["shards"], each["settings"])
             for name, each in results.subjects.items()}
    wanted: dict[str, object] = {name: (name == "kafka", count, {}) for name, count in shards.items()}
    return found == wanted and next(iter(results.subjects)) == "corelane"


def table_objections(table: Results) -> Iterator[str]:
    if not has_subjects(table, dict.fromkeys(SUBJECTS, 1)):
        yield "the subjects of `table` are not `corelane` and `kafka`, without settings"
        return
    yield from (f"{name} is not {value}" for name, value in METHOD.items() if table.method[name] != value)
    for name, row in rows.ROWS.items():
        yield from verdict.objections(table, name)
        if table.has(name) and table.method["rows"][name] | {"rate": row.rate} != asdict(row):
            yield f"`{name}` differs from table/rows.py in more than its rate"


def neighbours_objections(beside: Results) -> Iterator[str]:
    if not has_subjects(beside, SHARDS):
        yield "the subjects of `neighbours` are not `corelane`, `four-shards=corelane,shards=4` and `kafka`"
    elif not complete_cases(beside):
        yield "no case of `neighbours` is complete"
    method = beside.method
    if method["rounds"] < ROUNDS or method["seconds"] < NEIGHBOUR_SECONDS or method["replicas"] != 1:
        yield f"`neighbours` needs one replica, and at least {ROUNDS} rounds of {NEIGHBOUR_SECONDS} s"


def complete_cases(beside: Results) -> list[str]:
    def is_complete(name: str) -> bool:
        p99s = beside.rounds.get(name, {}).get(neighbours.stream.P99, {})
        subjects = [each for each in SHARDS if each != "kafka" or neighbours.CASES[name].runs_on_kafka]
        return all(len(p99s.get(each, [])) == beside.method["rounds"] for each in subjects)

    return list(filter(is_complete, neighbours.CASES))
