"""Do Kafka's keytabs, rules and Java options give each user the same name here, or else stop the start?"""

import subprocess

import pytest
from kerberized import JAAS, prepare

from harness.broker import Corelane
from harness.connection import Connection
from harness.gssapi import INTEGRITY
from harness.kerberos import AWAY, HOME, HOST, SECONDS_MAX, keytab_login
from harness.waiting import until

pytestmark = pytest.mark.default_cases(broker_kind=["corelane-2"])

ALICE = f"alice@{HOME}"
RULES = "sasl.kerberos.principal.to.local.rules"
AUTHENTICATION_FAILED = 58


def user_of(node, context):
    with Connection(node.address) as connection:
        connection.call("SaslHandshake", 1, mechanism="GSSAPI")
        assert connection.call("SaslAuthenticate", 2, auth_bytes=context.step()).error == 0
        assert connection.call("SaslAuthenticate", 2, auth_bytes=context.wrap(b"\x01\0\0\0")).error == 0
        # Tokens are off, and the refusal names the user.
        asked = {"owner_principal_type": None, "owner_principal_name": None, "renewers": []}
        return connection.call("CreateDelegationToken", 3, **asked).principal_name


def test_a_letter_beyond_ascii_is_no_word_character(brokers, broker_kind, kdc, context_of):
    rules = f"RULE:[1:$1@$0](\\w+@{HOME})s/@.*//L,DEFAULT"
    # Kafka gets its settings in a file.
    written = rules.replace("\\", "\\\\") if broker_kind == "kafka" else rules
    node = prepare(brokers.create(broker_kind, **{RULES: written}), kdc).start()
    for name, user in [("Kafka", "kafka"), ("\N{KELVIN SIGN}afka", "\N{KELVIN SIGN}afka")]:
        assert user_of(node, context_of(kdc.kinit(f"{name}@{HOME}"), flags=INTEGRITY)) == user


def test_rules_may_have_javas_classes_and_named_groups(brokers, kdc, context_of):
    rules = [
        r"RULE:[1:$1](\p{Alnum}+)s/$/-plain/",
        rf"RULE:[1:$1@$0]([\w-.]+@{HOME})s/(?<user>.*)@.*/${{user}}-dotted/",
    ]
    node = prepare(brokers.create("corelane-1", **{RULES: ",".join(rules)}), kdc).start()
    for name, user in [("alice", "alice-plain"), ("a.b-c", "a.b-c-dotted")]:
        assert user_of(node, context_of(kdc.kinit(f"{name}@{HOME}"), flags=INTEGRITY)) == user


@pytest.mark.parametrize(
    ("name", "rule", "cause"),
    [
        (f"listener.name.external.gssapi.{RULES}", "RULE:[1:$1]/L,DEFAULT", "Kafka ignores these rules"),
        (RULES, "RULE:[1:$1]([[:alpha:]]+)/L", "Java reads it as single characters"),
    ],
    ids=["mechanism", "class"],
)
def test_a_start_refuses_a_rule_that_would_change_its_meaning(brokers, kdc, name, rule, cause):
    node = prepare(brokers.create("corelane-1", **{name: rule}), kdc)
    with pytest.raises(AssertionError, match="ended with status"):
        node.start()
    assert f"{name}: " in node.log() and cause in node.log(), node.log()


def test_a_listener_has_rules_of_its_own(brokers, broker_kind, kdc, context_of):
    """The line with the mechanism is harmless if it says the same."""
    rules = {f"listener.name.external.{prefix}{RULES}": "RULE:[1:$1]/U" for prefix in ("", "gssapi.")}
    node = prepare(brokers.create(broker_kind, **rules), kdc).start()
    assert user_of(node, context_of(kdc.kinit(ALICE), flags=INTEGRITY)) == "ALICE"


SUPER_USER = "super.users=User:j{}rgen"
PLAIN = "listener.name.other.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required"


@pytest.mark.parametrize(
    ("line", "encoding", "is_refused"),
    [
        ("ssl.principal.mapping.rules=RULE:CN=Jürgen/admin/", "utf-8", True),
        (SUPER_USER.format("ü"), "utf-8", True),
        (SUPER_USER.format("ü"), "utf-8-sig", True),
        (SUPER_USER.format("ü"), "latin-1", False),
        (SUPER_USER.format("ü"), "utf-16", False),
        (SUPER_USER.format(r"\u00fc"), "utf-8", False),
        (SUPER_USER.format("ü") + "\n" + SUPER_USER.format("ue"), "utf-8", False),
        (f'{PLAIN} user_jürgen="secret";', "utf-8", True),
        (f'{PLAIN} username="jürgen" password="secret";', "utf-8", True),
        (f'{PLAIN} user_alice="süß";', "utf-8", False),
    ],
    ids=["rule", "super-user", "marked", "latin-1", "utf-16", "escaped", "replaced", "user", "login", "password"],
)
def test_a_name_must_be_in_the_encoding_that_kafka_reads(tmp_path, line, encoding, is_refused):
    settings = tmp_path / "settings"
    settings.write_text(f"# ä\nlog.dirs={tmp_path}/data\n{line}\n", encoding=encoding)
    command = [Corelane.binary, "check", "--config", settings]
    done = subprocess.run(command, capture_output=True, text=True, timeout=SECONDS_MAX, check=False)
    said = done.stdout + done.stderr
    # Only valid settings get as far as the checks of the machine.
    assert (r"such as \u00fc for ü" if is_refused else "open files") in said and "secret" not in said, done


def test_each_key_of_the_principal_counts_whatever_its_version(brokers, broker_kind, kdc, context_of, tmp_path):
    service, other = (f"{name}-{broker_kind}/{HOST}@{HOME}" for name in ("guessed", "other"))
    kdc.administer(HOME, "addprinc", "-pw", "present", "-kvno", 3, service)
    kdc.administer(HOME, "addprinc", "-pw", "foreign", "-kvno", 3, other)
    keytab = tmp_path / "keytab"
    kdc.write_keytab(keytab, [(service, "former", 1), (service, "present", 2), (other, "foreign", 3)])
    login = {JAAS: keytab_login(service, keytab), "sasl.kerberos.service.name": service.split("/")[0]}
    node = prepare(brokers.create(broker_kind, **login), kdc).start()

    def error_of(principal):
        return node.present(context_of(kdc.kinit(ALICE, service=principal), principal).step()).error

    assert error_of(service) == 0
    assert error_of(other) == AUTHENTICATION_FAILED
    if not node.broker.is_reference:
        until("the log names the ticket's service", lambda: f"{other} not found in keytab" in node.log())
        for version in (0, 1, 9):
            kdc.write_keytab(keytab, [(service, "present", version), (service, "former", 3)])
            assert error_of(service) == 0, version


def test_nodes_and_commands_read_the_krb5_conf_of_javas_option(brokers, kdc, tmp_path):
    options = f"KAFKA_OPTS=-Djava.security.krb5.conf={kdc.config}"
    without_variable = ["env", "-u", "KRB5_CONFIG", "-u", "JDK_JAVA_OPTIONS", options]
    node = prepare(brokers.create("corelane-1"), kdc)
    node.broker.before += without_variable
    assert node.start().kcat(kdc.kinit(ALICE), "-L", "-m", "30").returncode == 0, node.log()
    properties = node.properties(tmp_path / "client", kdc.login(ALICE))
    command = [str(Corelane.binary), "topics", "list", "-b", node.address, "--command-config", str(properties)]
    listed = node.run([*without_variable, *command])
    assert listed.returncode == 0 and "no effect" not in listed.stderr, listed


def test_a_start_refuses_javas_option_for_another_default_realm(brokers, kdc):
    node = prepare(brokers.create("corelane-1"), kdc, KAFKA_OPTS=f"-Djava.security.krb5.realm={AWAY}")
    with pytest.raises(AssertionError, match=f"set default_realm = {AWAY} there"):
        node.start()
    node.broker.before = kdc.before(KAFKA_OPTS=f"-Djava.security.krb5.realm={HOME}")
    node.start()
