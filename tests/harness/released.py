"""The program of the last release, built from its commit."""

import os
import subprocess
from pathlib import Path

from harness.paths import REPOSITORY, WORK

RELEASED = "f29572a"


def build_released() -> Path:
    source, target = WORK / f"released-{RELEASED}", WORK / "released-target"
    if not source.exists():
        subprocess.run(["git", "worktree", "add", "--detach", source, RELEASED], cwd=REPOSITORY, check=True)
    subprocess.run(
        ["cargo", "build", "--locked", "--bin", "corelane"],
        cwd=source, env={**os.environ, "CARGO_TARGET_DIR": str(target)}, check=True,
    )
    return target / "debug" / "corelane"
