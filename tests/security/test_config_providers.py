"""Config providers fill in a node's settings. A placeholder never acts, and a resolved secret goes nowhere else."""

import os
import subprocess
from pathlib import Path

import pytest

from harness.broker import Corelane, free_port
from harness.connection import Connection
from harness.errors import INVALID_REQUEST
from harness.forming import Machines
from harness.recipes import shell
from security.certificates import PASSWORD, Authority
from security.logins import PLAIN_MODULE

pytestmark = pytest.mark.in_turn

ASKS_KAFKA = False
BROKER = 4
SECRET = "Planted"
CLUSTER = "AAAAAAAAQACAAAAAAAAAAQ"
JAAS = "listener.name.sasl_plaintext.plain.sasl.jaas.config"
STORE_PASSWORD = "listener.name.ssl.ssl.keystore.password"
PACKAGE = "org.apache.kafka.common.config.provider"
PROVIDERS = {
    "config.providers": "strimzienv, file,dir",
    "config.providers.strimzienv.class": f"{PACKAGE}.EnvVarConfigProvider",
    "config.providers.strimzienv.param.allowlist.pattern": "TEST_.*",
    "config.providers.file.class": f"{PACKAGE}.FileConfigProvider",
    "config.providers.dir.class": f"{PACKAGE}.DirectoryConfigProvider",
}
WORD = "${strimzienv:TEST_WORD}"


@pytest.fixture(autouse=True)
def secrets(tmp_path, monkeypatch) -> Path:
    monkeypatch.setenv("TEST_WORD", SECRET)
    monkeypatch.setenv("TEST_STORE", PASSWORD)
    monkeypatch.setenv("TEST_NUMBER", "7")
    monkeypatch.setenv("TEST_DATA", str(tmp_path / "data"))
    folder = tmp_path / "secrets"
    folder.mkdir()
    (folder / "users").write_text(f"\ufeffbob = {SECRET}-b\r\nagain={WORD}\r\n")
    (folder / "cy").write_text(f"{SECRET}-c\n")
    (folder / "broken").write_text(f"={SECRET}\n")
    return folder


def users(**passwords: str) -> str:
    return f"{PLAIN_MODULE} required " + " ".join(f'user_{name}="{word}"' for name, word in passwords.items()) + ";"


def logs_in(address: str, user: str, password: str) -> bool:
    with Connection(address) as connection:
        connection.call("SaslHandshake", 1, mechanism="PLAIN")
        return connection.call("SaslAuthenticate", 2, auth_bytes=f"\0{user}\0{password}".encode()).error == 0


def settings_file(folder: Path, settings: dict) -> Path:
    base = {"log.dirs": "${strimzienv:TEST_DATA}", "listeners": "PLAINTEXT://127.0.0.1:0"}
    path = folder / "server.properties"
    path.write_text("".join(f"{name}={value}\n" for name, value in (PROVIDERS | base | settings).items()))
    return path


def run(*arguments: object, **variables: str) -> subprocess.CompletedProcess:
    command = [Corelane.binary, *arguments]
    done = subprocess.run(command, capture_output=True, text=True, timeout=300, check=False, env=os.environ | variables)
    assert SECRET.lower() not in (done.stdout + done.stderr).lower()
    return done


def refusal(folder: Path, settings: dict) -> str:
    done = run("start", "--check-settings", "--config", settings_file(folder, settings))
    assert done.returncode == 1, (settings, done.stderr)
    return done.stderr


def alter(broker: Corelane, name: str, value: str):
    resource = {"type": BROKER, "name": "1", "configs": [{"operation": 0, "name": name, "value": value}]}
    with Connection(broker.address) as connection:
        return connection.call("IncrementalAlterConfigs", 1, resources=[resource], validate_only=False).results[0]


def files_with_secrets(*paths: Path) -> list[Path]:
    files = [file for path in paths for file in (path, *path.rglob("*")) if file.is_file()]
    return [file for file in files if any(word.encode() in file.read_bytes() for word in (SECRET, PASSWORD))]


def test_secrets_act_and_are_neither_shown_nor_stored(brokers, tmp_path, secrets):
    sasl = f"127.0.0.1:{free_port()}"
    written = {"ann": WORD, "bob": f"${{file:{secrets}/users:bob}}", "cy": f"x${{dir:{secrets}:cy}}{WORD}"}
    other_text = "${HOME}${vault:a:b}${env}${"
    broker = brokers.create("corelane-1", **PROVIDERS)
    broker.settings |= {
        "config.providers.file.param.allowed.paths": secrets,
        "listeners": f"PLAINTEXT://{broker.address},SASL_PLAINTEXT://{sasl},SSL://127.0.0.1:{free_port()}",
        "sasl.enabled.mechanisms": "PLAIN",
        JAAS: users(**written, dan=other_text),
        "ssl.keystore.location": Authority(tmp_path / "ca").issue("broker").pkcs12(),
        STORE_PASSWORD: "${strimzienv:TEST_STORE}",
        "corelane.oauthbearer.allowed.urls": f"https://ann:{WORD}@localhost/keys",
        "num.partitions": "${strimzienv:TEST_NUMBER}",
        "ssl.enabled.protocols": "",
        "num.io.threads": "${strimzienv:TEST_UNSET}",
    }
    broker.before = ["env", "RUST_LOG=trace"]
    broker.start()
    passwords = {"ann": SECRET, "bob": f"{SECRET}-b", "cy": f"x{SECRET}-c{SECRET}", "dan": other_text}
    assert all(logs_in(sasl, *login) for login in passwords.items())
    assert not any(logs_in(sasl, *login) for login in written.items())

    for name in (STORE_PASSWORD, "log.retention.ms", "max.connections.per.ip.overrides"):
        answer = alter(broker, name, "${strimzienv:TEST_STORE}")
        assert answer.error == INVALID_REQUEST and "only in the broker's file" in str(answer)
    assert alter(broker, "plugin.word", WORD).error == 0
    with Connection(broker.address) as connection:
        asked = [{"resource_type": BROKER, "resource_name": "1", "configuration_keys": None}]
        described = connection.call("DescribeConfigs", 4, resources=asked, include_synonyms=True)
    assert SECRET not in str(described) and PASSWORD not in str(described)
    assert {row.name: row.value for row in described.results[0].configs}["num.partitions"] == "7"
    file = settings_file(tmp_path, broker.settings | {"log.dirs": broker.directory})
    shell(f"corelane bundle --interval-ms 10 -b {broker.address} --config {file}", tmp_path)
    (bundle,) = tmp_path.glob("corelane-bundle-*.txt")
    broker.stop()
    assert files_with_secrets(broker.directory, broker.log_path, bundle) == []
    assert "--override: config.providers" not in broker.log_path.read_text()


def test_a_stored_placeholder_is_ignored_with_a_warning(brokers, tmp_path):
    broker = brokers.create("corelane-1").start()
    assert alter(broker, STORE_PASSWORD, WORD).error == 0, "it is other text while no provider has this name"
    broker.stop()
    broker.settings |= PROVIDERS | {
        "listeners": f"PLAINTEXT://{broker.address},SSL://127.0.0.1:{free_port()}",
        "ssl.keystore.location": Authority(tmp_path / "ca").issue("broker").pkcs12(),
        STORE_PASSWORD: PASSWORD,
    }
    broker.start().stop()
    assert f"has no effect: {STORE_PASSWORD}: config providers" in broker.output_tail()
    assert "password is wrong" not in broker.output_tail()


def test_a_placeholder_without_a_value_stops_the_start(tmp_path, secrets):
    settings = {
        "config.providers": "strimzienv,file,dir,vault,classless",
        "config.providers.vault.class": "org.example.Vault",
        "config.providers.file.param.allowed.paths": secrets,
        "listeners": "SASL_PLAINTEXT://127.0.0.1:0",
        "sasl.enabled.mechanisms": "PLAIN",
    }
    for placeholder, reason in {
        "${env:TEST_WORD}": f"config.providers.env.class={PACKAGE}.EnvVarConfigProvider",
        "${classless:a}": "not declared",
        "${vault:a:b}": "org.example.Vault cannot run here",
        "${strimzienv:TEST_UNSET}": "the variable is not set",
        "${strimzienv:A_TEST_WORD}": "allowlist.pattern does not allow it",
        "${strimzienv:TEST_WORD:-default}": "write it as",
        "${strimzienv:TEST_WORD": "no closing brace",
        f"${{file:{WORD}:bob}}": "another placeholder",
        f"${{file:{secrets}/../server.properties:listeners}}": "allowed.paths does not allow it",
        f"${{file:{secrets}-2/users:bob}}": "allowed.paths does not allow it",
        f"${{file:{secrets}/users:nobody}}": "no such key",
        f"${{file:{secrets}/users:again}}": "is a placeholder too",
        f"${{file:{secrets}/broken:bob}}": "broken:1 is not of the form",
        f"${{dir:{secrets}:nobody}}": "cannot read",
        f"${{dir:{secrets}:../server.properties}}": "write it as",
    }.items():
        said = refusal(tmp_path, settings | {JAAS: users(bob=WORD, ann=placeholder, cy=SECRET + "}")})
        assert f": {JAAS}: " in said and reason in said, placeholder


def test_every_kind_of_setting_is_guarded_and_no_error_shows_a_secret(tmp_path):
    settings = {
        "listeners": f"PLAINTEXT://127.0.0.1:{free_port()},SSL://127.0.0.1:{free_port()}",
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "corelane.console.address": "127.0.0.1:0",
    }
    quoted = ["num.partitions", "listeners", "super.users", "allow.everyone.if.no.acl.found", "ssl.keystore.location"]
    for name in [*quoted, STORE_PASSWORD, "corelane.console.password", "delegation.token.secret.key", "log.dirs"]:
        assert f"{name}: ${{env:X}} cannot be resolved" in refusal(tmp_path, settings | {name: "${env:X}"})
    assert "cannot be resolved" in refusal(tmp_path, {"advertised.host.name": "${env:X}"})
    for name in quoted:
        assert WORD in refusal(tmp_path, settings | {name: WORD})


def test_other_commands_and_the_container_resolve_them_too(tmp_path):
    file = settings_file(tmp_path, {"node.id": "${strimzienv:TEST_UNSET}"})
    done = run("format", "-t", CLUSTER, "-c", file, "--override", "node.id=${strimzienv:TEST_NUMBER}")
    assert f"{tmp_path}/data: node 7" in done.stdout, done.stderr
    file = settings_file(tmp_path, {"node.id": "${strimzienv:TEST_NUMBER}"})
    run("setup", "--config", file, "--add-disk", tmp_path / "disk").check_returncode()
    assert f"\nlog.dirs=${{strimzienv:TEST_DATA}},{tmp_path}/disk\n" in file.read_text()
    variables = {"KAFKA_" + name.upper().replace(".", "_"): value for name, value in PROVIDERS.items()} | {
        "KAFKA_LOG_DIRS": "${strimzienv:TEST_DATA}",
        "KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://localhost:${strimzienv:TEST_NUMBER}",
        "KAFKA_DELEGATION_TOKEN_SECRET_KEY": WORD,
    }
    done = run("start", "--from-environment", "--print-settings", **variables)
    assert "\nlisteners=PLAINTEXT://0.0.0.0:7\n" in done.stdout and f"secret.key={WORD}\n" in done.stdout, done.stderr


def test_a_member_stores_the_placeholder_of_a_secret(tmp_path):
    authority = Authority(tmp_path / "ca")
    stores = {
        "listener.name.internal.ssl.keystore.location": authority.issue("node").pkcs12(),
        "listener.name.internal.ssl.key.password": "${strimzienv:TEST_STORE}",
        "listener.name.internal.ssl.keystore.password": "${strimzienv:TEST_STORE}",
    }
    with Machines(tmp_path) as machines:
        node = machines.add(PROVIDERS | stores)
        node.found()
        node.stop()
        assert files_with_secrets(node.directory, node.log_path) == []
        node.settings = dict(PROVIDERS)
        node.start().stop()


@pytest.mark.full_only
def test_a_restart_reads_the_files_again(tmp_path, secrets):
    count = secrets / "count"
    count.write_text("2")
    with Machines(tmp_path) as machines:
        settings = {"num.partitions": f"${{dir:{secrets}:count}}", "delegation.token.secret.key": WORD}
        nodes = machines.form(settings=PROVIDERS | settings)
        restart = ("cluster", "restart", "-b", nodes[0].address)
        count.write_text(SECRET)
        done = run(*restart)
        assert done.returncode == 1 and "num.partitions=${dir:" in done.stdout + done.stderr, done
        count.write_text("3")
        done = run(*restart)
        assert done.returncode == 0, done
        assert files_with_secrets(*(path for node in nodes for path in (node.directory, node.log_path))) == []
