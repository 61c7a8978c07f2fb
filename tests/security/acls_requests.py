"""One request of each API, for test_acls: `there` and `none` are topics of which only the first exists.

Requests that a client with rights sends change nothing that a later request asks about.
"""

from uuid import UUID

from harness.batch import TRANSACTIONAL, Batch

# Stands for the id of the topic `there`, which is drawn.
ID_OF_THERE = UUID(int=7)

TOPICS = ["there", "none"]
RECORDS = Batch([(b"key", b"value")]).encode()
IN_TRANSACTION = Batch(
    [(b"key", b"value")], attributes=TRANSACTIONAL, producer_id=99_999, producer_epoch=0, base_sequence=0
).encode()
PRODUCER = {"transactional_id": "t", "producer_id": 99_999, "producer_epoch": 0}
SHARE_STATE: dict[str, object] = {
    "group_id": "none", "topics": [{"topic_id": UUID(int=9), "partitions": [{"index": 0}]}],
}
TOPIC, BROKER, GROUP = 2, 4, 32


def with_ids(**fields: object) -> list[dict[str, object]]:
    """Both topics. Versions that name topics by id see that of `there`, and one that is unknown."""
    ids = {"there": ID_OF_THERE, "none": UUID(int=9)}
    return [{"name": name, "topic_id": ids[name], "partitions": [{"index": 0, **fields}]} for name in TOPICS]


def by_name(**fields: object) -> list[dict[str, object]]:
    return [{"name": name, "partitions": [{"index": 0, **fields}]} for name in TOPICS]


NAMED = [{"name": name, "partitions": [0]} for name in TOPICS]
RESOURCES = [(TOPIC, "there"), (TOPIC, "none"), (GROUP, "g"), (BROKER, "1")]
SETTINGS = {
    TOPIC: ("retention.ms", "100000"),
    GROUP: ("consumer.session.timeout.ms", "45000"),
    BROKER: ("log.retention.ms", "1"),
}
FILTER: dict[str, object] = {"resource_type_filter": 1, "pattern_type_filter": 1, "operation": 1, "permission_type": 1}
# It fits nothing, so that a client with rights deletes nothing.
NO_ACL = {**FILTER, "principal_filter": "User:nobody-has-this-name"}
NO_NAME = {
    "resource_type": 2, "resource_name": "", "principal": "User:x", "host": "*", "operation": 3, "permission_type": 3,
}


def altered(resource: tuple[int, str]) -> dict[str, object]:
    kind, name = resource
    key, value = SETTINGS[kind]
    return {"type": kind, "name": name, "configs": [{"name": key, "value": value}]}


# What is asked, by a name that begins with the API's.
PROBES: dict[str, dict[str, object]] = {
    "Produce": {"acks": -1, "topics": with_ids(records=RECORDS)},
    "Produce in a transaction": {"acks": -1, "transactional_id": "t", "topics": with_ids(records=IN_TRANSACTION)},
    "Fetch": {"topics": with_ids(fetch_offset=0)},
    "Fetch as a follower": {"replica_id": 1, "replica_state": {"replica_id": 1}, "topics": with_ids(fetch_offset=0)},
    "ListOffsets": {"topics": by_name(timestamp=-1)},
    "Metadata of all": {
        "topics": None, "include_topic_authorized_operations": True, "include_cluster_authorized_operations": True,
    },
    "Metadata": {
        "topics": [{"name": name} for name in TOPICS], "allow_auto_topic_creation": False,
        "include_topic_authorized_operations": True,
    },
    "Metadata by id": {"topics": [{"topic_id": ID_OF_THERE, "name": None}, {"topic_id": UUID(int=9), "name": None}]},
    "OffsetCommit": {"group_id": "g", "topics": with_ids(offset=1)},
    "OffsetFetch": {
        "group_id": "g", "topics": NAMED,
        "groups": [{"group_id": "g", "topics": [
            {"name": topic["name"], "topic_id": topic["topic_id"], "partitions": [0]} for topic in with_ids()
        ]}],
    },
    "OffsetFetch of all": {"group_id": "g", "topics": None, "groups": [{"group_id": "g", "topics": None}]},
    "FindCoordinator of a group": {"key": "g", "keys": ["g", "h"]},
    "FindCoordinator of a share partition": {"key_type": 2, "key": "none", "keys": ["none"]},
    "FindCoordinator of a transaction": {"key_type": 1, "key": "t", "keys": ["t", "u"]},
    "JoinGroup": {"group_id": "g", "protocol_type": "consumer"},
    "Heartbeat": {"group_id": "g", "member_id": "m"},
    "LeaveGroup": {"group_id": "g", "member_id": "m", "members": [{"member_id": "m"}]},
    "SyncGroup": {"group_id": "g", "member_id": "m", "protocol_type": "consumer", "protocol_name": "range"},
    "DescribeGroups": {"groups": ["g", "h"], "include_authorized_operations": True},
    "ListGroups": {},
    "CreateTopics": {
        "topics": [{"name": name, "num_partitions": 1, "replication_factor": 1} for name in ("there", "new")],
        "validate_only": True,
    },
    "DeleteTopics": {
        "topic_names": ["none"],
        "topics": [{"name": "none"}, {"name": None, "topic_id": UUID(int=9)}],
    },
    "DeleteRecords": {"topics": by_name(offset=0)},
    "InitProducerId": {},
    "InitProducerId of a transaction": {"transactional_id": "t"},
    "OffsetForLeaderEpoch": {"topics": by_name(leader_epoch=0)},
    "AddPartitionsToTxn": {
        **PRODUCER, "topics": NAMED, "transactions": [{**PRODUCER, "verify_only": True, "topics": NAMED}],
    },
    "AddPartitionsToTxn of an internal topic": {
        **PRODUCER, "topics": [{"name": name, "partitions": [0]} for name in ("there", "__consumer_offsets")],
        "transactions": [{**PRODUCER, "verify_only": True, "topics": NAMED}],
    },
    "AddOffsetsToTxn": {**PRODUCER, "group_id": "g"},
    "EndTxn": PRODUCER,
    "WriteTxnMarkers": {"markers": [{"producer_id": 5, "topics": [{"name": "none", "partitions": [0]}]}]},
    "InitializeShareGroupState": SHARE_STATE,
    "ReadShareGroupState": SHARE_STATE,
    "WriteShareGroupState": SHARE_STATE,
    "DeleteShareGroupState": SHARE_STATE,
    "ReadShareGroupStateSummary": SHARE_STATE,
    "TxnOffsetCommit": {**PRODUCER, "group_id": "g", "topics": by_name(offset=1)},
    "DescribeAcls": FILTER,
    "CreateAcls": {"creations": [NO_NAME]},
    "DeleteAcls": {"filters": [NO_ACL, NO_ACL]},
    "DescribeConfigs": {"resources": [{"resource_type": kind, "resource_name": name} for kind, name in RESOURCES]},
    "AlterConfigs": {"resources": [altered(resource) for resource in RESOURCES], "validate_only": True},
    "IncrementalAlterConfigs": {"resources": [altered(resource) for resource in RESOURCES], "validate_only": True},
    "AlterReplicaLogDirs": {"dirs": [{"path": "/none", "topics": NAMED}]},
    "DescribeLogDirs": {"topics": NAMED},
    "CreatePartitions": {"topics": [{"name": name, "count": 2} for name in TOPICS], "validate_only": True},
    "CreateDelegationToken": {"max_lifetime_ms": -1},
    "DeleteGroups": {"groups": ["none"]},
    "ElectLeaders": {"topics": NAMED},
    "AlterPartitionReassignments": {"topics": by_name(replicas=[1])},
    "ListPartitionReassignments": {"topics": NAMED},
    "OffsetDelete": {"group_id": "none", "topics": by_name()},
    "DescribeClientQuotas": {},
    "AlterClientQuotas": {
        "entries": [{"entity": [{"type": "user", "name": "ann"}], "ops": [{"key": "request_percentage", "value": 5}]}],
        "validate_only": True,
    },
    "DescribeQuorum": {"topics": [{"name": "__cluster_metadata", "partitions": [{"index": 0}]}]},
    "UpdateFeatures": {"updates": [{"feature": "none", "level": 1}], "validate_only": True},
    "DescribeCluster": {"include_cluster_authorized_operations": True},
    "DescribeProducers": {"topics": [*NAMED, {"name": "b b", "partitions": [0]}]},
    "UnregisterBroker": {"broker_id": 77},
    "DescribeTransactions": {"transactional_ids": ["t", "u"]},
    "ListTransactions": {},
    "StreamsGroupHeartbeat": {"group_id": "g", "topology": {"subtopologies": [{"source_topics": TOPICS}]}},
    "StreamsGroupDescribe": {"groups": ["g", "h"], "include_authorized_operations": True},
    "ShareGroupHeartbeat": {"group_id": "g", "member_id": "m", "member_epoch": 5, "subscribed_topic_names": TOPICS},
    "ShareGroupDescribe": {"groups": ["g", "h"], "include_authorized_operations": True},
    "DescribeShareGroupOffsets": {"groups": [{"group_id": "g", "topics": NAMED}, {"group_id": "h"}]},
    "AlterShareGroupOffsets": {"group_id": "g", "topics": by_name()},
    "DeleteShareGroupOffsets": {"group_id": "g", "topics": [{"name": name} for name in TOPICS]},
    "ConsumerGroupHeartbeat": {"group_id": "g", "member_id": "m", "member_epoch": 5, "subscribed_topic_names": TOPICS},
    "ConsumerGroupDescribe": {"groups": ["g", "h"], "include_authorized_operations": True},
    "ListConfigResources": {},
    "DescribeTopicPartitions": {"topics": [{"name": name} for name in TOPICS]},
    "DescribeTopicPartitions of all": {},
}
