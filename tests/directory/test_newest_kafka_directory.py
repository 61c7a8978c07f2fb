"""Does a single node start on a directory of Kafka 4.4.0, and does that release take the directory back?"""

import pytest

from harness.batch import decode_all, small
from harness.broker import Corelane, NewestKafka
from harness.errors import INVALID_REQUEST, TOPIC_AUTHORIZATION_FAILED
from harness.newest_kafka import tool
from harness.session import Session
from harness.topics import create_topic
from harness.waiting import until

TOPIC, LITERAL, WRITE, DENY, ALLOW = 2, 3, 4, 2, 3
GUARDED = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "allow.everyone.if.no.acl.found": "true",
}
SHARE_CONSUMER = "org.apache.kafka.tools.consumer.ConsoleShareConsumer"


def metadata_version(broker):
    with Session(broker.address) as session:
        versions = session.call("ApiVersions", 4, client_software_name="test", client_software_version="1")
    return {feature.name: feature.last_level for feature in versions.finalized_features}["metadata.version"]


def deny(broker, topic, host):
    """Everybody else may write. Returns the error."""
    acl = {
        "resource_type": TOPIC, "resource_name": topic, "resource_pattern_type": LITERAL, "principal": "User:*",
        "host": "*", "operation": WRITE, "permission_type": ALLOW,
    }
    with Session(broker.address) as session:
        creations = [acl, acl | {"host": host, "permission_type": DENY}]
        return session.call("CreateAcls", 3, creations=creations).results[1].error


def write(broker, topic, value=b"v"):
    with Session(broker.address) as session:
        return session.produce(topic, small(value)).error


def values(broker, topic):
    with Session(broker.address) as session:
        return [value for batch in decode_all(session.fetch(topic, 0).records) for value in batch.values]


@pytest.fixture
def kafka(brokers, tmp_path):
    brokers.started.append(NewestKafka(tmp_path / "data", GUARDED))
    return brokers.started[-1]


@pytest.fixture
def corelane(brokers, tmp_path):
    brokers.started.append(Corelane(tmp_path / "data", 2, GUARDED))
    return brokers.started[-1]


@pytest.mark.full_only
def test_a_directory_in_use_is_taken_over(kafka, corelane, full):
    kafka.start()
    for topic in ("orders", "closed"):
        create_topic(kafka, topic)
    assert deny(kafka, "closed", "127.0.0.0/8") == 0
    if full:
        earliest = {"name": "share.auto.offset.reset", "operation": 0, "value": "earliest"}
        group = {"type": 32, "name": "workers", "configs": [earliest]}
        with Session(kafka.address) as session:
            assert session.call("IncrementalAlterConfigs", 1, resources=[group]).results[0].error == 0
    assert write(kafka, "orders", b"by Kafka") == 0
    if full:
        consumer = ("--bootstrap-server", kafka.address, "--topic", "orders", "--group", "workers", "--max-messages", 1)
        assert "by Kafka" in tool(SHARE_CONSUMER, *consumer)
    kafka.stop()

    corelane.start()
    assert metadata_version(corelane) == 33
    assert write(corelane, "closed") == TOPIC_AUTHORIZATION_FAILED
    assert write(corelane, "orders", b"by Corelane") == 0
    corelane.kill()
    corelane.start()
    assert values(corelane, "orders") == [b"by Kafka", b"by Corelane"]
    corelane.stop()

    if full:
        kafka.start()
        until("Kafka has both records", lambda: values(kafka, "orders") == [b"by Kafka", b"by Corelane"])
        assert "by Corelane" in (consumed := tool(SHARE_CONSUMER, *consumer)) and "by Kafka" not in consumed


def test_a_formatted_directory_keeps_its_users_and_its_level(corelane, tmp_path):
    """Kafka 4.4 writes both into the first snapshot, and no bootstrap.checkpoint."""
    settings = tmp_path / "server.properties"
    settings.write_text(
        f"process.roles=broker,controller\nnode.id=1\nlog.dirs={corelane.directory}\ncontroller.listener.names=CONTROLLER\n"
        "listeners=PLAINTEXT://127.0.0.1:9092,CONTROLLER://127.0.0.1:9093\n"
        "controller.quorum.bootstrap.servers=127.0.0.1:9093\n"
    )
    user = "SCRAM-SHA-256=[name=ann,password=example-password]"
    tool("kafka-storage", "format", "--standalone", "-t", "MkU3OEVBNTcwNTJENDM2Qg", "-c", settings, "--add-scram", user)
    for _ in range(2):
        corelane.start()
        assert metadata_version(corelane) == 33
        with Session(corelane.address) as session:
            users = session.call("DescribeUserScramCredentials", 0, users=None).results
        assert [each.user for each in users] == ["ann"]
        corelane.stop()


def test_a_new_directory_has_address_ranges_only_when_they_are_turned_on(corelane):
    corelane.start()
    create_topic(corelane, "t")
    assert metadata_version(corelane) == 30
    assert deny(corelane, "t", "127.0.0.0/8") == 0
    assert "range of addresses" in corelane.log_path.read_text()
    assert write(corelane, "t") == 0
    with Session(corelane.address) as session:
        assert session.call("UpdateFeatures", 2, updates=[{"feature": "metadata.version", "level": 32}]).error == 0
    assert write(corelane, "t") == TOPIC_AUTHORIZATION_FAILED
    assert deny(corelane, "t", "127.0.0.0/33") == INVALID_REQUEST
    corelane.kill()
    corelane.start()
    assert write(corelane, "t") == TOPIC_AUTHORIZATION_FAILED
