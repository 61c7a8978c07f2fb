//! What a shard tells those who watch the broker: a copy of its counters, and where its partitions and groups stand.

use std::sync::Arc;

use corelane_core::base::TopicId;
use corelane_core::group::GroupProgress;
use hdrhistogram::Histogram;

use crate::catalog::Catalog;
use crate::counters::requests::{RequestCount, RequestTimes};
use crate::counters::traffic::TrafficCounts;
use crate::storage::PartitionKey;
use crate::sys::{Activity, DiskSpace};

pub use crate::replication::roles::IsrChanges;
pub use crate::storage::report::{PartitionReport, UnsyncedReport};

/// What one shard tells.
#[derive(Clone, Debug)]
pub struct ShardReport {
    /// How it has spent its time.
    pub activity: Activity,
    /// How long requests and their records spent in each stage, by its name, in nanoseconds.
    pub stages: Vec<(&'static str, Histogram<u64>)>,
    /// Requests by API and version.
    pub requests: Vec<RequestCount>,
    /// How long each API took.
    pub request_times: Vec<RequestTimes>,
    /// What went through its partitions and connections.
    pub traffic: TrafficCounts,
    /// The same by topic.
    pub topics: Vec<(TopicId, TrafficCounts)>,
    /// Connections that it serves, for each listener.
    pub connections: Vec<usize>,
    /// Fetch sessions that it keeps.
    pub fetch_sessions: usize,
    /// Fetches that wait for more records.
    pub waiting_fetches: usize,
    /// Changes of in-sync replicas that its leaders had made.
    pub isr_changes: IsrChanges,
    /// The partitions whose logs it has.
    pub partitions: Vec<PartitionReport>,
    /// Partitions whose logs it could not open.
    pub unopened: Vec<PartitionKey>,
    /// The groups that it coordinates.
    pub groups: Vec<GroupProgress>,
    /// The metadata as it knows it.
    pub catalog: Arc<Catalog>,
    /// Data directories, told by shard 0.
    pub directories: Vec<DirectoryReport>,
}

/// A data directory.
#[derive(Clone, Debug)]
pub struct DirectoryReport {
    /// Its path.
    pub path: String,
    /// How much its file system holds; none if that cannot be told.
    pub space: Option<DiskSpace>,
}
