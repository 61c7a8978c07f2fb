"""The report of a run, and the generated parts of the README and of docs/benchmarks."""

import re
from pathlib import Path

from . import table, targets
from .cases import KAFKA
from .record import Method, Record

RESULTS = "results.json"
CHART = "latency.svg"
FOLDER = "docs/benchmarks"
WARMING_RATIO = 1.25


def origin(record: Record) -> str:
    caveat = "" if record.method.kafka_warm_seconds else " This quick run with a cold Kafka is no measurement."
    return f"Measured on {record.date} at commit {record.commit}, on {record.machine}.{caveat}"


def still_warming(record: Record) -> list[str]:
    """The loads whose last two rounds cost Kafka much less CPU than the first two."""
    found = []
    for case, kinds in record.figures.items():
        for metric, values in kinds.get(KAFKA, {}).items():
            if "cpu" in metric and len(values) >= 4 and sum(values[:2]) > WARMING_RATIO * sum(values[-2:]):
                found.append(f"- {case}, {metric}: {', '.join(map(table.number, values))}")
    return found


def write_report(record: Record, directory: Path) -> str:
    parts = [
        "# Corelane beside Apache Kafka",
        f"{origin(record)} Rounds: {record.method.rounds}.",
        "## Figures", table.markdown(record),
        "## A calculation", table.prediction(record),
        "## Goals", targets.markdown(record),
    ]
    if warming := still_warming(record):
        parts += ["## Kafka may still have been warming up", "\n".join(warming)]
    if failed := record.failed():
        parts += ["## Failures", "\n".join(f"- {failure}" for failure in failed)]
    text = "\n\n".join(parts) + "\n"
    (directory / "report.md").write_text(text)
    if chart := table.chart(record):
        (directory / CHART).write_text(chart)
    else:
        (directory / CHART).unlink(missing_ok=True)
    return text


def objections(record: Record) -> list[str]:
    """Why these results must not be published."""
    goals = targets.goals(bool(record.previous_sha256))
    needed = [*table.figures(), *(figure for goal in goals for figure in goal.figures())]
    found = sorted({f"not measured: {each.case}, {each.kind}" for each in needed if not record.values(each)})
    if record.method != Method():
        found.append("the run did not use the method that the page describes")
    if not re.fullmatch("[0-9a-f]+", record.commit):
        found.append(f'"{record.commit}" is no commit; --commit names the one of the binary')
    return found


def filled(page: Path, parts: dict[str, str]) -> str:
    text = page.read_text()
    for name, part in parts.items():
        begin, end = f"<!-- generated: {name} -->\n", "<!-- end -->"
        before, found, rest = text.partition(begin)
        if not found or end not in rest:
            raise SystemExit(f"{page} has no place marked {begin.strip()}")
        text = f"{before}{begin}{part}\n{rest[rest.index(end) :]}"
    return text


def publish(record: Record, repository: Path) -> None:
    if found := objections(record):
        raise SystemExit("\n".join(["these results cannot be published:", *found]))
    folder = repository / FOLDER
    chart = f"![Latency from producer to consumer, by percentile]({FOLDER}/{CHART})"
    pages = {
        repository / "README.md": {"headlines": f"{table.headlines(record)}\n\n{chart}"},
        folder / "README.md": {
            "figures": f"{origin(record)}\n[{RESULTS}]({RESULTS}) has every round.\n\n{table.markdown(record)}",
            "goals": targets.markdown(record),
            "calculation": table.prediction(record),
        },
    }
    texts = {page: filled(page, parts) for page, parts in pages.items()}
    for page, text in texts.items():
        page.write_text(text)
    record.save(folder / RESULTS)
    (folder / CHART).write_text(table.chart(record))
