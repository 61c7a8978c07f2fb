//! The offsets of groups and the ends of logs at one moment, and the sources that they come from.

use std::collections::BTreeMap;
use std::time::Duration;

use corelane_client::GroupType;
use corelane_core::base::{NodeId, TopicId};
use corelane_tokio_client::Cluster;

use crate::Pending;
use crate::failure::Failure;

/// The ways in which the console can record lag while nobody is logged in, besides a login of its own.
#[derive(Default)]
pub struct LagSources {
    /// The broker in this process.
    pub broker: Option<Box<dyn LocalBroker>>,
    /// That broker is the whole cluster.
    pub is_single_node: bool,
    /// That broker's way to the other brokers. The console only describes with it.
    pub inter_broker: Option<Cluster>,
}

/// The broker in whose process the console runs.
pub trait LocalBroker: Send + Sync {
    /// The groups that it coordinates, and the logs that it has.
    fn survey(&self) -> Pending<Survey>;

    /// The timestamps of these records, where it has a replica.
    fn record_times(&self, records: Vec<RecordKey>) -> Pending<Vec<Option<i64>>>;
}

/// The place of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct RecordKey {
    pub topic: TopicId,
    pub partition: i32,
    pub offset: i64,
}

/// The offsets of groups and the ends of logs.
#[derive(Default)]
pub struct Survey {
    pub groups: Vec<GroupOffsets>,
    pub topics: BTreeMap<String, TopicLogs>,
}

/// A group with its offsets by topic.
pub struct GroupOffsets {
    pub(crate) name: String,
    pub(crate) kind: GroupType,
    pub(crate) state: String,
    /// The reason why the offsets are missing.
    pub(crate) failure: Option<Failure>,
    pub topics: Vec<(String, Vec<StoredOffset>)>,
}

/// A committed offset, or the start offset of a share group.
#[derive(Clone, Copy)]
pub struct StoredOffset {
    pub partition: i32,
    /// `None` if the broker could not read it.
    pub offset: Option<i64>,
    /// The lag of a share group, which leaves out acknowledged records.
    pub share_lag: Option<i64>,
}

/// The logs of a topic, by partition index.
pub struct TopicLogs {
    pub id: TopicId,
    pub logs: Vec<LogRange>,
}

/// The offsets that consumers can read in a partition.
#[derive(Clone, Copy, Default)]
pub struct LogRange {
    pub leader: Option<NodeId>,
    /// It may be 0 where no group has lag.
    pub start: i64,
    pub end: Option<i64>,
}

impl GroupOffsets {
    /// A group without offsets. Type and state have Kafka's names.
    #[must_use]
    pub fn new(name: &str, kind: &str, state: &str) -> Self {
        let kind = GroupType::of_listing(kind);
        Self { name: name.to_owned(), kind, state: state.to_owned(), failure: None, topics: Vec::new() }
    }

    pub(super) fn offset_count(&self) -> usize {
        self.topics.iter().map(|(_, offsets)| offsets.len()).sum()
    }
}

impl LogRange {
    /// Whether it is known to have had records.
    pub(crate) fn is_written(&self) -> bool {
        self.end > Some(0)
    }
}

impl TopicLogs {
    pub(super) fn written(&self) -> usize {
        self.logs.iter().filter(|log| log.is_written()).count()
    }

    #[must_use]
    pub fn log(&self, partition: i32) -> Option<&LogRange> {
        self.logs.get(usize::try_from(partition).ok()?)
    }

    pub fn log_mut(&mut self, partition: i32) -> Option<&mut LogRange> {
        self.logs.get_mut(usize::try_from(partition).ok()?)
    }
}

impl Survey {
    /// The estimated CPU time of the console and the brokers, if the survey is made by requests. The elapsed time
    /// would not do: it is mostly waiting, and one silent broker would stop the history for minutes.
    pub(super) fn cost(&self) -> Duration {
        let partitions = self.topics.values().map(|topic| topic.logs.len()).sum();
        let pairs = self.groups.iter().map(|group| group.topics.len()).sum();
        let offsets = self.groups.iter().map(GroupOffsets::offset_count).sum();
        let counts_and_us =
            [(self.topics.len(), 8), (partitions, 6), (self.groups.len(), 15), (pairs, 3), (offsets, 3)];
        Duration::from_micros(counts_and_us.iter().map(|&(count, us)| count as u64 * us).sum())
    }
}
