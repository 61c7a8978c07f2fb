"""The requests of brokers to share coordinators."""

from harness.messages.api import define

REQUEST = """
group_id string
topics []
  topic_id uuid
  partitions []
    index i32"""
RESPONSE = """
topics []
  topic_id uuid
  partitions []
    index i32
    error i16
    error_message ?string"""
LEADER_EPOCH = """
    leader_epoch i32"""
START = """
    state_epoch i32
    start i64"""
PROGRESS = """
    state_epoch i32
    leader_epoch i32
    start i64
    complete i32 1+ =-1"""
BATCHES = """
    batches []
      first i64
      last i64
      state i8
      deliveries i16"""

define("InitializeShareGroupState", 83, 0, 0, 0, REQUEST + START, RESPONSE)
define("ReadShareGroupState", 84, 0, 0, 0, REQUEST + LEADER_EPOCH, RESPONSE + START + BATCHES)
define("WriteShareGroupState", 85, 0, 1, 0, REQUEST + PROGRESS + BATCHES, RESPONSE)
define("DeleteShareGroupState", 86, 0, 0, 0, REQUEST, RESPONSE)
define("ReadShareGroupStateSummary", 87, 0, 1, 0, REQUEST + LEADER_EPOCH, RESPONSE + PROGRESS)
