"""Does a broker let others lead what is on a full disk, and only that, until there is room again?"""

import time

import pytest

from crash.check import assert_nothing_lost, consume_all, producer_epochs, read_acknowledged
from crash.load import CODECS
from crash.test_kill import Load
from harness.batch import small
from harness.errors import KAFKA_STORAGE_ERROR
from harness.machine import NO_FLOOR
from harness.nodes import ClusterBroker
from harness.session import Session
from harness.waiting import until

DISK_BYTES = 256 << 20
RECORDS_PER_SECOND = 300
NEW = 4
TOPIC = "grown"
PARTITIONS = 4
IDLE = "idle"
# Several heartbeats and fetches.
WATCH_SECONDS = 1.5


def add_broker(cluster, place, disk):
    def prepare(broker):
        place(broker, disk)
        broker.settings |= NO_FLOOR

    cluster.add_broker(NEW, "corelane", prepare)


def assert_stays_out_of_sync(cluster, index):
    """This replica lacks no record, so a single fetch would bring it back."""
    cluster.await_isr(IDLE, 2, index=index)
    deadline = time.monotonic() + WATCH_SECONDS
    while time.monotonic() < deadline:
        assert cluster.partition(IDLE, index).isr == [2]
        time.sleep(0.02)


# Under load, sessions of brokers that live end too.
@pytest.mark.alone
@pytest.mark.parametrize("place", [ClusterBroker.live_on, ClusterBroker.live_also_on])
@pytest.mark.default_cases(place=[ClusterBroker.live_also_on])
@pytest.mark.full_only
def test_others_lead_while_a_disk_is_full(cluster, small_disk, tmp_path, place):
    disk = small_disk(DISK_BYTES)
    add_broker(cluster, place, disk)
    disk.level_with(tmp_path)
    # Each shard puts its partitions into both directories, if there are two.
    cluster.create_topic(TOPIC, *[[NEW, 1, 2]] * PARTITIONS, min_insync_replicas=2, segment_bytes=1 << 20)
    cluster.create_topic(IDLE, *[[2, NEW]] * PARTITIONS)
    disk.free()
    on_disk = disk.outside(disk.mount_point / "data")
    struck = {index for index in range(PARTITIONS) if (on_disk / f"{TOPIC}-{index}").exists()}
    spared = set(range(PARTITIONS)) - struck
    assert struck and bool(spared) == (place is ClusterBroker.live_also_on)
    load = Load(cluster, tmp_path, {TOPIC: PARTITIONS}, RECORDS_PER_SECOND)
    try:
        load.acknowledged_after(0)
        # Kafka leads next. It would accept a producer's second batch after it has refused the first one.
        pairs = len(CODECS) * PARTITIONS
        until(
            "every producer has written to every partition",
            lambda: len({(it.producer, it.partition) for it in read_acknowledged(load.path)}) == pairs,
        )
        disk.fill()
        for index in struck:
            cluster.await_leader(TOPIC, 1, 2, index=index)
            cluster.await_isr(TOPIC, 1, 2, index=index)
        assert {cluster.partition(TOPIC, index).leader_id for index in spared} <= {NEW}
        assert_stays_out_of_sync(cluster, int(min(on_disk.glob(f"{IDLE}-*")).name.removeprefix(f"{IDLE}-")))
        disk.free()
        for index in struck:
            cluster.await_isr(TOPIC, NEW, 1, 2, index=index)

        def leads_again() -> bool:
            # Again and again: a heartbeat that was on its way may say that the disk is still full.
            cluster.elect_preferred_leaders()
            return {cluster.partition(TOPIC, index).leader_id for index in struck} == {NEW}

        until("the broker leads again", leads_again)
        load.stop()
        logs = consume_all(cluster.address, {TOPIC: PARTITIONS})
        assert_nothing_lost(read_acknowledged(load.path), logs, producer_epochs(cluster, TOPIC))
    finally:
        load.end()
        disk.free()
        cluster.delete_topic(IDLE)
        # Topics of the brokers' own may have been made meanwhile.
        cluster.corelane("move", "--from", str(NEW))
        cluster.remove_broker(NEW)
        cluster.delete_topic(TOPIC)


@pytest.mark.alone
def test_a_broker_that_is_elected_on_a_full_disk_hands_over(cluster, small_disk):
    """An election writes nothing, so the first record finds the disk full."""
    disk = small_disk(DISK_BYTES)
    add_broker(cluster, ClusterBroker.live_on, disk)
    try:
        cluster.create_topic(IDLE, [NEW, 1, 2])
        cluster.brokers[NEW].stop()
        cluster.start_broker(NEW)
        cluster.await_isr(IDLE, NEW, 1, 2)
        cluster.await_leader(IDLE, 1, 2)
        disk.fill()
        cluster.elect_preferred_leaders()
        with Session(cluster.await_leader(IDLE, NEW).address) as session:
            assert session.produce(IDLE, small(bytes(500_000))).error == KAFKA_STORAGE_ERROR
        cluster.await_isr(IDLE, 1, 2)
        cluster.await_leader(IDLE, 1, 2)
    finally:
        disk.free()
        cluster.delete_topic(IDLE)
        cluster.corelane("move", "--from", str(NEW))
        cluster.remove_broker(NEW)
