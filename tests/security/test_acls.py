"""What ACLs let a client do, in every API and version, beside Apache Kafka 4.3.1.

acls_rights.txt has what Kafka answers to the requests of acls_requests.py, for a client with the ACLs of each scenario
below. With `--broker kafka` the same test holds the file against the real broker, and writes it if REWRITE_RIGHTS is
set. Only what an authorizer decides is in it: error codes of missing rights, allowed operations, and names in lists.

The client of Kafka logs in, since its broker itself is anonymous there. With Corelane the client is anonymous, and the
broker is started again with another super user once the ACLs are there.
"""

import os
import time
from itertools import groupby
from pathlib import Path
from types import SimpleNamespace

import pytest
from acls_requests import ID_OF_THERE, PROBES

from harness.broker import free_port
from harness.connection import Connection
from harness.messages import APIS
from harness.session import Session, begin_coordinating
from harness.topics import create_topic
from harness.wire import NO_UUID, Field

pytestmark = pytest.mark.in_turn

FILE = Path(__file__).parent / "acls_rights.txt"
AUTHORIZER = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
TOPIC, GROUP, CLUSTER, TRANSACTION = 2, 3, 4, 5
LITERAL, PREFIXED = 3, 4
ALL, READ, WRITE, CREATE, DELETE, ALTER, DESCRIBE = range(2, 9)
CLUSTER_ACTION, DESCRIBE_CONFIGS, ALTER_CONFIGS, IDEMPOTENT = range(9, 13)
DENY, ALLOW = 2, 3


def acl(kind: int, name: str, operation: int, permission: int = ALLOW, pattern: int = LITERAL) -> dict:
    return {
        "resource_type": kind, "resource_name": name, "resource_pattern_type": pattern, "host": "*",
        "operation": operation, "permission_type": permission,
    }


def cluster(*operations: int) -> list[dict]:
    return [acl(CLUSTER, "kafka-cluster", operation) for operation in operations]


EVERYTHING = [acl(kind, "*", ALL) for kind in (TOPIC, GROUP, TRANSACTION)] + cluster(ALL)
SCENARIOS = {
    "nothing": [],
    "describe": [acl(TOPIC, "there", DESCRIBE), acl(GROUP, "g", DESCRIBE), acl(TRANSACTION, "t", DESCRIBE)],
    "consume": [acl(TOPIC, "the", READ, pattern=PREFIXED), acl(GROUP, "*", READ)],
    "produce": [acl(TOPIC, "there", WRITE), acl(TRANSACTION, "t", WRITE)],
    "look after topics": [acl(TOPIC, "*", operation) for operation in (CREATE, DELETE, ALTER, ALTER_CONFIGS)],
    "see the cluster": cluster(DESCRIBE, DESCRIBE_CONFIGS),
    "run the cluster": cluster(CREATE, ALTER, CLUSTER_ACTION, ALTER_CONFIGS, IDEMPOTENT),
    "all but a few": [
        *EVERYTHING, acl(TOPIC, "th", DESCRIBE, DENY, PREFIXED), acl(GROUP, "g", READ, DENY),
        acl(TRANSACTION, "*", WRITE, DENY),
    ],
}
# Where Corelane answers otherwise: scenario, request, and why.
DIFFERENCES: dict[tuple[str, str], str] = {}

MISSING_RIGHTS = {29, 30, 31, 53, 65}
NOT_ASKED = -(1 << 31)
NAMES = {"name", "group_id", "key", "transactional_id", "resource_name"}
# Lists that say nothing of rights.
OTHERS = {"brokers", "configs", "nodes", "node_endpoints", "members", "record_errors", "results.topics"}


def outcome(fields: list[Field], values: SimpleNamespace) -> str:
    """What of an answer depends on rights."""
    said = []
    for field in fields:
        value = getattr(values, field.name, None)
        if field.name in OTHERS or value is None:
            continue
        if field.name == "error" or field.name.endswith("_error"):
            said += [str(value)] if value in MISSING_RIGHTS else []
        elif field.name.endswith("authorized_operations"):
            said += [f"may {value:b}"] if value != NOT_ASKED else []
        elif field.name in NAMES:
            said.append(value)
        elif field.name == "topic_id" and value != NO_UUID:
            said.append("id")
        elif field.fields and isinstance(value, list):
            inner = sorted({outcome(field.fields, item) for item in value} - {""})
            # Internal topics come when they are needed.
            inner = [item for item in inner if not item.startswith("__")]
            said += [f"{field.name} ({', '.join(inner)})"] if inner else []
        elif field.fields:
            said += [outcome(field.fields, value)]
    return " ".join(text for text in said if text)


def with_id(value: object, topic_id: object) -> object:
    """The request with the real id of the topic."""
    if isinstance(value, dict):
        return {name: with_id(inner, topic_id) for name, inner in value.items()}
    if isinstance(value, list):
        return [with_id(inner, topic_id) for inner in value]
    return topic_id if value == ID_OF_THERE else value


class Secured:
    """A broker with an authorizer, and a client that is no super user."""

    def __init__(self, broker):
        self.broker = broker
        self.client_address = broker.address
        self.principal = "User:ANONYMOUS"
        broker.settings |= {"authorizer.class.name": AUTHORIZER, "super.users": "User:ANONYMOUS"}
        if broker.is_reference:
            self.client_address = f"127.0.0.1:{free_port()}"
            self.principal = "User:bob"
            own = f"PLAINTEXT://{broker.address},CONTROLLER://127.0.0.1:{broker.controller_port}"
            login = "org.apache.kafka.common.security.plain.PlainLoginModule"
            broker.settings |= {
                "listeners": f"{own},CLIENTS://{self.client_address}",
                "advertised.listeners": f"{own},CLIENTS://{self.client_address}",
                "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,CLIENTS:SASL_PLAINTEXT",
                "listener.name.clients.sasl.enabled.mechanisms": "PLAIN",
                "listener.name.clients.plain.sasl.jaas.config": f'{login} required user_bob="b";',
            }
        broker.start()
        self.topic_id = create_topic(broker, "there")
        with Session(broker.address) as session:
            begin_coordinating(session)

    def restart_for(self, super_user: str) -> None:
        if not self.broker.is_reference:
            self.broker.stop()
            self.broker.settings["super.users"] = super_user
            self.broker.start()

    def give(self, acls: list[dict]) -> None:
        """Gives the client these rights in place of those that it has."""
        self.restart_for("User:ANONYMOUS")
        everything = {"resource_type_filter": 1, "pattern_type_filter": 1, "operation": 1, "permission_type": 1}
        with Session(self.broker.address) as session:
            deleted = session.call("DeleteAcls", 3, filters=[everything])
            assert deleted.filter_results[0].error == 0, deleted
            wanted = [{**entry, "principal": self.principal} for entry in acls]
            created = session.call("CreateAcls", 3, creations=wanted)
            assert [result.error for result in created.results] == [0] * len(acls), created
            deadline = time.monotonic() + 20

            def count() -> int:
                return sum(len(resource.acls) for resource in session.call("DescribeAcls", 3, **everything).resources)
            while count() != len(acls):
                assert time.monotonic() < deadline and self.broker.is_reference, "the ACLs do not act"
                time.sleep(0.05)
        self.restart_for("User:somebody-else")

    def connect(self) -> Session:
        session = Session(self.client_address)
        if self.broker.is_reference:
            assert session.call("SaslHandshake", 1, mechanism="PLAIN").error == 0
            assert session.call("SaslAuthenticate", 2, auth_bytes=b"\0bob\0b").error == 0
        return session

    def outcomes(self) -> dict[str, str]:
        """What each request comes to, by its name and versions."""
        found = {}
        for probe, fields in PROBES.items():
            api = APIS[probe.split(" ")[0]]
            request = with_id(fields, self.topic_id)
            told = {}
            with self.connect() as session:
                for version in (version for version in api.versions if fits(probe, version)):
                    told[version] = outcome(api.response, session.call(api.name, version, **request))
                    if (probe, version) == ("Metadata", 0) and self.broker.is_reference:
                        # This version creates the missing topic. Kafka does that in the background.
                        time.sleep(2)
            for said, group in groupby(told, key=lambda version: told[version]):
                versions = list(group)
                found[f"{probe} {versions[0]}-{versions[-1]}"] = said
        return found


def fits(probe: str, version: int) -> bool:
    """Whether a version can ask this."""
    if probe == "Metadata of all":
        return version > 0
    if probe.startswith("OffsetFetch of all"):
        return version > 1
    return probe != "Metadata by id" or version > 11


@pytest.fixture(scope="module")
def secured(module_brokers, broker_kind):
    kinds = module_brokers.secured = getattr(module_brokers, "secured", {})
    if broker_kind not in kinds:
        kinds[broker_kind] = Secured(module_brokers.create(broker_kind))
    return kinds[broker_kind]


def read() -> dict[str, dict[str, str]]:
    """Outcomes by scenario."""
    scenarios: dict[str, dict[str, str]] = {}
    lines = FILE.read_text().splitlines() if FILE.exists() else []
    for line in lines:
        if line.startswith("# "):
            of_scenario = scenarios.setdefault(line[2:], {})
        elif line:
            probe, _, said = line.partition(": ")
            of_scenario[probe.rstrip(":")] = said
    return scenarios


def write(scenario: str, outcomes: dict[str, str]) -> None:
    scenarios = read() | {scenario: outcomes}
    text = [
        "\n".join([f"# {name}", *(f"{probe}: {said}".rstrip() for probe, said in scenarios[name].items())])
        for name in SCENARIOS if name in scenarios
    ]
    FILE.write_text("\n\n".join(text) + "\n")


@pytest.mark.parametrize("scenario", SCENARIOS)
def test_a_client_may_do_what_it_may_do_with_kafka(scenario, secured):
    secured.give(SCENARIOS[scenario])
    outcomes = secured.outcomes()
    if secured.broker.is_reference and os.environ.get("REWRITE_RIGHTS"):
        write(scenario, outcomes)
    expected = read()[scenario]
    wrong = []
    for probe in dict.fromkeys([*expected, *outcomes]):
        is_known = (scenario, probe) in DIFFERENCES and not secured.broker.is_reference
        if (expected.get(probe) == outcomes.get(probe)) == is_known:
            wrong.append(f"{probe}\n  Kafka    {expected.get(probe)}\n  answered {outcomes.get(probe)}")
    assert not wrong, "\n".join(wrong)


def test_every_api_that_asks_for_rights_has_its_request(secured):
    with Connection(secured.broker.address) as connection:
        listed = {api.key for api in connection.call("ApiVersions", 0).apis}
    asked = {probe.split(" ")[0] for probe in PROBES}
    if not secured.broker.is_reference:
        ask_nothing = {"ApiVersions", "SaslHandshake", "SaslAuthenticate"}
        # Tokens are refused before anybody asks for rights, and those of SCRAM users are in their own tests.
        elsewhere = {
            "RenewDelegationToken", "ExpireDelegationToken", "DescribeDelegationToken", "DescribeUserScramCredentials",
            "AlterUserScramCredentials",
            # test_share_fetch_rights.py
            "ShareFetch", "ShareAcknowledge",
        }
        assert {api.name for api in APIS.values() if api.key in listed} - asked <= ask_nothing | elsewhere
