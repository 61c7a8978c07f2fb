"""Can a start, a joining node or a change of settings lower a node's protection without anybody saying so?"""

import contextlib
import os
import socket
import ssl
import subprocess
import threading

import pytest

from cluster.test_forming import AUTHORIZER, corelane
from harness.broker import free_port
from harness.connection import Connection
from harness.errors import INVALID_REQUEST
from harness.forming import Machine
from harness.waiting import until
from security.certificates import Authority

ASKS_KAFKA = False
LESS = "less protection than at its last start"
RECORD = ".corelane_protection"
RSA_SUITE = "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"
BROKER = 4
SET, DELETE, SUBTRACT = 0, 1, 3


@pytest.fixture(scope="module")
def identity(tmp_path_factory):
    return Authority(tmp_path_factory.mktemp("certificates") / "ca").issue("broker")


def with_logins(machine: Machine) -> dict[str, object]:
    module = 'org.apache.kafka.common.security.plain.PlainLoginModule required user_ann="ann-secret";'
    return {
        "listeners": f"SASL_PLAINTEXT://{machine.address}",
        "sasl.enabled.mechanisms": "PLAIN",
        "listener.name.sasl_plaintext.plain.sasl.jaas.config": module,
    }


def with_tls(machine: Machine, identity) -> dict[str, object]:
    stores = {"ssl.keystore.location": identity.pem, "ssl.truststore.location": identity.authority}
    return {"listeners": f"SSL://{machine.address}", **stores}


def as_file(machine: Machine, settings: dict[str, object]) -> str:
    path = machine.directory.parent / "server.properties"
    path.parent.mkdir(exist_ok=True)
    path.write_text("".join(f"{name}={value}\n" for name, value in settings.items()))
    return f"--config={path}"


def attempt(machine: Machine, *flags: str, **variables: str) -> tuple[bool, str]:
    """Starts a node and ends it. Returns whether it became ready, and its output."""
    machine.flags = ["--stop-with-parent", *flags]
    command, machine.flags, output = machine.command(), [], ""
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    with subprocess.Popen(command, text=True, env=os.environ | variables, **pipes) as node:
        for line in node.stdout:
            output += line
            if line.startswith("ready in "):
                node.terminate()
    return "ready in " in output, output


def started(machine: Machine, *flags: str, **variables: str) -> str:
    is_ready, output = attempt(machine, *flags, **variables)
    assert is_ready, output
    return output


def refused(machine: Machine, *flags: str, **variables: str) -> str:
    is_ready, output = attempt(machine, *flags, **variables)
    assert not is_ready, output
    return output


@pytest.mark.parametrize("kind", ["member", "single", "dev"])
def test_a_start_without_the_settings_file_must_state_each_loss(machines, kind):
    node = machines.add()
    if kind == "member":
        started(node, *node.founding_flags())
    started(node, as_file(node, with_logins(node) | {"authorizer.class.name": AUTHORIZER}))
    mode = ["--dev", "--port=0"] if kind == "dev" else []
    plaintext, no_acls = f"--override=listeners=PLAINTEXT://{node.address}", "--override=authorizer.class.name="
    assert "add --override authorizer.class.name= or" in refused(node, *mode, plaintext)
    assert "no logins by SASL on PLAINTEXT://" in refused(node, *mode, no_acls)
    assert "Name its settings file with --config" in refused(node, *mode)
    assert "secret" not in (node.directory / RECORD).read_text()
    assert LESS in started(node, *mode, plaintext, no_acls)
    assert LESS not in started(node, *mode, plaintext)


def test_a_settings_file_lowers_protection_with_a_notice(machines):
    node = machines.add()
    started(node, as_file(node, with_logins(node) | {"authorizer.class.name": AUTHORIZER}))
    assert f"{LESS}: no ACLs" in started(node, as_file(node, with_logins(node)))
    # A start that fails states nothing for later ones.
    assert "needs a key" in refused(node, as_file(node, {"listeners": f"SSL://{node.address}"}))
    assert "no logins by SASL" in refused(node, *node.founding_flags())
    assert not (node.directory / "cluster.properties").exists()


def test_neither_an_unchanged_flag_nor_a_damaged_record_opens_a_node(machines):
    node = machines.add()
    listeners = f"--override=listeners=PLAINTEXT://{node.address}"
    protocols = {"listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT"}
    started(node, as_file(node, protocols | {"sasl.enabled.mechanisms": "SCRAM-SHA-512"}), listeners)
    assert "--override listener.security.protocol.map=" in refused(node, listeners)
    (node.directory / RECORD).write_bytes(bytes(20))
    assert "the file is damaged" in refused(node, listeners)
    started(node, as_file(node, {}), listeners)


def test_variables_count_as_a_settings_file_unless_the_node_had_one(machines):
    node = machines.add()
    listeners = {"KAFKA_LISTENERS": f"PLAINTEXT://{node.address}"}
    started(node, "--from-environment", **listeners, KAFKA_AUTHORIZER_CLASS_NAME=AUTHORIZER)
    assert LESS in started(node, "--from-environment", **listeners)
    started(node, "--from-environment", as_file(node, {"authorizer.class.name": AUTHORIZER}), **listeners)
    assert "no ACLs" in refused(node, "--from-environment", **listeners)


def test_a_start_does_not_forget_client_certificates(machines, identity):
    node = machines.add()
    node.settings = with_tls(node, identity)
    started(node, as_file(node, {"ssl.client.auth": "required"}))
    assert "--override listener.name.ssl.ssl.client.auth=none" in refused(node)
    assert LESS in started(node, "--override=listener.name.ssl.ssl.client.auth=none")


@pytest.mark.parametrize("service", ["console", "registry"])
def test_a_start_does_not_forget_https(machines, identity, service):
    node = machines.add()
    node.settings = with_logins(node) | {f"corelane.{service}.address": f"{node.host}:{free_port()}"}
    started(node, as_file(node, {"corelane.web.ssl.keystore.location": identity.pem}))
    output = refused(node)
    assert "no HTTPS" in output and f"remove {node.directory / RECORD}" in output
    (node.directory / RECORD).unlink()
    started(node)


@pytest.mark.parametrize("setting", ["ssl.client.auth", "listener.name.ssl.ssl.client.auth"])
def test_a_newcomer_asks_for_client_certificates_unless_it_states_otherwise(machines, identity, setting):
    first, second, third = (machines.add({"authorizer.class.name": AUTHORIZER}) for _ in range(3))
    for machine in machines.all:
        machine.settings |= with_tls(machine, identity)
    first.settings[setting] = second.settings["ssl.client.auth"] = "required"
    first.found()
    assert "require client certificates on SSL" in refused(third, *third.joining_flags(first))
    assert not (third.directory / "meta.properties").exists()
    second.join(first)
    assert "the cluster's nodes" not in second.output()
    third.settings |= {"ssl.client.auth": "none", "allow.everyone.if.no.acl.found": "true"}
    third.join(first)
    assert "ssl.client.auth of SSL is `none` on this node, and `required`" in third.output()
    assert "allow.everyone.if.no.acl.found is true on this node, and false" in third.output()


def alter(address: str, api: str, node: str, **change: object):
    with Connection(address) as connection:
        return connection.call(api, 1, resources=[{"type": BROKER, "name": node, "configs": [change]}]).results[0]


def test_no_node_confirms_a_change_of_access_that_would_be_ignored(machines, identity):
    first, second = machines.add(), machines.add()
    listeners = f"PLAINTEXT://{second.address},SSL://{second.host}:{free_port()}"
    second.settings = with_tls(second, identity) | {"listeners": listeners}
    for machine in machines.all:
        machine.settings["listener.security.protocol.map"] = "CONTROLLER:PLAINTEXT"
    first.found()
    second.join(first)
    changes = {
        "sasl.enabled.mechanisms": "SCRAM-SHA-512",
        "ssl.client.auth": "required",
        "listener.name.ssl.ssl.client.auth": "required",
        "allow.everyone.if.no.acl.found": "false",
        "super.users": "User:ann",
    }
    for address in (second.address, first.address, first.controller_address):
        for api, operation in [("IncrementalAlterConfigs", {"operation": SET}), ("AlterConfigs", {})]:
            for name, value in changes.items():
                for node in ("1", "2", ""):
                    result = alter(address, api, node, name=name, value=value, **operation)
                    assert result.error == INVALID_REQUEST, (address, api, name, result)
            assert alter(address, api, "2", name="log.retention.ms", value="1000000", **operation).error == 0
        removal = {"name": "sasl.enabled.mechanisms", "value": "PLAIN", "operation": SUBTRACT}
        assert "in its file and restart" in alter(address, "IncrementalAlterConfigs", "2", **removal).error_message


@pytest.mark.full_only
@pytest.mark.only_controller("kafka")
def test_a_broker_refuses_or_names_the_changes_that_the_controller_of_kafka_would_store(cluster):
    api, own = "IncrementalAlterConfigs", cluster.brokers[2]
    change = {"name": "sasl.enabled.mechanisms", "value": "PLAIN"}
    for address in (own.address, cluster.brokers[3].address):
        assert alter(address, "AlterConfigs", "2", **change).error == INVALID_REQUEST
        for operation in (SET, SUBTRACT):
            assert alter(address, api, "2", **change, operation=operation).error == INVALID_REQUEST
    assert alter(cluster.controller.address, api, "2", **change, operation=SET).error == 0
    until("the broker warns", lambda: "has no effect: sasl.enabled.mechanisms" in own.log_path.read_text())
    assert alter(own.address, api, "2", **change, operation=DELETE).error == 0


@pytest.mark.full_only
@pytest.mark.parametrize("released", [0, 1], ids=["founder", "newcomer"])
def test_protected_nodes_of_two_releases_join_and_replace_each_other(machines, identity, format_5_program, released):
    first, second = (machines.add({"authorizer.class.name": AUTHORIZER}) for _ in range(2))
    for machine in machines.all:
        machine.settings |= with_tls(machine, identity) | {"ssl.client.auth": "required"}
    machines.all[released].binary = format_5_program
    first.found()
    second.join(first)
    assert "the cluster's nodes" not in second.output()
    second.stop()
    first.stop()
    first.binary, second.binary = second.binary, first.binary
    first.start()
    second.start()


def test_suites_and_versions_for_clients_do_not_reach_the_internal_listeners(machines):
    first = machines.add({"ssl.cipher.suites": RSA_SUITE, "ssl.enabled.protocols": "TLSv1.2"})
    first.found()
    machines.add({"ssl.enabled.protocols": "TLSv1.3"}).join(first)


def test_a_member_of_an_earlier_release_takes_rsa_suites_for_its_clients(machines):
    first, second = (machines.add({"ssl.cipher.suites": RSA_SUITE}) for _ in range(2))
    started(first, *first.founding_flags())
    stored = first.directory / "cluster.properties"
    lines = stored.read_text().splitlines(keepends=True)
    stored.write_text("".join(line for line in lines if ".suites=" not in line and ".protocols=" not in line))
    first.start()
    second.join(first)


def test_a_failed_handshake_of_tls_1_2_suggests_a_client_certificate(identity, tmp_path):
    """OpenSSL sends the same alert for it as for a mismatch of suites, and so does Java from version 21."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.maximum_version, context.verify_mode = ssl.TLSVersion.TLSv1_2, ssl.CERT_REQUIRED
    context.load_cert_chain(identity.certificate, identity.key)
    context.load_verify_locations(identity.authority)
    (client := tmp_path / "client").write_text(f"security.protocol=SSL\nssl.truststore.location={identity.authority}")

    def serve() -> None:
        with contextlib.suppress(OSError), contextlib.ExitStack() as accepted:
            while True:
                # A close with unread bytes would reset the connection before the client has the alert.
                connection = accepted.enter_context(listener.accept()[0])
                with contextlib.suppress(OSError):
                    context.wrap_socket(connection.dup(), server_side=True)

    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=serve, daemon=True).start()
        ended = corelane("topics", "list", "-b", f"127.0.0.1:{listener.getsockname()[1]}", "--command-config", client)
        listener.shutdown(socket.SHUT_RDWR)
    assert "HandshakeFailure" in ended.stderr and "set ssl.keystore.location" in ended.stderr, ended.stderr
