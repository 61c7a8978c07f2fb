"""The container image, made once for the tests of this folder, and containers of it."""

import fcntl
import subprocess

import pytest

from harness.broker import Corelane
from harness.compose import Project
from harness.container import Container, Image
from harness.paths import REPOSITORY


@pytest.fixture(scope="session")
def image(tmp_path_factory, worker_id) -> Image:
    """The first worker that needs it makes it for all."""
    own = tmp_path_factory.getbasetemp()
    folder = (own if worker_id == "master" else own.parent) / "image"
    folder.mkdir(exist_ok=True)
    note = folder.with_suffix(".path")
    with note.open("a") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not note.read_text():
            command = [REPOSITORY / "packaging" / "image", folder, Corelane.binary]
            made = subprocess.run(command, check=False, capture_output=True, text=True)
            assert made.returncode == 0, made.stderr
            note.write_text(made.stdout.strip())
    return Image(note.read_text())


@pytest.fixture
def containers(image):
    """Makes containers, and ends them with the test."""
    made = []

    def create(*arguments, **options) -> Container:
        made.append(Container(image, *arguments, **options))
        return made[-1]

    yield create
    # The first one may hold the network of the others.
    for container in reversed(made):
        container.end()


@pytest.fixture
def compose(containers):
    """Makes a project from the variables of each service."""
    return lambda services: Project(containers, services)
