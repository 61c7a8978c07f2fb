"""The container image, made once for the tests of this folder, and containers of it."""

import subprocess

import pytest

from harness.broker import Corelane
from harness.compose import Project
from harness.container import Container, Image
from harness.paths import REPOSITORY


@pytest.fixture(scope="session")
def image(tmp_path_factory) -> Image:
    folder = tmp_path_factory.mktemp("image")
    command = [REPOSITORY / "packaging" / "image", folder, Corelane.binary]
    made = subprocess.run(command, check=False, capture_output=True, text=True)
    assert made.returncode == 0, made.stderr
    return Image(made.stdout.strip())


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
