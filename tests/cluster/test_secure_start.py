"""Is a cluster that begins with TLS, SCRAM and ACLs usable, and do its commands name what is wrong with it?"""

import re
import textwrap

import pytest

from cluster.test_forming import AUTHORIZER, corelane, refusal
from harness.paths import REPOSITORY
from harness.waiting import until
from security.certificates import Authority

HIDDEN = "may not describe"


def overrides(settings):
    return [f"--override={name}={value}" for name, value in settings.items()]


def test_the_manuals_cluster_has_an_administrator_from_its_first_start(machines, tmp_path):
    page = (REPOSITORY / "docs/start/secure-cluster.md").read_text()
    blocks = re.findall(r"```properties\n(.*?) *```", page, re.DOTALL)
    server, client = (textwrap.dedent(it).replace("/etc/corelane", str(tmp_path / "tls")) for it in blocks)
    first, *others = nodes = [machines.add() for _ in range(3)]
    assert corelane("certificates", *(f"--host={it.host}" for it in nodes), tmp_path / "tls").returncode == 0
    for node in nodes:
        node.settings = dict(line.split("=", 1) for line in server.replace("9092", str(node.port)).splitlines())
        del node.settings["log.dirs"]
    password, admin = tmp_path / "admin.password", tmp_path / "admin.properties"
    password.write_text("admin-secret\n")
    admin.write_text(client)
    founding = [*first.founding_flags(), "--password-file", str(password), "--first-user"]
    assert "Add User:eve to super.users" in refusal(first, *founding, "eve", *overrides(first.settings))
    assert "nobody could log in" in refusal(first, *first.founding_flags(), *overrides(first.settings))
    first.flags = [*founding, "admin"]
    first.start()
    assert "--host" in first.output()
    for node in others:
        node.join(first)
    grown = corelane("cluster", "grow", "-b", first.address, "--command-config", admin)
    assert grown.returncode == 0, grown
    assert HIDDEN not in grown.stdout
    # A service repeats its flags.
    password.unlink()
    first.stop()
    first.flags = [*founding, "admin"]
    first.start()
    assert not any("nobody can log in" in it.output() or "lacks the advertised" in it.output() for it in nodes)


def test_a_node_with_data_and_no_user_says_that_nobody_can_log_in(machines, tmp_path):
    node = machines.add()
    node.start()
    node.stop()
    node.settings = {"listeners": f"SASL_PLAINTEXT://{node.address}", "sasl.enabled.mechanisms": "SCRAM-SHA-512"}
    node.start()
    assert "nobody can log in" in node.output()
    node.stop()
    (tmp_path / "password").write_text("secret")
    user = ["--first-user", "admin", "--password-file", tmp_path / "password"]
    assert "has run before" in refusal(node, *node.founding_flags(), *user, *overrides(node.settings))


def test_a_host_that_the_certificate_lacks_is_named(machines, tmp_path):
    first, second = machines.add(), machines.add()
    own = Authority(tmp_path / "ca").issue("broker", hosts=f"IP:{first.host}")
    for node in (first, second):
        node.settings = {"listeners": f"SSL://:{node.port}", "ssl.keystore.location": own.pem}
    client = tmp_path / "client.properties"
    client.write_text(f"security.protocol=SSL\nssl.truststore.type=PEM\nssl.truststore.location={own.authority}\n")
    first.found()
    # A host that the user names is no reason to refuse.
    second.join(first)
    connection = ["-b", first.address, "--command-config", client]
    until("the status has both", lambda: second.address in corelane("cluster", "status", *connection).stdout)
    assert re.search("TLS or the login fails: .*certificate", corelane("cluster", "status", *connection).stdout)
    assert f"lacks the advertised host {second.host}" in second.output()
    grown = corelane("cluster", "grow", *connection)
    assert grown.returncode == 1
    assert "--host" in grown.stderr
    assert "Waiting for the cluster" not in grown.stdout
    third = machines.add()
    joining = ["--join", first.controller_address, "--join-file", first.join_file, "--port", third.port]
    listeners = second.settings | {"listeners": f"SSL://:{third.port}"}
    assert "Add --host NAME" in refusal(third, *joining, *overrides(listeners))
    assert not (third.directory / "meta.properties").exists()


@pytest.mark.full_only
def test_grow_mentions_hidden_topics_only_if_there_are_some(machines):
    settings = {"authorizer.class.name": AUTHORIZER, "allow.everyone.if.no.acl.found": "true"}
    at = ["-b", machines.form(settings=settings)[0].address]
    assert corelane("topics", "create", "secret", *at).returncode == 0
    assert HIDDEN not in corelane("cluster", "grow", *at).stdout
    assert corelane("acls", "add", "--allow-principal", "User:alice", "--topic", "secret", *at).returncode == 0
    until("the topic is hidden", lambda: HIDDEN in corelane("cluster", "grow", *at).stdout)
