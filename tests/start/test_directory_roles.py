"""A data directory is of a single node or of a broker of a cluster, and neither takes that of the other."""

import re
import subprocess

import pytest

from harness.broker import Corelane, free_port
from harness.waiting import until

# The commands and messages are Corelane's own.
ASKS_KAFKA = False
CLUSTER = "AAAAAAAAQACAAAAAAAAAAQ"


@pytest.fixture
def member(brokers, broker_kind):
    """A broker of a cluster whose controllers nobody has started. What is wrong with its directory is said before."""
    settings = {
        "process.roles": "broker",
        "node.id": 2,
        "controller.quorum.bootstrap.servers": f"127.0.0.1:{free_port()}",
        "controller.listener.names": "CONTROLLER",
    }
    return brokers.create(broker_kind, **settings)


def form(broker: Corelane, **further: object) -> None:
    settings = {**broker.settings, "log.dirs": broker.directory, **further}
    overrides = [part for name, value in settings.items() for part in ("--override", f"{name}={value}")]
    subprocess.run([broker.binary, "format", "-t", CLUSTER, *overrides], check=True)


def refusal(broker: Corelane) -> str:
    with pytest.raises(AssertionError) as refused:
        broker.start()
    return str(refused.value)


@pytest.mark.not_on("corelane-2", reason="a directory is claimed before there are shards")
def test_a_member_asks_for_a_formatted_directory(member):
    said = refusal(member)
    assert f"{member.directory} is not formatted" in said and "corelane format" in said
    assert not member.directory.exists()


@pytest.mark.not_on("corelane-2", reason="a directory is claimed before there are shards")
def test_a_member_refuses_the_directory_of_another_node(member):
    form(member, **{"node.id": 3})
    assert "belongs to node 3, and this is node 2" in refusal(member)


@pytest.mark.not_on("corelane-2", reason="a directory is claimed before there are shards")
def test_a_member_refuses_an_id_that_stands_for_no_directory(member):
    form(member)
    file = member.directory / "meta.properties"
    file.write_text(re.sub("(?m)^directory.id=.*$", "directory.id=AAAAAAAAAAAAAAAAAAAAAQ", file.read_text()))
    assert "Kafka reserves this directory.id" in refusal(member)


@pytest.mark.not_on("corelane-2", reason="a directory is claimed before there are shards")
def test_a_member_refuses_the_directory_of_a_single_node(member, brokers, broker_kind):
    alone = brokers.create(broker_kind, **{"node.id": 2}).start()
    alone.stop()
    member.log_path.parent.mkdir()
    member.directory = alone.directory
    said = refusal(member)
    assert "holds the cluster of a single node" in said and "process.roles=broker,controller" in said
    alone.start()


@pytest.mark.not_on("corelane-2", reason="a directory is claimed before there are shards")
def test_a_member_that_finds_no_controller_can_be_stopped(member):
    form(member)
    member.spawn()
    until("it says so", lambda: "no controller can be reached" in member.output_tail())
    # A stop that waited for the registration would end with another status, when that has timed out.
    member.stop()
