//! An event that tasks can wait for.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::task::{Poll, Waker};

/// Clones share their state.
#[derive(Clone, Default)]
pub struct Signal(Rc<Inner>);

#[derive(Default)]
struct Inner {
    raised: Cell<bool>,
    waiting: RefCell<Vec<Waker>>,
}

impl Signal {
    pub fn raise(&self) {
        self.0.raised.set(true);
        self.0.waiting.take().into_iter().for_each(Waker::wake);
    }

    /// Resets the signal for the next round.
    pub fn lower(&self) {
        self.0.raised.set(false);
    }

    #[must_use]
    pub fn is_raised(&self) -> bool {
        self.0.raised.get()
    }

    /// Resolves once the signal is raised.
    pub async fn wait(&self) {
        std::future::poll_fn(|context| {
            if self.is_raised() {
                return Poll::Ready(());
            }
            self.0.waiting.borrow_mut().push(context.waker().clone());
            Poll::Pending
        })
        .await;
    }
}
