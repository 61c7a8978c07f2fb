//! The bounds of the group coordinator, and of loading and relocating the logs of coordinators.

/// Interval at which a new coordinator checks whether its partition has a high watermark.
pub const COORDINATOR_CHECK_INTERVAL_MS: u64 = 5;

/// Decompressed size of a batch in an internal topic. Coordinators decompress it whole.
pub const COORDINATOR_BATCH_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Bytes of `__consumer_offsets` that are read at once when its groups are loaded, or one batch.
pub const COORDINATOR_LOAD_BYTES: usize = 256 * 1024;

/// Groups of one coordinator, which is one partition of `__consumer_offsets`. `corelane.coordinator.limit.percent`
/// scales this limit, and those on its offsets, its bytes and transactional ids.
pub const GROUPS_MAX: usize = 64 * 1024;

/// Members of one group, whatever `group.max.size` allows.
pub const GROUP_MEMBERS_MAX: usize = 16 * 1024;

/// Different patterns that the members of one group subscribe to. One heartbeat may wait for all of them.
pub const GROUP_PATTERNS_MAX: usize = 64;

/// Names that one step matches against a pattern. Each may take milliseconds.
pub const PATTERN_MATCHES_AT_ONCE_MAX: usize = 8;

/// Microseconds for which one job of a helper thread should run such steps.
pub const PATTERN_JOB_US: u64 = 2_000;

/// Milliseconds that a heartbeat waits for the patterns of its group, unless it brings a new one. Its session runs
/// meanwhile.
pub const PATTERN_WAIT_MS_MAX: u64 = 1_000;

/// Committed offsets of one coordinator, including those of open transactions and of commits in flight.
pub const GROUP_OFFSETS_MAX: usize = 256 * 1024;

/// Bytes of groups, members, subscriptions, assignments and offsets that one coordinator holds.
pub const GROUP_STATE_BYTES_MAX: usize = 64 * 1024 * 1024;

/// A coordinator gives up loading at this multiple of [`GROUP_STATE_BYTES_MAX`]. Its log may have been written
/// under a higher limit, or by Kafka, which has no such bound.
pub const GROUP_LOAD_FACTOR: usize = 4;

/// Bytes of a client's name or address that a group keeps. They must fit into a record and into responses to other
/// clients.
pub const CLIENT_NAME_BYTES_MAX: usize = 16 * 1024;

/// Topic changes that a coordinator remembers for its groups. A group that is further behind matches its patterns
/// against all topics.
pub const GROUP_TOPIC_CHANGES_MAX: usize = 1024;

/// Appends of one coordinator in flight. Commits are deferred at this limit.
pub const GROUP_APPENDS_MAX: usize = 4 * 1024;

/// Default size limit of a batch in `__consumer_offsets` (Kafka's default of `max.message.bytes`). The topic's setting
/// may allow more, up to [`GROUP_STATE_BYTES_MAX`].
pub const OFFSETS_BATCH_BYTES_MAX: usize = 1024 * 1024 + 12;

/// Groups and offsets that one pass of offset expiry examines before it yields. The last group is examined whole.
pub const EXPIRY_LOOK_MAX: usize = 512;

/// Time after which a new member that waits in JoinGroup is given up: it has no id yet and cannot send heartbeats.
pub const NEW_MEMBER_JOIN_MS_MAX: u64 = 300_000;

/// Bytes of misplaced records that one partition may have: as much as a coordinator would load.
pub const RELOCATION_BYTES_MAX: usize = GROUP_STATE_BYTES_MAX * GROUP_LOAD_FACTOR;

/// Bytes at which a batch of moved records is closed.
pub const RELOCATION_BATCH_BYTES: usize = 256 * 1024;

/// Interval of the check whether coordinator records have been relocated, during the one start that moves them.
pub const RELOCATION_CHECK_INTERVAL_MS: u64 = 1;

const _: () = assert!(GROUP_LOAD_FACTOR >= 1);
const _: () = assert!(OFFSETS_BATCH_BYTES_MAX <= GROUP_STATE_BYTES_MAX);
