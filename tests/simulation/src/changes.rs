//! A condition variable for simulated tasks.

use std::cell::RefCell;
use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Poll, Waker};

use corelane_core::base::Monotonic;

use crate::executor::{Executor, Group};

/// Wakes all waiters at each change. Clones share their state.
#[derive(Clone)]
pub struct Changes {
    executor: Executor,
    waiting: Rc<RefCell<Vec<Waker>>>,
}

impl Changes {
    #[must_use]
    pub fn new(executor: &Executor) -> Self {
        Self { executor: executor.clone(), waiting: Rc::default() }
    }

    /// Wakes all waiters.
    pub fn announce(&self) {
        self.waiting.take().into_iter().for_each(Waker::wake);
    }

    /// Resolves with the first `Some` that `ready` returns, or with `None` at the deadline.
    pub async fn wait<T>(&self, deadline: Option<Monotonic>, mut ready: impl FnMut() -> Option<T>) -> Option<T> {
        if let Some(deadline) = deadline {
            let changes = self.clone();
            let wait_ns = deadline.since_ns(self.executor.now());
            self.executor.after(Group::TEST, wait_ns, move || changes.announce());
        }
        poll_fn(|context| {
            if let Some(value) = ready() {
                return Poll::Ready(Some(value));
            }
            if deadline.is_some_and(|deadline| self.executor.now() >= deadline) {
                return Poll::Ready(None);
            }
            self.waiting.borrow_mut().push(context.waker().clone());
            Poll::Pending
        })
        .await
    }
}
