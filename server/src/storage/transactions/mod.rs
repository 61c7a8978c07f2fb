//! The state of idempotent producers and transactions in one partition.

pub(crate) mod index;
pub(crate) mod marker_requests;
pub(crate) mod markers_in_progress;
pub(crate) mod producer_limit;
pub(crate) mod producers;
pub(crate) mod verification;
