//! Finds the offsets of a tiered log that are neither on its leader nor in a remote segment.

use std::collections::BTreeMap;
use std::ops::Range;

use corelane_client::{Destination, ErrorCode};
use corelane_core::base::{LeaderEpoch, NodeId, Offset};
use corelane_core::compact::CompactSort;
use corelane_core::protocol::KafkaString;
use corelane_core::protocol::messages::OffsetForLeaderEpochRequest;
use corelane_core::protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use corelane_core::remote::history::RemoteHistory;
use corelane_core::remote::segment::SegmentState;
use corelane_core::replication::PartitionKey;

use crate::cluster::settings;
use crate::support::admin::{Admin, EARLIEST, TopicPartition};
use crate::support::failure::Failure;

const EARLIEST_LOCAL: i64 = -4;
const TIERED: &str = "remote.storage.enable";

/// A partition of a topic with `remote.storage.enable=true`.
pub struct TieredLog {
    pub topic: String,
    pub key: PartitionKey,
    leader: NodeId,
    local_start: Result<Offset, String>,
}

/// The part of a log before its local start.
pub struct Coverage {
    pub log_start: Offset,
    pub gaps: Vec<Range<Offset>>,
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
                logs.push(Self { topic: name.to_owned(), key, leader: partition.leader_id, local_start });
            }
        }
        logs.compact_sort_by(|a, b| (&a.topic, a.key.index).cmp(&(&b.topic, b.key.index)));
        Ok(logs)
    }

    /// Asks the leader for the first offset on its disk.
    pub fn note_local_start(&mut self, admin: &mut Admin) {
        self.local_start = offset(admin, &self.topic, self.key, EARLIEST_LOCAL);
    }

    /// Compares the log with `history`, which must have been read after [`Self::note_local_start`].
    ///
    /// The order keeps a running cluster from showing false gaps: the local start rises after a copy's record, and the
    /// log start before a deletion's record.
    ///
    /// # Errors
    /// The leader does not answer. The text says why.
    pub fn coverage(&self, admin: &mut Admin, history: &RemoteHistory) -> Result<Coverage, String> {
        let local_start = self.local_start.clone()?;
        let mut epoch_ends = BTreeMap::new();
        let mut copied = Vec::new();
        for segment in history.segments().filter(|segment| segment.state == SegmentState::CopyFinished) {
            let ends = segment.epochs.iter().skip(1).map(|next| next.start_offset).chain([segment.end]);
            for (entry, end) in segment.epochs.iter().zip(ends) {
                // After an unclean election, a segment can have records that the log no longer has.
                let epoch_end = match epoch_ends.get(&entry.epoch) {
                    Some(known) => *known,
                    None => self.epoch_end(admin, entry.epoch)?,
                };
                epoch_ends.insert(entry.epoch, epoch_end);
                copied.push(entry.start_offset.max(segment.start)..end.min(epoch_end));
            }
        }
        let log_start = offset(admin, &self.topic, self.key, EARLIEST)?;
        Ok(Coverage { log_start, gaps: gaps(log_start..local_start, copied) })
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

fn offset(admin: &mut Admin, topic: &str, key: PartitionKey, time: i64) -> Result<Offset, String> {
    let mut wanted = BTreeMap::new();
    wanted.insert(TopicPartition::new(topic, key.index.0), time);
    let found = admin.list_offsets(&wanted).map_err(|failure| failure.to_string())?.into_values().next();
    let found = found.transpose().map_err(|code: ErrorCode| code.to_string())?;
    found.and_then(|found| found.offset).ok_or_else(|| "the leader's response has no offset".to_owned())
}

/// The parts of `needed` outside all of `copied`.
fn gaps(needed: Range<Offset>, mut copied: Vec<Range<Offset>>) -> Vec<Range<Offset>> {
    copied.retain(|range| !range.is_empty() && range.start < needed.end);
    copied.compact_sort_by_key(|range| range.start);
    let mut gaps = Vec::new();
    let mut next = needed.start;
    for range in copied.into_iter().chain(std::iter::once(needed.end..needed.end)) {
        if next < range.start {
            gaps.push(next..range.start);
        }
        next = next.max(range.end);
    }
    gaps
}

#[cfg(test)]
mod tests {
    use corelane_core::test_support::Random;

    use super::*;

    #[test]
    fn the_gaps_are_the_needed_offsets_without_a_copy() {
        for seed in 0..500 {
            let mut random = Random::new(seed);
            let mut range = || Offset(random.below(30) as i64)..Offset(random.below(30) as i64);
            let needed = range();
            let copied = Vec::from_iter((0..seed % 6).map(|_| range()));
            let found = gaps(needed.clone(), copied.clone());
            for offset in (0..30).map(Offset) {
                let is_gap = needed.contains(&offset) && !copied.iter().any(|range| range.contains(&offset));
                assert_eq!(found.iter().any(|gap| gap.contains(&offset)), is_gap, "{seed}");
            }
        }
    }
}
