//! The four locks of a log. Work that needs one is a method of its guard.
//!
//! | lock | guard | keeps out | for |
//! | --- | --- | --- | --- |
//! | append | [`Writer`] | every other writer | writing to the active segment, and ending it |
//! | maintenance | [`Maintenance`] | every other task that removes or replaces files | retention, compaction |
//! | syncs | [`SoleWriter`], from the first two | the task that syncs | writing everything out |
//! | segments | [`Reader`], or [`Replacer`] from a `Maintenance` | replacers, or readers | looking up records, or renaming their files |
//!
//! A [`Frozen`] holds all four. Each guard can only be made from the earlier ones, which fixes their order. The first
//! two locks have no fixed order: a failed write holds the append lock and waits for maintenance, and retention holds
//! maintenance and waits for a roll. So any other task takes both through `PartitionLog::exclusive`, which never waits
//! for one while it holds the other.

use std::cell::Cell;
use std::ops::Deref;
use std::rc::Rc;

use super::LocalLog;
use crate::sys::Sys;
use crate::task_sync::{Mutex, MutexGuard, Signal};

#[derive(Default)]
pub(super) struct Locks {
    append: Cell<AppendLock>,
    /// Another task waits for the append lock, and gets it directly from the current writer.
    has_next_writer: Cell<bool>,
    writer_ended: Signal,
    maintenance: Mutex,
    readers: Cell<usize>,
    /// A [`Replacer`] exists, or waits for the readers.
    has_replacer: Cell<bool>,
    segments_released: Signal,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum AppendLock {
    /// No batch is queued.
    #[default]
    Free,
    /// Batches are queued, and the write batcher will take the lock for them.
    Deferred,
    Held,
}

/// The guard of the append lock. It must be [released](Self::release), because queued batches wait for that.
#[must_use]
pub(in crate::storage) struct Writer<S: Sys>(Rc<LocalLog<S>>);

/// Access to segments whose files stay as they are.
///
/// An index lookup reads the index and then the `.log` beside it, with waits in between. If a cleaned segment replaced
/// the old one meanwhile, the index would not fit. A result stays valid afterwards, because it holds the open file.
pub(in crate::storage) struct Segments<S: Sys>(Rc<LocalLog<S>>);

/// The shared guard of the segment lock.
pub(in crate::storage) struct Reader<S: Sys>(Segments<S>);

/// The guard of the maintenance mutex. Only its holder changes ended segments, so it reads them without a lock.
pub(in crate::storage) struct Maintenance<S: Sys> {
    segments: Segments<S>,
    _guard: MutexGuard,
}

/// The exclusive guard of the segment lock. Readers wait for it, so it is held only for a few renames and syncs.
pub(in crate::storage) struct Replacer<'a, S: Sys>(&'a Maintenance<S>);

/// The guard of a writer that also excludes syncs and maintenance.
pub(in crate::storage) struct SoleWriter<'a, S: Sys> {
    writer: &'a Writer<S>,
    maintenance: &'a Maintenance<S>,
}

/// The guard of all locks: no other task writes, syncs, cleans or reads.
pub(in crate::storage) struct Frozen<'a, S: Sys> {
    writer: &'a SoleWriter<'a, S>,
    replacer: Replacer<'a, S>,
}

impl<S: Sys> LocalLog<S> {
    pub(in crate::storage) fn has_writer(&self) -> bool {
        self.locks.append.get() == AppendLock::Held
    }

    /// Leaves the append lock to the write batcher. Returns false if it was deferred already.
    pub(in crate::storage) fn defer_writer(&self) -> bool {
        assert!(!self.has_writer(), "only a lock that nobody holds can be deferred");
        self.locks.append.replace(AppendLock::Deferred) != AppendLock::Deferred
    }

    /// Takes the append lock unless it is held.
    pub(in crate::storage) fn try_writer(self: &Rc<Self>) -> Option<Writer<S>> {
        (self.locks.append.replace(AppendLock::Held) != AppendLock::Held).then(|| Writer(Rc::clone(self)))
    }

    /// Takes the append lock if it was left to the write batcher.
    pub(in crate::storage) fn deferred_writer(self: &Rc<Self>) -> Option<Writer<S>> {
        if self.locks.append.get() == AppendLock::Deferred { self.try_writer() } else { None }
    }

    /// Takes the append lock if no batch is queued.
    pub(in crate::storage) fn idle_writer(self: &Rc<Self>) -> Option<Writer<S>> {
        if self.locks.append.get() == AppendLock::Free { self.try_writer() } else { None }
    }

    /// Takes the append lock at the latest after the next write, also from a log that is never idle.
    pub(in crate::storage) async fn next_writer(self: &Rc<Self>) -> Writer<S> {
        if let Some(writer) = self.idle_writer() {
            return writer;
        }
        assert!(!self.locks.has_next_writer.replace(true), "only one move of a log runs at a time");
        while self.locks.has_next_writer.get() {
            self.locks.writer_ended.next().await;
        }
        Writer(Rc::clone(self))
    }

    /// Waits until no append is queued or being written. A busy log may never get there.
    pub(crate) async fn appends_drained(&self) {
        while self.locks.append.get() != AppendLock::Free {
            self.locks.writer_ended.next().await;
        }
    }

    pub(in crate::storage) async fn maintenance(self: &Rc<Self>) -> Maintenance<S> {
        Maintenance { _guard: self.locks.maintenance.lock().await, segments: Segments(Rc::clone(self)) }
    }

    /// Whether a task holds the maintenance mutex or waits for it.
    pub(in crate::storage) fn is_maintained(&self) -> bool {
        self.locks.maintenance.is_locked()
    }

    /// Waits until no replacer holds the segment lock or waits for it.
    pub(in crate::storage) async fn reader(self: &Rc<Self>) -> Reader<S> {
        while self.locks.has_replacer.get() {
            self.locks.segments_released.next().await;
        }
        self.locks.readers.update(|readers| readers + 1);
        Reader(Segments(Rc::clone(self)))
    }
}

impl<S: Sys> Writer<S> {
    /// Hands the lock to the next writer if one waits, or frees it if the queue `is_drained`. Otherwise it returns the
    /// guard.
    pub(in crate::storage) fn release(self, is_drained: bool) -> Option<Self> {
        if !self.locks.has_next_writer.take() {
            if !is_drained {
                return Some(self);
            }
            self.locks.append.set(AppendLock::Free);
        }
        self.locks.writer_ended.raise();
        None
    }

    /// Waits until no sync is in flight. Sync requests have no effect while the returned guard exists.
    pub(in crate::storage) async fn pause_syncs<'a>(&'a self, maintenance: &'a Maintenance<S>) -> SoleWriter<'a, S> {
        assert!(Rc::ptr_eq(self, maintenance), "both guards are of one log");
        self.sync_task.hold().await;
        SoleWriter { writer: self, maintenance }
    }
}

impl<S: Sys> Maintenance<S> {
    /// Blocks new readers, and waits until the current ones have finished.
    pub(super) async fn exclude_readers(&self) -> Replacer<'_, S> {
        assert!(!self.locks.has_replacer.replace(true), "a holder of the maintenance mutex excludes readers once");
        let replacer = Replacer(self);
        while self.locks.readers.get() > 0 {
            self.locks.segments_released.next().await;
        }
        replacer
    }
}

impl<S: Sys> SoleWriter<'_, S> {
    pub(in crate::storage) async fn freeze(&self) -> Frozen<'_, S> {
        Frozen { writer: self, replacer: self.maintenance.exclude_readers().await }
    }
}

impl<S: Sys> Frozen<'_, S> {
    pub(super) fn replacer(&self) -> &Replacer<'_, S> {
        &self.replacer
    }
}

impl<S: Sys> Drop for Reader<S> {
    fn drop(&mut self) {
        self.locks.readers.update(|readers| readers - 1);
        if self.locks.has_replacer.get() {
            self.locks.segments_released.raise();
        }
    }
}

impl<S: Sys> Drop for Replacer<'_, S> {
    fn drop(&mut self) {
        self.locks.has_replacer.set(false);
        self.locks.segments_released.raise();
    }
}

impl<S: Sys> Drop for SoleWriter<'_, S> {
    fn drop(&mut self) {
        self.sync_task.release();
    }
}

/// Implements `Deref`, so that a guard has all methods of the weaker guard inside it.
macro_rules! includes {
    ($guard:ty, $field:tt: $weaker:ty) => {
        impl<'a, S: Sys> Deref for $guard {
            type Target = $weaker;

            fn deref(&self) -> &Self::Target {
                &self.$field
            }
        }
    };
}

includes!(Writer<S>, 0: Rc<LocalLog<S>>);
includes!(Segments<S>, 0: Rc<LocalLog<S>>);
includes!(Reader<S>, 0: Segments<S>);
includes!(Maintenance<S>, segments: Segments<S>);
includes!(Replacer<'a, S>, 0: Maintenance<S>);
includes!(SoleWriter<'a, S>, writer: Writer<S>);
includes!(Frozen<'a, S>, writer: SoleWriter<'a, S>);
