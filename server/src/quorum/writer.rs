//! The leader's task that appends proposed records, and tells the proposers the outcome.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::io;
use std::rc::Rc;
use std::sync::Arc;

use corelane_core::base::Offset;
use corelane_core::metadata::MetadataRecord;
use corelane_core::quorum::{Proposal, ProposeError};

use super::store::AppendFailure;
use super::{Commit, Quorum};
use crate::shard::ShardSys;
use crate::task_sync::Slot;

/// Why a proposal was not committed.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum CommitError {
    /// Its own batch was refused, or the sync of that batch failed.
    #[error(transparent)]
    Failed(Arc<io::Error>),
    /// None of its records was written, and the state that it was decided on is gone. The proposer decides again.
    #[error("an earlier change of the metadata could not be recorded")]
    Dropped,
}

/// The proposals that are not committed yet, in the order of the log.
#[derive(Default)]
pub(super) struct Waiters(RefCell<VecDeque<Waiter>>);

struct Waiter {
    /// The offset of its first record, if it has any.
    first: Option<Offset>,
    end: Offset,
    outcome: Rc<Slot<Result<Offset, CommitError>>>,
}

impl Waiters {
    fn add(&self, first: Option<Offset>, end: Offset) -> Commit {
        let outcome = Rc::new(Slot::default());
        self.0.borrow_mut().push_back(Waiter { first, end, outcome: Rc::clone(&outcome) });
        Box::pin(outcome.take())
    }

    fn commit(&self, committed_end: Offset) {
        let mut waiters = self.0.borrow_mut();
        let count = waiters.partition_point(|waiter| waiter.end <= committed_end);
        waiters.drain(..count).for_each(|waiter| waiter.outcome.fill(Ok(waiter.end)));
    }

    /// Ends the waits for records beyond `durable_end`, because the batch that ends at `batch_end` has failed.
    fn refuse(&self, durable_end: Offset, batch_end: Offset, error: io::Error) {
        let (mut waiters, error) = (self.0.borrow_mut(), Arc::new(error));
        let durable = waiters.partition_point(|waiter| waiter.end <= durable_end);
        for Waiter { first, outcome, .. } in waiters.drain(durable..) {
            let is_in_batch = first.is_some_and(|first| first < batch_end);
            outcome.fill(Err(if is_in_batch { CommitError::Failed(Arc::clone(&error)) } else { CommitError::Dropped }));
        }
    }
}

impl<S: ShardSys> Quorum<S> {
    /// Applies records to the proposed image and queues them for the log. Without records, this only waits for the
    /// earlier proposals.
    ///
    /// # Errors
    /// The records were rejected, and nothing was queued.
    pub(crate) fn propose(&self, records: &[MetadataRecord], how: Proposal) -> Result<Commit, ProposeError> {
        if records.is_empty() {
            return Ok(self.all_committed());
        }
        let mut leader = self.leading().ok_or(ProposeError::NotLeader)?;
        let first = leader.end_offset();
        let end = leader.propose(records, how, self.shard.sys.wall())?;
        self.queued.raise();
        Ok(self.waiters.add(Some(first), end))
    }

    /// Waits until a new proposal would be among the next records that are written.
    pub(crate) async fn without_backlog(&self) {
        while self.leading().is_some_and(|leader| leader.has_backlog()) {
            self.appended.next().await;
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

    /// Starts the writer, and waits for the records that open the epoch.
    pub(super) fn start_writing(self: &Rc<Self>) -> Commit {
        let first = self.committed().position.end_offset;
        let opened = self.waiters.add(Some(first), self.proposed().position.end_offset);
        let this = Rc::clone(self);
        self.shard.sys.spawn("metadata writer", async move {
            loop {
                let queued = this.queued.next();
                while this.write_next().await {}
                queued.await;
            }
        });
        opened
    }

    /// Appends one batch. Returns false if nothing is queued.
    async fn write_next(&self) -> bool {
        let next = self.leading().map(|mut leader| (leader.end_offset(), leader.next_append()));
        let (Some(store), Some((proposed_end, next))) = (self.store.get(), next) else { return false };
        let (batch_end, appended) = match next {
            Ok(None) => return false,
            Ok(Some(append)) => (append.end_offset, store.append(append).await),
            Err(error) => (proposed_end, Err(AppendFailure::Unknown(io::Error::other(error)))),
        };
        self.finish(batch_end, appended);
        self.appended.raise();
        self.run_housekeeping();
        true
    }

    fn finish(&self, batch_end: Offset, appended: Result<(), AppendFailure>) {
        let Some(mut leader) = self.leading() else { return };
        let error = match appended {
            Ok(()) => {
                leader.synced();
                self.shard.set_committed(Arc::clone(leader.committed()));
                self.waiters.commit(leader.committed().position.end_offset);
                return self.advanced.raise();
            }
            Err(AppendFailure::Refused(error)) => {
                leader.refused();
                error
            }
            Err(AppendFailure::Unknown(error)) => {
                leader.fail();
                // A single node goes on serving records. In a cluster, nobody would be fenced or elected any more.
                if self.shard.settings.config.takes_members() {
                    self.fail(format!(
                        "the metadata log has failed: {error}; check its disk, and start the node again"
                    ));
                }
                error
            }
        };
        self.waiters.refuse(leader.durable_end(), batch_end, error);
    }
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Poll, Waker};

    use super::*;

    fn state(commit: &mut Commit) -> &'static str {
        match commit.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Pending => "waits",
            Poll::Ready(Ok(_)) => "committed",
            Poll::Ready(Err(CommitError::Failed(_))) => "failed",
            Poll::Ready(Err(CommitError::Dropped)) => "dropped",
        }
    }

    #[test]
    fn only_the_proposals_in_a_refused_batch_fail() {
        let waiters = Waiters::default();
        let add = |first: Option<i64>, end| waiters.add(first.map(Offset), Offset(end));
        let (mut early, mut split, mut empty) = (add(Some(0), 2), add(Some(2), 6), add(None, 6));
        let (mut joined, mut later) = (add(Some(6), 7), add(Some(7), 8));
        waiters.commit(Offset(4));
        assert_eq!([&mut early, &mut split].map(state), ["committed", "waits"]);
        waiters.refuse(Offset(4), Offset(7), io::ErrorKind::StorageFull.into());
        let states = [&mut split, &mut empty, &mut joined, &mut later].map(state);
        assert_eq!(states, ["failed", "dropped", "failed", "dropped"]);
    }
}
