"""Runs `corelane` for the tests of records and schemas, with its output in a pipe or on a terminal."""

import json
import os
import pty
import subprocess
import tty
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from harness.broker import Corelane

SECONDS_MAX = 120
ALL = ("--from-beginning", "--exit")


@dataclass
class Commands:
    bootstrap: str
    # The value of CORELANE_SCHEMA_REGISTRY_URL.
    registry: str = ""
    program: Path = field(default_factory=lambda: Path(Corelane.binary))

    def run(
        self, *words: object, stdin: str | bytes = b"", status: int = 0, stdout: int = subprocess.PIPE
    ) -> subprocess.CompletedProcess[bytes]:
        done = subprocess.run(
            [str(self.program), *map(str, words), "--bootstrap-server", self.bootstrap],
            input=stdin.encode() if isinstance(stdin, str) else stdin,
            stdout=stdout,
            stderr=subprocess.PIPE,
            env=os.environ | {"CORELANE_SCHEMA_REGISTRY_URL": self.registry},
            timeout=SECONDS_MAX,
            check=False,
        )
        assert done.returncode == status, (words, done.stderr)
        return done

    def out(self, *words: object, stdin: str | bytes = b"") -> str:
        return self.run(*words, stdin=stdin).stdout.decode()

    def errors(self, *words: object, stdin: str | bytes = b"", status: int = 1) -> str:
        return self.run(*words, stdin=stdin, status=status).stderr.decode()

    def rows(self, *words: object) -> list[Any]:
        return [json.loads(line) for line in self.run(*words, "--json").stdout.splitlines()]

    def on_terminal(self, *words: object) -> str:
        """The output must fit the terminal's buffer of 4 KiB."""
        screen, device = pty.openpty()
        with open(screen, "rb", buffering=0) as reader:
            with open(device, "wb"):
                tty.setraw(device)
                self.run(*words, stdout=device)
            shown = b""
            # Linux reports the end of a terminal's output as EIO.
            with suppress(OSError):
                while chunk := reader.read(4096):
                    shown += chunk
        return shown.decode()
