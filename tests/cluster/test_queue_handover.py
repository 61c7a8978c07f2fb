"""Does an ordered queue go on after a planned change of leader, except for the keys that a worker still has?

The takeover time is an hour, so a queue that waits for it fails.
"""

from concurrent.futures import ThreadPoolExecutor

import pytest

from cluster.test_share_waits import STATE_ON_BOTH, Jobs
from harness.broker import ApacheKafka, Corelane
from harness.errors import NOT_LEADER_OR_FOLLOWER
from harness.session import Session
from harness.share_queue import PATIENT_QUEUES, Queue, at_least, keyed
from harness.share_session import ACCEPT, ShareSession, acquired, all_as, offsets, rows
from harness.share_state import STATE_TOPIC
from harness.waiting import until


@pytest.fixture
def cluster(cluster_toolbox, tmp_path, request):
    settings = PATIENT_QUEUES | STATE_ON_BOTH | {"share.coordinator.state.topic.min.isr": 1}
    kinds = ["corelane"] * getattr(request, "param", 2)
    settings["share.coordinator.state.topic.replication.factor"] = len(kinds)
    cluster = Jobs(tmp_path, kinds, cluster_toolbox, controller="corelane", settings=settings)
    request.addfinalizer(cluster.end)
    cluster.controller.settings |= PATIENT_QUEUES
    return cluster


def begin(cluster):
    """Offsets 0 and 1 have one key."""
    cluster.start().fill()
    cluster.configure(order="key")


def append(cluster, broker, keys):
    with Session(cluster.brokers[broker].address) as session:
        assert session.produce("jobs", keyed(keys)).error == 0


def finish(member):
    """Accepts the next records."""
    taken = member.take()
    assert member.acknowledge(*all_as(ACCEPT, taken)) == 0
    return offsets(taken)


def gets_only_a_new_key(cluster, broker, offset):
    append(cluster, broker, [offset])
    with cluster.member("next", broker) as member:
        assert finish(member) == [offset]
        assert acquired(member.fetch(max_wait_ms=500)) == []


def move(cluster, *replicas, topic="jobs", partitions=1):
    moves = [{"index": index, "replicas": list(replicas)} for index in range(partitions)]
    topics = [{"name": topic, "partitions": moves}]
    assert cluster.change("AlterPartitionReassignments", 0, topics=topics).topics[0].partitions[0].error == 0


CHANGES = {
    "election": lambda cluster: cluster.elect("jobs", 2, 1),
    "timer": lambda cluster: move(cluster, 2, 1),
    "copy": lambda cluster: move(cluster, 2),
    "stop": lambda cluster: cluster.brokers[1].stop(),
}


@pytest.mark.parametrize("change", CHANGES)
def test_the_leader_stops_delivering_and_takes_the_last_acknowledgement(cluster, change):
    if change == "timer":
        timer = {"auto.leader.rebalance.enable": "true", "leader.imbalance.check.interval.seconds": 1}
        cluster.controller.settings |= timer
    begin(cluster)
    if change == "copy":
        move(cluster, 1)
    append(cluster, 1, ["b"] * 2000)
    with cluster.member("holder") as holder, cluster.member("busy") as busy, ThreadPoolExecutor() as pool:
        assert holder.hold() == {0: 1}
        assert finish(busy) == [2]
        changed = pool.submit(CHANGES[change], cluster)

        def is_drained():
            taken = acquired(busy.fetch(max_wait_ms=300))
            assert not taken or busy.acknowledge(*all_as(ACCEPT, taken)) == 0
            return not taken

        until("the deliveries stop", is_drained)
        assert holder.acknowledge((0, 0, ACCEPT)) == 0
        changed.result()
    with cluster.member("next", 2) as member:
        assert member.take() == [(1, 1, 1)]


def test_a_slow_worker_keeps_only_its_key_through_two_handovers_and_a_move_of_the_coordinator(cluster):
    begin(cluster)
    with cluster.member("slow") as slow:
        assert slow.hold() == {0: 1}
        for offset, (old, new) in enumerate([(1, 2), (2, 1)], 2):
            append(cluster, old, "b")
            cluster.elect("jobs", new, old)
            cluster.elect(STATE_TOPIC, new, old)
            with cluster.member("next", new) as member:
                assert finish(member) == [offset]
                assert member.gets_nothing()
        cluster.configure(order_takeover_ms=0)
        assert slow.take() == [(0, 0, 1)]


def test_a_late_acknowledgement_frees_the_key_and_a_crash_of_the_next_leader_locks_it_again(cluster):
    begin(cluster)
    with cluster.member("slow") as slow, cluster.member("second", 2) as second:
        assert slow.hold() == {0: 1}
        cluster.elect("jobs", 2, 1)
        gets_only_a_new_key(cluster, 2, 2)
        assert slow.acknowledge((0, 0, ACCEPT)) == NOT_LEADER_OR_FOLLOWER
        assert second.take() == [(0, 0, 1)]
        cluster.kill(2)
    cluster.await_leader("jobs", 1)
    gets_only_a_new_key(cluster, 1, 3)


@pytest.mark.full_only
@pytest.mark.parametrize("cluster", [3], indirect=True)
def test_a_handover_outlasts_the_absence_of_its_coordinator(cluster):
    begin(cluster)
    move(cluster, 3, topic=STATE_TOPIC)
    cluster.await_leader(STATE_TOPIC, 3)
    with cluster.member("first") as first, cluster.member("next", 2) as member:
        assert finish(first) == [0]
        cluster.brokers[3].stop()
        cluster.elect("jobs", 2, 1)
        assert member.gets_nothing()
        until("the first calls fail", lambda: "waits for its coordinator" in cluster.brokers[2].output_tail(1000))
        cluster.start_broker(3)
        assert finish(member) == [1]


@pytest.mark.full_only
def test_one_check_of_the_timer_elects_more_leaders_than_one_decision_takes(cluster):
    count = 1010
    timer = {"auto.leader.rebalance.enable": "true", "leader.imbalance.check.interval.seconds": 30}
    cluster.controller.settings |= timer
    begin(cluster)
    assignments = [{"index": index, "broker_ids": [1, 2]} for index in range(count)]
    assert cluster.change("CreateTopics", 7, topics=[{"name": "many", "assignments": assignments}]).topics[0].error == 0
    move(cluster, 2, 1, topic="many", partitions=count)
    until("the first leader moves", lambda: cluster.partition("many").leader_id == 2, 60)
    until("the last leader moves", lambda: cluster.partition("many", count - 1).leader_id == 2, 15)


@pytest.mark.full_only
@pytest.mark.alone
def test_a_drain_holds_up_no_other_change_of_an_isr(cluster):
    # Some of them share a shard with the queue.
    others = 6
    begin(cluster)
    move(cluster, 1)
    cluster.create_topic("other", *[[1]] * others)
    append(cluster, 1, range(400))
    with cluster.member("slow") as slow:
        held = list(slow.hold(200))

        def is_in_sync():
            # Each acknowledgement keeps the drain going, and fails once it is over.
            offset = held.pop()
            have_grown = all(len(cluster.partition("other", index).isr) == 2 for index in range(others))
            assert slow.acknowledge((offset, offset, ACCEPT)) == 0
            return have_grown

        move(cluster, 2)
        until("the deliveries stop", slow.gets_nothing)
        move(cluster, 1, 2, topic="other", partitions=others)
        until("the other ISRs grow", is_in_sync)
        cluster.await_leader("jobs", 2)


@pytest.mark.full_only
@pytest.mark.alone
def test_a_worker_that_learns_of_the_election_before_the_new_leader_is_not_sent_back(cluster):
    begin(cluster)
    cluster.links.delay(2, 0.08)
    with cluster.member("m") as old, cluster.member("m", 2) as new, ThreadPoolExecutor() as pool:
        assert finish(old) + finish(old) == [0, 1]
        elected = pool.submit(cluster.elect, "jobs", 2, 1)
        assert [row.error for row in rows(old.fetch(max_wait_ms=20_000))] == [NOT_LEADER_OR_FOLLOWER]
        assert [row.error for row in rows(new.fetch())] == [0]
        elected.result()
    with cluster.member("outdated") as outdated, at_least(300):
        assert [(row.error, row.leader.id) for row in rows(outdated.fetch())] == [(NOT_LEADER_OR_FOLLOWER, 2)]


def test_a_group_without_workers_is_handed_over_too(cluster):
    begin(cluster)
    with cluster.member("first") as first:
        assert finish(first) == [0]
    cluster.elect("jobs", 2, 1)
    cluster.elect("jobs", 1, 2)
    with cluster.member("next") as member:
        assert finish(member) == [1]


@pytest.fixture
def stopped(brokers):
    """A single node that has stopped while a worker held offset 0. Offset 1 has the same key."""
    with Queue(brokers.create("corelane-2", **PATIENT_QUEUES).start(), "jobs") as queue:
        queue.configure(order="key")
        queue.append(keyed("aabb"))
        assert queue.member("slow").hold() == {0: 1}
        queue.broker.stop()
        yield queue


def test_a_single_node_hands_over_to_its_next_run_unless_it_is_killed(stopped):
    stopped.broker.start()
    assert finish(stopped.member()) == [2]
    stopped.broker.stop()
    stopped.broker.start()
    assert stopped.member().take() == [(3, 3, 1)]
    stopped.kill_and_start()
    stopped.append(keyed("c"))
    assert finish(stopped.member()) == [4]


@pytest.mark.full_only
def test_a_run_of_the_last_release_outdates_the_handover_of_a_single_node(stopped, released_program):
    for offset, program in enumerate([released_program, Corelane.binary], 4):
        stopped.broker.binary = program
        with Session(stopped.broker.start().address) as session:
            assert session.produce("jobs", keyed([offset])).error == 0
        assert stopped.member().take() == [(offset, offset, 1)]
        stopped.broker.stop()


@pytest.mark.full_only
def test_kafka_reads_a_snapshot_with_a_long_handover(stopped, tmp_path):
    with Session(stopped.broker.start().address) as session:
        assert session.produce("jobs", keyed(range(50))).error == 0
    member = stopped.member()
    assert finish(member) == [2]
    member.hold(51)
    stopped.broker.stop()
    assert any(b" 53:" in path.read_bytes() for path in stopped.broker.directory.glob(f"{STATE_TOPIC}-*/*.log"))
    kafka = ApacheKafka.on_copy_of(stopped.broker, tmp_path / "kafka")
    try:
        with ShareSession(kafka.start().address, "jobs", "m", stopped.topic_id) as member:
            assert sorted(member.finished(53)) == [0, 1, *range(3, 54)]
    finally:
        kafka.end()
