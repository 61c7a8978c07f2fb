"""Writes a run of `table` and a run of `neighbours` into the README and docs/benchmarks."""

import argparse
import json
import re
from collections.abc import Iterator
from dataclasses import asdict, replace
from pathlib import Path

import brokers
import neighbours
from results import ROUNDS, Results, markdown, number, paragraphs, spread
from table import kills, rows, verdict

from harness.paths import REPOSITORY

FOLDER = "docs/benchmarks"
SUBJECTS = {"corelane": "Corelane", "kafka": "Kafka"}
# The shards of each subject of `neighbours`.
SHARDS = {"corelane": 1, "four-shards": 4, "kafka": 1, "apart": 1}
NEIGHBOUR_SECONDS_MIN = 1
# The prose around the tables describes these.
METHOD = {
    "java_options": list(brokers.JAVA_TUNING),
    "kafka_settings": brokers.KAFKA_TUNING,
    "failover_settings": kills.SETTINGS,
}
TITLES = {
    "alone": "a stream alone: {rate:,} records/s",
    "beside": "a stream beside the small batches: {rate:,} records/s",
    "small": "small batches: {rate:,} records/s, about {batch} per batch",
    "large": "large batches: {rate:,} records/s, about {batch} per batch",
    "fsync": "fsync before each acknowledgement: {rate:,} records/s",
    "transaction": "transactions of {transaction_records} records: {rate:,} records/s",
}


def objections(table: Results, beside: Results) -> Iterator[str]:
    if "rows" not in table.method or "calm_ms" not in beside.method:
        yield "name the folder of `table` first, and that of `neighbours` second"
        return
    yield from table_objections(table)
    yield from neighbours_objections(beside)
    programs = {each["program"] for run in (table, beside) for name, each in run.subjects.items() if name != "kafka"}
    if len(programs) > 1:
        yield "the runs measured different binaries"
    if table.machine != beside.machine:
        yield f"the runs had different machines: {table.machine}; {beside.machine}"
    if table.commit != beside.commit or not re.fullmatch("[0-9a-f]+", table.commit):
        yield f"{table.commit} and {beside.commit} are not one commit; --commit names that of the binary"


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
    if method["rounds"] < ROUNDS or method["seconds"] < NEIGHBOUR_SECONDS_MIN or method["replicas"] != 1:
        yield f"`neighbours` needs one replica, and at least {ROUNDS} rounds of {NEIGHBOUR_SECONDS_MIN} s"


def complete_cases(beside: Results) -> list[str]:
    def is_complete(name: str) -> bool:
        p99s = beside.rounds.get(name, {}).get(neighbours.stream.P99, {})
        subjects = [each for each in SHARDS if each != "kafka" or neighbours.CASES[name].runs_on_kafka]
        return all(len(p99s.get(each, [])) == beside.method["rounds"] for each in subjects)

    return list(filter(is_complete, neighbours.CASES))


def origin(table: Results) -> str:
    return "Medians of {rounds} rounds of {seconds} s. ".format(**table.method) + str(table.origin())


def headlines(table: Results) -> str:
    def medians(row: str, figure: str) -> list[str]:
        return [number(table.median(row, figure, each)) for each in SUBJECTS if figure in table.rounds[row]]

    lines = [["equal work", "p99, ms: Corelane", "Kafka", "CPU for a record, µs: Corelane", "Kafka"]]
    for row, title in TITLES.items():
        batch = round(table.median(row, rows.BATCH, "corelane"))
        label = title.format(batch=batch, **table.method["rows"][row])
        lines.append([label, *medians(row, rows.P99), *medians(row, rows.CPU)])
    ours, kafkas = medians(rows.FAILOVER, rows.WAIT)
    failover = (
        "After `kill -9` of one of three nodes, a producer's longest wait for an acknowledgement is "
        f"{ours} ms on Corelane and {kafkas} ms on Kafka."
    )
    return str(paragraphs(markdown(lines), failover, origin(table)))


def ranges(table: Results) -> str:
    ranged = (rows.P50, rows.P99, rows.CPU, rows.BATCH, rows.MEMORY)
    lines = [["load", "broker", *ranged]]
    for row in TITLES:
        labels = (f"`{row}`, {table.method['rows'][row]['rate']:,}/s", "")
        for label, (subject, name) in zip(labels, SUBJECTS.items(), strict=True):
            cells = (short_spread(table.rounds[row].get(figure, {}).get(subject, [])) for figure in ranged)
            lines.append([label, name, *cells])
    waits = table.rounds[rows.FAILOVER][rows.WAIT]
    failover = " and ".join(f"{spread(waits[subject])} ms on {name}" for subject, name in SUBJECTS.items())
    return str(paragraphs(
        f"{origin(table)}\nJava is {table.method['java']}. [table.json](table.json) has every round.",
        markdown(lines),
        f"In `failover`, the longest wait for an acknowledgement is {failover}.",
        "\n".join(table.grouped_doubts()),
    ))


def short_spread(values: list[float]) -> str:
    return str(spread(values if len(set(map(number, values))) > 1 else values[:1]))


def neighbours_summary(beside: Results) -> str:
    """Names the missing cases, so that no unfavourable one is left out silently."""
    cases = complete_cases(beside)
    missing = ", ".join(f"`{name}`" for name in neighbours.CASES if name not in cases)
    return str(paragraphs(
        neighbours.summary(replace(beside.only(cases), failures=[]), against=("kafka", "apart")),
        missing and f"**Failed or not measured:** {missing}.",
        "[neighbours.json](neighbours.json) has every round.",
    ))


def compact_json(value: object, levels: int = 2) -> str:
    """Only the outer levels get a line for each entry."""
    if not (levels and value and isinstance(value, dict)):
        return json.dumps(value, ensure_ascii=False, separators=(",", ":"))
    entries = (f"{json.dumps(key)}:{compact_json(each, levels - 1)}" for key, each in value.items())
    return "{\n" + ",\n".join(entries) + "\n}"


def filled(page: Path, **parts: str) -> str:
    text = page.read_text()
    for name, part in parts.items():
        before, mark, rest = text.partition(f"<!-- generated: {name} -->\n")
        _, end, after = rest.partition("<!-- end -->")
        if not end:
            raise SystemExit(f"{page} has no generated part '{name}'")
        text = f"{before}{mark}{part}\n{end}{after}"
    return text


def publish(table: Results, beside: Results, repository: Path) -> None:
    if found := list(objections(table, beside)):
        raise SystemExit("\n".join(["these results cannot be published:", *found]))
    folder = repository / FOLDER
    page = folder / "README.md"
    texts = {
        repository / "README.md": filled(repository / "README.md", headlines=headlines(table)),
        page: filled(page, figures=ranges(table), neighbours=neighbours_summary(beside)),
        folder / "table.json": compact_json(asdict(table)) + "\n",
        folder / "neighbours.json": compact_json(asdict(beside)) + "\n",
    }
    for path, text in texts.items():
        path.write_text(text)


def results_in(folder: str) -> Results:
    try:
        return Results.read(Path(folder))
    except (OSError, TypeError, ValueError) as error:
        raise argparse.ArgumentTypeError(f"{folder} has no readable results: {error}") from None


def main(argv: list[str]) -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("table", type=results_in, metavar="TABLE_FOLDER", help="the results of `table`")
    parser.add_argument("beside", type=results_in, metavar="NEIGHBOURS_FOLDER", help="the results of `neighbours`")
    parser.add_argument("--commit", metavar="HASH", help="of the binary (default: the checkout's during the runs)")
    options = parser.parse_args(argv)
    for results in (options.table, options.beside):
        results.commit = options.commit or results.commit
    publish(options.table, options.beside, REPOSITORY)
    print("Check that the text around the tables describes these runs.")
