"""`corelane certificates`, `users` and `acls`, from nothing to a broker that knows its clients."""

import difflib
import os
import pty
import re
import subprocess
from pathlib import Path

import pytest
from logins import MECHANISMS, listeners, login_module
from test_acls import AUTHORIZER
from test_acls_changes import play

from harness.broker import Corelane, free_port
from harness.toolbox import Toolbox

pytestmark = pytest.mark.in_turn

ANONYMOUS_MAY = {"authorizer.class.name": AUTHORIZER, "super.users": "User:ANONYMOUS"}


def corelane(*arguments: object, typed: str = "", status: int = 0) -> str:
    """Runs a command. Gives its output, or its errors if it is to fail."""
    command = [Corelane.binary, *map(str, arguments)]
    done = subprocess.run(command, input=typed, capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == status, (arguments, done.stdout, done.stderr)
    return done.stderr if status else done.stdout


def run(*command: object) -> str:
    done = subprocess.run([*map(str, command)], capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 0, f"{command}: {done.stdout}{done.stderr}"
    return done.stdout


@pytest.fixture(scope="module")
def certificates(tmp_path_factory) -> Path:
    directory = tmp_path_factory.mktemp("made") / "tls"
    corelane("certificates", "--host", "localhost", "--host", "broker1.example.org", "--client", "alice", directory)
    return directory


def test_openssl_and_java_accept_the_certificates(certificates):
    own = certificates / "broker.pem"
    assert run("openssl", "verify", "-x509_strict", "-purpose", "sslserver", "-verify_hostname", "broker1.example.org",
               "-CAfile", certificates / "ca.pem", own).strip() == f"{own}: OK"
    run("openssl", "verify", "-x509_strict", "-purpose", "sslclient", "-CAfile", certificates / "ca.pem",
        certificates / "alice.pem")
    run("openssl", "x509", "-in", own, "-noout", "-checkend", 300 * 86_400)
    text = run("openssl", "x509", "-in", own, "-noout", "-ext", "subjectAltName")
    assert all(name in text for name in ("DNS:localhost", "DNS:broker1.example.org", "IP Address:127.0.0.1")), text

    settings = dict(line.split("=", 1) for line in (certificates / "alice.properties").read_text().splitlines())
    password = settings["ssl.keystore.password"]
    listed = run("keytool", "-list", "-v", "-keystore", certificates / "alice.p12", "-storepass", password)
    assert "PrivateKeyEntry" in listed and "Certificate chain length: 2" in listed, listed
    listed = run("keytool", "-list", "-keystore", certificates / "ca.p12", "-storepass", "changeit")
    assert "trustedCertEntry" in listed, listed
    run("openssl", "pkcs12", "-in", certificates / "alice.p12", "-passin", f"pass:{password}", "-nodes")
    secret = {path.name for path in certificates.iterdir() if path.stat().st_mode & 0o777 == 0o600}
    assert secret == {"ca.key", "broker.pem", "alice.pem", "alice.p12", "alice.properties"}


def test_clients_reach_a_broker_by_the_files_of_the_command(certificates, brokers, broker_kind, toolbox):
    if broker_kind == "kafka":
        pytest.skip("it is started with the settings of a file")
    broker, port = brokers.create(broker_kind), free_port()
    # The ready file is for the usual port, and this test also needs a plain listener to see that the broker is there.
    text = f"PLAINTEXT://127.0.0.1:{broker.port},SSL://localhost:{port}"
    broker.settings |= {"listeners": text, "advertised.listeners": text, "authorizer.class.name": AUTHORIZER,
                        "super.users": "User:alice"}
    usual = broker.command
    broker.command = lambda: [*usual(), "--config", str(certificates / "broker.properties")]
    broker.start()

    to = ["--bootstrap-server", f"localhost:{port}", "--command-config"]
    status, out, err = toolbox.run("kafka-topics", *to, certificates / "alice.properties", "--create", "--topic", "tls")
    assert (status, out.strip()) == (0, "Created topic tls."), err
    of_alice = ("--command-config", certificates / "alice.properties")
    assert corelane("topics", "list", "-b", f"localhost:{port}", *of_alice) == "tls\n"
    # Others get in, and may do nothing.
    status, out, err = toolbox.run("kafka-topics", *to, certificates / "client.properties", "--list")
    assert (status, out.strip()) == (0, ""), err
    for client, topics in (("alice", 1), ("client", 0)):
        listed = run("kcat", "-b", f"localhost:{port}", "-F", certificates / f"{client}.conf", "-L")
        assert f" {topics} topics:" in listed, listed


def test_certificates_are_added_and_never_replaced(certificates, tmp_path):
    assert "broker.pem" in corelane("certificates", "--host", "b", certificates, status=1)
    assert "alice.pem" in corelane("certificates", "--client", "alice", certificates, status=1)
    assert "--client NAME" in corelane("certificates", certificates, status=1)
    corelane("certificates", "--client", "bob", certificates)
    run("openssl", "verify", "-CAfile", certificates / "ca.pem", certificates / "bob.pem")
    for file in certificates.glob("bob.*"):
        file.unlink()


@pytest.fixture
def users(module_brokers, broker_kind):
    """A broker with a listener for logins, and its address."""
    if broker_kind == "kafka":
        pytest.skip("Kafka 4 refuses the SCRAM of librdkafka before 2.6.1, which Debian's kcat has")
    if broker_kind not in module_brokers.shared:
        broker, port = module_brokers.create(broker_kind), free_port()
        broker.settings |= listeners(broker, port) | ANONYMOUS_MAY | {
            "sasl.enabled.mechanisms": ",".join(MECHANISMS[1:]),
        }
        broker.settings |= {
            f"listener.name.external.{mechanism.lower()}.sasl.jaas.config": login_module(mechanism)
            for mechanism in MECHANISMS[1:]
        }
        broker.login_port = port
        module_brokers.shared[broker_kind] = broker.start()
    return module_brokers.shared[broker_kind]


def logs_in(broker, user: str, password: str, mechanism: str = "SCRAM-SHA-512") -> bool:
    options = {"security.protocol": "sasl_plaintext", "sasl.mechanism": mechanism, "sasl.username": user,
               "sasl.password": password}
    done = subprocess.run(
        ["kcat", "-b", f"127.0.0.1:{broker.login_port}", "-m", "5", "-L",
         *(part for pair in options.items() for part in ("-X", "=".join(pair)))],
        capture_output=True, text=True, timeout=60, check=False,
    )
    assert done.returncode == 0 or "uthentication fail" in done.stderr, done.stderr
    return done.returncode == 0


def test_users_get_passwords_and_lose_them(users, tmp_path):
    to = ("-b", users.address)
    file = tmp_path / "password"
    file.write_text("first, \"secret\"\n")
    assert corelane("users", "set", "ann", *to, "--password-file", file) == "Set the password of user ann.\n"
    assert logs_in(users, "ann", "first, \"secret\"")
    corelane("users", "set", "ann", *to, "--mechanism", "SCRAM-SHA-256", "--iterations", 8_192, typed="other\n")
    assert logs_in(users, "ann", "other", "SCRAM-SHA-256")
    listed = [line.split() for line in corelane("users", "list", *to).splitlines()]
    assert listed[0] == ["USER", "MECHANISM", "ITERATIONS"]
    assert listed[1:] == [["ann", "SCRAM-SHA-256", "8192"], ["ann", "SCRAM-SHA-512", "4096"]]
    assert corelane("users", "remove", "ann", *to) == "Removed user ann.\n"
    assert not logs_in(users, "ann", "other", "SCRAM-SHA-256")
    assert corelane("users", "list", "--json", *to) == ""
    for command in ("remove", "list"):
        assert "`corelane users list` prints" in corelane("users", command, "ann", *to, status=1)
    assert "is empty" in corelane("users", "set", "ann", *to, typed="\n", status=1)


def test_a_terminal_does_not_show_the_password(users):
    """The prompt reads from the terminal of the process, which is a new one here."""
    child, terminal = pty.fork()
    if child == 0:
        os.execv(Corelane.binary, ["corelane", "users", "set", "eve", "-b", users.address])
    shown = b""
    for answer in (b"typed\n", b"typed\n"):
        while not shown.endswith(b": "):
            shown += os.read(terminal, 1_000)
        os.write(terminal, answer)
        shown += b"|"
    while b"Set the password" not in shown:
        shown += os.read(terminal, 1_000)
    assert os.waitpid(child, 0)[1] == 0
    os.close(terminal)
    assert b"Password of user eve: " in shown and b"typed" not in shown, shown
    assert logs_in(users, "eve", "typed")


def test_acls_are_added_listed_and_removed(users):
    to = ("-b", users.address)
    prefixed = ("--resource-pattern-type", "prefixed")
    role = ("--allow-principal", "User:ann", "--consumer", "--topic", "orders", "--group", "billing")
    added = corelane("acls", "add", *to, *role)
    assert "(principal=User:ann, host=*, operation=READ, permissionType=ALLOW)" in added
    corelane("acls", "add", *to, "--deny-principal", "User:eve", "--topic", "ord", *prefixed)
    assert len(corelane("acls", "list", *to, "--json").splitlines()) == 4
    assert "User:eve" in corelane("acls", "list", *to, "--topic", "orders", "--resource-pattern-type", "match")
    assert "User:eve" not in corelane("acls", "list", *to, "--principal", "User:ann")
    assert "whose" in corelane("acls", "remove", *to, "--topic", "orders", status=1)
    assert corelane("acls", "remove", *to, *role) == added.replace("Added", "Removed")
    assert "no such ACL" in corelane("acls", "remove", *to, *role, status=1)
    corelane("acls", "remove", *to, "--all", "--topic", "ord", *prefixed)
    assert corelane("acls", "list", *to) == ""


def test_an_acl_that_matches_nobody_is_refused_but_can_be_removed(users, tmp_path):
    to = ("-b", users.address)
    alice = ("--deny-principal", "User:alice", "--topic", "secret")
    for words, saying in [
        (("--deny-principal", "user:alice", "--topic", "secret"), "write User:alice"),
        ((*alice, "--deny-principal", "User: bob"), "write User:bob"),
        ((*alice, "--deny-host", "localhost"), "write 127.0.0.1"),
        ((*alice, "--deny-host", "10.0.0.0/8"), "until metadata.version is 32"),
        ((*alice, "--topic", "sec*", "--resource-pattern-type", "prefixed"), "write `sec`"),
    ]:
        assert saying in corelane("acls", "add", *to, *words, status=1)
    assert corelane("acls", "list", *to) == ""
    misspelt = (*alice, "--deny-host", "localhost")
    (tmp_path / "kafka-acls").symlink_to(Corelane.binary)
    run(tmp_path / "kafka-acls", "--bootstrap-server", users.address, "--add", *misspelt)
    assert "host=localhost" in corelane("acls", "remove", *to, *misspelt)


def test_without_an_authorizer_the_remedy_is_named(brokers, broker_kind):
    broker = brokers.create(broker_kind).start()
    said = corelane("acls", "list", "-b", broker.address, status=1)
    assert "ACLs are off" in said and "authorizer.class.name" in said


class Ours:
    """Our program under the name of Kafka's tool, as the toolbox runs that."""

    def __init__(self, folder: Path):
        self.folder = folder

    def run(self, tool: str, *arguments: object, typed: str = "") -> tuple[int, str, str]:
        link = self.folder / f"{tool}.sh"
        if not link.exists():
            link.symlink_to(Corelane.binary)
        done = subprocess.run([link, *map(str, arguments)], input=typed, capture_output=True, text=True, timeout=60,
                              check=False)
        return done.returncode, done.stdout, done.stderr


def test_by_its_name_the_command_prints_what_kafka_acls_prints(brokers, broker_kind, toolbox, tmp_path):
    def printed(program: Toolbox | Ours) -> list[str]:
        text = "\n".join(play(program, brokers.create(broker_kind, **ANONYMOUS_MAY).start()))
        # Each has its own words for what is wrong with the arguments.
        text = re.sub(r"(?m)^(err |out (Error while executing|java\.)).*\n", "", text)
        # One line of several has a blank more. Which one is left to chance in Java.
        calls = re.sub(r"(?m)^out\s+", "out ", text).split("\n$ ")
        return [line for call in calls for line in ["", *sorted(call.splitlines())]]
    theirs, ours = printed(toolbox), printed(Ours(tmp_path))
    difference = "\n".join(difflib.unified_diff(theirs, ours, "Kafka's tool", "corelane", lineterm="", n=1))
    assert not difference, difference
