//! OffsetCommit, TxnOffsetCommit and OffsetFetch.

use corelane_core::base::{LeaderEpoch, Offset, PartitionIndex, ProducerEpoch, ProducerId, Timestamp, TopicId, Uuid};
use corelane_core::limits::GROUP_APPENDS_MAX;
use corelane_core::protocol::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use corelane_core::protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use corelane_core::protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartitions, OffsetFetchResponseTopics,
};
use corelane_core::protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use corelane_core::protocol::messages::{
    OffsetCommitRequest, OffsetCommitResponse, TxnOffsetCommitRequest, TxnOffsetCommitResponse,
};
use corelane_core::protocol::wire::EncodeError;
use corelane_core::protocol::{ErrorCode, KafkaString};

use super::context::{Draft, OffsetChange, OnAppend};
use super::coordinator::GroupCoordinator;
use super::deleted_topics::Namesake;
use super::kind::Committer;
use super::log_record::{CommittedOffset, OffsetKey, offset_record};
use super::message::{Answer, Request, RequestContext, detached_text};
use super::offsets::{Offsets, Stored, is_of_another_topic};
use super::versions::no_offset;
use crate::coordinator::{LogRecord, Now, RequestId, is_too_long};

/// From this version on, a missing group is reported as GROUP_ID_NOT_FOUND.
const GROUP_NOT_FOUND_FROM: i16 = 9;

/// The offset changes and records collected from one request.
struct Gathering {
    changes: Vec<OffsetChange>,
    records: Result<Vec<LogRecord>, EncodeError>,
    /// Bytes that they add to the state.
    growth: usize,
    /// An upper bound of their records' size in the log, in bytes.
    log_bytes: usize,
}

impl GroupCoordinator {
    pub(super) fn commit(&mut self, now: Now, id: RequestId, origin: &RequestContext, request: OffsetCommitRequest) {
        let committer = Committer {
            group_id: &request.group_id,
            member_id: &request.member_id,
            instance_id: request.group_instance_id.as_deref(),
            generation: request.generation_id_or_member_epoch,
            is_transactional: false,
            version: origin.version,
            topic_partitions: topic_partitions(request.topics.iter().flat_map(|topic| {
                topic.partitions.iter().map(|partition| (topic.topic_id, partition.partition_index))
            })),
        };
        if let Err(code) = self.check_commit(now, &committer) {
            let answer = Request::OffsetCommit(request).refuse(origin.version, code);
            return self.answer(id, answer);
        }
        // Before KIP-211, clients chose the retention time of their offsets.
        let expires_at = (request.retention_time_ms != -1).then(|| now.wall + request.retention_time_ms);
        let mut gathering = Gathering::new();
        let mut response = OffsetCommitResponse::default();
        for topic in &request.topics {
            let name = detached_text(&topic.name);
            let namesake = self.known_topics.namesake(&name);
            let mut partitions = Vec::with_capacity(topic.partitions.len());
            for partition in &topic.partitions {
                // Only version 1 carries a timestamp, and −1 means now.
                let own_time = Some(partition.commit_timestamp).filter(|at| origin.version == 1 && *at != -1);
                let committed = CommittedOffset {
                    offset: Offset(partition.committed_offset),
                    leader_epoch: LeaderEpoch(partition.committed_leader_epoch),
                    metadata: partition.committed_metadata.as_deref().map(detached_text).unwrap_or_default(),
                    committed_at: own_time.map_or(now.wall, Timestamp),
                    expires_at,
                    topic_id: topic.topic_id,
                };
                let code = if namesake.outdates(committed.topic_id) {
                    ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
                } else {
                    self.gather(&mut gathering, &request.group_id, &name, partition.partition_index, committed)
                };
                partitions.push(OffsetCommitResponsePartition {
                    partition_index: partition.partition_index,
                    error_code: code,
                });
            }
            response.topics.push(OffsetCommitResponseTopic {
                name: topic.name.clone(),
                topic_id: topic.topic_id,
                partitions,
            });
        }
        let group_id = request.group_id.clone();
        self.begin_commit(
            now,
            id,
            origin,
            &group_id,
            gathering,
            None,
            Answer::OffsetCommit(response),
            Request::OffsetCommit(request),
        );
    }

    pub(super) fn commit_in_transaction(
        &mut self,
        now: Now,
        id: RequestId,
        origin: &RequestContext,
        request: TxnOffsetCommitRequest,
    ) {
        let committer = Committer {
            group_id: &request.group_id,
            member_id: &request.member_id,
            instance_id: request.group_instance_id.as_deref(),
            generation: request.generation_id,
            is_transactional: true,
            version: origin.version,
            topic_partitions: topic_partitions(request.topics.iter().flat_map(|topic| {
                let id = self.metadata.topic_id(&topic.name).unwrap_or(Uuid::ZERO);
                topic.partitions.iter().map(move |partition| (id, partition.partition_index))
            })),
        };
        let checked = if request.group_id.is_empty() {
            Err(ErrorCode::INVALID_GROUP_ID)
        } else {
            self.check_commit(now, &committer)
        };
        if let Err(code) = checked {
            let answer = Request::TxnOffsetCommit(request).refuse(origin.version, code);
            return self.answer(id, answer);
        }
        let mut gathering = Gathering::new();
        let mut response = TxnOffsetCommitResponse::default();
        for topic in &request.topics {
            let name = detached_text(&topic.name);
            let namesake = self.known_topics.namesake(&name);
            let mut partitions = Vec::with_capacity(topic.partitions.len());
            for partition in &topic.partitions {
                let committed = CommittedOffset {
                    offset: Offset(partition.committed_offset),
                    leader_epoch: LeaderEpoch(partition.committed_leader_epoch),
                    metadata: partition.committed_metadata.as_deref().map(detached_text).unwrap_or_default(),
                    committed_at: now.wall,
                    expires_at: None,
                    topic_id: namesake.id(),
                };
                let code = if namesake.outdates(committed.topic_id) {
                    ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
                } else {
                    self.gather(&mut gathering, &request.group_id, &name, partition.partition_index, committed)
                };
                partitions.push(TxnOffsetCommitResponsePartition {
                    partition_index: partition.partition_index,
                    error_code: code,
                });
            }
            response.topics.push(TxnOffsetCommitResponseTopic { name: topic.name.clone(), partitions });
        }
        let producer = Some((ProducerId(request.producer_id), ProducerEpoch(request.producer_epoch)));
        let group_id = request.group_id.clone();
        self.begin_commit(
            now,
            id,
            origin,
            &group_id,
            gathering,
            producer,
            Answer::TxnOffsetCommit(response),
            Request::TxnOffsetCommit(request),
        );
    }

    /// Checks that the client may commit for the group now. A commit without a generation creates an unknown group.
    fn check_commit(&mut self, now: Now, committer: &Committer<'_>) -> Result<(), ErrorCode> {
        if is_too_long(committer.group_id) {
            return Err(ErrorCode::INVALID_GROUP_ID);
        }
        if self.append_count() >= GROUP_APPENDS_MAX {
            // After this error, clients retry without looking for another coordinator.
            return Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS);
        }
        match self.with_any(now, committer.group_id, |group, context| group.check_commit(context, committer)) {
            Some(result) => result,
            None if committer.generation >= 0 => {
                let has_own_code = committer.version >= GROUP_NOT_FOUND_FROM && !committer.is_transactional;
                Err(if has_own_code { ErrorCode::GROUP_ID_NOT_FOUND } else { ErrorCode::ILLEGAL_GENERATION })
            }
            None if self.groups.len() >= self.settings.groups_max => {
                self.limit_warning.raise();
                Err(ErrorCode::POLICY_VIOLATION)
            }
            None => {
                self.create(now, committer.group_id);
                Ok(())
            }
        }
    }

    fn gather(
        &self,
        gathering: &mut Gathering,
        group_id: &KafkaString,
        topic: &KafkaString,
        partition: i32,
        committed: CommittedOffset,
    ) -> ErrorCode {
        let length = committed.metadata.encode_utf16().count();
        if length > self.settings.offset_metadata_length_max || is_too_long(&committed.metadata) {
            return ErrorCode::OFFSET_METADATA_TOO_LARGE;
        }
        if is_too_long(topic) || partition < 0 {
            return ErrorCode::UNKNOWN_TOPIC_OR_PARTITION;
        }
        if gathering.log_bytes > self.settings.batch_bytes_max {
            // The request will fail as a whole, so the rest of it need not take memory or time.
            return ErrorCode::NONE;
        }
        let partition = PartitionIndex(partition);
        let growth =
            self.groups.get(group_id).map_or(0, |group| group.offsets.growth(topic, partition, &committed.metadata));
        let bytes = self.bytes.saturating_add(gathering.growth).saturating_add(growth);
        let count = self.offset_count + gathering.changes.len();
        // A commit that adds no state, such as the next one for a known partition, is never refused for size.
        if growth > 0 && (bytes > self.settings.state_bytes_max || count >= self.settings.offsets_max) {
            self.limit_warning.raise();
            return ErrorCode::POLICY_VIOLATION;
        }
        let key = OffsetKey { group: group_id.clone(), topic: topic.clone(), partition };
        let record = offset_record(&key, &committed);
        gathering.add(record, OffsetChange { topic: topic.clone(), partition, committed: Some(committed) });
        gathering.growth += growth;
        ErrorCode::NONE
    }

    #[expect(clippy::too_many_arguments, reason = "what both kinds of commits end with")]
    fn begin_commit(
        &mut self,
        now: Now,
        id: RequestId,
        origin: &RequestContext,
        group_id: &KafkaString,
        gathering: Gathering,
        producer: Option<(ProducerId, ProducerEpoch)>,
        answer: Answer,
        request: Request,
    ) {
        let Gathering { changes, records, .. } = gathering;
        if changes.is_empty() {
            self.answer(id, answer);
            return self.forget_if_nothing(group_id);
        }
        let on_append =
            OnAppend::Answer { id, answer: Box::new(answer), request: Box::new(request), version: origin.version };
        self.begin_append(now, group_id, Draft { records, producer, changes, on_append });
    }

    pub(super) fn fetch(&mut self, id: RequestId, group: OffsetFetchRequestGroup, require_stable: bool) {
        if let Err(code) = self.check_fetch(&group) {
            // Every version that carries an epoch also has a field for the group's error.
            let refused = Request::OffsetFetch { group, require_stable }.refuse(i16::MAX, code);
            return self.answer(id, refused);
        }
        let waiting = if require_stable { self.wait_for_appends(id, group) } else { Err(group) };
        if let Err(group) = waiting {
            let answer = Answer::OffsetFetch(self.fetched(&group, require_stable));
            self.answer(id, answer);
        }
    }

    /// Checks the member id and epoch, which members of classic groups do not send.
    fn check_fetch(&self, request: &OffsetFetchRequestGroup) -> Result<(), ErrorCode> {
        let names_member = request.member_epoch >= 0 || request.member_id.is_some();
        let Some(group) = self.groups.get(&request.group_id).filter(|_| names_member) else { return Ok(()) };
        group.kind.check_fetch(request.member_id.as_deref().unwrap_or_default(), request.member_epoch)
    }

    /// Builds the response from the offsets that are committed now.
    pub(super) fn fetched(&self, request: &OffsetFetchRequestGroup, require_stable: bool) -> OffsetFetchResponseGroup {
        let topics = match &request.topics {
            None => self.all_topics(&request.group_id, require_stable),
            Some(topics) => {
                let offsets = self.groups.get(&request.group_id).map(|group| &group.offsets);
                let namesake = |topic: &OffsetFetchRequestTopics| self.known_topics.namesake(&topic.name);
                topics.iter().map(|topic| fetched_topic(offsets, topic, namesake(topic), require_stable)).collect()
            }
        };
        OffsetFetchResponseGroup { group_id: request.group_id.clone(), topics, error_code: ErrorCode::NONE }
    }

    fn all_topics(&self, group_id: &KafkaString, require_stable: bool) -> Vec<OffsetFetchResponseTopics> {
        let Some(offsets) = self.groups.get(group_id).map(|group| &group.offsets) else { return Vec::new() };
        let topic = |(name, partitions): (&KafkaString, &std::collections::BTreeMap<PartitionIndex, Stored>)| {
            let partition = |(partition, stored): (&PartitionIndex, &Stored)| {
                if require_stable && offsets.is_unstable(name, *partition) {
                    return no_offset(partition.0, ErrorCode::UNSTABLE_OFFSET_COMMIT);
                }
                found(*partition, &stored.committed)
            };
            let namesake = self.known_topics.namesake(name);
            let valid = partitions.iter().filter(|(_, stored)| !namesake.outdates(stored.committed.topic_id));
            let partitions = valid.map(partition).collect();
            OffsetFetchResponseTopics { name: name.clone(), topic_id: Uuid::ZERO, partitions }
        };
        offsets.committed().map(topic).filter(|topic| !topic.partitions.is_empty()).collect()
    }
}

fn fetched_topic(
    offsets: Option<&Offsets>,
    topic: &OffsetFetchRequestTopics,
    namesake: Namesake,
    require_stable: bool,
) -> OffsetFetchResponseTopics {
    let partition = |index: &i32| {
        let partition = PartitionIndex(*index);
        if require_stable && offsets.is_some_and(|offsets| offsets.is_unstable(&topic.name, partition)) {
            return no_offset(*index, ErrorCode::UNSTABLE_OFFSET_COMMIT);
        }
        let stored = offsets.and_then(|offsets| offsets.get(&topic.name, partition));
        match stored.map(|stored| &stored.committed) {
            Some(known) if !namesake.outdates(known.topic_id) && !is_of_another_topic(known, topic.topic_id) => {
                found(partition, known)
            }
            _ => no_offset(*index, ErrorCode::NONE),
        }
    };
    OffsetFetchResponseTopics {
        name: topic.name.clone(),
        topic_id: topic.topic_id,
        partitions: topic.partition_indexes.iter().map(partition).collect(),
    }
}

fn topic_partitions(all: impl Iterator<Item = (TopicId, i32)>) -> Vec<(TopicId, PartitionIndex)> {
    all.map(|(topic, index)| (topic, PartitionIndex(index))).collect()
}

fn found(partition: PartitionIndex, committed: &CommittedOffset) -> OffsetFetchResponsePartitions {
    OffsetFetchResponsePartitions {
        partition_index: partition.0,
        committed_offset: committed.offset.0,
        committed_leader_epoch: committed.leader_epoch.0,
        metadata: Some(committed.metadata.clone()),
        error_code: ErrorCode::NONE,
    }
}

impl Gathering {
    fn new() -> Self {
        Self { changes: Vec::new(), records: Ok(Vec::new()), growth: 0, log_bytes: 0 }
    }

    fn add(&mut self, record: Result<LogRecord, EncodeError>, change: OffsetChange) {
        match (&mut self.records, record) {
            (Ok(records), Ok(record)) => {
                self.log_bytes += record.size_bytes_max();
                records.push(record);
            }
            (Ok(_), Err(error)) => self.records = Err(error),
            (Err(_), _) => {}
        }
        self.changes.push(change);
    }
}
