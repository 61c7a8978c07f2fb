"""Three combined nodes, each in a network namespace, die, stand still, lose packets and lose their disks. Meanwhile
idempotent producers write with acks=all, and a member of a group copies what they write in transactions.

Nothing that was acknowledged is lost, each epoch has one leader, and no offset holds two different records. With
--reference three nodes of Apache Kafka go through the same.

CORELANE_FAULTS is the number of faults. CORELANE_FAULT_SEED repeats the faults of a run, but not their exact timing.
"""

import os
import random
import time
from contextlib import ExitStack
from dataclasses import dataclass

import pytest

from crash.check import assert_nothing_lost, consume_all, read_acknowledged
from crash.supervised_work import SupervisedWork
from harness.batch import small
from harness.connection import Connection
from harness.history import History
from harness.network import Network
from harness.toolbox import Toolbox
from harness.voting_cluster import BROKERS, VotingCluster
from harness.waiting import until, until_equal
from harness.witness import METADATA_LOG, Witness

RECORDS_PER_SECOND = 60
FAULTS_FULL = 100
# From less than any timeout of the nodes to more than a session and an election together.
HOLD_SECONDS = (0.2, 6)


def pytest_generate_tests(metafunc):
    if "program" in metafunc.fixturenames:
        option = metafunc.config.option
        chosen = option.broker or ["corelane", *(["kafka"] if option.reference else [])]
        metafunc.parametrize("program", sorted({kind.partition("-")[0] for kind in chosen} & {"corelane", "kafka"}))


@pytest.fixture
def network():
    network = Network()
    try:
        network.add_hosts(BROKERS)
        yield network
    finally:
        network.close()


@pytest.fixture
def at_work(network, tmp_path):
    """Starts the nodes, the clients and the witness. All of them must start after the network, and end before it."""
    with ExitStack() as stack:

        def start(program):
            toolbox = Toolbox()
            stack.callback(toolbox.close)
            cluster = VotingCluster(tmp_path, program, toolbox, network=network)
            stack.callback(cluster.end)
            work = SupervisedWork(cluster.start(), tmp_path, RECORDS_PER_SECOND)
            stack.callback(work.end)
            witness = Witness(cluster, work.topics)
            stack.callback(witness.end)
            recover(cluster, work, witness)
            return cluster, work, witness

        yield start


def recover(cluster, work, witness):
    cluster.repair()
    cluster.await_sync(*work.topics)
    await_each_leader(work)
    work.await_progress()
    witness.await_agreement()


def await_each_leader(work):
    """Producers that still send everything to one former leader would wait for their timeout if it paused next."""
    begun = time.monotonic_ns()

    def acknowledging():
        return {record.partition for record in read_acknowledged(work.load.path) if record.time_ns > begun}

    until_equal(acknowledging, set(range(len(BROKERS))))


@dataclass
class Scene:
    """The nodes in the order in which a fault takes them."""

    cluster: VotingCluster
    work: SupervisedWork
    first: int
    second: int
    third: int
    hold_seconds: float

    def hold(self):
        """For a fault whose outcome is open, or that leaves no majority."""
        time.sleep(self.hold_seconds)

    def await_takeover(self):
        """The other two have a leader, fence the first, and acknowledge records."""
        self.cluster.await_quorum(self.second, self.third)

        def is_fenced():
            with Connection(self.cluster.brokers[self.second].address) as connection:
                return self.first not in [broker.node_id for broker in connection.call("DescribeCluster", 2).brokers]

        until(f"{self.first} is fenced", is_fenced)
        self.work.load.await_progress()


def kill_one(scene):
    scene.cluster.kill(scene.first)
    scene.await_takeover()


def kill_one_briefly(scene):
    scene.cluster.kill(scene.first)


def kill_two(scene):
    scene.cluster.kill(scene.first)
    scene.cluster.kill(scene.second)
    scene.hold()


def kill_all(scene):
    for number in (scene.first, scene.second, scene.third):
        scene.cluster.kill(number)


def pause_one(scene):
    scene.cluster.pause(scene.first)
    scene.await_takeover()


def pause_two(scene):
    scene.cluster.pause(scene.first)
    scene.cluster.pause(scene.second)
    scene.hold()


def drop_sent(scene):
    for other in (scene.second, scene.third):
        scene.cluster.network.drop(scene.first, other)
    scene.await_takeover()


def drop_received(scene):
    for other in (scene.second, scene.third):
        scene.cluster.network.drop(other, scene.first)
    scene.await_takeover()


def isolate(scene):
    """Clients still reach it."""
    for other in (scene.second, scene.third):
        scene.cluster.network.drop(scene.first, other)
        scene.cluster.network.drop(other, scene.first)
    scene.await_takeover()


def cut_link_one_way(scene):
    scene.cluster.network.drop(scene.first, scene.second)
    scene.hold()


def cut_link(scene):
    """The third node reaches both."""
    scene.cluster.network.drop(scene.first, scene.second)
    scene.cluster.network.drop(scene.second, scene.first)
    scene.hold()


def empty_disk(scene):
    kill_one(scene)
    scene.cluster.replace_disk(scene.first)


FAULTS = [
    kill_one, kill_one_briefly, kill_two, kill_all, pause_one, pause_two,
    drop_sent, drop_received, isolate, cut_link_one_way, cut_link, empty_disk,
]


def drawn_faults(chance, count):
    """Each kind comes once before any comes again."""
    faults = []
    while len(faults) < count:
        faults += chance.sample(FAULTS, len(FAULTS))
    return faults[:count]


def drawn_order(chance, leader):
    """The leader of the quorum is the first in half of the cases."""
    order = [number for number in BROKERS if number != leader]
    chance.shuffle(order)
    order.insert(chance.choice([0, 0, 1, 2]), leader)
    return order


# Under load, sessions of brokers that live end too.
@pytest.mark.alone
@pytest.mark.full_only
def test_three_nodes_withstand_faults(at_work, program, record_property):
    seed = int(os.environ.get("CORELANE_FAULT_SEED", random.randrange(1 << 32)))
    count = int(os.environ.get("CORELANE_FAULTS", FAULTS_FULL))
    print(f"CORELANE_FAULT_SEED={seed} CORELANE_FAULTS={count}")
    # A shorter run has the first faults of a longer one.
    kinds, chance = random.Random(seed), random.Random(seed + 1)
    cluster, work, witness = at_work(program)
    for number, fault in enumerate(drawn_faults(kinds, count), 1):
        leader = cluster.quorum_leader().node_id
        order = drawn_order(chance, leader)
        print(f"{time.strftime('%X')} fault {number}: {fault.__name__} {order}, {leader} leads", flush=True)
        begun = time.monotonic()
        fault(Scene(cluster, work, *order, chance.uniform(*HOLD_SECONDS)))
        recover(cluster, work, witness)
        seconds = time.monotonic() - begun
        record_property("table", ("longest fault with its recovery, s", fault.__name__, program, seconds))
    acknowledged = work.finish()
    witness.finish()
    epochs = sum(log == METADATA_LOG for log, _ in witness.history.leaders)
    print(f"{len(acknowledged)} records, {len(witness.changed)} changes of metadata, {epochs} epochs of the quorum")
    assert work.restarts <= 2 + count // 5, "an old coordinator is rare, so the copier fails for another reason"


# --- Each check can fail ---------------------------------------------------------------------------------------------


@pytest.mark.alone
@pytest.mark.full_only
def test_the_loss_of_all_disks_is_noticed(at_work):
    cluster, work, witness = at_work("corelane")
    until("a change is acknowledged", lambda: witness.changed)
    work.end()
    cluster.end()
    cluster.start().create_topic("orders", BROKERS)
    with pytest.raises(AssertionError, match=r"two records|two leaders"):
        witness.await_agreement()
    with pytest.raises(AssertionError, match="lost changes"):
        witness.assert_changes_kept()
    with pytest.raises(AssertionError, match="lost: "):
        assert_nothing_lost(read_acknowledged(work.load.path), consume_all(cluster.address, {"orders": 1}))


def write_replica(folder, *batches):
    """Each batch is an epoch and a value."""
    folder.mkdir(parents=True, exist_ok=True)
    encoded = (
        small(value, base_offset=offset, leader_epoch=epoch, base_timestamp=0).encode()
        for offset, (epoch, value) in enumerate(batches)
    )
    (folder / f"{0:020}.log").write_bytes(b"".join(encoded))
    return folder


def test_a_second_leader_of_an_epoch_is_noticed():
    history = History()
    for epoch, leader in ((1, 1), (1, -1), (1, 1), (2, 2)):
        history.note_leader("orders-0", epoch, leader)
    with pytest.raises(AssertionError, match="two leaders"):
        history.note_leader("orders-0", 1, 2)


def test_a_second_record_at_an_offset_is_noticed(tmp_path):
    history, one, other = History(), tmp_path / "1" / "orders-0", tmp_path / "2" / "orders-0"
    assert history.read_replica(write_replica(one, (1, b"a"), (1, b"not committed")), high_watermark=1) == 1
    assert history.read_replica(write_replica(other, (1, b"a"), (2, b"b")), high_watermark=2) == 2
    assert history.read_replica(one) == 1, "a replica that differs does not count as complete"
    with pytest.raises(AssertionError, match="two records at a committed offset"):
        history.read_replica(one, high_watermark=2)
    with pytest.raises(AssertionError, match="two records at a committed offset"):
        history.read_replica(write_replica(other, (1, b"a"), (3, b"c")), high_watermark=2)
    with pytest.raises(AssertionError, match="two records in one epoch"):
        history.read_replica(write_replica(one, (1, b"a"), (2, b"d")))
