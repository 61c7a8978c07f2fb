"""How the registry and the console are started, how they reach their broker, and as whom."""

import subprocess
from dataclasses import replace

import pytest

from harness.broker import Corelane, free_port
from harness.connection import Connection
from harness.secured import PASSWORD, USER, WAYS, Secured
from harness.waiting import until
from harness.web import Registry, avro, registry_for, served
from security.logins import PASSWORDS, secure

POST = "POST /subjects/s/versions"
AUTHORIZER = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
}
GET_TELEMETRY_SUBSCRIPTIONS = 71


def run(*command):
    return subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)


def change_acls(broker, verb, user, *operations):
    options = [part for operation in operations for part in ("--operation", operation)]
    options += ["--allow-principal", f"User:{user}", "--topic", "_schemas", "-b", broker.address]
    done = run(Corelane.binary, "acls", verb, *options)
    assert done.returncode == 0, done.stderr


def check_acls(broker, nobody):
    alice, bob = (replace(nobody, login=f"{name}:{PASSWORDS[name]}") for name in ("alice", "bob"))

    def await_status(user, status):
        until("the ACL applies", lambda: user.send("GET /subjects")[0].status == status)

    assert nobody.send("GET /subjects")[0].headers["WWW-Authenticate"].startswith("Basic")
    change_acls(broker, "add", "alice", "Read", "Write", "Create", "DescribeConfigs")
    await_status(alice, 200)
    assert alice.register("s", avro(a="int")) == alice.call("GET /schemas/ids/1")["id"]
    for login in ["", "alice", "alice:", "alice:wrong", "mallory:alice-secret", "alice\0alice:alice-secret"]:
        assert replace(nobody, login=login).error("GET /schemas/ids/1") == 401
    assert bob.error("GET /schemas/ids/1", saying="Read on topic _schemas") == 40301
    change_acls(broker, "add", "bob", "Read", "Describe", "DescribeConfigs")
    await_status(bob, 200)
    assert bob.register("s", avro(a="int")) == 1
    assert bob.error(POST, avro(), saying="Write on topic") == bob.error("DELETE /subjects/s") == 40301
    change_acls(broker, "remove", "bob", "Read")
    await_status(bob, 403)
    assert alice.call("GET /subjects/s/versions") == [1]


def test_inside_a_broker_each_user_has_the_rights_of_their_acls(brokers, tmp_path):
    address = f"127.0.0.1:{free_port()}"
    secured = secure(brokers, "corelane-2", tmp_path, **AUTHORIZER, **{"corelane.registry.address": address})
    check_acls(secured.broker, Registry(f"http://{address}"))


def test_the_command_acts_as_each_user_or_as_the_one_in_its_settings(brokers, broker_kind, tmp_path):
    secured = secure(brokers, broker_kind, tmp_path, **AUTHORIZER)
    file = tmp_path / "users.properties"
    file.write_text("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256, PLAIN\n")
    with registry_for(secured.address, "_schemas", "--command-config", file) as registry:
        check_acls(secured.broker, registry)
    with registry_for(secured.address, "_schemas", "--command-config", secured.properties("PLAIN", "alice")) as shared:
        assert shared.call("GET /subjects") == ["s"]


def test_https_in_front_and_scram_through_tls_behind(brokers, tmp_path):
    key_store, authority = WAYS["scram"].files
    registry_address, console_address = (f"127.0.0.1:{free_port()}" for _ in range(2))
    broker = brokers.create("corelane-1", **{
        "corelane.registry.address": registry_address, "corelane.console.address": console_address,
        "corelane.web.ssl.keystore.location": key_store, "ssl.truststore.location": authority,
    })
    listeners = Secured()
    listeners.add_listener(broker, WAYS["scram"])
    bootstrap, _ = listeners.reach(broker.start().address)
    registry = Registry(f"https://{registry_address}", f"{USER}:{PASSWORD}", authority)
    assert registry.register("s", avro()) == 1
    assert b"password" in Registry(f"https://{console_address}", "", authority).send("GET /login")[1]

    https, client = tmp_path / "https.properties", tmp_path / "client.properties"
    https.write_text(f"ssl.keystore.location={key_store}\n")
    client.write_text(f"security.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-512\nssl.truststore.location={authority}")
    addresses = ["--address", "127.0.0.1:0", "--registry-address", "127.0.0.1:0", "-b", bootstrap]
    with served("console", *addresses, "--https-config", https, "--command-config", client) as server:
        assert replace(registry, url=server.urls["registry"]).call("GET /subjects") == ["s"]


@pytest.mark.parametrize("case", ["mapped port", "core-direct", "client config"])
def test_the_registry_finds_its_own_broker(brokers, case, tmp_path):
    address = f"127.0.0.1:{free_port()}"
    settings = {"corelane.registry.address": address, "corelane.registry.topic": "mine"}
    broker = brokers.create("direct-2" if case == "core-direct" else "corelane-1", **settings)
    if case == "mapped port":
        broker.settings["advertised.listeners"] = f"PLAINTEXT://127.0.0.1:{free_port()}"
    if case == "client config":
        file = broker.settings["corelane.web.client.config"] = tmp_path / "client.properties"
        file.write_text(f"bootstrap.servers={broker.address}\n")
    broker.start()
    assert Registry(f"http://{address}").register("s", avro()) == 1
    assert (broker.directory / "mine-0").is_dir()


def test_a_console_alone_prints_a_password_and_asks_clients_for_no_metrics(brokers):
    settings = {"corelane.console.address": "127.0.0.1:0", "corelane.registry.topic": "unused"}
    broker = brokers.create("corelane-1", **settings).start()
    assert "log in to the console as admin with the password" in broker.output_tail()
    assert "corelane.registry.topic has no effect" in broker.output_tail()
    with Connection(broker.address) as connection:
        assert GET_TELEMETRY_SUBSCRIPTIONS not in [api.key for api in connection.call("ApiVersions", 0).apis]


def test_wrong_settings_stop_the_start(brokers, tmp_path):
    address = f"127.0.0.1:{free_port()}"
    for name, value, saying in [
        ("corelane.registry.address", "8081", "host:port"),
        ("corelane.console.address", address, "cannot be listened on"),
        ("corelane.registry.topic", "a/b", "Topic name is invalid"),
        ("corelane.web.listener.name", "OTHER", "need one of `listeners`"),
        ("listener.security.protocol.map", "PLAINTEXT:SSL", "corelane.web.client.config"),
        ("corelane.web.ssl.keystore.location", tmp_path / "none", "corelane.web.ssl.keystore.location"),
    ]:
        done = run(*brokers.create("corelane-1", **{"corelane.registry.address": address, name: value}).command())
        assert done.returncode == 1 and saying in done.stderr, done.stderr
    file = tmp_path / "wrong.properties"
    for option, text, saying in [
        ("--command-config", "security.protocol=SASL_PLAINTEXT", "sasl.mechanism is missing"),
        ("--command-config", "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=", "one or more of PLAIN"),
        ("--https-config", "ssl.client.auth=required", "HTTPS takes only"),
        ("--https-config", "", "HTTPS needs a key"),
    ]:
        file.write_text(text)
        done = run(Corelane.binary, "registry", "-b", address, "--address", address, option, file)
        assert done.returncode == 1 and saying in done.stderr, done.stderr
