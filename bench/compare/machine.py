"""The machine under a measurement: its description, its clocks, and the C programs that watch and steady it."""

import os
import platform
import re
import subprocess
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path

from harness.paths import REPOSITORY, WORK

HERE = Path(__file__).resolve().parent
# The environment has this variable while the data is on a slowed device. It says how slow that is.
SLOWED = "CORELANE_BENCH_SLOWED"


def machine() -> str:
    description = Path("/proc/cpuinfo").read_text()
    model = re.search(r"model name\s*: (.*)", description)
    memory_gb = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / 1e9
    processor = model[1] if model else platform.machine()
    slowed = f", {os.environ[SLOWED]}" if SLOWED in os.environ else ""
    cores = "virtual cores" if " hypervisor" in description else "hardware threads"
    return f"{os.cpu_count()} {cores} of {processor}, {memory_gb:.0f} GB, Linux {platform.release()}{slowed}"


def commit() -> str:
    command = ["git", "-C", str(REPOSITORY), "describe", "--always", "--dirty", "--exclude=*"]
    return subprocess.run(command, capture_output=True, text=True, check=False).stdout.strip() or "unknown"


def core_seconds(core: int) -> tuple[float, float]:
    """Two clocks: one runs while the core works, the other while the host has taken it (`steal`).

    The kernel measures idle time, but only samples busy time. So the first is all that is not idle, steal too.
    """
    line = next(line for line in Path("/proc/stat").read_text().splitlines() if line.startswith(f"cpu{core} "))
    idle, waiting, _, _, stolen = (int(ticks) / os.sysconf("SC_CLK_TCK") for ticks in line.split()[4:9])
    return time.monotonic() - idle - waiting, stolen


def compiled(name: str, *libraries: str) -> Path:
    """The program of a C file in this folder."""
    source = HERE / f"{name}.c"
    program = WORK / f"compare.{source.stem}"
    if not program.exists() or program.stat().st_mtime < source.stat().st_mtime:
        subprocess.run(["cc", "-O2", "-Wall", "-Wextra", "-pthread", "-o", program, source, *libraries], check=True)
    return program


@contextmanager
def warm_pages(mib: int) -> Iterator[None]:
    """The block writes into pages that the host has not taken back; see `warm.c`."""
    if mib == 0:
        yield
        return
    with subprocess.Popen([compiled("warm"), str(mib)], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as warm:
        assert warm.stdin and warm.stdout
        for command in (b"hold\n", b"give\n"):
            warm.stdin.write(command)
            warm.stdin.flush()
            assert warm.stdout.readline(), f"warm.c could not take {mib} MiB"
        yield


def let_free_pages_cool() -> None:
    """Linux reports freed pages to a virtual machine's host after 2 s (`mm/page_reporting.c`)."""
    time.sleep(3)


def forget(directory: Path) -> None:
    """Drops the synced files below a directory from the page cache."""
    forget_files(filter(Path.is_file, directory.rglob("*")))


def forget_files(paths: Iterable[Path]) -> None:
    for path in paths:
        with path.open("rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
