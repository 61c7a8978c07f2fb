"""The requests that only controllers answer, and the records of the metadata log."""

from harness.messages.api import Api, define
from harness.wire import parse_fields

# No broker lists these, so they stay out of the table that tests compare with ApiVersions.
CONTROLLER_APIS: dict[str, Api] = {}

NODE = """
listeners []
  name string
  host string
  port i16
  security_protocol i16
features []
  name string
  min_version i16
  max_version i16
"""
SENDER = """
broker_id i32
broker_epoch i64 =-1
"""
OUTCOME = """
throttle_time_ms i32
error i16
"""

define("AlterPartition", 56, 2, 3, 0, SENDER + """
topics []
  topic_id uuid
  partitions []
    index i32
    leader_epoch i32
    isr [i32] 2
    isr_with_epochs [] 3+
      broker_id i32
      broker_epoch i64 =-1
    recovery_state i8
    partition_epoch i32
""", OUTCOME + """
topics []
  topic_id uuid
  partitions []
    index i32
    error i16
    leader i32
    leader_epoch i32
    isr [i32]
    recovery_state i8
    partition_epoch i32
""", CONTROLLER_APIS)

define("BrokerRegistration", 62, 0, 4, 0, """
broker_id i32
cluster_id string
incarnation_id uuid
""" + NODE + """
rack ?string
is_migrating bool 1+
log_dirs [uuid] 2+
previous_broker_epoch i64 3+ =-1
""", OUTCOME + "broker_epoch i64", CONTROLLER_APIS)

define("BrokerHeartbeat", 63, 0, 2, 0, SENDER + """
metadata_offset i64
want_fence bool
want_shut_down bool
offline_log_dirs [uuid] 1+ #0
cordoned_log_dirs ?[uuid] 2+ #1
""", OUTCOME + """
is_caught_up bool
is_fenced bool
should_shut_down bool
""", CONTROLLER_APIS)

define("AllocateProducerIds", 67, 0, 0, 0, SENDER, OUTCOME + """
first i64
count i32
""", CONTROLLER_APIS)

define("ControllerRegistration", 70, 0, 0, 0, """
controller_id i32
incarnation_id uuid
zk_migration_ready bool
""" + NODE, OUTCOME + "error_message ?string", CONTROLLER_APIS)

define("AssignReplicasToDirs", 73, 0, 0, 0, SENDER + """
directories []
  id uuid
  topics []
    topic_id uuid
    partitions []
      index i32
""", OUTCOME + """
directories []
  id uuid
  topics []
    topic_id uuid
    partitions []
      index i32
      error i16
""", CONTROLLER_APIS)

# Since Kafka 4.4.
define("UnregisterController", 94, 0, 0, 0, "controller_id i32", OUTCOME + "error_message ?string", CONTROLLER_APIS)

RECORD_FIELDS = {
    (0, "RegisterBroker"): """
broker_id i32
is_migrating bool 2+
incarnation_id uuid
broker_epoch i64
""" + NODE + """
rack ?string
fenced bool
in_controlled_shutdown bool 1+
log_dirs [uuid] 3+ #0
cordoned_log_dirs ?[uuid] 4+ #1
""",
    (1, "UnregisterBroker"): SENDER,
    (2, "Topic"): """
name string
topic_id uuid
""",
    (3, "Partition"): """
index i32
topic_id uuid
replicas [i32]
isr [i32]
removing [i32]
adding [i32]
leader i32
recovery_state i8 #0
leader_epoch i32
partition_epoch i32
directories [uuid] 1+
elr ?[i32] 2+ #1
last_known_elr ?[i32] 2+ #2
""",
    (4, "Config"): """
resource_type i8
resource_name string
name string
value ?string
""",
    (5, "PartitionChange"): """
index i32
topic_id uuid
isr ?[i32] #0
leader i32 =-2 #1
replicas ?[i32] #2
removing ?[i32] #3
adding ?[i32] #4
recovery_state i8 =-1 #5
elr ?[i32] 2+ #6
last_known_elr ?[i32] 2+ #7
directories ?[uuid] 1+ #8
""",
    (9, "RemoveTopic"): "topic_id uuid",
    (11, "UserScramCredential"): """
name string
mechanism i8
salt bytes
stored_key bytes
server_key bytes
iterations i32
""",
    (12, "FeatureLevel"): """
name string
level i16
""",
    (14, "ClientQuota"): """
entity []
  type string
  name ?string
key string
value f64
remove bool
""",
    (15, "ProducerIds"): SENDER + "next_producer_id i64",
    (17, "BrokerRegistrationChange"): SENDER + """
fenced i8 #0
in_controlled_shutdown i8 1+ #1
log_dirs [uuid] 2+ #2
cordoned_log_dirs ?[uuid] 3+ #3
""",
    (18, "AccessControlEntry"): """
acl_id uuid
resource_type i8
resource_name string
pattern_type i8
principal string
host string
operation i8
permission_type i8
""",
    (19, "RemoveAccessControlEntry"): "acl_id uuid",
    (20, "NoOp"): "",
    (22, "RemoveUserScramCredential"): """
name string
mechanism i8
""",
    (23, "BeginTransaction"): "name ?string #0",
    (24, "EndTransaction"): "",
    (27, "RegisterController"): """
controller_id i32
incarnation_id uuid
zk_migration_ready bool
""" + NODE,
    (28, "ClearElr"): "name string",
}
# The name and the fields of each type of record.
RECORDS = {number: (name, parse_fields(fields)) for (number, name), fields in RECORD_FIELDS.items()}
