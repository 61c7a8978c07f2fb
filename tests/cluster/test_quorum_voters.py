"""Can an operator change the voters of a running cluster with Kafka's tools, and recover when most are gone?"""

import pytest

from harness.batch import small
from harness.quorum import BOOTSTRAP_SERVERS, VOTERS
from harness.session import Session
from harness.voters import as_text, directory_id
from harness.waiting import until, until_equal

pytestmark = pytest.mark.full_only

RECORDS_PER_SECOND = 300
JOINING = ("--no-initial-controllers",)


def directory_ids(cluster) -> dict[int, str]:
    return {it.replica_id: as_text(it.directory_id) for it in cluster.quorum().current_voters}


def start_anew(cluster, voter) -> None:
    voter.format_options = JOINING
    voter.format(cluster.id, cluster.toolbox)
    cluster.start_nodes(voter.node_id)
    cluster.await_caught_up(voter.node_id)


def add(cluster, voter, through: int = 0) -> None:
    cluster.tool("kafka-metadata-quorum", "--command-config", voter.properties_path, "add-controller", through=through)
    assert directory_ids(cluster)[voter.node_id] == directory_id(voter)


def remove(cluster, number: int, through: int = 0) -> None:
    named = ("--controller-id", number, f"--controller-directory-id={directory_ids(cluster)[number]}")
    cluster.tool("kafka-metadata-quorum", "remove-controller", *named, through=through)
    until("the voter is gone", lambda: number not in cluster.voter_ids())


def assert_votes(cluster, voter) -> None:
    """Stops another of three voters, so that no change is committed without this one."""
    other = next(it for it in (cluster.active(), *cluster.standbys()) if it is not voter)
    other.stop()
    cluster.create_topic(f"with-{voter.node_id}", [cluster.running()[0].node_id])


@pytest.mark.parametrize("way", ["by hand", "auto-join"])
def test_a_dead_voter_is_replaced(quorum_with, work_on, way):
    cluster = quorum_with(is_static=False).start()
    work = work_on(cluster, RECORDS_PER_SECOND)
    work.await_progress()
    dead, through = cluster.active(), cluster.standbys()[0].node_id
    dead.kill()
    if way == "by hand":
        remove(cluster, dead.node_id, through)
        start_anew(cluster, dead)
        assert dead.node_id not in cluster.voter_ids()
        add(cluster, dead, through)
    else:
        dead.settings["controller.quorum.auto.join.enable"] = "true"
        start_anew(cluster, dead)
        until_equal(lambda: directory_ids(cluster).get(dead.node_id), directory_id(dead))
    assert cluster.voter_ids() == {1, 2, 3}
    for topic in work.topics:
        for index in range(3):
            cluster.await_isr(topic, 1, 2, 3, index=index)
    assert_votes(cluster, dead)
    cluster.repair()
    work.await_progress()
    work.finish()


def test_static_voters_become_dynamic_and_lose_their_leader(quorum_with):
    cluster = quorum_with(is_combined=False, brokers=["corelane"]).start()
    cluster.create_topic("before", [1])
    cluster.tool("kafka-features", "upgrade", "--feature", "kraft.version=1", through=1)
    until_equal(lambda: directory_ids(cluster), {number: directory_id(it) for number, it in cluster.voters.items()})
    cluster.name_voters([101, 102, 103], is_static=False)
    for number in (101, 102, 103, 1):
        cluster.nodes[number].stop()
        cluster.start_nodes(number)
    newcomer = cluster.place_voter(104)
    start_anew(cluster, newcomer)
    add(cluster, newcomer)
    leader = cluster.active()
    remove(cluster, leader.node_id)
    assert cluster.voter_ids() == {101, 102, 103, 104} - {leader.node_id}
    leader.stop()
    assert_votes(cluster, newcomer)
    assert cluster.partitions("before") == 1


def test_a_new_voter_gets_a_snapshot(quorum_with):
    short = {"internal.metadata.log.segment.bytes": 1_024, "metadata.max.retention.bytes": 1}
    cluster = quorum_with(is_combined=False, is_static=False, brokers=["corelane"], settings=short).start()
    cluster.create_topic("early", *[[1]] * 20)
    first_segments = [voter.metadata_directory / f"{0:020}.log" for voter in cluster.voters.values()]
    until("the logs have lost their beginning", lambda: not any(path.exists() for path in first_segments), 120)
    old = list(cluster.voters)
    newcomer = cluster.place_voter(104)
    start_anew(cluster, newcomer)
    add(cluster, newcomer)
    assert not (newcomer.metadata_directory / f"{0:020}.log").exists()
    # Its own files have to be enough from here on.
    newcomer.kill()
    cluster.start_nodes(104)
    for number in old:
        remove(cluster, number)
    for number in old:
        cluster.voters[number].stop()
    assert cluster.active() is newcomer
    assert cluster.change("CreatePartitions", 3, topics=[{"name": "early", "count": 21}]).results[0].error == 0
    assert cluster.partitions("early") == 21


@pytest.mark.parametrize("is_static", [True, False], ids=["static", "dynamic"])
def test_a_survivor_recovers_the_quorum_for_a_broker_that_keeps_running(quorum_with, is_static):
    cluster = quorum_with(is_combined=False, is_static=is_static, brokers=["corelane"]).start()
    cluster.create_topic("orders", [1])
    with Session(cluster.brokers[1].address) as session:
        assert session.produce("orders", small(b"before")).error == 0
    survivor, lost = cluster.standbys()
    cluster.await_caught_up()
    cluster.active().kill()
    lost.kill()
    survivor.stop()
    survivor.start_options = ["--recover-quorum"]
    if is_static:
        assert f"replace {VOTERS} with {BOOTSTRAP_SERVERS}" in survivor.refusal()
        cluster.name_voters(cluster.voters, is_static=False)
    cluster.start_nodes(survivor.node_id)
    assert cluster.voter_ids() == {survivor.node_id}
    cluster.create_topic("after", [1])

    survivor.stop()
    survivor.start_options = []
    cluster.start_nodes(survivor.node_id)
    start_anew(cluster, lost)
    add(cluster, lost)
    assert (cluster.voter_ids(), cluster.partitions("after")) == ({survivor.node_id, lost.node_id}, 1)
    with Session(cluster.await_leader("orders", 1).address) as session:
        assert session.produce("orders", small(b"after")).error == 0
        assert session.end_offset("orders") == 2
