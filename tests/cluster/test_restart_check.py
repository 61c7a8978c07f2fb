"""Does the check before a restart refuse what a start refuses, and each loss of protection?"""

import subprocess

import pytest

from cluster.test_forming import AUTHORIZER
from cluster.test_protection import LESS, RECORD, as_file, refused, started, with_logins
from harness.broker import free_port
from security.certificates import Authority

ASKS_KAFKA = False


def check(node, settings):
    node.flags = [as_file(node, settings), "--check-settings"]
    return subprocess.run(node.command(), capture_output=True, text=True, check=False)


@pytest.mark.parametrize(
    "setting", ["web.ssl.keystore.location", "web.client.config", "console.connect.a.ssl.truststore.location"]
)
def test_the_check_reads_the_files_of_the_console(machines, tmp_path, setting):
    node = machines.add()
    settings = {
        "listeners": f"PLAINTEXT://{node.address}",
        "corelane.console.address": f"{node.host}:{free_port()}",
        "corelane.console.connect.a.url": f"https://{node.host}:{free_port()}",
        f"corelane.{setting}": tmp_path / "missing.pem",
    }
    checked = check(node, settings)
    assert checked.returncode == 1 and "missing.pem" in checked.stderr
    assert checked.stderr in refused(node, as_file(node, settings))


def test_each_loss_of_protection_fails_the_check(machines, tmp_path):
    node = machines.add()
    identity = Authority(tmp_path / "ca").issue("broker")
    (client := tmp_path / "client").write_text(f"bootstrap.servers={node.address}\n")
    listeners = f"SASL_PLAINTEXT://{node.address},SSL://{node.host}:{free_port()}"
    settings = with_logins(node) | {
        "listeners": listeners,
        "authorizer.class.name": AUTHORIZER,
        "ssl.keystore.location": identity.pem,
        "ssl.truststore.location": identity.authority,
        "ssl.client.auth": "required",
        "corelane.registry.address": f"{node.host}:{free_port()}",
        "corelane.web.ssl.keystore.location": identity.pem,
    }
    started(node, as_file(node, settings))
    checked = check(node, settings | {"a.typo": 1})
    assert (checked.returncode, checked.stdout) == (0, "a single node\n") and "a.typo" in checked.stderr
    losses = {
        "no ACLs": {"authorizer.class.name": None},
        "no logins by SASL": {"listener.security.protocol.map": "SASL_PLAINTEXT:PLAINTEXT,SSL:SSL"},
        "without authentication": {"listeners": f"{listeners},PLAINTEXT://{node.host}:{free_port()}"},
        "no required client certificates": {"ssl.client.auth": "requested"},
        "no HTTPS": {"corelane.web.ssl.keystore.location": None},
        "no Kafka password": {"corelane.web.client.config": client},
        "allow.everyone.if.no.acl.found is true": {"allow.everyone.if.no.acl.found": "true"},
        "User:ANONYMOUS": {"super.users": "User:ANONYMOUS"},
        "SASL_PLAINTEXT accepts unsigned tokens": {
            "sasl.enabled.mechanisms": "PLAIN,OAUTHBEARER",
            "corelane.oauthbearer.unsigned.tokens": "true",
        },
    }
    for loss, change in losses.items():
        checked = check(node, {name: value for name, value in (settings | change).items() if value})
        assert checked.returncode == 1 and LESS in checked.stderr and loss in checked.stderr, (loss, checked.stderr)
    # As fd7462c5 wrote it.
    facts = (node.directory / RECORD).read_text().splitlines(keepends=True)
    (node.directory / RECORD).write_text("".join(it for it in facts if not it.startswith("safeguard ")))
    assert check(node, settings).returncode == 0
    assert LESS in check(node, settings | losses["without authentication"]).stderr
    (node.directory / RECORD).write_text("?")
    assert "is damaged" in check(node, settings).stderr


@pytest.mark.parametrize("setting", ["a.typo", "num.partitions", "corelane.console.password", "sasl.jaas.config"])
def test_the_check_shows_no_secret_of_a_provider(machines, monkeypatch, setting):
    monkeypatch.setenv("APP_PASSWORD", "hunter2")
    provider = "org.apache.kafka.common.config.provider.EnvVarConfigProvider"
    settings = {"config.providers": "env", "config.providers.env.class": provider, setting: "${env:APP_PASSWORD}"}
    checked = check(machines.add(), settings)
    assert setting in checked.stderr and "hunter2" not in checked.stdout + checked.stderr
