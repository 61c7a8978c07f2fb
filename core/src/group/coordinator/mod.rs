//! The coordinator of one partition of `__consumer_offsets`: its groups, timers and in-flight appends.
//!
//! The log is the source of truth. Offsets change in log order when their record is acknowledged, so they always equal
//! the state that a restart would load. Membership runs ahead of the log, but a member gets its assignment only once
//! that is in the log.

#[cfg(test)]
mod consistency;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use super::classic::{ClassicGroup, Join, Protocol, State};
use super::consumer::ConsumerGroup;
use super::context::{Draft, GroupContext, JoinParameters, OffsetChange, OnAppend, Step, Waiting};
use super::log_record::OtherKind;
use super::message::{Answer, Effect, Request, RequestContext, detached_text};
use super::offsets::{Offsets, Stored};
use super::settings::GroupSettings;
use super::topic_history::TopicHistory;
use crate::base::{Monotonic, Offset, ProducerId};
use crate::coordinator::{Append, AppendId, Appends, LogRecord, Now, RequestId, append_error, is_too_long};
use crate::limits::GROUPS_MAX;
use crate::metadata::{MetadataDelta, MetadataImage};
use crate::protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use crate::protocol::messages::{HeartbeatResponse, JoinGroupRequest};
use crate::protocol::wire::EncodeError;
use crate::protocol::{ErrorCode, KafkaString};
use crate::record::header::HEADER_BYTES;

#[derive(Debug)]
pub(super) enum Kind {
    /// A group of the classic protocol, or one that only has offsets.
    Classic(Box<ClassicGroup>),
    /// A group of the consumer protocol.
    Consumer(Box<ConsumerGroup>),
    /// A group from the log whose protocol this broker does not support. Its records stay untouched. Clients can fetch
    /// its offsets, but cannot join it, commit as a member or delete it.
    Other {
        kind: OtherKind,
        /// Its members in the log. While there are any, non-members may not commit.
        members: BTreeSet<KafkaString>,
    },
}

impl Kind {
    fn bytes(&self) -> usize {
        match self {
            Self::Classic(group) => group.bytes(),
            Self::Consumer(group) => group.bytes(),
            Self::Other { members, .. } => 512 + members.iter().map(|id| 64 + id.len()).sum::<usize>(),
        }
    }

    fn wake(&self) -> Option<Monotonic> {
        match self {
            Self::Classic(group) => group.wake(),
            Self::Consumer(group) => group.wake(),
            Self::Other { .. } => None,
        }
    }

    /// Whether the group's tombstones are in flight.
    pub(super) fn is_dead(&self) -> bool {
        match self {
            Self::Classic(group) => group.state == State::Dead,
            Self::Consumer(group) => group.is_dead,
            Self::Other { .. } => false,
        }
    }
}

#[derive(Debug)]
pub(super) struct Group {
    pub(super) kind: Kind,
    pub(super) offsets: Offsets,
    /// The number of the group's in-flight appends; `last_append` is the latest.
    pub(super) in_flight: usize,
    pub(super) last_append: AppendId,
    /// The log has a record of the group itself, besides its offsets.
    pub(super) is_recorded: bool,
    /// The instant of the group's entry in the coordinator's `timers`.
    armed: Option<Monotonic>,
}

impl Group {
    pub(super) fn new(kind: Kind) -> Self {
        Self {
            kind,
            offsets: Offsets::default(),
            in_flight: 0,
            last_append: AppendId(0),
            is_recorded: false,
            armed: None,
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.kind.bytes() + self.offsets.bytes()
    }

    /// Whether there is nothing left of it, in memory or in the log.
    fn is_nothing(&self) -> bool {
        let is_empty = match &self.kind {
            Kind::Classic(group) => group.state == State::Empty && group.pending.is_empty(),
            Kind::Consumer(group) => group.is_empty(),
            Kind::Other { .. } => false,
        };
        is_empty && !self.is_recorded && self.in_flight == 0 && self.offsets.is_empty()
    }
}

/// An in-flight append.
#[derive(Debug)]
pub(super) struct Pending {
    pub(super) group: KafkaString,
    producer: Option<ProducerId>,
    changes: Vec<OffsetChange>,
    on_append: OnAppend,
    /// OffsetFetch requests with `require_stable` that wait for it.
    fetches: Vec<(RequestId, OffsetFetchRequestGroup)>,
    pub(super) waiting: Vec<Waiting>,
}

/// A transaction's end marker.
#[derive(Clone, Copy, Debug)]
struct End {
    producer: ProducerId,
    committed: bool,
    /// Records after this offset belong to the next transaction.
    offset: Offset,
    /// The last append that can precede the marker.
    behind: AppendId,
}

/// The coordinator of the groups of one partition of `__consumer_offsets`.
#[derive(Debug)]
pub struct GroupCoordinator {
    pub(super) settings: GroupSettings,
    pub(super) metadata: Arc<MetadataImage>,
    /// Recent changes of topics.
    pub(super) history: TopicHistory,
    pub(super) groups: BTreeMap<KafkaString, Group>,
    /// Groups by their next deadline.
    timers: BTreeSet<(Monotonic, KafkaString)>,
    /// The groups in which each open transaction has offsets.
    pub(super) transactions: BTreeMap<ProducerId, BTreeSet<KafkaString>>,
    /// End markers, in log order, that wait for the results of earlier appends.
    ends: VecDeque<End>,
    /// Estimated memory of all groups.
    pub(super) bytes: usize,
    pub(super) offset_count: usize,

    pub(super) appends: Appends<Pending>,

    /// When to look for expired offsets next. The scan resumes after the group `expiry_from`.
    pub(super) expiry_at: Monotonic,
    pub(super) expiry_from: Option<KafkaString>,

    effects: Vec<Effect>,
}

impl GroupCoordinator {
    pub(super) fn new(settings: GroupSettings, expiry_at: Monotonic) -> Self {
        Self {
            settings,
            metadata: Arc::default(),
            history: TopicHistory::default(),
            groups: BTreeMap::new(),
            timers: BTreeSet::new(),
            transactions: BTreeMap::new(),
            ends: VecDeque::new(),
            bytes: 0,
            offset_count: 0,
            appends: Appends::default(),
            expiry_at,
            expiry_from: None,
            effects: Vec::new(),
        }
    }

    /// Replaces the metadata when no delta from the previous image is available.
    pub fn set_metadata(&mut self, metadata: Arc<MetadataImage>) {
        let position = metadata.position.end_offset;
        if position != self.metadata.position.end_offset {
            self.history.restart(position);
        }
        self.metadata = metadata;
    }

    /// Advances to the next metadata image. Each group checks the changes at its next heartbeat.
    pub fn metadata_changed(&mut self, metadata: Arc<MetadataImage>, delta: &Arc<MetadataDelta>) {
        self.history.push(metadata.position.end_offset, delta);
        self.metadata = metadata;
    }

    pub fn set_settings(&mut self, settings: GroupSettings) {
        self.settings = settings;
    }

    /// Handles a request. Its answer is among the effects of this or of a later call.
    pub fn handle(&mut self, now: Now, id: RequestId, origin: &RequestContext, request: Request) -> Vec<Effect> {
        match request {
            Request::JoinGroup(request) => self.join(now, id, origin, &request),
            Request::SyncGroup(_) | Request::Heartbeat(_) | Request::LeaveGroup(_) => {
                self.handle_member_request(now, id, origin, &request);
            }
            Request::OffsetCommit(request) => self.commit(now, id, origin, request),
            Request::TxnOffsetCommit(request) => self.commit_in_transaction(now, id, origin, request),
            Request::OffsetFetch { group, require_stable } => self.fetch(id, group, require_stable),
            Request::OffsetDelete(request) => self.delete_offsets(now, id, origin, request),
            Request::DescribeGroup(group_id) => self.describe(id, origin, group_id),
            Request::ListGroups { states, types } => self.list(id, &states, &types),
            Request::DeleteGroup(group_id) => self.delete(now, id, origin, group_id),
            Request::ConsumerGroupHeartbeat(request) => self.consumer_heartbeat(now, id, origin, &request),
            Request::DescribeConsumerGroup(group_id) => self.describe_consumer(now, id, group_id),
        }
        std::mem::take(&mut self.effects)
    }

    /// Reports an append's result: the offset of its first record once the high watermark has passed it, or the log's
    /// error.
    ///
    /// Each append is reported once. Results may arrive out of order, but offsets change in log order.
    pub fn on_append(&mut self, now: Now, id: AppendId, result: Result<Offset, ErrorCode>) -> Vec<Effect> {
        self.appends.record_result(id, result);
        while let Some((pending, result)) = self.appends.pop_settled() {
            self.settle(now, pending, result);
            self.end_transactions();
        }
        std::mem::take(&mut self.effects)
    }

    /// The instant at which [`on_time`](Self::on_time) is due; it may be now.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Monotonic> {
        let first = self.timers.first().map(|(at, _)| *at);
        Some(first.map_or(self.expiry_at, |first| first.min(self.expiry_at)))
    }

    /// Handles expired sessions, rebalance timeouts and expired offsets.
    pub fn on_time(&mut self, now: Now) -> Vec<Effect> {
        while let Some((_, id)) = self.timers.first().filter(|(at, _)| *at <= now.monotonic).cloned() {
            let known = self.with_group(now, &id, |kind, context| match kind {
                Kind::Classic(group) => group.on_time(context),
                Kind::Consumer(group) => group.on_time(context),
                Kind::Other { .. } => {}
            });
            assert!(known.is_some(), "a group that is gone has no timer");
        }
        if self.expiry_at <= now.monotonic {
            self.expire(now);
        }
        std::mem::take(&mut self.effects)
    }

    /// Gives up the partition and fails all open requests with NOT_COORDINATOR.
    #[must_use]
    pub fn resign(mut self, now: Now) -> Vec<Effect> {
        let code = ErrorCode::NOT_COORDINATOR;
        for pending in std::mem::take(&mut self.appends).into_changes() {
            for (id, group) in pending.fetches {
                let request = Request::OffsetFetch { group, require_stable: true };
                // Every version with `require_stable` has a top-level error code.
                self.effects.push(Effect::Answer(id, request.refuse(i16::MAX, code)));
            }
            for waiting in pending.waiting {
                self.effects.push(Effect::Answer(waiting.request_id, waiting.error_answer(code)));
            }
            match pending.on_append {
                OnAppend::Answer { id, request, version, .. } => {
                    self.effects.push(Effect::Answer(id, request.refuse(version, code)));
                }
                OnAppend::Deleted { request_id: Some(id) } => {
                    let request = Request::DeleteGroup(pending.group);
                    self.effects.push(Effect::Answer(id, request.refuse(0, code)));
                }
                OnAppend::Emptied
                | OnAppend::Removed
                | OnAppend::Created
                | OnAppend::Assigned { .. }
                | OnAppend::Replaced(_)
                | OnAppend::Written(_)
                | OnAppend::Deleted { request_id: None } => {}
            }
        }
        let mut context = GroupContext::new(now, &self.settings, &self.metadata, &self.history);
        for group in self.groups.values_mut() {
            if let Kind::Classic(group) = &mut group.kind {
                group.disband(&mut context, code);
            }
        }
        let answers = context.steps.into_iter().filter_map(|step| match step {
            Step::Answer(id, answer) => Some(Effect::Answer(id, answer)),
            Step::AnswerWhenWritten(_) | Step::Append(_) => None,
        });
        self.effects.into_iter().chain(answers).collect()
    }

    /// Estimated memory of the groups and their offsets.
    #[must_use]
    pub fn state_bytes(&self) -> usize {
        self.bytes
    }

    #[must_use]
    pub fn group_count(&self) -> usize {
        self.groups.len()
    }

    #[must_use]
    pub fn append_count(&self) -> usize {
        self.appends.len()
    }

    pub(super) fn take_effects(&mut self) -> Vec<Effect> {
        std::mem::take(&mut self.effects)
    }

    pub(super) fn answer(&mut self, id: RequestId, answer: Answer) {
        self.effects.push(Effect::Answer(id, answer));
    }

    fn join(&mut self, now: Now, id: RequestId, origin: &RequestContext, request: &JoinGroupRequest) {
        let refuse = |code| Request::JoinGroup(request.clone()).refuse(origin.version, code);
        if let Err(code) = self.check_join(request) {
            return self.answer(id, refuse(code));
        }
        // Version 0 had one timeout for both.
        let rebalance_timeout_ms =
            if origin.version == 0 { request.session_timeout_ms } else { request.rebalance_timeout_ms };
        let protocols = Protocol::copied(&request.protocols);
        let parameters =
            JoinParameters { protocols, session_timeout_ms: request.session_timeout_ms, rebalance_timeout_ms };
        let group_id = &request.group_id;
        let is_new = self.groups.get(group_id).is_none_or(|group| matches!(group.kind, Kind::Consumer(_)));
        match self.groups.get(group_id).map(|group| &group.kind) {
            Some(Kind::Consumer(group)) if group.is_empty() && !group.is_dead => {
                let tombstones = group.tombstones();
                self.convert(now, group_id, tombstones.into_iter().collect(), |id, now| {
                    Kind::Classic(Box::new(ClassicGroup::new(id, now.wall)))
                });
            }
            Some(Kind::Consumer(_)) => {
                let join = Join { request_id: id, origin, request, parameters };
                self.with_consumer(now, group_id, |group, context| group.classic_join(context, join));
                return;
            }
            Some(Kind::Other { .. }) => return self.answer(id, refuse(ErrorCode::INCONSISTENT_GROUP_PROTOCOL)),
            Some(Kind::Classic(_)) => {}
            None if !request.member_id.is_empty() => return self.answer(id, refuse(ErrorCode::UNKNOWN_MEMBER_ID)),
            None if request.protocol_type.is_empty() || parameters.protocols.is_empty() => {
                return self.answer(id, refuse(ErrorCode::INCONSISTENT_GROUP_PROTOCOL));
            }
            None => {
                self.create(now, group_id);
            }
        }
        let mut first_record = None;
        self.with_classic(now, group_id, |group, context| {
            group.join(context, Join { request_id: id, origin, request, parameters });
            if is_new && !context.appends() {
                // As in Kafka, a group is in the log from the first attempt to join it.
                first_record = Some(group.first_record());
            }
        });
        if let Some(record) = first_record {
            let draft = Draft {
                records: record.map(|r| vec![r]),
                producer: None,
                changes: Vec::new(),
                on_append: OnAppend::Created,
            };
            self.begin_append(now, group_id, draft);
        }
    }

    fn check_join(&self, request: &JoinGroupRequest) -> Result<(), ErrorCode> {
        if request.group_id.is_empty() || is_too_long(&request.group_id) {
            return Err(ErrorCode::INVALID_GROUP_ID);
        }
        let allowed = self.settings.session_timeout_ms_min..=self.settings.session_timeout_ms_max;
        if !allowed.contains(&request.session_timeout_ms) {
            return Err(ErrorCode::INVALID_SESSION_TIMEOUT);
        }
        if request.group_instance_id.as_deref().is_some_and(|id| id.is_empty() || is_too_long(id))
            || is_too_long(&request.protocol_type)
            || request.protocols.iter().any(|protocol| is_too_long(&protocol.name))
        {
            return Err(ErrorCode::INVALID_REQUEST);
        }
        let request_bytes =
            request.protocols.iter().map(|one| one.name.len() + one.metadata.len() + 128).sum::<usize>();
        // A rejoining member reuses the memory that it already has.
        let known_bytes = match self.groups.get(&request.group_id).map(|group| &group.kind) {
            Some(Kind::Classic(group)) => group.members.get(&request.member_id).map_or(0, |member| member.bytes()),
            _ => 0,
        };
        let is_full =
            self.bytes.saturating_add(request_bytes) > self.settings.state_bytes_max.saturating_add(known_bytes);
        let is_over = !self.groups.contains_key(&request.group_id) && self.groups.len() >= GROUPS_MAX;
        if is_full || is_over { Err(ErrorCode::GROUP_MAX_SIZE_REACHED) } else { Ok(()) }
    }

    pub(super) fn create(&mut self, now: Now, id: &KafkaString) -> &mut Group {
        let id = detached_text(id);
        let group = Group::new(Kind::Classic(Box::new(ClassicGroup::new(id.clone(), now.wall))));
        self.bytes += group.bytes();
        self.groups.entry(id).or_insert(group)
    }

    fn handle_member_request(&mut self, now: Now, id: RequestId, origin: &RequestContext, request: &Request) {
        let group_id = match request {
            Request::SyncGroup(request) => &request.group_id,
            Request::Heartbeat(request) => &request.group_id,
            Request::LeaveGroup(request) => &request.group_id,
            _ => unreachable!("only requests of members come here"),
        };
        let version = origin.version;
        // Kafka checks this before it looks up the group.
        if request.lacks_protocol(version) {
            return self.answer(id, request.refuse(version, ErrorCode::INCONSISTENT_GROUP_PROTOCOL));
        }
        if group_id.is_empty() {
            return self.answer(id, request.refuse(version, ErrorCode::INVALID_GROUP_ID));
        }
        if let Request::SyncGroup(sync) = request {
            let brought = sync.assignments.iter().map(|one| one.assignment.len()).sum::<usize>();
            if self.bytes.saturating_add(brought) > self.settings.state_bytes_max && brought > 0 {
                // Same code as for an assignment that is too large for the log: the leader fails, and another tries.
                return self.answer(id, request.refuse(version, ErrorCode::UNKNOWN_SERVER_ERROR));
            }
        }
        let known = self.with_group(now, group_id, |kind, context| {
            match (kind, request) {
                (Kind::Classic(group), Request::SyncGroup(request)) => group.sync(context, id, origin, request),
                (Kind::Classic(group), Request::LeaveGroup(request)) => group.leave(context, id, origin, request),
                (Kind::Classic(group), Request::Heartbeat(request)) => {
                    let error_code = group.heartbeat(context, request);
                    context.answer(id, Answer::Heartbeat(HeartbeatResponse { error_code, ..Default::default() }));
                }
                (Kind::Consumer(group), Request::SyncGroup(request)) => {
                    group.classic_sync(context, id, origin, request)
                }
                (Kind::Consumer(group), Request::LeaveGroup(request)) => {
                    group.classic_leave(context, id, origin, request)
                }
                (Kind::Consumer(group), Request::Heartbeat(request)) => group.classic_heartbeat(context, id, request),
                _ => return false,
            }
            true
        });
        if known != Some(true) {
            self.answer(id, request.refuse(version, ErrorCode::UNKNOWN_MEMBER_ID));
        }
    }

    /// Converts an empty group to another kind and keeps its offsets. `tombstones` delete its old records.
    pub(super) fn convert(
        &mut self,
        now: Now,
        id: &KafkaString,
        tombstones: Vec<Result<LogRecord, EncodeError>>,
        kind: impl FnOnce(KafkaString, Now) -> Kind,
    ) {
        if !tombstones.is_empty() {
            let records = tombstones.into_iter().collect();
            self.begin_append(
                now,
                id,
                Draft { records, producer: None, changes: Vec::new(), on_append: OnAppend::Removed },
            );
        }
        self.set_kind(id, kind(detached_text(id), now));
    }

    /// Replaces the group by one of another kind, which has no record yet.
    pub(super) fn set_kind(&mut self, id: &KafkaString, kind: Kind) {
        let Some(group) = self.groups.get_mut(id) else { return };
        let before = group.bytes();
        group.kind = kind;
        group.is_recorded = false;
        self.bytes = self.bytes - before + group.bytes();
        self.arm(id);
    }

    /// Runs `handle` on a classic group and performs the resulting steps. `None` if there is no such group.
    pub(super) fn with_classic<R>(
        &mut self,
        now: Now,
        id: &KafkaString,
        handle: impl FnOnce(&mut ClassicGroup, &mut GroupContext<'_>) -> R,
    ) -> Option<R> {
        self.with_group(now, id, |kind, context| match kind {
            Kind::Classic(group) => Some(handle(group, context)),
            Kind::Consumer(_) | Kind::Other { .. } => None,
        })?
    }

    /// The same for a group of the consumer protocol.
    pub(super) fn with_consumer<R>(
        &mut self,
        now: Now,
        id: &KafkaString,
        handle: impl FnOnce(&mut ConsumerGroup, &mut GroupContext<'_>) -> R,
    ) -> Option<R> {
        self.with_group(now, id, |kind, context| match kind {
            Kind::Consumer(group) => Some(handle(group, context)),
            Kind::Classic(_) | Kind::Other { .. } => None,
        })?
    }

    /// The same for a group of any kind. Downgrades a consumer group that has only classic members left.
    pub(super) fn with_group<R>(
        &mut self,
        now: Now,
        id: &KafkaString,
        handle: impl FnOnce(&mut Kind, &mut GroupContext<'_>) -> R,
    ) -> Option<R> {
        self.with_kind(now, id, |kind, context| {
            let result = handle(kind, context);
            if let Kind::Consumer(group) = kind
                && group.is_to_be_classic(context)
            {
                let group = std::mem::replace(&mut **group, ConsumerGroup::new(KafkaString::EMPTY));
                *kind = Kind::Classic(Box::new(group.into_classic(context)));
            }
            result
        })
    }

    pub(super) fn with_kind<R>(
        &mut self,
        now: Now,
        id: &KafkaString,
        handle: impl FnOnce(&mut Kind, &mut GroupContext<'_>) -> R,
    ) -> Option<R> {
        let metadata = Arc::clone(&self.metadata);
        let group = self.groups.get_mut(id)?;
        let mut context = GroupContext::new(now, &self.settings, &metadata, &self.history);
        let before = group.kind.bytes();
        let result = handle(&mut group.kind, &mut context);
        self.bytes = self.bytes - before + group.kind.bytes();
        let steps = context.steps;
        self.arm(id);
        for step in steps {
            match step {
                Step::Answer(request_id, answer) => self.answer(request_id, answer),
                Step::Append(draft) => self.begin_append(now, id, draft),
                Step::AnswerWhenWritten(waiting) => self.answer_when_written(id, waiting),
            }
        }
        self.forget_if_nothing(id);
        Some(result)
    }

    /// Moves the group's timer to its next deadline.
    fn arm(&mut self, id: &KafkaString) {
        let Some(group) = self.groups.get_mut(id) else { return };
        let wake = group.kind.wake();
        if wake == group.armed {
            return;
        }
        if let Some(armed) = group.armed {
            self.timers.remove(&(armed, id.clone()));
        }
        group.armed = wake;
        if let Some(wake) = wake {
            self.timers.insert((wake, detached_text(id)));
        }
    }

    /// Changes a group's offsets and updates the totals.
    pub(super) fn with_offsets<R>(&mut self, id: &KafkaString, change: impl FnOnce(&mut Offsets) -> R) -> Option<R> {
        let offsets = &mut self.groups.get_mut(id)?.offsets;
        let before = (offsets.bytes(), offsets.count());
        let result = change(offsets);
        self.bytes = self.bytes - before.0 + offsets.bytes();
        self.offset_count = self.offset_count - before.1 + offsets.count();
        Some(result)
    }

    pub(super) fn begin_append(&mut self, now: Now, group_id: &KafkaString, draft: Draft) {
        let Draft { records, producer, changes, on_append } = draft;
        let Some(group) = self.groups.get_mut(group_id) else { return };
        let records = match records {
            Err(_) => Err(ErrorCode::UNKNOWN_SERVER_ERROR),
            Ok(records) => {
                let bytes = records.iter().map(|record| record.size_bytes_max()).sum::<usize>() + HEADER_BYTES;
                if bytes > self.settings.batch_bytes_max { Err(ErrorCode::MESSAGE_TOO_LARGE) } else { Ok(records) }
            }
        };
        let group_id = match &group.kind {
            Kind::Classic(group) => group.id.clone(),
            Kind::Consumer(group) => group.id.clone(),
            Kind::Other { .. } => detached_text(group_id),
        };
        let pending = Pending {
            group: group_id.clone(),
            producer: producer.map(|(id, _)| id),
            changes,
            on_append,
            fetches: Vec::new(),
            waiting: Vec::new(),
        };
        group.in_flight += 1;
        self.with_offsets(&group_id, |offsets| {
            for change in pending.changes.iter().filter(|change| change.committed.is_some()) {
                offsets.begin(&change.topic, change.partition);
            }
        });
        match records {
            Err(code) => {
                // The append fails before it gets an id, so nothing can be waiting for it.
                self.settle(now, pending, Err(code));
            }
            Ok(records) => {
                let id = self.appends.push(pending);
                if let Some(group) = self.groups.get_mut(&group_id) {
                    group.last_append = id;
                }
                self.effects.push(Effect::Append(Append { id, at: now.wall, records, producer }));
            }
        }
    }

    /// Parks a fetch until the group's in-flight appends have settled. Returns the fetch if there are none.
    pub(super) fn wait_for_appends(
        &mut self,
        id: RequestId,
        fetch: OffsetFetchRequestGroup,
    ) -> Result<(), OffsetFetchRequestGroup> {
        let last = self.groups.get(&fetch.group_id).filter(|group| group.in_flight > 0).map(|group| group.last_append);
        match last.and_then(|last| self.appends.get_mut(last)) {
            Some(pending) => {
                pending.fetches.push((id, fetch));
                Ok(())
            }
            None => Err(fetch),
        }
    }

    /// Applies the result of an append. All earlier appends have settled.
    fn settle(&mut self, now: Now, pending: Pending, result: Result<Offset, ErrorCode>) {
        let Pending { group: id, producer, changes, on_append, fetches, waiting } = pending;
        if let Some(group) = self.groups.get_mut(&id) {
            group.in_flight -= 1;
        }
        // A failed change of offsets affects only the client that requested it.
        let is_of_offsets = !changes.is_empty() && matches!(on_append, OnAppend::Answer { .. } | OnAppend::Removed);
        self.settle_offsets(&id, producer, changes, result);
        let result = result.map(|_| ()).map_err(append_error);
        match on_append {
            OnAppend::Removed => {}
            OnAppend::Emptied => self.has_recorded(&id, result),
            OnAppend::Created => {
                self.has_recorded(&id, result);
                if let Err(code) = result {
                    self.with_classic(now, &id, |group, context| {
                        // A group that has advanced meanwhile is written with its next record, or is being deleted.
                        if group.generation == 0 && group.state != State::Dead {
                            group.disband(context, code);
                        }
                    });
                }
            }
            OnAppend::Assigned { generation, assignments } => {
                self.has_recorded(&id, result);
                self.with_classic(now, &id, |group, context| {
                    group.on_assignment_written(context, generation, assignments, result)
                });
            }
            OnAppend::Replaced(replacement) => {
                self.has_recorded(&id, result);
                self.with_classic(now, &id, |group, context| group.replaced(context, *replacement, result));
            }
            OnAppend::Answer { id: request_id, answer, request, version } => {
                if matches!(*request, Request::LeaveGroup(_)) {
                    self.has_recorded(&id, result);
                }
                let answer = match result {
                    Ok(()) => *answer,
                    Err(code) => request.refuse(version, code),
                };
                self.answer(request_id, answer);
            }
            OnAppend::Deleted { request_id } => self.deleted(now, &id, request_id, result),
            OnAppend::Written(keys) => {
                self.has_recorded(&id, result);
                if result.is_err() {
                    self.with_consumer(now, &id, |group, _| group.was_not_written(keys));
                }
            }
        }
        for waiting in waiting {
            let answer = match result {
                Err(code) if !is_of_offsets => waiting.error_answer(code),
                _ => *waiting.answer,
            };
            self.answer(waiting.request_id, answer);
        }
        if let Err(code) = result
            && !is_of_offsets
        {
            self.refuse_waiting(&id, code);
        }
        for (request_id, fetch) in fetches {
            let answer = self.fetched(&fetch, true);
            self.answer(request_id, Answer::OffsetFetch(answer));
        }
        self.forget_if_nothing(&id);
    }

    fn has_recorded(&mut self, id: &KafkaString, result: Result<(), ErrorCode>) {
        if let Some(group) = self.groups.get_mut(id).filter(|_| result.is_ok()) {
            group.is_recorded = true;
        }
    }

    fn settle_offsets(
        &mut self,
        id: &KafkaString,
        producer: Option<ProducerId>,
        changes: Vec<OffsetChange>,
        result: Result<Offset, ErrorCode>,
    ) {
        if changes.is_empty() {
            return;
        }
        if let (Some(producer), Ok(_)) = (producer, result) {
            self.transactions.entry(producer).or_default().insert(id.clone());
        }
        self.with_offsets(id, |offsets| {
            for (delta, change) in (0_i64..).zip(changes) {
                let OffsetChange { topic, partition, committed } = change;
                let stored = |committed, base: Offset| Stored { committed, record_offset: base.plus(delta) };
                match (committed, result) {
                    (Some(committed), Ok(base)) => {
                        match producer {
                            None => offsets.put(&topic, partition, stored(committed, base)),
                            Some(producer) => {
                                offsets.put_transactional(&topic, partition, producer, stored(committed, base));
                            }
                        }
                        offsets.end(&topic, partition);
                    }
                    (Some(_), Err(_)) => offsets.end(&topic, partition),
                    (None, Ok(_)) => offsets.remove(&topic, partition),
                    (None, Err(_)) => {}
                }
            }
        });
    }

    /// Drops a group of which nothing is left and nothing is in the log.
    pub(super) fn forget_if_nothing(&mut self, id: &KafkaString) {
        if self.groups.get(id).is_some_and(Group::is_nothing) {
            self.remove_group(id);
        }
    }

    pub(super) fn remove_group(&mut self, id: &KafkaString) {
        if let Some(group) = self.groups.remove(id) {
            self.bytes -= group.bytes();
            self.offset_count -= group.offsets.count();
            if let Some(armed) = group.armed {
                self.timers.remove(&(armed, id.clone()));
            }
        }
    }

    /// Reports an end marker of `producer` at `offset`, which the high watermark has passed. It takes effect once all
    /// appends that can precede it have settled.
    pub fn on_end_marker(&mut self, producer: ProducerId, committed: bool, offset: Offset) {
        let behind = self.appends.last();
        self.ends.push_back(End { producer, committed, offset, behind });
        self.end_transactions();
    }

    fn end_transactions(&mut self) {
        let first_open = self.appends.first_open();
        while let Some(end) = self.ends.front().copied().filter(|end| end.behind < first_open) {
            self.ends.pop_front();
            let End { producer, committed, offset, .. } = end;
            let groups = self.transactions.remove(&producer).unwrap_or_default();
            for id in groups {
                let open = self.with_offsets(&id, |offsets| offsets.end_transaction(producer, committed, offset));
                if open == Some(true) {
                    self.transactions.entry(producer).or_default().insert(id.clone());
                }
                self.forget_if_nothing(&id);
            }
        }
    }
}
