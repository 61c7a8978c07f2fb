//! Runs decisions, so that none holds the control thread for long.
//!
//! Only the holder of the decision lock changes the proposed image. It makes a decision, applies it and proposes it.
//! With many partitions or records, all but the last step happen on a helper thread.
//!
//! An administrative decision is first *drafted* on a helper thread, without the lock, so heartbeats and fencing go on.
//! Under the lock, it only checks that the records still fit, and applies them. Drafts are made one at a time.
//! A draft that replaces running leaders waits for their [drains](super::drains) before it takes the lock.

use std::any::Any;
use std::io;
use std::rc::Rc;
use std::sync::Arc;

use corelane_control::controller::drains::Round;
use corelane_control::controller::{ClusterControl, Context};
use corelane_control::quorum::{Basis, Proposal, ProposeError};
use corelane_core::base::{Monotonic, NodeId};
use corelane_core::limits::{
    DECISION_ATTEMPTS_MAX, DECISION_MS_MAX, DECISION_PARTITIONS_PER_MS, DRAFT_UNDER_LOCK_MS_MAX,
    INLINE_DECISION_PARTITIONS_MAX, INLINE_DECISION_RECORDS_MAX,
};
use corelane_core::metadata::MetadataRecord;
use corelane_core::protocol::{ApiError, ErrorCode};

use super::Controller;
use super::admin_queue::Precedence;
use super::decisions::Decided;
use crate::quorum::{Commit, CommitError};
use crate::shard::ShardSys;
use crate::shard::errors::{ChangeError, Changed};
use crate::task_sync::{MutexGuard, Slot};

/// The outcome of any decision. All kinds share the code of this file.
pub(super) type Outcome = Box<dyn Any + Send>;

/// A decision that any thread can make.
pub(super) type Job = Box<dyn FnOnce(&mut ClusterControl, &Context<'_>) -> Decided<Outcome> + Send>;

pub(super) fn job<T: Any + Send>(
    decide: impl FnOnce(&mut ClusterControl, &Context<'_>) -> Decided<T> + Send + 'static,
) -> Job {
    Box::new(|cluster, context| {
        let (records, outcome) = decide(cluster, context);
        (records, Box::new(outcome))
    })
}

pub(super) fn typed<T: Any>(outcome: Outcome) -> T {
    *outcome.downcast().expect("the caller has made the job")
}

/// The outcome of a draft that no longer fits.
struct Outdated;

/// A decision that has been proposed, and may not be committed yet.
pub(super) struct Proposed {
    pub(super) has_records: bool,
    pub(super) commit: Result<Commit, ProposeError>,
    pub(super) outcome: Outcome,
}

/// Makes the job anew for each attempt.
pub(super) type NewJob<'a, S> = dyn Fn(&Controller<S>) -> Job + 'a;

impl<S: ShardSys> Controller<S> {
    /// As [`commit`](Self::commit), in a task of its own. Otherwise a caller that is not polled would keep the
    /// decision lock, and one that is dropped would waste its decision.
    pub(super) async fn submit(
        self: &Rc<Self>,
        how: Proposal,
        precedence: Precedence,
        new_job: Box<NewJob<'static, S>>,
    ) -> Changed<Outcome> {
        let result = Rc::new(Slot::default());
        let this = Rc::clone(self);
        let slot = Rc::clone(&result);
        self.shard.sys.spawn("decision", async move { slot.fill(this.commit(how, precedence, &*new_job).await) });
        result.take().await
    }

    /// Makes a decision, and returns its outcome once it is committed.
    pub(super) async fn commit(
        &self,
        how: Proposal,
        precedence: Precedence,
        new_job: &NewJob<'_, S>,
    ) -> Changed<Outcome> {
        loop {
            let proposed = match precedence {
                Precedence::AtOnce => self.propose(self.decision_lock.lock().await, how, 0, new_job(self)).await?,
                Precedence::Queued(deadline) => {
                    let permit = self.queue.acquire(&self.shard.sys, &self.quorum, deadline).await?;
                    self.draft_and_propose(&permit, deadline, how, new_job).await?
                }
            };
            if let Some(outcome) = proposed.committed().await? {
                return Ok(outcome);
            }
        }
    }

    async fn draft_and_propose(
        &self,
        permit: &Rc<MutexGuard>,
        deadline: Option<Monotonic>,
        how: Proposal,
        new_job: &NewJob<'_, S>,
    ) -> Changed<Proposed> {
        let mut was_quick = false;
        let mut drained = 0;
        for attempt in 0..DECISION_ATTEMPTS_MAX {
            // During a large reassignment, some partition changes during every draft. So a quick one is repeated
            // under the lock.
            let mut early_guard = if was_quick { Some(self.decision_lock.lock().await) } else { None };
            let begun = self.shard.sys.now();
            let (basis, (records, outcome)) = self.draft(permit, new_job(self)).await?;
            was_quick = self.shard.sys.now() < begun.plus_ms(DRAFT_UNDER_LOCK_MS_MAX);
            // Replicas may have caught up during the first drain, so that the next draft moves further leaders.
            if attempt <= 1
                && let Some(round) = Round::before(&basis.image, &records, &|| self.shard.sys.random())
                && round.partition_count() > drained
            {
                drained = round.partition_count();
                early_guard = None;
                self.drain(round, deadline).await;
            }
            let guard = match early_guard {
                Some(guard) => guard,
                None => self.decision_lock.lock().await,
            };
            if !self.basis()?.extends(&basis) {
                continue;
            }
            let count = records.len();
            let adopt: Job = Box::new(move |cluster, context| {
                if cluster.adopt(context, &basis.image, &records) {
                    (records, outcome)
                } else {
                    (Vec::new(), Box::new(Outdated))
                }
            });
            let proposed = self.propose(guard, how, count, adopt).await?;
            if !proposed.outcome.is::<Outdated>() {
                return Ok(proposed);
            }
        }
        Err(ChangeError::Busy)
    }

    /// Makes a decision on a helper thread, and changes nothing.
    pub(super) async fn draft(&self, permit: &Rc<MutexGuard>, job: Job) -> Changed<(Basis, Decided<Outcome>)> {
        let basis = self.basis()?;
        let (config, now) = self.settings_and_time();
        let mut cluster = self.cluster.borrow().clone();
        let limit_ms = DECISION_MS_MAX + basis.image.partition_count() as u64 / DECISION_PARTITIONS_PER_MS;
        let drafting = self.shard.sys.spawn_blocking(move || {
            let decided = job(&mut cluster, &Context::new(&basis.image, &config, now));
            (basis, decided)
        });
        self.queue.in_time(&self.shard.sys, permit, limit_ms, Box::pin(drafting)).await
    }

    /// Makes a decision under the lock, and proposes its records. `drafted` is their number, if that is known.
    pub(super) async fn propose(
        &self,
        _guard: MutexGuard,
        how: Proposal,
        drafted: usize,
        job: Job,
    ) -> Changed<Proposed> {
        let basis = self.basis()?;
        let (config, now) = self.settings_and_time();
        let wall = self.shard.sys.wall();
        let takes_members = self.shard.settings.config.takes_members();
        let is_large = drafted > INLINE_DECISION_RECORDS_MAX
            || basis.image.partition_count() + basis.image.brokers.len() > INLINE_DECISION_PARTITIONS_MAX;
        let decide = move |cluster: &mut ClusterControl| {
            let (records, outcome) = job(cluster, &Context::new(&basis.image, &config, now));
            for warning in cluster.take_warnings() {
                tracing::warn!("{warning}");
            }
            let events: Vec<_> = records.iter().filter_map(membership_event).collect();
            (basis.prepare(&records, how, wall), events, outcome)
        };
        let (prepared, events, outcome) = if is_large && takes_members {
            let mut cluster = self.cluster.borrow().clone();
            let (decided, cluster) = self.shard.sys.spawn_blocking(move || (decide(&mut cluster), cluster)).await;
            self.cluster.replace(cluster);
            // The leadership may have ended meanwhile.
            self.basis()?;
            decided
        } else {
            decide(&mut self.cluster.borrow_mut())
        };
        let has_records = !prepared.as_ref().is_ok_and(|records| records.is_empty());
        let commit = prepared.and_then(|records| self.quorum.propose(records));
        for (broker, what) in events.into_iter().filter(|_| commit.is_ok() && takes_members) {
            tracing::info!(%broker, "{what} a broker");
        }
        Ok(Proposed { has_records, commit, outcome })
    }

    fn basis(&self) -> Changed<Basis> {
        self.quorum.basis().filter(|_| self.is_active()).ok_or(ChangeError::NotController)
    }
}

impl Proposed {
    /// Waits for the commit. Returns `None` if the records were dropped, and the decision must be made again.
    pub(super) async fn committed(self) -> Changed<Option<Outcome>> {
        let committed = match self.commit {
            Ok(commit) => commit.await,
            Err(ProposeError::NotLeader) => Err(CommitError::NotLeader),
            Err(ProposeError::Outdated) => Err(CommitError::Dropped),
            Err(error @ (ProposeError::TooLarge | ProposeError::Encode(_))) => {
                return Err(ChangeError::Rejected(ApiError::new(ErrorCode::POLICY_VIOLATION, error.to_string())));
            }
            Err(error) => Err(CommitError::Failed(Arc::new(io::Error::other(error)))),
        };
        match committed {
            Ok(_) => Ok(Some(self.outcome)),
            Err(CommitError::Dropped) => Ok(None),
            Err(CommitError::NotLeader) => Err(ChangeError::NotController),
            Err(CommitError::Failed(error)) => {
                if self.has_records {
                    tracing::error!(%error, "metadata change could not be recorded");
                }
                Err(ChangeError::NotRecorded(error))
            }
        }
    }
}

/// The decisions that an operator looks for after a failure.
fn membership_event(record: &MetadataRecord) -> Option<(NodeId, &'static str)> {
    Some(match record {
        MetadataRecord::RegisterBroker(it) => (it.broker_id, "registering"),
        MetadataRecord::UnregisterBroker(it) => (it.broker_id, "unregistering"),
        MetadataRecord::BrokerRegistrationChange(it) if it.fenced > 0 => (it.broker_id, "fencing"),
        MetadataRecord::BrokerRegistrationChange(it) if it.fenced < 0 => (it.broker_id, "unfencing"),
        MetadataRecord::BrokerRegistrationChange(it) if it.in_controlled_shutdown > 0 => {
            (it.broker_id, "shutting down")
        }
        _ => return None,
    })
}
