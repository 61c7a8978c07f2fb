"""Do share groups have the series of consumer groups?"""

from harness.batch import small
from harness.broker import free_port
from harness.monitoring import scraped
from harness.newest_kafka import QUICK_GROUPS
from harness.session import Session
from harness.share_group import ShareGroup
from harness.topics import create_topic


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
