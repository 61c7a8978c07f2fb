"""Do Java's client, kcat and our commands log in by Kerberos, and do ACLs apply to the names that the rules give?"""

import subprocess

import pytest
from kerberized import JAAS, prepare
from logins import SCRAM_MODULE

from harness.broker import Corelane, free_port
from harness.connection import Connection
from harness.kerberos import AWAY, BROKER, HOME, HOST, MODULE, SECONDS_MAX
from harness.toolbox import in_own_vm
from harness.topics import create_topic
from harness.waiting import until

pytestmark = pytest.mark.default_cases(broker_kind=["corelane-2"])

ALICE = f"alice@{HOME}"
SETTINGS = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS;User:admin",
    "sasl.kerberos.principal.to.local.rules": f"RULE:[1:$1@$0](.*@{AWAY})s/@.*/-guest/L,DEFAULT",
    "connections.max.reauth.ms": 3_000,
}
TOPIC = 2
ALL = 2


@pytest.fixture(scope="module")
def node(module_brokers, broker_kind, kdc):
    if broker_kind not in module_brokers.shared:
        module_brokers.shared[broker_kind] = prepare(module_brokers.create(broker_kind, **SETTINGS), kdc).start()
    return module_brokers.shared[broker_kind]


def topic_of(node, topic, user):
    """Creates a topic that only this user may use."""
    create_topic(node.broker, topic)
    acl = {
        "resource_type": TOPIC, "resource_name": topic, "resource_pattern_type": 3, "principal": f"User:{user}",
        "host": "*", "operation": ALL, "permission_type": 3,
    }
    with Connection(node.broker.address) as connection:
        assert connection.call("CreateAcls", 3, creations=[acl]).results[0].error == 0


def test_java_and_kcat_exchange_records(node, kdc, topic, tmp_path, monkeypatch):
    topic_of(node, topic, "alice")
    cache = kdc.kinit(ALICE)
    until("alice may write", lambda: node.kcat(cache, "-P", "-t", topic, typed="from kcat\n").returncode == 0)
    monkeypatch.setenv("JDK_JAVA_OPTIONS", kdc.environment["JDK_JAVA_OPTIONS"])
    properties = node.properties(tmp_path / "client", kdc.login(ALICE))
    target = ("--bootstrap-server", node.address, "--command-config", properties, "--topic", topic)
    status, out, err = in_own_vm("kafka-console-producer", *target, "--sync", typed="from Java\n")
    assert status == 0, out + err
    assert node.kcat(cache, "-C", "-t", topic, "-e").stdout == "from kcat\nfrom Java\n"


@pytest.mark.parametrize(
    ("principal", "user", "namesake"),
    [(f"app/{HOST}@{HOME}", "app", f"app@{AWAY}"), (f"Bob@{AWAY}", "bob-guest", f"bob@{HOME}")],
    ids=["default", "rule"],
)
def test_acls_apply_to_the_mapped_name(node, kdc, topic, principal, user, namesake):
    topic_of(node, topic, user)
    cache = kdc.kinit(principal)
    until(f"{user} may write", lambda: node.kcat(cache, "-P", "-t", topic, typed="x\n").returncode == 0)
    denied = node.kcat(kdc.kinit(namesake), "-C", "-t", topic, "-e")
    assert denied.returncode != 0 and "Topic authorization failed" in denied.stderr, denied


@pytest.mark.parametrize("way", ["keytab", "named cache", "kinit", "JAAS file", "librdkafka"])
def test_our_commands_log_in(node, kdc, topic, tmp_path, way):
    admin = f"admin@{HOME}"
    cache = kdc.kinit(admin)
    jaas = tmp_path / "jaas.conf"
    jaas.write_text(f"KafkaClient {{\n{kdc.login(admin)}\n}};\n")
    settings, variables = {
        "keytab": (f"sasl.jaas.config={kdc.login(admin)}", {}),
        "named cache": (f'sasl.jaas.config={MODULE} required useTicketCache=true ticketCache="{cache}";', {}),
        "kinit": ("sasl.mechanism=GSSAPI", {"KRB5CCNAME": cache}),
        "JAAS file": ("sasl.kerberos.service.name=kafka", {"KAFKA_OPTS": f"-Djava.security.auth.login.config={jaas}"}),
        "librdkafka": (f"sasl.kerberos.keytab={kdc.keytab(admin)}\nsasl.kerberos.principal={admin}", {}),
    }[way]
    properties = tmp_path / "client"
    properties.write_text(f"security.protocol=SASL_PLAINTEXT\n{settings}\n")
    create_topic(node.broker, topic)
    produced = node.corelane(properties, "produce", "--topic", topic, typed="hello\n", **variables)
    assert produced.returncode == 0 and "no effect" not in produced.stderr, produced
    reading = ("consume", "--topic", topic, "--partition", "0", "--from-beginning", "--max-messages", "1")
    assert node.corelane(properties, *reading, **variables).stdout == "hello\n"


def test_a_command_says_why_it_has_no_ticket(node, kdc, tmp_path):
    stale = kdc.login(f"stale@{HOME}")
    kdc.renew_key(f"stale@{HOME}", tmp_path / "elsewhere")
    for login, cause in [
        (f"{MODULE} required useTicketCache=true;", "run kinit"),
        (kdc.login(ALICE).replace(f'"{ALICE}"', '"carol"'), "gives no key of carol"),
        (kdc.login(ALICE).replace(";", " serviceName=other;"), "its serviceName is other"),
        (f"{kdc.login(ALICE)}\nsasl.kerberos.service.name=none", "must advertise the host name of its principal"),
        (stale, "the KDC has another key than"),
    ]:
        done = node.corelane(node.properties(tmp_path / "client", login), "topics", "list")
        assert done.returncode == 1 and cause in done.stderr, done


def test_a_silent_kdc_keeps_out_only_clients_without_a_ticket(node, kdc, tmp_path):
    cache = kdc.kinit(ALICE)
    properties = node.properties(tmp_path / "client", kdc.login(ALICE))
    with kdc.stopped():
        assert node.kcat(cache, "-L", "-m", "30").returncode == 0
        refused = node.corelane(properties, "topics", "list")
    assert refused.returncode == 1 and "KDC" in refused.stderr, refused


def test_a_ticket_is_renewed_without_a_login(brokers, kdc, tmp_path):
    node = prepare(brokers.create("corelane-1"), kdc).start()
    create_topic(node.broker, "quiet")
    user = f"brief@{HOME}"
    properties = node.properties(tmp_path / "client", kdc.login(user))
    kdc.administer(HOME, "modprinc", "-maxlife", "6 seconds", user)
    line = [Corelane.binary, "consume", "--topic", "quiet", "--partition", "0", "-b", node.address]
    with subprocess.Popen([*kdc.before(), *line, "--command-config", properties]) as consumer:
        try:
            until("the KDC gives a third ticket", lambda: kdc.log().count(f"{user} for {BROKER}") >= 3)
        finally:
            consumer.kill()


def test_a_jaas_file_counts_only_where_a_broker_needs_it(kdc, tmp_path):
    """The broker does not listen on the listener of the controllers."""
    settings = tmp_path / "settings"
    jaas = tmp_path / "jaas.conf"

    def check(section, *lines):
        jaas.write_text(f"{section} {{\n{kdc.login(BROKER)}\n}};\n")
        settings.write_text("\n".join([
            "process.roles=broker", "node.id=1", f"listeners=PLAINTEXT://127.0.0.1:{free_port()}",
            f"controller.quorum.bootstrap.servers=127.0.0.1:{free_port()}", "controller.listener.names=CONTROLLER",
            "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
            f"log.dirs={tmp_path}/data", *lines,
        ]))
        before = kdc.before(KAFKA_OPTS=f"-Djava.security.auth.login.config={jaas}")
        line = [*before, Corelane.binary, "check", "--config", settings]
        done = subprocess.run(line, capture_output=True, text=True, timeout=SECONDS_MAX, check=False)
        return done.stdout + done.stderr

    login = f'{SCRAM_MODULE} required username="a" password="b";'
    scram = f"listener.name.controller.scram-sha-512.sasl.jaas.config={login}"
    assert "has no section" in check("KafkaClient")
    # Only valid settings get as far as the checks of the machine.
    assert "open files" in check("KafkaClient", "sasl.mechanism.controller.protocol=SCRAM-SHA-512", scram)
    assert "open files" in check("controller.KafkaServer", "sasl.enabled.mechanisms=SCRAM-SHA-512")


def test_a_broker_reads_a_jaas_file_and_names_a_java_option_without_effect(brokers, kdc, tmp_path):
    jaas = tmp_path / "jaas.conf"
    jaas.write_text(f"KafkaServer {{\n{kdc.login(BROKER)}\n}};\n")
    options = f"-Djava.security.auth.login.config={jaas} -Djava.security.krb5.conf=/other/krb5.conf"
    node = prepare(brokers.create("corelane-1"), kdc, KAFKA_OPTS=options)
    del node.broker.settings[JAAS]
    assert node.start().kcat(kdc.kinit(ALICE), "-L", "-m", "30").returncode == 0
    assert "set KRB5_CONFIG=/other/krb5.conf" in node.log()
