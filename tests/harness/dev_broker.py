"""`corelane start --dev` as a process, started as a test suite starts it."""

import json
import os
import subprocess
import time
import uuid
from pathlib import Path
from typing import Any, Self

from harness.broker import READY_SECONDS_MAX, STOP_SECONDS_MAX, Corelane

POLL_SECONDS = 0.001


def confined_to(folder: Path) -> dict[str, str]:
    """An environment whose temporary and default data directories are in `folder`."""
    return os.environ | {"TMPDIR": str(folder), "XDG_DATA_HOME": str(folder)}


class DevBroker:
    """Starts at once, and is killed at the end of a `with` block."""

    def __init__(self, folder: Path, *arguments: str, port: int = 0):
        self.ready_file = folder / f"{uuid.uuid4()}.json"
        self.output = self.ready_file.with_suffix(".log")
        command = [str(Corelane.binary), "start", "--dev", f"--port={port}", f"--ready-file={self.ready_file}"]
        with self.output.open("w") as log:
            self.process = subprocess.Popen([*command, *arguments], stdout=log, stderr=log, env=confined_to(folder))

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.process.kill()
        self.process.wait()

    def ready(self) -> Any:
        """Waits for the ready file, and returns its content."""
        deadline = time.monotonic() + READY_SECONDS_MAX
        while not self.ready_file.exists():
            assert self.process.poll() is None and time.monotonic() < deadline, self.output.read_text()
            time.sleep(POLL_SECONDS)
        return json.loads(self.ready_file.read_text())

    @property
    def address(self) -> str:
        return str(self.ready()["bootstrap_servers"])

    def stop(self) -> None:
        self.process.terminate()
        assert self.process.wait(STOP_SECONDS_MAX) == 0, self.output.read_text()
