//! The results of the batches of one request. They share one list and one waiting task.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Poll, Waker};

use super::AppendResult;

/// Collects results in the order of their [slots](Self::slot). It can be used again after [`take`](Self::take), if
/// all of them had come.
#[derive(Default)]
pub(crate) struct AppendResults(Rc<State>);

#[derive(Default)]
struct State {
    results: RefCell<Vec<Option<AppendResult>>>,
    missing: Cell<usize>,
    waker: Cell<Option<Waker>>,
}

/// Receives the result of one batch.
pub(crate) struct ResultSlot {
    state: Rc<State>,
    index: usize,
}

impl AppendResults {
    pub(crate) fn with_capacity(batches: usize) -> Self {
        Self(Rc::new(State { results: RefCell::new(Vec::with_capacity(batches)), ..State::default() }))
    }

    pub(crate) fn slot(&self) -> ResultSlot {
        let mut results = self.0.results.borrow_mut();
        results.push(None);
        self.0.missing.update(|missing| missing + 1);
        ResultSlot { state: Rc::clone(&self.0), index: results.len() - 1 }
    }

    /// Waits until every slot is filled.
    pub(crate) fn complete(&self) -> impl Future<Output = ()> {
        poll_fn(|context| {
            if self.0.missing.get() == 0 {
                return Poll::Ready(());
            }
            self.0.waker.set(Some(context.waker().clone()));
            Poll::Pending
        })
    }

    /// Hands over the results that have come. Later ones are dropped.
    pub(crate) fn take<T>(&self, read: impl FnOnce(std::vec::Drain<'_, Option<AppendResult>>) -> T) -> T {
        self.0.waker.take();
        let mut results = self.0.results.borrow_mut();
        let taken = read(results.drain(..));
        if self.0.missing.get() > 0 {
            // Free the memory: an unfilled slot keeps the list alive for as long as its partition lacks replicas.
            results.shrink_to_fit();
        }
        taken
    }
}

impl ResultSlot {
    pub(crate) fn fill(self, result: AppendResult) {
        let Self { state, index } = self;
        if let Some(slot) = state.results.borrow_mut().get_mut(index) {
            *slot = Some(result);
        }
        state.missing.update(|missing| missing - 1);
        if state.missing.get() == 0
            && let Some(waker) = state.waker.take()
        {
            waker.wake();
        }
    }
}
