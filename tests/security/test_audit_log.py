"""Does each change and each failed login leave one entry, and does the log hold up under floods and full disks?

`users remove --disconnect` is here too, because it needs the same node.
"""

import base64
import hashlib
import hmac
import os
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest
from confluent_kafka import Consumer, TopicPartition
from logins import secure

from harness.audit import FILE, await_entry, entries
from harness.batch import small
from harness.broker import Corelane, free_port
from harness.connection import Connection
from harness.machine import SmallDisk
from harness.monitoring import scraped
from harness.session import Session
from harness.topics import create_topic
from harness.waiting import until, until_equal
from harness.web import avro, web_broker

TOPIC, BROKER, LOGGER, GROUP = 2, 4, 8, 32
SECRET = "Planted"
LOST = "corelane_audit_lost_entries_total"


def run(*arguments, typed="", status=0):
    done = subprocess.run(
        [Corelane.binary, *map(str, arguments)], input=typed, capture_output=True, text=True, timeout=120, check=False
    )
    assert done.returncode == status, done
    return done


def alter(connection, kind, name, settings):
    configs = [{"name": key, "operation": 0, "value": value} for key, value in settings.items()]
    resources = [{"type": kind, "name": name, "configs": configs}]
    return connection.call("IncrementalAlterConfigs", 1, resources=resources).results[0].error


class Node:
    """Alice is a super user, and Bob has no rights."""

    def __init__(self, brokers, folder):
        self.log, self.admin_port = folder / "audit.log", free_port()
        settings = {
            FILE: self.log,
            "corelane.admin.address": f"127.0.0.1:{self.admin_port}",
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users": "User:alice;User:ANONYMOUS",
            "offsets.topic.num.partitions": 2,
            "connection.failed.authentication.delay.ms": 0,
        }
        self.secure = secure(brokers, "corelane-2", folder, **settings)
        self.broker = self.secure.broker

    def run(self, line, user="alice", password=None, mechanism="PLAIN", **how):
        login = self.secure.properties(mechanism, user, password)
        return run(*line.split(), "-b", self.secure.address, "--command-config", login, **how)

    def check(self, line, typed="", **fields):
        self.run(line, typed=typed)
        entry = await_entry(self.log, **fields)
        assert (entry["user"], entry["from"], entry["result"]) == ("User:alice", "127.0.0.1", "SUCCESS"), entry
        return entry


@pytest.fixture
def node(brokers, tmp_path):
    return Node(brokers, tmp_path)


def test_each_change_has_one_entry_with_its_values(node):
    created = "partitions=2 replicas=1 retention.ms=900000"
    node.check("topics create t --partitions 2 --config retention.ms=900000", action="create topic", new=created)
    setting = {"action": "alter topic setting", "resource": "t", "key": "retention.ms"}
    node.check("configs alter --topic t --add-config retention.ms=800000", **setting, old="900000", new="800000")
    node.check("topics alter t --partitions 3", action="add partitions", resource="t", old="2", new="3")
    node.run("produce t --partition 0", typed="a\nb\nc\n")
    reset = {"action": "reset offset", "resource": "g", "key": "t-0"}
    assert "old" not in node.check("groups reset-offsets g --topic t:0 --to-offset 1 --execute", **reset, new="1")
    node.check("groups reset-offsets g --topic t:0 --to-offset 2 --execute", **reset, old="1", new="2")
    node.check("groups delete g", action="delete group", resource="g")
    node.check("records delete --topic t --offset 2", action="delete records", resource="t", key="0", new="2")
    acl = "--allow-principal User:bob --operation Read --topic t"
    pattern = {"resource": "TOPIC:LITERAL:t", "key": "User:bob"}
    node.check(f"acls add {acl}", action="create acl", **pattern, new="ALLOW READ from *")
    node.check(f"acls remove {acl}", action="delete acl", **pattern, old="ALLOW READ from *")
    node.check("users set carol", typed=SECRET, action="set password", resource="carol", key="SCRAM-SHA-512")
    node.check("users remove carol", action="remove password", resource="carol", old="iterations=4096")
    quota = {"action": "alter quota", "resource": "user=bob", "key": "producer_byte_rate"}
    node.check("quotas set --user bob producer_byte_rate=1000", **quota, new="1000")
    node.check("quotas set --user bob producer_byte_rate=2000", **quota, old="1000", new="2000")
    assert node.check("topics delete t", action="delete topic")["old"].endswith(" partitions=3 retention.ms=800000")
    node.run("topics delete t", user="bob", status=1)
    await_entry(node.log, action="delete topic", user="User:bob", resource="t", result="TOPIC_AUTHORIZATION_FAILED")
    assert "corelane::operations" not in node.broker.log_path.read_text()


def test_changes_at_the_same_time_have_the_values_that_they_replaced(node):
    create_topic(node.broker, "t")

    def change(first):
        with Connection(node.broker.address) as connection:
            for value in range(first, first + 25):
                assert alter(connection, TOPIC, "t", {"retention.ms": str(value)}) == 0

    with ThreadPoolExecutor(4) as threads:
        list(threads.map(change, range(1_000, 5_000, 1_000)))
    until_equal(lambda: len(entries(node.log, key="retention.ms")), 100)
    successors = {entry.get("old"): entry["new"] for entry in entries(node.log, key="retention.ms")}
    assert len(successors) == 100 and None in successors


def test_consumers_and_dry_runs_leave_no_entry(node):
    create_topic(node.broker, "t")
    node.run("produce t", typed="a\n")
    node.run("consume t --group member --from-beginning --max-messages 1")
    consumer = Consumer({"bootstrap.servers": node.broker.address, "group.id": "alone"})
    consumer.commit(offsets=[TopicPartition("t", 0, 1)], asynchronous=False)
    consumer.close()
    with Connection(node.broker.address) as connection:
        connection.call("CreateTopics", 7, topics=[{"name": "tried"}], validate_only=True)
        connection.call("Metadata", 12, topics=[{"name": "last"}], allow_auto_topic_creation=True)
    await_entry(node.log, action="auto-create topic", resource="last", client="raw")
    assert [entry["resource"] for entry in entries(node.log)] == ["t", "last"]


def test_no_entry_has_a_secret_and_the_text_of_a_client_stays_text(brokers):
    broker = brokers.create("corelane-1")
    broker.before = ["env", "RUST_LOG=error"]
    forged = 'x" result=SUCCESS\n2027 INFO corelane::operations: delete topic\u2028'
    with Connection(broker.start().address, client_id=forged) as connection:
        assert alter(connection, LOGGER, "1", {"corelane::operations": "FATAL"}) == 0
        for kind, name, key in [
            (BROKER, "1", "listener.name.plaintext.ssl.keystore.password"),
            (BROKER, "", "sasl.jaas.config"),
            (BROKER, "1", "rsm.config.storage.aws.secret.access.key"),
            (TOPIC, forged, "unknown"),
            (GROUP, forged, forged),
        ]:
            alter(connection, kind, name, {key: SECRET})
    broker.stop()
    lines = [line for line in broker.log_path.read_text().splitlines() if "corelane::operations" in line]
    assert len(lines) == 6 and all(" from=127.0.0.1 " in line for line in lines), lines
    assert 'old="ERROR" new="FATAL" result=SUCCESS' in lines[0]
    assert all('new="[hidden]"' in line and SECRET not in line for line in lines[1:])


@pytest.mark.parametrize("has_logins", [False, True])
def test_a_failed_login_names_the_claimed_account(node, has_logins):
    if has_logins:
        node.broker.stop()
        node.broker.settings["corelane.audit.logins.enable"] = "true"
        node.broker.start()
    node.run("topics list")
    for mechanism in ("PLAIN", "SCRAM-SHA-512"):
        node.run("topics list", user="mallory", password=SECRET, mechanism=mechanism, status=1)
        failed = {"action": "log in", "user": "User:mallory", "key": mechanism, "result": "AUTHENTICATION_FAILED"}
        until(mechanism, lambda failed=failed: entries(node.log, **failed))
    count = scraped(node.admin_port)['corelane_failed_logins_total{protocol="kafka"}']
    until_equal(lambda: len(entries(node.log, user="User:mallory")), count)
    assert bool(entries(node.log, action="log in", user="User:alice", result="SUCCESS")) == has_logins
    assert SECRET not in node.log.read_text()


def scram_session(node, user, bits, before_proof=lambda: None):
    session = Session(node.secure.address)
    digest = f"sha{bits}"
    assert session.call("SaslHandshake", 1, mechanism=f"SCRAM-SHA-{bits}").error == 0
    first = f"n={user},r=nonce"
    challenge = session.call("SaslAuthenticate", 2, auth_bytes=f"n,,{first}".encode()).auth_bytes.decode()
    fields = dict(it.split("=", 1) for it in challenge.split(","))
    salted = hashlib.pbkdf2_hmac(digest, SECRET.encode(), base64.b64decode(fields["s"]), int(fields["i"]))
    key, final = hmac.digest(salted, b"Client Key", digest), f"c=biws,r={fields['r']}"
    signature = hmac.digest(hashlib.new(digest, key).digest(), f"{first},{challenge},{final}".encode(), digest)
    proof = base64.b64encode(bytes(a ^ b for a, b in zip(key, signature, strict=True))).decode()
    before_proof()
    assert session.call("SaslAuthenticate", 2, auth_bytes=f"{final},p={proof}".encode()).error == 0
    return session


def test_disconnect_closes_only_the_connections_of_the_removed_password(node):
    for user in ("carol", "dave"):
        node.run(f"users set {user} --mechanism SCRAM-SHA-256 --mechanism SCRAM-SHA-512", typed=SECRET)
    removed = [scram_session(node, "carol", 512) for _ in range(4)]
    others = [scram_session(node, "carol", 256), scram_session(node, "dave", 512)]
    remove = "users remove carol --mechanism SCRAM-SHA-512"
    assert "connections stay" in node.run(remove).stderr
    node.run(f"{remove} --disconnect", user="bob", status=1)
    assert [session.call("ApiVersions", 0).error for session in removed] == [0] * 4
    assert "Closed 4 connections." in node.run(f"{remove} --disconnect").stdout
    for session in removed:
        session.expect_close()
    await_entry(node.log, action="disconnect user", resource="carol", new="closed=4 followers=0", user="User:alice")
    assert [session.call("ApiVersions", 0).error for session in others] == [0, 0]

    assert "Check the name" in node.run("users remove carlo --disconnect", status=1).stderr
    follower = scram_session(node, "dave", 512)
    node.run("acls add --allow-principal User:dave --operation ClusterAction --cluster")
    follower.call("Fetch", 12, replica_id=2, max_wait_ms=0, topics=[])
    stays = node.run("users remove dave --mechanism SCRAM-SHA-512 --disconnect", status=1)
    assert "1 connection fetched as followers" in stays.stderr and follower.call("ApiVersions", 0).error == 0
    others[1].expect_close()

    of_dave = "users remove dave --mechanism SCRAM-SHA-256 --disconnect"
    late = scram_session(node, "dave", 256, before_proof=lambda: node.run(of_dave))
    late.expect_close()
    assert others[0].call("ApiVersions", 0).error == 0


def test_a_flood_of_failures_is_summed_up_and_rotation_keeps_the_newest_changes(brokers, tmp_path):
    log = tmp_path / "audit.log"
    limits = {"corelane.audit.file.bytes": 65_536, "corelane.audit.files": 3}
    broker = brokers.create("corelane-1", **{FILE: log}, **limits).start()
    with Connection(broker.address) as connection:
        for number in range(2_000):
            assert alter(connection, LOGGER, "1", {"root": "WARN" if number < 1_999 else "ERROR"}) == 0
        connection.call("DeleteTopics", 5, topic_names=[f"absent-{number}" for number in range(5_000)])
    create_topic(broker, "last")
    broker.stop()
    assert sorted(it.name for it in tmp_path.glob("audit*")) == ["audit.log", "audit.log.1", "audit.log.2"]
    assert all(it.stat().st_size <= 65_536 for it in tmp_path.glob("audit*"))
    failures = entries(log, action="delete topic", result="UNKNOWN_TOPIC_OR_PARTITION", user="User:ANONYMOUS")
    assert len(failures) <= 202 and sum(entry.get("count", 1) for entry in failures) == 5_000
    assert entries(log, action="alter log level")[-1]["new"] == "ERROR"
    assert len(entries(log, action="create topic", resource="last")) == 1


def overflow(broker, admin_port):
    """Changes settings until entries are lost, and returns the number of changes. The broker serves all the while."""
    create_topic(broker, "t")
    with Connection(broker.address) as connection, Session(broker.address) as session:
        for count in range(1, 100):
            replicas = ",".join(f"{count}:{number}" for number in range(500))
            keys = [f"{role}.replication.throttled.replicas" for role in ("leader", "follower")]
            configs = [{"name": key, "operation": 0, "value": replicas} for key in keys]
            resources = [{"type": TOPIC, "name": f"wide-{number}", "configs": configs} for number in range(100)]
            results = connection.call("IncrementalAlterConfigs", 1, resources=resources).results
            assert {result.error for result in results} == {0}
            assert session.produce("t", small(b"served")).error == 0
            if scraped(admin_port)[LOST]:
                return 200 * count
    raise AssertionError("the memory of the audit log has no bound")


@pytest.mark.parametrize("fault", ["full disk", "unread pipe"])
def test_a_log_that_takes_nothing_holds_no_request_and_its_gap_is_marked(brokers, tmp_path, request, fault):
    admin_port = free_port()
    broker = brokers.create("corelane-1", **{"corelane.admin.address": f"127.0.0.1:{admin_port}"})
    if fault == "full disk":
        disk = SmallDisk(tmp_path / "disk", 64 << 20)
        request.addfinalizer(disk.unmount)
        broker.before, broker.settings[FILE] = disk.inside, disk.mount_point / "audit.log"
        disk.fill()
        copy = disk.outside(broker.settings[FILE])
    else:
        pipe, copy = tmp_path / "pipe", tmp_path / "copy"
        os.mkfifo(pipe)
        copy.touch()
        broker.before = ["env", "RUST_LOG=off", "sh", "-c", 'exec "$@" 2<>"$0"', pipe]
    with Connection(broker.start().address) as connection:
        connection.call("CreateTopics", 7, topics=[{"name": f"wide-{number}"} for number in range(100)])
    changes = overflow(broker, admin_port)
    lost = scraped(admin_port)[LOST]

    if fault == "full disk":
        disk.free()
    else:
        with open(copy, "wb") as output:
            reader = subprocess.Popen(["cat", pipe], stdout=output)
        request.addfinalizer(reader.wait)
        request.addfinalizer(reader.kill)
    gap = f'"action":"gap","result":"LOST","count":{lost:.0f}}}\n', f": gap result=LOST count={lost:.0f}\n"
    until("the gap is marked", lambda: copy.read_text().endswith(gap))
    assert copy.read_text().count("alter topic setting") + lost == changes
    if fault == "full disk":
        assert len(entries(copy, action="create topic")) == 101
    broker.stop()


def test_entries_leave_room_in_an_unread_pipe_for_the_warnings_of_a_shard(brokers, tmp_path):
    os.mkfifo(tmp_path / "pipe")
    broker = brokers.create("corelane-1")
    broker.before = ["sh", "-c", 'exec "$@" 2<>"$0"', tmp_path / "pipe"]
    create_topic(broker.start(), "t")
    with Connection(broker.address) as connection:
        for _ in range(1_000):
            assert alter(connection, LOGGER, "1", {"root": "WARN"}) == 0
        # This setting has no effect, which the shard logs.
        assert alter(connection, TOPIC, "t", {"preallocate": "true"}) == 0


def test_a_start_refuses_a_file_that_it_cannot_use(brokers, tmp_path):
    for path in ("/dev/stdout", tmp_path / "absent" / "audit.log"):
        with pytest.raises(AssertionError, match=r"the audit log .* cannot be used.*corelane\.audit\.file"):
            brokers.create("corelane-1", **{FILE: path}).start()


def test_the_console_and_the_registry_leave_entries(brokers, tmp_path):
    log = tmp_path / "audit.log"
    web = web_broker(brokers, **{FILE: log})
    assert web.console.send("POST /login", b"user=eve&password=Planted", Origin=web.console.url)[0].status == 403
    assert await_entry(log, action="log in", user="User:eve", key="console")["from"] == "127.0.0.1"
    assert web.console.send("POST /topics", b"name=t", **web.log_in())[0].status == 200
    await_entry(log, action="create topic", resource="t", result="SUCCESS")

    number = web.registry.register("s", avro(a="int"))
    assert web.registry.register("s", avro(a="int")) == number
    web.registry.call("POST /subjects/s", avro(a="int"))
    web.registry.call("PUT /config/s", {"compatibility": "FULL"})
    web.registry.call("PUT /config/s", {"compatibility": "BACKWARD"})
    web.registry.error("POST /subjects/s/versions", avro(a="string"))
    web.registry.call("DELETE /subjects/s/versions/1")
    web.registry.call("DELETE /subjects/s/versions/1?permanent=true")
    await_entry(log, action="register schema", resource="s", key="1", new=f"id={number}", user="User:ANONYMOUS")
    await_entry(log, action="alter schema setting", old="compatibilityLevel=FULL", new="compatibilityLevel=BACKWARD")
    await_entry(log, action="change registry", resource="/subjects/s/versions", result="INCOMPATIBLE")
    for action in ("delete schema", "delete schema permanently"):
        assert await_entry(log, action=action, resource="s", key="1")["from"] == "127.0.0.1"
