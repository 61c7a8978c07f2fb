"""How ACLs come and go: kafka-acls, open connections, and the data directory, which Kafka reads too."""

import difflib
import re

import pytest
from test_acls import ALL, ALLOW, AUTHORIZER, CLUSTER, EVERYTHING, TOPIC, WRITE, acl

from harness.batch import small
from harness.broker import ApacheKafka
from harness.errors import TOPIC_AUTHORIZATION_FAILED
from harness.session import Session
from harness.toolbox import Transcript
from harness.topics import create_topic

pytestmark = pytest.mark.in_turn

SETTINGS = {"authorizer.class.name": AUTHORIZER, "super.users": "User:ANONYMOUS"}
EVERY_ACL = {"resource_type_filter": 1, "pattern_type_filter": 1, "operation": 1, "permission_type": 1}


def create(session: Session, *acls: dict, principal: str = "User:ANONYMOUS") -> None:
    created = session.call("CreateAcls", 3, creations=[{"principal": principal, **entry} for entry in acls])
    assert [result.error for result in created.results] == [0] * len(acls), created


def delete(session: Session, entry: dict) -> int:
    """Deletes one ACL; how many there were."""
    fields = {
        "resource_type_filter": entry["resource_type"], "resource_name_filter": entry["resource_name"],
        "operation": entry["operation"], "permission_type": entry["permission_type"],
    }
    result = session.call("DeleteAcls", 3, filters=[fields]).filter_results[0]
    assert result.error == 0, result
    return len(result.matching_acls)


def play(toolbox, broker) -> list[str]:
    transcript = Transcript(toolbox, broker, [])

    def acls(*arguments: object, **how: object) -> None:
        transcript("kafka-acls", *arguments, sort=True, **how)

    def add(*arguments: object) -> None:
        acls("--add", *arguments)
    add("--allow-principal", "User:ann", "--producer", "--topic", "orders", "--transactional-id", "t")
    bob = ("--allow-principal", "User:bob", "--allow-host", "10.0.0.7")
    add(*bob, "--consumer", "--topic", "orders", "--group", "billing")
    add("--deny-principal", "User:eve", "--operation", "All", "--topic", "ord", "--resource-pattern-type", "prefixed")
    add("--allow-principal", "User:ops", "--operation", "Alter", "--cluster")
    add("--allow-principal", "User:ann", "--operation", "Write", "--topic", "orders")
    add("--allow-principal", "ann", "--operation", "Write", "--topic", "orders")
    add("--allow-principal", "User:ann", "--operation", "Fly", "--topic", "orders")
    acls("--list", until="User:ops")
    acls("--list", "--topic", "orders")
    acls("--list", "--topic", "orders", "--resource-pattern-type", "match")
    acls("--list", "--principal", "User:ann")
    acls("--list", "--group", "none")
    acls("--remove", "--force", "--allow-principal", "User:ann", "--producer", "--topic", "orders")
    acls("--remove", "--force", "--topic", "ord", "--resource-pattern-type", "prefixed")
    acls("--remove", "--force", "--topic", "none")
    acls("--list")
    return transcript.lines


def test_kafka_acls_prints_what_it_prints_with_kafka(module_brokers, broker_kind, toolbox):
    on_kafka = play(toolbox, module_brokers.create("kafka", **SETTINGS).start())
    ours = play(toolbox, module_brokers.create(broker_kind, **SETTINGS).start())
    difference = "\n".join(difflib.unified_diff(on_kafka, ours, "Apache Kafka 4.3.1", broker_kind, lineterm="", n=1))
    assert not difference, difference


def test_a_change_acts_at_once_on_every_connection(brokers, broker_kind):
    if broker_kind == "kafka":
        pytest.skip("Kafka's brokers learn of it later")
    write = acl(TOPIC, "guarded", WRITE)
    broker = brokers.create(broker_kind, **SETTINGS).start()
    create_topic(broker, "guarded", partitions=4)
    with Session(broker.address) as session:
        create(session, acl(CLUSTER, "kafka-cluster", ALL), write)
    broker.stop()
    broker.settings["super.users"] = "User:nobody"
    broker.start()
    sessions = [Session(broker.address) for _ in range(8)]

    def errors() -> set[int]:
        return {session.produce("guarded", small(b"v"), partition=n % 4).error for n, session in enumerate(sessions)}
    for _ in range(20):
        assert errors() == {0}
        assert delete(sessions[0], write) == 1
        assert errors() == {TOPIC_AUTHORIZATION_FAILED}
        create(sessions[1], write)
    for session in sessions:
        session.socket.close()


@pytest.mark.full_only
def test_acls_are_in_the_directory_and_kafka_reads_them(brokers, broker_kind, tmp_path):
    if broker_kind == "kafka":
        pytest.skip("its own directory")
    broker = brokers.create(broker_kind, **SETTINGS).start()
    with Session(broker.address) as session:
        create(session, *EVERYTHING, principal="User:ann")
        create(session, acl(TOPIC, "gone", WRITE, ALLOW))
        assert delete(session, acl(TOPIC, "gone", WRITE)) == 1
        known = listed(session)
    assert len(known) == len(EVERYTHING)
    broker.stop()
    broker.start()
    with Session(broker.address) as session:
        assert listed(session) == known
    broker.stop()
    kafka = ApacheKafka.on_copy_of(broker, tmp_path / "copy" / "data")
    kafka.settings |= SETTINGS
    brokers.started.append(kafka)
    kafka.start()
    with Session(kafka.address) as session:
        assert listed(session) == known


def listed(session: Session) -> list[str]:
    resources = session.call("DescribeAcls", 3, **EVERY_ACL).resources
    return sorted(re.sub(r"\s+", " ", str(resource)) for resource in resources)
