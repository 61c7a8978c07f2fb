"""ext4 on a loop device that is slow. The delay is below the file system, so io_uring and Java meet it."""

import os
import statistics
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import machine

from harness.paths import WORK

# The file is sparse. Corelane would shrink the journals of 16 shards on a much smaller disk.
DEVICE_BYTES = 24 << 30
SLOW_REQUEST_MS = 5
SLOW_MB_PER_SECOND = 100


def run(*command: str | Path) -> None:
    subprocess.run(command, check=True)


@contextmanager
def holding_data(sync_ms: int | None, is_all_slow: bool) -> Iterator[None]:
    """Within the block, the data of every `Cluster` is on the device. Its reads and writes may be slow too."""
    speed = [sync_ms or SLOW_REQUEST_MS, *([SLOW_REQUEST_MS, SLOW_MB_PER_SECOND] if is_all_slow else [])]
    with ExitStack() as stack:
        parent = os.environ.get("CORELANE_BENCH_DATA", WORK)
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="slow-device-", dir=parent)))
        image, data = folder / "image", folder / "data"
        data.mkdir()
        image.touch()
        os.truncate(image, DEVICE_BYTES)
        # With a journal of ext4, a sync would take one flush or two.
        run("mkfs.ext4", "-q", "-O", "^has_journal", image)
        command = ["taskset", "-c", str(max(os.sched_getaffinity(0))), machine.compiled("slow_file"), image]
        # It must outlive Ctrl-C, until the disk is unmounted.
        server = subprocess.Popen([*command, *map(str, speed)], stdout=subprocess.PIPE, start_new_session=True)
        stack.enter_context(server)
        stack.callback(server.kill)
        if not (server.stdout and server.stdout.readline()):
            raise SystemExit("a slow device needs root, FUSE and loop devices")
        stack.callback(run, "umount", "--lazy", image)
        run("mount", "-t", "ext4", "-o", "loop,noinit_itable", image, data)
        stack.callback(run, "umount", "--lazy", data)
        os.environ["CORELANE_BENCH_DATA"] = str(data)
        disk = f"a disk of {SLOW_MB_PER_SECOND} MB/s and {SLOW_REQUEST_MS} ms, " if is_all_slow else ""
        os.environ[machine.SLOWED] = f"{disk}syncs slowed to {measured_sync_ms(data):.1f} ms"
        yield


def measured_sync_ms(folder: Path) -> float:
    times = []
    with tempfile.TemporaryFile(dir=folder) as file:
        for _ in range(21):
            begun = time.monotonic()
            os.pwrite(file.fileno(), bytes(4096), 0)
            os.fdatasync(file.fileno())
            times.append(time.monotonic() - begun)
    return statistics.median(times) * 1000
