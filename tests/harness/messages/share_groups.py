"""The requests on share groups that their group coordinator serves."""

from harness.messages.api import define

OUTCOME = """
throttle_time_ms i32
error i16
error_message ?string
"""

define("ShareGroupHeartbeat", 76, 1, 1, 0, """
group_id string
member_id string
member_epoch i32
rack_id ?string
subscribed_topic_names ?[string]
""", OUTCOME + """member_id ?string
member_epoch i32
heartbeat_interval_ms i32
assignment ?{}
  topic_partitions []
    topic_id uuid
    partitions [i32]
""")

define("ShareGroupDescribe", 77, 1, 1, 0, """
groups [string]
include_authorized_operations bool
""", """
throttle_time_ms i32
groups []
  error i16
  error_message ?string
  group_id string
  state string
  epoch i32
  assignment_epoch i32
  assignor string
  members []
    member_id string
    rack_id ?string
    member_epoch i32
    client_id string
    client_host string
    subscribed_topic_names [string]
    assignment {}
      topic_partitions []
        topic_id uuid
        name string
        partitions [i32]
  authorized_operations i32
""")

define("DescribeShareGroupOffsets", 90, 0, 1, 0, """
groups []
  group_id string
  topics ?[]
    name string
    partitions [i32]
""", """
throttle_time_ms i32
groups []
  group_id string
  topics []
    name string
    topic_id uuid
    partitions []
      index i32
      start_offset i64
      leader_epoch i32
      lag i64 1+
      error i16
      error_message ?string
  error i16
  error_message ?string
""")

define("AlterShareGroupOffsets", 91, 0, 0, 0, """
group_id string
topics []
  name string
  partitions []
    index i32
    start_offset i64
""", OUTCOME + """topics []
  name string
  topic_id uuid
  partitions []
    index i32
    error i16
    error_message ?string
""")

define("DeleteShareGroupOffsets", 92, 0, 0, 0, """
group_id string
topics []
  name string
""", OUTCOME + """topics []
  name string
  topic_id uuid
  error i16
  error_message ?string
""")
