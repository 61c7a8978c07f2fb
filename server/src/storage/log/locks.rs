//! The guards for work on a whole log. `local::locks` has the locks themselves, and their order.

use std::ops::Deref;
use std::rc::Rc;

use super::PartitionLog;
use crate::storage::local::{Maintenance, SoleWriter, Writer};
use crate::sys::{Class, Sys};

/// The one task that takes batches from a log's queue. It must end with [`drain`](Self::drain) or
/// [`resume`](Self::resume), which release the append lock.
#[must_use]
pub(in crate::storage) struct Appender<S: Sys> {
    log: Rc<PartitionLog<S>>,
    pub(super) writer: Writer<S>,
}

/// Holds the append lock and the maintenance mutex, so no other task changes the log's files.
#[must_use]
pub(in crate::storage) struct Exclusive<S: Sys> {
    appender: Appender<S>,
    pub(in crate::storage) maintenance: Maintenance<S>,
}

/// Says how to treat the batches that are queued when a task asks for [`PartitionLog::exclusive`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::storage) enum Backlog {
    /// They are written first. A log that is never idle keeps the task waiting.
    Written,
    /// They wait for the task.
    Held,
}

impl<S: Sys> PartitionLog<S> {
    pub(in crate::storage) fn appender(self: &Rc<Self>, writer: Writer<S>) -> Appender<S> {
        Appender { log: Rc::clone(self), writer }
    }

    /// Takes the append lock if no batch is queued.
    pub(in crate::storage) fn idle_appender(self: &Rc<Self>) -> Option<Appender<S>> {
        let writer = self.local.idle_writer()?;
        self.schedule_housekeeping();
        Some(self.appender(writer))
    }

    /// Takes both locks. It never waits for one while it holds the other, because that could deadlock.
    pub(in crate::storage) async fn exclusive(self: &Rc<Self>, backlog: Backlog) -> Exclusive<S> {
        loop {
            if backlog == Backlog::Written {
                self.local.appends_drained().await;
            }
            let maintenance = self.local.maintenance().await;
            if let Some(appender) = self.idle_appender() {
                return Exclusive { appender, maintenance };
            }
            drop(maintenance);
            if backlog == Backlog::Held {
                let appender = self.appender(self.local.next_writer().await);
                self.schedule_housekeeping();
                if !self.local.is_maintained() {
                    return appender.into_exclusive().await;
                }
                appender.resume();
            }
        }
    }
}

impl<S: Sys> Appender<S> {
    /// Waits for the maintenance mutex. Call it only if the mutex is free or the log no longer serves. Otherwise its
    /// holder could be waiting for a roll, which needs the append lock.
    pub(super) async fn into_exclusive(self) -> Exclusive<S> {
        Exclusive { maintenance: self.local.maintenance().await, appender: self }
    }

    pub(in crate::storage) fn writer(&self) -> &Writer<S> {
        &self.writer
    }

    /// Handles the queued batches in a task of its own.
    pub(in crate::storage) fn resume(self) {
        self.sys.clone().spawn_as(Class::Light, "append", self.drain());
    }

    /// Releases the lock if the queue is drained, or if another task waits for it.
    pub(super) fn release(self) -> Option<Self> {
        let Self { log, writer } = self;
        Some(Self { writer: writer.release(log.queue.is_drained())?, log })
    }
}

impl<S: Sys> Exclusive<S> {
    /// Releases the maintenance mutex.
    pub(in crate::storage) fn into_appender(self) -> Appender<S> {
        self.appender
    }

    /// Waits for running syncs, and holds back new ones. [`SoleWriter::freeze`] then locks out readers too.
    pub(in crate::storage) async fn pause_syncs(&self) -> SoleWriter<'_, S> {
        self.writer().pause_syncs(&self.maintenance).await
    }
}

impl<S: Sys> Deref for Appender<S> {
    type Target = Rc<PartitionLog<S>>;

    fn deref(&self) -> &Self::Target {
        &self.log
    }
}

impl<S: Sys> Deref for Exclusive<S> {
    type Target = Appender<S>;

    fn deref(&self) -> &Self::Target {
        &self.appender
    }
}
