//! The bounds of the group settings for order by key, back-off and delay.

/// The longest pause before a redelivery, and the longest takeover. Waiting records stay in memory meanwhile.
pub const QUEUE_PAUSE_MS_MAX: i64 = 3_600_000;

/// The longest delay of a group, which is 365 days.
pub const QUEUE_DELAY_MS_MAX: i64 = 365 * 86_400_000;

/// Time between two warnings about refused brokers. They repeat their registration many times a second.
pub const QUEUE_REFUSAL_WARNING_MS: u64 = 10_000;
