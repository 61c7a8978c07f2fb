//! The bounds of a plan that moves replicas.

/// Nodes are even if each is within one of this many parts of their mean. A plan aims at half of that.
pub const BALANCE_TOLERANCE_PARTS: u64 = 10;
/// A smaller distance from the mean is never worth a move.
pub const BALANCE_TOLERANCE_BYTES_MIN: u64 = 64 * 1024;
/// Moves leave one of this many parts of a disk free.
pub const PLAN_FREE_DISK_PARTS: u64 = 10;
/// Passes over the partitions for one rule of a plan.
pub const PLAN_PASSES_MAX: usize = 8;
/// Partitions that are tried in exchange for one replica.
pub const PLAN_EXCHANGES_TRIED_MAX: usize = 32;
/// Rounds of all rules in one plan. With traffic or unequal disks, a later rule can give an earlier one new work.
pub const PLAN_ROUNDS_MAX: usize = 6;

/// A balance fills a node's disks up to this share, unless the whole cluster is fuller.
pub const BALANCE_DISK_PERCENT_MAX: u64 = 80;
/// The share of a disk that a balance keeps as a margin beside other limits.
pub const BALANCE_DISK_MARGIN_PERCENT: u64 = 2;
/// A disk counts as at most this many times smaller than the largest.
pub const PLAN_DISK_RATIO_MAX: u64 = 1_000;

/// The age at which a partition's traffic counts half.
pub const TRAFFIC_HALF_LIFE_MS: u64 = 60_000;
/// A partition's counters decay at most this often.
pub const TRAFFIC_DECAY_MS_MIN: u64 = 250;
/// Tolerances are shares of a node's traffic, or of this rate if that is higher.
pub const TRAFFIC_BYTES_PER_SECOND_MIN: i64 = 16 * 1024;
/// A replica is not copied for traffic that takes longer than this to reach its size.
pub const TRAFFIC_PAYBACK_SECONDS_MAX: u64 = 30 * 86_400;
/// The busiest partitions, whose moves are also tried in pairs.
pub const PLAN_PAIRED_PARTITIONS_MAX: usize = 256;
