//! Runs the [task](super::task) of any log without an allocation.
//!
//! That task nearly always ends at its first poll. So a shard keeps one future and its buffers, and gives it one log
//! after the other. If the future has to wait, it stays with that log as a real task, and the next log gets a new one.

use std::cell::RefCell;
use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use super::task::WriteGroup;
use crate::storage::log::PartitionLog;
use crate::sys::Sys;
use crate::task_sync::LocalBoxFuture;

pub(in crate::storage) struct TaskRunner<S: Sys> {
    /// The log in work. The future takes it when it is done, and [`run`](Self::run) if the future has to wait.
    log: Rc<RefCell<Option<Rc<PartitionLog<S>>>>>,
    future: LocalBoxFuture<'static, ()>,
}

impl<S: Sys> TaskRunner<S> {
    pub(in crate::storage) fn new() -> Self {
        let log = Rc::<RefCell<Option<Rc<PartitionLog<S>>>>>::default();
        let given = Rc::clone(&log);
        let future = Box::pin(async move {
            let mut group = WriteGroup::default();
            loop {
                let log = poll_fn(|_| given.borrow().clone().map_or(Poll::Pending, Poll::Ready)).await;
                log.drain_with(&mut group).await;
                if given.take().is_none() {
                    return;
                }
            }
        });
        Self { log, future }
    }

    /// Drains the queue of a log. Returns the runner if it is free again.
    pub(in crate::storage) fn run(mut self, log: &Rc<PartitionLog<S>>) -> Option<Self> {
        self.log.replace(Some(Rc::clone(log)));
        let _pending = self.future.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        if self.log.take().is_none() {
            return Some(self);
        }
        log.sys.spawn("append", self.future);
        None
    }
}
