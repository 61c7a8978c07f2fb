//! Bounds how many files the logs of a shard hold open, besides the one that each of them appends to.
//!
//! | file | open | bound |
//! | --- | --- | --- |
//! | the `.log` of the active segment | always | one a partition |
//! | the `.log` of a segment that has ended | until it is on the device, so that no writeback error is missed | [`ENDED_LOGS_MAX`]; one more segment waits to end |
//! | files that a roll, a sync or a search needs | for a moment | [`FILES_AT_ONCE_MAX`] of each kind on a shard |
//! | files that readers, the cleaner and the indexes need | until others are needed | [`MachineLimits::cached_files`], the oldest closed first |
//! | a `.log` that has left that cache while a response holds it | until it is sent; other readers share it | as many again; beyond that, a consumer's fetch gets few ended segments |
//!
//! An operation that runs out of descriptors closes the cached files: at once on its own shard, and with the next
//! housekeeping on the others.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::path::PathBuf;
use std::rc::{Rc, Weak};

use corelane_core::base::Offset;
use corelane_core::limits::{
    ENDED_LOGS_MAX, ENDED_LOGS_OF_A_SHARD_MIN, FILES_AT_ONCE_MAX, MachineLimits, OPEN_RETRY_MS_MAX, OPEN_WAIT_MS_MAX,
};

use super::log_files::LogFiles;
use crate::error_hints::lacks_descriptors;
use crate::sys::{OpenMode, Sys};
use crate::task_sync::{Permit, Semaphore};

/// The address of a log's [`LogFiles`], and the base offset of a segment.
type SegmentKey = (usize, Offset);

/// The files that the logs of a shard hold open.
pub(crate) struct OpenFiles<S: Sys> {
    /// Segments with files that can be closed, in the order in which these were opened.
    opened: RefCell<VecDeque<OpenedSegment<S>>>,
    opened_max: usize,
    /// Segments that have left `opened` while their `.log` was in use.
    in_use: RefCell<BTreeMap<SegmentKey, Weak<LogFiles<S>>>>,
    ended_logs: Rc<Semaphore>,
    rolls: Rc<Semaphore>,
    syncs: Rc<Semaphore>,
    searches: Rc<Semaphore>,
    /// The process ran out of descriptors, and the other shards were not notified yet.
    was_short: Cell<bool>,
}

struct OpenedSegment<S: Sys> {
    files: Weak<LogFiles<S>>,
    base: Offset,
}

/// The permits that a roll needs.
pub(super) struct RollPermits {
    /// Held until the `.log` of the ended segment is synced.
    pub(super) ended_log: Permit,
    /// Held until the roll is complete.
    pub(super) roll: Permit,
}

impl<S: Sys> OpenFiles<S> {
    pub(crate) fn new(machine: MachineLimits, shards: u16) -> Rc<Self> {
        Rc::new(Self {
            opened: RefCell::default(),
            opened_max: machine.cached_files(shards),
            in_use: RefCell::default(),
            ended_logs: Rc::default(),
            rolls: Rc::default(),
            syncs: Rc::default(),
            searches: Rc::default(),
            was_short: Cell::new(false),
        })
    }

    /// Waits until one more segment may be rolled.
    pub(super) async fn permit_roll(&self, sys: &S) -> RollPermits {
        let ended_logs_max = (ENDED_LOGS_MAX / usize::from(sys.shards())).max(ENDED_LOGS_OF_A_SHARD_MIN);
        // Order: the wait for `ended_log` lasts until a sync, so it must not hold a `roll` permit.
        let ended_log = self.ended_logs.acquire(ended_logs_max).await;
        let roll = self.rolls.acquire(FILES_AT_ONCE_MAX).await;
        RollPermits { ended_log, roll }
    }

    /// Waits until one more sync may open files.
    pub(super) async fn permit_sync(&self) -> Permit {
        self.syncs.acquire(FILES_AT_ONCE_MAX).await
    }

    /// Waits until one more search may open files. Take this permit before a [`Reader`](super::Reader).
    pub(in crate::storage) async fn permit_search(&self) -> Permit {
        self.searches.acquire(FILES_AT_ONCE_MAX).await
    }

    /// Whether responses may hold further files.
    pub(in crate::storage) fn has_room_for_responses(&self) -> bool {
        self.in_use.borrow().len() < self.opened_max
    }

    /// Closes the files that have left the cache, and are no longer in use.
    pub(crate) fn close_released(&self) {
        self.in_use.borrow_mut().retain(|(_, base), files| files.upgrade().is_some_and(|it| it.close_unneeded(*base)));
    }

    /// Notes that files of a segment were opened, and closes those of the oldest segments above the bound.
    pub(super) fn note_opened(&self, files: &Rc<LogFiles<S>>, base: Offset) {
        self.opened.borrow_mut().push_back(OpenedSegment { files: Rc::downgrade(files), base });
        self.close_oldest(self.opened_max);
    }

    /// Closes the files of the oldest segments until `segments_max` are left.
    fn close_oldest(&self, segments_max: usize) {
        let mut opened = self.opened.borrow_mut();
        while opened.len() > segments_max {
            let Some(OpenedSegment { files, base }) = opened.pop_front() else { return };
            if files.upgrade().is_some_and(|files| files.close_unneeded(base)) {
                self.in_use.borrow_mut().insert((files.as_ptr().addr(), base), files);
            }
        }
    }

    /// Closes all files that can be opened again when they are needed.
    pub(crate) fn close_unneeded(&self) {
        self.close_released();
        self.close_oldest(0);
    }

    /// Frees descriptors if `error` says that the process has none left.
    pub(crate) fn close_files_after(&self, error: &io::Error) {
        if lacks_descriptors(error) {
            self.free_descriptors();
        }
    }

    /// Closes the cached files of this shard, and notes that the other shards should close theirs.
    pub(crate) fn free_descriptors(&self) {
        self.close_unneeded();
        self.was_short.set(true);
    }

    /// Whether the process ran out of descriptors since the last call. The other shards should then close files too.
    pub(crate) fn take_shortage(&self) -> bool {
        self.was_short.take()
    }

    /// Runs an operation that opens files. While the process has no descriptor left, frees some and repeats the
    /// operation, for at most [`OPEN_WAIT_MS_MAX`].
    pub(crate) async fn retry<T, F>(&self, sys: &S, operation: impl Fn() -> F) -> io::Result<T>
    where
        F: Future<Output = io::Result<T>>,
    {
        let deadline = sys.now().plus_ms(OPEN_WAIT_MS_MAX);
        let mut wait_ms = 1;
        loop {
            match operation().await {
                Err(error) if lacks_descriptors(&error) && sys.now() < deadline => self.close_files_after(&error),
                result => return result,
            }
            // Helper threads close the files, so their descriptors are not free at once.
            sys.sleep_until(sys.now().plus_ms(wait_ms)).await;
            wait_ms = (2 * wait_ms).min(OPEN_RETRY_MS_MAX);
        }
    }

    /// Opens a file, and waits for a descriptor as [`retry`](Self::retry) does.
    pub(in crate::storage) async fn open(&self, sys: &S, path: PathBuf, mode: OpenMode) -> io::Result<S::File> {
        self.retry(sys, || sys.open(path.clone(), mode)).await
    }
}
