//! The proposers that wait for their records to be committed.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::io;
use std::rc::Rc;
use std::sync::Arc;

use corelane_core::base::Offset;

use super::Commit;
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
    /// This node does not lead any more. The next leader may still commit the records.
    #[error("this controller has lost the leadership")]
    NotLeader,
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
    pub(super) fn add(&self, first: Option<Offset>, end: Offset) -> Commit {
        let outcome = Rc::new(Slot::default());
        self.0.borrow_mut().push_back(Waiter { first, end, outcome: Rc::clone(&outcome) });
        Box::pin(outcome.take())
    }

    pub(super) fn commit(&self, committed_end: Offset) {
        let mut waiters = self.0.borrow_mut();
        let count = waiters.partition_point(|waiter| waiter.end <= committed_end);
        waiters.drain(..count).for_each(|waiter| waiter.outcome.fill(Ok(waiter.end)));
    }

    /// Ends all waits, because the leadership has ended.
    pub(super) fn end_all(&self) {
        self.0.take().into_iter().for_each(|waiter| waiter.outcome.fill(Err(CommitError::NotLeader)));
    }

    /// Ends the waits for records beyond `durable_end`, because the batch that ends at `batch_end` has failed.
    pub(super) fn refuse(&self, durable_end: Offset, batch_end: Offset, error: &Arc<io::Error>) {
        let mut waiters = self.0.borrow_mut();
        let durable = waiters.partition_point(|waiter| waiter.end <= durable_end);
        for Waiter { first, outcome, .. } in waiters.drain(durable..) {
            let is_in_batch = first.is_some_and(|first| first < batch_end);
            outcome.fill(Err(if is_in_batch { CommitError::Failed(Arc::clone(error)) } else { CommitError::Dropped }));
        }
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
            Poll::Ready(Err(CommitError::NotLeader)) => "deposed",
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
        waiters.refuse(Offset(4), Offset(7), &Arc::new(io::ErrorKind::StorageFull.into()));
        let states = [&mut split, &mut empty, &mut joined, &mut later].map(state);
        assert_eq!(states, ["failed", "dropped", "failed", "dropped"]);
    }
}
