//! A broker with one partition: it performs in memory what the machines decide, in the order in which a server must.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::sync::Arc;

use super::super::{
    Fetcher, FetcherSettings, FollowerFetch, FollowerStep, FollowerTask, IsrRequests, LeaderLog, LeaderReplicas,
    PartitionKey, ReplicaRules, newest_copy, split_records, truncation_point,
};
use super::bucket::Bucket;
use super::controller::View;
use super::memory_log::MemoryLog;
use crate::base::{
    LeaderEpoch, Monotonic, NodeId, Offset, PartitionIndex, ProducerEpoch, ProducerId, Sequence, Timestamp, Uuid,
};
use crate::fetch_session::{Outcome, SessionCache, SessionRequest, Wanted};
use crate::metadata::BrokerEpoch;
use crate::protocol::ErrorCode;
use crate::protocol::messages::fetch_response::{EpochEndOffset, FetchableTopicResponse, PartitionData};
use crate::protocol::messages::list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
use crate::protocol::messages::offset_for_leader_epoch_response::{self, OffsetForLeaderTopicResult};
use crate::protocol::messages::{
    FetchRequest, FetchResponse, ListOffsetsRequest, ListOffsetsResponse, OffsetForLeaderEpochRequest,
    OffsetForLeaderEpochResponse,
};
use crate::record::{Batch, BatchBuilder, BatchOptions};
use crate::test_support::Random;

pub(super) const PARTITION: PartitionKey = PartitionKey { topic: Uuid([7; 16]), index: PartitionIndex(0) };
pub(super) const TOPIC: &str = "orders";

pub(super) fn settings(replica: NodeId, broker_epoch: BrokerEpoch) -> FetcherSettings {
    FetcherSettings {
        replica,
        broker_epoch,
        metadata_version: 30,
        wait_ms_max: 500,
        bytes_min: 1,
        bytes_max: 10_000_000,
        partition_bytes_max: 1_000_000,
        backoff_ms: 1_000,
        // The named seeds of `cluster` reach their races with a constant back-off.
        backoff_ms_min: 1_000,
        step_partitions: 128,
        skips_copied: replica == NodeId(3),
    }
}

pub(super) struct Leading {
    pub(super) replicas: LeaderReplicas,
    /// Appended with acks=all, and not answered yet.
    pub(super) waiting: Vec<Batch>,
}

/// A connection to a leader.
pub(super) struct Connection {
    pub(super) fetcher: Fetcher,
    /// Another one after each failure: responses on an older connection never arrive.
    pub(super) number: u64,
}

pub(super) struct Broker {
    pub(super) id: NodeId,
    pub(super) epoch: BrokerEpoch,
    pub(super) is_up: bool,
    pub(super) rules: ReplicaRules,
    pub(super) view: Arc<View>,
    pub(super) log: MemoryLog,
    /// All brokers share it. It stays empty without tiering.
    pub(super) bucket: Rc<RefCell<Bucket>>,
    pub(super) high_watermark: Offset,
    pub(super) leading: Option<Leading>,
    sessions: SessionCache<PartitionKey>,
    pub(super) leaders: BTreeMap<NodeId, Connection>,
    tasks: VecDeque<(NodeId, FollowerTask)>,
    pub(super) isr_requests: IsrRequests,
    pub(super) controller_connection: u64,
    /// Batches acknowledged since the last check.
    pub(super) acknowledged: Vec<Batch>,
}

impl Broker {
    pub(super) fn new(id: NodeId, epoch: BrokerEpoch, rules: ReplicaRules, view: Arc<View>) -> Self {
        Self {
            id,
            epoch,
            is_up: true,
            rules,
            view,
            log: MemoryLog::default(),
            bucket: Rc::default(),
            high_watermark: Offset(0),
            leading: None,
            sessions: SessionCache::new(2),
            leaders: BTreeMap::new(),
            tasks: VecDeque::new(),
            isr_requests: IsrRequests::default(),
            controller_connection: 0,
            acknowledged: Vec::new(),
        }
    }

    /// Ends the process. The log survives.
    pub(super) fn stop(&mut self) {
        let log = std::mem::take(&mut self.log);
        *self = Self {
            is_up: false,
            high_watermark: self.high_watermark,
            log,
            bucket: Rc::clone(&self.bucket),
            ..Self::new(self.id, self.epoch, self.rules, Arc::clone(&self.view))
        };
    }

    pub(super) fn is_leading(&self) -> bool {
        self.leading.is_some()
    }

    /// Applies a newer state of the cluster.
    pub(super) fn apply(&mut self, view: &Arc<View>, now: Monotonic) {
        self.view = Arc::clone(view);
        let partition = &view.partition;
        let followed = partition.leader.filter(|leader| *leader != self.id);
        for (leader, connection) in &mut self.leaders {
            if Some(*leader) != followed {
                connection.fetcher.unfollow(PARTITION);
            }
        }
        if partition.leader == Some(self.id) {
            if !self.restore_history() {
                return;
            }
            let (before, waiting) = self.leading.take().map(|it| (it.replicas, it.waiting)).unzip();
            let log = LeaderLog { end: self.log.end, high_watermark: self.high_watermark };
            let replicas = LeaderReplicas::lead(self.id, partition, log, before, now);
            self.log.epochs.assign(partition.leader_epoch, self.log.end);
            self.leading = Some(Leading { replicas, waiting: waiting.unwrap_or_default() });
            self.advance(now);
            return;
        }
        self.leading = None;
        if let Some(leader) = followed {
            let new = || Connection { fetcher: Fetcher::new(settings(self.id, self.epoch)), number: 0 };
            let connection = self.leaders.entry(leader).or_insert_with(new);
            connection.fetcher.follow(PARTITION, TOPIC.into(), partition.leader_epoch, self.log.state());
        }
    }

    /// Gives an empty leader the newest remote history. False if that is of a later leader.
    fn restore_history(&mut self) -> bool {
        let epoch = self.view.partition.leader_epoch;
        let is_new = self.leading.as_ref().is_none_or(|it| it.replicas.leader_epoch() != epoch);
        let mut bucket = self.bucket.borrow_mut();
        let newest = newest_copy(&bucket.history).filter(|copy| copy.end > self.log.end);
        let Some(copy) = newest.filter(|_| is_new && self.log.start == self.log.end) else { return true };
        self.leading = None;
        if super::super::last_epoch_of(&copy) > epoch {
            return false;
        }
        self.log = bucket.install(&copy, self.log.start);
        self.high_watermark = self.log.end;
        true
    }

    /// A leader uploads a segment, and any replica removes local records that have a copy.
    pub(super) fn tier(&mut self, random: &mut Random) {
        let mut bucket = self.bucket.borrow_mut();
        if self.is_leading() {
            bucket.upload(&self.log, self.high_watermark, random.below(3), 1 + random.below(6));
        }
        let limit = bucket.copied_to(&self.log).min(self.high_watermark);
        let ends = self.log.batches.iter().map(|batch| batch.header().last_offset().plus(1));
        let end = ends.filter(|end| *end <= limit).nth_back(random.below(3));
        self.log.local_start = self.log.local_start.max(end.unwrap_or_default());
    }

    /// Appends as many records as a producer sends, if this broker believes that it leads.
    pub(super) fn produce(&mut self, records: usize, value: u64, acks_all: bool, now: Monotonic) {
        let Some(leading) = &mut self.leading else { return };
        if acks_all && leading.replicas.check_acks_all(&self.rules).is_err() {
            return;
        }
        let leader_epoch = leading.replicas.leader_epoch();
        let options = BatchOptions {
            base_offset: self.log.end,
            leader_epoch,
            producer_id: ProducerId(i64::try_from(value % 7).unwrap()),
            producer_epoch: ProducerEpoch(0),
            base_sequence: Sequence(0),
            ..BatchOptions::default()
        };
        let mut builder = BatchBuilder::new(options);
        for _ in 0..records {
            builder.append(Timestamp(0), None, Some(&value.to_be_bytes()), &[]);
        }
        let batch = builder.build().unwrap();
        self.log.append(batch.clone());
        if acks_all {
            leading.waiting.push(batch);
        }
        self.advance(now);
    }

    /// DeleteRecords, up to the high watermark.
    pub(super) fn delete_records(&mut self, before: Offset) {
        if self.is_leading() && before <= self.high_watermark {
            self.log.advance_start(before);
        }
    }

    pub(super) fn shrink_isr(&mut self, now: Monotonic) {
        let Some(leading) = &mut self.leading else { return };
        if let Some(change) = leading.replicas.shrink(self.log.end, &self.rules, now) {
            self.isr_requests.enqueue(PARTITION, change);
        }
    }

    pub(super) fn isr_answered(&mut self, response: crate::protocol::messages::AlterPartitionResponse, now: Monotonic) {
        for (_, change, answer) in self.isr_requests.answered(response, now) {
            if let Some(leading) = &mut self.leading {
                leading.replicas.answered(&change, answer);
            }
        }
        self.advance(now);
    }

    /// Moves the high watermark and answers what waited for it.
    fn advance(&mut self, now: Monotonic) {
        let Some(leading) = &mut self.leading else { return };
        let before = leading.replicas.high_watermark();
        leading.replicas.advance_high_watermark(self.log.end, &self.rules, &self.view.image, now);
        self.high_watermark = leading.replicas.high_watermark();
        assert!(before <= self.high_watermark && self.high_watermark <= self.log.end);
        let is_acknowledged = |batch: &mut Batch| batch.header().last_offset() < self.high_watermark;
        self.acknowledged.extend(leading.waiting.extract_if(.., is_acknowledged));
    }

    pub(super) fn has_tasks(&self) -> bool {
        !self.tasks.is_empty()
    }

    pub(super) fn add_tasks(&mut self, leader: NodeId, tasks: Vec<FollowerTask>) {
        self.tasks.extend(tasks.into_iter().map(|task| (leader, task)));
    }

    /// Performs the oldest step.
    pub(super) fn perform(&mut self) {
        let Some((leader, FollowerTask { partition, leader_epoch, step })) = self.tasks.pop_front() else { return };
        let now = &self.view.partition;
        if (now.leader, now.leader_epoch) != (Some(leader), leader_epoch) {
            return;
        }
        let (log, high_watermark) = (&mut self.log, &mut self.high_watermark);
        match step {
            FollowerStep::Append { from, records, offsets } => {
                assert_eq!(from, log.end, "records are appended where they were asked for");
                let replicated = split_records(records, 0, offsets, log.state(), leader_epoch).unwrap();
                if let Some(start) = replicated.restart_at {
                    log.begin_at(start);
                }
                replicated.into_batches().for_each(|batch| log.append(batch));
                let offsets = offsets.applied(log.state());
                log.advance_start(offsets.log_start);
                *high_watermark = offsets.high_watermark;
            }
            FollowerStep::ApplyOffsets(offsets) => {
                let offsets = offsets.applied(log.state());
                log.advance_start(offsets.log_start);
                *high_watermark = offsets.high_watermark;
            }
            FollowerStep::Truncate(leader_end) => {
                log.truncate_to(truncation_point(&log.epochs, log.end, leader_end));
                *high_watermark = log.end.min(*high_watermark);
            }
            FollowerStep::TruncateFullyAndStartAt(start) => {
                log.begin_at(start);
                *high_watermark = start;
            }
            FollowerStep::InstallRemote(tail) => {
                let mut bucket = self.bucket.borrow_mut();
                let copy = tail.last_copy(&bucket.history).expect("a leader has removed only records with a copy");
                assert!(copy.end >= tail.start, "the leader has the records behind the copy");
                *log = bucket.install(&copy, tail.log_start.max(log.start));
                *high_watermark = log.end;
            }
            FollowerStep::Refused(_) => return,
        }
        if let Some(connection) = self.leaders.get_mut(&leader) {
            connection.fetcher.performed(partition, leader_epoch, self.log.state());
        }
    }

    /// Answers a follower's Fetch.
    pub(super) fn serve_fetch(&mut self, request: &FetchRequest, random: &mut Random, now: Monotonic) -> FetchResponse {
        let requested = request.topics.iter().flat_map(|topic| &topic.partitions).map(|partition| Wanted {
            offset: Offset(partition.fetch_offset),
            bytes_max: partition.partition_max_bytes,
            current_epoch: LeaderEpoch(partition.current_leader_epoch),
            last_fetched_epoch: LeaderEpoch(partition.last_fetched_epoch),
            log_start: Offset(partition.log_start_offset),
        });
        let session = SessionRequest {
            id: request.session_id,
            epoch: request.session_epoch,
            by_id: true,
            is_of_follower: true,
            wanted: requested.map(|wanted| (PARTITION, wanted)).collect(),
            forgotten: request.forgotten_topics_data.iter().map(|_| PARTITION).collect(),
        };
        let fetch = match self.sessions.begin(session, now) {
            Ok(fetch) => fetch,
            Err(code) => return FetchResponse { error_code: code, ..Default::default() },
        };
        let follower = (NodeId(request.replica_state.replica_id), BrokerEpoch(request.replica_state.replica_epoch));
        let wanted = if fetch.is_full() { fetch.wanted.clone() } else { self.sessions.partitions(&fetch) };
        let read = wanted.iter().map(|(_, wanted)| self.read(wanted, follower, random, now));
        let read: Vec<PartitionData> = read.collect();
        let outcome = |data: &PartitionData| Outcome {
            high_watermark: data.high_watermark,
            log_start: data.log_start_offset,
            has_records: data.records.as_ref().is_some_and(|records| !records.is_empty()),
            must_report: !data.error_code.is_none() || data.diverging_epoch.epoch >= LeaderEpoch(0),
        };
        let outcomes: Vec<_> = read.iter().map(|data| (PARTITION, outcome(data))).collect();
        let random_id = i32::try_from(random.below(1_000_000)).unwrap();
        let (session_id, mentioned) = self.sessions.finish(&fetch, &outcomes, now, random_id);
        let partitions = read.into_iter().zip(mentioned).filter(|(_, mentioned)| *mentioned).map(|(data, _)| data);
        let topic = FetchableTopicResponse {
            topic_id: PARTITION.topic,
            partitions: partitions.collect(),
            ..Default::default()
        };
        FetchResponse { session_id, responses: vec![topic], ..Default::default() }
    }

    fn read(
        &mut self,
        wanted: &Wanted,
        (replica, broker_epoch): (NodeId, BrokerEpoch),
        random: &mut Random,
        now: Monotonic,
    ) -> PartitionData {
        let refused = |code: ErrorCode| PartitionData {
            error_code: code,
            high_watermark: Offset(-1),
            log_start_offset: Offset(-1),
            ..Default::default()
        };
        if let Err(code) = self.check_epoch(wanted.current_epoch) {
            return refused(code);
        }
        let Some(leading) = &mut self.leading else { return refused(ErrorCode::NOT_LEADER_OR_FOLLOWER) };
        let log = &self.log;
        let mut data = PartitionData {
            high_watermark: self.high_watermark,
            log_start_offset: log.start,
            ..PartitionData::default()
        };
        if wanted.last_fetched_epoch != LeaderEpoch::NONE {
            let Some(end) = log.epochs.end_of(wanted.last_fetched_epoch, log.end) else {
                return refused(ErrorCode::OFFSET_OUT_OF_RANGE);
            };
            if end.epoch < wanted.last_fetched_epoch || end.end_offset < wanted.offset {
                data.diverging_epoch = EpochEndOffset { epoch: end.epoch, end_offset: end.end_offset };
                return data;
            }
        }
        if !(log.start..=log.end).contains(&wanted.offset) {
            return refused(ErrorCode::OFFSET_OUT_OF_RANGE);
        }
        if wanted.offset < log.local_start {
            return refused(ErrorCode::OFFSET_MOVED_TO_TIERED_STORAGE);
        }
        data.records = Some(log.read(wanted.offset, 1 + random.below(4)));
        let fetch = FollowerFetch {
            replica,
            broker_epoch: Some(broker_epoch),
            offset: wanted.offset,
            log_start: wanted.log_start,
            has_room: true,
        };
        if let Err(code) = leading.replicas.fetched(fetch, log.end, &self.view.image, now) {
            return refused(code);
        }
        if let Some(change) = leading.replicas.expand(replica, log.start, &self.view.image) {
            self.isr_requests.enqueue(PARTITION, change);
        }
        self.advance(now);
        data
    }

    fn check_epoch(&self, requested: LeaderEpoch) -> Result<(), ErrorCode> {
        match requested.cmp(&self.view.partition.leader_epoch) {
            std::cmp::Ordering::Less => Err(ErrorCode::FENCED_LEADER_EPOCH),
            std::cmp::Ordering::Greater => Err(ErrorCode::UNKNOWN_LEADER_EPOCH),
            std::cmp::Ordering::Equal if self.is_leading() => Ok(()),
            std::cmp::Ordering::Equal => Err(ErrorCode::NOT_LEADER_OR_FOLLOWER),
        }
    }

    /// Answers a follower's ListOffsets with the ends of the log.
    pub(super) fn serve_list_offsets(&self, request: &ListOffsetsRequest) -> ListOffsetsResponse {
        let mut topics = Vec::new();
        for topic in &request.topics {
            let partitions = topic.partitions.iter().map(|requested| {
                let error = self.check_epoch(LeaderEpoch(requested.current_leader_epoch)).err().unwrap_or_default();
                let offset = match requested.timestamp {
                    -1 => self.log.end,
                    -4 => self.log.local_start.max(self.log.start),
                    -6 => self.bucket.borrow().copied_to(&self.log),
                    _ => self.log.start,
                };
                ListOffsetsPartitionResponse {
                    partition_index: requested.partition_index,
                    error_code: error,
                    offset,
                    ..Default::default()
                }
            });
            topics.push(ListOffsetsTopicResponse { name: topic.name.clone(), partitions: partitions.collect() });
        }
        ListOffsetsResponse { topics, ..Default::default() }
    }

    /// Answers a follower's OffsetForLeaderEpoch.
    pub(super) fn serve_epoch_ends(&self, request: &OffsetForLeaderEpochRequest) -> OffsetForLeaderEpochResponse {
        let requested = &request.topics[0].partitions[0];
        let end = self.log.epochs.end_of(LeaderEpoch(requested.leader_epoch), self.log.end);
        let partition = offset_for_leader_epoch_response::EpochEndOffset {
            error_code: self.check_epoch(LeaderEpoch(requested.current_leader_epoch)).err().unwrap_or_default(),
            partition: requested.partition,
            leader_epoch: end.map_or(LeaderEpoch::NONE, |end| end.epoch),
            end_offset: end.map_or(Offset(-1), |end| end.end_offset),
        };
        let topic = OffsetForLeaderTopicResult { topic: TOPIC.into(), partitions: vec![partition] };
        OffsetForLeaderEpochResponse { topics: vec![topic], ..Default::default() }
    }
}
