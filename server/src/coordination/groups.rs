//! Coordinators of groups.

use std::io;
use std::rc::Rc;
use std::sync::Arc;

use corelane_coordinators::coordinator::{AppendId, Now, RequestId, TransactionVerification};
use corelane_coordinators::group::{
    Answer, AssignmentJob, Effect, GroupCoordinator, GroupLoader, GroupProgress, GroupSettings, LoadReport,
    PatternMatches, PatternSearch, Request, RequestContext, StateJob,
};
use corelane_coordinators::transaction::FreshIds;
use corelane_core::base::{LeaderEpoch, Monotonic, Offset, ProducerEpoch, ProducerId};
use corelane_core::limits::{CATCH_UP_RETRY_MS, PATTERN_WAIT_MS_MAX};
use corelane_core::metadata::{MetadataDelta, MetadataImage, quoted};
use corelane_core::partition::Leadership;
use corelane_core::protocol::messages::ConsumerGroupHeartbeatRequest;
use corelane_core::protocol::{ErrorCode, KafkaString};
use corelane_core::record::{Batch, Codec};

use super::events::free_parts;
use super::{Coordination, Coordinator, Machine, Step, load_error};
use crate::catalog::Topic;
use crate::request::memory_budget::responses::Account;
use crate::shard::ShardSys;
use crate::sys::Class;
use crate::task_sync::{Either, Slot, first_of};

/// Work for a group that runs outside of its coordinator.
pub(crate) enum Job {
    ShareState(StateJob),
    Assign(AssignmentJob),
}

impl<S: ShardSys> Machine<S> for GroupCoordinator {
    const KIND: &'static str = "groups";
    type Settings = (GroupSettings, Arc<MetadataImage>);
    type Loader = GroupLoader;
    type Report = LoadReport;
    type Context = RequestContext;
    type Request = Request;
    type Answer = Answer;
    type Effect = Effect;
    type Other = Job;

    fn settings(coordination: &Coordination<S>, topic: &Topic) -> (GroupSettings, Arc<MetadataImage>) {
        let catalog = coordination.shard.catalog();
        (GroupSettings::of(&catalog.broker, topic.settings.append.max_message_bytes), Arc::clone(&catalog.image))
    }

    fn loader((settings, metadata): (GroupSettings, Arc<MetadataImage>), _: LeaderEpoch) -> GroupLoader {
        GroupLoader::new(settings, metadata)
    }

    async fn load(sys: &S, loader: &mut GroupLoader, batch: &Batch) -> io::Result<()> {
        let Some(payload) = loader.open(batch).map_err(load_error)? else { return Ok(()) };
        for replayed in loader.replay(batch, &payload) {
            replayed.map_err(load_error)?;
            sys.pace_small_step().await;
        }
        Ok(())
    }

    fn finish(loader: GroupLoader, _: Now) -> (Self, LoadReport, Vec<Effect>) {
        let (machine, report) = loader.finish_paused();
        (machine, report, Vec::new())
    }

    fn resume(coordinator: &Rc<Coordinator<S, Self>>) {
        coordinator.advance_by_cost(Self::total_cost, |machine, now, _| {
            machine.resume(now);
            Vec::new()
        });
        coordinator.sys.spawn_as(Class::Light, "deleted topics", Rc::clone(coordinator).check_loaded_topics());
    }

    fn set_settings(&mut self, (settings, metadata): (GroupSettings, Arc<MetadataImage>)) {
        Self::set_settings(self, settings);
        self.set_metadata(metadata);
    }

    fn handle(
        &mut self,
        now: Now,
        id: RequestId,
        context: &RequestContext,
        request: Request,
        _: FreshIds<'_>,
    ) -> Vec<Effect> {
        let effects = Self::handle(self, now, id, context, request);
        warn_of_size(self, now);
        if self.limit_warning.take(now) {
            tracing::warn!(
                bytes = self.state_bytes(),
                groups = self.group_count(),
                "a partition of __consumer_offsets has reached its limit of group state, so commits may fail and \
                 partitions may stay unassigned; delete unused groups, or raise corelane.coordinator.limit.percent"
            );
        }
        effects
    }

    fn request_cost(&self, now: &dyn Fn() -> Now, context: &RequestContext, request: &Request) -> usize {
        if self.is_costly(now, context, request) { usize::MAX } else { Self::request_cost(self, request).max(1) }
    }

    fn append_cost(&self, id: AppendId) -> usize {
        Self::append_cost(self, id).max(1)
    }

    fn time_cost(&self, now: Now) -> usize {
        Self::time_cost(self, now).max(1)
    }

    fn waits_for_clients(request: &Request) -> bool {
        matches!(request, Request::JoinGroup(_) | Request::SyncGroup(_))
    }

    fn renews_session(request: &Request) -> bool {
        match request {
            Request::Heartbeat(_) => true,
            Request::ConsumerGroupHeartbeat(heartbeat) => heartbeat.member_epoch > 0,
            Request::ShareGroupHeartbeat(heartbeat) => heartbeat.member_epoch > 0,
            Request::StreamsGroupHeartbeat(heartbeat) => heartbeat.member_epoch > 0,
            _ => false,
        }
    }

    fn may_delay(answer: &Answer) -> bool {
        matches!(answer, Answer::JoinGroup(_) | Answer::SyncGroup(_))
    }

    fn refuse(context: &RequestContext, request: &Request, code: ErrorCode) -> Answer {
        request.refuse(context.version, code)
    }

    fn compression(&self) -> (Codec, usize) {
        Self::compression(self)
    }

    fn on_append(&mut self, now: Now, id: AppendId, result: Result<Offset, ErrorCode>) -> Vec<Effect> {
        let effects = Self::on_append(self, now, id, result);
        warn_of_size(self, now);
        effects
    }

    fn next_deadline(&self) -> Option<Monotonic> {
        Self::next_deadline(self)
    }

    fn on_time(&mut self, now: Now, _: FreshIds<'_>) -> Vec<Effect> {
        let effects = Self::on_time(self, now);
        warn_of_size(self, now);
        effects
    }

    fn free_later(&mut self, sys: &S, now: Now) {
        free_parts(sys, self.take_groups(now));
    }

    fn resign(self, now: Now) -> Vec<Effect> {
        Self::resign(self, now)
    }

    fn step(effect: Effect) -> Step<Answer, Job> {
        match effect {
            Effect::Append(append) => Step::Append(append),
            Effect::Answer(id, answer) => Step::Answer(id, answer),
            Effect::ShareState(job) => Step::Other(Job::ShareState(job)),
            Effect::Assign(job) => Step::Other(Job::Assign(job)),
        }
    }

    fn perform(coordinator: &Rc<Coordinator<S, Self>>, job: Job) {
        let this = Rc::clone(coordinator);
        match job {
            Job::ShareState(job) => {
                coordinator.sys.spawn_as(Class::Light, "share state job", this.change_share_state(job))
            }
            Job::Assign(job) => coordinator.sys.spawn_as(Class::Background, "assignor", this.assign(job)),
        }
    }
}

fn warn_of_size(coordinator: &mut GroupCoordinator, now: Now) {
    if let Some(group) = coordinator.size_warning.take(now) {
        tracing::warn!(
            group = ?quoted(&group),
            "the members or offsets of a group do not fit into a batch, so its clients get an error; raise \
             max.message.bytes of __consumer_offsets, or set offsets.topic.compression.codec=4 for many members"
        );
    }
}

/// First version of TxnOffsetCommit in which the broker adds the offsets partition to the transaction (KIP-890).
const VERSION_WITH_ADDING: i16 = 5;
/// First version of TxnOffsetCommit whose clients know TRANSACTION_ABORTABLE.
const VERSION_WITH_ABORTABLE: i16 = 4;

impl<S: ShardSys> Coordinator<S, GroupCoordinator> {
    pub(crate) fn used_percent(&self) -> u64 {
        self.percent_by(GroupCoordinator::used_percent)
    }

    /// As [`call`](Self::call), but first verifies a transactional commit or matches a heartbeat's patterns. The
    /// verification happens outside the machine, which answers commits in log order and would make others wait for it.
    pub(crate) async fn prepare_and_call(
        self: &Rc<Self>,
        context: &RequestContext,
        request: Request,
        account: &Arc<Account>,
    ) -> Answer {
        if let Request::TxnOffsetCommit(commit) = &request
            && !commit.group_id.is_empty()
        {
            let verification = TransactionVerification {
                transactional_id: KafkaString::copied(&commit.transactional_id),
                producer: ProducerId(commit.producer_id),
                epoch: ProducerEpoch(commit.producer_epoch),
                adds: context.version >= VERSION_WITH_ADDING,
            };
            if let Err(code) = self.log().verify_transaction(verification).await {
                let code = match code {
                    ErrorCode::TRANSACTION_ABORTABLE if context.version < VERSION_WITH_ABORTABLE => {
                        ErrorCode::INVALID_TXN_STATE
                    }
                    code => code,
                };
                return request.refuse(context.version, code);
            }
        }
        if let Request::ConsumerGroupHeartbeat(heartbeat) = &request {
            let context = RequestContext { matches: self.match_patterns(context, heartbeat).await, ..context.clone() };
            return self.call(&context, request).await;
        }
        let is_of_offsets =
            matches!(request, Request::OffsetCommit(_) | Request::TxnOffsetCommit(_) | Request::OffsetFetch { .. });
        if is_of_offsets && !self.note_newest_catalog() {
            return request.refuse(context.version, ErrorCode::NOT_COORDINATOR);
        }
        self.call_within(context, request, Some(account)).await
    }

    /// Finds the topics of the patterns that a heartbeat depends on. Most heartbeats wait for nothing here.
    async fn match_patterns(
        self: &Rc<Self>,
        context: &RequestContext,
        heartbeat: &ConsumerGroupHeartbeatRequest,
    ) -> PatternMatches {
        // The heartbeat keeps its place in the backlog. A later one refreshes the patterns of its group.
        if self.is_lent() && heartbeat.subscribed_topic_regex.as_deref().is_none_or(str::is_empty) {
            return PatternMatches::default();
        }
        let (Some(search), Some(coordination)) =
            (self.pattern_search(context, heartbeat).await, self.coordination.upgrade())
        else {
            return PatternMatches::default();
        };
        if search.is_done() {
            return search.finish();
        }
        if search.has_new_pattern() {
            return self.search(&coordination, context, heartbeat).await;
        }
        // All members of a group see a new topic. Only the first one starts a search.
        if coordination.patterns.is_searching(&heartbeat.group_id) {
            return PatternMatches::default();
        }
        let this = Rc::clone(self);
        let context = context.clone();
        let heartbeat = heartbeat.clone();
        let found = Rc::new(Slot::default());
        let result = Rc::clone(&found).take();
        self.sys
            .spawn("pattern search", async move { found.fill(this.search(&coordination, &context, &heartbeat).await) });
        match first_of(result, self.sys.sleep_until(self.sys.now().plus_ms(PATTERN_WAIT_MS_MAX))).await {
            Either::First(matches) => matches,
            Either::Second(()) => PatternMatches::default(),
        }
    }

    async fn pattern_search(
        self: &Rc<Self>,
        context: &RequestContext,
        heartbeat: &ConsumerGroupHeartbeatRequest,
    ) -> Option<PatternSearch> {
        let now = self.now();
        if let Some(search) = self.inspect_now(|machine| machine.pattern_search(now, context, heartbeat)) {
            return Some(search);
        }
        let context = context.clone();
        let heartbeat = heartbeat.clone();
        Box::pin(self.inspect(move |machine| machine.pattern_search(now, &context, &heartbeat))).await
    }

    /// Runs a heartbeat's search after the earlier ones of its group, and applies the result to the group.
    async fn search(
        self: &Rc<Self>,
        coordination: &Coordination<S>,
        context: &RequestContext,
        heartbeat: &ConsumerGroupHeartbeatRequest,
    ) -> PatternMatches {
        let _guard = coordination.patterns.lock_group(&heartbeat.group_id).await;
        let Some(search) = self.pattern_search(context, heartbeat).await else { return PatternMatches::default() };
        let step = |search: &mut PatternSearch| {
            search.step();
            search.is_done()
        };
        let matches = coordination.patterns.run_steps(&self.sys, search, step).await.finish();
        let group_id = heartbeat.group_id.clone();
        let found = matches.clone();
        let topic_count = found.topics().count();
        self.advance_by_cost(move |_| topic_count, move |machine, now, _| machine.take_matches(now, &group_id, &found));
        self.caught_up().await;
        matches
    }

    async fn assign(self: Rc<Self>, job: AssignmentJob) {
        let Some(coordination) = self.coordination.upgrade() else { return };
        let _guard = coordination.assignor_thread.lock().await;
        let targets = self.sys.spawn_blocking(move || job.run()).await;
        self.advance_by_cost(|_| usize::MAX, |machine, now, _| machine.on_assigned(now, targets));
    }

    /// The progress of the group after `before`, or of the first group.
    pub(crate) async fn progress_after(self: &Rc<Self>, before: Option<&GroupProgress>) -> Option<GroupProgress> {
        let before = before.map(|before| before.group.clone());
        self.inspect(move |machine| machine.progress_after(before.as_ref())).await?
    }

    pub(crate) fn metadata_changed(self: &Rc<Self>, metadata: &Arc<MetadataImage>, delta: &Arc<MetadataDelta>) {
        let metadata = Arc::clone(metadata);
        let delta = Arc::clone(delta);
        self.advance(move |machine, _| {
            machine.metadata_changed(metadata, &delta);
            Vec::new()
        });
    }

    /// Reports a transaction marker that was written to the partition at `offset`.
    pub(crate) fn transaction_ended(self: &Rc<Self>, producer: ProducerId, committed: bool, offset: Offset) {
        let cost = move |machine: &GroupCoordinator| machine.end_marker_cost(producer);
        self.advance_by_cost(cost, move |machine, _, _| {
            machine.on_end_marker(producer, committed, offset);
            Vec::new()
        });
    }

    /// Passes on metadata that this shard has not applied yet. Returns whether it leaves this node the coordinator.
    fn note_newest_catalog(self: &Rc<Self>) -> bool {
        let Some(coordination) = self.coordination.upgrade() else { return true };
        let newest = coordination.shard.newest_catalog();
        if Rc::ptr_eq(&newest, &coordination.shard.catalog()) {
            return true;
        }
        let image = Arc::clone(&newest.image);
        self.advance(move |machine, _| {
            machine.note_newest(&image);
            Vec::new()
        });
        matches!(newest.leadership(self.log.key), Leadership::Ours(_))
    }

    /// Finds the deletions that the former coordinator has missed. It may have known newer topics than this node.
    async fn check_loaded_topics(self: Rc<Self>) {
        while let Some(coordination) = self.coordination.upgrade().filter(|_| self.is_serving()) {
            if let Some(current) = coordination.shard.current_catalog().await {
                let image = Arc::clone(&current.image);
                self.advance(move |machine, _| {
                    machine.note_current(&image);
                    Vec::new()
                });
                return self.forget_deleted_topics().await;
            }
            self.sys.sleep_until(self.sys.now().plus_ms(CATCH_UP_RETRY_MS)).await;
        }
    }

    /// Queues tombstones for the committed offsets of deleted topics, one group at a time.
    pub(crate) async fn forget_deleted_topics(self: &Rc<Self>) {
        let mut after = None;
        while let Some(id) = self.inspect(move |machine| machine.group_after(after)).await.flatten() {
            after = Some(id.clone());
            let measured = id.clone();
            self.advance_by_cost(
                move |machine| machine.group_cost(&measured),
                move |machine, now, _| machine.forget_deleted_topics(now, &id),
            );
            self.sys.pace().await;
        }
    }
}
