//! The coordinator of one partition of `__consumer_offsets`: its groups, timers and in-flight appends.
//!
//! The log is the source of truth. Offsets change in log order when their record is acknowledged, so they always equal
//! the state that a restart would load. Membership runs ahead of the log, but a member gets its assignment only once
//! that is in the log.

#[cfg(test)]
mod consistency;
mod cost;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use corelane_core::base::{Monotonic, Offset, ProducerId};
use corelane_core::metadata::{MetadataDelta, MetadataImage};
use corelane_core::protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use corelane_core::protocol::{ErrorCode, KafkaString};
use corelane_core::record::Codec;
use corelane_core::record::header::HEADER_BYTES;

use super::classic::{ClassicGroup, State};
use super::context::{Draft, GroupContext, OffsetChange, OnAppend, Step, Waiting};
use super::deleted_topics::KnownTopics;
use super::kind::GroupKind;
use super::message::{Answer, Effect, Request, RequestContext, detached_text};
use super::offsets::{Offsets, Stored};
use super::settings::GroupSettings;
use super::topic_history::TopicHistory;
use crate::coordinator::{Append, AppendId, Appends, LimitWarning, Now, RequestId, SizeWarning, append_error};

/// The groups whose timers one call runs. After a load, all sessions end at the same instant.
const TIMERS_AT_ONCE_MAX: usize = 16;

#[derive(Debug)]
pub(super) struct Group {
    pub(super) kind: Box<dyn GroupKind>,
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
    pub(super) fn new(kind: Box<dyn GroupKind>) -> Self {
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
        self.kind.is_empty() && !self.is_recorded && self.in_flight == 0 && self.offsets.is_empty()
    }
}

/// An in-flight append.
#[derive(Debug)]
pub(super) struct Pending {
    pub(super) group: KafkaString,
    producer: Option<ProducerId>,
    changes: Vec<OffsetChange>,
    on_append: OnAppend,
    growth_bytes: usize,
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
    pub(super) known_topics: KnownTopics,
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
    /// The memory that the in-flight appends will add.
    reserved_bytes: usize,
    pub limit_warning: LimitWarning,
    pub size_warning: SizeWarning,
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
            known_topics: KnownTopics::default(),
            history: TopicHistory::default(),
            groups: BTreeMap::new(),
            timers: BTreeSet::new(),
            transactions: BTreeMap::new(),
            ends: VecDeque::new(),
            bytes: 0,
            reserved_bytes: 0,
            limit_warning: LimitWarning::default(),
            size_warning: SizeWarning::default(),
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
        self.known_topics.advance(&metadata);
        self.metadata = metadata;
    }

    /// Advances to the next metadata image. Each group checks the changes at its next heartbeat.
    pub fn metadata_changed(&mut self, metadata: Arc<MetadataImage>, delta: &Arc<MetadataDelta>) {
        self.history.push(metadata.position.end_offset, delta);
        self.known_topics.advance(&metadata);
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
            Request::ListGroups { states, types, after } => self.list(id, &states, &types, after),
            Request::DeleteGroup(group_id) => self.delete(now, id, origin, group_id),
            Request::ConsumerGroupHeartbeat(request) => self.consumer_heartbeat(now, id, origin, &request),
            Request::DescribeConsumerGroup(group_id) => self.describe_consumer(now, id, group_id),
            Request::StreamsGroupHeartbeat(request) => self.streams_heartbeat(now, id, origin, &request),
            Request::DescribeStreamsGroup(group_id) => self.describe_streams(id, group_id),
            Request::ShareGroupHeartbeat(request) => self.share_heartbeat(now, id, origin, &request),
            Request::DescribeShareGroup(group_id) => self.describe_share(id, group_id),
            Request::ListStatePartitions(group_id) => {
                self.answer(id, Answer::ListStatePartitions(Ok(self.state_partitions(&group_id))))
            }
            Request::ChangeShareOffsets(request) => self.change_share_offsets(now, id, request),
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

    /// Handles expired sessions, rebalance timeouts and expired offsets. If many groups are due, some stay due.
    pub fn on_time(&mut self, now: Now) -> Vec<Effect> {
        for _ in 0..TIMERS_AT_ONCE_MAX {
            let Some((_, id)) = self.timers.first().filter(|(at, _)| *at <= now.monotonic).cloned() else { break };
            let known = self.with_any(now, &id, |group, context| group.on_time(context));
            assert!(known.is_some(), "a group that is gone has no timer");
        }
        if self.expiry_at <= now.monotonic {
            self.expire(now);
        }
        std::mem::take(&mut self.effects)
    }

    /// Takes the groups, each with its bytes, so that the caller can free them in pieces. Only [`resign`](Self::resign)
    /// may follow.
    pub fn take_groups(&mut self, now: Now) -> impl Iterator<Item = (usize, impl Send + use<>)> + use<> {
        self.resign_groups(now);
        let mut timers = std::mem::take(&mut self.timers).into_iter();
        std::mem::take(&mut self.groups).into_values().map(move |group| (group.bytes(), (group, timers.next())))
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
        self.resign_groups(now);
        self.effects
    }

    fn resign_groups(&mut self, now: Now) {
        let mut context = GroupContext::new(now, &self.settings, &self.metadata, &self.history);
        for group in self.groups.values_mut() {
            group.kind.resign(&mut context);
        }
        let answers = context.steps.into_iter().filter_map(|step| match step {
            Step::Answer(id, answer) => Some(Effect::Answer(id, answer)),
            Step::AnswerWhenWritten(_) | Step::Append(_) | Step::ShareState(_) | Step::Assign(_) => None,
        });
        self.effects.extend(answers);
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

    /// Adds a group that has no record yet.
    pub(super) fn insert(&mut self, kind: impl GroupKind) {
        let group = Group::new(Box::new(kind));
        self.bytes += group.bytes();
        let known = self.groups.insert(group.kind.id().clone(), group);
        assert!(known.is_none(), "a group is added once");
    }

    /// Adds an empty classic group, which is also the kind of a group that only has offsets.
    pub(super) fn create(&mut self, now: Now, id: &KafkaString) {
        self.insert(ClassicGroup::new(detached_text(id), now.wall));
    }

    /// The group with this id, if it is of the kind `K`.
    pub(super) fn group<K: GroupKind>(&self, id: &str) -> Option<&K> {
        self.groups.get(id)?.kind.downcast_ref()
    }

    /// Replaces a group by `next`, which is of another kind. The offsets stay, and the old records are deleted.
    pub(super) fn convert(&mut self, now: Now, next: impl GroupKind) {
        let id = next.id().clone();
        if let Some(group) = self.groups.get(&id).filter(|group| group.is_recorded || group.in_flight > 0) {
            let records = group.kind.tombstones().into_iter().collect();
            let draft = Draft { records, producer: None, changes: Vec::new(), on_append: OnAppend::Removed };
            self.begin_append(now, &id, draft);
        }
        self.set_kind(&id, Box::new(next));
    }

    /// Replaces the group by one of another kind, which has no record yet.
    pub(super) fn set_kind(&mut self, id: &KafkaString, kind: Box<dyn GroupKind>) {
        let Some(group) = self.groups.get_mut(id) else { return };
        let before = group.bytes();
        group.kind = kind;
        group.is_recorded = false;
        self.bytes = self.bytes - before + group.bytes();
        self.arm(id);
    }

    /// Runs `handle` on a group of the kind `K` and performs the resulting steps. `None` if there is no such group.
    pub(super) fn with_group<K: GroupKind, R>(
        &mut self,
        now: Now,
        id: &KafkaString,
        handle: impl FnOnce(&mut K, &mut GroupContext<'_>) -> R,
    ) -> Option<R> {
        self.with_any(now, id, |group, context| Some(handle(group.downcast_mut()?, context)))?
    }

    /// The same for a group of any kind. Afterwards its [successor](GroupKind::successor) replaces it, if it has one.
    pub(super) fn with_any<R>(
        &mut self,
        now: Now,
        id: &KafkaString,
        handle: impl FnOnce(&mut dyn GroupKind, &mut GroupContext<'_>) -> R,
    ) -> Option<R> {
        self.with_kind(now, id, |kind, context| {
            let result = handle(&mut **kind, context);
            if let Some(next) = kind.successor(context) {
                *kind = next;
            }
            result
        })
    }

    pub(super) fn with_kind<R>(
        &mut self,
        now: Now,
        id: &KafkaString,
        handle: impl FnOnce(&mut Box<dyn GroupKind>, &mut GroupContext<'_>) -> R,
    ) -> Option<R> {
        let metadata = Arc::clone(&self.metadata);
        let group = self.groups.get_mut(id)?;
        let mut context = GroupContext::new(now, &self.settings, &metadata, &self.history);
        context.state_bytes.set(self.bytes + self.reserved_bytes);
        let before = group.kind.bytes();
        let result = handle(&mut group.kind, &mut context);
        self.bytes = self.bytes - before + group.kind.bytes();
        if context.lacks_room.get() {
            self.limit_warning.raise();
        }
        let steps = context.steps;
        self.arm(id);
        for step in steps {
            match step {
                Step::Answer(request_id, answer) => self.answer(request_id, answer),
                Step::Append(draft) => self.begin_append(now, id, draft),
                Step::ShareState(job) => self.effects.push(Effect::ShareState(job)),
                Step::Assign(job) => self.effects.push(Effect::Assign(job)),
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

    /// The codec for large batches, and the size that a stored batch may have.
    #[must_use]
    pub fn compression(&self) -> (Codec, usize) {
        (self.settings.codec, self.settings.batch_bytes_max)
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
        let Some(group) = self.groups.get_mut(group_id) else { return };
        let growth_bytes = draft.growth_bytes(&group.offsets);
        let has_room = growth_bytes <= self.settings.room_bytes(self.bytes + self.reserved_bytes);
        self.reserved_bytes += growth_bytes;
        let Draft { records, producer, changes, on_append } = draft;
        let records = match records {
            _ if !has_room => {
                self.limit_warning.raise();
                // The members of a classic group join again after the first error, and would stop after the second.
                let is_rebalance = matches!(on_append, OnAppend::Assigned { .. });
                Err(if is_rebalance { ErrorCode::COORDINATOR_NOT_AVAILABLE } else { ErrorCode::POLICY_VIOLATION })
            }
            Err(_) => Err(ErrorCode::UNKNOWN_SERVER_ERROR),
            Ok(records) => {
                let bytes = records.iter().map(|record| record.size_bytes_max()).sum::<usize>() + HEADER_BYTES;
                // A commit stops gathering its offsets at `batch_bytes_max`, so it must fail even if it would compress.
                let bytes_max = if changes.is_empty() {
                    self.settings.uncompressed_bytes_max()
                } else {
                    self.settings.batch_bytes_max
                };
                if bytes > bytes_max { Err(ErrorCode::MESSAGE_TOO_LARGE) } else { Ok(records) }
            }
        };
        let group_id = group.kind.id().clone();
        let pending = Pending {
            group: group_id.clone(),
            producer: producer.map(|(id, _)| id),
            changes,
            on_append,
            growth_bytes,
            fetches: Vec::new(),
            waiting: Vec::new(),
        };
        group.in_flight += 1;
        self.with_offsets(&group_id, |offsets| {
            for change in &pending.changes {
                if let Some(committed) = &change.committed {
                    offsets.begin(&change.topic, change.partition, committed.topic_id);
                }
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
        let Pending { group: id, producer, changes, on_append, growth_bytes, fetches, waiting } = pending;
        self.reserved_bytes -= growth_bytes;
        if let Some(group) = self.groups.get_mut(&id) {
            group.in_flight -= 1;
        }
        if matches!(result, Err(ErrorCode::MESSAGE_TOO_LARGE | ErrorCode::RECORD_LIST_TOO_LARGE)) {
            self.size_warning.raise(&id);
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
                    self.with_group(now, &id, |group: &mut ClassicGroup, context| {
                        // A group that has advanced meanwhile is written with its next record, or is being deleted.
                        if group.generation == 0 && group.state != State::Dead {
                            group.disband(context, code);
                        }
                    });
                }
            }
            OnAppend::Assigned { generation, assignments } => {
                self.has_recorded(&id, result);
                self.with_group(now, &id, |group: &mut ClassicGroup, context| {
                    group.on_assignment_written(context, generation, assignments, result)
                });
            }
            OnAppend::Replaced(replacement) => {
                self.has_recorded(&id, result);
                self.with_group(now, &id, |group: &mut ClassicGroup, context| {
                    group.replaced(context, *replacement, result)
                });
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
                    self.with_any(now, &id, |group, _| group.was_not_written(keys));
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
        if self.groups.get(&id).is_some_and(|group| group.in_flight == 0) {
            // This also drops the group if nothing is left of it.
            self.with_kind(now, &id, |group, context| group.on_settled(context));
        }
    }

    /// Sends an answer once all in-flight appends of the group are in the log.
    fn answer_when_written(&mut self, id: &KafkaString, waiting: Waiting) {
        let group = self.groups.get(id);
        let last = group.filter(|group| group.in_flight > 0).map(|group| group.last_append);
        let is_written = group.is_none_or(|group| group.kind.is_written());
        match last.and_then(|last| self.appends.get_mut(last)) {
            // The write that was just attempted failed before it reached the log.
            _ if !is_written => self.answer(waiting.request_id, waiting.error_answer(ErrorCode::UNKNOWN_SERVER_ERROR)),
            Some(pending) => pending.waiting.push(waiting),
            None => self.answer(waiting.request_id, *waiting.answer),
        }
    }

    /// Fails all answers that wait for the group's appends, because one of those appends has failed.
    fn refuse_waiting(&mut self, id: &KafkaString, code: ErrorCode) {
        let of_group = self.appends.changes_mut().filter(|pending| pending.group == *id);
        let refused: Vec<_> = of_group.flat_map(|pending| pending.waiting.drain(..)).collect();
        for waiting in refused {
            self.answer(waiting.request_id, waiting.error_answer(code));
        }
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
