"""What the kernel says of a broker's process."""

import time
from pathlib import Path

QUIET_CORES = 0.15
QUIET_LOOK_SECONDS = 0.2


def cpu_seconds(pid: int) -> float:
    """Time of all threads, also of those that have ended. The clock counts nanoseconds, where /proc has 10 ms ticks."""
    # The id that clock_getcpuclockid(3) gives. Python does not have that function.
    return time.clock_gettime((~pid << 3) | 2)


def status(path: Path, name: str) -> int:
    return next(int(line.split()[1]) for line in path.read_text().splitlines() if line.startswith(f"{name}:"))


def peak_memory_mb(pid: int) -> float:
    return status(Path(f"/proc/{pid}/status"), "VmHWM") * 1024 / 1e6


def threads_named(pid: int, *prefixes: str) -> list[Path]:
    threads = []
    for thread in Path(f"/proc/{pid}/task").iterdir():
        try:
            if (thread / "comm").read_text().startswith(prefixes):
                threads.append(thread)
        except (FileNotFoundError, ProcessLookupError):
            continue
    return threads


def compilers(pid: int) -> list[Path]:
    return threads_named(pid, "C1 Compiler", "C2 Compiler")


def thread_seconds(threads: list[Path]) -> float:
    return sum(int((thread / "schedstat").read_text().split()[0]) for thread in threads) / 1e9


def serving_cpu_seconds(pid: int) -> float:
    """CPU time without that of Java's compilers. A broker that has run for hours would not spend theirs."""
    compiling = thread_seconds(compilers(pid))
    return cpu_seconds(pid) - compiling


def await_quiet(pids: list[int], seconds_max: float) -> None:
    """Waits until the processes have finished what a load left behind, such as compiling or deleting."""
    deadline = time.monotonic() + seconds_max
    while time.monotonic() < deadline:
        before = sum(map(cpu_seconds, pids))
        time.sleep(QUIET_LOOK_SECONDS)
        if sum(map(cpu_seconds, pids)) - before < QUIET_CORES * QUIET_LOOK_SECONDS * len(pids):
            return
