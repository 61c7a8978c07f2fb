"""Brokers die, stand still, lose or fill their disks and are cut off, while idempotent producers write with acks=all,
and a member of a group copies what they write in transactions.

Nothing that was acknowledged is lost, order is kept, nothing is there twice, replicas agree, and the copy is complete.
With --reference Apache Kafka goes through the same. A table at the end of the run shows how long each cluster
acknowledged nothing.
"""

import random
import time
from itertools import pairwise

import pytest

from crash.work import Work
from harness.machine import SmallDisk
from harness.nodes import CONTROLLER_ID
from harness.waiting import until

CLUSTERS = ["mixed", "corelane"]
RECORDS_PER_SECOND = 500
FAULTS_FULL = 100
DISK_BYTES = 256 << 20
INTERNAL_TOPICS = ("__consumer_offsets", "__transaction_state")


def await_fencing(cluster, number):
    until(f"{number} is fenced", lambda: number not in cluster.unfenced())


def await_smaller_isr(cluster, leader, without):
    """In the partition that this broker leads, unless load has cost it the leadership meanwhile."""

    def is_smaller():
        partition = cluster.partition("orders", leader - 1)
        return without not in partition.isr or partition.leader_id != leader

    until(f"{leader} has put {without} out of the ISR", is_smaller)


def kill(cluster, number):
    """Others lead when it comes back."""
    cluster.kill(number)
    await_fencing(cluster, number)


def kill_briefly(cluster, number):
    """It comes back before the controller has noticed."""
    cluster.kill(number)


def replace_disk(cluster, number):
    kill(cluster, number)
    cluster.replace_disk(number)


def fill_disk(cluster, number):
    """It moves to a small disk, which is full for a while, and then to an empty one of the usual size."""
    broker = cluster.brokers[number]
    usual = broker.directory, broker.data_directories, broker.before
    disk = SmallDisk(broker.directory.with_name("small-disk"), DISK_BYTES)
    try:
        broker.stop()
        broker.live_on(disk)
        cluster.replace_disk(number)
        recover(cluster)
        disk.fill()
        cluster.await_leader("orders", *({1, 2, 3} - {number}), index=number - 1)
        disk.free()
        recover(cluster)
    finally:
        broker.directory, broker.data_directories, broker.before = usual
        replace_disk(cluster, number)
        disk.unmount()


def pause(cluster, number):
    cluster.pause(number)
    await_fencing(cluster, number)


def cut_from_broker(cluster, number):
    """As leaders, the two put each other out of the ISR."""
    cluster.links.silence(number, number % 3 + 1)
    await_smaller_isr(cluster, number % 3 + 1, without=number)


def cut_one_way(cluster, number):
    """Its requests arrive at the next broker, whose answers do not."""
    cluster.links.silence_one_way(number % 3 + 1, number)
    await_smaller_isr(cluster, number % 3 + 1, without=number)


def cut_from_controller(cluster, number):
    """It still reaches the other brokers, and believes that it leads."""
    cluster.links.silence(number, CONTROLLER_ID)
    await_fencing(cluster, number)


FAULTS = [kill, kill_briefly, replace_disk, pause, cut_from_broker, cut_one_way, cut_from_controller]
# Kafka's broker is not among the dead: it takes seconds to start, and test_failover.py kills it.
FEW = [(kill, 3), (cut_from_broker, 1), (pause, 1), (cut_one_way, 2)]


def recover(cluster):
    cluster.repair()
    for topic in (*Work.topics, *INTERNAL_TOPICS):
        for partition in range(3):
            cluster.await_isr(topic, 1, 2, 3, index=partition)

    def all_lead() -> bool:
        # A broker that registers again after a full disk, or whose session ends under load, undoes an election.
        cluster.elect_preferred_leaders()
        return all(cluster.await_leader("orders", 1, 2, 3, index=index).node_id == index + 1 for index in range(3))

    # Whatever has happened to a broker, it can lead again.
    until("the preferred leaders lead", all_lead)


def require_in_sync(cluster, replicas):
    for topic in INTERNAL_TOPICS:
        setting = f"min.insync.replicas={replicas}"
        cluster.tool("kafka-configs", "--alter", "--topic", topic, "--add-config", setting, through=1)


# Under load, sessions of brokers that live end too.
@pytest.mark.alone
@pytest.mark.default_cases(cluster_kind=["corelane"])
def test_nothing_acknowledged_is_lost(cluster, cluster_kind, work_on, full, record_property):
    seed = random.randrange(1 << 32)
    chance = random.Random(seed)
    print(f"seed {seed}")
    faults = [(chance.choice(FAULTS), chance.choice([1, 2, 3])) for _ in range(FAULTS_FULL)] if full else FEW
    # The full disk comes first, while the logs fit on a small one. It would end a broker of Kafka.
    faults = [(replace_disk if cluster.is_reference else fill_disk, 2), *faults]
    work = work_on(cluster, RECORDS_PER_SECOND)
    work.await_progress()
    # With a minimum of one, the only replica in sync may be the one whose disk is replaced.
    require_in_sync(cluster, 2)
    times_ns = []
    for fault, number in faults:
        time.sleep(chance.uniform(0.2, 1))
        print(f"{fault.__name__} {number}")
        times_ns.append(time.monotonic_ns())
        fault(cluster, number)
        recover(cluster)
        work.await_progress()
    times_ns.append(time.monotonic_ns())
    acknowledged = work.finish()
    require_in_sync(cluster, 1)
    for (fault, _), (begun, ended) in zip(faults, pairwise(times_ns), strict=True):
        seconds = longest_silence(acknowledged, begun, ended)
        record_property("table", ("longest time without an acknowledgement, s", fault.__name__, cluster_kind, seconds))


def longest_silence(acknowledged, begun, ended) -> float:
    """Of any partition."""
    silences = []
    for partition in range(3):
        times = [each.time_ns for each in acknowledged if each.partition == partition and begun < each.time_ns < ended]
        silences += [later - earlier for earlier, later in pairwise([begun, *times, ended])]
    return max(silences) / 1e9
