"""The requests of share consumers to the leaders of their partitions."""

from harness.messages.api import define

SESSION = """
group_id ?string
member_id ?string
epoch i32
"""
TOPICS = """is_renewal bool 2+
topics []
  topic_id uuid
  partitions []
    index i32
    batches []
      first i64
      last i64
      types [i8]
"""
ENDPOINTS = """endpoints []
  node_id i32
  host string
  port i32
  rack ?string
"""

define("ShareFetch", 78, 1, 2, 0, SESSION + """max_wait_ms i32
min_bytes i32
max_bytes i32 =1048576
max_records i32 =500
batch_size i32 =500
mode i8 2+
""" + TOPICS + """forgotten []
  topic_id uuid
  partitions [i32]
""", """
throttle_time_ms i32
error i16
error_message ?string
lock_ms i32
topics []
  topic_id uuid
  partitions []
    index i32
    error i16
    error_message ?string
    acknowledge_error i16
    acknowledge_error_message ?string
    leader {}
      id i32
      epoch i32
    records bytes
    acquired []
      first i64
      last i64
      deliveries i16
""" + ENDPOINTS)

define("ShareAcknowledge", 79, 1, 2, 0, SESSION + TOPICS, """
throttle_time_ms i32
error i16
error_message ?string
lock_ms i32 2+
topics []
  topic_id uuid
  partitions []
    index i32
    error i16
    error_message ?string
    leader {}
      id i32
      epoch i32
""" + ENDPOINTS)
