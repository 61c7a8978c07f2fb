"""Does a slow follower, or a controller that is away, delay only what depends on it?"""

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from threading import Barrier

import pytest

from harness.batch import decode_all, small
from harness.errors import (
    COORDINATOR_LOAD_IN_PROGRESS,
    NOT_LEADER_OR_FOLLOWER,
    REQUEST_TIMED_OUT,
    UNKNOWN_TOPIC_OR_PARTITION,
)
from harness.nodes import CONTROLLER_ID
from harness.patient_cluster import GROUP_REPLICAS
from harness.session import Session, until_ready
from harness.slow_disk import stalling
from harness.transactor import END_KEEPING, END_RAISING, PRODUCE_ADDED, PRODUCE_ADDING, Transactor
from harness.waiting import until, until_equal

SLOW = 3
READ_COMMITTED = 1
# More than a shard has connections to one broker.
SLOW_TRANSACTIONS = 40
# So many that `until` runs out if each of them waits until a slow request is given up.
ROUNDS = 15
# Longer than a leader lets a coordinator wait for a marker.
DISTANT_SECONDS = 0.6
# More than a shard has, with the block that it fetches ahead.
PRODUCER_IDS = 1_200


def transactor(cluster, name, replicas):
    return Transactor(cluster.brokers[replicas[0]].address, cluster.transactional_id(name, replicas))


def run_transactions(cluster, *producers):
    """Each producer commits ROUNDS transactions in its topic, and each of them is complete before the next begins."""

    def rounds():
        for _ in range(ROUNDS):
            for producer, topic, leader in producers:
                while producer.write(cluster.brokers[leader].address, PRODUCE_ADDING, topic) != {0}:
                    yield False
                producer.end(END_RAISING, committed=True)
                while cluster.transaction_state(producer.id) != "CompleteCommit":
                    yield False
        yield True

    steps = rounds()
    until("the other transactions are done", lambda: next(steps))


def test_markers_that_wait_for_a_follower_delay_no_other_transaction(patient_cluster):
    cluster = patient_cluster
    for topic, replicas in {"slow": [1, SLOW], "beside-slow": [1, 2], "at-coordinator": [4]}.items():
        cluster.create_topic(topic, replicas)
    waiting = [transactor(cluster, f"slow{number}", [4, 2]) for number in range(SLOW_TRANSACTIONS)]
    # The markers of the one, and the verifications of the other, go the way of the slow markers: from broker 4 to 1.
    marked, verified = transactor(cluster, "marked", [4, 2]), transactor(cluster, "verified", [1, 2])
    cluster.pause(SLOW)
    for producer in waiting:
        producer.add("slow")
        assert producer.write(cluster.brokers[1].address, PRODUCE_ADDED, "slow") == {0}
    for producer in waiting:
        producer.end(END_KEEPING, committed=True)
    run_transactions(cluster, (marked, "beside-slow", 1), (verified, "at-coordinator", 4))
    assert {cluster.transaction_state(producer.id) for producer in waiting} == {"PrepareCommit"}
    cluster.resume(SLOW)
    until_equal(lambda: {cluster.transaction_state(producer.id) for producer in waiting}, {"CompleteCommit"})


def test_markers_of_a_slow_partition_delay_no_others_with_the_same_replicas(patient_cluster):
    cluster = patient_cluster
    for topic in ("slow-disk", "same-replicas"):
        cluster.create_topic(topic, [1, 2])
    waiting = [transactor(cluster, f"disk{number}", [4, 2]) for number in range(SLOW_TRANSACTIONS)]
    other = transactor(cluster, "same-replicas", [4, 2])
    with Session(cluster.brokers[1].address) as session:
        assert session.produce("slow-disk", small(b"first")).error == 0
    cluster.elect("slow-disk", 2, 1)
    # The follower must forget its own leader epoch before it fetches again.
    with stalling(cluster.brokers[2].directory / "slow-disk-0" / "leader-epoch-checkpoint.tmp") as is_stalled:
        cluster.elect("slow-disk", 1, 2)
        until("the follower waits for its disk", is_stalled)
        for producer in waiting:
            producer.add("slow-disk")
            assert producer.write(cluster.brokers[1].address, PRODUCE_ADDED, "slow-disk") == {0}
            producer.end(END_KEEPING, committed=True)
        run_transactions(cluster, (other, "same-replicas", 1))
        assert {cluster.transaction_state(producer.id) for producer in waiting} == {"PrepareCommit"}
    until_equal(lambda: {cluster.transaction_state(producer.id) for producer in waiting}, {"CompleteCommit"})
    with Session(cluster.brokers[1].address) as session:
        # One record and one marker each, although the coordinator has sent the markers many times.
        assert session.list_offset("slow-disk", -1, isolation_level=READ_COMMITTED).offset == 1 + 2 * SLOW_TRANSACTIONS


def test_a_commit_ends_behind_a_distant_follower_although_its_producer_goes_on(patient_cluster):
    cluster, topic = patient_cluster, "distant"
    cluster.create_topic(topic, [1, SLOW])
    producer, leader = transactor(cluster, topic, [4, 2]), cluster.brokers[1].address
    until("it has written", lambda: producer.write(leader, PRODUCE_ADDING, topic) == {0})
    cluster.links.delay(SLOW, DISTANT_SECONDS)
    try:
        producer.end(END_RAISING, committed=True)
        until("the next transaction has begun", lambda: producer.write(leader, PRODUCE_ADDING, topic) == {0})
    finally:
        cluster.links.delay(SLOW, 0)
    assert len(decode_all(cluster.log(1, topic))) == 3


def test_the_marker_of_a_later_transaction_is_not_taken_for_a_repetition(patient_cluster):
    cluster, topic = patient_cluster, "look-alike"
    cluster.create_topic(topic, [1, SLOW])
    producer = transactor(cluster, topic, [4, 2])
    producer.add(topic)
    cluster.pause(SLOW)
    marker = {
        "producer_id": producer.producer_id,
        "producer_epoch": producer.epoch,
        "topics": [{"name": topic, "partitions": [0]}],
    }
    with Session(cluster.brokers[1].address, client_id="broker-4") as session:

        def mark():
            return session.call("WriteTxnMarkers", 1, markers=[marker]).markers[0].topics[0].partitions[0].error

        assert mark() == REQUEST_TIMED_OUT
        assert producer.write(cluster.brokers[1].address, PRODUCE_ADDED, topic) == {0}
        cluster.resume(SLOW)
        until_equal(mark, 0)
        assert session.list_offset(topic, -1, isolation_level=READ_COMMITTED).offset == 3


def test_a_coordinator_that_waits_for_a_follower_delays_no_other(patient_cluster):
    cluster, topic = patient_cluster, "slow-coordinator"
    cluster.create_topic(topic, [1])
    waiting = [transactor(cluster, f"claim{number}", [4, SLOW]) for number in range(SLOW_TRANSACTIONS)]
    healthy = transactor(cluster, "healthy", [4, 2])
    cluster.pause(SLOW)
    with ExitStack() as stack:
        for producer in waiting:
            session = stack.enter_context(Session(cluster.brokers[1].address))
            session.send("Produce", PRODUCE_ADDING, **producer.produce_request(topic))
        assert healthy.write(cluster.brokers[1].address, PRODUCE_ADDING, topic) == {0}
        healthy.end(END_RAISING, committed=True)


@pytest.mark.full_only
def test_each_marker_of_a_request_gets_its_own_result(patient_cluster):
    cluster, topic = patient_cluster, "half-slow"
    cluster.create_topic(topic, [1, SLOW], [1, 2])
    cluster.pause(SLOW)
    marker = {"producer_id": 1 << 40, "producer_epoch": 0, "topics": [{"name": topic, "partitions": [0, 1]}]}
    with Session(cluster.brokers[1].address, timeout_seconds=60) as session:
        written = session.call("WriteTxnMarkers", 1, markers=[marker]).markers[0].topics[0].partitions
    assert [partition.error for partition in written] == [REQUEST_TIMED_OUT, 0]


def test_a_new_coordinator_says_that_it_loads_while_it_waits_for_followers(patient_cluster):
    cluster, offsets = patient_cluster, "__consumer_offsets"
    former, elected, _ = GROUP_REPLICAS
    cluster.create_topic("read", [former])

    def elect(*replicas):
        topics = [{"name": offsets, "partitions": [{"index": 0, "replicas": list(replicas)}]}]
        assert cluster.change("AlterPartitionReassignments", 0, topics=topics).error == 0
        cluster.elect_preferred_leaders()

    def commit(offset):
        return {"group_id": "g", "topics": [{"name": "read", "partitions": [{"index": 0, "offset": offset}]}]}

    with Session(cluster.brokers[former].address) as old, Session(cluster.brokers[elected].address) as new:
        assert until_ready(lambda: old.call("OffsetCommit", 8, **commit(1)).topics[0].partitions[0]).error == 0
        copied = len(cluster.log(elected, offsets))
        cluster.pause(SLOW)
        old.send("OffsetCommit", 8, **commit(2))
        until("the next leader has the commit", lambda: len(cluster.log(elected, offsets)) > copied)
        try:
            elect(elected, former, SLOW)

            def fetch():
                return new.call("OffsetFetch", 7, group_id="g", topics=None)

            until_equal(lambda: fetch().error, COORDINATOR_LOAD_IN_PROGRESS)
            assert new.call("ListGroups", 4).error == COORDINATOR_LOAD_IN_PROGRESS
            cluster.resume(SLOW)
            assert until_ready(fetch).topics[0].partitions[0].offset == 2
            assert "g" in [group.group_id for group in new.call("ListGroups", 4).groups]
        finally:
            cluster.resume(SLOW)
            elect(*GROUP_REPLICAS)


def test_a_broker_that_hears_late_of_a_topic_made_anew_keeps_its_records(patient_cluster):
    """It learns of the deletion and the creation at once. The old and the new log may lie on different shards."""
    cluster, names = patient_cluster, [f"twice-{number}" for number in range(81)]
    broker = cluster.brokers[SLOW]
    # One partition each, so that the shards have unequal shares and one is done with its deletions first.
    topics = [{"name": name, "assignments": [{"index": 0, "broker_ids": [SLOW]}]} for name in names]
    assert {topic.error for topic in cluster.change("CreateTopics", 7, topics=topics).topics} == {0}
    cluster.pause(SLOW)
    # The first change answers the fetch that the broker has sent before its pause.
    cluster.create_topic("twice-before", [1])
    deleted = cluster.change("DeleteTopics", 6, topics=[{"name": name} for name in names]).topics
    assert {topic.error for topic in deleted + cluster.change("CreateTopics", 7, topics=topics).topics} == {0}
    cluster.resume(SLOW)
    cluster.settle()
    with Session(broker.address) as session:
        for name in names:
            # The barrier does not wait for a log that takes more than 2 s to open, as it does on a busy disk.
            assert until_ready(partial(session.produce, name, small(b"kept")), {NOT_LEADER_OR_FOLLOWER}).error == 0
            assert b"kept" in cluster.log(SLOW, name)
    assert not list(broker.directory.glob("twice-*-stray"))


def test_without_a_controller_an_unknown_topic_blocks_no_connection(patient_cluster):
    cluster, topic = patient_cluster, "produced-without-controller"
    cluster.create_topic(topic, [1])
    cluster.links.silence(1, CONTROLLER_ID)
    with Session(cluster.brokers[1].address) as session:

        def ask():
            return session.call("Metadata", 12, topics=[{"name": "wanted"}], allow_auto_topic_creation=True).topics[0]

        for _ in range(100):
            assert ask().error == UNKNOWN_TOPIC_OR_PARTITION
        assert session.produce(topic, small(b"x")).error == 0
        cluster.links.heal()
        until_equal(lambda: ask().error, 0)


def test_without_a_controller_a_transaction_ends_although_no_producer_id_is_left(patient_cluster):
    cluster, topic = patient_cluster, "ended-without-controller"
    cluster.create_topic(topic, [4])
    producer = transactor(cluster, topic, [4, 2])
    assert producer.write(cluster.brokers[4].address, PRODUCE_ADDING, topic) == {0}
    cluster.links.silence(4, CONTROLLER_ID)
    with Session(cluster.brokers[4].address) as session:
        answers = [session.call("InitProducerId", 4) for _ in range(PRODUCER_IDS)]
        assert answers[-1].error == COORDINATOR_LOAD_IN_PROGRESS
        producer.end(END_RAISING, committed=True)
        until_equal(lambda: session.list_offset(topic, -1, isolation_level=READ_COMMITTED).offset, 2)
        cluster.links.heal()
        given = [answer.producer_id for answer in answers if answer.error == 0] + [session.producer_id()[0]]
    assert len(set(given)) == len(given)


def test_merged_markers_and_verifications_are_understood_by_both_kinds_of_broker(cluster):
    topic, partitions = "merged", {1: [0, 1, 2], 2: [3, 4, 5], 3: [6, 7, 8]}
    cluster.create_topic(topic, *([leader, leader % 3 + 1] for leader, led in partitions.items() for _ in led))
    with Session(cluster.brokers[2].address) as session:

        def coordinator(name):
            found = until_ready(lambda: session.call("FindCoordinator", 4, key_type=1, keys=[name]).coordinators[0])
            return f"{found.host}:{found.port}"

        producers = [Transactor(coordinator(f"merged-{number}"), f"merged-{number}") for number in range(12)]

    def transact(producer):
        for leader, led in partitions.items():
            address = cluster.brokers[leader].address
            until("it has written", lambda at=address, led=led: producer.write(at, PRODUCE_ADDING, topic, led) == {0})
        together.wait()
        producer.end(END_RAISING, committed=True)

    together = Barrier(len(producers), timeout=120)
    with ThreadPoolExecutor(len(producers)) as pool:
        list(pool.map(transact, producers))
    for leader, led in partitions.items():
        with Session(cluster.brokers[leader].address) as session:
            for index in led:

                def is_stable(index=index, session=session):
                    stable = session.list_offset(topic, -1, index, isolation_level=READ_COMMITTED).offset
                    return stable >= 2 * len(producers) and stable == session.end_offset(topic, index)

                until(f"each transaction has ended in partition {index}", is_stable)
