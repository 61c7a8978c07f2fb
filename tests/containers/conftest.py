"""A real container engine for each file of this folder, with the image `corelane`."""

from pathlib import Path

import pytest

from harness.broker import Corelane
from harness.engine import execute, private_engine
from harness.paths import REPOSITORY


@pytest.fixture(scope="session")
def image_archive(tmp_path_factory) -> Path:
    made = execute(REPOSITORY / "packaging" / "image", tmp_path_factory.mktemp("image"), Corelane.binary, seconds=600)
    return Path(made.stdout.strip())


@pytest.fixture(scope="module")
def module_engine(image_archive):
    """The tests of the file run in its network, so fixtures that download something need the scope `session`."""
    with private_engine() as engine:
        engine.docker("load", "--input", image_archive)
        yield engine


@pytest.fixture
def engine(module_engine):
    """Removes all containers after the test. pytest shows their logs if it failed."""
    yield module_engine
    for container in module_engine.containers():
        print(f"--- {container}\n{module_engine.logs(container)[-6_000:]}")
    module_engine.clear()
