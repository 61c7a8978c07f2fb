"""The compose files: their services run as they say, as processes in namespaces of their own."""

import os
import subprocess

import pytest
import yaml

from harness.container import Container
from harness.paths import KAFKA, REPOSITORY, WORK

COMPOSE = REPOSITORY / "packaging" / "compose"
JAVA = ("-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData")


def services_of(file: str) -> dict[str, dict]:
    document = yaml.safe_load((COMPOSE / file).read_text())
    named = {name for service in document["services"].values() for name in mounts(service)}
    assert named == set(document["volumes"]), "every volume is used, and there are no others"
    return document["services"]


def mounts(service: dict) -> dict[str, str]:
    return dict(volume.split(":") for volume in service["volumes"])


def environment_of(service: dict) -> dict[str, str]:
    return {name: str(value) for name, value in service["environment"].items()}


def is_healthy(container: Container, service: dict) -> None:
    """Docker replaces `$$` by `$`, and gives what follows CMD-SHELL to a shell."""
    kind, *command = (word.replace("$$", "$") for word in service["healthcheck"]["test"])
    container.run(*(["sh", "-c", *command] if kind == "CMD-SHELL" else command))


def check_build(service: dict, image) -> None:
    assert (COMPOSE / service["build"]["context"]).resolve() == REPOSITORY
    assert (REPOSITORY / service["build"]["dockerfile"]).exists()
    assert list(mounts(service).values()) == list(image.run["Volumes"])


@pytest.mark.full_only
def test_one_broker(containers, image):
    (name, service), = services_of("one.yml").items()
    check_build(service, image)
    container = containers(name)
    broker = container.start(environment_of(service))
    container.wait_for("ready in", broker)
    is_healthy(container, service)
    # Programs outside of Docker reach the port that is published, other containers the one behind the name.
    (published,) = service["ports"]
    for address in (published.rpartition(":")[0].replace("127.0.0.1", "localhost"), f"{name}:19092"):
        container.run("kafka-console-producer.sh", "--bootstrap-server", address, "--topic", "t", given="hello\n")
        described = container.run("kafka-broker-api-versions.sh", "--bootstrap-server", address)
        assert described.startswith(f"{address} (id: 1 "), "clients are sent to where they came from"
    assert container.stop(broker) == 0


@pytest.mark.full_only
def test_three_nodes(compose, image):
    services = services_of("three.yml")
    for name, service in services.items():
        assert (service["image"], service["hostname"]) == ("corelane", name)
        check_build(service, image)
    project = compose({name: environment_of(service) for name, service in services.items()})
    project.up()
    for name, service in services.items():
        container = project.containers[name]
        is_healthy(container, service)
        (published,) = service["ports"]
        _, outside, inside = published.split(":")
        assert f"localhost:{outside}" in project.brokers(name, f"localhost:{inside}")
    project.copy_in_transaction("node-1:9092")
    described = project.run("kafka-topics.sh", "--bootstrap-server", "node-1:9092", "--describe", "--topic", "orders")
    assert "ReplicationFactor: 3" in described and "min.insync.replicas=2" in described
    leader = f"node-{project.quorum('node-1:9092')['LeaderId']}"
    assert project.stop(leader) == 0
    project.copy_in_transaction(",".join(f"{name}:9092" for name in services if name != leader))


class Controller:
    """A container of apache/kafka with this machine's files: its program makes the settings and formats the folder."""

    def __init__(self, neighbour: Container, service: dict, hosts: str, folder):
        (folder / "config").mkdir(parents=True)
        (folder / "hosts").write_text(hosts)
        self.output = folder / "output"
        environment = environment_of(service)
        environment["KAFKA_LOG_DIRS"] = str(folder / "data")
        environment |= {"CLUSTER_ID": "5L6g3nShT-eMCtK--X86sw", "PATH": os.environ["PATH"]}
        # Root stays root on its own files; anybody else has to be root in the namespace.
        user = [] if os.getuid() == 0 else ["--user"]
        logs = f"-Dlog4j2.configurationFile={KAFKA}/log4j2.properties -Dkafka.log.level=INFO"
        script = f"""
            mount --bind "$1/hosts" /etc/hosts && cd "$1" || exit
            java="java {' '.join(JAVA)} {logs}"
            $java -cp "$2/*" kafka.docker.KafkaDockerWrapper setup -D config -M config -F config || exit
            exec $java -cp "$2/*" kafka.Kafka config/server.properties
        """
        with open(self.output, "wb") as output:
            self.process = subprocess.Popen(
                ["nsenter", f"--target={neighbour.holder.pid}", *user, "--net", "--", "unshare", "--mount",
                 "--propagation=private", "sh", "-c", script, "sh", folder, WORK / "kafka" / "libs"],
                env=environment, stdin=subprocess.DEVNULL, stdout=output, stderr=output,
            )

    def end(self) -> None:
        self.process.kill()
        self.process.wait()


@pytest.mark.full_only
def test_three_brokers_under_kafkas_controllers(containers, image, tmp_path, full):
    services = services_of("kafka-controllers.yml")
    brokers = {name: service for name, service in services.items() if service["image"] == "corelane"}
    controllers = {name: service for name, service in services.items() if name not in brokers}
    assert len(brokers) == len(controllers) == 3
    for service in brokers.values():
        check_build(service, image)
    if not full:
        pytest.skip("six nodes, three of them in Java VMs: --full")
    subprocess.run([KAFKA / "fetch"], check=True)
    # An address of the loopback network for each, as each container has its own.
    hosts = {name: f"127.0.0.{number}" for number, name in enumerate(services, 11)}
    running, started = {}, []
    try:
        for name, service in brokers.items():
            assert service["hostname"] == name
            running[name] = containers(name, hosts, next(iter(running.values()), None))
        network = next(iter(running.values()))
        names = "".join(f"{address}\t{name}\n" for name, address in {"localhost": "127.0.0.1", **hosts}.items())
        for name, service in controllers.items():
            started.append(Controller(network, service, names, tmp_path / name))
        processes = {name: running[name].start(environment_of(service)) for name, service in brokers.items()}
        try:
            for name, process in processes.items():
                running[name].wait_for("ready in", process)
        except AssertionError as error:
            raise AssertionError("\n".join(controller.output.read_text()[-3_000:] for controller in started)) from error
        for name, service in brokers.items():
            is_healthy(running[name], service)
        bootstrap = ("--bootstrap-server", "broker-1:9092")
        network.run("kafka-topics.sh", *bootstrap, "--create", "--topic", "orders", "--partitions", "3")
        network.run("kafka-console-producer.sh", *bootstrap, "--topic", "orders", "--sync", given="a\nb\nc\n")
        described = network.run("kafka-topics.sh", *bootstrap, "--describe", "--topic", "orders")
        assert "ReplicationFactor: 3" in described and "min.insync.replicas=2" in described
        read = ("--topic", "orders", "--from-beginning", "--max-messages")
        assert sorted(network.run("kafka-console-consumer.sh", *bootstrap, *read, "3").split()) == ["a", "b", "c"]
        # Any one broker and any one controller may fail.
        running["broker-3"].processes[0].kill()
        started[0].end()
        network.run("kafka-console-producer.sh", *bootstrap, "--topic", "orders", "--sync", given="d\n")
        assert sorted(network.run("kafka-console-consumer.sh", *bootstrap, *read, "4").split()) == ["a", "b", "c", "d"]
        for name in ("broker-1", "broker-2"):
            assert running[name].stop(processes[name]) == 0
    finally:
        for controller in started:
            controller.end()
