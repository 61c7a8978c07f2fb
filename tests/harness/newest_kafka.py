"""Apache Kafka 4.4.0. It is not the reference, but Corelane must join its clusters and open its directories."""

import os
import subprocess
from pathlib import Path

from harness.broker import ApacheKafka
from harness.cluster import Cluster
from harness.nodes import KafkaBroker, KafkaController
from harness.paths import KAFKA
from harness.toolbox import Toolbox

VERSION = "4.4.0"
TOOL_SECONDS_MAX = 300


def tool(name: str, *arguments: object) -> str:
    """What one of this release's tools prints."""
    done = subprocess.run(
        [KAFKA / "tool", name, *map(str, arguments)], env=os.environ | {"KAFKA_VERSION": VERSION},
        capture_output=True, text=True, timeout=TOOL_SECONDS_MAX, check=False,
    )
    assert done.returncode == 0, f"{name} {arguments}:\n{done.stdout}{done.stderr}"
    return done.stdout


class NewestKafka(ApacheKafka):
    """A single node."""

    kind = "kafka-4.4"

    def command(self) -> list[str]:
        return ["env", f"KAFKA_VERSION={VERSION}", *super().command()]


class NewestBroker(KafkaBroker):
    libraries = f"kafka-{VERSION}"


class NewestController(KafkaController):
    libraries = f"kafka-{VERSION}"

    def format_directory(self, arguments: list[str], toolbox: Toolbox) -> None:
        tool("kafka-storage", *arguments, *self.format_options)


class NewestCluster(Cluster):
    """Its controller is formatted with the defaults of this release."""

    def make_controller(self, directory: Path, has_static_voters: bool) -> KafkaController:
        return NewestController(directory, self.links, has_static_voters, {})
