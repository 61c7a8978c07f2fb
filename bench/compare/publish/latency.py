"""The tables of latency and CPU at a fixed rate."""

from dataclasses import replace

import neighbours
import transactions
import workloads
from results import Results, markdown, number, paragraphs, spread
from table import rows

from .checks import complete_cases
from .runs import REPLICATED_ROWS, SUBJECTS

RANGED_ROWS = ("alone", "beside", "small", "large", "fsync", "transaction")
# The rows of the README.
TITLES = {
    "alone": "a stream alone: {rate:,} records/s",
    "beside": "that stream beside {neighbour_rate:,} records/s in small batches",
    "fsync": "fsync before each acknowledgement: {rate:,} records/s",
}


def origin(table: Results) -> str:
    return "Medians of {rounds} rounds of {seconds:g} s. ".format(**table.method) + str(table.origin())


def headlines(table: Results) -> str:
    def medians(row: str, figure: str) -> list[str]:
        return [number(table.median(row, figure, each)) for each in SUBJECTS if figure in table.rounds[row]]

    neighbour_rate = table.method["rows"]["small"]["rate"]
    lines = [["equal work", "p99, ms: Corelane", "Kafka", "CPU for a record, µs: Corelane", "Kafka"]]
    for row, title in TITLES.items():
        label = title.format(neighbour_rate=neighbour_rate, **table.method["rows"][row])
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
    for row in RANGED_ROWS:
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


def replicated(run: Results) -> str:
    figures = (workloads.P50, workloads.P99, workloads.CPU, "records in a batch")
    lines = [["records/s", *figures]]
    for rate, row in REPLICATED_ROWS.items():
        lines.append([f"{rate:,}", *(short_spread(run.rounds[row][figure]["corelane"]) for figure in figures)])
    source = f"{origin(run)} [replicas.json](replicas.json) has every round."
    return str(paragraphs(source, markdown(lines), "\n".join(run.grouped_doubts())))


def transaction_times(run: Results) -> str:
    lines = [["client", "mean, ms", "relative to one record with `acks=all`"]]
    for client in transactions.CLIENTS:
        figures = run.rounds[f"a transaction of {client}"]
        lines.append([client, *(spread(figures[name]["corelane"]) for name in ("mean, ms", "to a record"))])
    return str(paragraphs(f"{run.origin()} [transactions.json](transactions.json) has every round.", markdown(lines)))
