//! The counters of one shard. They are plain cells, and [`metrics`](crate::metrics) takes copies to the admin plane.

pub(crate) mod latency;
pub mod requests;
pub mod traffic;
