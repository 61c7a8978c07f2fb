"""The variables and mounts of the secured compose examples of apache/kafka and Bitnami, with our image."""

import subprocess
from pathlib import Path

import pytest

from harness.compose import Project
from security import recipes
from security.certificates import KEYS, PASSWORD

SECRETS = "/etc/kafka/secrets"
CONFIG = "/opt/bitnami/kafka/config"
JAAS = b"""KafkaServer {
    org.apache.kafka.common.security.plain.PlainLoginModule required
    username="node" password="node-secret" user_node="node-secret" user_alice="alice-secret";
};"""
HOSTS = "*.example.org"
FIRST = "kafka-1.example.org"
SHAPES = {
    "single": ["broker,controller"],
    "combined": ["broker,controller"] * 3,
    "isolated": ["broker", "broker", "controller"],
}


class Stores:
    """All certificates but the authority's have version 1."""

    def __init__(self, folder: Path):
        self.authority = recipes.root(folder, "ca", key=KEYS["rsa"])
        self.pem = recipes.issue(self.authority, "node", cn=HOSTS)
        self.keys = recipes.key_store(folder / "keys.jks", self.authority, HOSTS, "-keyalg", "RSA").read_bytes()
        self.trust = recipes.trust_store(folder / "trust.jks", self.authority).read_bytes()
        # librdkafka's host check needs no test.
        self.kcat = {"ssl.ca.location": self.authority.certificate, "ssl.endpoint.identification.algorithm": "none"}


@pytest.fixture(scope="module")
def stores(tmp_path_factory) -> Stores:
    return Stores(tmp_path_factory.mktemp("stores"))


def services(shape: str, prefix: str, protocol: str, of_controllers: str, shared: dict[str, str]):
    roles = dict(enumerate(SHAPES[shape], 1))
    voters = ",".join(f"{node}@kafka-{node}.example.org:9093" for node in roles if "controller" in roles[node])
    ports = {"broker": f"{protocol}://:9092", "controller": "CONTROLLER://:9093"}

    def variables(node: int) -> dict[str, str]:
        settings = {
            "NODE_ID": str(node),
            "PROCESS_ROLES": roles[node],
            "CONTROLLER_QUORUM_VOTERS": voters,
            "CONTROLLER_LISTENER_NAMES": "CONTROLLER",
            "LISTENERS": ",".join(ports[role] for role in roles[node].split(",")),
            "LISTENER_SECURITY_PROTOCOL_MAP": f"CONTROLLER:{of_controllers},{protocol}:{protocol}",
            "INTER_BROKER_LISTENER_NAME": protocol,
            "NUM_PARTITIONS": "6",
            "DEFAULT_REPLICATION_FACTOR": str(min(len(roles), 2)),
            "MIN_INSYNC_REPLICAS": str(min(len(roles), 2)),
        }
        return {prefix + name: value for name, value in settings.items()} | shared

    return {f"kafka-{node}.example.org": variables(node) for node in roles}


def up(project: Project, folder: str, files: dict[str, bytes]) -> None:
    for container in project.containers.values():
        for name, content in files.items():
            command = container.command("sh", "-c", 'mkdir -p "$0" && cat >"$0/$1"', folder, name)
            subprocess.run(command, input=content, check=True)
    project.up()


def kcat(project: Project, settings: dict[str, object], *arguments: str, port: int = 9092):
    options = [f"-X{name}={value}" for name, value in settings.items()]
    command = project.containers[FIRST].beside("kcat", "-b", f"{FIRST}:{port}", *options, *arguments)
    return subprocess.run(command, input="hello\n", capture_output=True, text=True, timeout=120, check=False)


def writes(project: Project, settings: dict[str, object]) -> None:
    """In a cluster, the acknowledgement needs a follower that has reached its leader."""
    done = kcat(project, settings, "-P", "-t", "orders", "-Xacks=all")
    assert done.returncode == 0, done.stderr + project.said()


def refusal(project: Project, settings: dict[str, object], port: int = 9092) -> str:
    done = kcat(project, settings, "-P", "-t", "orders", port=port)
    assert done.returncode != 0
    return done.stderr


def login(protocol: str, mechanism: str, user: str, password: str) -> dict[str, object]:
    return {"security.protocol": protocol, "sasl.mechanism": mechanism, "sasl.username": user,
            "sasl.password": password}


@pytest.mark.default_cases(shape=["single"])
@pytest.mark.parametrize("shape", SHAPES)
def test_apaches_ssl_example(compose, stores, shape):
    project = compose(services(shape, "KAFKA_", "SSL", "PLAINTEXT", {
        "KAFKA_SSL_KEYSTORE_FILENAME": "keys.jks",
        "KAFKA_SSL_KEYSTORE_CREDENTIALS": "password",
        "KAFKA_SSL_KEY_CREDENTIALS": "password",
        "KAFKA_SSL_TRUSTSTORE_FILENAME": "trust.jks",
        "KAFKA_SSL_TRUSTSTORE_CREDENTIALS": "from-windows",
        "KAFKA_SSL_CLIENT_AUTH": "required",
    }))
    up(project, SECRETS, {"keys.jks": stores.keys, "trust.jks": stores.trust, "password": f"{PASSWORD}\n".encode(),
                          "from-windows": f"{PASSWORD}\r\n".encode("utf-16")})
    client = stores.kcat | {"security.protocol": "SSL"}
    writes(project, client | {"ssl.key.location": stores.pem.key, "ssl.certificate.location": stores.pem.certificate})
    assert refusal(project, client)
    assert PASSWORD not in project.said()


@pytest.mark.full_only
@pytest.mark.parametrize("shape", SHAPES)
def test_apaches_sasl_example(compose, shape):
    project = compose(services(shape, "KAFKA_", "SASL_PLAINTEXT", "SASL_PLAINTEXT", {
        "KAFKA_SASL_ENABLED_MECHANISMS": "PLAIN",
        "KAFKA_SASL_MECHANISM_INTER_BROKER_PROTOCOL": "PLAIN",
        "KAFKA_SASL_MECHANISM_CONTROLLER_PROTOCOL": "PLAIN",
        "KAFKA_OPTS": f"-Djava.security.auth.login.config={SECRETS}/jaas.conf",
    }))
    up(project, SECRETS, {"jaas.conf": JAAS})
    writes(project, login("SASL_PLAINTEXT", "PLAIN", "alice", "alice-secret"))
    assert "Authentication failed" in refusal(project, login("SASL_PLAINTEXT", "PLAIN", "alice", "wrong"))
    assert "KAFKA_OPTS" not in project.said()


@pytest.mark.default_cases(shape=["single"])
@pytest.mark.parametrize(("shape", "form", "between_brokers"), [
    ("single", "JKS", "PLAIN"), ("combined", "PEM", "PLAIN"), ("isolated", "JKS", "SCRAM-SHA-256"),
])
def test_bitnamis_sasl_ssl_example(compose, stores, shape, form, between_brokers):
    project = compose(services(shape, "KAFKA_CFG_", "SASL_SSL", "SASL_PLAINTEXT", {
        "ALLOW_PLAINTEXT_LISTENER": "no",
        "KAFKA_CLIENT_LISTENER_NAME": "SASL_SSL",
        "KAFKA_CLIENT_USERS": "alice,bob",
        "KAFKA_CLIENT_PASSWORDS_FILE": f"{CONFIG}/certs/passwords",
        "KAFKA_CFG_SASL_MECHANISM_CONTROLLER_PROTOCOL": "PLAIN",
        "KAFKA_CONTROLLER_USER": "controller_user",
        "KAFKA_CONTROLLER_PASSWORD": "controller-secret",
        "KAFKA_CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL": between_brokers,
        "KAFKA_INTER_BROKER_USER": "broker_user",
        "KAFKA_INTER_BROKER_PASSWORD": "broker,secret",
        "KAFKA_TLS_TYPE": form,
        "KAFKA_CERTIFICATE_PASSWORD": PASSWORD,
    }))
    files = {"kafka.keystore.jks": stores.keys, "kafka.truststore.jks": stores.trust} if form == "JKS" else {
        "kafka.keystore.key": stores.pem.key.read_bytes(),
        "kafka.keystore.pem": stores.pem.certificate.read_bytes(),
        "kafka.truststore.pem": stores.authority.certificate.read_bytes(),
    }
    up(project, f"{CONFIG}/certs", files | {"passwords": b'a"\\secret,bob-secret\n'})
    for mechanism in ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"):
        writes(project, stores.kcat | login("SASL_SSL", mechanism, "bob", "bob-secret"))
    for user in (("user", "bitnami"), ("controller_user", "controller-secret")):
        assert "Authentication failed" in refusal(project, stores.kcat | login("SASL_SSL", "PLAIN", *user))
    if shape == "combined":
        for mechanism in ("PLAIN", "SCRAM-SHA-512"):
            assert "SASL" in refusal(project, login("SASL_PLAINTEXT", mechanism, "bob", "bob-secret"), port=9093)
    read = project.run("kafka-console-consumer.sh", "--bootstrap-server", f"{FIRST}:9092", "--topic", "orders",
                       "--consumer.config", f"{CONFIG}/consumer.properties", "--from-beginning", "--max-messages", "3")
    assert read == "hello\n" * 3
    assert "secret" not in project.said()


@pytest.mark.full_only
def test_files_in_bitnamis_places_need_no_variable(compose, stores):
    project = compose({FIRST: {"KAFKA_CFG_LISTENERS": "SASL_PLAINTEXT://:9092"}})
    up(project, "/bitnami/kafka/config", {"kafka_jaas.conf": JAAS})
    writes(project, login("SASL_PLAINTEXT", "PLAIN", "alice", "alice-secret"))

    project = compose({FIRST: {"KAFKA_LISTENERS": "SSL://:9092", "KAFKA_CERTIFICATE_PASSWORD": PASSWORD}})
    up(project, f"{CONFIG}/certs", {"kafka.keystore.jks": stores.keys, "kafka.truststore.jks": stores.trust})
    assert refusal(project, stores.kcat | {"security.protocol": "SSL"}), "clients need certificates by default"


@pytest.mark.full_only
def test_a_settings_file_wins_over_bitnamis_users(compose):
    project = compose({FIRST: {"KAFKA_CLIENT_USERS": "old", "KAFKA_CLIENT_PASSWORDS": "old"}})
    settings = b"listeners=SASL_PLAINTEXT://:9092\nsasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256"
    up(project, "/bitnami/kafka/config", {"kafka_jaas.conf": JAAS, "server.properties": settings})
    writes(project, login("SASL_PLAINTEXT", "PLAIN", "alice", "alice-secret"))
    for mechanism in ("PLAIN", "SCRAM-SHA-256"):
        assert "Authentication failed" in refusal(project, login("SASL_PLAINTEXT", mechanism, "old", "old"))


@pytest.mark.full_only
def test_controllers_take_only_their_own_mechanism_beside_bitnamis_jaas_file(compose):
    project = compose(services("combined", "KAFKA_CFG_", "SASL_PLAINTEXT", "SASL_PLAINTEXT", {
        "KAFKA_CFG_SASL_ENABLED_MECHANISMS": "PLAIN,SCRAM-SHA-512",
        "KAFKA_CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL": "PLAIN",
        "KAFKA_CFG_SASL_MECHANISM_CONTROLLER_PROTOCOL": "PLAIN",
    }))
    up(project, CONFIG, {"kafka_jaas.conf": JAAS})
    assert "Unsupported SASL mechanism" in refusal(project, login("SASL_PLAINTEXT", "SCRAM-SHA-512", "a", "b"), 9093)
