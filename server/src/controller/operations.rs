//! Runs the steps of a balance and of the removal of nodes.

use std::any::Any;
use std::rc::Rc;

use corelane_control::controller::Context;
use corelane_control::controller::mover::{Mover, VoterChange};
use corelane_control::quorum::Proposal;
use corelane_core::limits::{MOVE_RETRY_MS, OPERATION_PARTITIONS_PER_MS, OPERATION_STEP_MS};
use corelane_core::metadata::operations::STALL;
use corelane_core::protocol::ApiError;

use super::Controller;
use super::decisions::Decided;
use super::proposing::{job, typed};
use crate::shard::ShardSys;
use crate::shard::errors::{ChangeError, Changed};

#[derive(Debug, thiserror::Error)]
enum StepError {
    #[error(transparent)]
    Commit(#[from] ChangeError),
    #[error("{}", .0.message)]
    VoterChange(ApiError),
}

impl<S: ShardSys> Controller<S> {
    /// Makes a decision of the controller's own, in one queue with those of administrators. It may be made
    /// several times.
    pub(super) async fn step<T: Any + Send>(
        &self,
        decide: impl Fn(&Context<'_>) -> Decided<T> + Clone + Send + 'static,
    ) -> Changed<T> {
        let new_job = move |_: &Self| {
            let decide = decide.clone();
            job(move |_, context| decide(context))
        };
        self.commit(Proposal { is_atomic: false, may_use_reserve: true }, self.queued(0), &new_job).await.map(typed)
    }

    pub(super) async fn operate(self: Rc<Self>) {
        let mut mover = Mover::default();
        let mut pause_ms = OPERATION_STEP_MS;
        let mut logged = None::<String>;
        while self.pause(pause_ms).await {
            let image = self.quorum.proposed();
            pause_ms = OPERATION_STEP_MS + image.partition_count() as u64 / OPERATION_PARTITIONS_PER_MS;
            let stall = image.operations().get(STALL);
            if let Some(why) = stall.filter(|_| stall != logged.as_deref()) {
                tracing::warn!(why, "a balance or a removal waits");
            }
            logged = stall.map(str::to_owned);
            if !Mover::is_needed(&image) {
                mover = Mover::default();
                self.sizes.borrow_mut().answer = mover.answer;
                if !image.operations().healing_needs_sizes() {
                    self.sizes.take();
                }
            } else if let Err(error) = self.move_on(&mut mover).await {
                if self.is_active() {
                    let why = error.to_string();
                    tracing::warn!(why, "a step of a balance or a removal has failed");
                }
                pause_ms += MOVE_RETRY_MS;
            }
        }
    }

    async fn move_on(&self, mover: &mut Mover) -> Result<(), StepError> {
        if !self.shard.settings.config.takes_members() {
            // A single node checks no sessions, so nothing else moves its clock.
            let real = self.shard.sys.now();
            self.clock.run_until(self.clock.now(real).plus_ms(MOVE_RETRY_MS), real);
        }
        let before = mover.clone();
        let members = self.quorum.members();
        let sizes = self.sizes.borrow().whole.clone();
        let seen = members.clone();
        let stepped = self.step(move |context| {
            let mut mover = before.clone();
            (mover.step(context, &members, &sizes), mover)
        });
        *mover = stepped.await?;
        self.sizes.borrow_mut().answer = mover.answer;
        // The step may have waited long in the queue.
        let changed = match mover.voter_change.take().filter(|_| self.is_active() && self.quorum.members() == seen) {
            Some(VoterChange::Add(request)) => self.quorum.add_voter(&request).await,
            Some(VoterChange::Remove(request)) => self.quorum.remove_voter(&request).await,
            None => Ok(()),
        };
        mover.voter_error = changed.as_ref().err().map(|error| error.message.clone());
        changed.map_err(StepError::VoterChange)
    }
}
