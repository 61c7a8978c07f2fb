"""Values that make a generated request valid, and make it name the large state.

A key is a pattern for the end of a field's path, such as `Fetch.topics.topic_id`. The first match counts. A function
gives a name for each element of an array. A field without a match gets a made-up name, or the schema's default.
"""

from collections.abc import Callable
from typing import Any
from uuid import UUID

from growth import state
from growth.node import LargeNode
from harness.batch import small
from harness.voters import METADATA_TOPIC

Words = dict[str, Any]

# Nothing exists with this number or a higher one.
UNKNOWN = 20_000
# Each request replaces this part of a name, so that it never finds what an earlier one has created.
FRESH = "FRESH-00"
# A node that the tests register. It never runs.
OTHER_NODE = 7
RECORDS = small(b"value").encode()

GROUP_ID = r"group_ids?|groups_names|DescribeGroups\.groups|FindCoordinator\.(key|coordinator_keys)"
OF_QUORUM = r"(Vote|\w+Quorum\w*|FetchSnapshot|\w+RaftVoter)\..*"


def named(kind: str) -> Callable[[int], str]:
    return lambda number: f"{kind}-{number}" if number < UNKNOWN else f"{kind}-{FRESH}-{number}"


def only(name: str) -> Callable[[int], str]:
    return lambda number: named("name")(number) if number else name


def new(kind: str) -> Callable[[int], str]:
    return lambda number: named(kind)(UNKNOWN + number)


def group_words() -> Words:
    return {
        r"(JoinGroup|SyncGroup|Heartbeat|\w+GroupHeartbeat|\w+ShareGroupState\w*)\.group_id": new("group"),
        r"((Alter|Delete)ShareGroupOffsets|ShareAcknowledge)\.group_id": new("group"),
        rf"\w*Share.*\.({GROUP_ID})": named("share"),
        rf"Streams.*\.({GROUP_ID})": named("streams"),
        rf"Consumer.*\.({GROUP_ID})": named("consumer"),
        rf"DescribeGroups\.groups|Leave.*\.({GROUP_ID})": named("classic"),
        GROUP_ID: named("idle"),
        r"(JoinGroup|LeaveGroup|\w*OffsetCommit)\..*member_id": "",
        r"Share(Fetch|Acknowledge)\.member_id": f"{FRESH}{'A' * 14}",
        r"member_id|process_id|(Join|Leave)Group\..*group_instance_id": named("member"),
        "protocol_type": "consumer",
        r"protocol_name|protocols\.name|server_assignor": only("range"),
        r"protocols\.metadata": state.SUBSCRIPTION,
        "subtopology_id": str,
        r"(state_changelog|repartition_source)_topics\.name|repartition_sink_topics": named("internal"),
        r"(state_changelog|repartition_source)_topics\.partitions": 0,
        # The controller refuses to create them, which saves thousands of logs.
        r"(state_changelog|repartition_source)_topics\.replication_factor": 2,
        r"copartition_groups\.\w+": int,
        "(session|rebalance|transaction)_timeout_ms": state.HOUR_MS,
        "states_filter": only("Stable"),
        "types_filter": only("classic"),
        "acknowledge_types|delivery_count|state_epoch": 1,
    }


def access_words() -> Words:
    return {
        r"\w+Acls\..*resource_type\w*": state.TOPIC,
        r"\w+Acls\..*host\w*": "*",
        "operation|permission_type": 3,
        "principal|principal_filter": named("User:user"),
        r"\w*principal_type": "User",
        r"\w*principal_name|entity_name|match|(users|deletions|upsertions)\.name": named("user"),
        "entity_type": only("user"),
        r"ops\.key": only("producer_byte_rate"),
        r"ops\.value": 1e9,
        r"SaslHandshake\.mechanism": "PLAIN",
        "mechanism": 1,
        "iterations": 4_096,
        "salted_password": bytes(32),
        r"\w+_period_ms": state.HOUR_MS,
    }


def cluster_words(node: LargeNode) -> Words:
    return {
        "cluster_id": node.cluster_id,
        rf"{OF_QUORUM}topics\.(topic_)?name": only(METADATA_TOPIC),
        rf"{OF_QUORUM}(leader|replica)_epoch": node.quorum_epoch,
        r"\w+RaftVoter\.voter_id|broker_id|controller_id": OTHER_NODE,
        r"AddRaftVoter\.timeout_ms": 1,
        "voter_id|leader_id": 1,
        "broker_ids|replicas|new_isr": lambda number: 1 + number,
        # The node may connect to an endpoint, so all are its own. A lengthened host is too long to be looked up.
        "host": "localhost",
        "port": node.controller_port,
        r"(listeners|leader_endpoints)\.name": only("CONTROLLER"),
        "feature": only("group.version"),
        "max_version_level|max_supported_version": 1,
        "path": str(node.directory),
        "client_host_address": bytes([127, 0, 0, 1]),
    }


def settings_words(kind: int, resource: Callable[[int], str], name: str, value: str) -> Words:
    return {
        r"resources\.resource_type|resource_types": kind,
        r"resources\.resource_name": resource,
        r"resources\.(configs\.name|configuration_keys)": only(name),
        r"resources\.configs\.value": value,
    }


def topic_words(node: LargeNode) -> Words:
    return {
        r"CreateTopics\.topics\.name": new("topic"),
        r"\w*topic(_names?|_regex|s)?|(topics|\w+_topics|topic_data)\.name|resource_name\w*": named("topic"),
        "topic_id": lambda number: node.topic_ids[number] if number < state.TOPICS else UUID(int=number),
        r"index|partitions?|partition_index(es)?|(first|last)_offset|producer_id_filters": int,
        r"\w*configs\.(name|key)": only("retention.ms"),
        r"\w*configs\.value": "999999999",
        "leader_epoch": node.leader_epoch,
        "num_partitions|replication_factor|replica_id": -1,
        "count": lambda number: 2 if number else state.PARTITIONS + 1,
        # Creating thousands of logs is left to the variant that inverts the flags.
        r"Create\w+\.validate_only": True,
        "allow_auto_topic_creation": False,
        "records": RECORDS,
        r"markers\.producer_id": lambda number: 10**9 + number,
        "acks": 1,
        "timeout_ms": 10_000,
        r"\w*max_bytes": 512 << 10,
        "max_records|batch_size": 500,
        r"transactional_ids|transactional_id_pattern": named("transaction"),
        r"\w*transactional_id": new("transaction"),
        "state_filters": only("Ongoing"),
        "client_instance_id": UUID(int=0),
        "metrics": b"\x0a\x00",
    }


def usual_words(node: LargeNode, is_controller: bool) -> Words:
    of_controller = {
        r"Fetch\..*topic_id": lambda number: UUID(int=1 + number), "current_leader_epoch": node.quorum_epoch,
        "last_fetched_epoch": 0, "endpoint_type": 2,
    }
    return (
        (of_controller if is_controller else {})
        | settings_words(state.TOPIC, named("topic"), "retention.ms", "999999999")
        | group_words() | access_words() | cluster_words(node) | topic_words(node)
    )


# These are empty or null unless they are the part that grows, and so are fields whose default is null.
ABSENT = (
    r"forgotten_topics_data|ShareFetch\..*acknowledgement_batches|configuration_keys|Create\w+\.topics\.assignments"
    r"|source_topic_regex|subtopologies\.(state_changelog_topics|repartition_\w+|copartition_groups)"
    r"|copartition_groups\.repartition_source_topics|deletions|offline_log_dirs|\w+_filters|(states|types)_filter"
    r"|\w+_tasks|ConsumerGroupHeartbeat\.topic_partitions|DeleteTopics\.topics\.topic_id|Metadata\.topics\.topic_id"
)
# These are not null, although that is their default.
NOT_NULL = (
    r"\w+_tasks|topic_partitions|topology|process_id|subscribed_topic_names|group_id|replicas|DeleteTopics\..*name"
    r"|protocol_(type|name)|(Join|Leave)Group\..*group_instance_id"
)

# Each of these takes a handler down another path. It applies to every API whose request it changes.
RESOURCE_VARIANTS: dict[str, Words] = {
    "broker": settings_words(state.BROKER, lambda number: str(1 + number), "log.retention.ms", "999999999"),
    "logger": settings_words(state.BROKER_LOGGER, lambda number: str(1 + number), "root", "INFO"),
    "subscription": settings_words(state.CLIENT_METRICS, named("subscription"), "match", "client_id=a"),
    "group": settings_words(state.GROUP, named("idle"), "share.auto.offset.reset", "latest"),
    "append": {"config_operation": 2}
    | settings_words(state.TOPIC, named("topic"), "leader.replication.throttled.replicas", "0:2"),
}
VARIANTS: dict[str, Words] = {
    **RESOURCE_VARIANTS,
    "read committed": {"isolation_level": 1},
    "new session": {"session_epoch": 0},
    "transaction keys": {"key_type": 1},
    "any": {"pattern_type_filter|match_type": 2, "principal_filter|match": None},
    **{f"{kind} groups": {GROUP_ID: named(kind)} for kind in ("classic", "consumer", "share", "streams")},
}
