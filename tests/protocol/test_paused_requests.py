"""Requests that arrive while another one waits for a helper thread, for turns or for other members."""

from contextlib import ExitStack
from select import select
from socket import IPPROTO_TCP, SHUT_WR, TCP_CORK

import pytest

from growth.client import errors
from growth.schema import APIS
from harness.batch import small
from harness.cluster import Cluster
from harness.connection import Connection
from harness.errors import COORDINATOR_NOT_AVAILABLE, CORRUPT_MESSAGE
from harness.helper_threads import stopped_helpers
from harness.links import NoLinks
from harness.topics import by_leader, create_topic
from harness.waiting import CHANGE_SECONDS_MAX, until

TOPIC = "topic"
SESSION_SECONDS = 4
BACKLOG_EVENTS_MAX = 16_384
REQUESTED_AT_ONCE_MAX = 256
# A shard decodes a commit of so many offsets itself, and lends the coordinator for it.
WIDE = 270
ONE_COORDINATOR = {
    "offsets.topic.num.partitions": 1,
    "group.min.session.timeout.ms": 1,
    "group.initial.rebalance.delay.ms": 0,
}


class Client(Connection):
    apis = APIS

    def begin(self, api, version, **values):
        """Returns a function that waits for the errors of the response."""
        sent = self.send(api, version, **values)
        return lambda: errors(self.receive(api, version, sent))

    def catch_up(self):
        """Returns when the shard has received the earlier requests of other connections."""
        for _ in range(20):
            self.call("ApiVersions", 0)

    def is_answered_within(self, seconds):
        return bool(select([self.socket], [], [], seconds)[0])

    def mark(self, index, unknown_topics=0):
        topics = [{"name": f"{number:08}", "partition_indexes": []} for number in range(unknown_topics)]
        topics.append({"name": TOPIC, "partition_indexes": [index]})
        return self.begin("WriteTxnMarkers", 1, markers=[{"producer_id": 7, "topics": topics}])

    def produce(self, records, index=0):
        topics = [{"name": TOPIC, "partition_data": [{"index": index, "records": records}]}]
        sent = self.send("Produce", 9, acks=1, timeout_ms=60_000, topic_data=topics)
        return lambda: self.receive("Produce", 9, sent).responses[0].partition_responses[0]

    def commit(self, offset, count=1):
        offsets = [{"partition_index": index, "committed_offset": offset} for index in range(count)]
        return self.begin("OffsetCommit", 5, group_id="group", topics=[{"name": TOPIC, "partitions": offsets}])

    def await_coordinator(self):
        self.call("FindCoordinator", 1, key="group")
        until("the coordinator serves", lambda: not self.commit(0)())

    def members(self, group):
        return self.call("DescribeGroups", 0, groups=[group]).groups[0].members

    def begin_join(self, group, seconds, metadata=(b"",)):
        protocols = [{"name": f"{number}", "metadata": it} for number, it in enumerate(metadata)]
        protocol = {"protocol_type": "test", "protocols": protocols}
        timeouts = {"session_timeout_ms": seconds * 1_000, "rebalance_timeout_ms": 60_000}
        sent = self.send("JoinGroup", 3, group_id=group, **protocol, **timeouts)

        def member():
            joined = self.receive("JoinGroup", 3, sent)
            return {"group_id": group, "member_id": joined.member_id, "generation_id": joined.generation_id}

        return member

    def join(self, group, seconds):
        """Returns the fields of a heartbeat."""
        member = self.begin_join(group, seconds)()
        assert not self.begin("SyncGroup", 2, **member)()
        return member


@pytest.fixture
def connect():
    with ExitStack() as stack:

        def connect(address):
            client = stack.enter_context(Client(address, CHANGE_SECONDS_MAX))
            client.call("ApiVersions", 0)
            return client

        yield connect


@pytest.fixture
def start_broker(brokers, connect):
    def start(settings):
        broker = brokers.create("corelane-1", **ONE_COORDINATOR | settings).start()
        create_topic(broker, TOPIC, WIDE, **{"max.message.bytes": 4 << 20})
        connect(broker.address).await_coordinator()
        return broker

    return start


@pytest.fixture
def broker(start_broker):
    return start_broker({})


@pytest.fixture
def cluster_broker(tmp_path, toolbox, connect):
    """Requests to a coordinator time out only in a cluster."""
    options = {"links": NoLinks, "controller": "corelane", "settings": ONE_COORDINATOR}
    with Cluster(tmp_path, ["corelane"], toolbox, **options) as cluster:
        broker = cluster.brokers[1]
        broker.prepare(shards=1)
        assignments = [{"index": index, "broker_ids": [1]} for index in range(WIDE)]
        cluster.start().change("CreateTopics", 7, topics=[{"name": TOPIC, "assignments": assignments}])
        cluster.await_leader(TOPIC, 1, index=WIDE - 1)
        connect(broker.address).await_coordinator()
        yield broker


@pytest.mark.parametrize("shard", [0, 1])
def test_repeated_markers_are_not_answered_before_the_original_is_posted(brokers, connect, shard):
    broker = brokers.create("direct-2").start()
    create_topic(broker, TOPIC, 2)
    leaders = by_leader(broker.address, TOPIC)
    first, second = (leaders[broker.shard_address(it)][0] for it in (0, shard))
    old, producer, used = (connect(broker.shard_address(it)) for it in (0, 0, shard))
    assert not used.mark(second)()
    with stopped_helpers(broker):
        original = old.mark(first, unknown_topics=500)
        producer.catch_up()
        repeated = used.mark(second)
        assert not used.is_answered_within(0.5)
    assert not repeated()
    markers = 3 if first == second else 1
    assert producer.produce(small(b"next").encode(), first)().base_offset == markers
    assert not original()


@pytest.mark.parametrize("protocols", [[bytes(960_000)], [b""] * 2_000], ids=["large", "wide"])
def test_joins_wait_for_other_members_without_request_memory(start_broker, connect, protocols):
    broker = start_broker({"queued.max.request.bytes": 2 << 20, "socket.request.max.bytes": 2 << 20})
    client = connect(broker.address)
    # Together, these joins exceed the pool, its reserve, and the one request that may go beyond them.
    for group in map(str, range(6)):
        client.join(group, 60)
        connect(broker.address).begin_join(group, 60, protocols)
        until("the join waits", lambda group=group: len(client.members(group)) == 2, 20)
    assert client.produce(small(bytes(900_000)).encode())().base_offset == 0


@pytest.mark.parametrize("has_begun", [False, True], ids=["in the network", "in progress"])
def test_a_commit_that_was_given_up_replaces_no_later_one_of_another_shard(brokers, connect, has_begun):
    broker = brokers.create("corelane-2", **ONE_COORDINATOR).start()
    create_topic(broker, TOPIC, 1)
    reader = connect(broker.address)
    reader.await_coordinator()
    for offset in range(2, 42, 2):
        old = connect(broker.address)
        if has_begun:
            old.commit(offset - 1, 2_000)
            old.socket.shutdown(SHUT_WR)
        assert not connect(broker.address).commit(offset)()
        if not has_begun:
            # The request leaves together with the close.
            old.socket.setsockopt(IPPROTO_TCP, TCP_CORK, 1)
            old.commit(offset - 1)
            old.socket.shutdown(SHUT_WR)
        while old.socket.recv(1 << 16):
            pass
        (topic,) = reader.call("OffsetFetch", 7, group_id="group", topics=None).topics
        assert topic.partitions[0].committed_offset == offset


def test_a_member_does_not_expire_while_its_heartbeat_is_in_the_backlog(broker, connect):
    wide, client = (connect(broker.address) for _ in range(2))
    member = client.join("alive", SESSION_SECONDS)
    client.join("silent", 1)
    with stopped_helpers(broker):
        committed = wide.commit(1, WIDE)
        # The timer of the silent member enters the backlog first.
        assert not wide.is_answered_within(1.5)
        heartbeat = client.begin("Heartbeat", 2, **member)
        assert not client.is_answered_within(SESSION_SECONDS - 1)
    assert not committed()
    assert not heartbeat()


def test_a_full_backlog_refuses_requests_until_it_has_room(broker, connect):
    wide, client, *crowd = (connect(broker.address) for _ in range(2 + BACKLOG_EVENTS_MAX // REQUESTED_AT_ONCE_MAX))
    groups = [{"group_id": f"{number}", "topics": []} for number in range(REQUESTED_AT_ONCE_MAX)]

    def is_refused():
        probe = connect(broker.address)
        result = probe.commit(2)
        return probe.is_answered_within(0.5) and result() == {COORDINATOR_NOT_AVAILABLE}

    with stopped_helpers(broker):
        committed = wide.commit(1, WIDE)
        client.catch_up()
        fetches = [each.begin("OffsetFetch", 8, groups=groups) for each in crowd]
        until("a commit is refused", is_refused, 20)
    assert not committed()
    assert all(fetched() <= {COORDINATOR_NOT_AVAILABLE} for fetched in fetches)
    assert not client.commit(3)()


def test_a_request_that_times_out_in_the_backlog_has_no_effect(cluster_broker, connect):
    wide, client = (connect(cluster_broker.address) for _ in range(2))
    with stopped_helpers(cluster_broker):
        wide.commit(1, WIDE)
        client.catch_up()
        assert client.commit(2)() == {COORDINATOR_NOT_AVAILABLE}
    (topic,) = client.call("OffsetFetch", 7, group_id="group", topics=None, require_stable=True).topics
    assert {partition.committed_offset for partition in topic.partitions} == {1}


def test_a_heartbeat_that_times_out_in_the_backlog_renews_its_session(cluster_broker, connect):
    wide, client = (connect(cluster_broker.address) for _ in range(2))
    member = client.join("alive", SESSION_SECONDS)
    client.join("silent", SESSION_SECONDS)
    with stopped_helpers(cluster_broker):
        wide.commit(1, WIDE)
        client.catch_up()
        assert client.begin("Heartbeat", 2, **member)() == {COORDINATOR_NOT_AVAILABLE}
    until("the silent member has expired", lambda: not client.members("silent"))
    assert not client.begin("Heartbeat", 2, **member)()


def test_a_join_that_is_due_during_a_loan_gets_a_whole_session(start_broker, connect):
    delay_seconds = 3
    broker = start_broker({"group.initial.rebalance.delay.ms": delay_seconds * 1_000})
    wide, client = (connect(broker.address) for _ in range(2))
    joined = client.begin_join("new", SESSION_SECONDS)
    until("the join waits", lambda: wide.members("new"))
    with stopped_helpers(broker):
        committed = wide.commit(1, WIDE)
        assert not client.is_answered_within(delay_seconds + SESSION_SECONDS + 0.5)
    assert not committed()
    member = joined()
    client.catch_up()
    assert not client.begin("SyncGroup", 2, **member)()


def test_a_write_does_not_wait_for_a_paused_fetch(broker, connect):
    reader, writer = (connect(broker.address) for _ in range(2))
    with stopped_helpers(broker):
        reader.send("Fetch", 11, topics=[{"topic": TOPIC, "partitions": [{"partition": it} for it in range(2_500)]}])
        writer.catch_up()
        writer.begin("LeaveGroup", 1, group_id="group", member_id="unknown")
        assert writer.is_answered_within(10)
        assert not reader.is_answered_within(0)


def test_a_change_of_settings_does_not_overtake_a_wide_one(broker, connect):
    def alter(client, value, names):
        configs = [{"name": "retention.ms", "value": value}]
        resources = [{"resource_type": 2, "resource_name": name, "configs": configs} for name in names]
        return client.begin("IncrementalAlterConfigs", 1, resources=resources)

    old, new, other = (connect(broker.address) for _ in range(3))
    with stopped_helpers(broker):
        wide = alter(old, "1000", [TOPIC, *(f"{number}" for number in range(400))])
        other.catch_up()
        later = alter(new, "2000", [TOPIC])
        other.catch_up()
    wide()
    assert not later()
    asked = [{"resource_type": 2, "resource_name": TOPIC, "configuration_keys": ["retention.ms"]}]
    assert new.call("DescribeConfigs", 4, resources=asked).results[0].configs[0].value == "2000"


def test_batches_of_megabytes_are_checked_on_a_helper_and_keep_their_order(broker, connect):
    client = connect(broker.address)
    valid = small(bytes(3 << 20)).encode()
    corrupt = valid[:-2] + b"\x01" + valid[-1:]
    with stopped_helpers(broker):
        refused = client.produce(corrupt)
        assert not client.is_answered_within(0.5)
    accepted = [client.produce(records) for records in (valid, small(b"behind").encode())]
    assert refused().error_code == CORRUPT_MESSAGE
    assert [result().base_offset for result in accepted] == [0, 1]
    fetched = client.call("Fetch", 11, topics=[{"topic": TOPIC, "partitions": [{"partition_max_bytes": 1}]}])
    # The broker sets the offset and the leader epoch.
    assert fetched.responses[0].partitions[0].records[16:] == valid[16:]
