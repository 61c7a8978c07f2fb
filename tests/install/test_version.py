"""The build script of tools/bin finds the commit of its own checkout, and no other."""

import os

import pytest

from harness.paths import REPOSITORY
from install.release import run


@pytest.fixture(scope="module")
def script(tmp_path_factory):
    program = tmp_path_factory.mktemp("script") / "build"
    environment = os.environ | {"CARGO_PKG_VERSION": "1.2.3"}
    run("rustc", "--edition=2024", "-o", program, "tools/bin/build.rs", cwd=REPOSITORY, env=environment)
    return program


def git(folder, *arguments):
    environment = {"PATH": os.environ["PATH"], "EMAIL": "test@localhost"}
    return run("git", "-c", "user.name=test", *arguments, cwd=folder, env=environment).strip()


def version(script, root, **options):
    package = root / "tools" / "bin"
    package.mkdir(parents=True, exist_ok=True)
    return run(script, cwd=package, **options).partition("PROGRAM_VERSION=")[2].strip()


def test_the_version_names_only_the_commit_of_the_checkout(script, tmp_path):
    git(tmp_path, "init")
    assert version(script, tmp_path) == "1.2.3"
    git(tmp_path, "commit", "--allow-empty", "--message=first")
    git(tmp_path, "worktree", "add", "linked")
    for root in (tmp_path, tmp_path / "linked"):
        assert version(script, root) == f"1.2.3 ({git(root, 'rev-parse', 'HEAD')[:10]})"
    assert version(script, tmp_path / "vendored") == "1.2.3"
    assert version(script, tmp_path, env={"PATH": str(tmp_path)}) == "1.2.3", "git is missing"
