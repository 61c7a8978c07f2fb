"""The image has the lines, paths, programs and permissions that Testcontainers' Kafka modules rely on.

Python's module runs itself, against a stand-in for Docker's client. The steps of the others are replayed, as
`modules/kafka` of testcontainers-java 2.0 and testcontainers-go 0.40 take them. These tests need no engine, so CI runs
them. containers/test_kafka_modules.py runs the modules for Python and Java in Docker.
"""

import inspect
import runpy
import shlex
import subprocess
import sys
import tarfile
from contextlib import contextmanager
from dataclasses import dataclass, replace
from unittest.mock import Mock

import pytest
from testcontainers.community.kafka import KafkaContainer
from testcontainers.core.config import ConnectionMode, testcontainers_config

from harness.paths import TESTS
from harness.scripted_container import ScriptedContainer
from harness.snippets import save_snippet

SCRIPTS = "/etc/confluent/docker"
CLUSTER_ID = "4L6g3nShT-eMCtK--X86sw"
SHARED = {
    "KAFKA_INTER_BROKER_LISTENER_NAME": "BROKER",
    "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR": "1",
    "KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS": "1",
    "KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR": "1",
    "KAFKA_TRANSACTION_STATE_LOG_MIN_ISR": "1",
    "KAFKA_LOG_FLUSH_INTERVAL_MESSAGES": str(2**63 - 1),
    "KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS": "0",
}
KRAFT = {
    "KAFKA_NODE_ID": "1",
    "KAFKA_PROCESS_ROLES": "broker,controller",
    "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
    "KAFKA_CONTROLLER_QUORUM_VOTERS": "1@localhost:9094",
}


@dataclass
class Module:
    """The container waits for a script with `steps`, which the module copies in once it knows the mapped port."""

    ports: dict[str, int]
    variables: dict[str, str]
    steps: list[str]
    script: str = "/tmp/testcontainers_start.sh"
    shell: str = ""

    def start(self, container: ScriptedContainer, **variables: str) -> str:
        listeners = {
            "KAFKA_LISTENERS": ",".join(f"{name}://0.0.0.0:{port}" for name, port in self.ports.items()),
            "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": ",".join(f"{name}:PLAINTEXT" for name in self.ports),
        }
        waiting = f"while [ ! -f {self.script} ]; do sleep 0.1; done; {self.shell} {self.script}"
        process = container.start_with(["sh", "-c", waiting], SHARED | listeners | self.variables | variables)
        address = f"localhost:{self.ports['PLAINTEXT']}"
        inner = [f"{name}://kafka:{port}" for name, port in self.ports.items() if name in ("BROKER", "TC-0")]
        export = f"export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://{address},{','.join(inner)}"
        container.copy_in(self.script, "\n".join(["#!/bin/bash", export, *self.steps]).encode(), 0o755)
        container.wait_for("Transitioning from RECOVERY to RUNNING", process)
        assert "denied" not in container.said()
        return address


def formatting(options: str) -> list[str]:
    return [
        f"sed -i '/KAFKA_ZOOKEEPER_CONNECT/d' {SCRIPTS}/configure",
        f"echo 'kafka-storage format --ignore-formatted {options} -c /etc/kafka/kafka.properties'>>{SCRIPTS}/configure",
        f"echo '' > {SCRIPTS}/ensure",
    ]


# TC-0 is the listener of withListener().
JAVA = Module(
    {"CONTROLLER": 9094, "BROKER": 9093, "PLAINTEXT": 9092, "TC-0": 19092},
    KRAFT | {"CLUSTER_ID": CLUSTER_ID},
    ["/etc/kafka/docker/run"],
)
GO = Module(
    {"PLAINTEXT": 9093, "BROKER": 9092, "CONTROLLER": 9094},
    KRAFT | {"KAFKA_BROKER_ID": "1", "KAFKA_REST_BOOTSTRAP_SERVERS": "PLAINTEXT://0.0.0.0:9093"},
    [
        f"source {SCRIPTS}/bash-config", *formatting('-t "$(kafka-storage random-uuid)"'),
        f"{SCRIPTS}/configure", f"{SCRIPTS}/launch",
    ],
    script="/usr/sbin/testcontainers_start.sh", shell="bash",
)


@pytest.fixture
def container(image):
    container = ScriptedContainer(image)
    yield container
    container.end()


def assert_serves(container, address: str, value: str = "tea") -> None:
    """A client uses groups and transactions."""
    command = container.beside(sys.executable, "-m", "install.client", address, value)
    done = subprocess.run(command, cwd=TESTS, capture_output=True, text=True, check=False)
    assert done.stdout == f"{value}\n", done.stderr + container.said()


def test_javas_module_gets_a_broker(container):
    assert_serves(container, JAVA.start(container))


@pytest.mark.default_cases(cluster_id=[""])
@pytest.mark.parametrize("cluster_id", ["", "test-cluster", CLUSTER_ID])
def test_a_container_of_go_keeps_its_cluster_id_through_a_restart(container, cluster_id):
    for value in ("first", "second"):
        address = GO.start(container, **({"CLUSTER_ID": cluster_id} if cluster_id else {}))
        assert_serves(container, address, value)
        assert container.run("kafka-cluster", "cluster-id", "--bootstrap-server", address).endswith(f"{cluster_id}\n")
        container.kill()


@pytest.mark.full_only
def test_additions_to_the_scripts_and_variables_take_effect(container):
    rack = "a=b \\ é😀"
    steps = [
        *formatting('-t "$CLUSTER_ID" --add-scram SCRAM-SHA-256=[name=alice,password=secret]'),
        f"echo 'echo num.partitions=7 >>/etc/kafka/kafka.properties' >>{SCRIPTS}/configure",
        f"{SCRIPTS}/run",
    ]
    file = f"broker.rack={rack}".replace("\\", r"\\")
    container.copy_in("/mnt/shared/config/server.properties", file.encode(), 0o644)
    address = replace(JAVA, steps=steps).start(container, KAFKA_CORELANE_REGISTRY_ADDRESS="0.0.0.0:8081")
    assert "alice" in container.run("corelane", "users", "list", "-b", address)
    settings = container.run("kafka-configs", "--bootstrap-server", address, "--describe", "--all", "--broker", "1")
    assert f" broker.rack={rack} " in settings
    assert " num.partitions=7 " in settings
    assert container.run("wget", "-qO-", "http://127.0.0.1:8081/subjects") == "[]"


@pytest.mark.full_only
def test_the_scripts_format_and_start_with_a_jaas_file(container):
    login = 'org.apache.kafka.common.security.plain.PlainLoginModule required username="a" password="b" user_a="b";'
    container.copy_in("/tmp/jaas.conf", f"KafkaServer {{ {login} }};".encode(), 0o644)
    client = f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={login}"
    container.copy_in("/tmp/client", client.encode(), 0o644)
    address = GO.start(
        container,
        KAFKA_LISTENER_SECURITY_PROTOCOL_MAP="PLAINTEXT:SASL_PLAINTEXT,BROKER:PLAINTEXT,CONTROLLER:PLAINTEXT",
        KAFKA_SASL_ENABLED_MECHANISMS="PLAIN",
        KAFKA_OPTS="-Djava.security.auth.login.config=/tmp/jaas.conf",
    )
    said = container.run("corelane", "topics", "create", "t", "-b", address, "--command-config=/tmp/client")
    assert "created t" in said


@pytest.fixture
def engine(container, monkeypatch):
    """Replaces Docker's client in Python's module."""

    def put_archive(_, archive):
        with tarfile.open(fileobj=archive) as files:
            for file in files:
                container.copy_in(file.name, files.extractfile(file).read(), file.mode)

    def create(_, command, environment, **__):
        process = container.start_with(shlex.split(command), environment)

        def logs(**_) -> bytes:
            assert process.poll() is None, container.said()
            return container.said().encode()

        return Mock(status="running", put_archive=put_archive, logs=logs)

    client = Mock(create=create, host=lambda: "localhost", port=lambda _, port: port)
    client.get_connection_mode.return_value = ConnectionMode.docker_host
    # No part of the module may reach an engine of this machine.
    monkeypatch.setenv("DOCKER_HOST", f"unix://{container.folder}/no-engine")
    monkeypatch.setattr("testcontainers.core.container.DockerClient", lambda: client)
    monkeypatch.setattr(testcontainers_config, "ryuk_disabled", True)


def test_the_python_fixture_of_the_manual(container, engine, tmp_path):
    fixture = runpy.run_path(str(save_snippet("conftest.py", tmp_path)))["bootstrap_servers"]
    with contextmanager(inspect.unwrap(fixture))() as address:
        assert_serves(container, address)


def test_pythons_module_with_kraft(container, engine):
    with KafkaContainer("corelane:7.6.0").with_kraft() as kafka:
        assert_serves(container, kafka.get_bootstrap_server())
        # The module makes this listener's address with `hostname -i`.
        assert "127.0.0.1:9092" in container.run("kafka-broker-api-versions", "--bootstrap-server", "kafka:9092")
