//! Runs the [task](super::task) of any log without allocating its future.
//!
//! A shard keeps such futures and their buffers, and gives each one log after the other. The task usually ends at its
//! first poll. If it has to wait, as for a tail journal, a real task polls the future until it is done with that log.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use corelane_core::limits::IDLE_APPEND_TASKS_MAX;

use super::task::WriteGroup;
use crate::storage::log::locks::Appender;
use crate::sys::Sys;
use crate::task_sync::LocalBoxFuture;

/// The futures of a shard that have no log.
pub(super) struct TaskRunners<S: Sys>(Rc<RefCell<Vec<TaskRunner<S>>>>);

struct TaskRunner<S: Sys> {
    handover: Rc<Handover<S>>,
    future: LocalBoxFuture<'static, ()>,
}

struct Handover<S: Sys> {
    next: Cell<Option<Appender<S>>>,
    is_done: Cell<bool>,
}

impl<S: Sys> TaskRunners<S> {
    pub(super) fn new() -> Self {
        Self(Rc::default())
    }

    /// Drains the queue of a log.
    pub(super) fn run(&self, sys: &S, appender: Appender<S>) {
        let mut runner = self.0.borrow_mut().pop().unwrap_or_else(TaskRunner::new);
        runner.handover.next.set(Some(appender));
        if runner.poll(&mut Context::from_waker(Waker::noop())).is_ready() {
            return self.keep(runner);
        }
        let this = Self(Rc::clone(&self.0));
        sys.spawn("append", async move {
            poll_fn(|context| runner.poll(context)).await;
            this.keep(runner);
        });
    }

    fn keep(&self, runner: TaskRunner<S>) {
        let idle = &mut *self.0.borrow_mut();
        if idle.len() < IDLE_APPEND_TASKS_MAX {
            idle.push(runner);
        }
    }
}

impl<S: Sys> TaskRunner<S> {
    fn new() -> Self {
        let handover = Rc::new(Handover::<S> { next: Cell::new(None), is_done: Cell::new(false) });
        let shared = Rc::clone(&handover);
        let future = Box::pin(async move {
            let mut group = WriteGroup::default();
            loop {
                let appender = poll_fn(|_| shared.next.take().map_or(Poll::Pending, Poll::Ready)).await;
                appender.drain_with(&mut group).await;
                shared.is_done.set(true);
            }
        });
        Self { handover, future }
    }

    /// Ready once the log is done.
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let _never_ready = self.future.as_mut().poll(context);
        if self.handover.is_done.take() { Poll::Ready(()) } else { Poll::Pending }
    }
}
