//! Takes proposals, and runs the tasks that change the replica's files: the log, and `quorum-state`.
//!
//! The two files have a task each, so that a log on a full disk holds no vote back.

use std::io;
use std::rc::Rc;
use std::sync::Arc;

use corelane_control::quorum::{Basis, Prepared, ProposeError, Replica};
use corelane_core::base::Offset;
use corelane_core::limits::RESUME_INTERVAL_MS;

use super::store::AppendFailure;
use super::{Commit, Quorum};
use crate::error_hints::WithRemedy;
use crate::shard::ShardSys;

impl<S: ShardSys> Quorum<S> {
    pub(crate) fn basis(&self) -> Option<Basis> {
        self.replica().basis()
    }

    /// Queues records for the log. Without records, this only waits for the earlier proposals.
    ///
    /// # Errors
    /// The records were rejected, and nothing was queued.
    pub(crate) fn propose(&self, records: Prepared) -> Result<Commit, ProposeError> {
        let (first, end) = self.without_effects(|replica| (replica.end_offset(), replica.propose_prepared(records)));
        let end = end?;
        if end == first {
            return Ok(self.all_committed());
        }
        self.driven.raise();
        Ok(self.waiters.add(Some(first), end))
    }

    /// Waits until a new proposal would be among the next records that are written.
    pub(crate) async fn without_backlog(&self) {
        while self.replica().has_backlog() {
            self.advanced.next().await;
        }
    }

    /// Waits for everything that was proposed so far.
    pub(super) fn all_committed(&self) -> Commit {
        let proposed_end = self.proposed().position.end_offset;
        if proposed_end == self.committed().position.end_offset {
            return Box::pin(std::future::ready(Ok(proposed_end)));
        }
        self.waiters.add(None, proposed_end)
    }

    pub(super) fn start_writing(self: &Rc<Self>) {
        let this = Rc::clone(self);
        self.shard.sys.spawn("metadata writer", async move {
            loop {
                while this.append_next().await || this.copy_next().await {
                    this.run_housekeeping();
                }
                this.driven.next().await;
            }
        });
        if self.shard.has_controller() {
            self.shard.sys.spawn("quorum state", Rc::clone(self).keep_state());
        }
    }

    async fn keep_state(self: Rc<Self>) {
        let mut has_warned = false;
        while !self.shard.stopping.get() {
            let written = self.write_state().await;
            if let Err(error) = &written {
                if !has_warned {
                    let error = WithRemedy(error);
                    tracing::error!(%error, "quorum-state cannot be written, so this node does not vote");
                }
                self.drive(Replica::write_failed);
                self.pause().await;
            } else if self.replica().is_state_written() {
                self.driven.next().await;
            }
            has_warned = written.is_err();
        }
    }

    /// Writes `quorum-state`, if it has changed.
    pub(super) async fn write_state(&self) -> io::Result<()> {
        let Some((state, text)) = self.replica().unwritten_state() else { return Ok(()) };
        self.watched(self.store().write_state(text)).await?;
        self.drive(|replica| replica.state_written(state));
        Ok(())
    }

    async fn pause(&self) {
        self.shard.sys.sleep_until(self.shard.sys.now().plus_ms(RESUME_INTERVAL_MS)).await;
    }

    /// Appends one batch of the leader. Returns false if none is due.
    async fn append_next(&self) -> bool {
        let (proposed_end, next) = self.without_effects(|replica| (replica.end_offset(), replica.next_append()));
        let (batch_end, appended) = match next {
            Ok(None) => return false,
            Ok(Some(append)) => {
                // The append has a timeout.
                self.driven.raise();
                let batch_end = append.end_offset;
                let appended = self.watched(self.store().append(append)).await;
                if !self.replica().is_appending() {
                    // It has hung, and is a follower's change now.
                    return true;
                }
                (batch_end, appended)
            }
            Err(error) => (proposed_end, Err(AppendFailure::Unknown(io::Error::other(error)))),
        };
        match appended {
            Ok(()) => self.drive(Replica::synced),
            Err(failure) => self.append_failed(batch_end, failure).await,
        }
        true
    }

    async fn append_failed(&self, batch_end: Offset, failure: AppendFailure) {
        let (is_opening, durable_end) = (self.active_epoch().is_none(), self.status().log_end);
        let (error, consequence): (_, fn(&mut Replica)) = match failure {
            AppendFailure::Withheld(error) if self.take_resignation() => {
                // The senders repeat their requests to the next leader.
                self.waiters.end_all();
                (Arc::new(error), Replica::resign)
            }
            AppendFailure::Withheld(error) => (Arc::new(error), |_| {}),
            AppendFailure::Refused(error) => (Arc::new(error), Replica::resign),
            AppendFailure::Unknown(error) => {
                // A single node goes on serving records. In a cluster, nobody would be fenced or elected any more.
                if self.shard.settings.config.takes_members() {
                    self.fail_log(&error);
                }
                (Arc::new(error), Replica::fail)
            }
        };
        self.waiters.refuse(durable_end, batch_end, &error);
        self.drive(|replica| {
            replica.refused();
            consequence(replica);
        });
        self.opening_error.replace(is_opening.then_some(error));
        self.advanced.raise();
        if is_opening {
            self.pause().await;
        }
    }

    /// Makes one change of a follower's log. Returns false if none is due.
    async fn copy_next(&self) -> bool {
        let next = self.replica().next_change();
        let Some(change) = next.filter(|_| !self.shard.stopping.get()) else { return false };
        match self.watched(self.store().copy(change)).await {
            Ok(()) => self.drive(Replica::changed),
            Err(AppendFailure::Unknown(error)) => {
                self.fail_log(&error);
                self.without_effects(Replica::fail);
                return false;
            }
            Err(AppendFailure::Refused(_) | AppendFailure::Withheld(_)) => {
                self.drive(Replica::write_failed);
                self.pause().await;
            }
        }
        true
    }

    fn fail_log(&self, error: &io::Error) {
        if self.fault.borrow().is_none() {
            self.fail(format!("the metadata log has failed: {error}; check its disk, and start the node again"));
        }
    }
}
