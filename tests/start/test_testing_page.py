"""The code in docs/start/testing.md works as printed. install/test_testcontainers.py runs its Python container."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from harness.broker import Corelane
from harness.dev_broker import confined_to
from harness.java import QUICK_START
from harness.paths import TESTS
from harness.snippets import save_snippet

# The tests of the wheel cover the real fixture.
FIXTURE = """
import types, pytest
from harness.dev_broker import DevBroker

@pytest.fixture
def corelane(tmp_path):
    with DevBroker(tmp_path, "--temporary") as broker:
        yield types.SimpleNamespace(**broker.ready())
"""


@pytest.fixture
def project(tmp_path):
    (tmp_path / "project").mkdir()
    return tmp_path / "project"


@pytest.fixture
def run(tmp_path, project):
    """Runs a command in the project, with corelane in the PATH."""
    (tmp_path / "corelane").symlink_to(Path(Corelane.binary).resolve())
    path = f"{tmp_path}:{os.environ['PATH']}:{Path(sys.executable).parent}"
    environment = confined_to(tmp_path) | {"PATH": path, "PYTHONPATH": str(TESTS)}

    def output_of(*command) -> str:
        done = subprocess.run(command, cwd=project, env=environment, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout + done.stderr
        assert not list(tmp_path.glob("corelane-dev-*"))
        return done.stdout

    return output_of


def test_pytest(project, run):
    save_snippet("test_orders.py", project)
    (project / "conftest.py").write_text(FIXTURE)
    (project / "pytest.ini").touch()
    assert "1 passed" in run(sys.executable, "-m", "pytest")


def test_go(project, run):
    save_snippet("orders_test.go", project)
    for name in ("go.mod", "go.sum"):
        shutil.copy(TESTS / "clients" / "go" / name, project)
    assert "--- PASS: TestAnOrderIsStored" in run("go", "test", "-v", "-vet=off")


@pytest.mark.full_only
def test_the_container_in_go_compiles(project, run):
    save_snippet("container_test.go", project)
    run("go", "mod", "init", "orders")
    run("go", "get", "github.com/testcontainers/testcontainers-go/modules/kafka@v0.40.0")
    run("go", "test", "-c", "-vet=off")
    assert (project / "orders.test").exists()


@pytest.mark.full_only
def test_junit_runs_and_its_container_compiles(project, run):
    sources = [save_snippet(name, project) for name in ("OrdersTest.java", "ContainerTest.java")]
    shutil.copy(TESTS / "start" / "testing_page" / "pom.xml", project)
    run("mvn", "--quiet", "--batch-mode", "dependency:copy-dependencies", "-DoutputDirectory=libs")
    run("javac", "-cp", "libs/*", *sources)
    launcher = ("org.junit.platform.console.ConsoleLauncher", "execute", "--select-class", "OrdersTest")
    assert " 1 tests successful" in run("java", *QUICK_START, "-cp", ".:libs/*", *launcher)
