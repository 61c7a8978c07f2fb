"""The compose files under Docker Compose, with clients outside and inside of their network."""

import shutil
import sysconfig
from pathlib import Path

import pytest
import yaml

from containers.usage import ONE, READY, assert_copies, read, write
from harness.engine import execute
from harness.java import QUICK_START
from harness.paths import KAFKA, REPOSITORY, TESTS, WORK
from harness.waiting import until

FILES = REPOSITORY / "packaging" / "compose"
THREE = "127.0.0.1:19092,127.0.0.1:29092,127.0.0.1:39092"
LIBS = WORK / "kafka" / "libs"


class Project:
    def __init__(self, engine, *files: Path):
        self.engine = engine
        self.flags = ["--project-name=test", "--progress=quiet", *(f"--file={file}" for file in files)]
        self.written = 0

    def __call__(self, *arguments: str) -> str:
        return self.engine.compose(*self.flags, *arguments, seconds=300).stdout

    def up(self) -> None:
        """Waits for the file's own health checks."""
        self("up", "--detach", "--no-build", "--pull=never", "--wait")

    def container(self, service: str) -> str:
        return self("ps", "--all", "--quiet", service).strip()

    def describe(self, service: str, *options: str) -> str:
        return self("exec", service, "kafka-topics.sh", f"--bootstrap-server={service}:9092", "--describe", *options)

    def restart(self, service: str) -> None:
        container = self.container(service)
        starts = self.engine.logs(container).count(READY)
        self.engine.docker("start", container)
        self.engine.until_logged(container, READY, starts + 1)
        until("all replicas are in sync", lambda: not self.describe(service, "--under-replicated-partitions"))

    def stop(self, *services: str) -> None:
        self("stop", *services)
        assert {self.engine.inspect(self.container(service))["State"]["ExitCode"] for service in services} == {0}

    def assert_serves(self, servers: str) -> None:
        """It takes more records, and has each earlier one once."""
        write(servers, range(self.written, self.written + 200))
        self.written += 200
        until("the records are visible", lambda: len(read(servers)) >= self.written)
        assert read(servers) == list(range(self.written))


@pytest.mark.parametrize("file", sorted(file.name for file in FILES.iterdir()))
def test_a_file_names_the_dockerfile_and_the_volume(engine, file):
    services = yaml.safe_load(Project(engine, FILES / file)("config"))["services"].values()
    builds = {(it["build"]["context"], it["build"]["dockerfile"]) for it in services if it["image"] == "corelane"}
    assert builds == {(str(REPOSITORY), "packaging/container/Dockerfile")}
    assert {volume["target"] for it in services for volume in it["volumes"]} == {"/var/lib/kafka/data"}


def test_one_broker(engine):
    project = Project(engine, FILES / "one.yml")
    for _ in range(2):
        project.up()
        project.assert_serves(ONE)
        tool = ("kafka-broker-api-versions.sh", "--bootstrap-server=broker:19092")
        described = engine.docker("run", "--rm", "--network=test_default", "corelane", *tool).stdout
        assert described.startswith("broker:19092 (id: 1 ")
        project.stop("broker")
        project("down")


def test_three_nodes(engine):
    nodes = ["node-1", "node-2", "node-3"]
    project = Project(engine, FILES / "three.yml")
    project.up()
    project.assert_serves(THREE)
    assert_copies(THREE)
    described = project.describe("node-1", "--topic=numbers")
    assert "ReplicationFactor: 3" in described and "min.insync.replicas=2" in described
    for node in nodes:
        project("kill", node)
        project.assert_serves(THREE)
        assert_copies(THREE, node)
        project.restart(node)
    project("exec", "node-1", "corelane", "cluster", "restart")
    assert [engine.logs(project.container(node)).count(READY) for node in nodes] == [3] * 3
    project.stop(*nodes)
    project("down")
    project.up()
    project.assert_serves(THREE)


def test_javas_admin_lists_groups_and_transactions_right_after_a_kill(engine):
    """It asks every broker that Metadata names. Flink does that when a task restarts."""
    project = Project(engine, FILES / "three.yml")
    project.up()
    assert_copies(THREE)
    source = TESTS / "containers" / "ListAfterKill.java"
    kill = ("docker", "--host", engine.socket, "kill", project.container("node-3"))
    listed = execute("java", *QUICK_START, "-cp", f"{LIBS}/*", source, THREE, *kill).stdout
    assert "2 brokers, 2 groups, 1 transactions" in listed


def kafka_from_jars() -> dict:
    """No registry has to serve apache/kafka's image: its start program and Kafka run on this machine's Java."""
    java = Path(shutil.which("java")).resolve()
    shared = [java.parent.parent, Path("/usr/lib", sysconfig.get_config_var("MULTIARCH")), *Path("/etc").glob("java*")]
    options = " ".join([*QUICK_START, "-Dlog4j2.configurationFile=/log4j2.properties"])
    run = f"{java} $$KAFKA_HEAP_OPTS {options} -cp '/libs/*'"
    setup = "kafka.docker.KafkaDockerWrapper setup -D /tmp -M /tmp -F /tmp"
    return {
        "image": "corelane",
        "command": ["sh", "-ec", f"{run} {setup}; exec {run} kafka.Kafka /tmp/server.properties"],
        "environment": {"CLUSTER_ID": "5L6g3nShT-eMCtK--X86sw"},
        "volumes": [
            *(f"{path}:{path}:ro" for path in shared),
            f"{LIBS}:/libs:ro",
            f"{KAFKA}/log4j2.properties:/log4j2.properties:ro",
        ],
    }


def test_three_brokers_under_kafkas_controllers(engine, tmp_path):
    override = tmp_path / "override.yml"
    override.write_text(yaml.safe_dump({"services": {f"controller-{it}": kafka_from_jars() for it in (1, 2, 3)}}))
    project = Project(engine, FILES / "kafka-controllers.yml", override)
    project.up()
    project.assert_serves(THREE)
    described = project.describe("broker-1", "--topic=numbers")
    assert "ReplicationFactor: 3" in described and "min.insync.replicas=2" in described
    project("kill", "broker-3", "controller-1")
    project.assert_serves(THREE)
    project.stop("broker-1", "broker-2")
