"""Rewrites the table of current figures in docs/benchmarks/README.md from the raw files beside that page.

Each row of the suites comes from the newest raw file that has it. Prints the goals that these figures miss, and the raw
files of which nothing was taken.
"""

import json
import statistics
from pathlib import Path
from typing import Any

import goals
from brokers import REPOSITORY
from loads import Sizes
from results import METRICS, Results
from suites import SUITES, consume, produce

FOLDER = REPOSITORY / "docs" / "benchmarks"
BEGIN, END = "<!-- figures: written by bench/compare/figures.py -->\n", "<!-- end -->"
KINDS = ("corelane-1", "corelane-2", "kafka", "bare")

# Metrics of the rows that go as fast as they can, and of those that have a rate.
AS_FAST_AS_IT_GOES = {
    "produce": ["throughput"],
    "defaults": ["throughput", "cpu"],
    "consume": ["throughput"],
    "round-trip": ["p50", "p99"],
    "tls": ["throughput", "cpu"],
    "scrapes": ["scrape", "page"],
    "strict": ["records"],
    "transactions": ["records"],
    "connections": ["memory", "idle_cpu"],
    "partitions": ["start", "memory", "throughput"],
    "restart": ["start"],
}
AT_A_RATE = {
    "consume": ["cpu"],
    "latency": ["p50", "p99", "p999"],
    "crowds": ["p99", "memory"],
    "scrapes": ["cpu", "p99"],
    "strict": ["p50", "p99"],
    "transactions": ["p99"],
    "cold": ["p50", "p99"],
}
ALSO = {produce.BASE: ["cpu", "memory"], produce.OWN: ["cpu"], consume.BASE: ["cpu"]}
UNITS = {("partitions", "start"): "start, ms", ("partitions", "throughput"): "producing to all of them, MB/s"}

GROUP_FIGURES = {"joined": "s", "stable after the last was back": "s", "memory a group": "KB", "broker CPU": "s"}
# The names in the raw file of cluster.py, and those in the table.
CLUSTER_FIGURES = {
    "throughput": "as fast as it goes: MB/s",
    "broker CPU": "as fast as it goes: CPU of all brokers, s/GiB",
    "p50 at the rate": "{rate:,}/s, half of Kafka's limit: p50 of acknowledgements, ms",
    "p99 at the rate": "{rate:,}/s: p99 of acknowledgements, ms",
    "CPU at the rate": "{rate:,}/s: CPU of all brokers, s/GiB",
    "gap after kill -9": "longest gap between acknowledgements after kill -9 of the leader, s",
    "restored": "start of a follower that lacks {restore_gib:g} GiB until it is in sync, s",
}

DASH = "\N{EN DASH}"


def short(value: float) -> str:
    """Three significant digits."""
    return f"{float(f'{value:.3g}'):,g}"


def cell(values: list[float]) -> str:
    return f"{short(statistics.median(values))} ({short(min(values))}{DASH}{short(max(values))})" if values else DASH


def line(figure: str, of_kinds: list[list[float]], path: Path) -> str:
    return f"| {figure} | " + " | ".join(map(cell, of_kinds)) + f" | [{path.stem}]({path.name}) |"


def heading(text: str) -> str:
    return f"| **{text[0].upper()}{text[1:]}** | | | | | |"


def newest_rows(runs: dict[Path, Results]) -> dict[tuple[str, str], Path]:
    """Suite and row, and the raw file that counts: of one day the one that is named after the suite."""
    found: dict[tuple[str, str], Path] = {}
    for suite in SUITES:
        for path in sorted(runs, key=lambda path: (runs[path].date, path.stem.startswith(suite))):
            found |= {(suite, row): path for row in runs[path].rows(suite)}
    return found


def suite_lines(runs: dict[Path, Results], rows: dict[tuple[str, str], Path], suite: str) -> list[str]:
    lines = []
    for (of, row), path in rows.items():
        metrics = (AT_A_RATE if "/s" in row else AS_FAST_AS_IT_GOES)[suite] + ALSO.get(row, []) if of == suite else []
        for metric in metrics:
            values = [runs[path].values(suite, row, kind, metric) for kind in KINDS]
            lines.append(line(f"{row}: {UNITS.get((suite, metric), METRICS[metric][0])}", values, path))
            if of_mosquitto := runs[path].values(suite, row, "mosquitto", metric):
                lines.append(line(f"the same with Mosquitto: {cell(of_mosquitto)}", [[] for _ in KINDS], path))
    return lines


def group_lines(path: Path, run: dict[str, Any]) -> list[str]:
    groups, members = run["settings"]["groups"], run["settings"]["members"]
    protocol = "consumer" if run["settings"].get("partitions") else "classic"
    name = f"{groups:,} group{'s' if groups > 1 else ''} of {members}, {protocol} protocol"
    lines = []
    for figure, unit in GROUP_FIGURES.items():
        values = [[each[figure] for each in run["runs"].get(kind, []) if figure in each] for kind in KINDS]
        if any(values):
            lines.append(line(f"{name}: {figure}, {unit}", values, path))
    return lines


def cluster_lines(path: Path, run: dict[str, Any]) -> list[str]:
    rounds = {f"corelane-{run['settings']['shards']}": run["runs"]["corelane"], "kafka": run["runs"]["kafka"]}
    return [
        line(name.format(**run["settings"]), [[each[figure] for each in rounds.get(kind, [])] for kind in KINDS], path)
        for figure, name in CLUSTER_FIGURES.items()
    ]


def missed_goals(runs: dict[Path, Results], rows: dict[tuple[str, str], Path]) -> list[str]:
    chosen = [each for path, run in runs.items() for each in run.measurements if rows[each.suite, each.row] == path]
    missed: list[str] = goals.missed(
        Results("", "", "", {}, measurements=chosen), Sizes.partitions, Sizes.connections
    )
    return missed


def main() -> None:
    raw = {path: json.loads(path.read_text()) for path in sorted(FOLDER.glob("*.json"))}
    runs = {path: Results.load([path]) for path, run in raw.items() if "measurements" in run and not run["variants"]}
    groups = {path: run for path, run in raw.items() if "groups" in run.get("settings", {})}
    rows = newest_rows(runs)
    lines = [
        "| figure | one shard | two shards | Kafka | *bare* | raw file |",
        "| --- | ---: | ---: | ---: | ---: | --- |",
    ]
    for name, suite in SUITES.items():
        if measured := suite_lines(runs, rows, name):
            lines += [heading(suite.about), *measured]
    lines.append(heading("consumer groups: all members join, restart one after another, and leave"))
    for path, run in groups.items():
        lines += group_lines(path, run)
    cluster = FOLDER / "cluster.json"
    lines += [heading("three brokers, three replicas, acks=all"), *cluster_lines(cluster, raw.pop(cluster))]
    page = FOLDER / "README.md"
    before, rest = page.read_text().split(BEGIN)
    page.write_text(before + BEGIN + "\n".join(lines) + "\n" + END + rest.split(END, 1)[1])
    print("\n".join(["goals that are missed:", *missed_goals(runs, rows)]))
    print("not in the table:", *(path.name for path in raw if path not in groups and path not in rows.values()))


if __name__ == "__main__":
    main()
