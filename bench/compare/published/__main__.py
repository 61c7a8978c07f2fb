"""Measures the published figures beside Apache Kafka, and the goals for many shards and partitions.

Writes results.json, report.md and latency.svg. It wants the machine for itself. A load that fails is reported, the
others go on, and the exit status is 1.
"""

import argparse
import datetime
import hashlib
import os
import re
import resource
import shutil
import signal
import sys
from collections.abc import Callable
from pathlib import Path

from brokers import REPOSITORY, add_variant
from compare import WORK, commit, machine

from harness.broker import Corelane

from . import pages, single, table, targets
from .cases import ONE_SHARD, PREVIOUS
from .record import Method, Record
from .session import Session


def replicas(session: Session) -> None:
    # Only this group needs the packages that tests/run installs.
    from . import replicated

    replicated.measure(session)


# Kafka is warmest for the later groups. Those that end it come last.
GROUPS: dict[str, Callable[[Session], None]] = {
    "shards": single.shards,
    "latency": single.latency,
    "throughput": single.throughput,
    "tls": single.tls,
    "full speed": single.full_speed,
    "strict": single.strict,
    "partitions": single.partitions,
    "start": single.start,
    "replicas": replicas,
}


def program(text: str) -> Path:
    if not (Path(text).is_file() and os.access(text, os.X_OK)):
        raise argparse.ArgumentTypeError(f"there is no program {text}")
    return Path(text).absolute()


def pattern(text: str) -> re.Pattern[str]:
    try:
        return re.compile(text)
    except re.error as error:
        raise argparse.ArgumentTypeError(str(error)) from error


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser("bench/compare/run published", description=__doc__, allow_abbrev=False)
    add = parser.add_argument
    add("--binary", type=program, help="a release build of Corelane; without it, one is built")
    add("--commit", help="of that build; default: that of the checkout")
    add("--previous", type=program, help="an older build, which one shard with one partition is compared with")
    add("--goals", action="store_true", help="only what the goals need")
    add("--rows", type=pattern, default="", metavar="REGEX", help="only the lines of --list that it matches")
    add("--list", action="store_true", help="print the loads with their contenders, and measure nothing")
    add("--keep", action="store_true", help="keep the other results of the last run, which had the same build")
    add("--rounds", type=int, choices=range(1, 100), metavar="COUNT", help=f"default: {Method.rounds}")
    add("--quick", action="store_true", help="one short round with a cold Kafka, to see that everything works")
    add("--results", type=Path, default=WORK / "reports" / "published", help="the folder for the results")
    add("--report", action="store_true", help="measure nothing, and print the report of the results there")
    add("--publish", action="store_true", help="measure nothing, and put them into the README and docs/benchmarks")
    return parser.parse_args()


def wanted(options: argparse.Namespace) -> set[tuple[str, str]]:
    """The loads and contenders that the goals and the table need."""
    figures = [figure for goal in targets.goals(bool(options.previous)) for figure in goal.figures()]
    figures += [] if options.goals else table.figures()
    return {(each.case, each.kind) for each in figures if options.rows.search(f"{each.case}, {each.kind}")}


def sha256(binary: Path | None) -> str:
    return hashlib.sha256(binary.read_bytes()).hexdigest() if binary else ""


def load(path: Path) -> Record:
    if not path.exists():
        sys.exit(f"there are no results in {path.parent}")
    return Record.load(path)


def new_record(options: argparse.Namespace, path: Path) -> Record:
    method = Method.quick() if options.quick else Method()
    method.rounds = options.rounds or method.rounds
    today = datetime.date.today().isoformat()
    record = Record(today, options.commit or commit(), sha256(Corelane.binary), machine(), method)
    if options.keep:
        kept = load(path)
        if (kept.binary_sha256, kept.machine, kept.method) != (record.binary_sha256, record.machine, method):
            sys.exit(f"{path} is of another build, machine or method")
        record = kept
    elif path.exists():
        path.replace(path.with_suffix(".before.json"))
    record.previous_sha256 = sha256(options.previous) or record.previous_sha256
    chosen = [*(["--goals"] if options.goals else []), *(["--keep"] if options.keep else [])]
    chosen += [f"--rows '{options.rows.pattern}'"] if options.rows.pattern else []
    record.commands.append(" ".join(["bench/compare/run published", *chosen]))
    return record


def measure(record: Record, path: Path, loads: set[tuple[str, str]]) -> None:
    # Thousands of partitions need more files than a shell allows by default.
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    work = WORK / "compare" / "published"
    shutil.rmtree(work, ignore_errors=True)
    session = Session(record, path, work, loads)
    try:
        for name, group in GROUPS.items():
            if of_group := [(case, kind) for case, kind in loads if case.startswith(f"{name}:")]:
                for case, kind in of_group:
                    record.forget(case, kind)
                session.say(f"group {name}")
                with session.guarded(*of_group):
                    group(session)
    finally:
        session.end()
        session.say(f"the results are in {path.parent}")


def main() -> None:
    options = arguments()
    path, loads = options.results / pages.RESULTS, wanted(options)
    if options.list:
        print(*(f"{case}, {kind}" for case, kind in sorted(loads)), sep="\n")
        return
    if options.report or options.publish:
        record = load(path)
        record.commit = options.commit or record.commit
        if options.publish:
            pages.publish(record, REPOSITORY)
        else:
            print(pages.write_report(record, options.results))
        return
    if not loads:
        sys.exit("--rows matches no line of --list")
    Corelane.binary = options.binary or Corelane.binary
    if options.previous:
        add_variant(f"{PREVIOUS}={ONE_SHARD},binary={options.previous}")
    options.results.mkdir(parents=True, exist_ok=True)
    record = new_record(options, path)
    try:
        measure(record, path, loads)
    except KeyboardInterrupt:
        sys.exit("stopped; --report shows what was measured")
    print(pages.write_report(record, options.results))
    sys.exit(1 if record.failed() else 0)


main()
