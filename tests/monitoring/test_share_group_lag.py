"""Do share groups have the series of consumer groups?"""

import shutil

from harness.batch import Batch, small
from harness.broker import free_port
from harness.errors import COORDINATOR_NOT_AVAILABLE
from harness.monitoring import scraped
from harness.newest_kafka import QUICK_GROUPS
from harness.session import Session
from harness.share_group import ShareGroup
from harness.share_state import STATE_TOPIC
from harness.topics import create_topic
from harness.waiting import until


def test_the_lag_leaves_out_acknowledged_records(brokers):
    port = free_port()
    broker = brokers.create("corelane-2", **QUICK_GROUPS, **{"corelane.admin.address": f"localhost:{port}"}).start()
    topic_id = create_topic(broker, "jobs", 2)
    with Session(broker.address) as session:
        assert session.produce("jobs", small(*[b"v"] * 100)).error == 0
    for start in range(70):
        group = ShareGroup(broker.address, f"g{start}")
        assert group.reset("jobs", {0: start}).error == 0
        group.store_acknowledgement(topic_id, 90)
    now = scraped(port)
    for start in range(70):
        labels = f'consumergroup="g{start}",topic="jobs"'
        assert now[f'kafka_consumergroup_current_offset{{{labels},partition="0"}}'] == start
        assert [now[f'kafka_consumergroup_lag{{{labels},partition="{it}"}}'] for it in (0, 1)] == [99 - start, -1]
        assert now[f"kafka_consumergroup_lag_sum{{{labels}}}"] == 99 - start
        assert f"corelane_consumergroup_lag_seconds{{{labels}}}" in now


def test_a_failed_share_coordinator_hides_only_its_own_partitions(brokers, full):
    port, names = free_port(), [f"g{number}" for number in range(10)]
    settings = {"corelane.admin.address": f"localhost:{port}", "share.coordinator.state.topic.num.partitions": 2}
    broker = brokers.create("corelane-2", **QUICK_GROUPS | settings).start()
    # Consecutive partitions have different coordinators.
    create_topic(broker, "jobs", 2)
    with Session(broker.address) as session:
        assert session.produce("jobs", Batch([(None, b"no state")] * 100)).error == 0
    assert {ShareGroup(broker.address, name).reset("jobs", {0: 7, 1: 7}).error for name in names} == {0}
    broker.kill()
    shutil.copy(broker.directory / "jobs-0" / f"{0:020}.log", broker.directory / f"{STATE_TOPIC}-0")
    broker.start()

    def starts():
        return [value for name, value in scraped(port).items() if "consumergroup_current_offset{" in name]

    until("each group has one start offset", lambda: starts().count(7) == len(names), seconds=20)
    if full:
        with Session(broker.address) as session:
            asked = [{"group_id": name, "topics": None} for name in names]
            for group in session.call("DescribeShareGroupOffsets", 1, groups=asked).groups:
                assert {it.error for it in group.topics[0].partitions} == {0, COORDINATOR_NOT_AVAILABLE}
