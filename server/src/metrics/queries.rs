//! Queries from the admin plane to the shards and the control thread of a node, for their health and their counters.
//!
//! A shard polls for queries, so sending one wakes no thread. Each query carries a callback for its result. The
//! callback runs on the shard's thread and must only pass the result on.

use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use corelane_core::base::{NodeId, Offset, ShardId, Timestamp};
use corelane_core::limits::{METRICS_QUERIES_MAX, TELEMETRY_PUSHES_MAX};
use corelane_core::protocol::messages::{
    DescribeConfigsRequest, DescribeConfigsResponse, ListOffsetsRequest, ListOffsetsResponse,
};
use corelane_core::record::Codec;
use corelane_core::telemetry::TelemetryClient;

use super::PartitionKey;
use super::report::{LoadReport, ShardReport};

/// The callback for the result of a query.
pub type Reply<T> = Box<dyn FnOnce(T) + Send>;

pub enum MetricsQuery {
    Health(Reply<Health>),
    /// The shard's counters, and the state of its partitions and groups.
    Report(Reply<Box<ShardReport>>),
    /// A report that visits no partition or group. It resets the recent traffic of topics, so only one task may ask.
    Load(Reply<Box<LoadReport>>),
    /// The timestamps of the records at these offsets.
    RecordTimes(Vec<(PartitionKey, Offset)>, Reply<Vec<Option<Timestamp>>>),
    /// Requests for other brokers. The reply has `None` for each that is not answered in time.
    PeerOffsets(Vec<(NodeId, ListOffsetsRequest)>, Reply<Vec<Option<ListOffsetsResponse>>>),
    /// Likewise, for the queries of [`peer_format`](super::peer_format).
    PeerQueries(Vec<(NodeId, DescribeConfigsRequest)>, Reply<Vec<Option<DescribeConfigsResponse>>>),
}

/// The phase in the life of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Phase {
    /// It reads its metadata, and opens or recovers its logs.
    #[default]
    Starting,
    /// It serves.
    Running,
    /// It moves its leaderships to other brokers.
    HandingOver,
    /// It finishes the requests in progress, and makes everything durable.
    Stopping,
}

/// The health of one shard, or of the control thread.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Health {
    /// Only shard 0 knows the phase.
    pub phase: Phase,
    /// The controllers have fenced this broker, or it is not registered.
    pub is_fenced: bool,
    /// The node is only a controller, and does not lead or cannot write. Only the control thread knows this.
    pub is_inactive: bool,
    /// Logs that the shard has still to open, or to recover.
    pub unopened_logs: usize,
}

/// Sends queries to the shards of one node, and to its control thread.
#[derive(Clone, Debug)]
pub struct MetricsClient(Vec<SyncSender<MetricsQuery>>);

/// Metrics that a client has sent.
#[derive(Debug)]
pub struct ClientPush {
    pub client: TelemetryClient,
    /// The time until the client's next push.
    pub interval_ms: i32,
    pub codec: Codec,
    /// `MetricsData` of OpenTelemetry.
    pub metrics: Bytes,
    /// The limit on their decompressed size.
    pub bytes_max: usize,
}

/// The node's end of the channels: shards receive queries here, and pass on the pushes of clients.
#[derive(Debug)]
pub struct MetricsInbox {
    receivers: Vec<Mutex<Option<Receiver<MetricsQuery>>>>,
    pushes: SyncSender<ClientPush>,
}

/// Creates the channels between the admin plane and a node with `shards` shards and a control thread.
#[must_use]
pub fn queries(shards: usize) -> (MetricsClient, Receiver<ClientPush>, Arc<MetricsInbox>) {
    let (senders, queries) = (0..=shards).map(|_| sync_channel(METRICS_QUERIES_MAX)).unzip::<_, _, Vec<_>, Vec<_>>();
    let (pushes, pushed) = sync_channel(TELEMETRY_PUSHES_MAX);
    let receivers = queries.into_iter().map(|one| Mutex::new(Some(one))).collect();
    (MetricsClient(senders), pushed, Arc::new(MetricsInbox { receivers, pushes }))
}

impl MetricsClient {
    #[must_use]
    pub fn shards(&self) -> usize {
        self.0.len() - 1
    }

    /// The index by which the control thread is asked. It follows those of the shards.
    #[must_use]
    pub fn control(&self) -> usize {
        self.shards()
    }

    /// Sends a query to a shard. Returns false if the shard has ended or its queue is full.
    #[must_use]
    pub fn send(&self, shard: usize, query: MetricsQuery) -> bool {
        self.0.get(shard).is_some_and(|queries| queries.try_send(query).is_ok())
    }
}

impl MetricsInbox {
    /// Passes a client's push to the admin plane. Returns false if the queue is full.
    pub(crate) fn push(&self, push: ClientPush) -> bool {
        self.pushes.try_send(push).is_ok()
    }

    /// Takes the receiver of a shard's queries. Only the first call gets it.
    pub(crate) fn take(&self, shard: ShardId) -> Option<Receiver<MetricsQuery>> {
        self.receivers.get(usize::from(shard.0))?.lock().unwrap_or_else(PoisonError::into_inner).take()
    }
}
