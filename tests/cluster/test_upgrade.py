"""Do brokers of the last release and of this version work in one cluster, and can an upgrade under load be undone?"""

import pytest

from harness.broker import Corelane
from harness.cluster import KINDS, Cluster
from harness.nodes import CorelaneBroker
from harness.waiting import until

RECORDS_PER_SECOND = 300
TOO_OLD = "runs a Corelane from before format version 5"


@pytest.fixture
def released_cluster(format_5_program, tmp_path, cluster_toolbox, monkeypatch):
    monkeypatch.setitem(KINDS, "released", type("ReleasedBroker", (CorelaneBroker,), {"binary": format_5_program}))
    with Cluster(tmp_path, ["released"] * 3, cluster_toolbox) as cluster:
        yield cluster.start()


def test_an_upgrade_can_be_undone(released_cluster, work_on):
    cluster = released_cluster
    work = work_on(cluster, RECORDS_PER_SECOND)
    for version in ("corelane", "released"):
        for number in (1, 2, 3):
            cluster.change_program(number, version)
            for topic in work.topics:
                for partition in range(3):
                    cluster.await_isr(topic, 1, 2, 3, index=partition)
            work.await_progress()
    work.finish()


def test_a_broker_of_format_4_is_refused_until_it_is_upgraded(released_program, tmp_path, cluster_toolbox):
    with Cluster(tmp_path, ["corelane"], cluster_toolbox, controller="corelane") as cluster:
        broker = cluster.start().brokers[1]
        broker.stop()
        broker.binary = released_program
        cluster.spawn(broker)
        refusal = f"broker 1 is refused: it {TOO_OLD}"
        until("the controller refuses it", lambda: refusal in cluster.controller.log_path.read_text())
        broker.kill()
        broker.binary = Corelane.binary
        cluster.start_broker(1)


def test_a_node_does_not_start_under_a_controller_of_format_4_and_all_upgrade_at_once(machines, released_program):
    nodes = first, *others = [machines.add() for _ in range(3)]
    for node in nodes:
        node.binary = released_program
    first.found()
    for node in others:
        node.join(first)
    first.await_voters(3)
    *old, upgraded = nodes
    upgraded.stop()
    upgraded.binary = Corelane.binary
    upgraded.spawn()
    until("its start ends", lambda: not upgraded.is_alive())
    assert upgraded.process.returncode == 1 and TOO_OLD in upgraded.output()
    upgraded.process = None
    for node in old:
        node.kill()
        node.binary = Corelane.binary
    for node in nodes:
        node.spawn()
    for node in nodes:
        node.wait_until_ready()
