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
