"""Do the compose files that people have for clusters of other images work with ours, and do they form one cluster?"""

import json

import pytest

from harness.voters import random_id
from harness.waiting import until_equal

NUMBERS = (1, 2, 3)
# The variables of docker/examples/docker-compose-files/cluster in Kafka's repository.
APACHE = {
    "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
    "CLUSTER_ID": "4L6g3nShT-eMCtK--X86sw",
    "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR": "1",
    "KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS": "0",
    "KAFKA_TRANSACTION_STATE_LOG_MIN_ISR": "1",
    "KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR": "1",
    "KAFKA_SHARE_COORDINATOR_STATE_TOPIC_REPLICATION_FACTOR": "1",
    "KAFKA_SHARE_COORDINATOR_STATE_TOPIC_MIN_ISR": "1",
    "KAFKA_LOG_DIRS": "/tmp/kraft-combined-logs",
}
BITNAMI = {
    "ALLOW_PLAINTEXT_LISTENER": "yes",
    "KAFKA_CFG_AUTO_CREATE_TOPICS_ENABLE": "true",
    "KAFKA_KRAFT_CLUSTER_ID": "abcdefghijklmnopqrstuv",
    "KAFKA_CFG_PROCESS_ROLES": "controller,broker",
    "KAFKA_CFG_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
    "KAFKA_CFG_LISTENERS": "PLAINTEXT://:9092,CONTROLLER://:9093",
}
SERVERS = "KAFKA_CFG_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS"
AUTO_JOIN = {"KAFKA_CFG_CONTROLLER_QUORUM_AUTO_JOIN_ENABLE": "true"}
TWO_VOTERS = "two voters survive no failure"


def apache_broker(number: int, node_id: int, roles: str, controllers: str) -> dict[str, str]:
    own = "CONTROLLER://:9093," if "controller" in roles else ""
    return APACHE | {
        "KAFKA_NODE_ID": str(node_id),
        "KAFKA_PROCESS_ROLES": roles,
        "KAFKA_CONTROLLER_QUORUM_VOTERS": static_voters(controllers),
        "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT",
        "KAFKA_LISTENERS": f"PLAINTEXT://:19092,{own}PLAINTEXT_HOST://:9092",
        "KAFKA_INTER_BROKER_LISTENER_NAME": "PLAINTEXT",
        "KAFKA_ADVERTISED_LISTENERS": f"PLAINTEXT://kafka-{number}:19092,PLAINTEXT_HOST://localhost:{number + 1}9092",
    }


def static_voters(prefix: str) -> str:
    return ",".join(f"{number}@{prefix}-{number}:9093" for number in NUMBERS)


def bitnami_nodes(count: int, variables: dict[str, str]) -> dict[str, dict[str, str]]:
    return {f"kafka-{number}": BITNAMI | {"KAFKA_CFG_NODE_ID": str(number)} | variables for number in range(count)}


def voters(project, address: str) -> list[int]:
    return sorted(voter["id"] for voter in json.loads(project.quorum(address)["CurrentVoters"]))


@pytest.mark.full_only
def test_apaches_three_combined_nodes(compose):
    project = compose({f"kafka-{n}": apache_broker(n, n, "broker,controller", "kafka") for n in NUMBERS})
    project.up()
    assert voters(project, "kafka-2:19092") == [1, 2, 3]
    assert project.quorum("kafka-3:19092")["ClusterId"] == APACHE["CLUSTER_ID"]
    project.copy_in_transaction("kafka-1:19092")
    assert TWO_VOTERS not in project.containers["kafka-1"].said()


@pytest.mark.full_only
def test_apaches_isolated_controllers(compose):
    controller = APACHE | {
        "KAFKA_PROCESS_ROLES": "controller",
        "KAFKA_CONTROLLER_QUORUM_VOTERS": static_voters("controller"),
        "KAFKA_LISTENERS": "CONTROLLER://:9093",
    }
    services = {f"controller-{n}": controller | {"KAFKA_NODE_ID": str(n)} for n in NUMBERS}
    project = compose(services | {f"kafka-{n}": apache_broker(n, n + 3, "broker", "controller") for n in NUMBERS})
    project.up()
    assert voters(project, "kafka-2:19092") == [1, 2, 3]
    project.copy_in_transaction("kafka-1:19092")
    project.containers[f"controller-{project.quorum('kafka-1:19092')['LeaderId']}"].processes[0].kill()
    project.run("kafka-topics.sh", "--bootstrap-server", "kafka-1:19092", "--create", "--topic", "later")
    project.copy_in_transaction("kafka-1:19092")


def test_bitnamis_two_nodes(compose):
    project = compose(bitnami_nodes(2, {"KAFKA_CFG_CONTROLLER_QUORUM_VOTERS": "0@kafka-0:9093,1@kafka-1:9093"}))
    project.up()
    project.copy_in_transaction("kafka-0:9092")
    for topic in ("__consumer_offsets", "__transaction_state"):
        described = project.run("kafka-topics.sh", "--bootstrap-server", "kafka-1:9092", "--describe", "--topic", topic)
        assert "ReplicationFactor: 2" in described
    assert "min.insync.replicas=1" in described
    assert all(TWO_VOTERS in container.said() for container in project.containers.values())


@pytest.mark.full_only
@pytest.mark.parametrize("servers", [{SERVERS: "kafka-0:9093,kafka-1:9093,kafka-2:9093"}, {}], ids=["named", "unnamed"])
def test_initial_controllers_form_one_cluster(compose, servers):
    initial = ",".join(f"{number}@kafka-{number}:9093:{random_id()}" for number in range(3))
    project = compose(bitnami_nodes(3, {"KAFKA_INITIAL_CONTROLLERS": initial, **servers}))
    project.up()
    assert [voters(project, f"{name}:9092") for name in project.services] == [[0, 1, 2]] * 3
    assert project.stop("kafka-0") == 0
    project.up("kafka-0")
    project.copy_in_transaction("kafka-0:9092")


@pytest.mark.full_only
def test_controllers_join_the_one_that_they_name(compose):
    variables = {SERVERS: "kafka-0:9093", "KAFKA_CFG_CORELANE_CONTROLLER_LISTEN": "true", **AUTO_JOIN}
    project = compose(bitnami_nodes(3, variables))
    project.up("kafka-2", "kafka-1", "kafka-0")
    for name in project.services:
        until_equal(lambda name=name: voters(project, f"{name}:9092"), [0, 1, 2])


def test_one_of_several_controllers_never_starts_alone(containers):
    container = containers("kafka-1")
    node = BITNAMI | {"KAFKA_CFG_NODE_ID": "1"}
    controller = node | {"KAFKA_CFG_PROCESS_ROLES": "controller", "KAFKA_CFG_LISTENERS": "CONTROLLER://:9093"}
    for variables, answer in [
        (node | {SERVERS: "kafka-0:9093,kafka-1:9093"}, "give all its controllers the same KAFKA_INITIAL_CONTROLLERS"),
        (controller | {SERVERS: "kafka-0:9093"}, "set KAFKA_CONTROLLER_QUORUM_AUTO_JOIN_ENABLE=true"),
        (node | {SERVERS: "kafka-0:9093"} | AUTO_JOIN, "set KAFKA_CORELANE_CONTROLLER_LISTEN=true"),
        (node | {"KAFKA_INITIAL_CONTROLLERS": "0@kafka-0:9093,1@kafka-1:9093"}, "form id@host:port:directory"),
    ]:
        assert container.start(variables).wait(60) == 1, variables
        assert answer in container.said()
        assert container.run("ls", "-A", "/var/lib/kafka/data") == ""
    alone = container.start(controller | {SERVERS: "kafka-1:9093"})
    container.wait_for("active controller", alone)
