"""Do the log and `cluster status` stay useful when a node returns to many partitions?"""

import re
import shutil

from cluster.test_forming import QUICK, corelane
from cluster.test_forming_guards import create_on
from harness.waiting import until

PARTITIONS = 30
ADVICE = "corelane cluster elect"


def status(node):
    return corelane("cluster", "status", "-b", node.address).stdout


def await_in_sync(node):
    until("all replicas are in sync", lambda: "All replicas are in sync" in status(node))


def test_the_status_suggests_an_election_if_one_broker_leads_for_the_others(machines):
    first, second, _ = machines.form(settings=QUICK)
    for index in range(PARTITIONS):
        create_on(first, f"t{index}", 2, 1, 3)
    await_in_sync(first)
    assert ADVICE not in status(first)
    second.stop()
    second.start()
    await_in_sync(first)
    assert ADVICE in status(first)
    assert corelane("cluster", "elect", "-b", first.address).returncode == 0
    until("the advice ends", lambda: ADVICE not in status(first))


def test_a_replacement_warns_of_only_a_few_missing_logs(machines):
    first, _, third = machines.form(settings=QUICK)
    assert corelane("topics", "create", "t", "--partitions", PARTITIONS, "-b", first.address).returncode == 0
    until("the node has its logs", lambda: len(list(third.directory.glob("t-*"))) == PARTITIONS)
    third.kill()
    shutil.rmtree(third.directory)
    until("the node is fenced", lambda: re.search(r"^3 .* fenced", status(first), re.MULTILINE))
    until("its vote is removed", lambda: corelane(
        "cluster", "quorum", "remove-controller", "--id", 3, "-b", first.address
    ).returncode == 0)
    replacement = machines.add({**QUICK, "node.id": 3})
    replacement.join(first)
    await_in_sync(first)
    assert replacement.output().count("log is missing or has lost its end") == 5
    assert replacement.output().count("further logs are missing") == 1
