//! Questions from outside of a node to its shards: how they are, and what they have counted.
//!
//! A shard looks for questions at its own pace, so asking wakes nobody. Whoever asks brings a function that takes the
//! answer. It runs on the shard's thread and must only hand the answer on.

use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use corelane_core::base::{Offset, ShardId, Timestamp};
use corelane_core::limits::{METRICS_QUERIES_MAX, TELEMETRY_PUSHES_MAX};
use corelane_core::record::Codec;
use corelane_core::telemetry::TelemetryClient;

use super::PartitionKey;
use super::report::ShardReport;

/// Takes an answer.
pub type Reply<T> = Box<dyn FnOnce(T) + Send>;

/// What a shard is asked.
pub enum MetricsQuery {
    /// How it is.
    Health(Reply<Health>),
    /// What it has counted, and where its partitions and groups stand.
    Report(Reply<Box<ShardReport>>),
    /// When the records at these offsets were written, as their producers say. The answer begins with the time now.
    RecordTimes(Vec<(PartitionKey, Offset)>, Reply<(Timestamp, Vec<Option<Timestamp>>)>),
}

/// What a node is doing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Phase {
    /// It reads its metadata, and opens or recovers its logs.
    #[default]
    Starting,
    /// It serves.
    Running,
    /// Other brokers take over what it leads.
    HandingOver,
    /// It answers what was asked, and makes everything durable.
    Stopping,
}

/// How a shard is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Health {
    /// What the node is doing, as shard 0 knows it.
    pub phase: Phase,
    /// The controllers of the cluster let nobody use this broker; known to shard 0.
    pub is_fenced: bool,
    /// Logs that the shard has still to open, or to recover.
    pub unopened_logs: usize,
}

/// Asks the shards of one node.
#[derive(Clone, Debug)]
pub struct MetricsClient(Vec<SyncSender<MetricsQuery>>);

/// Metrics that a client has sent.
#[derive(Debug)]
pub struct ClientPush {
    /// The client.
    pub client: TelemetryClient,
    /// Time until it sends the next ones.
    pub interval_ms: i32,
    /// How they are compressed.
    pub codec: Codec,
    /// `MetricsData` of OpenTelemetry.
    pub metrics: Bytes,
    /// Bytes that they may have once they are opened.
    pub bytes_max: usize,
}

/// Where the shards of one node find what they are asked, and leave what clients have pushed.
#[derive(Debug)]
pub struct MetricsInbox {
    receivers: Vec<Mutex<Option<Receiver<MetricsQuery>>>>,
    pushes: SyncSender<ClientPush>,
}

/// Both ends for a node with so many shards, and where the pushes of clients arrive.
#[must_use]
pub fn queries(shards: usize) -> (MetricsClient, Receiver<ClientPush>, Arc<MetricsInbox>) {
    let (senders, queries) = (0..shards).map(|_| sync_channel(METRICS_QUERIES_MAX)).unzip::<_, _, Vec<_>, Vec<_>>();
    let (pushes, pushed) = sync_channel(TELEMETRY_PUSHES_MAX);
    let receivers = queries.into_iter().map(|one| Mutex::new(Some(one))).collect();
    (MetricsClient(senders), pushed, Arc::new(MetricsInbox { receivers, pushes }))
}

impl MetricsClient {
    /// How many shards there are.
    #[must_use]
    pub fn shards(&self) -> usize {
        self.0.len()
    }

    /// Asks a shard. False if it takes no more questions: it has ended, or stands still.
    #[must_use]
    pub fn send(&self, shard: usize, query: MetricsQuery) -> bool {
        self.0.get(shard).is_some_and(|queries| queries.try_send(query).is_ok())
    }
}

impl MetricsInbox {
    /// Hands on what a client has pushed. False if too much waits already.
    pub(crate) fn push(&self, push: ClientPush) -> bool {
        self.pushes.try_send(push).is_ok()
    }

    /// What a shard is asked; it takes this once.
    pub(crate) fn take(&self, shard: ShardId) -> Option<Receiver<MetricsQuery>> {
        self.receivers.get(usize::from(shard.0))?.lock().unwrap_or_else(PoisonError::into_inner).take()
    }
}
