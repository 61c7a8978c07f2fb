"""Many groups, long names and large pushes: /metrics leaves out only what it counts, and its pages stay small."""

import gzip
from collections import Counter

import pytest

from harness.batch import small
from harness.connection import Connection
from harness.monitoring import ask, scraped
from harness.session import Session, until_ready
from harness.topics import create_topic
from harness.waiting import until
from harness.web import web_broker
from harness.wire import Writer

LEFT_OUT = 'corelane_metrics_left_out{what="groups"}'
GET_TELEMETRY_SUBSCRIPTIONS, PUSH_TELEMETRY = 71, 72
CLIENT_METRICS = 16


@pytest.fixture(scope="module")
def watched(module_brokers):
    """A broker, and the port at which it tells its metrics."""
    web = web_broker(module_brokers, **{"offsets.topic.num.partitions": 8})
    return web.broker, int(web.admin.url.rpartition(":")[2])


def commit(session, group, topic):
    until_ready(lambda: session.call("FindCoordinator", 4, key_type=0, keys=[group]).coordinators[0])
    values = {"group_id": group, "topics": [{"name": topic, "partitions": [{"index": 0, "offset": 1}]}]}
    assert until_ready(lambda: session.call("OffsetCommit", 8, **values).topics[0].partitions[0]).error == 0


def test_every_group_has_its_series_or_is_counted(watched):
    broker, port = watched
    create_topic(broker, "t", partitions=2)
    groups = [f"group-{number}" for number in range(40)]
    with Session(broker.address) as session:
        assert session.produce("t", small(b"a", b"b", b"c")).error == 0
        for group in ["g" * 30_000, *groups]:
            commit(session, group, "t")
    counted = "kafka_coordinator_group_groupmetadatamanager_numgroups"
    now = until("all groups are counted", lambda: (it := scraped(port))[counted] == len(groups) + 1 and it)
    for group in groups:
        labels = f'consumergroup="{group}",topic="t"'
        assert [now[f'kafka_consumergroup_lag{{{labels},partition="{index}"}}'] for index in (0, 1)] == [2, -1]
        assert f"corelane_consumergroup_lag_seconds{{{labels}}}" in now
        assert now[f'kafka_consumergroup_members{{consumergroup="{group}"}}'] == 0
    assert now[LEFT_OUT] == 1
    assert max(map(len, now)) < 1_000


def field(number, data):
    return Writer().unsigned_varint(number << 3 | 2).unsigned_varint(len(data)).raw(data).bytes()


def attribute(number, key):
    return field(number, field(1, key.encode()) + field(2, field(1, b"v")))


def push(broker, client_id, resource, points):
    """Pushes the gauge `m`, with these attributes of its resource and of each point."""
    gauge = b"".join(field(1, b"\x31" + bytes(8) + point) for point in points)
    data = gzip.compress(field(1, field(1, resource) + field(2, field(2, field(1, b"m") + field(5, gauge)))))
    with Connection(broker.address, client_id=client_id) as connection:
        connection.send_body(GET_TELEMETRY_SUBSCRIPTIONS, 0, bytes(17), flexible=True)
        # The client's instance and its subscription stand behind the header, the throttle time and the error.
        ids = connection.receive_frame()[11:31]
        body = Writer().raw(ids + b"\0\1").unsigned_varint(len(data) + 1).raw(data + b"\0")
        connection.send_body(PUSH_TELEMETRY, 0, body.bytes(), flexible=True)
        assert connection.receive_frame()[9:11] == bytes(2)


def test_pushes_with_many_or_long_labels_cost_little(watched):
    broker, port = watched
    configs = [{"name": "metrics", "operation": 0, "value": "*"}]
    with Connection(broker.address) as connection:
        resources = [{"type": CLIENT_METRICS, "name": "all", "configs": configs}]
        assert connection.call("IncrementalAlterConfigs", 1, resources=resources).results[0].error == 0

    def page_of(clients):
        ending = f"corelane_client_telemetry_clients {clients}\n"
        return until("the push is taken", lambda: ending in (page := ask(port, "/metrics/clients")[1]) and page)

    push(broker, "c" * 32_000, b"", [attribute(7, f"a{number}") for number in range(2_000)])
    page = page_of(1)
    assert page.count("\nm{") == 2_000
    assert len(page) < 2_000_000
    # To build these labels anew for each point would take an hour.
    push(broker, "c", b"".join(attribute(1, f"a{number:x}") for number in range(35_000)), [b""] * 45_000)
    assert "corelane_client_telemetry_values_left_out 45000\n" in page_of(2)
    assert ask(port, "/healthz")[0] == 200


def test_groups_beyond_the_limit_on_series_keep_their_sums(brokers):
    web = web_broker(brokers)
    port = int(web.admin.url.rpartition(":")[2])
    names = [f"t{number}" for number in range(30)]
    groups = [f"g{number:03}" for number in range(170)]
    with Session(web.broker.address) as session:
        for name in names:
            create_topic(web.broker, name)
            assert session.produce(name, small(b"a", b"b", b"c")).error == 0
        topics = [{"name": name, "partitions": [{"index": 0, "offset": 1}]} for name in names]
        for group in groups:
            commit(session, group, names[0])
            session.call("OffsetCommit", 8, group_id=group, topics=topics)
    further = 'corelane_metrics_left_out{what="group_topics"}'
    now = until("all offsets are counted", lambda: (it := scraped(port))[further] == 100 and it)
    lags = Counter()
    for series, value in now.items():
        if series.startswith("kafka_consumergroup_lag_sum{"):
            lags[series.split('"')[1]] += value
    assert lags == dict.fromkeys(groups, 2 * len(names))
    assert now['corelane_consumergroup_lag_seconds{consumergroup="g169"}'] > 0
