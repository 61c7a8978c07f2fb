"""The requests on streams groups. The fields include version 1, which came with Kafka 4.4."""

from textwrap import indent

from harness.messages.api import define


def nested(heads: str, fields: str) -> str:
    """Puts the same fields below each line of `heads`."""
    return "".join(f"{head}\n{indent(fields, '  ')}\n" for head in heads.splitlines())


ENDPOINT = "host string\nport u16"
PAIR = "key string\nvalue string"
TASKS = "subtopology_id string\npartitions [i32]"
OFFSET = "subtopology_id string\npartition i32\noffset i64"
TOPIC = "name string\npartitions i32\nreplication_factor i16\n" + nested("topic_configs []", PAIR)
TASK_LISTS = nested("active_tasks ?[]\nstandby_tasks ?[]\nwarmup_tasks ?[]", TASKS)
SUBTOPOLOGY = f"""
subtopology_id string
source_topics [string]
source_topic_regex [string]
{nested("state_changelog_topics []", TOPIC)}
repartition_sink_topics [string]
{nested("repartition_source_topics []", TOPIC)}
copartition_groups []
  source_topics [i16]
  source_topic_regex [i16]
  repartition_source_topics [i16]
"""
PARTITIONS = nested("active_partitions []\nstandby_partitions []", "topic string\npartitions [i32]")

define("StreamsGroupHeartbeat", 88, 0, 0, 0, f"""
group_id string
member_id string
member_epoch i32
endpoint_information_epoch i32
instance_id ?string
rack_id ?string
rebalance_timeout_ms i32 =-1
topology ?{{}}
  epoch i32
  subtopologies []{indent(SUBTOPOLOGY, "    ")}
{TASK_LISTS}
process_id ?string
{nested("user_endpoint ?{}", ENDPOINT)}
{nested("client_tags ?[]", PAIR)}
{nested("task_offsets ?[]", OFFSET)}
{nested("task_end_offsets ?[]", OFFSET)}
shutdown_application bool
""", f"""
throttle_time_ms i32
error i16
error_message ?string
member_id string
member_epoch i32
heartbeat_interval_ms i32
acceptable_recovery_lag_legacy i32 0
task_offset_interval_ms i32
acceptable_recovery_lag i64 1+ =-1
status ?[]
  code i8
  detail string
{TASK_LISTS}
topology_description_required bool 1+
endpoint_information_epoch i32
{nested("partitions_by_user_endpoint ?[]", nested("user_endpoint {}", ENDPOINT) + PARTITIONS)}
""")

INTERNAL_TOPICS = nested("state_changelog_topics []\nrepartition_source_topics []", TOPIC)
MEMBER_DETAILS = (
    nested("user_endpoint ?{}", ENDPOINT)
    + nested("client_tags []", PAIR)
    + nested("task_offsets []\ntask_end_offsets []", OFFSET)
    + nested("assignment {}\ntarget_assignment {}", TASK_LISTS.replace("?", ""))
)

# `topology_description` is null unless Kafka has a plug-in, so its fields are omitted.
define("StreamsGroupDescribe", 89, 0, 0, 0, """
groups [string]
include_authorized_operations bool
include_topology_description bool 1+
""", f"""
throttle_time_ms i32
groups []
  error i16
  error_message ?string
  group_id string
  state string
  epoch i32
  assignment_epoch i32
  topology ?{{}}
    epoch i32
    subtopologies ?[]
      subtopology_id string
      source_topics [string]
      repartition_sink_topics [string]
{indent(INTERNAL_TOPICS, "      ")}
  members []
    member_id string
    member_epoch i32
    instance_id ?string
    rack_id ?string
    client_id string
    client_host string
    topology_epoch i32
    process_id string
{indent(MEMBER_DETAILS, "    ")}
    is_classic bool
  authorized_operations i32 =-2147483648
  topology_description ?{{}} 1+
  topology_description_status i8 1+
  assignor ?string 1+
""")
