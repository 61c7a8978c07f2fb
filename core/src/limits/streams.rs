//! The bounds of streams groups. Kafka has none of them.

/// Subtopologies of one topology.
pub const STREAMS_SUBTOPOLOGIES_MAX: usize = 4 * 1024;

/// Bytes of a subtopology's or a process's id, which are compared for each task. Clients send a number and a UUID.
pub const STREAMS_ID_BYTES_MAX: usize = 128;

/// Tasks of one topology, and entries of one list of tasks or task offsets in a heartbeat.
pub const STREAMS_TASKS_MAX: usize = 32 * 1024;

/// Partitions that the tasks of one topology read. Responses list them for interactive queries.
pub const STREAMS_INPUT_PARTITIONS_MAX: usize = super::GROUP_OFFSETS_MAX;

/// Client tags of one member, which each of its heartbeats compares.
pub const STREAMS_CLIENT_TAGS_MAX: usize = 64;

/// Bytes of the record with a member's names, endpoint and client tags.
pub const STREAMS_MEMBER_BYTES_MAX: usize = 128 * 1024;

/// Bytes of an error message or a status detail. They quote names that clients chose.
pub const STREAMS_MESSAGE_BYTES_MAX: usize = 2 * 1024;

/// Internal topics that one shard is creating, or whose failed creation it remembers.
pub const STREAMS_TOPIC_CREATIONS_MAX: usize = 4 * 1024;

// One member may run all tasks. Its record has 8 bytes for an active task, and 4 more while that becomes a standby.
const _: () = assert!(STREAMS_TASKS_MAX * 12 < super::OFFSETS_BATCH_BYTES_MAX / 2);
