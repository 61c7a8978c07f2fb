//! Runs the [task](super::task) of any log without an allocation.
//!
//! That task nearly always ends at its first poll. So a shard keeps one future and its buffers, and gives it one log
//! after the other. If the future has to wait, it stays with that log as a real task, and the next log gets a new one.

use std::cell::Cell;
use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use super::task::WriteGroup;
use crate::storage::log::locks::Appender;
use crate::sys::Sys;
use crate::task_sync::LocalBoxFuture;

pub(super) struct TaskRunner<S: Sys> {
    handover: Rc<Handover<S>>,
    future: LocalBoxFuture<'static, ()>,
}

struct Handover<S: Sys> {
    next: Cell<Option<Appender<S>>>,
    /// The future clears it when it is done with a log, and [`TaskRunner::run`] if the future has to wait.
    is_in_first_poll: Cell<bool>,
}

impl<S: Sys> TaskRunner<S> {
    pub(super) fn new() -> Self {
        let handover = Rc::new(Handover::<S> { next: Cell::new(None), is_in_first_poll: Cell::new(false) });
        let shared = Rc::clone(&handover);
        let future = Box::pin(async move {
            let mut group = WriteGroup::default();
            loop {
                let appender = poll_fn(|_| shared.next.take().map_or(Poll::Pending, Poll::Ready)).await;
                appender.drain_with(&mut group).await;
                if !shared.is_in_first_poll.take() {
                    return;
                }
            }
        });
        Self { handover, future }
    }

    /// Drains the queue of a log. Returns the runner if it is free again.
    pub(super) fn run(mut self, sys: &S, appender: Appender<S>) -> Option<Self> {
        self.handover.next.set(Some(appender));
        self.handover.is_in_first_poll.set(true);
        let _pending = self.future.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        if !self.handover.is_in_first_poll.take() {
            return Some(self);
        }
        sys.spawn("append", self.future);
        None
    }
}
