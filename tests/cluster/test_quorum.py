"""Does a cluster with three voters survive the loss of any node, and show the state of its quorum?"""

import time
from functools import partial

import pytest

from crash.check import assert_nothing_lost, consume_all, producer_epochs, read_acknowledged
from crash.test_kill import Load
from harness.batch import small
from harness.cluster import KINDS
from harness.monitoring import ask, scraped
from harness.nodes import CorelaneBroker
from harness.session import Session
from harness.waiting import CHANGE_SECONDS_MAX, NotYet, until, until_equal

RECORDS_PER_SECOND = 300
PARTITIONS = 48
GROUPS = [f"group-{number}" for number in range(24)]
RAFT = "kafka_server_raftmetrics_"
BOTH_KINDS = pytest.mark.parametrize("is_static", [True, False], ids=["static", "dynamic"])


def ask_coordinator(cluster, group: str, name: str, version: int, partitions: list):
    """The answer about partition 0 of topic many."""
    with Session(cluster.running()[0].address) as session:
        found = session.call("FindCoordinator", 4, key_type=0, keys=[group]).coordinators[0]
    if found.error:
        raise NotYet(f"{found}")
    with Session(f"{found.host}:{found.port}") as session:
        answer = session.call(name, version, group_id=group, topics=[{"name": "many", "partitions": partitions}])
    if not answer.topics or answer.topics[0].partitions[0].error:
        raise NotYet(f"{answer}")
    return answer.topics[0].partitions[0]


def commit_in_all_groups(cluster, offset: int) -> None:
    for group in GROUPS:
        committed = [{"index": 0, "offset": offset}]
        until(f"{group} commits", partial(ask_coordinator, cluster, group, "OffsetCommit", 8, committed))


def offsets_of_all_groups(cluster) -> set[int]:
    fetches = (partial(ask_coordinator, cluster, group, "OffsetFetch", 7, [0]) for group in GROUPS)
    return {until("the group has a coordinator", fetch).offset for fetch in fetches}


def await_acks_of_all_partitions(load: Load) -> None:
    since = time.monotonic_ns()

    def served() -> int:
        return len({record.partition for record in read_acknowledged(load.path) if record.time_ns > since})

    until_equal(served, PARTITIONS)


@BOTH_KINDS
@pytest.mark.default_cases(is_static=[True])
def test_the_loss_of_each_node_loses_nothing(quorum_with, is_static, tmp_path, request, full):
    """The default tier loses only the leader."""
    cluster = quorum_with(is_static=is_static, settings={"offsets.topic.num.partitions": 12}).start()
    orders = [[1, 2, 3], [2, 3, 1], [3, 1, 2]]
    cluster.create_topic("many", *(orders[index % 3] for index in range(PARTITIONS)), min_insync_replicas=2)
    load = Load(cluster, tmp_path, {"many": PARTITIONS}, RECORDS_PER_SECOND)
    request.addfinalizer(load.end)
    commit_in_all_groups(cluster, 0)
    await_acks_of_all_partitions(load)
    first = cluster.active().node_id
    for turn, number in enumerate([first, *(cluster.voters.keys() - {first})] if full else [first]):
        cluster.kill(number)
        until_equal(cluster.unfenced, cluster.brokers.keys() - {number})
        await_acks_of_all_partitions(load)
        assert offsets_of_all_groups(cluster) == {turn}
        commit_in_all_groups(cluster, turn + 1)
        cluster.create_topic(f"without-{number}", sorted(cluster.unfenced()))
        cluster.start_nodes(number)
        assert cluster.partitions(f"without-{number}", cluster.brokers[number]) == 1
        for topic, count in (("many", PARTITIONS), ("__consumer_offsets", 12)):
            for index in range(count):
                cluster.await_isr(topic, 1, 2, 3, index=index)
    load.stop()
    stored = consume_all(cluster.address, {"many": PARTITIONS})
    assert_nothing_lost(read_acknowledged(load.path), stored, producer_epochs(cluster, "many"))


@pytest.mark.full_only
def test_a_silent_leader_is_replaced_and_follows_when_it_returns(quorum_with, work_on):
    cluster = quorum_with().start()
    work = work_on(cluster, RECORDS_PER_SECOND)
    work.load.next_ack_seconds_max = CHANGE_SECONDS_MAX
    work.await_progress()
    before = cluster.quorum()
    cluster.pause(before.leader_id)
    until_equal(cluster.unfenced, cluster.brokers.keys() - {before.leader_id})
    cluster.create_topic("meanwhile", sorted(cluster.unfenced()))
    after = cluster.quorum()
    assert after.leader_epoch > before.leader_epoch
    cluster.repair()
    cluster.await_caught_up()
    assert cluster.partitions("meanwhile", cluster.brokers[before.leader_id]) == 1
    assert cluster.quorum().leader_id == after.leader_id, "the old leader does not disturb the new one"
    work.await_progress()
    work.finish()


@pytest.mark.parametrize("is_combined", [True, False], ids=["combined", "controllers"])
@pytest.mark.default_cases(is_combined=[True])
def test_a_leader_that_stops_hands_over(quorum_with, is_combined):
    """No timeout could move a leader before the test gives up."""
    timeouts = {"controller.quorum.fetch.timeout.ms": 600_000, "broker.session.timeout.ms": 600_000}
    cluster = quorum_with(is_combined=is_combined, brokers=[] if is_combined else ["corelane"], settings=timeouts)
    leader = cluster.start().active()
    others = sorted(cluster.brokers.keys() - {leader.node_id})
    cluster.create_topic("orders", [leader.node_id, *others] if is_combined else others)
    leader.stop()
    assert cluster.active() is not leader
    with Session(cluster.await_leader("orders", *others).address) as session:
        assert session.produce("orders", small(b"after")).error == 0
        assert session.call("CreateTopics", 7, topics=[{"name": "after"}]).topics[0].error == 0


@pytest.mark.full_only
@BOTH_KINDS
@pytest.mark.parametrize("ending", ["stop", "kill"])
def test_all_nodes_end_and_start(quorum_with, is_static, ending):
    cluster = quorum_with(is_static=is_static).start()
    cluster.create_topic("orders", [1, 2, 3], min_insync_replicas=2)
    with Session(cluster.brokers[1].address) as session:
        assert session.produce("orders", small(b"before")).error == 0
    epoch = cluster.quorum().leader_epoch
    # The last one stops without a majority.
    for voter in cluster.voters.values():
        getattr(voter, ending)()
    cluster.start_nodes(1, 2, 3)
    assert cluster.quorum().leader_epoch > epoch
    cluster.await_isr("orders", 1, 2, 3)
    with Session(cluster.await_leader("orders", 1, 2, 3).address) as session:
        assert session.produce("orders", small(b"after")).error == 0
        assert session.end_offset("orders") == 2


def state_of(voter) -> tuple[list[str], float, float, float]:
    """Its states, its leader, the number of voters, and whether it is the active controller."""
    samples = scraped(voter.admin_port)
    states = [name.split('"')[1] for name in samples if name.startswith(f"{RAFT}current_state{{")]
    active = samples["kafka_controller_kafkacontroller_activecontrollercount"]
    return states, samples[f"{RAFT}current_leader"], samples[f"{RAFT}number_of_voters"], active


def test_standby_controllers_are_healthy_and_show_their_state(quorum_with):
    cluster = quorum_with(is_combined=False).start()
    leader = cluster.active()
    until_equal(partial(state_of, leader), (["leader"], leader.node_id, 3, 1))
    for standby in cluster.standbys():
        until_equal(partial(state_of, standby), (["follower"], leader.node_id, 3, 0))
        assert "standby controller" in standby.said()
        # The health checks answer from the last poll of the node's threads.
        until_equal(lambda port=standby.admin_port: ask(port, "/readyz")[0], 200)
        assert ask(standby.admin_port, "/healthz")[0] == 200
    survivor, other = cluster.standbys()
    other.kill()
    leader.kill()
    # A restart would not bring the majority back.
    until_equal(lambda: ask(survivor.admin_port, "/readyz")[0], 503)
    assert ask(survivor.admin_port, "/healthz")[0] == 200


@pytest.mark.full_only
@BOTH_KINDS
def test_released_brokers_follow_a_new_leader(quorum_with, is_static, format_5_program, work_on, monkeypatch):
    monkeypatch.setitem(KINDS, "released", type("ReleasedBroker", (CorelaneBroker,), {"binary": format_5_program}))
    cluster = quorum_with(is_combined=False, is_static=is_static, brokers=["released"] * 3).start()
    work = work_on(cluster, RECORDS_PER_SECOND)
    work.load.next_ack_seconds_max = CHANGE_SECONDS_MAX
    work.await_progress()
    cluster.kill(cluster.active().node_id)
    cluster.kill(1)
    cluster.await_leader("orders", 2, 3)
    work.await_progress()
    with Session(cluster.brokers[2].address) as session:
        assert session.call("CreateTopics", 7, topics=[{"name": "later"}]).topics[0].error == 0
    cluster.repair()
    cluster.active().stop()
    cluster.await_isr("orders", 1, 2, 3)
    cluster.elect_preferred_leaders()
    cluster.await_leader("orders", 1)
    work.await_progress()
    work.finish()
