//! The report of a shard for the admin plane: a copy of its counters, and the state of its partitions and groups.

use std::sync::Arc;

use corelane_control::health::{NodeReport, Quorum, Usage};
use corelane_control::quorum::RoleName;
use corelane_coordinators::group::GroupProgress;
use corelane_core::base::{LeaderEpoch, NodeId, Offset, Timestamp, TopicId};
use hdrhistogram::Histogram;

use crate::catalog::Catalog;
use crate::counters::DeadLetterCounts;
use crate::counters::clients::ClientShares;
use crate::counters::remote::RemoteReport;
use crate::counters::requests::{RequestCount, RequestTimes};
use crate::counters::share::ShareReport;
use crate::counters::time_use::ShardTime;
use crate::counters::traffic::{RecentTraffic, TrafficCounts};
use crate::storage::PartitionKey;
use crate::sys::scheduler::Totals;
use crate::sys::{Activity, DiskSpace};

pub use crate::replication::roles::IsrChanges;
pub use crate::storage::{PartitionReport, UnsyncedReport};

#[derive(Clone, Debug)]
pub struct ShardReport {
    /// The shard's CPU use and event loop statistics.
    pub activity: Activity,
    pub logs_written_behind: u64,
    /// Only the direct writes count.
    pub bytes_written_behind: u64,
    pub scheduler: Totals,
    /// The clients that have lately taken most of its time.
    pub clients: ClientShares,
    /// How long requests and their records spent in each stage, by its name, in nanoseconds.
    pub stages: Vec<(&'static str, Histogram<u64>)>,
    /// Requests by API and version.
    pub requests: Vec<RequestCount>,
    /// How long each API took.
    pub request_times: Vec<RequestTimes>,
    /// The total traffic of its partitions and connections.
    pub traffic: TrafficCounts,
    /// The same by topic.
    pub topics: Vec<(TopicId, TrafficCounts)>,
    /// Connections that it serves, for each listener.
    pub connections: Vec<usize>,
    /// Fetch sessions that it keeps.
    pub fetch_sessions: usize,
    /// Fetches that wait for more records.
    pub waiting_fetches: usize,
    pub share: ShareReport,
    pub dead_letters: DeadLetterCounts,
    /// `None` if tiered storage is off.
    pub remote: Option<RemoteReport>,
    /// The ISR changes that its leaders have made.
    pub isr_changes: IsrChanges,
    /// The partitions whose logs it has.
    pub partitions: Vec<PartitionReport>,
    /// Partitions whose logs it could not open.
    pub unopened: Vec<PartitionKey>,
    /// The groups that it coordinates.
    pub groups: Vec<GroupProgress>,
    /// The metadata as it knows it.
    pub catalog: Arc<Catalog>,
    /// The data directories. Only shard 0 reports them.
    pub directories: Vec<DirectoryReport>,
    /// The node's own controller, if it has one. Only the control thread reports it.
    pub controller: Option<ControllerReport>,
    /// The node's report, without its rates. Only shard 0 has it.
    pub node: Option<NodeReport>,
    pub usage: Usage,
    /// Only the control thread of a controller knows it.
    pub quorum: Quorum,
    pub at: Timestamp,
}

/// The few counters that the console's history samples all the time.
#[derive(Clone, Debug)]
pub struct LoadReport {
    pub activity: Activity,
    pub time: ShardTime,
    pub clients: ClientShares,
    /// How long Produce requests took since the start, in nanoseconds.
    pub produce_times: Option<Histogram<u64>>,
    /// The total traffic since the start.
    pub traffic: TrafficCounts,
    /// The topics that had traffic since the previous report.
    pub topics: Vec<RecentTraffic>,
    pub catalog: Arc<Catalog>,
}

/// The state of a controller and of its quorum. The counts are those since the start of the process.
#[derive(Clone, Copy, Debug)]
pub struct ControllerReport {
    /// This controller leads the quorum, and decides.
    pub is_active: bool,
    /// This controller leads, or reaches the one that does.
    pub has_leader: bool,
    pub role: RoleName,
    /// The candidate that it has voted for in this epoch.
    pub voted: Option<NodeId>,
    pub voters: usize,
    /// A sync of the metadata log has failed, so no change is accepted until a restart.
    pub is_failed: bool,
    pub leader: Option<NodeId>,
    pub epoch: LeaderEpoch,
    /// The end of the committed part of the metadata log.
    pub high_watermark: Offset,
    pub log_end: Offset,
    /// The end of the records that the controller has applied to its committed image.
    pub applied_end: Offset,
    /// The nodes that fetch the metadata log and do not vote.
    pub observers: usize,
    /// Sessions of brokers that have run out.
    pub expired_sessions: u64,
    pub unclean_elections: u64,
    /// Elections whose winner was an eligible leader replica outside the ISR.
    pub elections_from_elr: u64,
}

#[derive(Clone, Debug)]
pub struct DirectoryReport {
    pub path: String,
    /// The size and free space of its file system; `None` if the query failed.
    pub space: Option<DiskSpace>,
    /// It takes no records.
    pub is_failing: bool,
}
