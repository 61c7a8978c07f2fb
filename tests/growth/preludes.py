"""Requests that must come before a generated one. They fill in the ids and epochs that only the node knows.

A prelude may fail, as with a name that is too long. The generated request is sent all the same.
"""

from collections.abc import Callable
from typing import Any
from uuid import UUID

from growth import state
from growth.client import Client
from growth.vocabulary import FRESH, OTHER_NODE, UNKNOWN

Values = dict[str, Any]


def join_classic_group(client: Client, values: Values) -> None:
    # Joining a group of the large state would wait for its other members.
    if FRESH not in values["group_id"]:
        return
    joined = client.call("JoinGroup", 3, **state.classic_join(values["group_id"], None))
    values["generation_id"] = joined.generation_id
    if values["member_id"] == "member-0":
        values["member_id"] = joined.member_id


def join_consumer_group(client: Client, values: Values) -> None:
    if values["topic_partitions"]:
        joining: Values = values | {"topic_partitions": []}
        values["member_epoch"] = client.call("ConsumerGroupHeartbeat", 1, **joining).member_epoch


def join_streams_group(client: Client, values: Values) -> None:
    no_tasks: Values = {name: [] for name in values if name.endswith("_tasks")}
    if any(values[name] for name in no_tasks):
        joined = client.call("StreamsGroupHeartbeat", 0, **values | no_tasks)
        values |= {"member_epoch": joined.member_epoch, "topology": None}


def begin_transaction(client: Client, values: Values) -> None:
    values = values.get("transactions", [values])[0]
    prefix = "" if "transactional_id" in values else "v3_and_below_"
    name = values[f"{prefix}transactional_id"]
    given = client.call("InitProducerId", 5, transactional_id=name, transaction_timeout_ms=state.HOUR_MS)
    producer = {"producer_id": given.producer_id, "producer_epoch": given.producer_epoch}
    client.call("AddOffsetsToTxn", 3, transactional_id=name, group_id=values.get("group_id", "idle-0"), **producer)
    values |= {prefix + name: value for name, value in producer.items()}


def open_share_session(client: Client, values: Values) -> None:
    topic = values["topics"][0]
    if topic["partitions"][0]["acknowledgement_batches"] or values.get("forgotten_topics_data"):
        member = {name: values[name] for name in ("group_id", "member_id")}
        topics = [{"topic_id": topic["topic_id"], "partitions": [{}]}]
        if FRESH in member["group_id"]:
            client.call("InitializeShareGroupState", 0, group_id=member["group_id"], topics=topics)
            member |= {"min_bytes": 1, "max_wait_ms": 10_000}
        client.call("ShareFetch", 1, topics=topics, max_records=1_000, batch_size=1_000, **member)
        values["share_session_epoch"] = 1


def initialize_share_state(client: Client, values: Values) -> None:
    partitions = [{"partition": index} for index in range(state.PARTITIONS)]
    topics = [{"topic_id": values["topics"][0]["topic_id"], "partitions": partitions}]
    client.call("InitializeShareGroupState", 0, group_id=values["group_id"], topics=topics)


def create_share_offsets(client: Client, values: Values) -> None:
    topics = [{"topic_name": name, "partitions": [{}]} for name in state.names("topic", state.TOPICS)]
    client.call("AlterShareGroupOffsets", 0, group_id=values["group_id"], topics=topics)


def create_token(client: Client, values: Values) -> None:
    if values["hmac"] == b"bytes":
        values["hmac"] = client.call("CreateDelegationToken", 2).hmac


def subscribe_to_telemetry(client: Client, values: Values) -> None:
    given = client.call("GetTelemetrySubscriptions", 0)
    values |= {"client_instance_id": given.client_instance_id, "subscription_id": given.subscription_id}


def support_features(client: Client, values: Values) -> None:
    versions = client.call("ApiVersions", 4, client_software_name="growth", client_software_version="1")
    values["features"] += [
        {"name": it.name, "min_supported_version": it.min_version, "max_supported_version": it.max_version}
        for it in versions.supported_features
    ]


def register_broker(client: Client, values: Values) -> None:
    own = client.call("DescribeCluster", 1, endpoint_type=2)
    listeners = [{"name": "BROKER", "host": it.host, "port": it.port} for it in own.brokers[:1]]
    broker: Values = {"broker_id": OTHER_NODE, "cluster_id": own.cluster_id, "listeners": listeners, "features": []}
    support_features(client, broker)
    identity = UUID(int=UNKNOWN)
    registered = client.call("BrokerRegistration", 4, incarnation_id=identity, log_dirs=[identity], **broker)
    values["broker_epoch"] = registered.broker_epoch


# By a pattern for the name of the API.
PRELUDES: dict[str, Callable[[Client, Values], None]] = {
    "Heartbeat|SyncGroup": join_classic_group,
    "ConsumerGroupHeartbeat": join_consumer_group,
    "StreamsGroupHeartbeat": join_streams_group,
    r"\w+Txn|TxnOffsetCommit": begin_transaction,
    "ShareFetch|ShareAcknowledge": open_share_session,
    r"(Read|Write|Delete)ShareGroupState\w*": initialize_share_state,
    "DeleteShareGroupOffsets": create_share_offsets,
    "(Renew|Expire)DelegationToken": create_token,
    "PushTelemetry": subscribe_to_telemetry,
    r"\w+Registration": support_features,
    "BrokerHeartbeat|AlterPartition|AllocateProducerIds|AssignReplicasToDirs": register_broker,
}
