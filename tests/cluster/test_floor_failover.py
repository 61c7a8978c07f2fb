"""Disks reach their floor of free space while a producer has a full window in flight and its leader is lost."""

import pytest

from cluster.test_batches_in_flight import IN_FLIGHT, SETTINGS, TOPIC, Scene
from harness.errors import KAFKA_STORAGE_ERROR
from harness.machine import SmallDisk
from harness.session import Session
from harness.waiting import until, until_equal

MIB = 1 << 20
FLOOR_BYTES = 24 * MIB
STORED = 3


@pytest.mark.parametrize("library", ["confluent-kafka", "franz-go", "java"])
@pytest.mark.parametrize("mode", ["idempotent", "transactional"])
@pytest.mark.default_cases(library=["confluent-kafka"], mode=["idempotent"])
def test_the_floor_is_crossed_within_a_window_during_a_failover(quorum_with, tmp_path, library, mode):
    cluster = quorum_with(settings=SETTINGS | {"corelane.log.dir.min.free.bytes": FLOOR_BYTES})
    disks = {}

    def squeeze(*numbers):
        for number in numbers:
            disks[number].leave(FLOOR_BYTES - 4 * MIB)
        logs = [cluster.brokers[number].log_path for number in numbers]
        until("they are below the floor", lambda: all("nearly full" in log.read_text() for log in logs))

    with Scene() as scene:
        for number, node in cluster.brokers.items():
            disks[number] = SmallDisk(tmp_path / f"disk-{number}", 96 * MIB)
            scene.callback(disks[number].unmount)
            node.live_on(disks[number])
        scene.start(cluster, library, mode, replicas=[[1, 3, 2], [2, 1, 3], [3, 1, 2]])
        squeeze(2, 3)
        for index in (1, 2):
            cluster.await_leader(TOPIC, 1, index=index)
        lost = scene.gates[1]
        lost.allow(requests=1)
        scene.produce(0)
        scene.until("the window is full", lambda: lost.held >= IN_FLIGHT)
        lost.allow(requests=STORED, answers=1)
        with Session(cluster.brokers[1].address) as session:
            until_equal(lambda: session.end_offset(TOPIC), STORED)
        squeeze(1)
        lost.allow(answers=1)
        scene.until("the rest is refused", lambda: KAFKA_STORAGE_ERROR in lost.errors)
        cluster.kill(1)
        lost.close()

        next_leader = scene.gates[3]
        scene.until("the next leader refuses too", lambda: KAFKA_STORAGE_ERROR in next_leader.errors)
        assert {it.base_offset for it in next_leader.partitions if it.error == 0} == set(range(1, STORED))
        disks[2].free()
        cluster.await_leader(TOPIC, 2)
        # Two replicas must have each record, so node 3 has stored them below its floor.
        scene.assert_stored_once(0)
        assert not any("No space left" in node.log_path.read_text() for node in cluster.brokers.values())
