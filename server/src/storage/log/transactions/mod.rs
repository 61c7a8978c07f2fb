//! The state of idempotent producers and transactions in one partition.

pub(super) mod doubts;
pub(super) mod markers_in_progress;
pub(super) mod producer_limit;
pub(super) mod verification;
