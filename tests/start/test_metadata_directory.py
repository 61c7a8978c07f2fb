"""`metadata.log.dir` acts on every node, and no node begins a second metadata log."""

import shutil
import subprocess

import pytest

from harness.broker import Corelane, free_port
from start.test_log_directories import CLUSTER, consume, produce, refusal

pytestmark = pytest.mark.in_turn

ASKS_KAFKA = False
LOG = "__cluster_metadata-0"


@pytest.fixture
def broker(brokers):
    """A single node that can grow. A template has left the unused setting of the quorum empty."""
    broker = brokers.create("corelane-1")
    controller = f"127.0.0.1:{free_port()}"
    broker.settings |= {
        "log.dirs": broker.directory,
        "listeners": f"PLAINTEXT://{broker.address},CONTROLLER://{controller}",
        "controller.listener.names": "CONTROLLER",
        "controller.quorum.voters": f"1@{controller}",
        "controller.quorum.bootstrap.servers": "",
    }
    return broker


def form(broker: Corelane) -> subprocess.CompletedProcess:
    """As a start script that always formats."""
    overrides = [f"--override={name}={value}" for name, value in broker.settings.items()]
    command = [broker.binary, "format", "--ignore-formatted", "-t", CLUSTER, *overrides]
    return subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)


def fill(broker: Corelane) -> None:
    produce(broker.start(), range(2))
    broker.stop()


@pytest.mark.parametrize("is_in_old_place", [False, True])
def test_a_single_node_keeps_its_topics_when_it_grows(broker, tmp_path, is_in_old_place):
    named = tmp_path / "metadata"
    broker.settings["metadata.log.dir"] = "" if is_in_old_place else named
    form(broker).check_returncode()
    fill(broker)
    broker.settings |= {"metadata.log.dir": named, "corelane.controller.listen": "true"}
    form(broker).check_returncode()
    assert consume(broker.start()) == [0, 1]
    assert (broker.directory / LOG).exists() == is_in_old_place != (named / LOG).exists()
    assert ("metadata.log.dir has no effect" in broker.output_tail()) == is_in_old_place


def test_a_new_single_node_needs_no_format_but_misses_a_lost_log(broker, tmp_path):
    named = broker.settings["metadata.log.dir"] = tmp_path / "metadata"
    fill(broker)
    unmounted = named.rename(tmp_path / "unmounted")
    assert "has no metadata log" in form(broker).stderr and "has no metadata log" in refusal(broker)
    unmounted.rename(named)
    assert consume(broker.start()) == [0, 1]


def test_the_only_controller_misses_a_lost_log(broker, tmp_path):
    broker.settings |= {"metadata.log.dir": tmp_path / "metadata", "corelane.controller.listen": "true"}
    form(broker).check_returncode()
    fill(broker)
    broker.settings["metadata.log.dir"] = tmp_path / "misspelt"
    assert "has no metadata log" in form(broker).stderr and "has no metadata log" in refusal(broker)
    del broker.settings["metadata.log.dir"]
    checked = subprocess.run([*broker.command(), "--check-settings"], capture_output=True, text=True, check=False)
    assert checked.returncode == 1 and "Check metadata.log.dir" in checked.stderr


def test_a_second_log_is_neither_begun_nor_chosen(broker, tmp_path):
    other = tmp_path / "other"
    form(broker).check_returncode()
    fill(broker)
    broker.settings["log.dirs"] = f"{other},{broker.directory}"
    assert "Keep it first" in form(broker).stderr and "Keep it first" in refusal(broker)
    shutil.copytree(broker.directory / LOG, other / LOG)
    broker.settings |= {"log.dirs": broker.directory, "metadata.log.dir": other}
    assert "both have a metadata log" in refusal(broker)
