"""Large responses: their limit, their pool, and clients that do not read them."""

import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest
from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient, ConfigResource

from harness.connection import Connection
from harness.record_commands import Commands
from harness.session import until_ready
from harness.topics import create_topic
from harness.waiting import until

pytestmark = pytest.mark.only_on("corelane-2", reason="Kafka has no such limit, and the shards share the pool")

SETTING = "corelane.response.max.bytes"
POLICY_VIOLATION = 44
TOPIC, GROUP = 2, 32
PARTITIONS = 100


def describe_configs(connection, kind, names):
    resources = [{"resource_type": kind, "resource_name": name, "configuration_keys": None} for name in names]
    return connection.call("DescribeConfigs", 4, resources=resources, include_synonyms=True).results


def commit(broker, groups, partitions=PARTITIONS, metadata="m" * 4000):
    """By default, the offsets of each group take 400 KB."""
    create_topic(broker, "t", partitions)
    offsets = [{"index": it, "offset": 1, "metadata": metadata} for it in range(partitions)]
    with Connection(broker.address) as connection:
        until_ready(lambda: connection.call("FindCoordinator", 4, keys=["g"]).coordinators[0])
        for group in groups:
            asked = {"group_id": group, "topics": [{"name": "t", "partitions": offsets}]}
            until_ready(lambda it=asked: connection.call("OffsetCommit", 8, **it).topics[0].partitions[0])
    return [{"group_id": group, "topics": None} for group in groups]


def test_a_response_above_the_limit_is_refused_whole_and_names_the_setting(brokers, broker_kind):
    broker = brokers.create(broker_kind, **{SETTING: 1 << 20}).start()
    admin = AdminClient({"bootstrap.servers": broker.address, "log_level": 0})
    futures = admin.describe_configs([ConfigResource("group", f"g{it}") for it in range(3000)])
    for future in futures.values():
        with pytest.raises(KafkaException, match=f"POLICY_VIOLATION.*raise {SETTING}"):
            future.result()

    groups = commit(broker, "abcd")
    with Connection(broker.address) as connection:
        refused = connection.call("OffsetFetch", 8, groups=groups).groups
        assert [(it.group_id, it.error, it.topics) for it in refused] == [(it, POLICY_VIOLATION, []) for it in "abcd"]
        # Repeats do not count.
        served = connection.call("OffsetFetch", 8, groups=groups[:2] * 100).groups
        assert [(it.group_id, len(it.topics[0].partitions)) for it in served] == [(it, PARTITIONS) for it in "ab"]

        # Clients would take a response without topics for a result.
        topics = [{"name": f"t{it}"} for it in range(20_000)]
        connection.send("Metadata", 12, topics=topics, allow_auto_topic_creation=False)
        connection.expect_close(20)


def test_a_command_does_not_take_a_refusal_for_empty_settings(brokers, broker_kind):
    broker = brokers.create(broker_kind, **{SETTING: 1 << 20}).start()
    replicas = ",".join(f"{it}:1" for it in range(4000))
    configs = [{"name": f"{side}.replication.throttled.replicas", "value": replicas} for side in ("leader", "follower")]
    with Connection(broker.address) as connection:
        connection.call("CreateTopics", 4, topics=[{"name": f"t{it}", "configs": configs} for it in range(25)])
    assert f"raise {SETTING}" in Commands(broker.address).errors("topics", "describe")


def test_responses_that_exceed_the_pool_together_are_all_whole(brokers, broker_kind):
    broker = brokers.create(broker_kind, **{SETTING: 2 << 20}).start()
    groups = commit(broker, "abcd")

    def fetch(_):
        with Connection(broker.address) as connection:
            return [len(it.topics[0].partitions) for it in connection.call("OffsetFetch", 8, groups=groups).groups]

    with ThreadPoolExecutor(20) as threads:
        assert list(threads.map(fetch, range(60))) == [[PARTITIONS] * 4] * 60


def test_clients_that_do_not_read_lose_the_pool_to_one_that_does(brokers, broker_kind):
    broker = brokers.create(broker_kind, **{SETTING: 16 << 20}).start()
    # More than the kernel buffers.
    groups = commit(broker, [f"g{it}" for it in range(30)])
    with ExitStack() as stack:
        *silent, reader = (stack.enter_context(Connection(broker.address, 60)) for _ in range(3))
        for connection in silent:
            connection.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
            connection.send("OffsetFetch", 8, groups=groups)
            assert connection.socket.recv(1, socket.MSG_PEEK)
        assert reader.call("Metadata", 12, topics=[{"name": "t"}]).topics[0].error == 0
        served = reader.call("OffsetFetch", 8, groups=groups).groups
        assert [len(it.topics[0].partitions) for it in served] == [PARTITIONS] * len(groups)
        until("a silent client is closed", lambda: "read too slowly" in broker.output_tail())


@pytest.mark.full_only
def test_the_default_limit_holds_all_settings_of_10000_topics_and_10000_groups(brokers, broker_kind):
    broker = brokers.create(broker_kind).start()
    names = [f"name-{it}" for it in range(10_000)]
    groups = commit(broker, names, 1, "")
    with Connection(broker.address, 300) as connection:
        topics = [{"name": name, "num_partitions": 1, "replication_factor": 1} for name in names]
        # One change has at most 10,000 records, and a topic takes two.
        for half in (topics[:5_000], topics[5_000:]):
            created = connection.call("CreateTopics", 7, topics=half, timeout_ms=300_000).topics
            assert {it.error for it in created} == {0}
        for kind in (TOPIC, GROUP):
            assert [it.resource_name for it in describe_configs(connection, kind, names) if it.configs] == names
        assert [it.state for it in connection.call("DescribeGroups", 6, groups=names).groups] == ["Empty"] * len(names)
        assert [it.group_id for it in connection.call("OffsetFetch", 8, groups=groups).groups if it.topics] == names
