"""The longest wait of a record when one of three combined nodes is killed, falls silent or restarts.

Nodes and clients have default settings. Each fault gets a series of trials on a new cluster, which must have every
acknowledged record in the end. It needs network namespaces.
"""

import argparse
import hashlib
import json
import resource
import signal
import sys
from contextlib import ExitStack
from datetime import datetime
from pathlib import Path

from outage import cases, clients, table
from outage.trials import Trials

from harness.broker import Corelane
from harness.paths import WORK

SUBJECTS = ("kafka", "corelane")


def parse_options(argv: list[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, epilog="If any count is given, only those faults run.")
    add = parser.add_argument
    results = WORK / "reports" / f"{datetime.now():%F-%H%M%S}-failover.jsonl"
    add("--subject", choices=SUBJECTS, help="both by default")
    for name, fault in cases.FAULTS.items():
        counts = f"{fault.trials['corelane']}, and {fault.trials['kafka']} for Kafka"
        add(fault.flag, dest=name, type=int, metavar="N", help=f"trials of {fault.label} ({counts})")
    add("--patient-losses", type=int, default=2, metavar="N", help="silent losses that wait for every client (2)")
    add("--partitions", type=int, default=100, help="of the topic (100)")
    add("--rate", type=int, default=1_000, help="records a second, shared by the four producers (1,000)")
    add("--tick-ms", type=int, help="clients send this often ({corelane}; Kafka {kafka})".format(**cases.TICK_MS))
    add("--tail-seconds", type=float, default=1, help="a trial goes on this long after the cluster has recovered (1)")
    add("--override", action="append", default=[], metavar="NAME=VALUE", help="a setting for all nodes")
    add("--results", type=Path, default=results, help="trials are appended to this file; logs go beside it")
    add("--report", type=Path, nargs="+", metavar="RESULTS", help="only print the tables of these files")
    options = parser.parse_args(argv)
    if options.tick_ms is not None and not 1 <= options.tick_ms <= 1_000:
        parser.error("--tick-ms must be from 1 to 1000")
    options.binary = Corelane.binary
    options.results = options.results.resolve()
    return options


def build_of(subject: str, binary: Path) -> str:
    if subject == "kafka":
        return next((WORK / "kafka" / "libs").glob("kafka-clients-*.jar")).stem.split("-")[2]
    return f"SHA-256 {hashlib.sha256(binary.read_bytes()).hexdigest()[:8]}"


def run_series(subject: str, fault: str, count: int, options: argparse.Namespace) -> None:
    series = f"{datetime.now():%F-%H%M%S}-{subject}-{fault}"
    directory = options.results.with_suffix(".logs") / series
    directory.mkdir(parents=True)
    setup = {
        "series": series, "subject": subject, "build": build_of(subject, Corelane.binary), "fault": fault,
        "partitions": options.partitions, "rate": options.rate, "overrides": options.override,
    }
    with open(options.results, "a", buffering=1) as results, ExitStack() as stack:
        trials = Trials(subject, fault, options, directory, stack)
        for index in range(count):
            trial = trials.run(index)
            clock = datetime.fromtimestamp(trial["at"]).time().isoformat("milliseconds")
            print(json.dumps(setup | {"clock": clock} | trial), file=results)
            times = (f"{'>' * it['is_open']}{it['seconds']:.2f}" for it in trial["figures"].values())
            node = f"{'controller' if trial['was_controller'] else 'node'} {trial['node']}"
            print(f"{clock} {subject} {fault} {index + 1}/{count}, {node}:", *times, file=sys.stderr)
        # The last restarted node leads again, so that its logs are read too.
        trials.cluster.elect_preferred_leaders()
        acknowledged, lost = trials.clients.finish()
        print(json.dumps(setup | {"acknowledged": acknowledged, "lost": len(lost)}), file=results)
        assert not lost, f"{len(lost)} acknowledged records are lost, such as {lost[:5]}; see {directory}"
        trials.remove_records()


def main(argv: list[str]) -> None:
    options = parse_options(argv)
    if options.report:
        print(table.report(options.report))
        return
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    files_max = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    clients.build()
    given = {name: count for name in cases.FAULTS if (count := getattr(options, name)) is not None}
    try:
        for subject in [options.subject] if options.subject else SUBJECTS:
            for fault, count in (given or {name: it.trials[subject] for name, it in cases.FAULTS.items()}).items():
                if count > 0:
                    run_series(subject, fault, count, options)
    finally:
        if options.results.exists():
            print(table.report([options.results]))
            print(f"The trials are in {options.results}.", file=sys.stderr)
