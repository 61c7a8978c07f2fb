//! The questions of a follower that got OFFSET_MOVED_TO_TIERED_STORAGE: where does the leader's local log begin?
//! An empty follower that skips copied records also asks after OFFSET_OUT_OF_RANGE.
//!
//! | question | answer |
//! | --- | --- |
//! | ListOffsets −2 | the log start |
//! | ListOffsets −4, or −6 for an empty follower that skips copied records | the start of the tail |
//! | OffsetForLeaderEpoch, from the newest epoch backwards | the epochs of the tail, and of the record before it |
//!
//! Kafka asks for the epoch of that one record. The later epochs also show whether an unclean election has outdated the
//! end of a remote segment.

use std::collections::BTreeMap;

use super::PartitionKey;
use super::fetcher::ReplicaRequest;
use super::remote_start::LeaderTail;
use super::versions::list_offsets_version;
use super::{FetcherSettings, FollowerLog};
use crate::base::{LeaderEpoch, Offset};
use crate::log::epochs::{EpochEnd, EpochEntry, LeaderEpochs};
use crate::protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use crate::protocol::messages::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use crate::protocol::messages::{
    ListOffsetsRequest, ListOffsetsResponse, OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse,
};
use crate::protocol::{ErrorCode, KafkaString};

/// In ListOffsets: the start of the log.
pub(super) const EARLIEST: i64 = -2;
/// In ListOffsets: the first offset on the leader's disk.
const EARLIEST_LOCAL: i64 = -4;
/// In ListOffsets: the first offset without a remote copy (KIP-1023).
const EARLIEST_PENDING_UPLOAD: i64 = -6;
/// First version of ListOffsets that has it.
const VERSION_WITH_PENDING_UPLOAD: i16 = 11;
/// Version of OffsetForLeaderEpoch between brokers.
const EPOCH_ENDS_VERSION: i16 = 4;

/// The end of a search.
#[derive(Debug)]
pub(super) enum Outcome {
    Found(LeaderTail),
    /// There is nothing to skip, and the leader's log starts at this offset, beyond the follower's end.
    NoCopies(Offset),
    Refused(ErrorCode),
    /// The answers no longer fit the error. The next fetch shows what has changed.
    Obsolete,
}

pub(super) type Outcomes = Vec<(PartitionKey, Outcome)>;

#[derive(Clone, Copy, Debug)]
enum Question {
    Offset(i64),
    /// The start of this epoch, which is the end of the one before it.
    EpochStart(LeaderEpoch),
}

#[derive(Debug)]
struct Search {
    topic: KafkaString,
    leader_epoch: LeaderEpoch,
    log_end: Offset,
    tail_timestamp: i64,
    question: Question,
    log_start: Offset,
    start: Offset,
    /// The newest first.
    epochs: Vec<EpochEntry>,
}

/// The searches of one fetcher.
#[derive(Debug, Default)]
pub(super) struct TailSearches {
    searches: BTreeMap<PartitionKey, Search>,
    /// The partitions of the last request.
    asked: BTreeMap<(KafkaString, i32), PartitionKey>,
}

/// Whether a log begins behind the leader's uploads (KIP-1023).
pub(super) fn skips_copied(log: FollowerLog, settings: &FetcherSettings) -> bool {
    settings.skips_copied
        && log.last_epoch == LeaderEpoch::NONE
        && list_offsets_version(settings.metadata_version) >= VERSION_WITH_PENDING_UPLOAD
}

impl TailSearches {
    pub(super) fn begin(
        &mut self,
        key: PartitionKey,
        topic: KafkaString,
        leader_epoch: LeaderEpoch,
        log: FollowerLog,
        settings: &FetcherSettings,
    ) {
        let skips = skips_copied(log, settings);
        let search = Search {
            topic,
            leader_epoch,
            log_end: log.end,
            tail_timestamp: if skips { EARLIEST_PENDING_UPLOAD } else { EARLIEST_LOCAL },
            question: Question::Offset(EARLIEST),
            log_start: Offset(0),
            start: Offset(0),
            epochs: Vec::new(),
        };
        self.searches.insert(key, search);
    }

    pub(super) fn end(&mut self, key: PartitionKey) {
        self.searches.remove(&key);
    }

    /// Asks for offsets as long as any search needs one, and then for epochs.
    pub(super) fn next_request(&mut self, settings: &FetcherSettings) -> Option<ReplicaRequest> {
        if self.searches.is_empty() {
            return None;
        }
        self.asked.clear();
        let lists = self.searches.values().any(|search| matches!(search.question, Question::Offset(_)));
        let mut offsets: Vec<ListOffsetsTopic> = Vec::new();
        let mut epochs: Vec<OffsetForLeaderTopic> = Vec::new();
        for (key, Search { topic, leader_epoch, question, .. }) in &self.searches {
            let current_leader_epoch = leader_epoch.0;
            match *question {
                Question::Offset(timestamp) => {
                    let partition_index = key.index.0;
                    let asked =
                        ListOffsetsPartition { partition_index, current_leader_epoch, timestamp, ..Default::default() };
                    match offsets.last_mut().filter(|last| last.name == *topic) {
                        Some(last) => last.partitions.push(asked),
                        None => offsets.push(ListOffsetsTopic { name: topic.clone(), partitions: vec![asked] }),
                    }
                }
                Question::EpochStart(_) if lists => continue,
                Question::EpochStart(epoch) => {
                    let leader_epoch = epoch.0.saturating_sub(1);
                    let asked = OffsetForLeaderPartition { partition: key.index.0, current_leader_epoch, leader_epoch };
                    match epochs.last_mut().filter(|last| last.topic == *topic) {
                        Some(last) => last.partitions.push(asked),
                        None => epochs.push(OffsetForLeaderTopic { topic: topic.clone(), partitions: vec![asked] }),
                    }
                }
            }
            self.asked.insert((topic.clone(), key.index.0), *key);
        }
        let replica_id = settings.replica.0;
        Some(if lists {
            let request = ListOffsetsRequest { replica_id, topics: offsets, ..Default::default() };
            ReplicaRequest::ListOffsets(request, list_offsets_version(settings.metadata_version))
        } else {
            ReplicaRequest::EpochEnds(OffsetForLeaderEpochRequest { replica_id, topics: epochs }, EPOCH_ENDS_VERSION)
        })
    }

    /// Returns the searches that the response ends.
    pub(super) fn listed(&mut self, response: &ListOffsetsResponse) -> Outcomes {
        let mut outcomes = Outcomes::new();
        for topic in &response.topics {
            for data in &topic.partitions {
                let take = |search: &mut Search| search.take_offset(data.offset);
                outcomes.extend(self.answer(&topic.name, data.partition_index, data.error_code, &take));
            }
        }
        self.with_unanswered(outcomes)
    }

    /// Returns the searches that the response ends.
    pub(super) fn epochs_ended(&mut self, response: &OffsetForLeaderEpochResponse) -> Outcomes {
        let mut outcomes = Outcomes::new();
        for topic in &response.topics {
            for data in &topic.partitions {
                let end = EpochEnd { epoch: data.leader_epoch, end_offset: data.end_offset };
                let take = |search: &mut Search| search.take_epoch_end(end);
                outcomes.extend(self.answer(&topic.topic, data.partition, data.error_code, &take));
            }
        }
        self.with_unanswered(outcomes)
    }

    fn answer(
        &mut self,
        topic: &KafkaString,
        index: i32,
        error: ErrorCode,
        take: &dyn Fn(&mut Search) -> Option<Outcome>,
    ) -> Option<(PartitionKey, Outcome)> {
        let key = self.asked.remove(&(topic.clone(), index))?;
        let search = self.searches.get_mut(&key)?;
        Some((key, if error.is_none() { take(search)? } else { Outcome::Refused(error) }))
    }

    fn with_unanswered(&mut self, mut outcomes: Outcomes) -> Outcomes {
        let unanswered = std::mem::take(&mut self.asked).into_values().filter(|key| self.searches.contains_key(key));
        outcomes.extend(unanswered.map(|key| (key, Outcome::Obsolete)));
        outcomes
    }
}

impl Search {
    fn take_offset(&mut self, offset: Offset) -> Option<Outcome> {
        match self.question {
            Question::Offset(EARLIEST) if offset >= Offset(0) => {
                self.log_start = offset;
                self.question = Question::Offset(self.tail_timestamp);
                None
            }
            // A new leader does not know its copies yet.
            Question::Offset(EARLIEST_PENDING_UPLOAD) if offset <= self.log_start.max(self.log_end) => {
                self.question = Question::Offset(EARLIEST_LOCAL);
                None
            }
            Question::Offset(EARLIEST_LOCAL | EARLIEST_PENDING_UPLOAD) if offset > self.log_start.max(self.log_end) => {
                self.start = offset;
                self.go_on_with(self.leader_epoch)
            }
            Question::Offset(EARLIEST_LOCAL)
                if self.tail_timestamp == EARLIEST_PENDING_UPLOAD && self.log_start > self.log_end =>
            {
                Some(Outcome::NoCopies(self.log_start))
            }
            _ => Some(Outcome::Obsolete),
        }
    }

    fn take_epoch_end(&mut self, earlier: EpochEnd) -> Option<Outcome> {
        let Question::EpochStart(epoch) = self.question else { return Some(Outcome::Obsolete) };
        let start_offset = earlier.end_offset;
        let goes_back = self.epochs.last().is_none_or(|later| start_offset < later.start_offset);
        if !goes_back || start_offset < Offset(0) || !(LeaderEpoch(0)..epoch).contains(&earlier.epoch) {
            // The leader's epochs do not reach back to its remote records.
            return Some(Outcome::Refused(ErrorCode::OFFSET_MOVED_TO_TIERED_STORAGE));
        }
        if start_offset < self.start {
            return Some(self.found(epoch));
        }
        self.epochs.push(EpochEntry { epoch, start_offset });
        self.go_on_with(earlier.epoch)
    }

    fn go_on_with(&mut self, epoch: LeaderEpoch) -> Option<Outcome> {
        self.question = Question::EpochStart(epoch);
        (epoch <= LeaderEpoch(0)).then(|| self.found(epoch))
    }

    /// `first` is the epoch of the record before the tail.
    fn found(&self, first: LeaderEpoch) -> Outcome {
        let mut epochs = LeaderEpochs::default();
        epochs.assign(first, self.start.plus(-1));
        for entry in self.epochs.iter().rev() {
            epochs.assign(entry.epoch, entry.start_offset);
        }
        Outcome::Found(LeaderTail { log_start: self.log_start, start: self.start, epochs })
    }
}
