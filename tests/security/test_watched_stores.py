"""A replaced key store or trust store is used without a command."""

import re
import shutil
import ssl

import pytest

from harness.broker import free_port
from harness.forming import Machines
from harness.recipes import shell
from harness.waiting import until, until_equal
from harness.web import Registry, served, web_broker
from security.certificates import Authority, run
from security.test_renewal import der, shown

REFUSAL = "the stores cannot be renewed"


def end_of(certificate) -> int:
    return ssl.cert_time_to_seconds(run("openssl", "x509", "-in", certificate, "-noout", "-enddate").strip()[9:])


def test_listeners_console_and_registry_follow_their_file(brokers, tmp_path):
    authority = Authority(tmp_path / "ca")
    first = authority.issue("first", "/CN=broker")
    # As in a secret of Kubernetes, a link is replaced.
    store, draft = tmp_path / "broker.pem", tmp_path / "draft"
    store.symlink_to(first.pem)
    (tmp_path / "https").write_text(f"ssl.keystore.location={store}")
    own = web_broker(brokers, **{"corelane.web.ssl.keystore.location": store})
    broker, tls, sasl = own.broker, f"127.0.0.1:{free_port()}", f"127.0.0.1:{free_port()}"
    broker.stop()
    broker.settings |= {
        "listeners": f"PLAINTEXT://{broker.address},SSL://{tls},SASL_SSL://{sasl}",
        "ssl.keystore.location": store, "sasl.enabled.mechanisms": "SCRAM-SHA-512",
    }
    broker.start()
    assert "set corelane.web.listener.name=PLAINTEXT until they have passwords" in broker.log_path.read_text()
    shell(f"echo x | corelane users set ann -b {broker.address}", tmp_path)

    def replace(target) -> None:
        draft.symlink_to(target)
        draft.replace(store)

    def metric(name: str, labels: str = "") -> dict[str, int]:
        page = own.admin.send("GET /metrics")[1].decode()
        found = re.findall(rf'corelane_certificate_{name}{{listener="(\w+)"{labels}}} (\d+)', page)
        return {listener: int(value) for listener, value in found}

    def await_metric(name: str, value: int, labels: str = "") -> None:
        until_equal(lambda: metric(name, labels), dict.fromkeys(["SSL", "SASL_SSL", "https"], value))

    alone = ("registry", "-b", broker.address, "--address", "127.0.0.1:0", "--https-config", tmp_path / "https")
    with served(*alone) as server:
        urls = (own.console.url, own.registry.url, server.urls["registry"])
        addresses = [tls, sasl, *(url.partition("://")[2] for url in urls)]
        (tmp_path / "half").write_text(first.pem.read_text()[:400])
        replace(tmp_path / "half")
        await_metric("renewal_refused", 1)
        until("the file is named", lambda: re.search(f"WARN.*{REFUSAL}.*broker.pem", broker.log_path.read_text()))
        assert set(map(shown, addresses)) == {der(first)}
        await_metric("expiry_timestamp_seconds", end_of(first.certificate), ',certificate="own"')

        renewed = authority.issue("renewed", "/CN=broker")
        assert end_of(renewed.certificate) > end_of(first.certificate)
        replace(renewed.pem)
        until_equal(lambda: set(map(shown, addresses)), {der(renewed)})
    await_metric("renewal_refused", 0)
    await_metric("expiry_timestamp_seconds", end_of(renewed.certificate), ',certificate="own"')
    await_metric("expiry_timestamp_seconds", end_of(authority.certificate), ',certificate="authority"')
    # The registry has no trust store, and knows its own broker.
    assert Registry(own.registry.url, "ann:x", authority.certificate).call("GET /subjects") == []


@pytest.mark.cluster
@pytest.mark.full_only
def test_the_nodes_of_a_cluster_change_their_authority(tmp_path):
    with Machines(tmp_path) as machines:
        nodes = machines.form()
        internal = [f"{node.host}:{node.port + offset}" for node in nodes for offset in (1, 2)]
        stored = (nodes[0].directory / "cluster.properties").read_text()
        name, password = (re.search(f"{key}=(.*)", stored)[1] for key in ("User:CN", "keystore.password"))
        authority, before = Authority(tmp_path / "new"), list(map(shown, internal))
        renewed = authority.issue("node", f"/CN={name}", hosts=",".join(f"IP:{node.host}" for node in nodes))
        export = ("openssl", "pkcs12", "-export", "-passout", f"pass:{password}")
        run(*export, "-inkey", renewed.key, "-in", renewed.certificate, "-out", tmp_path / "node.p12")
        run(*export, "-nokeys", "-in", authority.certificate, "-out", tmp_path / "ca.p12")

        for node in nodes:
            shutil.copy(tmp_path / "node.p12", node.directory)
        until("each warns", lambda: all("the nodes would refuse each other" in node.output() for node in nodes))
        assert list(map(shown, internal)) == before
        for node in nodes:
            shutil.copy(tmp_path / "ca.p12", node.directory)
        until_equal(lambda: set(map(shown, internal)), {der(renewed)})

        # After its restart, this node knows only the new authority. The others follow it, and it follows them.
        nodes[0].stop()
        nodes[0].start()
        create = "corelane topics create t -p 3 -r 3 -c min.insync.replicas=3"
        shell(f"{create} -b {nodes[0].address}", tmp_path)
        for partition in range(3):
            shell(f"echo x | corelane produce -t t --partition {partition} -b {nodes[0].address}", tmp_path)
