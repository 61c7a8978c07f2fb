"""`corelane cluster restart` and `cluster maintenance`."""

import contextlib
import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from cluster.test_forming import AUTHORIZER, corelane
from harness.broker import Corelane
from harness.cluster import Cluster
from harness.connection import Connection
from harness.formed_cluster import FormedCluster
from harness.waiting import until, until_equal

# A busy machine must neither fence a node nor depose the controller.
PATIENT = {"broker.session.timeout.ms": 90_000, "controller.quorum.fetch.timeout.ms": 20_000}
UNSAFE = "the cluster cannot spare this node"


class Voters(FormedCluster):
    place_topic = Cluster.create_topic

    def change(self, name, version, **fields):
        with Connection(self.running()[0].address) as connection:
            return connection.call(name, version, **fields)


def form(machines, program, **settings):
    """Three voters, each with a settings file. Each is the preferred leader of one partition of t."""
    first, *others = (machines.add(settings) for _ in range(3))
    for machine in machines.all:
        machine.binary, machine.file = program, Path(f"{machine.directory}.properties")
        machine.file.touch()
        machine.command = lambda it=machine: [*type(it).command(it), "--config", str(it.file)]
    first.found()
    for machine in others:
        machine.join(first)
    first.await_voters(3)
    cluster = Voters(machines.all)
    cluster.place_topic("t", [1, 2, 3], [2, 3, 1], [3, 1, 2], min_insync_replicas=2)
    return cluster


def leaders(cluster):
    """Those of t, if all brokers agree."""
    first, *others = ([cluster.partition("t", index, it).leader_id for index in range(3)] for it in cluster.running())
    return first if all(other == first for other in others) else None


def starts(cluster):
    return [node.log_path.read_text().count("\nready in ") for node in cluster.brokers.values()]


def refusal(cluster, *arguments):
    done = corelane("cluster", *arguments, "-b", cluster.brokers[1].address)
    assert done.returncode == 1, done
    return done.stderr


@contextlib.contextmanager
def running(address, *arguments):
    line = [Corelane.binary, "cluster", *map(str, arguments), "--timeout=2m", "-b", address]
    with subprocess.Popen(line, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as command:
        try:
            yield command
        finally:
            command.kill()


def read_until(command, pattern):
    lines = []
    for line in command.stdout:
        if found := re.search(pattern, line):
            return found
        lines.append(line)
    raise AssertionError(f"no line has {pattern}: {lines}")


def install(path):
    """As a package does it: the running file is deleted."""
    shutil.copy(Corelane.binary, path.with_suffix(".new"))
    path.with_suffix(".new").rename(path)


def test_an_upgrade_is_an_install_and_one_command(machines, tmp_path):
    install(program := tmp_path / "corelane")
    cluster = form(machines, program, **PATIENT)
    machines.all[0].join_file.unlink()
    program.unlink()
    assert f"node 2 does not restart: {program}: No such file" in refusal(cluster, "restart")
    install(program)
    cluster.brokers[2].file.write_text("num.partitions=many\n")
    assert "num.partitions" in refusal(cluster, "restart")
    assert starts(cluster) == [1, 1, 1]

    cluster.brokers[2].file.write_text("num.partitions=7\n")
    done = corelane("cluster", "restart", "-b", cluster.brokers[1].address)
    assert done.returncode == 0, done
    until_equal(lambda: starts(cluster), [2, 2, 2])
    until_equal(lambda: leaders(cluster), [1, 2, 3])
    for machine in machines.all:
        process = Path(f"/proc/{machine.process.pid}")
        assert (process / "exe").readlink() == program
        assert not re.search("--join|--cluster", (process / "cmdline").read_text())
        assert os.sched_getaffinity(machine.process.pid) == os.sched_getaffinity(0)
        assert UNSAFE not in machine.output()
    program.unlink()


def test_a_node_goes_only_when_it_can_be_spared(machines):
    cluster = form(machines, Corelane.binary, **PATIENT)
    assert "there is no node 9" in refusal(cluster, "maintenance", 9)
    cluster.place_topic("lonely", [2])
    assert "min.insync.replicas: lonely" in refusal(cluster, "restart")
    cluster.run("cluster", "maintenance", 2, "--force")
    until_equal(lambda: leaders(cluster), [1, 3, 3])
    assert "node 2 is in maintenance" in refusal(cluster, "restart", "--force")
    cluster.brokers[2].stop()
    assert UNSAFE in cluster.brokers[2].output()

    with running(cluster.address, "maintenance", 3) as second:
        read_until(second, "node 2 is in maintenance")
        cluster.brokers[2].start()
        cluster.run("cluster", "maintenance", 2, "--end")
        assert second.wait() == 0, second.stdout.read()
    until_equal(lambda: leaders(cluster), [1, 2, 1])
    cluster.brokers[3].stop()
    assert UNSAFE not in cluster.brokers[3].output()
    cluster.await_isr("t", 1, 2)
    cluster.brokers[2].process.terminate()
    until("node 2 warns", lambda: re.search("needs it while (voter|broker) 3", cluster.brokers[2].output()))


@pytest.mark.full_only
def test_a_restart_outlasts_its_command_and_the_controller(machines, work_on):
    cluster = form(machines, Corelane.binary)
    work = work_on(cluster, 200)
    work.await_progress()
    controller = cluster.brokers[cluster.active_controller()]
    with running(cluster.address, "restart") as command:
        read_until(command, "The controller restarts")
        controller.kill()
    with running(cluster.address, "restart") as command:
        read_until(command, "running already")
        controller.start()
        assert command.wait() == 0, command.stdout.read()
    until_equal(lambda: sorted(starts(cluster)), [2, 2, 3])
    work.await_progress()
    work.finish()


@pytest.mark.full_only
def test_a_waiting_restart_is_cancelled_and_needs_the_right_to_alter(machines):
    acls = {"authorizer.class.name": AUTHORIZER, "allow.everyone.if.no.acl.found": "true"}
    cluster = form(machines, Corelane.binary, **PATIENT, **acls)
    cluster.brokers[3].stop()
    with running(cluster.address, "restart") as command:
        read_until(command, "node 2: the quorum needs it while voter 3 is away")
        cluster.run("cluster", "restart", "--cancel")
        cluster.brokers[3].start()
        assert command.wait() == 1
    assert starts(cluster) == [1, 1, 2]
    rights = ["--operation=Describe", "--operation=AlterConfigs"]
    cluster.run("acls", "add", "--cluster", "--allow-principal=User:ANONYMOUS", *rights)
    assert "needs the rights Alter" in refusal(cluster, "restart")


def obey(cluster, count, restart, *flags):
    """Makes the manual restarts that the command asks for, and returns their order."""
    order = []
    with running(cluster.running()[-1].address, "restart", *flags) as command:
        for _ in range(count):
            order.append(int(read_until(command, r"^Restart node (\d+) now")[1]))
            restart(order[-1])
        assert command.wait() == 0, command.stdout.read()
    return order


def test_a_cluster_of_the_last_release_is_upgraded_by_hand_under_load(machines, format_5_program, work_on):
    cluster = form(machines, format_5_program)
    cluster.has_had_other_brokers = True
    work = work_on(cluster, 200)
    work.await_progress()

    def upgrade(number):
        work.await_progress()
        cluster.brokers[number].stop()
        cluster.brokers[number].binary = Corelane.binary
        cluster.brokers[number].start()

    assert sorted(obey(cluster, 3, upgrade, "--manual")) == [1, 2, 3]
    until_equal(lambda: leaders(cluster), [1, 2, 3])
    cluster.run("cluster", "restart")
    until_equal(lambda: starts(cluster), [3, 3, 3])
    work.await_progress()
    work.finish()


@pytest.mark.full_only
@pytest.mark.parametrize("controller", ["kafka", "corelane"])
def test_nodes_beside_kafka(tmp_path, cluster_toolbox, controller):
    cluster = Cluster(tmp_path, ["kafka", "corelane", "corelane"], cluster_toolbox, controller=controller)

    def restart(number):
        node = cluster.brokers.get(number, cluster.controller)
        node.stop()
        node.start()

    with cluster:
        cluster.start().create_topic("t", [1, 2, 3], [2, 3, 1], [3, 1, 2], min_insync_replicas=2)
        assert "fewer than three voters" in refusal(cluster, "restart")
        manual = [1, 2, 3, cluster.controller.node_id] if controller == "kafka" else [1]
        assert obey(cluster, len(manual), restart, "--force") == manual
        until_equal(lambda: starts(cluster)[1:], [2, 2])
        until_equal(lambda: leaders(cluster), [1, 2, 3])
