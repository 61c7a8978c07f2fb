"""A data directory that kafka-storage has formatted: Kafka starts on one by our tool, Corelane on one by Kafka's."""

import subprocess

import pytest

from harness.broker import Corelane
from harness.connection import Connection
from harness.paths import KAFKA

SECONDS_MAX = 120


@pytest.mark.not_on("corelane-2", reason="a directory is opened before there are shards")
def test_a_broker_starts_on_a_directory_that_the_others_tool_formatted(tmp_path, brokers, broker_kind):
    broker = brokers.create(broker_kind, **{"node.id": 1})
    if broker.is_reference:
        tool = tmp_path / "kafka-storage.sh"
        tool.symlink_to(Corelane.binary)
        command = [tool]
    else:
        command = [KAFKA / "tool", "kafka-storage"]
    settings = tmp_path / "server.properties"
    settings.write_text(
        f"process.roles=broker,controller\nnode.id=1\nlog.dirs={broker.directory}\n"
        "controller.quorum.bootstrap.servers=127.0.0.1:9093\n"
        "listeners=PLAINTEXT://127.0.0.1:9092,CONTROLLER://127.0.0.1:9093\ncontroller.listener.names=CONTROLLER\n"
    )
    cluster = "AAAAAAAAQACAAAAAAAAAAQ"
    form = [*command, "format", "--standalone", "-t", cluster, "-c", settings]
    formatted = subprocess.run(form, capture_output=True, text=True, timeout=SECONDS_MAX, check=False)
    assert formatted.returncode == 0, formatted.stdout + formatted.stderr
    broker.start()
    with Connection(broker.address) as connection:
        assert connection.call("Metadata", 2, topics=[]).cluster_id == cluster
