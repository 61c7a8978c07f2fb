"""Does everything that clients store have a total, and does data above one still open, work and shrink?"""

import itertools

import pytest
from logins import SecureBroker, secure
from test_tokens import SECRET, create, log_in

from harness.broker import free_port
from harness.connection import Connection
from harness.errors import GROUP_MAX_SIZE_REACHED, INVALID_CONFIG, POLICY_VIOLATION
from harness.messages.api import APIS, Api, define
from harness.session import Session, begin_coordinating, until_ready
from harness.topics import create_topic
from harness.transactor import END_KEEPING, Transactor

ASKS_KAFKA = False
pytestmark = pytest.mark.in_turn

PERCENT = "corelane.metadata.limit.percent"
TOPIC, BROKER, CLIENT_METRICS, GROUP = 2, 4, 16, 32
LONG = "x" * 30_000
COSTLY_PATTERNS = ",".join([r"client_id=\pL{20}"] * 300)

# Only a node with an admin plane lists it.
TELEMETRY: dict[str, Api] = {}
define("GetTelemetrySubscriptions", 71, 0, 0, 0, """
client_instance_id uuid
""", """
throttle_time_ms i32
error i16
client_instance_id uuid
subscription_id i32
accepted_compression_types [i8]
push_interval_ms i32
telemetry_max_bytes i32
delta_temporality bool
requested_metrics [string]
""", TELEMETRY)


@pytest.fixture
def node(brokers, broker_kind, tmp_path) -> SecureBroker:
    settings = {
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS",
        "corelane.admin.address": f"127.0.0.1:{free_port()}",
    }
    return secure(brokers, broker_kind, tmp_path, **SECRET, **settings)


def restart(broker, program) -> None:
    broker.stop()
    broker.binary = program
    broker.start()


def configure(admin, kind, resource, name, value, **fields):
    configs = [{"name": name, "operation": int(value is None), "value": value}]
    resources = [{"type": kind, "name": resource, "configs": configs}]
    return admin.call("IncrementalAlterConfigs", 1, resources=resources, **fields).results[0]


def topic_setting(admin, number, keep):
    if not keep:
        return configure(admin, TOPIC, f"t{number}", "leader.replication.throttled.replicas", None)
    value = ",".join(f"{1_000_000 + index}:1" for index in range(3_000))
    configs = [{"name": f"{role}.replication.throttled.replicas", "value": value} for role in ("leader", "follower")]
    topic = {"name": f"t{number}", "num_partitions": 1, "replication_factor": 1, "configs": configs}
    return admin.call("CreateTopics", 4, topics=[topic]).topics[0]


def broker_setting(admin, number, keep):
    return configure(admin, BROKER, "", f"plugin.{number}", LONG if keep else None)


def group_setting(admin, number, keep):
    return configure(admin, GROUP, f"{number}{LONG}", "consumer.session.timeout.ms", "50000" if keep else None)


def subscription(admin, number, keep):
    return configure(admin, CLIENT_METRICS, f"s{number}", "match", "client_id=a" if keep else None)


def acl(admin, number, keep):
    name, right = f"{number}{LONG}", {"operation": 3, "permission_type": 3}
    if keep:
        creation = {"resource_type": 3, "resource_name": name, "principal": f"User:{LONG}", "host": "*", **right}
        return admin.call("CreateAcls", 3, creations=[creation]).results[0]
    filters = [{"resource_type_filter": 3, "resource_name_filter": name, **right}]
    return admin.call("DeleteAcls", 3, filters=filters).filter_results[0].matching_acls[0]


def quota(admin, number, keep):
    ops = [{"key": "producer_byte_rate", "value": 1e6, "remove": not keep}]
    entry = {"entity": [{"type": "user", "name": f"{number}{LONG}"}], "ops": ops}
    return admin.call("AlterClientQuotas", 1, entries=[entry]).entries[0]


def credential(admin, number, keep):
    user = {"name": f"{number}{LONG}", "mechanism": 1}
    secret = {"iterations": 4096, "salt": b"salt", "salted_password": bytes(32)}
    change = {"upsertions": [user | secret]} if keep else {"deletions": [user]}
    return admin.call("AlterUserScramCredentials", 0, **change).results[0]


# Each count is a few entries above one percent of the total.
KINDS = [
    ("settings of topics", topic_setting, 47),
    ("settings of groups", group_setting, 14),
    ("subscriptions to client metrics", subscription, 7),
    ("ACLs", acl, 47),
    ("quotas", quota, 25),
    ("SCRAM credentials", credential, 25),
    ("settings of brokers", broker_setting, 8),
]


def stored(admin) -> list:
    names = [(TOPIC, f"t{number}") for number in range(47)] + [(BROKER, "")]
    names += [(GROUP, f"{number}{LONG}") for number in range(14)] + [(CLIENT_METRICS, f"s{n}") for n in range(7)]
    resources = [{"resource_type": kind, "resource_name": name} for kind, name in names]
    settings = admin.call("DescribeConfigs", 4, resources=resources).results
    acls = admin.call("DescribeAcls", 3, resource_type_filter=1, operation=1, permission_type=1).resources
    return [
        [{it.name: it.value for it in result.configs if it.source in (1, 3, 7, 8)} for result in settings],
        sorted(acls, key=lambda it: it.name),
        admin.call("DescribeClientQuotas", 1).entries,
        admin.call("DescribeUserScramCredentials", 0).results,
    ]


@pytest.mark.parametrize("writer", ["this", pytest.param("released", marks=pytest.mark.full_only)])
def test_metadata_above_its_total_opens_whole_and_can_only_shrink(node, request, writer):
    broker, this = node.broker, node.broker.binary
    if writer == "released":
        restart(broker, request.getfixturevalue("format_3_program"))
    with Connection(broker.address) as admin:
        for name, change, count in KINDS:
            assert {change(admin, number, True).error for number in range(count)} == {0}, name
        before = stored(admin)
        assert all(before) and all(before[0])
    broker.settings[PERCENT] = 1
    restart(broker, this)
    with Connection(broker.address) as admin:
        for name, change, count in KINDS:
            refused = change(admin, count, True)
            assert refused.error == POLICY_VIOLATION, name
            assert name in refused.error_message and PERCENT in refused.error_message
        assert configure(admin, BROKER, "", "plugin", "x", validate_only=True).error == POLICY_VIOLATION
        assert stored(admin) == before
        assert credential(admin, 0, True).error == 0, "a password can be changed"
        for name, change, _ in KINDS:
            assert {change(admin, number, False).error for number in range(7)} == {0}, name
        assert configure(admin, BROKER, "", PERCENT, "2").error == 0
        for name, change, count in KINDS:
            assert {change(admin, count + number, True).error for number in range(7)} == {0}, name


def test_one_owner_cannot_use_up_the_tokens(node):
    with Connection(node.broker.address) as admin:
        assert configure(admin, BROKER, "", PERCENT, "1").error == 0
    with log_in(node) as alice, log_in(node, "bob", 'bob "2", secret') as bob:
        assert create(alice, (LONG,) * 3).error == POLICY_VIOLATION
        tokens = [create(alice, (LONG,)) for _ in range(3)]
        assert [token.error for token in tokens] == [0, 0, POLICY_VIOLATION]
        assert create(bob, (LONG,)).error == 0
        assert alice.call("ExpireDelegationToken", 2, hmac=tokens[0].hmac, expiry_time_period_ms=-1).error == 0
        assert create(alice, (LONG,)).error == 0
    node.broker.stop()
    assert all(text in node.broker.output_tail() for text in ("fewer renewers", "tokens of this owner"))


def test_costly_patterns_of_subscriptions_are_refused(node):
    with Connection(node.broker.address) as admin:
        refused = configure(admin, CLIENT_METRICS, "s", "match", r"client_id=\pL{20}")
        assert refused.error == INVALID_CONFIG and "too large" in refused.error_message
        refused = configure(admin, CLIENT_METRICS, "s", "match", ",".join(["client_id=a"] * 300), validate_only=True)
        assert refused.error == POLICY_VIOLATION


@pytest.mark.full_only
def test_large_tokens_and_patterns_of_an_older_release_still_work(node, format_3_program):
    broker, this = node.broker, node.broker.binary
    restart(broker, format_3_program)
    with log_in(node) as alice, Connection(broker.address) as admin:
        tokens = [create(alice, (LONG,) * 250) for _ in range(10)]
        for name, patterns in [("a", COSTLY_PATTERNS), ("b", COSTLY_PATTERNS), ("c", r"client_id=.*|\pL{20}")]:
            assert configure(admin, CLIENT_METRICS, name, "metrics", name).error == 0
            assert configure(admin, CLIENT_METRICS, name, "match", patterns).error == 0
    restart(broker, this)
    with log_in(node) as alice, log_in(node, "bob", 'bob "2", secret') as bob, Connection(broker.address) as admin:
        admin.apis = APIS | TELEMETRY
        assert admin.call("GetTelemetrySubscriptions", 0).requested_metrics == ["c"]
        assert subscription(admin, 0, True).error == create(bob).error == POLICY_VIOLATION
        assert configure(admin, CLIENT_METRICS, "a", "metrics", None).error == 0
        assert configure(admin, CLIENT_METRICS, "a", "match", None).error == 0
        for token in tokens:
            assert alice.call("RenewDelegationToken", 2, hmac=token.hmac, renew_period_ms=-1).error == 0
            assert alice.call("ExpireDelegationToken", 2, hmac=token.hmac, expiry_time_period_ms=-1).error == 0
        assert subscription(admin, 0, True).error == create(bob).error == 0


@pytest.mark.full_only
def test_a_coordinator_loads_all_subscriptions_that_it_has_accepted(brokers, broker_kind):
    settings = {f"group.consumer.{name}.timeout.ms": 3_600_000 for name in ("session", "max.session")}
    broker = brokers.create(broker_kind, **settings, **{"offsets.topic.num.partitions": 1}).start()
    create_topic(broker, "there")
    names = ["".join(name) for name in itertools.product("abcdefghijklmnopqrstuvwxyz0123456", repeat=3)]

    def beat(session, number, epoch, topics):
        fields = {"member_epoch": epoch, "subscribed_topic_names": topics, "topic_partitions": []}
        fields |= {"group_id": f"g{number}", "member_id": "m", "rebalance_timeout_ms": 1_000}
        return until_ready(lambda: session.call("ConsumerGroupHeartbeat", 1, **fields))

    with Session(broker.address) as session:
        begin_coordinating(session)
        epochs = [beat(session, number, 0, []).member_epoch for number in range(160)]
        codes = {beat(session, number, epoch, names).error for number, epoch in enumerate(epochs)}
    restart(broker, broker.binary)
    with Session(broker.address) as session:
        assert beat(session, 0, -1, None).error == 0
    assert codes == {0, GROUP_MAX_SIZE_REACHED}


@pytest.mark.full_only
def test_a_coordinator_loads_all_transactions_that_it_has_accepted(brokers, broker_kind):
    broker, topic = brokers.create(broker_kind, **{"transaction.state.log.num.partitions": 1}).start(), "t" * 240
    create_topic(broker, topic, 500)
    topics = [{"name": topic, "partitions": list(range(500))}]
    with Connection(broker.address) as connection:
        until_ready(lambda: connection.call("FindCoordinator", 3, key="id", key_type=1))
        producers = [Transactor(broker.address, f"id{number}") for number in range(1_700)]
        answers = (connection.call("AddPartitionsToTxn", 3, topics=topics, **it.named) for it in producers)
        codes = {answer.topics[0].partitions[0].error for answer in answers}
    restart(broker, broker.binary)
    producers[0].end(END_KEEPING, committed=False)
    assert codes == {0, POLICY_VIOLATION}
