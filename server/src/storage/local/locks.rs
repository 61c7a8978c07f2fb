//! A lock over the files of a log's segments: many readers, or one task that replaces or removes files.
//!
//! An index lookup reads the index and then the log beside it, with waits in between. If a cleaned segment replaced the
//! old one meanwhile, the index would not fit the log. A result stays valid after the lookup, because it holds the open
//! file.
//!
//! A writer holds the lock for a few renames and at most one sync of the directory. Readers that come meanwhile wait.

use std::cell::Cell;

use crate::task_sync::Signal;

/// The lock of one log.
#[derive(Default)]
pub(in crate::storage) struct SegmentLock {
    readers: Cell<usize>,
    has_writer: Cell<bool>,
    changed: Signal,
}

impl SegmentLock {
    /// Waits until no writer holds the lock or waits for it.
    pub(in crate::storage) async fn read(&self) -> ReadGuard<'_> {
        while self.has_writer.get() {
            self.changed.next().await;
        }
        self.readers.set(self.readers.get() + 1);
        ReadGuard(self)
    }

    /// Keeps new readers out and waits for those that are there. Only the holder of the maintenance mutex calls
    /// this, so there is one writer at a time.
    pub(in crate::storage) async fn write(&self) -> WriteGuard<'_> {
        self.has_writer.set(true);
        let guard = WriteGuard(self);
        while self.readers.get() > 0 {
            self.changed.next().await;
        }
        guard
    }
}

/// Held while files are looked up and read.
pub(in crate::storage) struct ReadGuard<'a>(&'a SegmentLock);

impl Drop for ReadGuard<'_> {
    fn drop(&mut self) {
        self.0.readers.set(self.0.readers.get() - 1);
        if self.0.has_writer.get() {
            self.0.changed.raise();
        }
    }
}

/// Held while files are replaced or removed.
pub(in crate::storage) struct WriteGuard<'a>(&'a SegmentLock);

impl Drop for WriteGuard<'_> {
    fn drop(&mut self) {
        self.0.has_writer.set(false);
        self.0.changed.raise();
    }
}
