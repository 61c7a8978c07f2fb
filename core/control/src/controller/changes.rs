//! Collects the records of one decision that changes partitions.

use std::collections::BTreeSet;
use std::str::FromStr;

use corelane_core::base::{NodeId, PartitionIndex, TopicId};
use corelane_core::metadata::{
    ConfigResource, ConfigResourceKind, ELR_VERSION, MetadataImage, MetadataRecord, Partition, Topic, apply,
};
use corelane_core::protocol::records::PartitionChangeRecord;

use super::diverged;
use super::partition_change::{Election, PartitionChange};
use super::requests::Context;

const MIN_ISR: &str = "min.insync.replicas";
const UNCLEAN_ELECTIONS: &str = "unclean.leader.election.enable";

/// An event of a broker that the image does not show yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    /// It leaves the ISR, and cannot lead.
    Leaves(NodeId),
    /// It leaves the ISR and the ELR, and cannot lead.
    StoppedUncleanly(NodeId),
    /// It is unfenced, and can lead.
    Returns(NodeId),
}

pub(super) struct Changes<'a> {
    context: Context<'a>,
    records: Vec<MetadataRecord>,
    /// The image with the first `settled_records` records. Few decisions need it.
    settled: Option<MetadataImage>,
    settled_records: usize,
    /// The partitions that the records after those change.
    unsettled: BTreeSet<(TopicId, PartitionIndex)>,
    default_min_isr: usize,
    default_allows_unclean: bool,
}

impl<'a> Changes<'a> {
    pub(super) fn new(context: &Context<'a>) -> Self {
        Self {
            context: *context,
            records: Vec::new(),
            settled: None,
            settled_records: 0,
            unsettled: BTreeSet::new(),
            default_min_isr: default_setting(context, MIN_ISR).unwrap_or(1),
            default_allows_unclean: default_setting(context, UNCLEAN_ELECTIONS).unwrap_or(false),
        }
    }

    pub(super) fn into_records(mut self) -> Vec<MetadataRecord> {
        if let Some(list) = diverged::additions(self.context.image, &self.records) {
            self.records.insert(0, list);
        }
        self.records
    }

    pub(super) fn record_count(&self) -> usize {
        self.records.len()
    }

    pub(super) fn context(&self) -> Context<'a> {
        self.context
    }

    pub(super) fn image_before(&self) -> &'a MetadataImage {
        self.context.image
    }

    /// Whether the cluster tracks eligible leader replicas (KIP-966).
    pub(super) fn has_elr(&self) -> bool {
        self.context.image.feature_level(ELR_VERSION) > 0
    }

    pub(super) fn min_isr(&self, topic: &Topic) -> usize {
        self.topic_setting(topic, MIN_ISR).unwrap_or(self.default_min_isr)
    }

    pub(super) fn allows_unclean(&self, topic: &Topic) -> bool {
        self.topic_setting(topic, UNCLEAN_ELECTIONS).unwrap_or(self.default_allows_unclean)
    }

    /// The kind of election that the topic's settings allow, unless a suspect may return with all records.
    pub(super) fn election(&self, topic: &Topic, partition: &Partition) -> Election {
        let waits = self.context.suspects.iter().any(|id| partition.replicas.contains(id));
        if !waits && self.allows_unclean(topic) { Election::Unclean } else { Election::Clean }
    }

    /// A partition after the records so far. A request may name it twice, and two changes of the same state could
    /// contradict each other.
    pub(super) fn partition(&mut self, topic: &Topic, index: PartitionIndex) -> Option<Partition> {
        if self.unsettled.contains(&(topic.id, index)) {
            self.settle();
        }
        let topic = self.settled.as_ref().and_then(|image| image.topic_by_id(topic.id)).map_or(topic, AsRef::as_ref);
        topic.partition(index).cloned()
    }

    /// Makes the records so far visible to later changes.
    pub(super) fn settle(&mut self) {
        let image = self.settled.get_or_insert_with(|| self.context.image.clone());
        for record in self.records.iter().skip(self.settled_records) {
            apply(image, record).expect("a decision fits the image that it has read");
        }
        self.settled_records = self.records.len();
        self.unsettled.clear();
    }

    pub(super) fn push(&mut self, record: impl Into<MetadataRecord>) {
        self.records.push(record.into());
    }

    /// Begins a change whose targets are the partition's present state.
    pub(super) fn begin<'p>(&self, topic: &Topic, index: PartitionIndex, before: &'p Partition) -> PartitionChange<'p> {
        // Kafka caps the minimum of all partitions by the replicas of the first. A leader caps it by those of its own
        // partition, so complete replicas would miss the ELR of a partition that has more.
        let replicas = topic.partition(PartitionIndex(0)).unwrap_or(before).replicas.len().max(before.replicas.len());
        let min_isr = || self.min_isr(topic).min(replicas);
        PartitionChange::new(topic.id, index, before, self.has_elr().then(min_isr))
    }

    /// Adds the record of a change and returns it; `None` if nothing changes.
    pub(super) fn finish(&mut self, change: PartitionChange<'_>) -> Option<&PartitionChangeRecord> {
        let record = change.into_record(self.settled.as_ref().unwrap_or(self.context.image))?;
        self.unsettled.insert((record.topic_id, record.partition_id));
        self.push(record);
        match self.records.last() {
            Some(MetadataRecord::PartitionChange(record)) => Some(record),
            _ => None,
        }
    }

    pub(super) fn leave_isrs(&mut self, id: NodeId) {
        self.revise(Cause::Leaves(id), |partition| partition.isr.contains(&id));
    }

    /// Revises the leader and the ISR of each affected partition, as of the last [`settle`](Self::settle).
    pub(super) fn revise(&mut self, cause: Cause, is_affected: impl Fn(&Partition) -> bool) {
        let settled = self.settled.clone();
        for topic in settled.as_ref().unwrap_or(self.context.image).topics() {
            for (index, partition) in topic.partitions().filter(|(_, partition)| is_affected(partition)) {
                self.revise_one(topic, index, partition, cause);
            }
        }
    }

    pub(super) fn revise_one(&mut self, topic: &Topic, index: PartitionIndex, partition: &Partition, cause: Cause) {
        let mut change = self.begin(topic, index, partition);
        change.election = self.election(topic, partition);
        change.cause = Some(cause);
        if let Cause::Leaves(id) | Cause::StoppedUncleanly(id) = cause {
            change.isr.retain(|member| *member != id);
        }
        self.finish(change);
    }

    /// As after an unclean stop, but the broker is known to lack records in all its logs.
    pub(super) fn lose_logs(&mut self, id: NodeId) {
        for topic in self.context.image.topics() {
            for (index, partition) in topic.partitions().filter(|(_, partition)| partition.replicas.contains(&id)) {
                let mut change = self.begin(topic, index, partition);
                change.cause = Some(Cause::StoppedUncleanly(id));
                change.isr.retain(|member| *member != id);
                change.lost = vec![id];
                self.finish(change);
            }
        }
    }

    fn topic_setting<T: FromStr>(&self, topic: &Topic, name: &str) -> Option<T> {
        parse(self.context.image.topic_config(&topic.name)?.get(name)?)
    }
}

/// The value for topics without their own. The image comes first, because the node's dynamic settings lack proposed
/// records.
fn default_setting<T: FromStr>(context: &Context<'_>, name: &str) -> Option<T> {
    let stored = |resource_name: String| {
        let resource = ConfigResource { kind: ConfigResourceKind::BROKER, name: resource_name };
        parse(context.image.config(&resource)?.get(name)?)
    };
    stored(context.config.node_id.to_string())
        .or_else(|| stored(String::new()))
        .or_else(|| parse(context.config.value(name)?))
}

fn parse<T: FromStr>(text: &str) -> Option<T> {
    text.trim().to_ascii_lowercase().parse().ok()
}
