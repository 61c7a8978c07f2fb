"""The Kafka modules of Testcontainers for Python and Java start the image in Docker."""

import shutil
import sys

import pytest

from harness.engine import execute
from harness.java import QUICK_START
from harness.paths import TESTS
from harness.snippets import save_snippet

PYTHON = """
from containers.usage import assert_copies
from testcontainers.community.kafka import KafkaContainer

def test_the_fixture_of_the_manual(bootstrap_servers):
    assert_copies(bootstrap_servers)

def test_with_kraft():
    with KafkaContainer("corelane:7.6.0").with_kraft() as kafka:
        assert_copies(kafka.get_bootstrap_server())
"""


@pytest.fixture(scope="session")
def class_path(tmp_path_factory) -> str:
    project = tmp_path_factory.mktemp("java")
    pom = shutil.copy(TESTS / "start" / "testing_page" / "pom.xml", project)
    execute("mvn", "-q", "-B", "-f", pom, "dependency:copy-dependencies", "-DoutputDirectory=libs", seconds=600)
    path = f"{project}:{project}/libs/*"
    sources = [save_snippet("ContainerTest.java", project), TESTS / "containers" / "KafkaModules.java"]
    execute("javac", "-cp", path, "-d", project, *sources)
    return path


@pytest.fixture(autouse=True)
def prepared(class_path, engine, tmp_path, monkeypatch):
    """Maven runs before the engine takes the network away. A file in the home could name another engine."""
    monkeypatch.setenv("HOME", str(tmp_path))
    engine.docker("tag", "corelane", "corelane:7.6.0")


def test_python(tmp_path, monkeypatch):
    save_snippet("conftest.py", tmp_path)
    (tmp_path / "test_orders.py").write_text(PYTHON)
    (tmp_path / "pytest.ini").touch()
    monkeypatch.setenv("PYTHONPATH", str(TESTS))
    assert "2 passed" in execute(sys.executable, "-m", "pytest", tmp_path).stdout


def test_java(class_path, tmp_path):
    # Debian's Docker is older than the version of the API that the library asks for.
    options = (*QUICK_START, "-Dapi.version=1.41", f"-Duser.home={tmp_path}")
    printed = execute("java", *options, "-cp", class_path, "KafkaModules", seconds=400).stdout
    assert printed.split() == ["manual", "confluent", "deprecated", "kraft"]
