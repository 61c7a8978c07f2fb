//! The metrics of a shard as the admin plane gets them.
//!
//! The admin plane is a thread outside of the node. It sends [`queries`] to each shard, and gets a [`report`] with a
//! copy of the shard's [counters](crate::counters).

pub mod peer_format;
pub mod queries;
pub mod report;

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::mpsc::Receiver;

use corelane_core::base::ShardId;
use corelane_core::config::BrokerConfig;
pub use corelane_core::replication::PartitionKey;
use corelane_core::telemetry::TelemetryClients;
pub use hdrhistogram::Histogram;

use self::queries::{MetricsInbox, MetricsQuery};

/// One shard's link to the admin plane.
pub(crate) struct Metrics {
    inbox: Option<Arc<MetricsInbox>>,
    /// False if only the console is on: it sends queries, but accepts no client metrics.
    takes_pushes: bool,
    /// The clients that push metrics of their own.
    pub(crate) telemetry_clients: RefCell<TelemetryClients>,
}

impl Metrics {
    pub(crate) fn new(config: &BrokerConfig, inbox: Option<Arc<MetricsInbox>>) -> Self {
        Self { inbox, takes_pushes: config.admin_address.is_some(), telemetry_clients: RefCell::default() }
    }

    /// The queries for a shard, if there is an admin plane. Only the first call gets them.
    pub(crate) fn take_queries(&self, shard: ShardId) -> Option<Receiver<MetricsQuery>> {
        self.inbox.as_ref()?.take(shard)
    }

    /// The inbox for the metrics that clients push, if client telemetry is served.
    pub(crate) fn telemetry(&self) -> Option<&Arc<MetricsInbox>> {
        self.inbox.as_ref().filter(|_| self.takes_pushes)
    }
}
