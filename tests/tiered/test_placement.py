"""Do tiered replicas stay away from a broker without tiered storage, and does a growing node replicate its metadata?"""

import pytest

from cluster.test_forming import corelane
from harness.connection import Connection
from harness.formed_cluster import FormedCluster
from harness.forming import Machines
from harness.waiting import until
from tiered.logs import Log, tiered_settings

METADATA_TOPIC = "__remote_log_metadata"
TIERED = "--config=remote.storage.enable=true"
INVALID_REPLICA_ASSIGNMENT = 39


@pytest.fixture
def machines(tmp_path):
    with Machines(tmp_path) as machines:
        yield machines


def partitions(machine, topic):
    with Connection(machine.address) as connection:
        return connection.call("Metadata", 7, topics=[{"name": topic}]).topics[0].partitions


def holders(machine, topic):
    return {replica for partition in partitions(machine, topic) for replica in partition.replicas}


def refusal(machine, *arguments):
    done = corelane(*arguments, "-b", machine.address)
    assert done.returncode != 0, done
    return done.stdout + done.stderr


def test_a_broker_without_tiering_gets_only_other_topics(machines, store):
    first, _ = machines.form(2, tiered_settings(store))
    cluster = FormedCluster(machines.all)
    shape = ["--partitions", 6, "--replication-factor", 1]
    cluster.run("topics", "create", "tiered", *shape, TIERED)
    cluster.run("topics", "create", "plain", *shape)
    third = machines.add()
    third.join(first)
    first.await_voters(3)

    turn_on = ["configs", "alter", "--topic", "plain", "--add-config", "remote.storage.enable=true"]
    for arguments in (turn_on, ["topics", "create", "new", TIERED]):
        text = refusal(first, *arguments)
        assert "Broker 3 has tiered storage off" in text and "remote.log.storage.system.enable=true" in text
    with Connection(first.address) as connection:
        topics = [{"name": "tiered", "partitions": [{"index": 0, "replicas": [3]}]}]
        moved = connection.call("AlterPartitionReassignments", 0, topics=topics)
        assert moved.topics[0].partitions[0].error == INVALID_REPLICA_ASSIGNMENT
    cluster.run("topics", "alter", "tiered", "--partitions", 12)
    planned = cluster.run("cluster", "balance", "--dry-run")
    rows = [line.split() for line in planned.splitlines()]
    assert {row[0] for row in rows if row[3:4] == ["3"]} - {METADATA_TOPIC} == {"plain"}, planned
    cluster.run("cluster", "balance")
    assert (holders(first, "tiered"), holders(first, "plain")) == ({1, 2}, {1, 2, 3})

    third.stop()
    third.settings |= tiered_settings(store)
    third.start()
    cluster.run(*turn_on)


@pytest.mark.full_only
def test_a_single_node_that_grows_replicates_the_list_of_segments(machines, store):
    first, *others = (machines.add(tiered_settings(store)) for _ in range(3))
    first.start()
    log = Log.create(first, "kept")
    end = log.fill(4)
    log.await_tiered()
    first.stop()
    first.found()
    for machine in others:
        machine.join(first)
    cluster = FormedCluster(machines.all)
    cluster.run("cluster", "grow")
    assert {len(partition.isr) for partition in partitions(first, METADATA_TOPIC)} == {3}
    assert "DYNAMIC_TOPIC_CONFIG:min.insync.replicas=2" in cluster.run("configs", "describe", "--topic", METADATA_TOPIC)

    first.stop()
    running = {machine.node_id: machine for machine in others}
    leader = until("another broker leads", lambda: running.get(partitions(others[0], log.topic)[0].leader_id))
    Log(leader, log.topic).check(0, end)
