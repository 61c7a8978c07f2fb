"""Does `__share_group_state` keep the state through pruning and kills, and can Kafka and Corelane read each other's?"""

import json
import random
import subprocess
from dataclasses import replace

import pytest

from harness.batch import small
from harness.broker import KINDS, Corelane, free_port
from harness.monitoring import scraped
from harness.session import Session
from harness.share_group import ShareGroup
from harness.share_state import ACKNOWLEDGED, QUICK_PRUNING, STATE_TOPIC, ShareState, random_ranges
from harness.topics import create_topic
from harness.waiting import until

PARTITIONS = "share.coordinator.state.topic.num.partitions"
SMALL = {PARTITIONS: 1, "share.coordinator.state.topic.segment.bytes": 1 << 20}
FORMATTER = "org.apache.kafka.tools.consumer.group.share.ShareGroupStateMessageFormatter"


def fill_segments(broker):
    """Returns an idle share partition, whose records are all in the first segment, and a busy one."""
    idle = ShareState(broker.address, "idle", create_topic(broker, "jobs"))
    busy = replace(idle, group="b" * 30_000)
    assert idle.initialize(0) == idle.write(3, (5, 6, ACKNOWLEDGED, 1)) == busy.initialize(0) == 0
    assert {busy.write(start) for start in range(80)} == {0}
    return idle, busy


def first_segment(broker, topic=STATE_TOPIC):
    return broker.directory / f"{topic}-0" / f"{0:020}.log"


def test_an_idle_share_partition_survives_pruning_and_a_kill(brokers):
    broker = brokers.create("corelane-2", **SMALL, **QUICK_PRUNING).start()
    idle, busy = fill_segments(broker)
    until("the first segment is deleted", lambda: not first_segment(broker).exists())
    assert busy.write(99) == 0
    broker.kill()
    broker.start()
    assert (idle.read(), busy.read()) == ((3, [(5, 6, ACKNOWLEDGED, 1)]), (99, []))


def test_the_retention_of_the_broker_deletes_no_state(brokers):
    retention = {"log.retention.bytes": 1, "log.retention.check.interval.ms": 50, "log.initial.task.delay.ms": 0}
    broker = brokers.create("corelane-1", **SMALL, **retention).start()
    fill_segments(broker)
    for witness in ("one", "two"):
        create_topic(broker, witness, retention_ms=1)
        with Session(broker.address) as session:
            assert session.produce(witness, small(b"v")).error == 0
        until("retention has run", lambda name=witness: not first_segment(broker, name).exists())
    assert first_segment(broker).exists()


def test_a_loss_of_power_cannot_part_a_group_from_its_state(brokers):
    port = free_port()
    settings = {"corelane.admin.address": f"localhost:{port}", "offsets.topic.num.partitions": 1}
    broker = brokers.create("corelane-2", **SMALL, **settings).start()
    create_topic(broker, "jobs", 3)
    group = ShareGroup(broker.address, "workers")

    def unsynced(topic):
        return scraped(port)[f'corelane_unsynced_bytes{{topic="{topic}"}}']

    for change in (lambda: group.reset("jobs", {0: 0, 2: 0}), lambda: group.delete_offsets("jobs")):
        assert change().error == 0
        assert unsynced(STATE_TOPIC) == 0
        until("the group's log is synced", lambda: unsynced("__consumer_offsets") == 0, seconds=20)


def test_tools_print_the_records(brokers, tmp_path, full, request):
    broker = brokers.create("corelane-1", **SMALL).start()
    state = ShareState(broker.address, "workers", create_topic(broker, "jobs"))
    assert state.initialize() == state.write(3, (5, 6, ACKNOWLEDGED, 1), complete=2) == state.delete() == 0
    command = [Corelane.binary, "log", "dump", first_segment(broker), "--print-data-log"]
    dump = subprocess.check_output(command, text=True)
    assert all(f"key: {state.key} payload: {kind}" in dump for kind in ("Snapshot", "Update", "Tombstone")), dump
    consumer = tmp_path / "kafka-console-consumer"
    consumer.symlink_to(Corelane.binary)
    line = ["--bootstrap-server", broker.address, "--topic", STATE_TOPIC, "--partition", "0", "--offset", "0"]
    line += ["--max-messages", "3", "--formatter", FORMATTER]
    printed = subprocess.check_output([consumer, *line], text=True, timeout=60).replace("\n", "")
    snapshot, update, tombstone = (each["value"] for each in json.loads(f"[{printed.replace('}{', '},{')}]"))
    assert (snapshot["data"]["startOffset"], update["data"]["stateBatches"][0]["lastOffset"]) == (-1, 6)
    assert tombstone is None
    if full:
        assert request.getfixturevalue("newest_toolbox").run("kafka-console-consumer", *line)[1].strip() == printed


@pytest.mark.full_only
@pytest.mark.parametrize("kafka", ["kafka", "kafka-4.4"])
def test_each_broker_continues_with_the_state_of_the_other(brokers, tmp_path, kafka):
    settings = {PARTITIONS: 7, "share.coordinator.snapshot.update.records.per.snapshot": 4}
    chance, topic_id, expected = random.Random(2), None, None
    for turn, kind in enumerate(["corelane-2", kafka, "corelane-2"]):
        brokers.started.append(KINDS[kind](tmp_path / "data", settings))
        broker = brokers.started[-1].start()
        topic_id = topic_id or create_topic(broker, "jobs", 4)
        groups = ("workers", "a:b", "grüppe-🐝")
        states = [ShareState(broker.address, group, topic_id, index) for group in groups for index in range(4)]
        if expected:
            assert [(state.summary(), state.read(turn)) for state in states] == expected
        for state in states:
            assert state.start() >= 0 or state.initialize(state_epoch=3) == 0
            for start in range(10 * turn, 10 * turn + chance.randint(1, 9)):
                ranges = random_ranges(chance, start)
                assert state.write(start, *ranges, leader_epoch=turn, state_epoch=3, complete=start) == 0
        assert states[turn].delete() == 0
        expected = [(state.read(turn + 1), state.summary())[::-1] for state in states]
        broker.stop()
