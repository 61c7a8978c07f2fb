//! The settings for limits that a large cluster can reach.

use super::broker::BrokerConfig;
use crate::limits::{CONNECTIONS_MAX, PARTITION_PRODUCERS_MAX};

pub const BROKER_PRODUCERS: &str = "corelane.broker.max.producers";
pub const COORDINATOR_PERCENT: &str = "corelane.coordinator.limit.percent";
pub const METADATA_PERCENT: &str = "corelane.metadata.limit.percent";
const PARTITION_PRODUCERS: &str = "corelane.partition.max.producers";
pub const SHARD_CONNECTIONS: &str = "corelane.shard.max.connections";

impl BrokerConfig {
    /// Scales a default limit of the group and transaction coordinators.
    #[must_use]
    pub fn coordinator_limit(&self, by_default: usize) -> usize {
        by_default.saturating_mul(self.count(COORDINATOR_PERCENT).unwrap_or(100)) / 100
    }

    #[must_use]
    pub fn metadata_limit_percent(&self) -> usize {
        self.count(METADATA_PERCENT).unwrap_or(100)
    }

    #[must_use]
    pub fn partition_producers_max(&self) -> usize {
        self.count(PARTITION_PRODUCERS).unwrap_or(PARTITION_PRODUCERS_MAX)
    }

    /// `None` if the memory of the machine decides.
    #[must_use]
    pub fn broker_producers_max(&self) -> Option<usize> {
        self.count(BROKER_PRODUCERS)
    }

    #[must_use]
    pub fn shard_connections_max(&self) -> usize {
        self.count(SHARD_CONNECTIONS).unwrap_or(CONNECTIONS_MAX)
    }

    fn count(&self, name: &str) -> Option<usize> {
        self.value(name)?.trim().parse().ok()
    }
}
