"""`corelane format` prepares the directory of a broker of a cluster, as Kafka's own tool does.

On "kafka" the same is asked of that tool, and Kafka's broker joins a cluster with a directory that ours has prepared.
"""

import subprocess
from pathlib import Path

import pytest

from harness.broker import Corelane
from harness.connection import Connection
from harness.paths import KAFKA

SECONDS_MAX = 120
CLUSTER = "AAAAAAAAQACAAAAAAAAAAQ"
OTHER_CLUSTER = "BBBBBBBBQACAAAAAAAAAAQ"

OURS = [str(Corelane.binary), "format"]
KAFKAS = [str(KAFKA / "tool"), "kafka-storage", "format"]


def run(command: list, *arguments: object) -> subprocess.CompletedProcess:
    command = [*command, *map(str, arguments)]
    into = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    return subprocess.run(command, check=False, text=True, timeout=SECONDS_MAX, **into)


def settings_of_broker(folder: Path, controller_port: int = 9, **further: object) -> Path:
    settings = {
        "process.roles": "broker",
        "node.id": 2,
        "controller.quorum.bootstrap.servers": f"127.0.0.1:{controller_port}",
        "controller.listener.names": "CONTROLLER",
        "listeners": "PLAINTEXT://127.0.0.1:9092",
        "log.dirs": folder / "data",
        **further,
    }
    file = folder / "broker.properties"
    file.write_text("".join(f"{name}={value}\n" for name, value in settings.items()))
    return file


def properties(file: Path) -> dict[str, str]:
    return dict(line.split("=", 1) for line in file.read_text().splitlines() if "=" in line)


@pytest.fixture
def tool(broker_kind):
    return KAFKAS if broker_kind == "kafka" else OURS


@pytest.mark.parametrize("further", [[], ["-N"], ["--no-initial-controllers"]], ids=["plain", "short", "long"])
@pytest.mark.not_on("corelane-2", reason="a directory is formatted before there are shards")
def test_a_directory_gets_its_identity(tmp_path, tool, further):
    formatted = run(tool, "-t", CLUSTER, "-c", settings_of_broker(tmp_path), *further)
    assert formatted.returncode == 0, formatted.stdout
    meta = properties(tmp_path / "data" / "meta.properties")
    assert len(meta.pop("directory.id")) == 22
    assert meta == {"version": "1", "cluster.id": CLUSTER, "node.id": "2"}
    assert (tmp_path / "data" / "bootstrap.checkpoint").stat().st_size > 0


@pytest.mark.not_on("corelane-2", reason="a directory is formatted before there are shards")
def test_an_identity_is_never_replaced(tmp_path, tool):
    file = settings_of_broker(tmp_path)
    assert run(tool, "-t", CLUSTER, "-c", file).returncode == 0
    before = (tmp_path / "data" / "meta.properties").read_bytes()
    again = run(tool, "-t", CLUSTER, "-c", file)
    assert again.returncode == 1 and "is already formatted. Use --ignore-formatted" in again.stdout, again.stdout
    assert run(tool, "-t", CLUSTER, "-c", file, "--ignore-formatted").returncode == 0
    other = run(tool, "-t", OTHER_CLUSTER, "-c", file, "-g")
    assert other.returncode == 1 and f"Expected {OTHER_CLUSTER}, but read {CLUSTER}" in other.stdout, other.stdout
    moved = run(tool, "-t", CLUSTER, "-c", settings_of_broker(tmp_path, **{"node.id": 3}), "-g")
    assert moved.returncode == 1 and "Stored node id 2 doesn't match previous node id 3" in moved.stdout, moved.stdout
    assert (tmp_path / "data" / "meta.properties").read_bytes() == before


@pytest.mark.not_on("corelane-2", reason="a directory is formatted before there are shards")
def test_settings_that_no_broker_can_have_leave_nothing_behind(tmp_path, tool):
    file = settings_of_broker(tmp_path, listeners="PLAINTEXT://127.0.0.1:1,CONTROLLER://127.0.0.1:2")
    refused = run(tool, "-t", CLUSTER, "-c", file)
    assert refused.returncode != 0 and "controller" in refused.stdout, refused.stdout
    assert not (tmp_path / "data").exists()


@pytest.mark.not_on("corelane-2", reason="a directory is formatted before there are shards")
def test_a_new_id_is_one_word(tool):
    printed = run([*tool[:-1], "random-uuid"] if tool is KAFKAS else [*tool, "random-uuid"])
    assert printed.returncode == 0 and len(printed.stdout.strip()) == 22, printed.stdout


@pytest.mark.not_on("corelane-2", reason="a directory is formatted before there are shards")
def test_a_single_node_is_told_that_it_needs_none(tmp_path, tool):
    if tool is KAFKAS:
        pytest.skip("Kafka's needs one")
    formatted = run(tool, "-t", CLUSTER, "--override", f"log.dirs={tmp_path}/data")
    assert formatted.returncode == 0 and "a single node needs no format" in formatted.stdout, formatted.stdout
    assert properties(tmp_path / "data" / "meta.properties")["cluster.id"] == CLUSTER


@pytest.mark.not_on("corelane-2", reason="a directory is formatted before there are shards")
@pytest.mark.only_on("kafka", reason="takes two Kafkas; for the reference only")
def test_kafkas_broker_joins_with_our_directory(brokers, tool):
    controller, broker = brokers.create("kafka").start(), brokers.create("kafka")
    broker.directory.parent.mkdir()
    further = {"listeners": f"PLAINTEXT://{broker.address}", "log.dirs": broker.directory}
    file = settings_of_broker(broker.directory.parent, controller.controller_port, **further)
    broker.settings = properties(file) | {"advertised.listeners": further["listeners"]}
    cluster = properties(controller.directory / "meta.properties")["cluster.id"]
    formatted = run(OURS, "-t", cluster, "-c", file)
    assert formatted.returncode == 0, formatted.stdout
    broker.start()
    with Connection(broker.address) as connection:
        nodes = {node.node_id for node in connection.call("Metadata", 1, topics=[]).brokers}
    assert nodes == {1, 2}
    # While there is a controller that lets it go.
    broker.stop()
