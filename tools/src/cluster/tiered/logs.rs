//! Asks the leader of a tiered log for its offsets and its leader epochs.

use std::collections::BTreeMap;
use std::sync::Arc;

use corelane_client::{Destination, ErrorCode};
use corelane_core::base::{LeaderEpoch, NodeId, Offset};
use corelane_core::compact::{CompactCollect, CompactSort};
use corelane_core::protocol::KafkaString;
use corelane_core::protocol::messages::OffsetForLeaderEpochRequest;
use corelane_core::protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use corelane_core::record::{Batch, Batches};
use corelane_core::remote::segment::RemoteSegment;
use corelane_core::replication::PartitionKey;

use super::segments::fetch;
use super::view::LeaderView;
use crate::cluster::settings;
use crate::support::admin::{Admin, EARLIEST, TopicPartition};
use crate::support::failure::Failure;

pub(crate) const EARLIEST_LOCAL: i64 = -4;
pub(crate) const TIERED: &str = "remote.storage.enable";

/// A partition of a topic with `remote.storage.enable=true`.
pub struct TieredLog {
    pub topic: String,
    pub key: PartitionKey,
    pub leader_epoch: LeaderEpoch,
    leader: NodeId,
    local_start: Result<Offset, String>,
}

impl TieredLog {
    /// The partitions of the named topics, which must be tiered, or of all tiered topics.
    pub fn list(admin: &mut Admin, names: Option<&[String]>) -> Result<Vec<Self>, Failure> {
        let mut logs = Vec::new();
        let topics = admin.topics(names)?;
        let all_names = topics.iter().filter_map(|topic| topic.name.as_deref());
        let described = settings::of_topics(admin, Destination::Any, all_names, &[TIERED])?;
        for topic in &topics {
            let name = topic.name.as_deref().unwrap_or_default();
            if !topic.error_code.is_none() {
                return Err(Failure::of_topic(name, topic.error_code, ""));
            }
            let value = described.get(name).and_then(|settings| settings.text(TIERED));
            if !value.is_some_and(|value| value.trim().eq_ignore_ascii_case("true")) {
                if names.is_some() {
                    return Err(Failure::new(format!("topic {name} does not have {TIERED}=true")));
                }
                continue;
            }
            for partition in &topic.partitions {
                let key = PartitionKey { topic: topic.topic_id, index: partition.partition_index };
                let local_start = Err("it was not asked".to_owned());
                logs.push(Self {
                    topic: name.to_owned(),
                    key,
                    leader_epoch: partition.leader_epoch,
                    leader: partition.leader_id,
                    local_start,
                });
            }
        }
        logs.compact_sort_by(|a, b| (&a.topic, a.key.index).cmp(&(&b.topic, b.key.index)));
        Ok(logs)
    }

    /// Asks the leader for the first offset on its disk.
    pub fn note_local_start(&mut self, admin: &mut Admin) {
        self.local_start = offset(admin, &self.partition(), EARLIEST_LOCAL);
    }

    /// The log, for a comparison with `copies`. They must have been read after [`Self::note_local_start`].
    ///
    /// The order keeps a running cluster from showing false gaps: the local start rises after a copy's record, and the
    /// log start before a deletion's record.
    ///
    /// # Errors
    /// The leader does not answer. The text says why.
    pub fn view(&self, admin: &mut Admin, copies: &[Arc<RemoteSegment>]) -> Result<LeaderView, String> {
        let local_start = self.local_start.clone()?;
        let mut epoch_ends = BTreeMap::new();
        for epoch in copies.iter().flat_map(|copy| &copy.epochs).map(|entry| entry.epoch).collect_set() {
            epoch_ends.insert(epoch, self.epoch_end(admin, epoch)?);
        }
        let log_start = offset(admin, &self.partition(), EARLIEST)?;
        Ok(LeaderView { log_start, local_start, epoch_ends })
    }

    /// The leader's batch that ends with `offset`.
    ///
    /// # Errors
    /// It serves none there.
    pub fn batch_to(&self, admin: &mut Admin, offset: Offset) -> Result<Option<Batch>, String> {
        let batches = fetch(admin, self.leader, &self.partition(), offset).map_err(|failure| failure.to_string())?;
        let first = Batches::stored(batches).next().and_then(Result::ok);
        let first = first.ok_or_else(|| format!("its leader does not serve offset {offset}"))?;
        Ok((first.header().last_offset() == offset).then_some(first))
    }

    fn partition(&self) -> TopicPartition {
        TopicPartition::new(&self.topic, self.key.index.0)
    }

    /// The end of an epoch in the leader's log, or 0 if that has no such epoch.
    fn epoch_end(&self, admin: &mut Admin, epoch: LeaderEpoch) -> Result<Offset, String> {
        let wanted =
            OffsetForLeaderPartition { partition: self.key.index.0, current_leader_epoch: -1, leader_epoch: epoch.0 };
        let topics = vec![OffsetForLeaderTopic { topic: KafkaString::copied(&self.topic), partitions: vec![wanted] }];
        let request = OffsetForLeaderEpochRequest { replica_id: -1, topics };
        let mut response = admin.call(Destination::Node(self.leader), request).map_err(|error| error.to_string())?;
        match response.topics.pop().and_then(|mut topic| topic.partitions.pop()) {
            Some(end) if !end.error_code.is_none() => Err(end.error_code.to_string()),
            Some(end) => Ok(if end.leader_epoch == epoch { end.end_offset } else { Offset(0) }),
            None => Err("the leader's response lacks the partition".to_owned()),
        }
    }
}

/// The leader's answer to ListOffsets, or the reason why there is none.
pub(crate) fn offset(admin: &mut Admin, partition: &TopicPartition, time: i64) -> Result<Offset, String> {
    let mut wanted = BTreeMap::new();
    wanted.insert(partition.clone(), time);
    let found = admin.list_offsets(&wanted).map_err(|failure| failure.to_string())?.into_values().next();
    let found = found.transpose().map_err(|code: ErrorCode| code.to_string())?;
    found.and_then(|found| found.offset).ok_or_else(|| "the leader's response has no offset".to_owned())
}
