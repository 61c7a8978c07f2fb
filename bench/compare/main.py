"""Compares Corelane with Apache Kafka, or with other builds and settings of itself. It needs a quiet machine."""

import argparse
import importlib
import os
import shutil
import signal
import subprocess
import sys
from contextlib import nullcontext
from pathlib import Path

import slow_device

from harness.paths import REPOSITORY

# Each is a module with a function `main(argv)`.
COMMANDS = {
    "table": "latency and CPU for equal work from Java's clients, in long rounds",
    "workloads": "CPU, memory, latency and capacity on the workloads of `corelane perf run` (the default)",
    "cost": "the CPU for identical requests",
    "throughput": "the highest throughput, a replay from the disk, and the work of the device",
    "sweep": "each feature on a small and a large input, with the worst gap first",
    "neighbours": "the latency of a small stream beside other work",
    "soak": "30 minutes of `keys`, while segments roll and retention deletes",
    "perf-tests": "the highest throughput of kafka-producer-perf-test and kafka-consumer-perf-test",
    "publish": "measures all figures of the README and docs/benchmarks, and writes them there",
    "start": "the time of a start, and of a recovery after kill -9",
    "cold": "latency beside a reader of old records",
    "catch-up": "the CPU for a reader that is behind in many partitions",
    "overload": "throughput when producers offer three times the capacity",
    "idle": "the CPU for partitions without clients",
    "scrapes": "the cost of scraping the metrics",
    "groups": "rebalances of many consumer groups",
    "transactions": "the time of a transaction with four clients, and of one record",
    "queues": "share groups",
    "ordered": "share groups with order by key, back-off and delay",
    "failover": "the wait of clients when a node is lost",
    "balance": "latency while replicas move to a new node",
    "tiering": "the costs of tiered storage, and its effect on other topics",
    "controller": "creating topics and failing over partitions",
    "overheads": "the costs of many shards",
    "first-record": "the time from `corelane start --dev` to the first record",
    "pages": "the console's pages and history",
    "search": "latency during a search in the console",
}


def program(text: str) -> Path:
    path = Path(text).absolute()
    if not shutil.which(path):
        raise argparse.ArgumentTypeError(f"there is no program {text}")
    return path


def main(argv: list[str]) -> int:
    parser = argparse.ArgumentParser(
        usage="bench/compare/run [COMMAND] [OPTION]...", description=__doc__, add_help=False, allow_abbrev=False,
        epilog="commands, each with its own --help:\n" + "\n".join(f"  {n:14}{text}" for n, text in COMMANDS.items()),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--binary", type=program, help="Corelane's program (default: that of --load-binary)")
    parser.add_argument("--load-binary", type=program,
                        help="the program for `corelane perf` (default: that of --binary); with neither, one is built")
    parser.add_argument("--sync-ms", type=int, help="put the data on a device whose syncs take this long; needs root")
    parser.add_argument("--slow-disk", action="store_true",
                        help="put the data on a device of 100 MB/s, whose requests take at least 5 ms; needs root")
    options, rest = parser.parse_known_args(argv)
    if rest in (["-h"], ["--help"]):
        parser.print_help()
        return 0
    command = rest.pop(0) if rest and rest[0] in COMMANDS else "workloads"
    if options.sync_ms is not None and options.sync_ms < 1:
        parser.error("--sync-ms takes a positive number")
    is_slowed = options.sync_ms or options.slow_disk
    if is_slowed and command not in ("workloads", "cost", "throughput"):
        parser.error("--sync-ms and --slow-disk are for workloads, cost and throughput")
    binary = options.binary or options.load_binary
    if not binary:
        binary = REPOSITORY / os.environ.get("CARGO_TARGET_DIR", "target") / "release" / "corelane"
        if not {"-h", "--help", "--list", "--report"}.intersection(rest):
            # Profilers name inlined functions only where there are line tables.
            os.environ["CARGO_PROFILE_RELEASE_DEBUG"] = "line-tables-only"
            os.environ["CARGO_PROFILE_RELEASE_STRIP"] = "none"
            subprocess.run(["cargo", "build", "--release", "--package", "corelane"], cwd=REPOSITORY, check=True)
    # Modules read these when they are imported.
    os.environ["CORELANE"] = str(binary)
    os.environ["CORELANE_LOAD"] = str(options.load_binary or binary)
    sys.argv[0] = f"run {command}"
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        with slow_device.holding_data(options.sync_ms, options.slow_disk) if is_slowed else nullcontext():
            return importlib.import_module(command.replace("-", "_")).main(rest) or 0
    except KeyboardInterrupt:
        return 130


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
