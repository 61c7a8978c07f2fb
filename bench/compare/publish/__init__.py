"""Measures all figures of the README and docs/benchmarks with one binary, and writes them there.

It takes about two hours, and needs root or an `rtprio`. With the same folder, it repeats only the runs that cannot be
published yet.
"""

import argparse
import json
import subprocess
from collections.abc import Mapping
from dataclasses import asdict
from pathlib import Path

import machine
from results import Results

from harness.broker import Corelane
from harness.paths import REPOSITORY

from . import checks, latency, rates
from .runs import RUNS

FOLDER = "docs/benchmarks"


def main(argv: list[str]) -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path, metavar="FOLDER", help="gets a folder with the results of each run")
    parser.add_argument("--commit", metavar="HASH", help="of the binary (default: the checkout's during the runs)")
    options = parser.parse_args(argv)
    runs = {name: measured(name, options.folder / name) for name in RUNS}
    for run in runs.values():
        run.commit = options.commit or run.commit
    if found := list(checks.objections(runs)):
        raise SystemExit("\n".join(["these results cannot be published:", *found]))
    for path, text in files(runs, REPOSITORY).items():
        path.write_text(text)
    print("Check that the text around the tables describes these runs.")


def measured(name: str, folder: Path) -> Results:
    if not (folder / "results.json").exists() or any(checks.run_objections(name, Results.read(folder))):
        measure([*RUNS[name], f"--results={folder}"])
    if not (folder / "results.json").exists():
        raise SystemExit(f"the run `{name}` has left no results")
    return Results.read(folder)


def measure(arguments: list[str]) -> None:
    """A failure shows in the results."""
    subprocess.run([machine.HERE / "run", *arguments, f"--binary={Corelane.binary}"], check=False)


def files(runs: Mapping[str, Results], repository: Path) -> dict[Path, str]:
    readme = repository / "README.md"
    folder = repository / FOLDER
    page = folder / "README.md"
    return {
        readme: filled(readme, throughput=rates.headlines(runs["warm"]), headlines=latency.headlines(runs["table"])),
        page: filled(
            page,
            throughput=rates.ranges(runs["warm"], runs["fresh"]),
            tools=rates.tools(runs["perf-tests"]),
            figures=latency.ranges(runs["table"]),
            replicas=latency.replicated(runs["replicas"]),
            neighbours=latency.neighbours_summary(runs["neighbours"]),
            transactions=latency.transaction_times(runs["transactions"]),
        ),
        folder / "throughput.svg": rates.chart(runs["warm"]),
        **{folder / f"{name}.json": compact_json(asdict(run)) + "\n" for name, run in runs.items()},
    }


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
