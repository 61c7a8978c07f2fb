"""`corelane bundle` has what a bug report needs, and nothing that was planted as a secret."""

import json
import re
import stat

import pytest

from harness.broker import free_port
from harness.forming import Machines
from harness.recipes import shell
from harness.waiting import until
from harness.web import Registry, avro
from security.certificates import Authority

PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule required"


def bundle(directory, arguments: str) -> dict[str, str]:
    """The sections by their titles."""
    shell(f"CORELANE_CONSOLE_PASSWORD=PLANTED corelane bundle --interval-ms 10 {arguments}", directory)
    (path,) = directory.glob("corelane-bundle-*.txt")
    text = path.read_text()
    assert stat.S_IMODE(path.stat().st_mode) == 0o600
    assert not re.findall(".*PLANTED.*", text)
    path.unlink()
    _, *pieces = re.split(r"\n==> (.*) <==\n", text)
    return dict(zip(pieces[::2], pieces[1::2], strict=True))


def test_nothing_planted_is_in_it(brokers, tmp_path):
    identity = Authority(tmp_path / "ca").issue("broker")
    key_line = identity.key.read_text().splitlines()[2]
    sasl, tls, admin, web = (f"127.0.0.1:{free_port()}" for _ in range(4))
    broker = brokers.create("corelane-1")
    broker.settings |= {
        "listeners": f"PLAINTEXT://{broker.address},SASL_PLAINTEXT://{sasl},SSL://{tls}",
        "sasl.enabled.mechanisms": "PLAIN",
        "listener.name.sasl_plaintext.plain.sasl.jaas.config": f'{PLAIN} user_ann="PLANTED";',
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS;User:PLANTED",
        "ssl.keystore.type": "PEM",
        "ssl.keystore.key": identity.key.read_text(),
        "ssl.keystore.certificate.chain": identity.certificate.read_text(),
        "delegation.token.secret.key": "PLANTED",
        "corelane.oauthbearer.allowed.urls": "https://ann:PLANTED@localhost/keys",
        "corelane.console.password": "PLANTED",
        "corelane.admin.address": admin,
        "corelane.registry.address": web,
        "corelane.web.listener.name": "PLAINTEXT",
        "num.partitions": 7,
    }
    broker.start()
    registry = Registry(f"http://{web}")
    registry.register("orders-value", avro("PLANTED"))
    shell(
        f"""export CORELANE_BOOTSTRAP_SERVERS={broker.address}
        corelane topics create orders; echo PLANTED | corelane produce -t orders
        echo PLANTED | corelane users set bob
        echo '"PLANTED":PLANTED' | corelane produce -t _schemas --key-separator :
        corelane acls add --allow-principal User:ann --cluster --operation Describe --operation DescribeConfigs""",
        tmp_path,
    )
    warning = "cannot fully use a record"
    until("the registry warns", lambda: registry.call("GET /subjects") and warning in broker.log_path.read_text())
    # The lines of the key lack their backslashes.
    lines = [f"{name}={value}" for name, value in broker.settings.items()]
    lines += ["PLANTED", "plugin.login=PLANTED", "broker.rack=a\\", "ssl.key.password=PLANTED"]
    (tmp_path / "server.properties").write_text("\ufeff" + "\r\n".join(lines))

    parts = bundle(tmp_path, f"-b {broker.address} --config server.properties")
    assert [title for title, text in parts.items() if text.startswith("missing") or key_line in text] == []
    assert "findings" in json.loads(parts["status"])
    assert json.loads(parts["node 1: report"])["certificates"]
    assert re.search(rf"{warning}.* offset=\d+ reason=\[left out\]", parts["node 1: warnings and errors"])
    for source in ("node 1", "this machine"):
        assert {"num.partitions=7", "ssl.keystore.key=[left out]"} <= set(parts[f"{source}: settings"].splitlines())
        assert all('topic="orders"' in parts[f"{source}: {title}"] for title in ("metrics", "metrics, later"))
    assert str(broker.directory) in parts["this machine: check"]

    login = f'sasl.mechanism=PLAIN\nsasl.jaas.config={PLAIN} username="ann" password="PLANTED";'
    (tmp_path / "ann").write_text(f"security.protocol=SASL_PLAINTEXT\n{login}")
    parts = bundle(tmp_path, f"-b {sasl} --command-config ann")
    assert "you lack AlterConfigs" in parts["node 1: warnings and errors"]
    assert "exists already" in shell(f"corelane bundle -b {broker.address} -o ann", tmp_path, status=1)

    broker.stop()
    assert "--config FILE" in shell(f"corelane bundle -b {broker.address}", tmp_path, status=1)
    parts = bundle(tmp_path, f"-b {broker.address} --config server.properties")
    assert parts["cluster"].startswith("missing") and "num.partitions=7" in parts["this machine: settings"]


@pytest.mark.cluster
def test_it_needs_no_quorum(tmp_path):
    with Machines(tmp_path) as machines:
        voter, other = machines.form(2)
        voter.kill()
        parts = bundle(tmp_path, f"-b {voter.address},{other.address}")
    assert json.loads(parts["status"])["quorum"] is None
    assert parts["node 1"].startswith("missing")
    assert json.loads(parts["node 2: report"])["disks"]
    assert "node.id=2" in parts["node 2: settings"]
    assert not parts["node 2: warnings and errors"].startswith("missing")
