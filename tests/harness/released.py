"""The programs of earlier releases, built from their commits."""

import os
import subprocess
from pathlib import Path

import pytest

from harness.paths import REPOSITORY, WORK

# The fixture of each release, its commit, and the variable that may name a program instead.
RELEASES = {
    "format_5_program": ("d5c024a7", "CORELANE_FORMAT_5"),
    "released_program": ("fd7462c5", "CORELANE_BEFORE"),
    "format_3_program": ("f29572a", "CORELANE_FORMAT_3"),
}


def needs_build(fixture: str) -> bool:
    return fixture in RELEASES and RELEASES[fixture][1] not in os.environ


def program_of(fixture: str, may_build: bool) -> Path:
    """A build takes minutes, so only --full makes one."""
    commit, variable = RELEASES[fixture]
    if needs_build(fixture) and not may_build:
        pytest.skip(f"it builds commit {commit}: --full, or set {variable}")
    return Path(os.environ.get(variable) or build(commit))


def build(commit: str) -> Path:
    source = WORK / f"released-{commit}"
    target = WORK / f"released-{commit}-target"
    if not source.exists():
        subprocess.run(["git", "worktree", "add", "--detach", source, commit], cwd=REPOSITORY, check=True)
    # `tests/run` lints its own build. A newer Clippy may reject an old commit.
    lints = ("RUSTC_WORKSPACE_WRAPPER", "RUSTFLAGS")
    environment = {name: value for name, value in os.environ.items() if name not in lints}
    environment["CARGO_TARGET_DIR"] = str(target)
    subprocess.run(["cargo", "build", "--locked", "--bin", "corelane"], cwd=source, env=environment, check=True)
    return target / "debug" / "corelane"
