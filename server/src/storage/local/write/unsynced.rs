//! Everything of a log that may not be on the device yet, besides the active segment's file.
//!
//! The recovery point and a clean stop wait for the files listed here, because a start trusts everything that they
//! cover:
//!
//! | file | is listed |
//! | --- | --- |
//! | `.log`, `.index`, `.timeindex` | when its segment ends, and at a clean stop. After a loss of power, a start checks the active segment's indexes. |
//! | `.txnindex` | with each entry, before its marker counts as written |
//! | `.snapshot` | when it is written |
//! | all of them | by a recovery, if an earlier run [may have left them unsynced](left_by_crash) |
//! | the directory | with each new name, and by a recovery |
//!
//! Leader epochs, cleaned segments and the rebuilt indexes of older segments are synced before they get their names.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;

use corelane_core::base::{Monotonic, Offset};
use corelane_core::limits::UNSYNCED_BYTES_MAX;
use corelane_core::log::names::SegmentFileKind;

use crate::storage::disk::{path_of, sync_file};
use crate::storage::local::log_files::LogFiles;
use crate::storage::local::open_files::OpenFiles;
use crate::sys::{OpenMode, Sys};
use crate::task_sync::Permit;

/// Files of a log's directory, by the offset that names them.
pub(in crate::storage) type FileSet = BTreeSet<(Offset, SegmentFileKind)>;

/// The files and bytes that the next sync of a log must cover.
pub(in crate::storage) struct Unsynced<S: Sys> {
    /// Bytes that were appended since [`add_bytes`](Self::add_bytes) last asked for a producer snapshot.
    bytes: Cell<u64>,
    /// When the first record was written that no sync covers yet.
    since: Cell<Option<Monotonic>>,
    /// Bytes that were appended since the log was opened, and how many of them are on the device.
    appended_bytes: Cell<u64>,
    durable_bytes: Cell<u64>,
    syncing: Cell<SyncInFlight>,
    /// Logs of segments that have ended.
    ended_logs: RefCell<BTreeMap<Offset, EndedLog<S>>>,
    /// All other files.
    files: RefCell<FileSet>,
    /// The highest recovery point that relies on none of `files`.
    limit: Cell<Option<Offset>>,
    /// The limit for the files that the sync in flight has taken.
    syncing_limit: Cell<Option<Offset>>,
    /// The directory has names that are not on the device.
    has_new_names: Cell<bool>,
}

/// The `.log` of a segment that has ended. It stays open until it is synced.
struct EndedLog<S: Sys> {
    log: S::File,
    _permit: Permit,
}

/// The records that the sync in flight covers. The default stands for no sync.
#[derive(Clone, Copy, Default)]
struct SyncInFlight {
    /// The count of appended bytes when it began.
    appended_bytes: u64,
    /// When its oldest record was written.
    since: Option<Monotonic>,
}

impl<S: Sys> Unsynced<S> {
    /// For a log that was just opened: `files` and the directory's names may not be on the device.
    pub(in crate::storage::local) fn new(files: FileSet, durable: Offset) -> Self {
        Self {
            bytes: Cell::new(0),
            since: Cell::new(None),
            appended_bytes: Cell::new(0),
            durable_bytes: Cell::new(0),
            syncing: Cell::default(),
            ended_logs: RefCell::default(),
            limit: Cell::new((!files.is_empty()).then_some(durable)),
            syncing_limit: Cell::new(None),
            files: RefCell::new(files),
            has_new_names: Cell::new(true),
        }
    }

    /// Whether nothing but the active segment's file can need a sync.
    pub(in crate::storage::local) fn is_empty(&self) -> bool {
        !self.has_new_names.get() && self.limit().is_none() && self.ended_logs.borrow().is_empty()
    }

    /// Counts appended bytes. Returns true and resets the count once there are so many that a recovery would take long.
    pub(super) fn add_bytes(&self, bytes: u64) -> bool {
        self.appended_bytes.set(self.appended_bytes.get() + bytes);
        let bytes = self.bytes.get() + bytes;
        let is_much = bytes >= UNSYNCED_BYTES_MAX;
        self.bytes.set(if is_much { 0 } else { bytes });
        is_much
    }

    /// Notes that records were written at `now` which need a sync.
    pub(super) fn note_record(&self, now: Monotonic) {
        if self.since.get().is_none() {
            self.since.set(Some(now));
        }
    }

    /// Age of the oldest record that no sync covers.
    pub(in crate::storage::local) fn age_ms(&self, now: Monotonic) -> Option<u64> {
        self.since.get().map(|since| now.since_ns(since) / 1_000_000)
    }

    /// The recovery point must not pass this offset.
    pub(in crate::storage::local) fn limit(&self) -> Option<Offset> {
        self.syncing_limit.get().or(self.limit.get())
    }

    /// Lists files that have changed while the log was written up to `written`.
    pub(in crate::storage::local) fn add_files(
        &self,
        files: impl IntoIterator<Item = (Offset, SegmentFileKind)>,
        written: Offset,
    ) {
        self.files.borrow_mut().extend(files);
        self.limit.update(|limit| limit.or(Some(written)));
    }

    /// Follows a truncation, which can move the log's offsets in either direction.
    pub(in crate::storage::local) fn clamp_limit(&self, durable: Offset, written: Offset) {
        for limit in [&self.limit, &self.syncing_limit] {
            limit.update(|limit| limit.map(|limit| limit.clamp(durable, written)));
        }
    }

    /// Notes that the directory has a new name.
    pub(in crate::storage::local) fn add_name(&self) {
        self.has_new_names.set(true);
    }

    /// Keeps the `.log` of a segment that has ended open until it is synced.
    pub(super) fn add_ended_log(&self, base: Offset, log: S::File, permit: Permit) {
        self.ended_logs.borrow_mut().insert(base, EndedLog { log, _permit: permit });
    }

    /// Closes the logs of ended segments below `durable_segment`, the first that may not be on the device.
    pub(super) fn close_logs_below(&self, durable_segment: Offset) {
        self.ended_logs.borrow_mut().retain(|base, _| *base >= durable_segment);
    }

    /// Closes all logs of ended segments: no sync will follow.
    pub(in crate::storage::local) fn close_logs(&self) {
        self.ended_logs.borrow_mut().clear();
    }

    /// Begins a sync of the segments from `first` to `last`. Returns their logs.
    pub(super) fn begin_sync(&self, first: Offset, last: Offset, files: &LogFiles<S>) -> Vec<S::File> {
        self.syncing.set(SyncInFlight { appended_bytes: self.appended_bytes.get(), since: self.since.take() });
        let ended = self.ended_logs.borrow();
        let last_log = if ended.contains_key(&last) { None } else { files.log(last) };
        let ended = ended.range(first..).filter(|(base, _)| **base <= last);
        ended.map(|(_, ended)| ended.log.clone()).chain(last_log).collect()
    }

    /// Notes that the sync in flight has succeeded.
    pub(super) fn end_sync(&self) {
        self.note_on_device(self.syncing.take().appended_bytes);
    }

    pub(super) fn appended_bytes(&self) -> u64 {
        self.appended_bytes.get()
    }

    /// Notes that the first `bytes` of the appended bytes are on the device. Syncs, direct writes and the journal
    /// overtake each other.
    pub(super) fn note_on_device(&self, bytes: u64) {
        self.durable_bytes.update(|before| before.max(bytes));
    }

    /// The amount and age of the data that a loss of power would lose.
    pub(in crate::storage::local) fn report(&self, now: Monotonic) -> UnsyncedReport {
        let since = self.syncing.get().since.or(self.since.get());
        UnsyncedReport {
            bytes: self.appended_bytes.get() - self.durable_bytes.get(),
            age_ms: since.map_or(0, |since| now.since_ns(since) / 1_000_000),
        }
    }

    /// Syncs the indexes and snapshots.
    pub(super) async fn sync_files(&self, sys: &S, open_files: &OpenFiles<S>, directory: &Path) -> io::Result<()> {
        let files = self.files.take();
        let limit = self.limit.take();
        if files.is_empty() {
            return Ok(());
        }
        self.syncing_limit.set(limit);
        let _permit = open_files.permit_sync().await;
        for (base, kind) in files.iter().copied() {
            let path = path_of(directory, base, kind);
            if let Err(error) = sync_file(sys, open_files.open(sys, path, OpenMode::Write)).await {
                self.files.borrow_mut().extend(files);
                self.limit.set(self.syncing_limit.take());
                return Err(error);
            }
        }
        self.syncing_limit.set(None);
        Ok(())
    }

    /// Syncs the directory if it has new names.
    pub(super) async fn sync_names(&self, sys: &S, directory: &Path) -> io::Result<()> {
        if self.has_new_names.replace(false)
            && let Err(error) = sys.sync_directory(directory.to_owned()).await
        {
            self.has_new_names.set(true);
            return Err(error);
        }
        Ok(())
    }
}

/// Records that are not on the device, and that a loss of power would lose.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct UnsyncedReport {
    pub bytes: u64,
    /// Milliseconds since the first of them was written.
    pub age_ms: u64,
}

/// Selects the `files` of a log that a run without a clean stop may have left unsynced. After a kill they look right,
/// from the page cache.
pub(in crate::storage::local) fn left_by_crash(mut files: FileSet, recovery_point: Offset) -> FileSet {
    // A recovery point at the very end of a segment may be older than the roll.
    let first = files.iter().rfind(|(base, kind)| *kind == SegmentFileKind::Log && *base < recovery_point);
    let first = first.map_or(Offset(0), |(base, _)| *base);
    files.retain(|(base, _)| *base >= first);
    files
}

#[cfg(test)]
mod tests {
    use SegmentFileKind::{Log, OffsetIndex, ProducerSnapshot, TimeIndex, TransactionIndex};

    use super::*;

    #[test]
    fn a_crash_leaves_every_kind_of_file_from_the_segment_that_reaches_the_recovery_point() {
        let kinds = [Log, OffsetIndex, TimeIndex, TransactionIndex, ProducerSnapshot];
        let files = |bases: &[i64]| bases.iter().flat_map(|base| kinds.map(|kind| (Offset(*base), kind))).collect();
        let left = |recovery_point| left_by_crash(files(&[10, 20, 30]), Offset(recovery_point));
        assert_eq!(left(0), files(&[10, 20, 30]));
        assert_eq!(left(21), files(&[20, 30]));
        assert_eq!(left(30), files(&[20, 30]));
        assert_eq!(left(31), files(&[30]));
    }
}
