"""What Apache Kafka 4.3.1 answers to requests that it refuses or that find nothing: a table for test_answers.

A case is a request and Kafka's answer to it, both as field lists of `harness.messages`. Fields with their defaults are left
out of both, so a null is absent and an empty text is not. `...` stands for any value but the default.

There are a topic `there` with 3 partitions, `al.ike` and `compact`, a group `g` with an offset, a transactional id `t`.
"""

from dataclasses import dataclass
from uuid import UUID

from harness.batch import Batch

ID = UUID(int=7)
UNKNOWN_TOPIC = "This server does not host this topic-partition."
BAD_NAME = (
    "Topic name is invalid: 'b b' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'"
)
NO_NAME = "Topic name is invalid: the empty string is not allowed"
BROKER = {"node_id": 1, "host": ..., "port": ...}
CLUSTER = {"brokers": [BROKER], "cluster_id": ..., "controller_id": 1}


@dataclass
class Case:
    api: str
    request: dict
    answer: dict
    # The newest, unless these are named; fields that a version lacks are then left out of the answer.
    versions: range | None = None
    # Our answer, if it is another; or whether only our words are others. And why.
    ours: dict | None = None
    own_words: bool = False
    why: str = ""


def one(plural: str, **fields: object) -> dict:
    """A list of one."""
    return {plural: [fields]}


# --- Topics ------------------------------------------------------------------------------------------------------


def create(error: int, message: str | None, *names: str, **how: object) -> Case:
    """Topics that are refused, all for the same reason."""
    topics = [{"name": name, "num_partitions": 1, "replication_factor": 1, **how} for name in names]
    answers = [{"name": name, "error": error, "error_message": message, "configs": []} for name in dict.fromkeys(names)]
    return Case("CreateTopics", {"topics": topics}, {"topics": answers}, versions=range(2, 8))


def by_hand(error: int, message: str, *replicas: tuple[int, list[int]], **how: object) -> Case:
    assignments = [{"index": index, "broker_ids": brokers} for index, brokers in replicas]
    counts = {"num_partitions": -1, "replication_factor": -1, **how}
    return create(error, message, "new", **counts, assignments=assignments)


def configured(message: str, name: str, value: str | None) -> Case:
    return create(40, message, "new", configs=[{"name": name, "value": value}])


def delete(error: int, message: str, *topics: dict) -> Case:
    answer = {**topics[0], "error": error, "error_message": message}
    return Case("DeleteTopics", {"topics": list(topics)}, {"topics": [answer]})


def delete_by_name(error: int, message: str, *names: str) -> Case:
    answer = one("topics", name=names[0], error=error, error_message=message)
    return Case("DeleteTopics", {"topic_names": list(names)}, answer, versions=range(1, 6))


def grow(error: int, message: str | None, name: str, count: int, replicas: list[list[int]] | None = None) -> Case:
    topic = {"name": name, "count": count}
    if replicas is not None:
        topic["assignments"] = [{"broker_ids": brokers} for brokers in replicas]
    answer = one("results", name=name, error=error, error_message=message)
    return Case("CreatePartitions", {"topics": [topic], "validate_only": True}, answer, versions=range(4))


MADE = {"name": "new", "topic_id": ..., "num_partitions": 1, "replication_factor": 1, "configs": ...}
INCLUDES = "The manual partition assignment includes"
NO_INCREASE = "The topic there currently has 3 partition(s); {} would not be an increase."
TOPICS = [
    Case("CreateTopics", one("topics", name="new") | {"validate_only": True}, {"topics": [MADE]}, versions=range(4, 8)),
    create(36, "Topic 'there' already exists.", "there"),
    create(36, "Topic 'there' already exists.", "there", num_partitions=9, replication_factor=3),
    create(42, "Duplicate topic name.", "new", "new"),
    create(17, BAD_NAME, "b b"),
    create(17, NO_NAME, ""),
    create(17, "Topic name is invalid: '..' is not allowed", ".."),
    create(17, f"Topic name is invalid: the length of '{'x' * 250}' is longer than the max allowed length 249", "x" * 250),
    create(17, "Topic 'al_ike' collides with existing topic: al.ike", "al_ike"),
    create(42, "Creation of internal topic __cluster_metadata is prohibited.", "__cluster_metadata"),
    create(37, "Number of partitions was set to an invalid non-positive value.", "new", num_partitions=0),
    create(44, "Excessively large number of partitions per request.", "new", "newer", num_partitions=6_000),
    create(38, "Replication factor must be larger than 0, or -1 to use the default value.", "new", replication_factor=0),
    create(38, "Unable to replicate the partition 3 time(s): The target replication factor of 3 cannot be reached because "
           "only 1 broker(s) are registered or some brokers have all their log directories cordoned.", "new",
           replication_factor=3),
    by_hand(42, "A manual partition assignment was specified, but numPartitions was not set to -1.", (0, [1]),
            num_partitions=2),
    by_hand(42, "A manual partition assignment was specified, but replication factor was not set to -1.", (0, [1]),
            replication_factor=1),
    by_hand(39, f"{INCLUDES} broker 7, but no such broker is registered.", (0, [7])),
    by_hand(39, f"{INCLUDES} the broker 1 more than once.", (0, [1, 1])),
    by_hand(39, f"{INCLUDES} an empty replica list.", (0, [])),
    by_hand(39, "Found multiple manual partition assignments for partition 0", (0, [1]), (0, [1])),
    by_hand(39, "partitions should be a consecutive 0-based integer sequence", (0, [1]), (2, [1])),
    configured("Null value not supported for topic configs: retention.ms", "retention.ms", None),
    configured("Unknown topic config name: no.such", "no.such", "1"),
    delete(3, UNKNOWN_TOPIC, {"name": "none"}),
    delete(100, "This server does not host this topic ID.", {"topic_id": ID}),
    delete(42, "Neither topic name nor id were specified.", {}),
    delete(42, "You may not specify both topic name and topic id.", {"name": "there", "topic_id": ID}),
    delete(42, "Duplicate topic name.", {"name": "there"}, {"name": "there"}),
    delete(42, "Duplicate topic id.", {"topic_id": ID}, {"topic_id": ID}),
    delete_by_name(3, UNKNOWN_TOPIC, "none"),
    delete_by_name(42, "Duplicate topic name.", "there", "there"),
    grow(0, None, "there", 4),
    grow(3, None, "none", 4),
    grow(37, "Topic already has 3 partition(s).", "there", 3),
    grow(37, NO_INCREASE.format(2), "there", 2),
    grow(37, NO_INCREASE.format(-1), "there", -1),
    grow(39, "Attempted to add 2 additional partition(s), but only 1 assignment(s) were specified.", "there", 5, [[1]]),
    grow(39, f"{INCLUDES} broker 7, but no such broker is registered.", "there", 4, [[7]]),
    grow(39, f"{INCLUDES} the broker 1 more than once.", "there", 4, [[1, 1]]),
]


def partition(topic: str, index: int = 0, **fields: object) -> dict:
    """One partition of one topic, in a request or an answer."""
    return one("topics", name=topic, partitions=[{"index": index, **fields}])


def page(answer: dict, **cursor: object) -> Case:
    """A page of the description of a topic, from somewhere on."""
    return Case("DescribeTopicPartitions", one("topics", name="there") | {"cursor": cursor}, answer)


OPERATIONS = 3576
DESCRIBED = {
    "leader_id": 1, "leader_epoch": 0, "replicas": [1], "isr": [1], "eligible_leader_replicas": [], "last_known_elr": [],
}
LOOKS = [
    Case("Metadata", one("topics", name="none") | {"allow_auto_topic_creation": False},
         CLUSTER | one("topics", error=3, name="none"), versions=range(4, 14)),
    Case("Metadata", one("topics", name="b b"), CLUSTER | one("topics", error=17, name="b b"), versions=range(1, 14)),
    Case("Metadata", one("topics", topic_id=ID), CLUSTER | one("topics", error=100, topic_id=ID), versions=range(12, 14)),
    Case("DescribeTopicPartitions", one("topics", name="none"),
         one("topics", error=3, name="none", authorized_operations=OPERATIONS)),
    Case("DescribeTopicPartitions", one("topics", name="b b"),
         one("topics", error=17, name="b b", authorized_operations=OPERATIONS)),
    Case("DescribeTopicPartitions", one("topics", name="there") | {"response_partition_limit": 1},
         one("topics", name="there", topic_id=..., partitions=[DESCRIBED], authorized_operations=OPERATIONS)
         | {"next_cursor": {"topic_name": "there", "partition_index": 1}}),
    page(one("topics", name="there", topic_id=..., partitions=[{"index": 2} | DESCRIBED], authorized_operations=OPERATIONS),
         topic_name="there", partition_index=2),
    page(one("topics", name="there", error=42), topic_name="there", partition_index=-1),
    page(one("topics", name="there", error=42), topic_name="zzz", partition_index=1),
    Case("DescribeProducers", one("topics", name="there", partitions=[0]), partition("there")),
    Case("DescribeProducers", one("topics", name="there", partitions=[9]), partition("there", 9, error=3)),
    Case("DescribeProducers", one("topics", name="none", partitions=[0]),
         partition("none", error=3, error_message=UNKNOWN_TOPIC)),
    Case("DescribeProducers", one("topics", name="b b", partitions=[0]), partition("b b", error=17, error_message=BAD_NAME)),
    Case("DeleteRecords", partition("none"), partition("none", error=3, low_watermark=-1), versions=range(3)),
    Case("DeleteRecords", partition("there", offset=99), partition("there", error=1, low_watermark=-1), versions=range(3)),
    Case("DeleteRecords", partition("compact"), partition("compact", error=44, low_watermark=-1), versions=range(3)),
    Case("OffsetForLeaderEpoch", partition("none", leader_epoch=0), partition("none", error=3, end_offset=-1),
         versions=range(2, 5)),
    Case("ListOffsets", partition("none", timestamp=-1), partition("none", error=3), versions=range(1, 12)),
    Case("ListOffsets", {"topics": [{"name": "there", "partitions": [{"index": 0, "timestamp": -1}] * 2}]},
         partition("there", error=42), versions=range(1, 12)),
    Case("ListOffsets", {"topics": partition("there", timestamp=-1)["topics"] * 2}, partition("there", error=42),
         versions=range(1, 12)),
    Case("Fetch", partition("none") | {"max_wait_ms": 0},
         partition("none", error=3, high_watermark=-1, records=b"", aborted_transactions=[]), versions=range(4, 13),
         ours=partition("none", error=3, high_watermark=-1, records=b""),
         why="clients read no list as an empty one, and only readers of committed records need it"),
]

# --- The cluster -------------------------------------------------------------------------------------------------

QUORUM = {"name": "__cluster_metadata", "partitions": [{
    "error_message": "", "leader_id": 1, "leader_epoch": ..., "high_watermark": ...,
    "current_voters": [{
        "replica_id": 1, "directory_id": ..., "log_end_offset": ..., "last_fetch_timestamp": ...,
        "last_caught_up_timestamp": ...,
    }],
}]}
NO_VOTERS = {"error": 3, "error_message": UNKNOWN_TOPIC}


def update(why: str, feature: str, level: int, upgrade_type: int = 1) -> Case:
    """A level that is refused."""
    message = (
        "The update failed for all features since the following feature had an error: Invalid update version "
        f"{level} for feature {feature}. {why}"
    )
    updates = one("updates", feature=feature, level=level, upgrade_type=upgrade_type)
    answer = {"error": 95, "error_message": message}
    return Case("UpdateFeatures", updates | {"validate_only": True}, answer, versions=range(1, 3))


def reassign(error: int, message: str | None, topic: str, index: int, replicas: list[int] | None) -> Case:
    answer = partition(topic, index, error=error, error_message=message)
    return Case("AlterPartitionReassignments", partition(topic, index, replicas=replicas), answer, versions=range(2))


def elect(error: int, message: str, topic: str, index: int) -> Case:
    return Case("ElectLeaders", one("topics", name=topic, partitions=[index]),
                partition(topic, index, error=error, error_message=message), versions=range(3))


GROUP_ON = one("updates", feature="group.version", level=1) | {"validate_only": True}
NO_DOWNGRADE = (
    "Can't downgrade the version of this feature without setting the upgrade type to either safe or unsafe downgrade."
)
UNKNOWN_BROKER = f"{INCLUDES} broker 7, but no such broker is registered."
ADMINISTRATION = [
    Case("DescribeCluster", {}, {**CLUSTER, "endpoint_type": 1}, versions=range(3)),
    Case("DescribeCluster", {"endpoint_type": 2}, {"endpoint_type": 1, "error": 114, "error_message": "The request was sent "
         "to an endpoint of type BROKER, but we wanted an endpoint of type CONTROLLER"}, versions=range(1, 3)),
    Case("DescribeCluster", {"endpoint_type": 9}, {"error": 115, "error_message": "Unsupported endpoint type 9"},
         versions=range(1, 3)),
    Case("DescribeQuorum", partition("__cluster_metadata"), {"error_message": "", "topics": [QUORUM], "nodes": ...},
         versions=range(3)),
    Case("DescribeQuorum", partition("there"), {"error_message": "", **partition("there", **NO_VOTERS)}, versions=range(3)),
    Case("UnregisterBroker", {"broker_id": 77},
         {"error": 102, "error_message": "Broker ID 77 is not currently registered"}),
    Case("UpdateFeatures", GROUP_ON, one("results", feature="group.version", error_message="NONE"), versions=range(1, 2)),
    Case("UpdateFeatures", GROUP_ON, {}),
    update("Local controller 1 does not support this feature.", "no.such", 1),
    update("Local controller 1 only supports versions 0-1", "group.version", 9),
    update("Local controller 1 only supports versions 0-1", "kraft.version", 9),
    update("A feature version cannot be less than 0.", "group.version", -1),
    update("The controller does not support the given upgrade type.", "group.version", 1, upgrade_type=9),
    update(NO_DOWNGRADE, "transaction.version", 1),
    update(NO_DOWNGRADE, "group.version", 0),
    reassign(0, None, "there", 0, [1]),
    reassign(85, None, "there", 0, None),
    reassign(39, UNKNOWN_BROKER, "there", 0, [1, 7]),
    reassign(39, f"{INCLUDES} the broker 1 more than once.", "there", 0, [1, 1]),
    reassign(39, f"{INCLUDES} an empty replica list.", "there", 0, []),
    reassign(3, "Unable to find a topic named none.", "none", 0, [1]),
    reassign(3, "Unable to find partition there:9.", "there", 9, [1]),
    Case("ListPartitionReassignments", {"topics": None}, {}),
    Case("ListPartitionReassignments", one("topics", name="none", partitions=[0]), {}),
    elect(84, "Leader election not needed for topic partition.", "there", 0),
    elect(3, "No such topic as none", "none", 0),
    elect(3, "No such partition as there-9", "there", 9),
    Case("ElectLeaders", one("topics", name="there", partitions=[0]) | {"election_type": 5},
         {"error": 42, **partition("there", error=42, error_message="Unknown election type 5")}, versions=range(1, 3)),
    Case("AlterReplicaLogDirs", one("dirs", path="/none", topics=[{"name": "there", "partitions": [0]}]),
         partition("there", error=57), versions=range(1, 3)),
    Case("DescribeLogDirs", one("topics", name="none", partitions=[0]),
         one("results", log_dir=..., total_bytes=..., usable_bytes=...), versions=range(1, 6)),
    Case("ListConfigResources", {"types": [99]}, {"error": 35}),
]

# --- Access, quotas, logins --------------------------------------------------------------------------------------


def quotas(error: int, message: str, *components: tuple) -> Case:
    """A question after quotas that is refused."""
    asked = [dict(zip(("entity_type", "match_type", "match"), component)) for component in components]
    answer = {"error": error, "error_message": message}
    return Case("DescribeClientQuotas", {"components": asked}, answer, versions=range(2))


def alter_quotas(error: int, message: str | None, entity: list[dict], **op: object) -> Case:
    """A change of one quota. None of those here changes anything."""
    asked = {"entity": entity, "ops": [{"key": "producer_byte_rate", "value": 1.0, **op}]}
    return Case("AlterClientQuotas", {"entries": [asked]}, one("entries", error=error, error_message=message, entity=entity),
                versions=range(2))


ANN = [{"type": "user", "name": "ann"}]
EXACT, DEFAULT, SPECIFIED = range(3)
ANY_ACL = {"operation": 1, "permission_type": 1}
NEW_ACL = {"resource_type": 2, "resource_name": "x", "principal": "User:a", "host": "*", "operation": 3, "permission_type": 3}
NO_AUTHORIZER = {"error": 54, "error_message": "No Authorizer is configured."}
ANONYMOUS = {
    "principal_type": "User", "principal_name": "ANONYMOUS",
    "requester_principal_type": "User", "requester_principal_name": "ANONYMOUS",
}
NO_TIMES = {"issue_timestamp_ms": -1, "expiry_timestamp_ms": -1, "max_timestamp_ms": -1}
ACCESS = [
    Case("DescribeClientQuotas", {}, {"error_message": "", "entries": []}, versions=range(2)),
    quotas(42, "Invalid empty entity type.", ("", SPECIFIED)),
    quotas(42, "Entity type user cannot appear more than once in the filter.", ("user", SPECIFIED), ("user", SPECIFIED)),
    quotas(42, "Request specified MATCH_TYPE_EXACT, but set match string to null.", ("user", EXACT)),
    quotas(42, "Request specified MATCH_TYPE_DEFAULT, but also specified a match string.", ("user", DEFAULT, "x")),
    quotas(42, "Request specified MATCH_TYPE_SPECIFIED, but also specified a match string.", ("user", SPECIFIED, "x")),
    quotas(42, "Unknown match type 9", ("user", 9)),
    quotas(35, "Unsupported entity type planet", ("planet", SPECIFIED)),
    quotas(42, "Invalid entity filter component combination. IP filter component should not be used with user or clientId "
           "filter component.", ("user", SPECIFIED), ("ip", SPECIFIED)),
    alter_quotas(42, "Invalid empty client quota entity", []),
    alter_quotas(42, "Empty user not supported", [{"type": "user", "name": ""}]),
    alter_quotas(42, "Unhandled client quota entity type: planet", [{"type": "planet", "name": None}]),
    alter_quotas(42, "Invalid configuration key no_such_rate", ANN, key="no_such_rate"),
    alter_quotas(42, "Quota producer_byte_rate must be greater than 0", ANN, value=0.0),
    alter_quotas(42, "producer_byte_rate cannot be a fractional value.", ANN, value=1.5),
    alter_quotas(42, "Proposed value for producer_byte_rate is too large for a LONG.", ANN, value=1e30),
    alter_quotas(0, None, ANN, remove=True),
    Case("DescribeAcls", {"resource_type_filter": 1, **ANY_ACL},
         {"error": 54, "error_message": "No Authorizer is configured on the broker"}, versions=range(1, 4)),
    Case("CreateAcls", {"creations": [NEW_ACL]}, {"results": [NO_AUTHORIZER]}, versions=range(1, 4)),
    Case("DeleteAcls", one("filters", resource_type_filter=2, **ANY_ACL), {"filter_results": [NO_AUTHORIZER]},
         versions=range(1, 4)),
    Case("DescribeUserScramCredentials", {"users": None}, {"error_message": ""}),
    Case("DescribeUserScramCredentials", {"users": [{"name": "u"}]}, {"error_message": "", **one("results", user="u", error=91,
         error_message="Attempt to describe a user credential that does not exist: u")}),
    Case("DescribeUserScramCredentials", {"users": [{"name": "u"}] * 2}, {"error_message": "", **one("results", user="u",
         error=92, error_message="Cannot describe SCRAM credentials for the same user twice in a single request: u")}),
    Case("AlterUserScramCredentials", one("deletions", name="u", mechanism=1), one("results", user="u", error=91,
         error_message="Attempt to delete a user credential that does not exist")),
    Case("SaslHandshake", {"mechanism": "PLAIN"}, {"error": 34}, versions=range(2)),
    Case("SaslAuthenticate", {"auth_bytes": b"\0a\0b"},
         {"error": 34, "error_message": "SaslAuthenticate request received after successful authentication"},
         versions=range(3)),
    Case("CreateDelegationToken", {"max_lifetime_ms": -1}, {"error": 64, **ANONYMOUS, **NO_TIMES}, versions=range(1, 4)),
    Case("CreateDelegationToken", {"owner_principal_type": "User", "owner_principal_name": "b"},
         {"error": 64, **ANONYMOUS, **NO_TIMES, "principal_name": "b"}),
    Case("RenewDelegationToken", {"hmac": b"abc"}, {"error": 64, "expiry_timestamp_ms": -1}, versions=range(1, 3)),
    Case("ExpireDelegationToken", {"hmac": b"abc"}, {"error": 64, "expiry_timestamp_ms": -1}, versions=range(1, 3)),
    Case("DescribeDelegationToken", {"owners": None}, {"error": 64}, versions=range(1, 4)),
    Case("DescribeDelegationToken", {"owners": []}, {"error": 64}, versions=range(1, 4)),
]

# --- Settings ----------------------------------------------------------------------------------------------------

TOPIC, BROKER_SETTINGS, CLIENT_METRICS, GROUP = 2, 4, 16, 32


def alter(error: int, message: str | None, kind: int, name: str, key: str, value: str | None, operation: int = 0) -> Case:
    resource = {"type": kind, "name": name}
    change = {"name": key, "operation": operation, "value": value}
    request = {"resources": [{**resource, "configs": [change]}], "validate_only": True}
    answer = one("results", **resource, error=error, error_message=message)
    return Case("IncrementalAlterConfigs", request, answer, versions=range(2))


def replace(error: int, message: str | None, kind: int, name: str, key: str, value: str | None) -> Case:
    case = alter(error, message, kind, name, key, value)
    configs = [{"name": key, "value": value}]
    request = {"resources": [{"type": kind, "name": name, "configs": configs}], "validate_only": True}
    return Case("AlterConfigs", request, case.answer, versions=range(3))


def invalid(name: str, value: str, why: str, shown: str | None = None) -> Case:
    """A value that does not fit a setting of a topic."""
    message = f"Invalid value {value if shown is None else shown} for configuration {name}: {why}"
    return alter(40, message, TOPIC, "there", name, value)


def alter_twice(message: str, configs: int, resources: int) -> Case:
    """A request that names a setting, or a resource, more than once."""
    resource = {"type": TOPIC, "name": "there"}
    changes = [{"name": "retention.ms", "operation": 0, "value": "100000"}] * configs
    request = {"resources": [{**resource, "configs": changes}] * resources, "validate_only": True}
    answer = {"results": [{**resource, "error": 42, "error_message": message}] * resources}
    return Case("IncrementalAlterConfigs", request, answer, versions=range(2))


def describe(error: int, message: str, kind: int, name: str, **found: object) -> Case:
    resource = {"resource_type": kind, "resource_name": name}
    request = {"resources": [{**resource, "configuration_keys": ["retention.ms"]}]}
    answer = one("results", **resource, error=error, error_message=message, **found)
    return Case("DescribeConfigs", request, answer, versions=range(1, 5))


SETTINGS = [
    alter(0, None, TOPIC, "there", "retention.ms", "100000"),
    alter(3, "The topic 'none' does not exist.", TOPIC, "none", "retention.ms", "1"),
    alter(40, "Unknown topic config name: nonsense", TOPIC, "none", "nonsense", "1"),
    alter(40, "Invalid value x for configuration retention.ms: Not a number of type LONG", TOPIC, "none", "retention.ms", "x"),
    invalid("retention.ms", "x", "Not a number of type LONG"),
    invalid("retention.ms", "-2", "Value must be at least -1"),
    invalid("segment.bytes", "99999999999", "Not a number of type INT"),
    invalid("segment.bytes", "1", "Value must be at least 1048576"),
    invalid("compression.lz4.level", "99", "Value must be no more than 17"),
    invalid("compression.gzip.level", "0", "Value must be between 1 and 9 or equal to -1"),
    invalid("min.cleanable.dirty.ratio", "x", "Not a number of type DOUBLE"),
    invalid("min.cleanable.dirty.ratio", "2", "Value must be no more than 1", shown="2.0"),
    invalid("preallocate", "maybe", "Expected value to be either true or false"),
    invalid("message.timestamp.type", "x", "String must be one of: CreateTime, LogAppendTime"),
    invalid("cleanup.policy", "compact,keep", "String must be one of: compact, delete", shown="keep"),
    invalid("leader.replication.throttled.replicas", "x", "leader.replication.throttled.replicas must be the literal '*' or a "
            "list of replicas in the following format: [partitionId]:[brokerId],[partitionId]:[brokerId],...", shown="[x]"),
    alter(40, "Configuration 'cleanup.policy' values must not be empty.", TOPIC, "there", "cleanup.policy", "compact,"),
    alter(42, "Invalid value 0 for configuration num.io.threads: Value must be at least 1", BROKER_SETTINGS, "1",
          "num.io.threads", "0"),
    alter(42, "group.consumer.assignment.interval.ms must be less than or equal to group.consumer.max.assignment.interval.ms",
          BROKER_SETTINGS, "1", "group.consumer.assignment.interval.ms", "15001"),
    alter(40, "Invalid value x for configuration consumer.session.timeout.ms: Not a number of type INT", GROUP, "g",
          "consumer.session.timeout.ms", "x"),
    alter_twice("Error due to duplicate config keys", configs=2, resources=1),
    alter_twice("Each resource must appear at most once.", configs=1, resources=2),
    alter(17, BAD_NAME, TOPIC, "b b", "retention.ms", "1"),
    alter(42, "Default topic resources are not allowed.", TOPIC, "", "retention.ms", "1"),
    alter(42, "Unknown client metrics configuration: x", CLIENT_METRICS, "c", "x", "1"),
    alter(42, "Invalid value 5 for interval.ms, interval must be between 100 and 3600000 (1 hour)", CLIENT_METRICS, "c",
          "interval.ms", "5"),
    alter(40, "Illegal client matching pattern: client_id", CLIENT_METRICS, "c", "match", "client_id"),
    alter(42, "Subscription name can't be empty", CLIENT_METRICS, "", "metrics", "*"),
    alter(42, "Default group resources are not allowed.", GROUP, "", "consumer.session.timeout.ms", "45000"),
    alter(40, "Can't SUBTRACT to key retention.ms because its type is not LIST.", TOPIC, "there", "retention.ms", "1", 3),
    alter(40, "Config value append is not allowed for config key: num.io.threads", BROKER_SETTINGS, "1", "num.io.threads",
          "1", 2),
    alter(42, "Node id must be an integer, but it is: nobody", BROKER_SETTINGS, "nobody", "log.retention.ms", "1"),
    alter(40, "Can't APPEND to key retention.ms because its type is not LIST.", TOPIC, "there", "retention.ms", "1", 2),
    alter(42, "Null value not supported for : retention.ms", TOPIC, "there", "retention.ms", None),
    alter(42, "Unexpected broker id, expected 1, but received 77", BROKER_SETTINGS, "77", "log.retention.ms", "1"),
    alter(42, "Unknown resource type 99", 99, "x", "a", "b"),
    replace(0, None, TOPIC, "there", "retention.ms", "100000"),
    replace(3, "The topic 'none' does not exist.", TOPIC, "none", "retention.ms", "1"),
    replace(40, "Unknown topic config name: nonsense", TOPIC, "none", "nonsense", "1"),
    replace(42, "Unknown resource type 99", 99, "x", "a", "b"),
    describe(0, "", TOPIC, "there", configs=...),
    describe(3, "", TOPIC, "none"),
    describe(17, BAD_NAME, TOPIC, "b b"),
    describe(42, "Unexpected broker id, expected 1 or empty string, but received 77", BROKER_SETTINGS, "77"),
    describe(42, "Group name must not be empty", GROUP, ""),
]

# --- Groups and transactions -------------------------------------------------------------------------------------

NO_MEMBER = {"group_id": "none", "member_id": "m"}
COORDINATORS = [
    Case("FindCoordinator", {"keys": ["g"]}, {"coordinators": [{"key": "g", "error_message": "", **BROKER}]},
         versions=range(4, 7)),
    Case("FindCoordinator", {"key": "g"}, {"error_message": "NONE", **BROKER}, versions=range(1, 4)),
    Case("DescribeGroups", {"groups": ["none"]},
         one("groups", error=69, error_message="Group none not found.", group_id="none", state="Dead")),
    Case("DescribeGroups", {"groups": ["none"]}, one("groups", group_id="none", state="Dead"), versions=range(6)),
    Case("DeleteGroups", {"groups": ["none"]}, one("results", group_id="none", error=69), versions=range(3)),
    Case("DeleteGroups", {"groups": ["none", "none"]}, one("results", group_id="none", error=69), versions=range(3)),
    Case("OffsetDelete", {"group_id": "none", **partition("there")}, {"error": 69}),
    Case("OffsetDelete", {"group_id": "g", **partition("there", 9)}, partition("there", 9, error=3)),
    Case("OffsetFetch", {"group_id": "none"} | one("topics", name="there", partitions=[0]),
         partition("there", offset=-1, metadata=""), versions=range(1, 8)),
    Case("OffsetCommit", {"group_id": "", **partition("there", offset=1)}, partition("there"),
         versions=range(2, 10)),
    Case("Heartbeat", NO_MEMBER, {"error": 25}, versions=range(5)),
    Case("LeaveGroup", {"group_id": "none", "members": [{"member_id": "m"}]}, one("members", member_id="m", error=25),
         versions=range(3, 6)),
    Case("JoinGroup", {"protocol_type": "consumer"}, {"error": 24, "generation_id": -1}, versions=range(7, 10)),
    Case("ListGroups", {"types": ["bad"]}, {}),
    Case("ShareGroupHeartbeat", {"member_id": "m"}, {"error": 42, "error_message": "GroupId can't be empty."}),
    Case("ShareGroupDescribe", {"groups": [""]}, one("groups", error=24, authorized_operations=-(1 << 31))),
    Case("ShareFetch", {}, {"error": 42}, own_words=True, why="Kafka does not name the cause"),
    Case("ShareAcknowledge", {"group_id": "g"}, {"error": 42}, own_words=True, why="Kafka does not name the cause"),
    Case("DescribeShareGroupOffsets", one("groups", group_id="none", **one("topics", name="none", partitions=[0])),
         one("groups", group_id="none", **one("topics", name="none", **one("partitions", start_offset=-1, lag=-1))),
         versions=range(2)),
    Case("AlterShareGroupOffsets", {"group_id": "none", **one("topics", name="none", **one("partitions", index=0))},
         one("topics", name="none", **one("partitions", error=3, error_message=UNKNOWN_TOPIC))),
    Case("DeleteShareGroupOffsets", {}, {"error": 24, "error_message": "The group id is invalid."}),
    Case("ConsumerGroupDescribe", {"groups": ["none"]}, one("groups", error=69, error_message=..., group_id="none"),
         versions=range(2)),
    Case("StreamsGroupHeartbeat", {"member_id": "m"},
         {"error": 42, "error_message": "GroupId can't be empty.", "status": []}),
    Case("StreamsGroupDescribe", {"groups": [""]}, one("groups", error=24)),
    Case("ConsumerGroupHeartbeat", {"member_id": "m"}, {"error": 42, "error_message": "GroupId can't be empty."},
         versions=range(2)),
    Case("SyncGroup", NO_MEMBER, {"error": 25}, versions=range(5)),
    Case("SyncGroup", NO_MEMBER, {"error": 23}),
    Case("SyncGroup", {**NO_MEMBER, "protocol_type": "consumer"}, {"error": 23}),
    Case("SyncGroup", {**NO_MEMBER, "protocol_type": "consumer", "protocol_name": "range"}, {"error": 25}, versions=range(6)),
    Case("OffsetFetch", {"groups": [{"group_id": "g", "topics": None}]},
         {"groups": [{"group_id": "g", **partition("there", offset=5, leader_epoch=-1, metadata="")}]}, versions=range(8, 10)),
    Case("InitProducerId", {"transactional_id": ""}, {"error": 42, "producer_id": -1, "producer_epoch": -1},
         versions=range(6)),
    Case("DescribeTransactions", {"transactional_ids": ["none"]}, one("transactions", error=105, transactional_id="none")),
    Case("ListTransactions", {"pattern": "("}, {"error": 128}),
    Case("ListTransactions", {"states": ["Bad"]}, {"unknown_states": ["Bad"]}, versions=range(3)),
]
PRODUCER = {"transactional_id": "t", "producer_id": 99_999, "producer_epoch": 0}
RECORDS = Batch([(None, b"value")]).encode()
RECORD_ERROR = "Compacted topic cannot accept message without key in topic partition compact-0"
PRODUCED = [
    Case("AddPartitionsToTxn", {**PRODUCER, **one("topics", name="there", partitions=[0])}, partition("there", error=49),
         versions=range(4)),
    Case("AddOffsetsToTxn", {**PRODUCER, "group_id": "g"}, {"error": 49}, versions=range(5)),
    Case("EndTxn", PRODUCER, {"error": 49}, versions=range(5)),
    Case("TxnOffsetCommit", {**PRODUCER, "group_id": "", **partition("there", offset=1)}, partition("there", error=24),
         versions=range(6)),
    Case("WriteTxnMarkers", one("markers", producer_id=5, topics=[{"name": "none", "partitions": [0]}]),
         one("markers", producer_id=5, **partition("none", error=3)), versions=range(1, 3)),
    Case("Produce", {"acks": -1, **partition("none", records=RECORDS)}, partition("none", error=3, base_offset=-1),
         versions=range(3, 13)),
    Case("Produce", {"acks": -1, **partition("compact", records=RECORDS)},
         partition("compact", error=87, base_offset=-1, log_start_offset=0, error_message=...,
                   record_errors=[{"message": RECORD_ERROR}]),
         versions=range(8, 13),
         ours=partition("compact", error=87, base_offset=-1, error_message=..., record_errors=[{"message": ...}]),
         why="the words and the start of the log come with the broker's own checks"),
]

# APIs without a case.
ELSEWHERE = {
    "ApiVersions": "test_frames, test_metadata",
    "InitializeShareGroupState": "test_share_state",
    "ReadShareGroupState": "test_share_state",
    "WriteShareGroupState": "test_share_state",
    "DeleteShareGroupState": "test_share_state",
    "ReadShareGroupStateSummary": "test_share_state",
}
# Fields that may be null in answers and that no case here shows.
NOT_SHOWN = {
    "InitializeShareGroupState topics.partitions.error_message": "test_share_state",
    "ReadShareGroupState topics.partitions.error_message": "test_share_state",
    "WriteShareGroupState topics.partitions.error_message": "test_share_state",
    "DeleteShareGroupState topics.partitions.error_message": "test_share_state",
    "ReadShareGroupStateSummary topics.partitions.error_message": "test_share_state",
    "ConsumerGroupDescribe groups.members.instance_id": "members are in tests/clients/test_groups.py",
    "ConsumerGroupDescribe groups.members.rack_id": "the same",
    "ConsumerGroupDescribe groups.members.subscribed_topic_regex": "the same",
    "DescribeGroups groups.members.group_instance_id": "the same",
    "JoinGroup members.group_instance_id": "the same",
    "StreamsGroupDescribe groups.members.instance_id": "test_streams_groups",
    "StreamsGroupDescribe groups.members.rack_id": "the same",
    "StreamsGroupDescribe groups.members.user_endpoint": "the same",
    "StreamsGroupDescribe groups.topology.subtopologies": "test_streams_topologies",
    "ShareFetch topics.partitions.error_message": "it needs a share session; test_share_sessions compares the codes",
    "ShareFetch topics.partitions.acknowledge_error_message": "the same",
    "ShareAcknowledge topics.partitions.error_message": "the same",
    "ShareFetch endpoints.rack": "it needs another leader",
    "ShareAcknowledge endpoints.rack": "the same",
    "ShareGroupDescribe groups.members.rack_id": "test_share_groups",
    "DeleteShareGroupOffsets topics.error_message": "the same",
    "CreateTopics topics.configs.value": "values of settings are in tests/clients/test_configs.py",
    "DescribeConfigs results.configs.value": "the same",
    "DescribeConfigs results.configs.synonyms.value": "the same",
    "DescribeConfigs results.configs.documentation": "Corelane has no texts about settings",
    "DeleteAcls filter_results.matching_acls.error_message": "without an authorizer nothing matches",
    "DescribeClientQuotas entries.entity.name": "quotas are in tests/security/test_quotas.py",
    "Fetch node_endpoints.rack": "the only broker leads every partition",
    "Produce node_endpoints.rack": "the same",
}

ALL = PRODUCED + TOPICS + LOOKS + ADMINISTRATION + ACCESS + SETTINGS + COORDINATORS
