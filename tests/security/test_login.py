"""Clients log in by PLAIN and SCRAM, with what users type into Kafka's tools and librdkafka."""

import subprocess

import pytest
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient
from logins import MECHANISMS, PASSWORDS

from harness.connection import Connection
from harness.topics import create_topic

pytestmark = pytest.mark.in_turn

PLAIN_REFUSAL = "Authentication failed: Invalid username or password"
SCRAM_REFUSAL = "Authentication failed during authentication due to invalid credentials with SASL mechanism"


@pytest.fixture
def tool(secure_broker, toolbox):
    def run(name, properties, *arguments):
        call = ("--bootstrap-server", secure_broker.address, "--command-config", properties, *arguments)
        return toolbox.run(name, *call)
    return run


@pytest.fixture(scope="module")
def users(secure_broker, toolbox):
    """Everybody of PASSWORDS can log in by SCRAM too, as kafka-configs sets it."""
    for name, password in PASSWORDS.items():
        for mechanism in MECHANISMS[1:]:
            config = f"{mechanism}=[iterations=8192,password={password}]"
            call = ("--alter", "--entity-type", "users", "--entity-name", name, "--add-config", config)
            status, out, err = toolbox.run("kafka-configs", "--bootstrap-server", secure_broker.broker.address, *call)
            assert status == 0, out + err
    return secure_broker


@pytest.mark.parametrize("mechanism", MECHANISMS)
def test_kafka_tools_log_in_and_say_why_they_cannot(users, tool, topic, mechanism):
    create_topic(users.broker, topic)
    for user in PASSWORDS:
        status, out, err = tool("kafka-topics", users.properties(mechanism, user), "--list")
        assert status == 0 and topic in out.split(), out + err

    refusal = PLAIN_REFUSAL if mechanism == "PLAIN" else f"{SCRAM_REFUSAL} {mechanism}"
    for user in ["alice", "mallory"]:
        status, out, err = tool("kafka-topics", users.properties(mechanism, user, "wrong"), "--list")
        assert status == 1 and f"SaslAuthenticationException: {refusal}" in out + err, out + err


@pytest.mark.parametrize("mechanism", MECHANISMS)
def test_librdkafka_produces_and_consumes_after_a_login(users, topic, mechanism):
    create_topic(users.broker, topic)
    settings = users.librdkafka(mechanism, "bob")
    producer = Producer(settings)
    for number in range(100):
        producer.produce(topic, str(number))
    assert producer.flush(30) == 0
    consumer = Consumer(settings | {"group.id": topic, "auto.offset.reset": "earliest"})
    try:
        consumer.assign([TopicPartition(topic, 0, 0)])
        assert [message.value() for message in consumer.consume(100, 30)] == [b"%d" % number for number in range(100)]
    finally:
        consumer.close()

    errors = []
    admin = AdminClient(users.librdkafka(mechanism, "alice", "wrong") | {"error_cb": errors.append})
    with pytest.raises(KafkaException):
        admin.list_topics(timeout=3)
    admin.poll(1)
    assert any("uthentication" in error.str() for error in errors), errors


@pytest.mark.parametrize("mechanism", MECHANISMS)
def test_kcat_logs_in_though_it_repeats_its_nonce(users, mechanism):
    """Debian's has librdkafka 2.0.2. Kafka 4 refuses its SCRAM messages."""
    options = users.librdkafka(mechanism, "alice")
    flags = [part for name, value in options.items() for part in ("-X", f"{name}={value}")]
    done = subprocess.run(["kcat", "-L", "-m", "5", *flags], check=False, capture_output=True, text=True, timeout=60)
    works = mechanism == "PLAIN" or not users.broker.is_reference
    assert (done.returncode == 0) == works, done.stdout + done.stderr


def test_a_user_who_is_deleted_cannot_log_in_again(users, tool, toolbox):
    def configs(*arguments):
        call = ("--entity-type", "users", "--entity-name", "carol", *arguments)
        status, out, err = toolbox.run("kafka-configs", "--bootstrap-server", users.broker.address, *call)
        assert status == 0, out + err
        return out

    configs("--alter", "--add-config", "SCRAM-SHA-512=[password=x,y=z]")
    carol = users.properties("SCRAM-SHA-512", "carol", "x,y=z")
    assert tool("kafka-topics", carol, "--list")[0] == 0
    assert "SCRAM-SHA-512=iterations=4096" in configs("--describe")
    assert tool("kafka-topics", users.properties("SCRAM-SHA-256", "carol", "x,y=z"), "--list")[0] == 1
    configs("--alter", "--delete-config", "SCRAM-SHA-512")
    assert "SCRAM" not in configs("--describe")
    status, out, err = tool("kafka-topics", carol, "--list")
    assert status == 1 and f"{SCRAM_REFUSAL} SCRAM-SHA-512" in out + err


def test_scram_credentials_that_cannot_be_are_refused_one_by_one(users):
    def upsert(name, mechanism=1, iterations=4096):
        return {"name": name, "mechanism": mechanism, "iterations": iterations, "salt": b"s", "salted_password": b"p"}

    sets = [upsert("dave"), upsert("few", 1, 4095), upsert("many", 2, 16385), upsert("unknown", 3), upsert("", 1),
            upsert("twice", 1), upsert("twice", 2)]
    gone = [{"name": "nobody", "mechanism": 1}]
    with Connection(users.broker.address) as connection:
        answer = connection.call("AlterUserScramCredentials", 0, deletions=gone, upsertions=sets)
    outcomes = {result.user: (result.error, result.error_message) for result in answer.results}
    assert outcomes == {
        "dave": (0, None),
        "few": (93, "Too few iterations"),
        "many": (93, "Too many iterations"),
        "unknown": (33, "Unknown SCRAM mechanism"),
        "": (93, "Username must not be empty"),
        "twice": (92, "A user credential cannot be altered twice in the same request"),
        "nobody": (91, "Attempt to delete a user credential that does not exist"),
    }
