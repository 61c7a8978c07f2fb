//! The bounds of a balance and of the removal of a node.

/// Pause between two steps of the controller.
pub const OPERATION_STEP_MS: u64 = 100;

/// A step and a report of sizes visit all partitions, so this many lengthen their pauses by a millisecond.
pub const OPERATION_PARTITIONS_PER_MS: u64 = 100;

/// Pause between two reports of a broker's sizes.
pub const SIZE_REPORT_PAUSE_MS: u64 = 500;

/// An older report is not used for a plan.
pub const SIZE_REPORT_AGE_MS_MAX: u64 = 30_000;

/// The rate at which a broker receives copies, unless the operator names one.
pub const MOVE_BYTES_PER_SECOND: u64 = 50 * 1024 * 1024;

/// A single copy reaches the rate with so many fetches. Larger fetches would keep a shard from its clients.
pub const MOVE_FETCHES_PER_SECOND: u64 = 400;

/// Copies may be this far ahead of their rate. They catch up at full speed, which delays clients.
pub const MOVE_AHEAD_MS_MAX: u64 = 20;

/// A fetch asks at least this much of a copy, however low the rate is.
pub const MOVE_FETCH_BYTES_MIN: i32 = 128 * 1024;

/// Small copies that a broker sends or receives at once.
pub const MOVES_OF_BROKER_MAX: usize = 16;

/// A larger copy counts as [`LARGE_MOVE_WEIGHT`] small ones.
pub const SMALL_MOVE_BYTES_MAX: u64 = 1024 * 1024;
pub const LARGE_MOVE_WEIGHT: usize = 4;

/// Partitions that one step changes.
pub const MOVE_STEP_RECORDS_MAX: usize = 500;

/// Plans that a balance carries out. Producers could otherwise keep it going for ever.
pub const BALANCE_PLANS_MAX: usize = 3;

/// Pause between two plans, and between two attempts to change the voters.
pub const MOVE_RETRY_MS: u64 = 1_000;

/// The wait for a broker that may only be restarting.
pub const MOVE_PATIENCE_MS: u64 = 15_000;

/// Copies that come no nearer to their end for this long have stalled. The lowest rate lets a fetch pass every 10 s.
pub const MOVE_PROGRESS_MS_MAX: u64 = 30_000;

/// A shorter wait is not published as a stall.
pub const STALL_MS_MIN: u64 = 3_000;

/// Pause between two steps of self-healing.
pub const HEALING_STEP_MS: u64 = 250;

/// Each such step may make a plan, so this many partitions lengthen the pause by a millisecond.
pub const HEALING_PARTITIONS_PER_MS: u64 = 20;

/// Bytes of the id of a balance.
pub const BALANCE_ID_BYTES_MAX: usize = 64;

/// Directories and processes that are remembered for one removed node id. Their text must fit into a setting.
pub const REMOVED_IDS_MAX: usize = 1_100;

/// A larger size in a report counts as this, so that the sums of a plan stay in range.
pub const REPORTED_LOG_BYTES_MAX: u64 = 1 << 45;

/// Copies pause this far above the floor of a disk, so that the fetches on their way still fit.
pub const MOVE_MARGIN_BYTES: u64 = 4 * 1024 * 1024;

/// A higher rate in a report counts as this, for the same reason as [`REPORTED_LOG_BYTES_MAX`].
pub const REPORTED_BYTES_PER_SECOND_MAX: u64 = 1 << 34;

/// Partitions in one row of a broker's traffic. With the longest names, the row still fits a string of the protocol.
pub const TRAFFIC_ROW_PARTITIONS_MAX: usize = 100;

/// Bytes of the value that asks for a key rotation.
pub const KEY_REQUEST_BYTES_MAX: usize = 64;

/// Bytes of a node's answer in a key rotation, which may hold a certificate.
pub const KEY_ANSWER_BYTES_MAX: usize = 2 * 1024;

/// Time between two steps of a key rotation.
pub const KEY_ROTATION_STEP_MS: u64 = 100;

/// Time until a node repeats a step or an answer that has failed.
pub const KEY_RETRY_MS: u64 = 2_000;

/// Time in which the other nodes leave their connections with retired keys. The quietest one has a ping in it.
pub const KEY_RETIREMENT_MS: u64 = super::KEEPALIVE_INTERVAL_MS + 1_000;
