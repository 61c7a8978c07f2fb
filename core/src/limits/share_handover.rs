//! The bounds of a planned change of an ordered queue's leader.

/// A drain ends when no lock has ended for this long. A worker acknowledges about a second of work at a time.
pub const DRAIN_STALL_MS: u64 = super::SHARE_PACE_MS + 250;

/// The longest drain. A client that fetches ahead holds two polls.
pub const DRAIN_MS_MAX: u64 = 2 * DRAIN_STALL_MS;

/// Time between two counts of the locks in a drain.
pub const DRAIN_STEP_MS: u64 = 25;

/// Time between two questions of a broker whether the controller wants a drain.
pub const DRAIN_POLL_MS: u64 = 200;

/// Partitions that the controller drains for one decision. Others hand their locks over.
pub const DRAIN_PARTITIONS_MAX: usize = 10_000;

/// A drained partition that keeps its leader delivers again after this time.
pub const DRAIN_HOLD_MS: u64 = 1_000;

/// It drains once in this time, so that a change which keeps failing does not stop the queue.
pub const DRAIN_PERIOD_MS: u64 = 8_000;

/// Locked records that a handover names. With more, all records up to the last of them wait.
pub const HANDOVER_RECORDS_MAX: usize = 1_000;

/// The longest time for which a stopping broker tries to store its handovers.
pub const HANDOVER_STOP_MS_MAX: u64 = 2_000;

/// The shortest time between two looks of a new leader for a handover, and the time while inherited records wait.
pub const HANDOVER_POLL_MS_MIN: u64 = 50;
pub const HANDOVER_HELD_POLL_MS: u64 = 400;

/// A share partition without sessions can still hand over for this long, unless its shard has so many partitions.
pub const HANDOVER_IDLE_MS: u64 = 3_600_000;
pub const HANDOVER_IDLE_PARTITIONS_MAX: usize = 10_000;

/// Time between two looks of such a partition at its leader epoch.
pub const HANDOVER_IDLE_POLL_MS: u64 = 1_000;

/// A fetch of an ordered group waits this long for its broker to learn that it leads, and looks at this interval.
pub const EARLY_FETCH_WAIT_MS: u64 = 300;
pub const EARLY_FETCH_STEP_MS: u64 = 10;

/// A session waits in vain only once in this time on a shard, because its other partitions wait too.
pub const EARLY_FETCH_PERIOD_MS: u64 = 3_000;

const _: () = assert!(2 * (DRAIN_MS_MAX + DRAIN_HOLD_MS) <= DRAIN_PERIOD_MS);
