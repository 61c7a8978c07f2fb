"""Are the replicas of a lost node rebuilt once the operator allows it, and only where that is safe?"""

import pytest

from cluster.test_balancing import active, fill, run, shares
from cluster.test_findings import report
from cluster.test_forming import await_output
from cluster.test_sole_replicas import produce, values
from console.browser import Tab, chromium
from console.site import PASSWORD
from harness.batch import small
from harness.cluster import Cluster
from harness.machine import SmallDisk
from harness.session import Session
from harness.waiting import NotYet, until, until_equal
from harness.web import served

AFTER = "corelane.self.healing.after.ms"
THROTTLE = "corelane.self.healing.throttled.rate"
SMALL_FETCHES = {"replica.fetch.max.bytes": 65_536}
OLDER = "Kafka or an older Corelane"
MIB = 1 << 20


def configure(node, settings, status=0):
    return run(node, "configs", "alter", "--broker-defaults", "--add-config", settings, status=status)


def turn_off(node):
    run(node, "configs", "alter", "--broker-defaults", "--delete-config", AFTER)


def await_finding(node, kind, words):
    def is_found():
        findings = report(node)["findings"]
        if not any(it["kind"] == kind and words in it["cause"] for it in findings):
            raise NotYet(findings)
        return True

    until(f"{kind} says {words}", is_found)


def replicas(node):
    return {number: count for number, (count, _) in shares(node).items()}


def records(node):
    return sorted(run(node, "consume", "-t", "t", "--from-beginning", "--exit").splitlines())


@pytest.fixture
def cluster_of(tmp_path, cluster_toolbox, request):
    def make(brokers, controller="corelane"):
        cluster = Cluster(tmp_path, ["corelane"] * brokers, cluster_toolbox, controller=controller)
        request.addfinalizer(cluster.end)
        return cluster

    return make


def test_the_replicas_of_a_dead_controller_are_rebuilt(machines):
    nodes = machines.form(4, SMALL_FETCHES)
    last = nodes[-1]
    fill(last)
    written = records(last)
    before = replicas(last)
    assert "1000" in configure(last, f"{AFTER}=5", status=1)
    assert "knows no setting" in configure(last, "corelane.self-healing.after.ms=2000")
    assert "knows no setting" not in configure(last, f"{AFTER}=2000,{THROTTLE}=1")
    dead = active(nodes)
    dead.kill()
    until("copies begin", lambda: sum(replicas(last).values()) > 36)
    await_finding(last, "healing", f"node {dead.node_id} are being rebuilt")
    assert "self-healing is rebuilding" in run(last, "cluster", "moves", "--cancel", status=1)
    # The throttle has let no copy finish.
    turn_off(last)
    until_equal(lambda: replicas(last), before)

    configure(last, f"{AFTER}=1000,{THROTTLE}={1000 * MIB}")
    until_equal(lambda: replicas(last), {node.node_id: 12 for node in nodes if node is not dead})
    await_finding(last, "healing", f"cluster remove {dead.node_id}")
    await_output(active(nodes), f"self-healing: Node {dead.node_id} has no replica left")
    assert len(written) >= 12_000 and records(last) == written
    assert last.voters() == [1, 2, 3]
    dead.start()
    until("no finding is left", lambda: {it["kind"] for it in report(last)["findings"]} <= {"disk_low"})


@pytest.mark.full_only
def test_an_unclean_election_is_remembered_by_the_next_controller(cluster_of):
    cluster = cluster_of(3).start()
    witness = cluster.brokers[3]
    configure(witness, f"{AFTER}=1000000")
    cluster.create_topic("forked", [1, 2], min_insync_replicas=1)
    cluster.create_topic("sound", [1, 3], min_insync_replicas=1)
    cluster.create_topic("alone", [1])
    cluster.brokers[2].stop()
    cluster.await_isr("forked", 1)
    assert produce(cluster, "forked", b"only on 1") == produce(cluster, "sound", b"on both") == 0
    cluster.kill(1)
    await_finding(witness, "healing_blocked", "Several nodes are away")
    cluster.start_broker(2)
    run(witness, "cluster", "elect", "--unclean", "--topic", "forked")
    cluster.await_leader("forked", 2)
    cluster.controller.kill()
    cluster.controller.start()
    configure(witness, f"{AFTER}=1000")
    cluster.await_isr("sound", 2, 3)
    await_finding(witness, "healing_blocked", "forked-0: an unclean election")
    await_finding(witness, "healing_blocked", "alone-0: no leader")
    assert cluster.partition("forked").replicas == [1, 2]
    assert "self-healing is blocked: Partition" in cluster.controller.log_path.read_text()
    witness.stop()
    assert values(cluster.await_leader("sound", 2), "sound") == [b"on both"]


@pytest.mark.full_only
def test_racks_maintenance_and_a_return_during_the_copy(machines):
    first, *others = nodes = [machines.add({**SMALL_FETCHES, "broker.rack": rack}) for rack in "abcc"]
    first.found()
    for node in others:
        node.join(first)
    first.await_voters(3)
    fill(first)
    before = replicas(first)
    configure(first, f"{AFTER}=1000,{THROTTLE}=1")
    run(first, "cluster", "maintenance", 4)
    nodes[3].stop()
    await_finding(first, "healing_blocked", "Maintenance")
    assert replicas(first) == before
    nodes[3].start()
    run(first, "cluster", "maintenance", 4, "--end")

    nodes[3].kill()
    until("copies begin in its rack", lambda: replicas(first)[3] > before[3])
    nodes[3].start()
    until_equal(lambda: replicas(first), before)

    nodes[1].kill()
    await_finding(first, "healing_blocked", "would crowd another rack")
    assert replicas(first) == before


@pytest.mark.full_only
def test_a_full_disk_gets_neither_new_partitions_nor_rebuilt_replicas(cluster_of, tmp_path, request):
    disk = SmallDisk(tmp_path / "disk", 96 * MIB)
    request.addfinalizer(disk.unmount)
    cluster = cluster_of(3)
    first = cluster.brokers[1]
    cluster.brokers[3].settings["corelane.log.dir.min.free.bytes"] = 24 * MIB
    cluster.brokers[3].live_on(disk)
    cluster.start()
    cluster.create_topic("witness", [3, 1])
    disk.leave(20 * MIB)
    cluster.await_leader("witness", 1)
    run(first, "topics", "create", "t", "--partitions", 6, "--replication-factor", 2)
    cluster.settle()
    assert replicas(first) == {1: 6, 2: 6}
    configure(first, f"{AFTER}=1000")
    cluster.kill(2)
    await_finding(first, "healing_blocked", "too little free space")
    assert replicas(first) == {1: 6, 2: 6}
    assert "being rebuilt" not in str(report(first)["findings"])
    run(first, "cluster", "moves", "--cancel")
    disk.free()
    until_equal(lambda: replicas(first), {1: 6, 3: 6})


@pytest.mark.full_only
def test_the_console_names_the_throttle_of_self_healing(machines):
    first, *_, last = machines.form(4, SMALL_FETCHES)
    fill(last)
    configure(last, f"{AFTER}=1000,{THROTTLE}=1")
    first.kill()
    until("copies begin", lambda: sum(replicas(last).values()) > 36)
    options = ["-b", last.address, "--address", "127.0.0.1:0"]
    with served("console", *options, env={"CORELANE_CONSOLE_PASSWORD": PASSWORD}) as web, chromium() as browser:
        tab = Tab(browser, web.urls["console"]).log_in()
        tab.open("/reassignments")
        tab.sees("are being rebuilt on other brokers. These figures cover only the running copies.")
        tab.sees(THROTTLE)


def test_new_partitions_avoid_a_node_in_maintenance(cluster_of):
    cluster = cluster_of(3).start()
    first = cluster.brokers[1]
    run(first, "cluster", "maintenance", 2)
    for factor in (1, 2, 3):
        shape = ["--partitions", 3, "--replication-factor", factor, "--config", "min.insync.replicas=2"]
        run(first, "topics", "create", f"of-{factor}", *shape)
    cluster.settle()
    assert [shares(first, f"of-{factor}").get(2) for factor in (1, 2, 3)] == [None, None, (3, 0)]
    cluster.brokers[2].stop()
    cluster.settle()
    for topic in ("of-1", "of-2", "of-3"):
        with Session(cluster.leader(topic).address) as session:
            assert session.produce(topic, small(b"taken")).error == 0


@pytest.mark.full_only
def test_a_controller_of_kafka_does_not_ignore_the_setting_silently(cluster_of):
    cluster = cluster_of(1, "kafka").start()
    assert OLDER in configure(cluster.brokers[1], f"{AFTER}=1000", status=1)
    resource = {"type": 4, "name": "", "configs": [{"name": AFTER, "operation": 0, "value": "1000"}]}
    assert cluster.change("IncrementalAlterConfigs", 1, resources=[resource], validate_only=False).results[0].error == 0
    await_finding(cluster.brokers[1], "healing_blocked", OLDER)
