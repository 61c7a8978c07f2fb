//! The follower's side of replication: one connection to a leader, and the partitions that are fetched over it.
//!
//! The caller repeats: send the [next request](Fetcher::next_request), hand in its response, perform the steps that
//! come out, and report each with [`performed`](Fetcher::performed), [`retry`](Fetcher::retry) or
//! [`stop`](Fetcher::stop). One request is in flight at a time. A partition is left out of the requests until its step
//! is reported, because its next fetch offset tells the leader what is stored here. The other partitions go on
//! meanwhile.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};

use bytes::Bytes;

use super::PartitionKey;
use super::follower_log::{FollowerLog, LeaderOffsets};
use super::follower_session::{FollowerSession, Wanted};
use super::isolation::{Isolation, Verdict};
use super::remote_start::LeaderTail;
use super::tail_search::{EARLIEST, Outcome, Outcomes, TailSearches, skips_copied};
use super::versions::{fetch_version, list_offsets_version};
use crate::base::{LeaderEpoch, Monotonic, NodeId, Offset, PartitionIndex, TopicId};
use crate::compact::CompactCollect;
use crate::id_map::{IdMap, IdSet};
use crate::limits::{REPLICA_ISOLATION_MS, REPLICA_STEP_WAIT_MS_MAX};
use crate::log::epochs::EpochEnd;
use crate::metadata::BrokerEpoch;
use crate::protocol::messages::fetch_request::ReplicaState;
use crate::protocol::messages::fetch_response::PartitionData;
use crate::protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use crate::protocol::messages::list_offsets_response::ListOffsetsPartitionResponse;
use crate::protocol::messages::{FetchRequest, FetchResponse, ListOffsetsRequest, ListOffsetsResponse};
use crate::protocol::messages::{OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse};
use crate::protocol::{ErrorCode, KafkaString};

/// First version of Fetch with the broker epoch (KIP-903).
const VERSION_WITH_BROKER_EPOCH: i16 = 15;
/// In ListOffsets: the end of the log, for a replica.
const LATEST: i64 = -1;
/// The errors of a leader whose metadata are older than the follower's. It usually catches up within milliseconds.
const LEADER_IS_BEHIND: [ErrorCode; 4] = [
    ErrorCode::UNKNOWN_LEADER_EPOCH,
    ErrorCode::NOT_LEADER_OR_FOLLOWER,
    ErrorCode::UNKNOWN_TOPIC_ID,
    ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
];

/// The set of changed partitions keeps room for so many.
const KEPT_CHANGES_MIN: usize = 256;

/// The settings that all requests of a fetcher share.
#[derive(Clone, Copy, Debug)]
pub struct FetcherSettings {
    /// This broker.
    pub replica: NodeId,
    /// The epoch of its registration.
    pub broker_epoch: BrokerEpoch,
    /// Finalized level of `metadata.version`, which sets the versions of requests between brokers.
    pub metadata_version: i16,
    /// Milliseconds that the leader waits for records (`replica.fetch.wait.max.ms`).
    pub wait_ms_max: i32,
    /// Bytes for which it waits (`replica.fetch.min.bytes`).
    pub bytes_min: i32,
    /// Bytes of one response (`replica.fetch.response.max.bytes`).
    pub bytes_max: i32,
    /// Bytes of one partition in a response (`replica.fetch.max.bytes`).
    pub partition_bytes_max: i32,
    /// Wait after an error (`replica.fetch.backoff.ms`).
    pub backoff_ms: u64,
    /// First wait for a leader whose metadata are behind.
    pub backoff_ms_min: u64,
    /// Partitions that one [`Fetcher::fill`] adds.
    pub step_partitions: usize,
    /// An empty log of a tiered topic begins after the last remote copy (`follower.fetch.last.tiered.offset.enable`).
    pub skips_copied: bool,
}

/// A request to the leader, and the version in which it is sent.
#[derive(Clone, Debug, PartialEq)]
pub enum ReplicaRequest {
    /// [`Fetcher::fill`] completes it. Its response goes to [`Fetcher::fetched`].
    Fetch(FetchRequest, i16),
    /// Its response goes to [`Fetcher::listed`].
    ListOffsets(ListOffsetsRequest, i16),
    /// Its response goes to [`Fetcher::epochs_ended`].
    EpochEnds(OffsetForLeaderEpochRequest, i16),
}

/// A step on the log of one partition.
#[derive(Clone, Debug, PartialEq)]
pub struct FollowerTask {
    pub partition: PartitionKey,
    /// Leader epoch of the answer. A partition that has a newer one by now does not perform the step.
    pub leader_epoch: LeaderEpoch,
    pub step: FollowerStep,
}

/// An operation on a follower's log.
#[derive(Clone, Debug, PartialEq)]
pub enum FollowerStep {
    /// Append the batches from [`split_records`](super::split_records), then [apply](LeaderOffsets::applied) the
    /// offsets.
    Append {
        /// The log end when the records were requested. They must not be appended if it has changed since.
        from: Offset,
        /// Batches, of which the last may be incomplete.
        records: Bytes,
        /// The leader's offsets.
        offsets: LeaderOffsets,
    },
    /// [Apply](LeaderOffsets::applied) the offsets; there are no new records.
    ApplyOffsets(LeaderOffsets),
    /// Truncate the log to its [truncation point](super::truncation_point), which may be below its high watermark.
    Truncate(EpochEnd),
    /// Drop the whole log and begin it at this offset: the leader has nothing before it any more.
    TruncateFullyAndStartAt(Offset),
    /// Drop the whole log and begin it behind the [last copy](LeaderTail::last_copy), with that segment's state.
    InstallRemote(Box<LeaderTail>),
    /// The leader returned an error. There is nothing to perform or report: the fetcher retries after a backoff, or in
    /// the next leader epoch.
    Refused(ErrorCode),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Fetching,
    /// A step has been handed out and not reported yet.
    Performing,
    /// After OFFSET_OUT_OF_RANGE, queries the leader's log end.
    ListingEnd,
    /// The leader's log end is not below ours, so queries its log start.
    ListingStart,
    /// Queries the leader's tail, to go on behind remote records.
    Searching,
    /// As `Performing`, but the step waits for the remote store. The others keep their long polls.
    Installing,
    /// Backs off after a transient failure.
    Resting(Monotonic),
    /// Left out while the cause of broken responses is searched among others.
    Suspended,
    /// Waits for the next leader epoch.
    Stopped,
}

#[derive(Debug)]
struct Followed {
    topic: KafkaString,
    leader_epoch: LeaderEpoch,
    log: FollowerLog,
    /// The leader's high watermark, once it was reported in this epoch.
    high_watermark: Option<Offset>,
    phase: Phase,
    /// The last wait for the leader to learn of this epoch.
    backoff_ms: u64,
    /// Number of the last fetch that had records of it. Full requests begin with the partitions that have waited
    /// longest.
    served: u64,
}

#[derive(Debug)]
enum InFlight {
    Fetch,
    ListOffsets(BTreeMap<(KafkaString, PartitionIndex), (PartitionKey, LeaderEpoch)>),
    Search,
}

/// The partitions that are fetched over one connection.
#[derive(Debug)]
pub struct Fetcher {
    settings: FetcherSettings,
    partitions: IdMap<PartitionKey, Followed>,
    session: FollowerSession,
    /// Partitions for which the next request may differ from the last.
    changed: IdSet<PartitionKey>,
    /// Partitions that need a ListOffsets request.
    listing: BTreeSet<PartitionKey>,
    searches: TailSearches,
    resting: BTreeSet<(Monotonic, PartitionKey)>,
    /// Number of partitions whose steps have not been reported.
    performing: usize,
    /// Partitions that are left out of requests for now.
    held_back: BTreeSet<PartitionKey>,
    /// Partitions of which fewer bytes are requested than the settings allow.
    lower_limits: IdMap<PartitionKey, i32>,
    /// The whole connection backs off until then.
    retry_at: Option<Monotonic>,
    in_flight: Option<InFlight>,
    /// The partitions that the Fetch still lacks. A heap spreads the sorting over the steps.
    unfilled: BinaryHeap<Reverse<(u64, PartitionKey)>>,
    /// The number of partitions that were taken of its response, and their steps.
    answered: usize,
    tasks: Vec<FollowerTask>,
    fetches: u64,
    isolation: Isolation,
}

impl Fetcher {
    /// A fetcher without partitions.
    #[must_use]
    pub fn new(settings: FetcherSettings) -> Self {
        Self {
            settings,
            partitions: IdMap::default(),
            session: FollowerSession::default(),
            changed: IdSet::default(),
            listing: BTreeSet::new(),
            searches: TailSearches::default(),
            resting: BTreeSet::new(),
            performing: 0,
            held_back: BTreeSet::new(),
            lower_limits: IdMap::default(),
            retry_at: None,
            in_flight: None,
            unfilled: BinaryHeap::new(),
            answered: 0,
            tasks: Vec::new(),
            fetches: 0,
            isolation: Isolation::default(),
        }
    }

    /// Changes the settings for the requests to come.
    pub fn set_settings(&mut self, settings: FetcherSettings) {
        self.settings = settings;
    }

    /// Fetches a partition from now on, or goes on with it in a new leader epoch. Without a new epoch nothing changes.
    ///
    /// `log` is the follower's log in that epoch. Only this fetcher's steps may append to it.
    pub fn follow(&mut self, partition: PartitionKey, topic: KafkaString, leader_epoch: LeaderEpoch, log: FollowerLog) {
        if self.partitions.get(&partition).is_some_and(|known| known.leader_epoch >= leader_epoch) {
            return;
        }
        // A session reports a high watermark only once. The step that applies it may have missed the old epoch.
        if self.session.wanted(partition).is_some() {
            self.session.requester.reset();
        }
        self.enter(partition, Phase::Fetching);
        self.partitions.insert(
            partition,
            Followed {
                topic,
                leader_epoch,
                log,
                high_watermark: None,
                phase: Phase::Fetching,
                backoff_ms: 0,
                served: 0,
            },
        );
    }

    /// Whether a partition is one of those that are fetched.
    #[must_use]
    pub fn follows(&self, partition: PartitionKey) -> bool {
        self.partitions.contains_key(&partition)
    }

    /// Whether a partition waits for the report of an [install](FollowerStep::InstallRemote).
    #[must_use]
    pub fn is_installing(&self, partition: PartitionKey) -> bool {
        self.partitions.get(&partition).is_some_and(|followed| followed.phase == Phase::Installing)
    }

    /// Does not fetch a partition any more.
    pub fn unfollow(&mut self, partition: PartitionKey) {
        self.enter(partition, Phase::Stopped);
        self.partitions.remove(&partition);
        self.isolation.forget(partition);
    }

    /// All partitions that are fetched from this leader.
    pub fn partitions(&self) -> impl Iterator<Item = PartitionKey> {
        self.partitions.keys().copied()
    }

    /// The partitions whose logs end below the leader's high watermark, or that do not know it yet.
    pub fn lagging(&self) -> impl Iterator<Item = PartitionKey> {
        self.partitions.iter().filter(|(_, followed)| followed.lags()).map(|(key, _)| *key)
    }

    /// Moves a partition to another connection to the same leader, if it is between two steps and does not lag.
    pub fn hand_over_if_caught_up(&mut self, partition: PartitionKey, to: &mut Self) -> bool {
        self.partitions.get(&partition).is_some_and(|it| !it.lags()) && self.hand_over(partition, to)
    }

    /// The same for a partition that may lag.
    pub fn hand_over(&mut self, partition: PartitionKey, to: &mut Self) -> bool {
        let Some(followed) = self.partitions.get(&partition).filter(|it| it.phase == Phase::Fetching) else {
            return false;
        };
        to.follow(partition, followed.topic.clone(), followed.leader_epoch, followed.log);
        if let Some(taken) = to.partitions.get_mut(&partition) {
            // A throttle would otherwise take it for lagging.
            taken.high_watermark = followed.high_watermark;
        }
        self.unfollow(partition);
        true
    }

    /// Leaves these partitions out of the requests to come, and asks for all others.
    pub fn hold_back(&mut self, partitions: BTreeSet<PartitionKey>) {
        self.changed.extend(self.held_back.symmetric_difference(&partitions));
        self.held_back = partitions;
    }

    /// Asks for at most so many bytes of these partitions, and for the usual number of all others.
    pub fn set_lower_limits(&mut self, limits: IdMap<PartitionKey, i32>) {
        for key in limits.keys().chain(self.lower_limits.keys()) {
            if limits.get(key) != self.lower_limits.get(key) {
                self.changed.insert(*key);
            }
        }
        self.lower_limits = limits;
    }

    /// Number of partitions.
    #[must_use]
    pub fn len(&self) -> usize {
        self.partitions.len()
    }

    /// Whether there is nothing to fetch.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }

    /// The step of a partition was performed, and the log is like this now. Reports from an older leader epoch are
    /// ignored.
    pub fn performed(&mut self, partition: PartitionKey, leader_epoch: LeaderEpoch, log: FollowerLog) {
        let Some(followed) = self.partitions.get_mut(&partition).filter(|it| it.leader_epoch == leader_epoch) else {
            return;
        };
        followed.log = log;
        if matches!(followed.phase, Phase::Performing | Phase::Installing) {
            self.enter(partition, Phase::Fetching);
        }
    }

    /// The log begins at another offset, because of its own retention. The leader learns of it with the next fetch.
    pub fn set_log_start(&mut self, partition: PartitionKey, start: Offset) {
        if let Some(followed) = self.partitions.get_mut(&partition).filter(|followed| followed.log.start != start) {
            followed.log.start = start;
            self.changed.insert(partition);
        }
    }

    /// Reports a transient failure of a step, such as damaged records. The partition is fetched again at `at`.
    pub fn retry(&mut self, partition: PartitionKey, leader_epoch: LeaderEpoch, at: Monotonic) {
        if self.is_current(partition, leader_epoch) {
            self.enter(partition, Phase::Resting(at));
        }
    }

    /// Reports that the log cannot be written. The partition is not fetched before its next leader epoch.
    pub fn stop(&mut self, partition: PartitionKey, leader_epoch: LeaderEpoch) {
        if self.is_current(partition, leader_epoch) {
            self.enter(partition, Phase::Stopped);
        }
    }

    /// Whether a request is in flight that the leader may hold for longer than [`REPLICA_STEP_WAIT_MS_MAX`].
    #[must_use]
    pub fn is_in_long_poll(&self) -> bool {
        self.in_flight.is_some() && self.settings.wait_ms_max > REPLICA_STEP_WAIT_MS_MAX.into()
    }

    /// When to call [`next_request`](Self::next_request) again if nothing else happens.
    #[must_use]
    pub fn retry_at(&self) -> Option<Monotonic> {
        self.retry_at.or_else(|| self.resting.first().map(|(at, _)| *at))
    }

    /// The next request; `None` while one is in flight or there is nothing to fetch.
    pub fn next_request(&mut self, now: Monotonic) -> Option<ReplicaRequest> {
        if self.in_flight.is_some() || self.retry_at.is_some_and(|at| now < at) {
            return None;
        }
        self.retry_at = None;
        while let Some((_, partition)) = self.resting.first().copied().filter(|(at, _)| *at <= now) {
            self.enter(partition, Phase::Fetching);
        }
        if !self.listing.is_empty() {
            return Some(self.list_offsets());
        }
        if let Some(request) = self.searches.next_request(&self.settings) {
            self.in_flight = Some(InFlight::Search);
            return Some(request);
        }
        while self.fetchable().next().is_none() {
            if !self.isolation.has_untested() {
                return None;
            }
            self.resume_suspects();
        }
        Some(self.fetch(now))
    }

    fn fetchable(&self) -> impl Iterator<Item = PartitionKey> {
        let fetching = self.partitions.iter().filter(|(_, followed)| followed.phase == Phase::Fetching);
        fetching.map(|(key, _)| *key).filter(|key| !self.held_back.contains(key))
    }

    fn fetch(&mut self, now: Monotonic) -> ReplicaRequest {
        let settings = &self.settings;
        let version = fetch_version(settings.metadata_version);
        // A partition whose step or back-off ends meanwhile can only join the next request.
        let step_ms = (self.performing > 0 || self.isolation.has_untested()).then_some(REPLICA_STEP_WAIT_MS_MAX.into());
        let rest_ms = self.resting.first().and_then(|(at, _)| at.since_ns(now).div_ceil(1_000_000).try_into().ok());
        let mut request = FetchRequest {
            max_wait_ms: step_ms.into_iter().chain(rest_ms).fold(settings.wait_ms_max, i32::min),
            min_bytes: settings.bytes_min,
            max_bytes: settings.bytes_max,
            ..FetchRequest::default()
        };
        if version < VERSION_WITH_BROKER_EPOCH {
            request.replica_id = settings.replica.0;
        } else {
            request.replica_state =
                ReplicaState { replica_id: settings.replica.0, replica_epoch: settings.broker_epoch.0 };
        }
        self.unfilled = if self.session.requester.is_next_full() {
            self.partitions.iter().map(|(key, followed)| Reverse((followed.served, *key))).collect()
        } else {
            self.changed.iter().map(|key| Reverse((0, *key))).collect()
        };
        // Iterating takes time for the whole capacity.
        let capacity = self.changed.len().max(KEPT_CHANGES_MIN);
        self.changed.clear();
        self.changed.shrink_to(capacity);
        self.session.begin_request(&mut request);
        self.in_flight = Some(InFlight::Fetch);
        self.fetches = self.fetches.saturating_add(1);
        self.answered = 0;
        self.fill(&mut request);
        ReplicaRequest::Fetch(request, version)
    }

    /// Whether the last Fetch has all its partitions, and may be sent.
    #[must_use]
    pub fn is_filled(&self) -> bool {
        self.unfilled.is_empty()
    }

    /// Adds the next partitions to that Fetch. Those that change afterwards are in the next one.
    pub fn fill(&mut self, request: &mut FetchRequest) {
        let settings = &self.settings;
        let wanted = |key| {
            let fetchable = self.partitions.get(&key).filter(|_| !self.held_back.contains(&key));
            let bytes_max = self.lower_limits.get(&key).map_or(i32::MAX, |it| *it).min(settings.partition_bytes_max);
            (key, fetchable.and_then(|followed| followed.wanted(settings)).map(|wanted| Wanted { bytes_max, ..wanted }))
        };
        let next = std::iter::from_fn(|| self.unfilled.pop()).take(settings.step_partitions);
        self.session.fill_request(request, next.map(|Reverse((_, key))| key).map(wanted));
    }

    fn list_offsets(&mut self) -> ReplicaRequest {
        let mut requested = BTreeMap::new();
        let mut topics: Vec<ListOffsetsTopic> = Vec::new();
        for key in &self.listing {
            let Some(followed) = self.partitions.get(key) else { continue };
            let partition = ListOffsetsPartition {
                partition_index: key.index.0,
                current_leader_epoch: followed.leader_epoch.0,
                timestamp: if followed.phase == Phase::ListingEnd { LATEST } else { EARLIEST },
                ..ListOffsetsPartition::default()
            };
            match topics.last_mut().filter(|topic| topic.name == followed.topic) {
                Some(topic) => topic.partitions.push(partition),
                None => topics.push(ListOffsetsTopic { name: followed.topic.clone(), partitions: vec![partition] }),
            }
            requested.insert((followed.topic.clone(), key.index), (*key, followed.leader_epoch));
        }
        self.in_flight = Some(InFlight::ListOffsets(requested));
        let request =
            ListOffsetsRequest { replica_id: self.settings.replica.0, topics, ..ListOffsetsRequest::default() };
        ReplicaRequest::ListOffsets(request, list_offsets_version(self.settings.metadata_version))
    }

    /// No response came, or none that could be decoded. All fetchers lose a leader together, so `random` shortens the
    /// wait by up to a half.
    pub fn failed(&mut self, now: Monotonic, random: u64) {
        self.disconnected();
        let backoff_ms = self.settings.backoff_ms;
        self.retry_at = Some(now.plus_ms(backoff_ms.saturating_sub(random.checked_rem(backoff_ms / 2).unwrap_or(0))));
    }

    /// A response began, but did not end or could not be decoded. Returns the partition that causes this, once it is
    /// known. The others then go on at once. Otherwise the caller reports that the request has
    /// [`failed`](Self::failed).
    pub fn broke_off(&mut self, now: Monotonic, random: u64) -> Option<PartitionKey> {
        let requested = self.fetchable().collect_set();
        match self.isolation.broke_off(&requested) {
            Verdict::Suspend(partitions) => {
                for partition in partitions {
                    self.enter(partition, Phase::Suspended);
                }
                None
            }
            Verdict::Isolate(partition) => {
                self.disconnected();
                // Isolated partitions return one by one, so that a sound one is not blamed again.
                let until = now.plus_ms(REPLICA_ISOLATION_MS).plus_ms(random % REPLICA_ISOLATION_MS);
                self.enter(partition, Phase::Resting(until));
                Some(partition)
            }
        }
    }

    fn resume_suspects(&mut self) {
        for partition in self.isolation.passed() {
            if self.partitions.get(&partition).is_some_and(|followed| followed.phase == Phase::Suspended) {
                self.enter(partition, Phase::Fetching);
            }
        }
    }

    /// The caller has given up the connection and any request on it. The next request may leave at once, on a new one.
    pub fn disconnected(&mut self) {
        self.in_flight = None;
        self.session.requester.reset();
        self.retry_at = None;
        // Nobody will perform the steps of a response that was taken in part.
        for task in std::mem::take(&mut self.tasks) {
            if self.partitions.get(&task.partition).is_some_and(|followed| followed.phase == Phase::Performing) {
                self.enter(task.partition, Phase::Fetching);
            }
        }
    }

    /// Handles one partition of a Fetch response that has no top-level error. A caller that pauses takes the partitions
    /// out of the response, and passes the rest to [`fetched`](Self::fetched).
    pub fn fetched_partition(&mut self, topic: TopicId, data: PartitionData, now: Monotonic) {
        let key = PartitionKey { topic, index: data.partition_index };
        self.answered = self.answered.saturating_add(1);
        if let Some(leader_epoch) = self.current_answer(key) {
            let step = self.step(key, data, now);
            self.tasks.extend(step.map(|step| FollowerTask { partition: key, leader_epoch, step }));
        }
    }

    /// Handles a Fetch response, and returns the steps to perform.
    pub fn fetched(&mut self, response: FetchResponse, now: Monotonic) -> Vec<FollowerTask> {
        if !matches!(self.in_flight, Some(InFlight::Fetch)) {
            return Vec::new();
        }
        self.in_flight = None;
        let was_full = self.session.requester.is_opening();
        let error = response.error_code;
        if !error.is_none() {
            match error {
                ErrorCode::FETCH_SESSION_ID_NOT_FOUND => self.session.requester.evicted(),
                _ => self.session.requester.reset(),
            }
            // An immediate retry helps only if the session was evicted.
            let is_evicted =
                [ErrorCode::FETCH_SESSION_ID_NOT_FOUND, ErrorCode::INVALID_FETCH_SESSION_EPOCH].contains(&error);
            if was_full || !is_evicted {
                self.retry_at = Some(now.plus_ms(self.settings.backoff_ms));
            }
            return Vec::new();
        }
        self.session.requester.answered(response.session_id);
        self.tasks.reserve_exact(response.responses.iter().map(|topic| topic.partitions.len()).sum());
        for topic in response.responses {
            for data in topic.partitions {
                self.fetched_partition(topic.topic_id, data, now);
            }
        }
        if was_full && self.answered != self.session.len() {
            self.session.requester.reset();
        }
        self.resume_suspects();
        std::mem::take(&mut self.tasks)
    }

    /// The partition's leader epoch, if the response still matches its fetch position.
    fn current_answer(&self, key: PartitionKey) -> Option<LeaderEpoch> {
        let requested = self.session.wanted(key)?;
        let followed = self.partitions.get(&key)?;
        followed
            .wanted(&self.settings)
            .filter(|wanted| wanted.has_same_answer(requested))
            .map(|_| followed.leader_epoch)
    }

    fn step(&mut self, key: PartitionKey, data: PartitionData, now: Monotonic) -> Option<FollowerStep> {
        let offsets = LeaderOffsets { high_watermark: data.high_watermark, log_start: data.log_start_offset };
        let diverging = EpochEnd { epoch: data.diverging_epoch.epoch, end_offset: data.diverging_epoch.end_offset };
        match data.error_code {
            // Nothing else in such an answer counts: it may be about records that are not the leader's.
            ErrorCode::NONE if diverging.epoch > LeaderEpoch::NONE => {
                if diverging.end_offset < Offset(0) {
                    return Some(self.refused(key, ErrorCode::UNKNOWN_SERVER_ERROR, now));
                }
                // The high watermark in this response is ignored, and Kafka's leaders do not repeat it within a
                // session.
                self.session.requester.reset();
                self.enter(key, Phase::Performing);
                Some(FollowerStep::Truncate(diverging))
            }
            ErrorCode::NONE => {
                self.enter(key, Phase::Performing);
                if let Some(followed) = self.partitions.get_mut(&key) {
                    followed.high_watermark = Some(offsets.high_watermark);
                }
                let Some(records) = data.records.filter(|records| !records.is_empty()) else {
                    return Some(FollowerStep::ApplyOffsets(offsets));
                };
                let followed = self.partitions.get_mut(&key)?;
                followed.served = self.fetches;
                self.isolation.forget(key);
                Some(FollowerStep::Append { from: followed.log.end, records, offsets })
            }
            ErrorCode::OFFSET_OUT_OF_RANGE => {
                // A log that begins anew beyond the last high watermark has not caught up.
                self.partitions.get_mut(&key)?.high_watermark = None;
                self.enter(key, Phase::ListingEnd);
                None
            }
            ErrorCode::OFFSET_MOVED_TO_TIERED_STORAGE => {
                self.search_tail(key);
                None
            }
            code => Some(self.refused(key, code, now)),
        }
    }

    fn search_tail(&mut self, key: PartitionKey) {
        self.enter(key, Phase::Searching);
        let Some(followed) = self.partitions.get_mut(&key) else { return };
        followed.high_watermark = None;
        self.searches.begin(key, followed.topic.clone(), followed.leader_epoch, followed.log, &self.settings);
    }

    fn refused(&mut self, key: PartitionKey, code: ErrorCode, now: Monotonic) -> FollowerStep {
        let is_fenced = code == ErrorCode::FENCED_LEADER_EPOCH;
        let mut backoff_ms = self.settings.backoff_ms;
        if let Some(followed) = self.partitions.get_mut(&key).filter(|_| LEADER_IS_BEHIND.contains(&code)) {
            backoff_ms = followed.backoff_ms.saturating_mul(2).max(self.settings.backoff_ms_min).min(backoff_ms);
            followed.backoff_ms = backoff_ms;
        }
        self.enter(key, if is_fenced { Phase::Stopped } else { Phase::Resting(now.plus_ms(backoff_ms)) });
        FollowerStep::Refused(code)
    }

    /// Handles a ListOffsets response, and returns the steps to perform.
    pub fn listed(&mut self, response: ListOffsetsResponse, now: Monotonic) -> Vec<FollowerTask> {
        if self.in_flight.take_if(|it| matches!(it, InFlight::Search)).is_some() {
            let outcomes = self.searches.listed(&response);
            return self.end_searches(outcomes, now);
        }
        let Some(InFlight::ListOffsets(mut requested)) = self.in_flight.take() else { return Vec::new() };
        let mut tasks = Vec::new();
        for topic in response.topics {
            for data in topic.partitions {
                let index = PartitionIndex(data.partition_index);
                let Some((key, leader_epoch)) = requested.remove(&(topic.name.clone(), index)) else { continue };
                if self.is_current(key, leader_epoch) {
                    let step = self.listed_step(key, &data, now);
                    tasks.extend(step.map(|step| FollowerTask { partition: key, leader_epoch, step }));
                }
            }
        }
        for (key, leader_epoch) in requested.into_values() {
            self.retry(key, leader_epoch, now.plus_ms(self.settings.backoff_ms));
        }
        tasks
    }

    fn listed_step(
        &mut self,
        key: PartitionKey,
        data: &ListOffsetsPartitionResponse,
        now: Monotonic,
    ) -> Option<FollowerStep> {
        let error = data.error_code;
        if !error.is_none() {
            return Some(self.refused(key, error, now));
        }
        let Followed { log, phase, .. } = self.partitions.get(&key)?;
        let offset = data.offset;
        let phase = *phase;
        let log_end = log.end;
        let step = match phase {
            Phase::ListingEnd if (Offset(0)..log_end).contains(&offset) => {
                // After an unclean election there is no epoch to compare, so the log is truncated to the leader's end.
                FollowerStep::Truncate(EpochEnd { epoch: LeaderEpoch::NONE, end_offset: offset })
            }
            Phase::ListingEnd => {
                self.enter(key, Phase::ListingStart);
                return None;
            }
            Phase::ListingStart if offset > log_end && skips_copied(*log, &self.settings) => {
                self.search_tail(key);
                return None;
            }
            Phase::ListingStart if offset > log_end => FollowerStep::TruncateFullyAndStartAt(offset),
            _ => {
                // The leader's log has since grown past our end. Back off, to avoid a busy loop if it rejects the
                // offset again.
                self.enter(key, Phase::Resting(now.plus_ms(self.settings.backoff_ms)));
                return None;
            }
        };
        self.enter(key, Phase::Performing);
        Some(step)
    }

    /// Handles an OffsetForLeaderEpoch response, and returns the steps to perform.
    pub fn epochs_ended(&mut self, response: &OffsetForLeaderEpochResponse, now: Monotonic) -> Vec<FollowerTask> {
        let Some(InFlight::Search) = self.in_flight.take() else { return Vec::new() };
        let outcomes = self.searches.epochs_ended(response);
        self.end_searches(outcomes, now)
    }

    fn end_searches(&mut self, outcomes: Outcomes, now: Monotonic) -> Vec<FollowerTask> {
        let mut tasks = Vec::new();
        for (key, outcome) in outcomes {
            let Some(leader_epoch) = self.partitions.get(&key).map(|followed| followed.leader_epoch) else { continue };
            let step = match outcome {
                Outcome::Found(tail) => {
                    self.enter(key, Phase::Installing);
                    FollowerStep::InstallRemote(Box::new(tail))
                }
                Outcome::NoCopies(log_start) => {
                    self.enter(key, Phase::Performing);
                    FollowerStep::TruncateFullyAndStartAt(log_start)
                }
                Outcome::Refused(code) => self.refused(key, code, now),
                Outcome::Obsolete => {
                    self.enter(key, Phase::Resting(now.plus_ms(self.settings.backoff_ms)));
                    continue;
                }
            };
            tasks.push(FollowerTask { partition: key, leader_epoch, step });
        }
        tasks
    }

    fn is_current(&self, partition: PartitionKey, leader_epoch: LeaderEpoch) -> bool {
        self.partitions.get(&partition).is_some_and(|followed| followed.leader_epoch == leader_epoch)
    }

    fn enter(&mut self, partition: PartitionKey, phase: Phase) {
        self.changed.insert(partition);
        self.listing.remove(&partition);
        let Some(followed) = self.partitions.get_mut(&partition) else { return };
        if let Phase::Resting(at) = followed.phase {
            let had_timer = self.resting.remove(&(at, partition));
            assert!(had_timer, "a resting partition has a timer");
        }
        if followed.phase == Phase::Searching {
            self.searches.end(partition);
        }
        if std::mem::replace(&mut followed.phase, phase) == Phase::Performing {
            self.performing = self.performing.checked_sub(1).expect("each step in progress is counted");
        }
        match phase {
            Phase::Resting(at) => drop(self.resting.insert((at, partition))),
            Phase::ListingEnd | Phase::ListingStart => drop(self.listing.insert(partition)),
            Phase::Performing => self.performing = self.performing.saturating_add(1),
            Phase::Fetching | Phase::Searching | Phase::Installing | Phase::Suspended | Phase::Stopped => {}
        }
        let waiting = self.resting.len() + self.listing.len() + self.performing;
        assert!(waiting <= self.partitions.len(), "a partition is in one phase at a time");
    }
}

impl Followed {
    fn lags(&self) -> bool {
        self.high_watermark.is_none_or(|offset| offset > self.log.end)
    }

    fn wanted(&self, settings: &FetcherSettings) -> Option<Wanted> {
        (self.phase == Phase::Fetching).then_some(Wanted {
            leader_epoch: self.leader_epoch,
            offset: self.log.end,
            last_epoch: self.log.last_epoch,
            log_start: self.log.start,
            bytes_max: settings.partition_bytes_max,
        })
    }
}
