"""Settings that infrastructure scripts and operators change while a broker runs: both brokers answer the same."""

import socket

import pytest

from harness.connection import Connection
from harness.errors import INVALID_CONFIG, INVALID_REQUEST
from harness.waiting import until_equal

TOPIC, BROKER = 2, 4
SET = 0


def alter(broker, kind: int, resource: str, name: str, value: str):
    change = {"type": kind, "name": resource, "configs": [{"name": name, "operation": SET, "value": value}]}
    with Connection(broker.address) as connection:
        [result] = connection.call("IncrementalAlterConfigs", 1, resources=[change], validate_only=False).results
    return result


def wait_until_described(broker, kind: int, resource: str, name: str, row: tuple) -> None:
    """Kafka's broker hears of a change some milliseconds after its controller has answered."""
    until_equal(lambda: described(broker, kind, resource, name), {row})


def described(broker, kind: int, resource: str, name: str):
    asked = {"resource_type": kind, "resource_name": resource, "configuration_keys": [name]}
    with Connection(broker.address) as connection:
        [result] = connection.call("DescribeConfigs", 4, resources=[asked], include_synonyms=True).results
    return {(row.value, row.is_sensitive, row.config_type) for row in result.configs}


@pytest.mark.parametrize("who", ["", "1"], ids=["all", "one"])
def test_broker_settings_are_stored_and_shown(broker, who):
    """Also those that do nothing, here or in Kafka; the value of a name that it does not know is not shown."""
    boolean, integer, long, number, unknown = 1, 3, 5, 6, 0
    for name, value, row in [
        ("num.io.threads", "10", ("10", False, integer)),
        ("background.threads", "12", ("12", False, integer)),
        ("log.cleaner.threads", "2", ("2", False, integer)),
        ("unclean.leader.election.enable", "true", ("true", False, boolean)),
        ("log.preallocate", "true", ("true", False, boolean)),
        ("max.connections.per.ip", "1000", ("1000", False, integer)),
        ("leader.replication.throttled.rate", "1000", ("1000", False, long)),
        ("log.cleaner.min.cleanable.ratio", "0.25", ("0.25", False, number)),
        ("confluent.balancer.enable", "true", (None, True, unknown)),
    ]:
        result = alter(broker, BROKER, who, name, value)
        assert (result.error, result.error_message) == (0, None), name
        wait_until_described(broker, BROKER, who, name, row)


@pytest.mark.parametrize("name, value, words", [
    ("num.partitions", "3", "Cannot update these configs dynamically: [num.partitions]"),
    ("auto.create.topics.enable", "false", "Cannot update these configs dynamically: [auto.create.topics.enable]"),
    ("authorizer.class.name", "", "Cannot update these configs dynamically: [authorizer.class.name]"),
    ("sasl.enabled.mechanisms", "PLAIN", "Cannot update these configs at default cluster level, broker id must be specified"),
    ("ssl.keystore.location", "/x", "These security configs can be dynamically updated only per-listener"),
    ("num.io.threads", "0", "Invalid value 0 for configuration num.io.threads"),
    ("log.cleanup.policy", "compact,", "log.cleanup.policy"),
])
def test_other_broker_settings_are_refused(broker, name, value, words):
    result = alter(broker, BROKER, "", name, value)
    assert result.error == INVALID_REQUEST and words in result.error_message, result


def test_topics_of_terraform_and_operators(broker, topic):
    configs = {
        "unclean.leader.election.enable": "true",
        "preallocate": "true",
        "min.insync.replicas": "1",
        "min.cleanable.dirty.ratio": ".5",
        "leader.replication.throttled.replicas": "0:1",
        "local.retention.ms": "1000",
        "remote.storage.enable": "false",
        "retention.ms": "-1",
    }
    wanted = {"name": topic, "num_partitions": 1, "replication_factor": 1, "assignments": [],
              "configs": [{"name": name, "value": value} for name, value in configs.items()]}
    with Connection(broker.address) as connection:
        [made] = connection.call("CreateTopics", 5, topics=[wanted]).topics
    assert made.error == 0, made.error_message
    shown = {**configs, "min.cleanable.dirty.ratio": "0.5"}
    for name, value in shown.items():
        [(found, _, _)] = described(broker, TOPIC, topic, name)
        assert found == value, name
    for name, value in [("cleanup.policy", "compact,"), ("remote.storage.enable", "true"), ("no.such", "1"),
                        ("message.format.version", "3.0"), ("preallocate", "yes")]:
        assert alter(broker, TOPIC, topic, name, value).error == INVALID_CONFIG, name


def test_an_address_without_a_host_is_the_machines(brokers, broker_kind):
    """Clients connect to what Metadata tells them: never to an empty name."""
    broker = brokers.create(broker_kind)
    broker.settings["advertised.listeners"] = f"PLAINTEXT://:{broker.port}"
    broker.start()
    with Connection(broker.address) as connection:
        [node] = connection.call("Metadata", 1, topics=[]).brokers
    own = socket.gethostname()
    canonical, aliases, _ = socket.gethostbyaddr(socket.gethostbyname(own))
    assert node.port == broker.port and node.host in {own, canonical, *aliases}, node
