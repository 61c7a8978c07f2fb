//! Runs share coordinators, and moves the starts of their logs.

use std::io;
use std::rc::Rc;
use std::sync::Arc;

use corelane_coordinators::coordinator::{AppendId, Now, RequestId};
use corelane_coordinators::share::state::{
    Answer, Effect, Operation, Prune, Request, ShareCoordinator, ShareLoadReport, ShareLoader, ShareStateSettings,
    refusal,
};
use corelane_coordinators::transaction::FreshIds;
use corelane_core::base::{LeaderEpoch, Monotonic, Offset, PartitionIndex};
use corelane_core::metadata::MetadataImage;
use corelane_core::protocol::ErrorCode;
use corelane_core::record::{Batch, Codec};

use super::{Coordination, Coordinator, Machine, Step};
use crate::catalog::Topic;
use crate::shard::ShardSys;
use crate::storage::retention;
use crate::sys::Class;

impl<S: ShardSys> Machine<S> for ShareCoordinator {
    const KIND: &'static str = "share partitions";
    type Settings = (ShareStateSettings, Arc<MetadataImage>);
    type Loader = (ShareLoader, Self::Settings);
    type Report = ShareLoadReport;
    type Context = ();
    type Request = Request;
    type Answer = Answer;
    type Effect = Effect;
    type Other = Prune;

    fn settings(coordination: &Coordination<S>, _: &Topic) -> Self::Settings {
        let catalog = coordination.shard.catalog();
        (ShareStateSettings::of(&catalog.broker), Arc::clone(&catalog.image))
    }

    fn loader(settings: Self::Settings, _: LeaderEpoch) -> Self::Loader {
        (ShareLoader::default(), settings)
    }

    async fn load(_: &S, (loader, _): &mut Self::Loader, batch: &Batch) -> io::Result<()> {
        loader.batch(batch).map_err(io::Error::other)
    }

    fn finish((loader, (settings, metadata)): Self::Loader, now: Now) -> (Self, ShareLoadReport, Vec<Effect>) {
        let (machine, report) = loader.finish(settings, metadata, now);
        (machine, report, Vec::new())
    }

    /// None of the broker's settings for share coordinators is dynamic.
    fn set_settings(&mut self, (_, metadata): Self::Settings) {
        self.set_metadata(metadata);
    }

    fn handle(&mut self, now: Now, id: RequestId, (): &(), request: Request, _: FreshIds<'_>) -> Vec<Effect> {
        Self::handle(self, now, id, request)
    }

    fn waits_for_clients(_: &Request) -> bool {
        false
    }

    fn refuse((): &(), _: &Request, code: ErrorCode) -> Answer {
        Err(refusal(code))
    }

    /// A share coordinator keeps its appends small by itself.
    fn compression(&self) -> (Codec, usize) {
        (self.codec(), usize::MAX)
    }

    fn on_append(&mut self, now: Now, id: AppendId, result: Result<Offset, ErrorCode>) -> Vec<Effect> {
        Self::on_append(self, now, id, result)
    }

    fn next_deadline(&self) -> Option<Monotonic> {
        Some(Self::next_deadline(self))
    }

    fn on_time(&mut self, now: Now, _: FreshIds<'_>) -> Vec<Effect> {
        Self::on_time(self, now)
    }

    fn resign(self, _: Now) -> Vec<Effect> {
        Self::resign(self)
    }

    fn step(effect: Effect) -> Step<Answer, Prune> {
        match effect {
            Effect::Append(append) => Step::Append(append),
            Effect::Answer(id, answer) => Step::Answer(id, answer),
            Effect::Prune(prune) => Step::Other(prune),
        }
    }

    fn perform(coordinator: &Rc<Coordinator<S, Self>>, prune: Prune) {
        if prune.start <= coordinator.log.machine().log_start() {
            return;
        }
        let this = Rc::clone(coordinator);
        coordinator.sys.spawn_as(Class::Background, "prune share state", async move {
            // Order: otherwise a power loss could take a snapshot whose predecessor is deleted already.
            let is_synced = this.log.local.sync_below(prune.replaced_by).await;
            if is_synced && this.is_serving() {
                retention::raise_log_start(&this.log, prune.start);
            }
        });
    }
}

impl<S: ShardSys> Coordination<S> {
    pub(crate) async fn serve_share_state(&self, partition: PartitionIndex, request: Request) -> Answer {
        let coordinator = self.shares.get(partition).ok_or_else(|| refusal(ErrorCode::NOT_COORDINATOR))?;
        let is_of_group = matches!(request.operation, Operation::Initialize(_) | Operation::Delete);
        let outcome = coordinator.call(&(), request).await?;
        // Order: the group notes the result in its own log, and never asks again. If a power loss took only our record,
        // the group would assign a partition that no leader can read.
        if is_of_group && !coordinator.log.sync_if_alone().await {
            return Err(refusal(ErrorCode::COORDINATOR_NOT_AVAILABLE));
        }
        Ok(outcome)
    }

    pub(crate) fn update_share_coordinators(&self, metadata: &Arc<MetadataImage>) {
        for coordinator in self.shares.all() {
            let metadata = Arc::clone(metadata);
            coordinator.advance(move |machine, _| {
                machine.set_metadata(metadata);
                Vec::new()
            });
        }
    }

    /// The state is keyed by topic ids, so this need not come before the requests for a new topic of the same name.
    pub(crate) async fn delete_share_state_of_deleted_topics(&self) {
        for coordinator in self.shares.all() {
            coordinator.sys.pace().await;
            coordinator.advance(ShareCoordinator::on_topics_deleted);
            coordinator.sys.pace().await;
        }
    }
}
