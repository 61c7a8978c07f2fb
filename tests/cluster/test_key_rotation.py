"""`corelane cluster rotate-keys`, and the rotation that follows `corelane cluster remove`."""

import base64
import re
import shutil
import socket
import ssl
import struct
from pathlib import Path

import pytest

from cluster.test_balancing import STEADY, run
from cluster.test_findings import report
from cluster.test_forming import QUICK, await_values, corelane, create, pkcs12, refusal, write
from crash.check import assert_nothing_lost, consume_all, read_acknowledged
from crash.test_kill import Load
from harness.broker import Corelane, free_port
from harness.connection import Connection
from harness.forming import Machine
from harness.waiting import CHANGE_SECONDS_MAX, until

INVALID_REQUEST = 42
API_VERSIONS = struct.pack(">ihhih", 10, 18, 0, 1, -1)


class Key:
    """A copy of the key that a node has now."""

    def __init__(self, node: Machine, path: Path):
        pkcs12("-in", node.directory / "node.p12", "-passin", "pass:changeit", "-nodes", "-out", path)
        self.context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self.context.check_hostname = False
        self.context.verify_mode = ssl.CERT_NONE
        self.context.load_cert_chain(path)

    def connect(self, node: Machine, offset: int) -> ssl.SSLSocket:
        return self.context.wrap_socket(socket.create_connection((node.host, node.port + offset), CHANGE_SECONDS_MAX))

    def opens(self, nodes: list[Machine]) -> set[bool]:
        """The answers of both internal listeners of these nodes."""
        found = set()
        for node in nodes:
            for offset in (1, 2):
                with self.connect(node, offset) as connection:
                    found.add(is_served(connection))
        return found


def is_served(connection: ssl.SSLSocket) -> bool:
    try:
        connection.sendall(API_VERSIONS)
        return bool(connection.recv(1 << 16))
    except (ssl.SSLError, ConnectionError):
        return False


def old_keys(node: Machine) -> str:
    return "".join(it["cause"] for it in report(node)["findings"] if it["kind"] == "old_keys")


def await_end(node: Machine) -> None:
    def has_ended() -> bool:
        return bool(re.search(r"keys\.rotation=\d+ done", run(node, "configs", "describe", "--broker-defaults")))

    until("the rotation has ended", has_ended)
    until("the finding is gone", lambda: not old_keys(node))


def restart_all(nodes: list[Machine]) -> None:
    for node in nodes:
        node.spawn()
    for node in nodes:
        node.wait_until_ready()


def own_join_file(node: Machine) -> Machine:
    node.join_file = node.directory / "join.key"
    return node


def test_the_disk_of_a_removed_node_opens_nothing(machines, tmp_path, request):
    *staying, leaving = machines.form(4, STEADY)
    first = staying[0]
    run(first, "topics", "create", "orders", "--partitions", 4, "--replication-factor", 3)
    load = Load(first, tmp_path, {"orders": 4}, records_per_second=200)
    request.addfinalizer(load.end)
    load.next_ack_seconds_max = CHANGE_SECONDS_MAX
    load.await_progress()
    key = Key(leaving, tmp_path / "old.pem")
    kept = [key.connect(node, offset) for node in staying for offset in (1, 2)]
    assert all(map(is_served, kept))

    assert "now rotate their keys" in run(first, "cluster", "remove", leaving.node_id)
    await_end(first)
    assert key.opens(staying) == {False}
    assert not any(map(is_served, kept))
    assert Key(first, tmp_path / "new.pem").opens(staying) == {True}
    load.await_progress()
    load.stop()
    assert_nothing_lost(read_acknowledged(load.path), consume_all(first.address, {"orders": 4}))

    log = b"".join(path.read_bytes() for path in first.directory.glob("__cluster_metadata-0/*.log"))
    secrets = {(node.directory / "join.key").read_text().split("-----")[2].replace("\n", "") for node in staying}
    assert len(secrets) == len(staying), "each node has an authority of its own"
    assert not any(text.encode() in log or base64.b64decode(text) in log for text in secrets)
    assert not list(tmp_path.glob("*/join.key.next"))

    new = machines.add(STEADY)
    flags = new.joining_flags(first)
    flags[flags.index("--join-file") + 1] = leaving.directory / "join.key"
    assert "has an old join file" in refusal(new, *flags)
    new.join(own_join_file(staying[2]))
    assert key.opens([new]) == {False}


def test_a_rotation_waits_for_each_member_and_survives_a_kill_of_all_before_each_file(machines, tmp_path):
    nodes = machines.form(settings=QUICK)
    first, _, last = nodes
    create(first.address, "events")
    key = Key(first, tmp_path / "old.pem")
    last.kill()
    run(first, "cluster", "rotate-keys", "--no-wait")
    until("the report names the node", lambda: "waits for node 3." in old_keys(first))
    assert key.opens(nodes[:2]) == {True}

    # A folder in the place of its draft keeps a file from being replaced.
    values = set()
    for name in ["join.key.next", "ca.p12", "join.key", "node.p12", "ca.p12"]:
        blocker = last.directory / f"{name}.tmp"
        blocker.mkdir()
        restart_all([node for node in nodes if not node.is_alive()])
        until(f"node 3 fails at {name}", lambda name=name: f"{last.directory / name}: " in old_keys(first))
        values.add(value := b"%d" % len(values))
        write(first.address, "events", value)
        assert key.opens([last]) == {True}
        for node in nodes:
            node.kill()
        blocker.rmdir()
    restart_all(nodes)
    await_end(first)
    assert key.opens(nodes) == {False}
    await_values(last.address, "events", values)


@pytest.mark.full_only
def test_rotations_move_no_leader(machines):
    nodes = machines.form(4)
    run(nodes[0], "topics", "create", "orders", "--partitions", 12, "--replication-factor", 3)

    def epochs() -> list[int]:
        with Connection(nodes[0].address) as connection:
            told = connection.call("Metadata", 12, topics=[{"name": "orders"}], allow_auto_topic_creation=False)
        return [partition.leader_epoch for partition in told.topics[0].partitions]

    before = epochs()
    for _ in range(3):
        assert "The old ones no longer work" in run(nodes[3], "cluster", "rotate-keys")
    assert epochs() == before


@pytest.mark.full_only
def test_a_node_that_dies_in_the_middle_is_replaced_by_an_empty_one(machines, tmp_path):
    first, second, dead = machines.form(settings=QUICK)
    key = Key(dead, tmp_path / "old.pem")
    (dead.directory / "node.p12.tmp").mkdir()
    run(first, "cluster", "rotate-keys", "--no-wait")
    until("node 3 cannot switch", lambda: "node.p12: " in old_keys(first))
    until("node 1 has a new join file", lambda: first.join_file.read_text().count("BEGIN CERTIFICATE") > 1)
    dead.kill()
    run(first, "cluster", "quorum", "remove-controller", "--id", 3)
    new = machines.add({**QUICK, "node.id": 3})
    new.join(first)
    await_end(first)
    assert key.opens([first, second, new]) == {False}
    late = machines.add(QUICK)
    flags = late.joining_flags(first)
    flags[flags.index("--join-file") + 1] = dead.directory / "join.key"
    assert re.search("refuses this side's certificate|old join file", refusal(late, *flags))


@pytest.mark.full_only
def test_copies_from_before_a_rotation_are_restored_as_documented(machines, tmp_path):
    nodes = machines.form(settings=QUICK)
    first, second, third = nodes
    create(first.address, "events")
    write(first.address, "events", b"saved")
    for node in nodes:
        node.stop()
        shutil.copytree(node.directory, tmp_path / f"copy-{node.host}")

    def restore(node: Machine) -> None:
        if node.is_alive():
            node.kill()
        shutil.rmtree(node.directory)
        shutil.copytree(tmp_path / f"copy-{node.host}", node.directory)

    restart_all(nodes)
    run(first, "cluster", "rotate-keys")
    newer = shutil.copy(first.directory / "join.key", tmp_path / "newer.key")
    restore(third)
    assert "has missed a key rotation" in refusal(third)
    assert "still runs" in refusal(third, "--recover-quorum")

    for node in nodes:
        restore(node)
    # One of them comes back at another address, with the operator's newer file.
    third.port = free_port(2)
    third.flags = ["--move", "--join", first.controller_address, "--join-file", str(newer), "--host", third.host]
    third.flags += ["--port", str(third.port)]
    restart_all(nodes)
    await_values(third.address, "events", {b"saved"})
    run(third, "cluster", "rotate-keys")

    for node in (second, third):
        node.kill()
    restore(first)
    first.flags = ["--recover-quorum"]
    first.start()
    status = ("cluster", "status", "-b", first.address)
    until("the lost nodes are fenced", lambda: len(re.findall(r"^[23] .*fenced", corelane(*status).stdout, re.M)) == 2)
    until("the survivor leads", lambda: corelane("cluster", "elect", "--unclean", "-b", first.address).returncode == 0)
    await_values(first.address, "events", {b"saved"})
    machines.add({**QUICK, "node.id": 2}).join(first)


@pytest.mark.full_only
def test_a_rotation_waits_for_a_member_of_the_last_release(machines, format_5_program):
    first = machines.form(settings=QUICK)[0]
    old = machines.add(QUICK)
    old.binary = format_5_program
    old.join(first)
    run(first, "cluster", "rotate-keys", "--no-wait")
    until("the report names the node", lambda: "waits for node 4." in old_keys(first))
    old.stop()
    old.binary = Corelane.binary
    old.start()
    await_end(first)
    old.stop()
    old.binary = format_5_program
    old.start()


def test_the_command_names_other_secrets_and_no_client_can_offer_an_authority(machines, tmp_path):
    assert corelane("certificates", tmp_path / "tls").returncode == 0
    own = {"listener.name.ssl.ssl.keystore.location": tmp_path / "tls/broker.pem"}
    (node,) = machines.form(1, own)
    (node.directory / "join.key.next.tmp").mkdir()
    told = run(node, "cluster", "rotate-keys", "--no-wait")
    assert "the secrets in listener.name.ssl.ssl.keystore.location. Replace" in told

    until("the node has answered", lambda: "cannot take part" in old_keys(node))
    configs = [{"name": "corelane.operation.node.1.keys", "operation": 0, "value": "p 1 offer offered AAAA"}]
    with Connection(node.address) as connection:
        resources = [{"type": 4, "name": "", "configs": configs}]
        answer = connection.call("IncrementalAlterConfigs", 1, resources=resources).results[0]
    assert (answer.error, answer.error_message) == (INVALID_REQUEST, "only a node answers in a key rotation")


@pytest.mark.full_only
@pytest.mark.parametrize("command", ["start", "setup"])
def test_a_join_that_a_rotation_has_overtaken_is_repeated_with_the_new_file(machines, tmp_path, command):
    (first,) = machines.form(1)
    late = machines.add()
    settings = tmp_path / "late.properties"
    settings.write_text(f"log.dirs={late.directory}\n")
    set_up = ["setup", "--config", settings, *late.joining_flags(first)]
    assert corelane(*set_up).returncode == 0
    run(first, "cluster", "rotate-keys")
    assert "keys from before a key rotation" in refusal(late)
    if command == "setup":
        assert corelane(*set_up).returncode == 0
        late.start()
    else:
        late.join(first)
    assert (late.directory / "join.key").read_text() == first.join_file.read_text()
