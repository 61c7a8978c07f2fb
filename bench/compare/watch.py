"""Samples of the broker and the machine while a load runs."""

import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

import machine
import process
from brokers import BROKER_CORE, LOAD_CORE

Sample = dict[str, float]
# These count seconds, so their slope is a share of a core.
CLOCKS = ("broker", "compilers", "broker_core", "load_core", "steal")
COMPILERS_MAX = 0.05
STEAL_MAX = 0.02
STOLEN = f"the host took over {STEAL_MAX:.0%} of the time"
COMPILING = "Java was still compiling"


@contextmanager
def repeated[T](action: Callable[[], T], pause_seconds: float) -> Iterator[list[T]]:
    """Collects the results of `action` from another thread while the block runs."""
    results: list[T] = []
    stop = threading.Event()

    def repeat() -> None:
        while not stop.is_set():
            results.append(action())
            stop.wait(pause_seconds)

    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(repeat)
        try:
            yield results
        finally:
            stop.set()
        running.result()


class Probe:
    """Takes samples of a broker's nodes. Of the clients, it only watches Java's compilers."""

    def __init__(self, pids: list[int], client_pids: list[int]):
        self.pids = pids
        self.compilers = [thread for pid in pids for thread in process.compilers(pid)]
        self.client_compilers = [thread for pid in client_pids for thread in process.compilers(pid)]

    def __call__(self) -> Sample:
        compiling = process.thread_seconds(self.compilers)
        broker_core, broker_steal = machine.core_seconds(BROKER_CORE)
        load_core, load_steal = machine.core_seconds(LOAD_CORE)
        return {
            "time": time.time(),
            "broker": sum(map(process.cpu_seconds, self.pids)) - compiling,
            "compilers": compiling + process.thread_seconds(self.client_compilers),
            "broker_core": broker_core,
            "load_core": load_core,
            "steal": (broker_steal + load_steal) / 2,
            "memory_mb": sum(process.status(Path(f"/proc/{pid}/status"), "VmRSS") for pid in self.pids) * 1024 / 1e6,
        }


def usage(samples: list[Sample], start: float, seconds: float) -> Sample:
    """Shares of a core, and the peak of memory. Samples outside the time would add setting up and deleting."""
    inside = [sample for sample in samples if start <= sample["time"] <= start + seconds]
    assert len(inside) >= 2, "the measured time is too short for the CPU's samples"
    first, last = inside[0], inside[-1]
    shares = {name: (last[name] - first[name]) / (last["time"] - first["time"]) for name in CLOCKS}
    return shares | {"memory_mb": max(sample["memory_mb"] for sample in inside)}


def doubts(shares: Sample) -> list[str]:
    found = {
        STOLEN: shares["steal"] > STEAL_MAX,
        COMPILING: shares["compilers"] > COMPILERS_MAX,
    }
    return list(filter(found.get, found))


class Stall(NamedTuple):
    """A core did not even run the thread with the highest priority. The times are Unix times."""

    core: int
    start: float
    end: float


@contextmanager
def stalls() -> Iterator[list[Stall]]:
    """The list is filled when the block ends."""
    found: list[Stall] = []
    command = ["taskset", "-c", f"{BROKER_CORE},{LOAD_CORE}", machine.compiled("stalls")]
    if subprocess.run(command, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, check=False).returncode:
        raise SystemExit("the machine's stalls cannot be watched")
    with tempfile.TemporaryFile("w+") as output:
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=output) as watcher:
            yield found
        assert watcher.returncode == 0, "the watcher of stalls has failed"
        output.seek(0)
        found += [Stall(int(core), float(start), float(end)) for core, start, end in map(str.split, output)]


def stalled_seconds(found: list[Stall], start: float, end: float) -> float:
    """The time between `start` and `end` in which at least one core stood still."""
    total = 0.0
    for stall in sorted(found, key=lambda stall: stall.start):
        total += max(min(stall.end, end) - max(stall.start, start), 0)
        start = max(start, stall.end)
    return total
