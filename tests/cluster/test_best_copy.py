"""Does the most complete replica lead when no replica is known to be complete?"""

import json
import os
import shutil

import pytest

from cluster.test_forming import corelane
from harness.batch import decode_all, small
from harness.session import Session
from harness.voting_cluster import VotingCluster
from harness.waiting import until

ALL = [1, 2, 3]
BOTH = [b"early", b"late"]


@pytest.fixture
def start(tmp_path, cluster_toolbox):
    """Starts three brokers, which are also the static voters unless others are named."""
    made = []

    def make(voters=tuple(ALL)):
        made.append(VotingCluster(tmp_path, "corelane", cluster_toolbox, voters, has_static_voters=True))
        return made[-1].start()

    yield make
    for cluster in made:
        cluster.end()


def write(cluster, topic, value):
    def is_acknowledged():
        with Session(cluster.await_leader(topic, *ALL).address) as session:
            return session.produce(topic, small(value)).error == 0

    until(f"{topic} takes a record", is_acknowledged)


def kept(cluster, topic):
    """The values on all replicas, once these are in sync. A write may have been repeated."""
    cluster.await_isr(topic, *ALL)
    return sorted({value for batch in decode_all(cluster.await_equal_logs(topic)) for value in batch.values})


def output(cluster):
    return "".join(node.log_path.read_text() for node in cluster.nodes.values())


def turn_off_eligible_replicas(cluster):
    update = {"feature": "eligible.leader.replicas.version", "level": 0, "upgrade_type": 2}
    assert cluster.change("UpdateFeatures", 1, updates=[update]).error == 0


def start_together(cluster, *numbers):
    for number in numbers:
        cluster.spawn(cluster.nodes[number])
    for number in numbers:
        cluster.nodes[number].wait_until_ready()


@pytest.mark.parametrize(
    ("damage", "has_elr"),
    [
        ("restored", True),
        ("emptied", True),
        ("tail", True),
        ("tail", False),
        pytest.param("restored", False, marks=pytest.mark.full_only),
        pytest.param("emptied", False, marks=pytest.mark.full_only),
    ],
)
def test_the_last_node_to_return_from_an_outage_erases_nothing(start, tmp_path, damage, has_elr):
    cluster = start()
    last = cluster.brokers[3]
    if not has_elr:
        turn_off_eligible_replicas(cluster)
    cluster.create_topic("t", ALL, min_insync_replicas=2)
    write(cluster, "t", b"early")
    early_bytes = len(cluster.await_equal_logs("t"))
    if damage == "restored":
        last.stop()
        shutil.copytree(last.directory, tmp_path / "copy")
        cluster.start_broker(3)
    write(cluster, "t", b"late")
    assert kept(cluster, "t") == BOTH
    for number in ALL:
        cluster.pause(number)
    for number in ALL:
        cluster.kill(number)

    if damage == "restored":
        shutil.rmtree(last.directory)
        shutil.copytree(tmp_path / "copy", last.directory)
    elif damage == "emptied":
        last.format(cluster.id, cluster.toolbox)
    else:
        os.truncate(next(last.directory.glob("t-0/*.log")), early_bytes)
    start_together(cluster, 1, 2)
    cluster.start_broker(3)
    assert kept(cluster, "t") == BOTH
    assert "unclean election in t-0" in output(cluster)


def empty_the_last_leader(cluster, has_elr):
    """Broker 1 has a new disk, and broker 3 lacks a record. Only broker 2 has both, and is down."""
    if not has_elr:
        turn_off_eligible_replicas(cluster)
    cluster.create_topic("sole", [1])
    cluster.create_topic("t", ALL, min_insync_replicas=1)
    write(cluster, "t", b"early")
    cluster.brokers[3].stop()
    write(cluster, "t", b"late")
    until("broker 2 has all records", lambda: cluster.log(2, "t") == cluster.log(1, "t"))
    cluster.brokers[2].stop()
    cluster.brokers[1].stop()
    cluster.brokers[1].format(cluster.id, cluster.toolbox)

    start_together(cluster, 1, 3)
    write(cluster, "sole", b"anew")
    until("the controller tells of the wait", lambda: "wait for a leader" in output(cluster))
    assert cluster.partition("t").leader_id == -1


@pytest.mark.parametrize("has_elr", [False, pytest.param(True, marks=pytest.mark.full_only)])
def test_a_last_leader_with_a_new_disk_waits_for_all_other_replicas(start, has_elr):
    cluster = start(voters=(100,))
    empty_the_last_leader(cluster, has_elr)
    cluster.start_broker(2)
    assert kept(cluster, "t") == BOTH


@pytest.mark.full_only
def test_a_controller_of_kafka_takes_over_a_waiting_partition(start):
    cluster = start(voters=(100,))
    empty_the_last_leader(cluster, has_elr=False)
    cluster.change_program(100, "kafka")
    elect = ["cluster", "elect", "--unclean", "-b", cluster.brokers[2].address]
    assert "has no dry run" in corelane(*elect, "--dry-run").stderr
    assert cluster.partition("t").leader_id == -1
    cluster.brokers[1].stop()
    assert "not compared" in corelane(*elect).stderr
    cluster.start_broker(1)
    assert kept(cluster, "t") == BOTH


def test_the_command_and_the_setting_elect_the_best_running_replica(start):
    cluster = start(voters=(100,))
    topics = ["asked", "by-setting"]
    for topic in topics:
        cluster.create_topic(topic, ALL, min_insync_replicas=1)
        write(cluster, topic, b"early")
    cluster.brokers[1].stop()
    for topic in topics:
        write(cluster, topic, b"late")
    until("2 and 3 have all records", lambda: all(cluster.log(2, each) == cluster.log(3, each) for each in topics))
    cluster.brokers[2].stop()
    cluster.brokers[3].stop()
    start_together(cluster, 1, 2)

    plan = [json.loads(line) for line in cluster.corelane("elect", "--unclean", "--dry-run", "--json").splitlines()]
    assert [(row["topic"], row["partition"], row["leader"]) for row in plan] == [(topic, 0, 2) for topic in topics]
    assert "asked-0: broker 2 (broker 1 ends at offset" in cluster.corelane("elect", "--unclean", "--dry-run")
    address = cluster.brokers[1].address
    assert "topic absent" in corelane("cluster", "elect", "--unclean", "--topic", "absent", "-b", address).stderr
    assert "unclean election" not in output(cluster)
    assert cluster.corelane("elect", "--unclean", "--topic", "asked") == "Partitions with a new leader: 1\n"
    assert cluster.partition("by-setting").leader_id == -1
    entry = 'forced an unclean leader election of asked-0 user="User:ANONYMOUS"'
    until("the election is audited", lambda: entry in output(cluster))
    assert output(cluster).count("forced an unclean") == 1

    setting = "unclean.leader.election.enable=true"
    altered = corelane("configs", "alter", "--topic", "by-setting", "--add-config", setting, "-b", address)
    assert altered.returncode == 0, altered
    # The next periodic election is minutes away. A broker that is unfenced causes one too.
    cluster.brokers[1].stop()
    cluster.start_broker(1)
    cluster.await_leader("by-setting", 1, 2)
    cluster.start_broker(3)
    assert [kept(cluster, topic) for topic in topics] == [BOTH, BOTH]
