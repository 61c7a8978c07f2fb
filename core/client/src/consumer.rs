//! A consumer of assigned partitions. It resolves start offsets, fetches from the leaders, and yields whole batches in
//! offset order.
//!
//! The work for a response is proportional to the partitions in it. The other partitions are revisited when the
//! metadata changes.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use super::aborted::Aborted;
use super::admin::{EARLIEST, LATEST};
use super::cluster::{Client, SendOptions};
use super::connection::Answer;
use super::error::is_stale_metadata;
use super::fetch_session::{FetchSession, PartitionKey, Wanted};
use super::fetched::{ConsumerError, ConsumerOptions, CorruptBatch, FetchedBatch, IsolationLevel, StartOffset};
use super::metrics::FetchMetrics;
use super::request::{RequestError, RequestId, Target};
use corelane_core::base::{Monotonic, NodeId, Offset, PartitionIndex};
use corelane_core::limits::{UNAVAILABLE_PARTITION_MS, UNKNOWN_TOPIC_MS_MAX};
use corelane_core::protocol::messages::fetch_response::PartitionData;
use corelane_core::protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use corelane_core::protocol::messages::{FetchRequest, ListOffsetsRequest};
use corelane_core::protocol::{ErrorCode, KafkaString};
use corelane_core::record::{BatchError, Batches};

/// The last version of Fetch that identifies topics by name.
const FETCH_BY_NAME_VERSION_MAX: i16 = 12;
/// Top-level errors that a new fetch session resolves.
const SESSION_ERRORS: [ErrorCode; 3] = [
    ErrorCode::FETCH_SESSION_ID_NOT_FOUND,
    ErrorCode::INVALID_FETCH_SESSION_EPOCH,
    ErrorCode::FETCH_SESSION_TOPIC_ID_ERROR,
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Position {
    /// Must be resolved with ListOffsets.
    Start(StartOffset),
    /// Next record to fetch.
    At(Offset),
}

#[derive(Debug)]
struct PartitionState {
    position: Position,
    /// The high watermark or last stable offset in the latest response.
    end: Option<Offset>,
    is_listing_offsets: bool,
    /// The broker whose fetch session includes the partition.
    node: Option<NodeId>,
    /// The number of its batches that were fetched and not yet polled.
    pending: usize,
    /// Only markers or aborted records lie between its last fetched batch and its position.
    has_hidden_tail: bool,
    /// The end of the retry backoff.
    not_before: Monotonic,
    /// Since when the cluster has reported the topic as unknown. This is temporary for a new topic, and permanent for a
    /// deleted one.
    unknown_since: Option<Monotonic>,
    /// When to report the partition as unavailable, unless it can be read before. `MAX` once it has been reported.
    reported_at: Option<Monotonic>,
}

#[derive(Debug)]
enum Sent {
    Offsets { partitions: Vec<PartitionKey> },
    Fetch { node: NodeId, at: Monotonic },
}

#[derive(Debug)]
pub struct Consumer {
    options: ConsumerOptions,
    partitions: BTreeMap<PartitionKey, PartitionState>,
    sent: BTreeMap<RequestId, Sent>,
    sessions: BTreeMap<NodeId, FetchSession>,
    /// The partitions for the next [`advance`](Self::advance), and those that become due after a backoff.
    due: BTreeSet<PartitionKey>,
    backing_off: BTreeSet<(Monotonic, PartitionKey)>,
    /// The metadata's change count at the last `advance`.
    metadata_changes: u64,
    fetched: VecDeque<FetchedBatch>,
    /// When each broker last added to them, since the caller last took them all.
    fetched_at: BTreeMap<NodeId, Monotonic>,
    errors: VecDeque<(Arc<str>, PartitionIndex, ConsumerError)>,
    /// Unavailable partitions that the caller has not polled yet.
    unavailable: BTreeMap<PartitionKey, ErrorCode>,
    /// Positions that no batch tells, until the caller polls them.
    moved: BTreeMap<PartitionKey, Offset>,
    metrics: FetchMetrics,
}

impl Consumer {
    #[must_use]
    pub fn new(options: ConsumerOptions) -> Self {
        Self {
            options,
            partitions: BTreeMap::new(),
            sent: BTreeMap::new(),
            sessions: BTreeMap::new(),
            due: BTreeSet::new(),
            backing_off: BTreeSet::new(),
            metadata_changes: 0,
            fetched: VecDeque::new(),
            fetched_at: BTreeMap::new(),
            errors: VecDeque::new(),
            unavailable: BTreeMap::new(),
            moved: BTreeMap::new(),
            metrics: FetchMetrics::default(),
        }
    }

    #[must_use]
    pub fn metrics(&self) -> FetchMetrics {
        self.metrics
    }

    /// Adds a partition. [`Client::want_topic`] must have been called for its topic.
    pub fn assign(&mut self, topic: &str, partition: PartitionIndex, start: StartOffset) {
        let position = match start {
            StartOffset::At(offset) => Position::At(offset),
            other => Position::Start(other),
        };
        let state = PartitionState {
            position,
            end: None,
            is_listing_offsets: false,
            node: None,
            pending: 0,
            has_hidden_tail: false,
            not_before: Monotonic::default(),
            unknown_since: None,
            reported_at: None,
        };
        let key = (Arc::from(topic), partition);
        self.remove(&key);
        self.due.insert(key.clone());
        self.partitions.insert(key, state);
    }

    /// Removes a partition and its unpolled batches. Responses in flight for it are ignored, even if it is assigned
    /// again before they arrive.
    pub fn unassign(&mut self, topic: &str, partition: PartitionIndex) {
        let is_other = |(name, index): &PartitionKey| &**name != topic || *index != partition;
        self.remove(&(Arc::from(topic), partition));
        self.fetched.retain(|batch| &*batch.topic != topic || batch.partition != partition);
        for sent in self.sent.values_mut() {
            if let Sent::Offsets { partitions } = sent {
                partitions.retain(is_other);
            }
        }
    }

    /// Removes all partitions but those whose start is still to be looked up.
    pub fn keep_unresolved(&mut self) {
        let resolved = self.partitions.iter().filter(|(_, state)| matches!(state.position, Position::At(_)));
        for key in Vec::from_iter(resolved.map(|(key, _)| key.clone())) {
            self.remove(&key);
        }
        self.fetched.clear();
    }

    /// Returns whether the partition was assigned.
    fn remove(&mut self, key: &PartitionKey) -> bool {
        let Some(state) = self.partitions.remove(key) else { return false };
        self.moved.remove(key);
        if let Some(session) = state.node.and_then(|node| self.sessions.get_mut(&node)) {
            session.set(key, None);
        }
        // If the partition is assigned again, a session that still includes it would not report its end offset.
        self.sessions.values_mut().for_each(|session| session.requester.reset());
        true
    }

    /// Partitions that are still consumed.
    #[must_use]
    pub fn partition_count(&self) -> usize {
        self.partitions.len()
    }

    /// Next offset of a partition, once it is known.
    #[must_use]
    pub fn position(&self, topic: &str, partition: PartitionIndex) -> Option<Offset> {
        match self.partitions.get(&(Arc::from(topic), partition))?.position {
            Position::At(offset) => Some(offset),
            Position::Start(_) => None,
        }
    }

    /// Whether every partition has been read up to the end offset of its last fetch.
    #[must_use]
    pub fn is_at_end(&self) -> bool {
        let at_end = |state: &PartitionState| match (state.position, state.end) {
            (Position::At(offset), Some(end)) => state.pending == 0 && offset >= end,
            _ => false,
        };
        self.fetched.is_empty() && self.partitions.values().all(at_end)
    }

    pub fn poll_batch(&mut self) -> Option<FetchedBatch> {
        let batch = self.fetched.pop_front()?;
        let key = (batch.topic.clone(), batch.partition);
        if let Some(state) = self.partitions.get_mut(&key) {
            state.pending = state.pending.saturating_sub(1);
            if let (0, true, Position::At(offset)) = (state.pending, state.has_hidden_tail, state.position) {
                self.moved.insert(key.clone(), offset);
            }
            self.due.extend((state.pending == 0).then_some(key));
        }
        Some(batch)
    }

    /// Takes the next position that a partition has reached without a batch: its start, a reset, or the end of markers
    /// and aborted records. All batches before it have been polled. A group commits it, as Kafka's consumer does.
    pub fn poll_moved(&mut self) -> Option<(Arc<str>, PartitionIndex, Offset)> {
        self.moved.pop_first().map(|((topic, index), offset)| (topic, index, offset))
    }

    /// Takes the next partition that was dropped because of an error.
    pub fn poll_error(&mut self) -> Option<(Arc<str>, PartitionIndex, ConsumerError)> {
        self.errors.pop_front()
    }

    /// Takes the next partition that has had no leader, or a retriable error, for [`UNAVAILABLE_PARTITION_MS`]. The
    /// consumer keeps retrying it.
    pub fn poll_unavailable(&mut self) -> Option<(Arc<str>, PartitionIndex, ErrorCode)> {
        self.unavailable.pop_first().map(|((topic, index), code)| (topic, index, code))
    }

    fn note_unavailable(&mut self, now: Monotonic, key: &PartitionKey, code: ErrorCode) {
        let Some(state) = self.partitions.get_mut(key) else { return };
        if *state.reported_at.get_or_insert(now.plus_ms(UNAVAILABLE_PARTITION_MS)) <= now {
            state.reported_at = Some(Monotonic(u64::MAX));
            self.unavailable.insert(key.clone(), code);
        }
    }

    /// The time of the next [`advance`](Self::advance), unless a response arrives earlier.
    #[must_use]
    pub fn poll_timeout(&self, now: Monotonic) -> Option<Monotonic> {
        self.backing_off.iter().map(|(at, _)| *at).find(|at| *at > now)
    }

    /// Sends the requests that are due.
    pub fn advance(&mut self, now: Monotonic, client: &mut Client) {
        if std::mem::replace(&mut self.metadata_changes, client.cluster().changes()) != self.metadata_changes {
            self.due.extend(self.partitions.keys().cloned());
        }
        while self.backing_off.first().is_some_and(|(at, _)| *at <= now) {
            self.due.extend(self.backing_off.pop_first().map(|(_, key)| key));
        }
        let mut starts: BTreeMap<NodeId, Vec<(PartitionKey, StartOffset)>> = BTreeMap::new();
        for key in std::mem::take(&mut self.due) {
            let next = self.next_request(now, client, &key);
            let Some(state) = self.partitions.get_mut(&key) else { continue };
            let wanted = match (next, state.position) {
                (Some((node, _)), Position::Start(start)) => {
                    starts.entry(node).or_default().push((key.clone(), start));
                    None
                }
                (Some((node, wanted)), Position::At(offset)) => Some((node, Wanted { offset, ..wanted })),
                (None, _) => None,
            };
            let node = wanted.map(|(node, _)| node);
            if let Some(before) = std::mem::replace(&mut state.node, node).filter(|before| Some(*before) != node) {
                self.sessions.entry(before).or_default().set(&key, None);
            }
            if let Some((node, wanted)) = wanted {
                self.sessions.entry(node).or_default().set(&key, Some(wanted));
            }
        }
        for (node, partitions) in starts {
            self.list_offsets(now, client, node, &partitions);
        }
        let due: Vec<NodeId> = self.sessions.iter().filter(|(_, it)| it.is_due()).map(|(node, _)| *node).collect();
        for node in due {
            self.fetch(now, client, node);
        }
    }

    /// The leader, topic id and leader epoch of a partition that is ready for a request. Drops a partition that can
    /// never be read.
    fn next_request(&mut self, now: Monotonic, client: &mut Client, key: &PartitionKey) -> Option<(NodeId, Wanted)> {
        let state = self.partitions.get_mut(key).filter(|state| !state.is_listing_offsets && state.pending == 0)?;
        if state.not_before > now {
            self.backing_off.insert((state.not_before, key.clone()));
            return None;
        }
        let error = match client.cluster().topic(&key.0) {
            Some(Err(code)) if !code.is_retriable() => Some(ConsumerError::Refused(*code)),
            Some(Err(code @ ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)) => {
                let since = *state.unknown_since.get_or_insert(now);
                (since.plus_ms(UNKNOWN_TOPIC_MS_MAX) <= now).then_some(ConsumerError::Refused(*code))
            }
            Some(Ok(topic)) => match topic.partition(key.1).map(|partition| (partition.leader, partition.leader_epoch))
            {
                None => Some(ConsumerError::NoSuchPartition { count: topic.partition_count() }),
                Some((Some(leader), leader_epoch)) => {
                    return Some((leader, Wanted { topic_id: topic.id, leader_epoch, offset: Offset(0) }));
                }
                Some((None, _)) => {
                    self.note_unavailable(now, key, ErrorCode::LEADER_NOT_AVAILABLE);
                    None
                }
            },
            Some(Err(_)) | None => None,
        };
        client.refresh_metadata();
        match error {
            Some(error) => self.give_up(key, error),
            None => drop(self.due.insert(key.clone())),
        }
        None
    }

    fn isolation_number(&self) -> i8 {
        match self.options.isolation {
            IsolationLevel::ReadUncommitted => 0,
            IsolationLevel::ReadCommitted => 1,
        }
    }

    fn list_offsets(
        &mut self,
        now: Monotonic,
        client: &mut Client,
        node: NodeId,
        wanted: &[(PartitionKey, StartOffset)],
    ) {
        let mut topics: Vec<ListOffsetsTopic> = Vec::new();
        for (key, start) in wanted {
            let timestamp = match start {
                StartOffset::Earliest => EARLIEST,
                StartOffset::Time(timestamp) => timestamp.0,
                StartOffset::Latest | StartOffset::BeforeEnd(_) | StartOffset::At(_) => LATEST,
            };
            let partition = ListOffsetsPartition { partition_index: key.1.0, timestamp, ..Default::default() };
            match topics.last_mut().filter(|topic| topic.name == *key.0) {
                Some(topic) => topic.partitions.push(partition),
                None => {
                    topics.push(ListOffsetsTopic { name: KafkaString::copied(&key.0), partitions: vec![partition] });
                }
            }
        }
        let request = ListOffsetsRequest {
            replica_id: -1,
            isolation_level: self.isolation_number(),
            topics,
            ..ListOffsetsRequest::default()
        };
        let id = client.send(now, Target::Node(node), request);
        let partitions = self.mark_listing_offsets(wanted.iter().map(|(key, _)| key.clone()));
        self.sent.insert(id, Sent::Offsets { partitions });
    }

    fn fetch(&mut self, now: Monotonic, client: &mut Client, node: NodeId) {
        // This request leaves out the partitions with undelivered batches, and holds up their next one. So it waits
        // only as long as the caller has left those lying.
        let fetched_at = self.fetched_at.get(&node).filter(|_| !self.fetched.is_empty());
        let lying_ms = fetched_at.and_then(|at| i32::try_from(now.since_ns(*at) / 1_000_000).ok());
        let mut request = FetchRequest {
            max_wait_ms: lying_ms.unwrap_or(i32::MAX).min(self.options.wait_ms_max),
            min_bytes: self.options.bytes_min,
            max_bytes: self.options.bytes_max,
            isolation_level: self.isolation_number(),
            ..FetchRequest::default()
        };
        let session = self.sessions.entry(node).or_default();
        session.build_request(&mut request, self.options.partition_bytes_max);
        let version_max = if session.is_by_id() { i16::MAX } else { FETCH_BY_NAME_VERSION_MAX };
        let options = SendOptions { version_max, ..SendOptions::default() };
        self.sent.insert(client.send_with(now, Target::Node(node), request, options), Sent::Fetch { node, at: now });
    }

    fn mark_listing_offsets(&mut self, keys: impl Iterator<Item = PartitionKey>) -> Vec<PartitionKey> {
        let keys: Vec<PartitionKey> = keys.collect();
        for key in &keys {
            if let Some(state) = self.partitions.get_mut(key) {
                state.is_listing_offsets = true;
            }
        }
        keys
    }

    /// Handles a response to one of this consumer's requests.
    ///
    /// # Errors
    /// Returns the response if it belongs to another request.
    pub fn handle_answer(
        &mut self,
        now: Monotonic,
        client: &mut Client,
        id: RequestId,
        result: Result<Answer, RequestError>,
    ) -> Result<(), Result<Answer, RequestError>> {
        let Some(sent) = self.sent.remove(&id) else { return Err(result) };
        match sent {
            Sent::Offsets { partitions } => {
                for key in &partitions {
                    if let Some(state) = self.partitions.get_mut(key) {
                        state.is_listing_offsets = false;
                    }
                }
                self.handle_offsets(now, client, &partitions, result);
                self.due.extend(partitions);
            }
            Sent::Fetch { node, at } => self.handle_fetch(now, client, node, at, result),
        }
        Ok(())
    }

    fn handle_offsets(
        &mut self,
        now: Monotonic,
        client: &mut Client,
        requested: &[PartitionKey],
        result: Result<Answer, RequestError>,
    ) {
        let response =
            match result.and_then(|answer| answer.decode::<ListOffsetsRequest>().map_err(RequestError::Malformed)) {
                Ok(response) => response,
                Err(error) => return self.handle_failure(now, client, requested, &error),
            };
        for key in requested {
            let of_topic = response.topics.iter().find(|topic| topic.name == *key.0);
            let part = of_topic.and_then(|topic| topic.partitions.iter().find(|p| p.partition_index == key.1.0));
            let code = part.map_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, |part| part.error_code);
            let Some(part) = part.filter(|_| code == ErrorCode::NONE) else {
                self.handle_error(now, client, key, code);
                continue;
            };
            let Some(state) = self.partitions.get_mut(key) else { continue };
            state.position = match state.position {
                Position::Start(StartOffset::BeforeEnd(records)) => {
                    Position::At(Offset(part.offset.0.saturating_sub(records).max(0)))
                }
                Position::Start(StartOffset::Time(_)) if part.offset < Offset(0) => {
                    Position::Start(StartOffset::Latest)
                }
                _ => Position::At(part.offset),
            };
            if let Position::At(offset) = state.position {
                self.moved.insert(key.clone(), offset);
            }
        }
    }

    fn handle_fetch(
        &mut self,
        now: Monotonic,
        client: &mut Client,
        node: NodeId,
        sent_at: Monotonic,
        result: Result<Answer, RequestError>,
    ) {
        let session = self.sessions.entry(node).or_default();
        session.is_in_flight = false;
        let response = match result.and_then(|answer| answer.decode::<FetchRequest>().map_err(RequestError::Malformed))
        {
            Ok(response) if response.error_code.is_none() => response,
            failed => return self.handle_failed_fetch(now, client, node, failed.map(|response| response.error_code)),
        };
        session.requester.answered(response.session_id);
        self.metrics.latency_ms.record_time(sent_at, now);
        self.metrics.throttle_ms.record(response.throttle_time_ms.into());
        let mut news = Vec::new();
        for topic in response.responses {
            let Some(name) = session.name_of(&topic) else { continue };
            let parts = topic.partitions.into_iter().map(|part| ((Arc::clone(&name), part.partition_index), part));
            news.extend(parts.filter(|(key, _)| session.accepts(key)));
        }
        if let Some((key, _)) = news.iter().rfind(|(_, part)| part.records.as_ref().is_some_and(|it| !it.is_empty())) {
            session.last_served = Some(key.clone());
        }
        let earlier = self.fetched.len();
        if earlier == 0 {
            self.fetched_at.clear();
        }
        for (key, part) in news {
            self.handle_partition(now, client, &key, part);
            self.due.insert(key);
        }
        if self.fetched.len() > earlier {
            self.fetched_at.insert(node, now);
        }
        let batches = || self.fetched.iter().skip(earlier);
        self.metrics.bytes.record(batches().map(|each| each.records_bytes() as f64).sum());
        self.metrics.records.record(batches().map(|each| f64::from(each.batch.header().record_count())).sum());
    }

    /// Handles a fetch that got no response, or a top-level error.
    fn handle_failed_fetch(
        &mut self,
        now: Monotonic,
        client: &mut Client,
        node: NodeId,
        failure: Result<ErrorCode, RequestError>,
    ) {
        let session = self.sessions.entry(node).or_default();
        session.requester.reset();
        // The broker may evict a session at any time.
        if !session.requester.is_opening() && failure.as_ref().is_ok_and(|code| SESSION_ERRORS.contains(code)) {
            return;
        }
        let is_here = |key: &&PartitionKey| self.partitions.get(*key).is_some_and(|state| state.node == Some(node));
        let requested: Vec<PartitionKey> = session.sent_partitions().filter(is_here).cloned().collect();
        match failure {
            Ok(code) => requested.iter().for_each(|key| self.handle_error(now, client, key, code)),
            Err(error) => self.handle_failure(now, client, &requested, &error),
        }
        self.due.extend(requested);
    }

    fn handle_partition(&mut self, now: Monotonic, client: &mut Client, key: &PartitionKey, part: PartitionData) {
        let Some(state) = self.partitions.get_mut(key) else { return };
        let Position::At(position) = state.position else { return };
        let code = part.error_code;
        if code != ErrorCode::NONE {
            return self.handle_error(now, client, key, code);
        }
        (state.unknown_since, state.reported_at) = (None, None);
        state.end = Some(match self.options.isolation {
            IsolationLevel::ReadUncommitted => part.high_watermark,
            IsolationLevel::ReadCommitted => part.last_stable_offset,
        });
        let mut aborted = Aborted::new(&part);
        let mut next = position;
        let mut batches = Batches::readable(part.records.unwrap_or_default());
        let mut failure = None;
        for batch in &mut batches {
            let batch = match batch {
                Ok(batch) if !self.options.check_crc || batch.is_crc_valid() => batch,
                Ok(_) => {
                    failure = Some(CorruptBatch::Checksum);
                    break;
                }
                // The broker truncates the records at a byte limit, so the last batch may be incomplete.
                Err(BatchError::Incomplete { .. }) => break,
                Err(error) => {
                    failure = Some(error.into());
                    break;
                }
            };
            let last = batch.header().last_offset();
            if last < position {
                continue;
            }
            let is_visible = match self.options.isolation {
                IsolationLevel::ReadUncommitted => !batch.header().attributes().is_control(),
                IsolationLevel::ReadCommitted => aborted.admits(&batch),
            };
            if is_visible {
                let (topic, partition) = key.clone();
                match FetchedBatch::open(topic, partition, batch.clone(), position) {
                    Ok(fetched) => {
                        self.fetched.push_back(fetched);
                        state.pending += 1;
                    }
                    Err(reason) => {
                        failure = Some(reason);
                        break;
                    }
                }
            }
            state.has_hidden_tail = !is_visible;
            next = last.plus(1);
        }
        if state.pending == 0 && next > position {
            self.moved.insert(key.clone(), next);
        }
        state.position = Position::At(next);
        self.metrics.lag.record(state.end.map_or(0, |end| end.0.saturating_sub(next.0).max(0)) as f64);
        if let Some(reason) = failure {
            self.give_up(key, ConsumerError::Corrupt { offset: next, reason });
        }
    }

    fn handle_error(&mut self, now: Monotonic, client: &mut Client, key: &PartitionKey, code: ErrorCode) {
        let Some(state) = self.partitions.get_mut(key) else { return };
        if is_stale_metadata(code) {
            client.refresh_metadata();
        }
        let is_unknown = matches!(code, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION | ErrorCode::UNKNOWN_TOPIC_ID);
        if is_unknown && state.unknown_since.get_or_insert(now).plus_ms(UNKNOWN_TOPIC_MS_MAX) <= now {
            return self.give_up(key, ConsumerError::Refused(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION));
        }
        match self.options.reset {
            Some(reset) if code == ErrorCode::OFFSET_OUT_OF_RANGE => state.position = Position::Start(reset),
            _ if code.is_retriable() && code != ErrorCode::OFFSET_OUT_OF_RANGE => {
                state.not_before = now.plus_ms(client.config().retry_backoff_ms);
                self.note_unavailable(now, key, code);
            }
            _ => self.give_up(key, ConsumerError::Refused(code)),
        }
    }

    /// Handles a request that got no response.
    fn handle_failure(
        &mut self,
        now: Monotonic,
        client: &mut Client,
        requested: &[PartitionKey],
        error: &RequestError,
    ) {
        client.refresh_metadata();
        for key in requested {
            if !error.is_retriable() {
                self.give_up(key, ConsumerError::Request(error.clone()));
            } else if let Some(state) = self.partitions.get_mut(key) {
                state.not_before = now.plus_ms(client.config().retry_backoff_ms);
            }
        }
    }

    fn give_up(&mut self, key: &PartitionKey, error: ConsumerError) {
        if self.remove(key) {
            self.errors.push_back((key.0.clone(), key.1, error));
        }
    }
}
