"""Real clients get the answers of docs/reference/retries.md that test_batches_in_flight.py leaves out.

The brokers give each answer themselves. The gates only delay, drop and record.
"""

import time
from concurrent.futures import ThreadPoolExecutor

import confluent_kafka
import pytest

from cluster.test_batches_in_flight import BATCHES, IN_FLIGHT, SETTINGS, TOPIC, Scene
from harness.batch import small
from harness.drivers import Confluent, KafkaError
from harness.errors import (
    DUPLICATE_SEQUENCE_NUMBER,
    INVALID_TXN_STATE,
    KAFKA_STORAGE_ERROR,
    NOT_COORDINATOR,
    NOT_LEADER_OR_FOLLOWER,
    PRODUCER_FENCED,
)
from harness.links import Links, NoLinks
from harness.machine import NO_FLOOR, SmallDisk
from harness.members import Group
from harness.records import Record
from harness.session import Session, until_ready
from harness.transactor import END_KEEPING, Transactor
from harness.voting_cluster import INTERNAL_TOPICS
from harness.waiting import until, until_equal

OFFSETS, TRANSACTIONS = INTERNAL_TOPICS
ONE_COORDINATOR = {"offsets.topic.num.partitions": 1, "transaction.state.log.num.partitions": 1}
# FAILOVER_HOLD_MS_MAX
HOLD_SECONDS = 0.5
# The default of MetadataMinAge. It is longer than a killed broker stays listed.
FRANZ_METADATA_AGE_SECONDS_MIN = 5

pytestmark = pytest.mark.full_only
each_library = pytest.mark.parametrize("library", ["confluent-kafka", "franz-go", "java"])


@pytest.fixture
def start(quorum_with, library, monkeypatch):
    monkeypatch.setenv("RUST_LOG", "info")
    with Scene() as scene:

        def start(mode="idempotent", api="Produce", links=NoLinks, disk=None, **topic):
            cluster = quorum_with(settings=SETTINGS | ONE_COORDINATOR, links=links)
            if disk:
                scene.callback(disk.unmount)
                cluster.brokers[1].live_on(disk)
                cluster.brokers[1].settings |= NO_FLOOR
            scene.start(cluster, library, mode, api, **topic)
            return scene

        yield start


def await_window(scene, gate):
    """The first batch is acknowledged, and five more are not."""
    scene.until("five batches are in flight", lambda: gate.requests == 1 + IN_FLIGHT)


def coordinate_on_node_1(cluster, topic):
    with Session(cluster.brokers[1].address) as session:
        asked = {"key_type": INTERNAL_TOPICS.index(topic), "keys": ["any"]}
        until_ready(lambda: session.call("FindCoordinator", 4, **asked).coordinators[0])
    cluster.await_isr(topic, 1, 2, 3)
    cluster.elect(topic, 1, 3, 2)


def cut_off_node_1(cluster):
    for other in (2, 3):
        cluster.links.silence(1, other)
    for other in (2, 3):
        until_equal(lambda other=other: cluster.partition(TOPIC, told_by=cluster.brokers[other]).leader_id, 3)


def replace_coordinator_unnoticed(cluster):
    """Returns when node 1 answers NOT_COORDINATOR in place of a fatal error."""
    witness = Transactor(cluster.brokers[1].address, "witness")
    with Session(witness.coordinator) as session:

        def commit_nothing():
            return session.call("EndTxn", END_KEEPING, committed=True, **witness.named).error

        assert commit_nothing() == INVALID_TXN_STATE
        cut_off_node_1(cluster)
        until_equal(commit_nothing, NOT_COORDINATOR)


def assert_sent_away_by_node_1(scene):
    gate = scene.gates[1]
    assert until("EndTxn is answered", lambda: gate.answers["EndTxn"])[0].error == NOT_COORDINATOR
    assert scene.cluster.partition(TRANSACTIONS, told_by=scene.cluster.brokers[1]).leader_id == 1
    scene.cluster.links.heal()


def read_committed(scene, index):
    records = Confluent().consume(scene.gates[3].address, TOPIC, index, read_committed=True)
    return [int(record.value) for record in records]


@each_library
def test_a_full_disk_gets_room_within_a_window(start, tmp_path):
    disk = SmallDisk(tmp_path / "disk", 64 << 20)
    scene = start(disk=disk, replicas=[[1]])
    gate = scene.gates[1]
    gate.allow(requests=1)
    scene.produce(0)
    await_window(scene, gate)
    disk.fill()
    gate.allow(requests=2, answers=1)
    scene.until("the next batch is answered", lambda: len(gate.errors) == 2)
    disk.free()
    gate.allow()
    scene.assert_stored_once(0)
    assert gate.errors[:2] == [0, KAFKA_STORAGE_ERROR] and all(gate.errors[2 : 1 + IN_FLIGHT])


@each_library
@pytest.mark.parametrize("end", ["stop", "kill"])
def test_five_batches_come_again_after_a_restart(start, end):
    scene = start(replicas=[[1]])
    gate = scene.gates[1]
    gate.allow(answers=1)
    scene.produce(0)
    scene.until("five stored batches are unanswered", lambda: gate.errors == [0] * (1 + IN_FLIGHT))
    getattr(scene.cluster.brokers[1], end)()
    scene.cluster.start_nodes(1)
    scene.cluster.await_leader(TOPIC, 1)
    gate.disconnect()
    scene.assert_stored_once(0)
    offsets = [each.base_offset for each in gate.partitions if each.error == 0]
    assert offsets == [*range(1 + IN_FLIGHT), *range(1, BATCHES)]
    assert scene.delivery.result() == [(0, offset) for offset in range(BATCHES)]


@each_library
def test_a_prompted_consumer_skips_and_repeats_nothing(start):
    scene = start(api="Fetch")
    gate = scene.gates[2]
    scene.produce(1)
    scene.delivery.result()
    gate.allow(requests=1)
    reading = ThreadPoolExecutor(1).submit(scene.client.consume, gate.address, TOPIC, 1)
    until("the second fetch waits", lambda: gate.held)
    scene.cluster.pause(1)
    scene.cluster.await_leader(TOPIC, 3)
    scene.cluster.settle()
    scene.gates[1].close()
    gate.allow()
    assert [int(record.value) for record in reading.result()] == list(range(BATCHES))
    assert gate.errors[:3] == [0, NOT_LEADER_OR_FOLLOWER, 0]
    assert gate.partitions[0].records and gate.partitions[2].records


@pytest.mark.parametrize("library", ["franz-go", "java"])
def test_a_commit_finds_the_coordinator_that_began_its_transaction(start):
    """librdkafka cannot get here: it adds its partitions itself, at the coordinator that gets its EndTxn."""
    scene = start("transactional", links=Links)
    coordinate_on_node_1(scene.cluster, TRANSACTIONS)
    gate = scene.gates[2]
    gate.allow(requests=0)
    scene.produce(1)
    scene.until("the first batch waits", lambda: gate.held)
    replace_coordinator_unnoticed(scene.cluster)
    gate.allow()
    assert_sent_away_by_node_1(scene)
    scene.delivery.result()
    until_equal(lambda: read_committed(scene, 1), list(range(BATCHES)))


@pytest.mark.parametrize("library", ["java"])
def test_a_duplicate_before_the_last_five_batches_is_delivered(start):
    """The test writes the later batches in the producer's name."""
    scene = start()
    gate = scene.gates[2]
    gate.allow(answers=0)
    records = [Record(1, int(time.time() * 1000), None, b"0")]
    submit = ThreadPoolExecutor(1).submit
    scene.delivery = submit(scene.client.produce, scene.gates[3].address, TOPIC, records, idempotent=True)
    scene.until("the batch is stored", lambda: gate.errors == [0])
    with Session(scene.cluster.brokers[2].address) as session:
        described = session.call("DescribeProducers", 0, topics=[{"name": TOPIC, "partitions": [1]}])
        [producer] = described.topics[0].partitions[0].producers
        identity = {"producer_id": producer.producer_id, "producer_epoch": producer.epoch}
        for sequence in range(1, BATCHES):
            batch = small(str(sequence).encode(), base_sequence=sequence, **identity)
            assert session.produce(TOPIC, batch, partition=1).error == 0
    gate.disconnect()
    scene.assert_stored_once(1)
    assert gate.errors == [0, DUPLICATE_SEQUENCE_NUMBER]


@each_library
def test_a_fenced_producer_learns_it_from_the_next_coordinator(start):
    scene = start("transactional", links=Links)
    coordinate_on_node_1(scene.cluster, TRANSACTIONS)
    gate = scene.gates[2]
    gate.allow(answers=BATCHES - IN_FLIGHT)
    scene.produce(1)
    scene.until("the last five batches are unanswered", lambda: gate.errors == [0] * BATCHES)
    Transactor(scene.cluster.brokers[1].address, "till")
    replace_coordinator_unnoticed(scene.cluster)
    gate.allow()
    assert_sent_away_by_node_1(scene)
    with pytest.raises(KafkaError) as refused:
        scene.delivery.result()
    assert refused.value.code in (PRODUCER_FENCED, confluent_kafka.KafkaError._FENCED)
    assert scene.gates[3].answers["EndTxn"]
    assert read_committed(scene, 1) == []


@each_library
def test_an_offset_commit_that_waited_through_a_pause_is_repeated(start, library):
    scene = start(api="OffsetCommit")
    cluster, gate = scene.cluster, scene.gates[1]
    coordinate_on_node_1(cluster, OFFSETS)
    group = Group(scene.gates[3].address, library, "readers", TOPIC, session_ms=60_000)
    scene.callback(group.end)
    gate.allow(requests=1)
    member = group.join()
    with Session(cluster.brokers[2].address) as session:
        for commits in (1, 2):
            assert session.produce(TOPIC, small(b"value"), partition=1).error == 0
            until_equal(lambda: gate.requests, commits)
    cluster.pause(1)
    cluster.await_leader(OFFSETS, 3)
    gate.allow()
    until("the commit has left the gate", lambda: not gate.held)
    cluster.resume(1)
    cluster.brokers[1].await_output("its OffsetCommit may have waited through a pause")
    group.wait("the commit is confirmed", lambda: group.confirmed() == {1: 2})
    assert scene.gates[3].errors[-1] == 0
    assert group.records_told == 2 and not member.own("commit_refused")


@each_library
def test_a_window_is_held_after_a_pause(start):
    """The node is also cut off, so that it holds the batches for the whole time, and then appends them in vain."""
    scene = start(links=Links)
    cluster, gate = scene.cluster, scene.gates[1]
    gate.allow(requests=1)
    scene.produce(0)
    await_window(scene, gate)
    before = cluster.log(1, TOPIC)
    cluster.pause(1)
    cut_off_node_1(cluster)
    gate.allow()
    resumed_at = time.monotonic()
    cluster.resume(1)
    until("the former leader appends", lambda: cluster.log(1, TOPIC) != before)
    assert time.monotonic() - resumed_at >= HOLD_SECONDS
    cluster.links.heal()
    scene.assert_stored_once(0)
    assert gate.errors[: 1 + IN_FLIGHT] == [0] + [NOT_LEADER_OR_FOLLOWER] * IN_FLIGHT


@each_library
@pytest.mark.alone
@pytest.mark.parametrize("api", ["Metadata", "FindCoordinator"])
def test_a_lookup_is_held_during_a_failover(start, api):
    """Node 3 is left without a majority, so that it holds the answer for the whole time."""
    scene = start("idempotent" if api == "Metadata" else "transactional", api)
    cluster, gate = scene.cluster, scene.gates[3]
    coordinate_on_node_1(cluster, TRANSACTIONS)
    for other in (1, 2):
        scene.gates[other].close()
    gate.allow(requests=0)
    scene.produce(0)
    scene.until("the request waits", lambda: gate.held)
    cluster.pause(2)
    cluster.kill(1)
    cluster.brokers[3].await_output("a node has closed its connection")
    asked_at = time.monotonic()
    gate.allow()
    # Metadata without topics is never held.
    answers = until("an answer", lambda: [each for each in gate.answers[api] if getattr(each, "topics", True)])
    cluster.resume(2)
    scene.assert_stored_once(0)
    assert answers[0].arrived_at - asked_at > HOLD_SECONDS / 2


@each_library
@pytest.mark.alone
def test_metadata_lists_a_killed_leader_only_for_librdkafka(start, library):
    scene = start()
    gate = scene.gates[1]
    gate.allow(answers=1)
    scene.produce(0)
    await_window(scene, gate)
    if library == "franz-go":
        time.sleep(FRANZ_METADATA_AGE_SECONDS_MIN)
    scene.cluster.kill(1)
    scene.cluster.await_leader(TOPIC, 3)
    gate.close()
    scene.delivery.result()
    assert (library == "confluent-kafka") == any(
        1 in {broker.node_id for broker in answer.brokers} - {each.leader_id for each in topic.partitions}
        for other in (2, 3) for answer in scene.gates[other].answers["Metadata"] for topic in answer.topics
    )
    scene.assert_stored_once(0)
