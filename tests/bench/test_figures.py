"""The verdicts on the table of latencies. No broker runs."""

import pytest

from harness.batch import small
from harness.paths import REPOSITORY

with pytest.MonkeyPatch.context() as patch:
    patch.syspath_prepend(REPOSITORY / "bench" / "compare")
    import loads
    import neighbours
    import table
    from results import Results
    from table import rows, verdict

WORK = {rows.SECONDS: 30, rows.RECORDS: 3_100, rows.RATE: 100, rows.BATCH: 1.1, rows.COMPILERS: 1, rows.BROKER_BUSY: 9}
# A figure, Kafka's rounds, and the objection.
FLAWS = [
    (rows.SECONDS, [30, 30, 19, 30, 30], "shorter than 20 s"),
    (rows.SECONDS, [30] * 4, "not measured"),
    (rows.RECORDS, [3_101] * 5, "unequal work"),
    (rows.RATE, [95] * 5, "unequal work"),
    (rows.BATCH, [1.4] * 5, "unequal work"),
    (rows.BROKER_BUSY, [99] * 5, "was full"),
    (rows.COMPILERS, [6, 1, 1, 1, 1], "still warming"),
    (rows.CPU, [12, 10, 9, 8, 8], "still warming"),
    (rows.P50, [12, 10, 9, 8, 8], "still warming"),
]


def empty(rounds=5):
    subjects = {name: {"program": name, "shards": 1, "settings": {}} for name in ("corelane", "kafka")}
    return Results("today", "abc123", "a machine", {"rounds": rounds, "seconds": 30}, subjects)


def sound(rounds=5):
    results = empty(rounds)
    for row in [*rows.ROWS] * rounds:
        for subject, value in (("corelane", 2), ("kafka", 8)):
            results.add(row, subject, WORK | dict.fromkeys((rows.CPU, rows.P50, rows.P99, rows.WAIT), value))
    return results


@pytest.mark.parametrize(("figure", "values", "objection"), FLAWS)
def test_each_flaw_has_its_objection(figure, values, objection):
    results = sound()
    assert not verdict.objections(results, "small")
    results.rounds["small"][figure]["kafka"] = values
    [found] = verdict.objections(results, "small")
    assert objection in found


def test_few_rounds_and_one_missed_rate_are_refused():
    results = sound(rounds=4)
    results.add("beside", "corelane", {}, [rows.NOT_HELD])
    few, missed = verdict.objections(results, "beside")
    assert "fewer than 5 rounds" in few and "unequal work" in missed


def test_a_machine_that_gets_faster_is_no_warm_up():
    results = sound()
    results.rounds["small"][rows.CPU] = {"corelane": [3, 3, 2, 2, 2], "kafka": [12, 12, 8, 8, 8]}
    assert not verdict.objections(results, "small")


@pytest.mark.parametrize(("extra_rounds", "first_kept"), [(0, 0), (1, 1), (3, 2)])
def test_cold_rounds_are_replaced_for_all_subjects(extra_rounds, first_kept):
    results = empty()
    rounds = ([("small", each, {"index": index, rows.COMPILERS: 9 * (index < 2)}, []) for each in results.subjects]
              for index in range(9))
    table.keep_warm_rounds(rounds, results, extra_rounds)
    assert list(results.rounds["small"]["index"].values()) == [list(range(first_kept, first_kept + 5))] * 2


def test_only_the_doubtful_rounds_are_replaced():
    results = empty()
    notes = {(1, "corelane"): [table.watch.STOLEN], (3, "kafka"): [table.watch.COMPILING]}
    rounds = ([("small", each, {"index": index}, notes.get((index, each), [])) for each in results.subjects]
              for index in range(9))
    table.keep_warm_rounds(rounds, results, 3)
    assert list(results.rounds["small"]["index"].values()) == [[0, 2, 4, 5, 6]] * 2


def test_a_turn_counts_only_its_own_records(tmp_path):
    segment = tmp_path / "topic-0" / "0.log"
    segment.parent.mkdir()
    first = small(b"a", b"b").encode()
    ends = {}
    later = small(b"marker", attributes=loads.CONTROL_BATCH).encode() + small(b"c").encode()
    for content, counts in ((first + bytes(100), [2]), (first + later, [1])):
        segment.write_bytes(content)
        assert [count for _, count in loads.stored_batches(tmp_path, "topic", ends)] == counts


def beside_neighbours():
    results = empty(rounds=1)
    results.method["replicas"] = 1
    results.add("burst", "corelane", {neighbours.stream.P99: 2, neighbours.PACE: 100})
    results.add("burst", "kafka", {neighbours.stream.P99: 8, neighbours.PACE: 60})
    results.add("scrape", "corelane", {neighbours.stream.P99: 1})
    return results


def test_the_summary_of_neighbours_names_a_missed_pace():
    assert neighbours.summary(beside_neighbours()).splitlines()[-4:] == [
        "| `burst` | 2 | 8 | 0.25 |", "| `scrape` | 1 |  |  |", "",
        "- kafka: the neighbour reached only a part of its pace (`burst` 60 %).",
    ]
