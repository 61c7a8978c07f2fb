"""Who has the entry of a forwarded change, does a protected topic stay, and does `--disconnect` reach every broker?"""

import pytest
from confluent_kafka import Producer

from cluster.test_forming import QUICK, corelane
from harness.connection import Connection
from harness.secure_cluster import SecureCluster
from harness.waiting import until

PROTECTION = "corelane.deletion.protection"
POLICY_VIOLATION = 44


@pytest.fixture(scope="module", params=["corelane", "kafka"])
def cluster(request, tmp_path_factory, cluster_toolbox):
    directory = tmp_path_factory.mktemp("audited")
    with SecureCluster(directory, ["corelane"] * 2, cluster_toolbox, controller=request.param) as cluster:
        yield cluster.start()


def command(cluster, line, login=None):
    done = corelane(*line.split(), "-b", cluster.client_address, "--command-config", login or cluster.admin)
    cluster.settle()
    return done


def lines_with(nodes, *parts):
    lines = [line for node in nodes for line in node.log_path.read_text().splitlines()]
    return [line for line in lines if all(part in line for part in parts)]


def test_a_forwarded_change_has_one_entry_with_its_client(cluster):
    assert command(cluster, "topics create audited --config retention.ms=900000").returncode == 0
    change = "configs alter --topic audited --add-config retention.ms=800000"
    for line in (change, "topics delete audited"):
        assert command(cluster, line, cluster.client_properties).returncode == 1
        assert command(cluster, line).returncode == 0
    nodes = [cluster.controller, *cluster.brokers.values()]
    expected = [
        ('create topic user="User:admin"', "result=SUCCESS"),
        ('alter topic setting user="User:alice"', "result=TOPIC_AUTHORIZATION_FAILED"),
        ('alter topic setting user="User:admin"', 'old="900000" new="800000" result=SUCCESS'),
        ('delete topic user="User:alice"', "result=TOPIC_AUTHORIZATION_FAILED"),
        ('delete topic user="User:admin"', "retention.ms=800000"),
    ]
    for parts in expected:
        until(parts[0], lambda parts=parts: lines_with(nodes, 'resource="audited"', *parts))
    assert len(lines_with(nodes, "corelane::operations", 'resource="audited"')) == len(expected)


def test_disconnect_closes_the_connections_of_that_user_at_each_broker(cluster, tmp_path):
    password = tmp_path / "password"
    password.write_text("secret")
    cluster.create_topic("written", [1], [2])
    assert command(cluster, f"users set carol --password-file {password}").returncode == 0
    assert command(cluster, "acls add --allow-principal User:carol --operation Write --topic written").returncode == 0
    producer = Producer(cluster.client_settings | {"sasl.username": "carol", "sasl.password": "secret"})
    for partition in range(2):
        producer.produce("written", b"x", partition=partition)
    assert producer.flush(60) == 0
    done = command(cluster, "users remove carol --disconnect")
    assert done.returncode == 0 and "Removed user carol." in done.stdout, done
    for broker in cluster.brokers.values():
        (line,) = until("it has an entry", lambda it=broker: lines_with([it], "disconnect user", 'resource="carol"'))
        assert "result=SUCCESS" in line and "closed=0" not in line


def test_a_protected_topic_stays_until_its_setting_changes(machines):
    nodes = machines.form(settings=QUICK)
    address = nodes[2].address
    created = ("topics", "create", "ledger", "--config", f"{PROTECTION}=true", "-b", address)
    until("all voters have registered", lambda: corelane(*created).returncode == 0)
    refused = corelane("topics", "delete", "ledger", "-b", address)
    assert refused.returncode == 1 and f"set its {PROTECTION} to false first" in refused.stderr, refused
    nodes[0].kill()
    with Connection(address, timeout_seconds=90) as connection:
        topic_id = connection.call("Metadata", 12, topics=[{"name": "ledger"}]).topics[0].topic_id
        assert connection.call("DeleteTopics", 6, topics=[{"name": None, "topic_id": topic_id}]).topics[0].error == (
            POLICY_VIOLATION
        )
    lifted = corelane("configs", "alter", "--topic", "ledger", "--add-config", f"{PROTECTION}=false", "-b", address)
    assert lifted.returncode == 0, lifted
    assert corelane("topics", "delete", "ledger", "-b", address).returncode == 0


@pytest.mark.full_only
def test_the_protection_is_refused_while_a_voter_runs_the_last_release(machines, format_5_program):
    first, _, old = machines.form(settings=QUICK)
    old.stop()
    old.binary = format_5_program
    old.start()
    refused = corelane("topics", "create", "ledger", "--config", f"{PROTECTION}=true", "-b", first.address)
    assert refused.returncode == 1 and "upgrade all voters" in refused.stderr, refused
