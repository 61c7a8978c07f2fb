"""A container as Testcontainers drives it: with another command, and with files that are copied in while it runs."""

import errno
import io
import os
import signal
import subprocess
import tarfile
from contextlib import suppress
from functools import partial
from pathlib import Path

from harness.container import Container, Image
from harness.machine import without_io_uring
from harness.waiting import until


def has_ended(group: int) -> bool:
    """Whether at most zombies are left of a process group. They hold no lock and no port."""
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            if os.getpgid(int(process.name)) == group:
                status = (process / "status").read_text()
                if "State:\tZ" not in status or "Threads:\t1\n" not in status:
                    return False
    return True


class ScriptedContainer(Container):
    """Its user can write only where the image allows it."""

    def __init__(self, image: Image):
        super().__init__(image, "kafka")
        # Here all files belong to the user. So the owner gets the rights that the user has under an engine.
        with tarfile.open(fileobj=io.BytesIO(image.layers[0])) as layer:
            foreign = [it for it in layer if it.uid != int(image.run["User"]) and not it.issym()]
        modes = {it.name: it.mode for it in foreign if it.name not in ("proc", "dev", "sys")}
        self.modes = modes | {".": 0o755}
        for name, mode in reversed(self.modes.items()):
            (self.root / name).chmod(mode & ~0o700 | (mode & 0o7) << 6)

    def start_with(self, command: list[str], environment: dict[str, str]) -> subprocess.Popen[bytes]:
        with self.output.open("ab") as output:
            self.begin = output.tell()
            process = subprocess.Popen(
                self.command(*command, environment=environment),
                stdin=subprocess.DEVNULL, stdout=output, stderr=output, start_new_session=True,
                preexec_fn=without_io_uring(errno.EPERM),  # noqa: PLW1509 (no thread runs here)
            )
        self.processes.append(process)
        return process

    def copy_in(self, path: str, content: bytes, mode: int) -> None:
        """`docker cp`, which has the rights of root."""
        script = f'cat >"$0.part" && chmod {mode:o} "$0.part" && mv "$0.part" "$0"'
        as_root = ["nsenter", f"--target={self.holder.pid}", "--user", "--"]
        subprocess.run([*as_root, "sh", "-c", script, f"{self.root}{path}"], input=content, check=True)

    def kill(self) -> None:
        """`docker kill`. The broker is a descendant of the command."""
        while self.processes:
            process = self.processes.pop()
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()
            until("the broker has ended", partial(has_ended, process.pid))

    def end(self) -> None:
        self.kill()
        for name, mode in self.modes.items():
            (self.root / name).chmod(mode)
        super().end()
