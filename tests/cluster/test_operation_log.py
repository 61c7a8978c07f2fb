"""Does the log name the user who has started or cancelled an operation, at its default level?"""

import re
import subprocess

import pytest

from cluster.test_forming import corelane
from harness.secure_cluster import SecureCluster
from harness.waiting import until

AFTER = "corelane.self.healing.after.ms"
LINE = re.compile(r'corelane::operations: (.*) user="User:(.*)" from=127\.0\.0\.1 .*result=SUCCESS$', re.MULTILINE)


@pytest.fixture(scope="module")
def own(tmp_path_factory, cluster_toolbox):
    """Its controller is dedicated, so each request reaches it in an Envelope of the user `nodes`."""
    directory = tmp_path_factory.mktemp("logged")
    with SecureCluster(directory, ["corelane"] * 3, cluster_toolbox, controller="corelane") as cluster:
        yield cluster.start()


def command(cluster, line, login=None):
    done = corelane(*line.split(), "-b", cluster.client_address, "--command-config", login or cluster.admin)
    cluster.settle()
    return done


def logged(cluster):
    return LINE.findall(cluster.controller.log_path.read_text())


def check(cluster, line, *actions):
    before = len(logged(cluster))
    done = command(cluster, line)
    assert done.returncode == 0, done
    until(line, lambda: {(action, "admin") for action in actions} <= set(logged(cluster)[before:]))


def test_each_operation_has_its_user(own):
    turn_on = f"configs alter --broker-defaults --add-config {AFTER}=900000"
    assert "the rights Alter and AlterConfigs" in command(own, turn_on, own.client_properties).stderr
    check(own, "cluster remove 3 --dry-run")
    check(own, turn_on, "turned self-healing on, after 900000 ms")
    assert [action for action, user in logged(own) if user in ("admin", "alice")] == [
        "turned self-healing on, after 900000 ms"
    ]
    check(own, f"configs alter --broker-defaults --delete-config {AFTER}", "turned self-healing off")
    check(own, "cluster maintenance 2", "requested the maintenance of node 2")
    check(own, "cluster maintenance 2 --end", "ended the maintenance of node 2")

    own.create_topic("t", [1], [1], [1])
    # No copy can finish.
    own.links.refuse(1, 2)
    own.links.refuse(1, 3)
    moved = [f"started the reassignment of t-{index}" for index in range(3)]
    moved.append("set the throttle follower.replication.throttled.rate of broker 2 to 5000")
    check(own, "cluster move --from 1 --to 2 --throttle 5000 --no-wait", *moved)
    check(own, "cluster moves --cancel", *(f"cancelled the reassignment of t-{index}" for index in range(3)))
    throttled = "set the throttle corelane.operation.rate to 7"
    check(own, "cluster balance --throttle 7 --no-wait", "started a balance", throttled)
    check(own, "cluster balance --cancel", "cancelled the balance")
    check(own, "cluster remove 1 --no-wait", "started the removal of node 1")
    check(own, "cluster remove 1 --cancel", "cancelled the removal of node 1")
    own.links.heal()


@pytest.mark.full_only
def test_a_restart_has_its_user(machines, request):
    nodes = machines.form()

    def await_action(action):
        until(action, lambda: any(f'{action} user="User:ANONYMOUS"' in node.output() for node in nodes))

    line = [nodes[0].binary, "cluster", "restart", "--pause", "1h", "-b", nodes[0].address]
    restart = subprocess.Popen(line)
    request.addfinalizer(restart.wait)
    request.addfinalizer(restart.kill)
    await_action("started a rolling restart")
    addresses = ",".join(node.address for node in nodes)
    assert corelane("cluster", "restart", "--cancel", "-b", addresses).returncode == 0
    await_action("cancelled the rolling restart")
