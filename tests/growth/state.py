"""The large state. Things are named KIND-NUMBER, and number 0 is the largest of its kind."""

from contextlib import ExitStack
from typing import Any

from growth.client import Client
from harness.batch import TRANSACTIONAL, Batch
from harness.waiting import until
from harness.wire import Writer

TOPICS = PARTITIONS = 120
ABORTED_TRANSACTIONS = 500
# Of ACLs for each of two resource types, and of users, quotas, groups with settings and groups with offsets.
MANY = 1_000
TOKENS = TRANSACTIONS = 200
SUBSCRIPTIONS = 20
# One group fits into the response budget. The groups of one kind together exceed the whole budget.
GROUPS, MEMBERS, MEMBERS_OF_LARGEST = 40, 8, 20
CLIENT_ID = "c" * 16_000
HOUR_MS = 3_600_000

TOPIC, BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP = 2, 4, 8, 16, 32
# Version 0 of the consumer protocol.
SUBSCRIPTION = Writer().integer("i16", 0).integer("i32", 1).integer("i16", 7).raw(b"topic-0").integer("i32", 0).bytes()


def names(kind: str, count: int) -> list[str]:
    return [f"{kind}-{number}" for number in range(count)]


def build(address: str) -> None:
    with Client(address) as client:
        add_topics(client)
        add_settings(client)
        add_access(client)
        add_transactions(client)
        add_offsets(client)
    with Client(address, client_id=CLIENT_ID) as client:
        for number in range(GROUPS):
            members = names("member", MEMBERS if number else MEMBERS_OF_LARGEST)
            add_classic_group(address, f"classic-{number}", members)
            add_heartbeat_groups(client, number, members)


def add_topics(client: Client) -> None:
    topics = [{"name": name, "num_partitions": 1, "replication_factor": 1} for name in names("topic", TOPICS)]
    topics[0]["num_partitions"] = PARTITIONS
    client.must("CreateTopics", 7, topics=topics)
    for key_type, key in enumerate(["group", "transaction", f"group:{'A' * 22}:0"]):
        client.must("FindCoordinator", 6, key_type=key_type, coordinator_keys=[key])


def add_settings(client: Client) -> None:
    replicas = ",".join(f"{partition}:1" for partition in range(200))
    for kind, resources, name, value in [
        (TOPIC, names("topic", TOPICS), "leader.replication.throttled.replicas", replicas),
        (GROUP, names("idle", MANY) + names("share", GROUPS), "share.auto.offset.reset", "earliest"),
        (CLIENT_METRICS, names("subscription", SUBSCRIPTIONS), "metrics", ",".join(names("metric", 50))),
    ]:
        setting = {"resource_type": kind, "configs": [{"name": name, "value": value}]}
        client.must("IncrementalAlterConfigs", 1, resources=[setting | {"resource_name": it} for it in resources])


def add_access(client: Client) -> None:
    users = names("user", MANY)
    may_read = {"resource_type": TOPIC, "host": "*", "operation": 3, "permission_type": 3}
    for topics in names("topic", MANY), ["topic-0"] * MANY:
        pairs = zip(topics, users, strict=True)
        acls = [may_read | {"resource_name": topic, "principal": f"User:{user}"} for topic, user in pairs]
        client.must("CreateAcls", 3, creations=acls)
    password = {"mechanism": 1, "iterations": 4_096, "salt": b"salt", "salted_password": bytes(32)}
    client.must("AlterUserScramCredentials", 0, upsertions=[password | {"name": user} for user in users])
    rate = [{"key": "producer_byte_rate", "value": 1e9}]
    quotas = [{"entity": [{"entity_type": "user", "entity_name": user}], "ops": rate} for user in users]
    for half in quotas[::2], quotas[1::2]:
        client.must("AlterClientQuotas", 1, entries=half)
    renewers = [{"principal_type": "User", "principal_name": user} for user in users[:10]]
    for user in users[:TOKENS]:
        owner = {"owner_principal_type": "User", "owner_principal_name": user}
        client.must("CreateDelegationToken", 3, renewers=renewers, **owner)


def new_producer(client: Client, name: str) -> dict[str, Any]:
    given = client.must("InitProducerId", 5, transactional_id=name, transaction_timeout_ms=HOUR_MS)
    return {"producer_id": given.producer_id, "producer_epoch": given.producer_epoch}


def add_transactions(client: Client) -> None:
    """Each aborted one has a producer of its own in the first partition. The open ones hold all partitions."""
    for name in names("aborted", ABORTED_TRANSACTIONS):
        producer = new_producer(client, name)
        records = Batch([(b"key", b"value")], attributes=TRANSACTIONAL, base_sequence=0, **producer).encode()
        topics = [{"name": "topic-0", "partition_data": [{"records": records}]}]
        client.must("Produce", 12, transactional_id=name, acks=1, timeout_ms=HOUR_MS, topic_data=topics)
        client.must("EndTxn", 5, transactional_id=name, committed=False, **producer)
    for name in names("transaction", TRANSACTIONS):
        added = {"transactional_id": name, "topics": [{"name": "topic-0", "partitions": range(PARTITIONS)}]}
        client.must("AddPartitionsToTxn", 5, transactions=[added | new_producer(client, name)])
    records = Batch([(b"key", b"value")] * 20).encode()
    partitions = [{"index": index, "records": records} for index in range(PARTITIONS)]
    client.must("Produce", 12, acks=1, topic_data=[{"name": "topic-0", "partition_data": partitions}])


def add_offsets(client: Client) -> None:
    offsets = [{"partition_index": index, "committed_metadata": "m" * 1_000} for index in range(PARTITIONS)]
    for number, group in enumerate(["classic-0", "consumer-0", *names("idle", MANY)]):
        topics = [{"name": "topic-0", "partitions": offsets if number < GROUPS else offsets[:1]}]
        client.must("OffsetCommit", 9, group_id=group, topics=topics)


def classic_join(group: str, instance: str | None) -> dict[str, Any]:
    return {
        "group_id": group, "group_instance_id": instance, "protocol_type": "consumer", "session_timeout_ms": HOUR_MS,
        "rebalance_timeout_ms": HOUR_MS, "protocols": [{"name": "range", "metadata": SUBSCRIPTION + bytes(16_000)}],
    }


def add_classic_group(address: str, group: str, members: list[str]) -> None:
    with ExitStack() as stack:
        leader, *others = (stack.enter_context(Client(address)) for _ in members)
        own = {"member_id": leader.must("JoinGroup", 9, **classic_join(group, members[0])).member_id}
        for other, member in zip(others, members[1:], strict=True):
            other.send("JoinGroup", 9, **classic_join(group, member))
        until("all wait", lambda: leader.must("DescribeGroups", 5, groups=[group]).groups[0].members[len(others) :])
        joined = leader.must("JoinGroup", 9, **classic_join(group, members[0]), **own)
        leader.must("SyncGroup", 3, group_id=group, generation_id=joined.generation_id, **own)


def add_heartbeat_groups(client: Client, number: int, members: list[str]) -> None:
    topics = [f"topic-{number}"] if number else names("topic", TOPICS)
    topology = {"subtopologies": [{"subtopology_id": "0", "source_topics": topics[:1]}]}
    for member in members:
        common = {"member_id": member, "rebalance_timeout_ms": HOUR_MS}
        client.must(
            "ConsumerGroupHeartbeat", 1, group_id=f"consumer-{number}", subscribed_topic_names=topics,
            topic_partitions=[], **common,
        )
        client.must(
            "ShareGroupHeartbeat", 1, group_id=f"share-{number}", subscribed_topic_names=topics, member_id=member,
        )
        client.must(
            "StreamsGroupHeartbeat", 0, group_id=f"streams-{number}", topology=topology, process_id=member,
            active_tasks=[], standby_tasks=[], warmup_tasks=[], **common,
        )


def census(client: Client) -> list[int]:
    """The sizes of responses that list the state."""
    first = [{"partition_max_bytes": 1 << 20}]
    anything = {"resource_type_filter": 1, "pattern_type_filter": 1, "operation": 1, "permission_type": 1}
    listings: list[tuple[str, int, dict[str, Any]]] = [
        ("Metadata", 1, {}),
        ("Fetch", 4, {"isolation_level": 1, "topics": [{"topic": "topic-0", "partitions": first}]}),
        ("DescribeConfigs", 1, {"resources": [{"resource_type": TOPIC, "resource_name": "topic-0"}]}),
        ("ListConfigResources", 1, {}),
        ("DescribeAcls", 1, anything),
        ("DescribeClientQuotas", 0, {}),
        ("DescribeUserScramCredentials", 0, {}),
        ("DescribeDelegationToken", 1, {}),
        ("DescribeTransactions", 0, {"transactional_ids": ["transaction-0"]}),
        ("OffsetFetch", 2, {"group_id": "idle-0"}),
        ("DescribeGroups", 0, {"groups": ["classic-0"]}),
        ("ConsumerGroupDescribe", 0, {"group_ids": ["consumer-0"]}),
        ("ShareGroupDescribe", 1, {"group_ids": ["share-0"]}),
        ("StreamsGroupDescribe", 0, {"group_ids": ["streams-0"]}),
    ]
    for api, version, values in listings:
        client.send(api, version, **values)
    return [len(client.receive_frame()) for _ in listings]
