"""`corelane cluster balance` and `corelane cluster remove`, which the active controller carries out."""

import json
import subprocess
from collections import Counter

import pytest

from cluster.test_forming import await_output, corelane, refusal
from harness.broker import Broker, Corelane
from harness.cluster import Cluster
from harness.connection import Connection
from harness.forming import Machine
from harness.voters import describe_quorum
from harness.waiting import CHANGE_SECONDS_MAX, until, until_equal

# On a busy machine, fast failover would move leaders.
STEADY = {"corelane.fast.failover.enable": "false", "replica.fetch.max.bytes": 65_536}
RECORDS = 1_000


def run(through: Broker, *arguments: object, status: int = 0) -> str:
    ended = corelane(*arguments, "-b", through.address)
    assert ended.returncode == status, ended
    return ended.stdout + ended.stderr


def fill(through: Machine) -> None:
    """Each partition needs many fetches, so the lowest throttle holds its copy for minutes."""
    run(through, "topics", "create", "t", "--partitions", 12, "--replication-factor", 3)
    lines = ("x" * 999 + "\n") * RECORDS
    for index in range(12):
        command = [Corelane.binary, "produce", "-t", "t", "--partition", str(index), "-b", through.address]
        command += ["--batch-size", "16384"]
        subprocess.run(command, input=lines, text=True, check=True, timeout=CHANGE_SECONDS_MAX)


def shares(through: Machine, topic: str = "t") -> dict[int, tuple[int, int]]:
    """The replicas and the leaderships of each node."""
    with Connection(through.address) as connection:
        told = connection.call("Metadata", 12, topics=[{"name": topic}], allow_auto_topic_creation=False)
    partitions = told.topics[0].partitions
    leaders = Counter(each.leader_id for each in partitions)
    replicas = Counter(node for each in partitions for node in each.replicas)
    return {node: (count, leaders[node]) for node, count in replicas.items()}


def active(nodes: list[Machine]) -> Machine:
    def find() -> Machine | None:
        quorum = describe_quorum(nodes[-1].address)
        return None if quorum.error else next(node for node in nodes if node.node_id == quorum.leader_id)

    return until("a controller is active", find)


def test_a_fourth_node_gets_its_share_and_then_the_vote_of_the_active_controller(machines):
    nodes = machines.form(settings=STEADY)
    fill(nodes[0])
    assert "has no other broker" in run(nodes[0], "cluster", "remove", 1, status=1)
    assert "there is no broker 9" in run(nodes[0], "cluster", "remove", 9, "--dry-run", status=1)
    new = machines.add(STEADY)
    new.join(nodes[0])
    await_output(new, f"corelane cluster balance -b {new.address}")
    until("all brokers know node 4", lambda: all(new.host in run(node, "cluster", "describe") for node in nodes))
    assert "9 replicas to move" in run(new, "cluster", "balance", "--dry-run")

    run(new, "cluster", "balance", "--throttle", 1, "--no-wait")
    until("copies begin", lambda: 4 in shares(new))
    told = ["leaves out the copies that have begun", "The throttle is 1 B/s"]
    until("a repeat tells of both", lambda: all(it in run(new, "cluster", "balance", "--dry-run") for it in told))
    assert "is cancelled" in run(new, "cluster", "balance", "--cancel")
    until_equal(lambda: shares(new), dict.fromkeys([1, 2, 3], (12, 4)))
    assert "is balanced" in run(new, "cluster", "balance")
    until_equal(lambda: shares(new), dict.fromkeys([1, 2, 3, 4], (9, 3)))

    leaving = active(nodes)
    staying = sorted({1, 2, 3, 4} - {leaving.node_id})
    run(new, "cluster", "remove", leaving.node_id, "--throttle", 1, "--no-wait")
    run(new, "topics", "create", "late", "--partitions", 3)
    until_equal(lambda: sorted(shares(new, "late")), staying)
    assert "has left" in run(leaving, "cluster", "remove", leaving.node_id, "--throttle", "1GiB")
    assert leaving.process.wait(CHANGE_SECONDS_MAX) == 0
    until_equal(lambda: (sorted(shares(new)), new.voters()), (staying, staying))
    assert "was removed from its cluster" in refusal(leaving)

    until("the keys are rotated", lambda: "Old keys" not in corelane("cluster", "status", "-b", new.address).stdout)
    new.join_file = new.directory / "join.key"
    machines.add({**STEADY, "node.id": leaving.node_id}).join(new)


@pytest.mark.full_only
def test_a_balance_waits_for_its_killed_controller_until_that_is_removed(machines):
    nodes = machines.form(settings=STEADY)
    fill(nodes[0])
    new = machines.add(STEADY)
    new.join(nodes[0])
    run(new, "cluster", "balance", "--throttle", 1, "--no-wait")
    until("copies begin", lambda: 4 in shares(new))
    dead = active(nodes)
    dead.kill()
    command = [Corelane.binary, "cluster", "balance", "--throttle", "1GiB", "-b", new.address]
    with subprocess.Popen(["timeout", "120", *command], stdout=subprocess.PIPE, text=True) as watching:
        assert any(f"Node {dead.node_id} is down" in line for line in watching.stdout)
        run(new, "cluster", "remove", dead.node_id)
        assert "is balanced" in watching.stdout.read()
    staying = sorted({1, 2, 3, 4} - {dead.node_id})
    until_equal(lambda: shares(new), dict.fromkeys(staying, (12, 4)))
    assert new.voters() == staying
    assert "was removed from its cluster" in refusal(dead)
    assert list(dead.directory.glob("t-?/*.log")), "a refused start deletes nothing"


@pytest.mark.full_only
def test_a_controller_without_a_broker_removes_a_node_and_kafka_reads_the_result(tmp_path, cluster_toolbox):
    with Cluster(tmp_path, ["corelane"] * 3, cluster_toolbox, controller="corelane") as cluster:
        cluster.start()
        cluster.create_topic("t", [1, 2], [1, 2], [1, 2])
        assert "is balanced" in cluster.corelane("balance")
        first, leaving = cluster.brokers[1], cluster.brokers[3]
        run(first, "cluster", "remove", 3)
        assert leaving.process.wait(CHANGE_SECONDS_MAX) == 0
        del cluster.brokers[3]
        cluster.add_broker(4, "kafka")
        assert "broker 4 runs Kafka" in run(cluster.brokers[4], "cluster", "balance", status=1)
        cluster.change_controller("kafka")
        for through in (first, cluster.brokers[4]):
            assert "controller runs Kafka" in run(through, "cluster", "remove", 2, status=1)


@pytest.mark.full_only
def test_all_commands_plan_by_racks_and_by_the_floor(machines, tmp_path):
    first, *others = (machines.add({**STEADY, "broker.rack": rack}) for rack in "aabc")
    first.found()
    run(first, "topics", "create", "t", "--partitions", 6, "--replication-factor", 1)
    for node in others:
        node.join(first)
    first.await_voters(3)
    command = [Corelane.binary, "produce", "-t", "t", "--partition", "0", "-b", first.address]
    subprocess.run(command, input="x\n", text=True, check=True, timeout=CHANGE_SECONDS_MAX)

    floor = ("configs", "alter", "--broker", 4, "--add-config")
    run(first, *floor, f"corelane.log.dir.min.free.bytes={1 << 60}")
    move = ("cluster", "move", "--from", 1, "--to", 4, "--topic", "t", "--dry-run", "-b", first.address)
    until("the floor counts", lambda: "t-0 does not fit" in corelane(*move).stderr)
    until("grow waits", lambda: "free some space" in run(first, "cluster", "grow", "--timeout", 1, status=1))
    run(first, *floor, "corelane.log.dir.min.free.bytes=-1")
    run(first, "cluster", "grow")
    until_equal(lambda: sorted(shares(first)), [1, 3, 4])

    topics = tmp_path / "topics.json"
    topics.write_text('{"topics": [{"topic": "t"}], "version": 1}')
    corelane("kafka-home", tmp_path / "kafka")
    tool = [tmp_path / "kafka/bin/kafka-reassign-partitions.sh", "--bootstrap-server", first.address, "--generate"]

    def generate(*arguments: str) -> subprocess.CompletedProcess:
        command = [*tool, "--topics-to-move-json-file", topics, "--broker-list", *arguments]
        return subprocess.run(command, capture_output=True, text=True, timeout=CHANGE_SECONDS_MAX, check=False)

    def proposed(*arguments: str) -> set[tuple[int, ...]]:
        plan = json.loads(generate(*arguments).stdout.splitlines()[-1])
        return {tuple(sorted(each["replicas"])) for each in plan["partitions"]}

    assert proposed("2,3,4") == {(2, 3, 4)}
    assert proposed("1,2,3,4") == {(1, 3, 4), (2, 3, 4)}
    assert proposed("1,2,3,4", "--disable-rack-aware") & {(1, 2, 3), (1, 2, 4)}
    assert generate("1,2").returncode == 1


@pytest.mark.full_only
def test_a_removal_keeps_the_racks_or_says_that_it_cannot(machines):
    first, second, third, new = (machines.add({**STEADY, "broker.rack": rack}) for rack in "abca")
    first.found()
    second.join(first)
    third.join(first)
    first.await_voters(3)
    fill(first)
    new.join(first)
    machines.add({**STEADY, "broker.rack": "b"}).join(first)
    assert "12 partitions will span fewer racks" in run(first, "cluster", "remove", 3, "--dry-run")
    run(first, "cluster", "maintenance", 4)
    assert "leave its rack while 4 is away" in run(first, "cluster", "remove", 1, status=1)
    run(first, "cluster", "maintenance", 4, "--end")
    run(new, "cluster", "remove", 1, "--throttle", 1, "--no-wait")
    until("copies begin", lambda: 4 in shares(new))
    assert "would start its moves again" in run(new, "cluster", "moves", "--cancel", status=1)
    run(new, "cluster", "remove", 1, "--throttle", "1GiB")
    until_equal(lambda: sorted(shares(new)), [2, 3, 4])
