//! Tiered storage (KIP-405): the formats of remote segments, and the decisions about them.
//!
//! One rule comes before all others: **a local segment goes only when its remote copy and the record of that copy are
//! durable.** The records are those of Kafka's topic `__remote_log_metadata`, and the objects are those of Aiven's
//! plugin, so Kafka can share a cluster and a bucket with us.

pub mod aborts;
pub mod audit;
mod chunks;
pub mod expiry;
#[cfg(test)]
mod format_tests;
pub mod history;
pub mod log_start;
#[cfg(test)]
mod log_tests;
pub mod manifest;
pub mod marker;
pub mod objects;
pub mod outcomes;
pub mod read_ahead;
pub mod read_back;
pub mod records;
pub mod replay;
pub mod run;
pub mod segment;
pub mod store;
pub mod sweep;
pub mod tags;

use crate::log::retention::RetentionRules;

/// The topic that lists the remote segments of all partitions.
pub const METADATA_TOPIC: &str = "__remote_log_metadata";

/// The settings of a topic with `remote.storage.enable=true`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TieringRules {
    /// Which copied segments need not stay on the local disk (`local.retention.*`).
    pub local_retention: RetentionRules,
    /// New segments are uploaded (`remote.log.copy.disable=false`).
    pub copies: bool,
}
