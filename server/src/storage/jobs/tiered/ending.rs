//! The files of a log whose tiering has ended: the request to delete its objects, and the segments that it lacked.
//!
//! | step | on the device | a crash here leaves |
//! | --- | --- | --- |
//! | the segments are written as `.cleaned`, and synced | the log as it was | the same; a start removes those files |
//! | the indexes of the newest get their names, and that is synced | indexes without a `.log` | the same; a start removes them |
//! | its `.log` gets its name, and that is synced | a log that begins earlier | that log, which lacks the rest |
//!
//! The last two steps are repeated for each segment. Appends go on meanwhile.

use std::io;
use std::path::PathBuf;
use std::rc::Rc;

use bytes::Bytes;
use corelane_core::base::{FilePosition, Offset};
use corelane_core::log::names::{FileStage, SegmentFileKind};
use corelane_core::partition::Partition;
use corelane_core::replication::{RefetchStep, RefetchedSegment};

use crate::storage::disk::{SEGMENT_FILES, remove_all, staged_path_of};
use crate::storage::local::CleanedSegment;
use crate::storage::log::{DELETION_FILE, PartitionLog};
use crate::storage::state::State;
use crate::sys::{Class, OpenMode, Sys};

/// The segments that are to precede a log. Always call [`discard`](Self::discard) at the end, which removes unused
/// files.
pub(crate) struct EarlierSegments<'a, S: Sys> {
    log: &'a Rc<PartitionLog<S>>,
    /// The base offset of the log's first segment.
    end: Offset,
    /// The base offsets of all files that were made.
    begun: Vec<Offset>,
    /// The `.log` of the segment that is being written.
    file: Option<S::File>,
    ended: Vec<CleanedSegment>,
}

/// Makes or withdraws the request to delete the log's remote segments, and stores that in the background. The next call
/// repeats a failed write.
pub(crate) fn request_remote_deletion<S: Sys>(log: &Rc<PartitionLog<S>>, is_made: bool) {
    if log.remote.is_none() {
        return;
    }
    log.jobs.deletion.is_made.set(is_made);
    if log.jobs.deletion.is_stored.get() == is_made || log.state() != State::Serving {
        return;
    }
    let this = Rc::clone(log);
    log.sys.spawn_as(Class::Light, "deletion request", async move {
        if let Err(error) = store_deletion_request(&this).await {
            tracing::warn!(partition = %this.name, %error, "{DELETION_FILE} could not be changed; it is tried again");
        }
    });
}

/// Whether earlier segments may be written now. They must not use up the disk space that producers need.
pub(crate) fn takes_earlier_segments<S: Sys>(log: &PartitionLog<S>) -> bool {
    log.machine().lacks_records()
        && log.state() == State::Serving
        && log.is_intact()
        && log.local.files.disk().floor().is_measured()
        && !log.local.is_near_floor()
        && !log.jobs.moving.is_copied.get()
}

/// Ends an interrupted local retention, so that the first segment begins at the local start.
pub(crate) async fn settle_local_start<S: Sys>(log: &Rc<PartitionLog<S>>) -> io::Result<()> {
    let maintenance = log.local.maintenance().await;
    if log.is_intact() && log.machine().lacks_records() {
        maintenance.remove_unneeded_segments().await?;
        log.machine.change(Partition::reclaim_first_segment);
        log.notify_readers();
    }
    Ok(())
}

impl<'a, S: Sys> EarlierSegments<'a, S> {
    pub(crate) fn new(log: &'a Rc<PartitionLog<S>>, end: Offset) -> Self {
        Self { log, end, begun: Vec::new(), file: None, ended: Vec::new() }
    }

    /// # Errors
    /// A file cannot be written, or the log has changed.
    pub(crate) async fn perform(&mut self, step: RefetchStep) -> io::Result<()> {
        self.check()?;
        let log = self.log;
        match step {
            RefetchStep::Append { base, position, batches } => {
                let file = self.log_file(base).await?;
                log.sys.write_at(&file, position, vec![batches]).await
            }
            RefetchStep::End(RefetchedSegment { segment, offset_index, time_index, transaction_index }) => {
                let file = self.log_file(segment.base).await?;
                self.file = None;
                log.sys.sync_data(&file).await?;
                self.write_index(segment.base, SegmentFileKind::OffsetIndex, offset_index).await?;
                self.write_index(segment.base, SegmentFileKind::TimeIndex, time_index).await?;
                let bytes = transaction_index.len() as u64;
                if bytes > 0 {
                    self.write_index(segment.base, SegmentFileKind::TransactionIndex, transaction_index).await?;
                }
                self.ended.push(CleanedSegment { segment, transaction_index_bytes: bytes });
                Ok(())
            }
        }
    }

    /// Puts the segments in front of the log.
    ///
    /// # Errors
    /// A file cannot be renamed or synced, or the log has changed. Some segments may already be part of the log.
    pub(crate) async fn prepend(&mut self) -> io::Result<()> {
        let log = self.log;
        while let Some(fetched) = self.ended.pop() {
            let maintenance = log.local.maintenance().await;
            self.check()?;
            let base = fetched.segment.base;
            log.end_listing();
            maintenance.prepend(fetched).await?;
            self.end = base;
            self.begun.pop();
        }
        Ok(())
    }

    /// Removes the files that have not become a part of the log.
    pub(crate) async fn discard(self) -> io::Result<()> {
        // The directory of a closed log may belong to another topic by now.
        for base in self.begun.iter().filter(|_| self.log.state() != State::Closed) {
            remove_all(&self.log.sys, SEGMENT_FILES.map(|kind| self.path(*base, kind))).await?;
        }
        Ok(())
    }

    fn check(&self) -> io::Result<()> {
        let first = self.log.machine().segments().first().map(|first| first.base);
        if takes_earlier_segments(self.log) && first == Some(self.end) {
            return Ok(());
        }
        Err(io::Error::other("the log has changed, is being moved, or its disk needs room"))
    }

    fn path(&self, base: Offset, kind: SegmentFileKind) -> PathBuf {
        staged_path_of(self.log.local.files.directory(), base, kind, FileStage::Cleaned)
    }

    async fn create(&self, base: Offset, kind: SegmentFileKind) -> io::Result<S::File> {
        let file = self.log.local.files.open(self.path(base, kind), OpenMode::Create).await?;
        self.log.sys.truncate(&file, 0).await?;
        Ok(file)
    }

    async fn log_file(&mut self, base: Offset) -> io::Result<S::File> {
        if let Some(file) = &self.file {
            return Ok(file.clone());
        }
        self.begun.push(base);
        let file = self.create(base, SegmentFileKind::Log).await?;
        Ok(self.file.insert(file).clone())
    }

    async fn write_index(&self, base: Offset, kind: SegmentFileKind, contents: Bytes) -> io::Result<()> {
        let file = self.create(base, kind).await?;
        if !contents.is_empty() {
            self.log.sys.write_at(&file, FilePosition(0), vec![contents]).await?;
        }
        self.log.sys.sync_data(&file).await
    }
}

async fn store_deletion_request<S: Sys>(log: &PartitionLog<S>) -> io::Result<()> {
    let _maintenance = log.local.maintenance().await;
    let request = &log.jobs.deletion;
    let is_made = request.is_made.get();
    if !log.is_intact() || request.is_stored.get() == is_made {
        return Ok(());
    }
    let path = log.local.files.directory().join(DELETION_FILE);
    if is_made {
        log.local.files.open(path, OpenMode::Create).await?;
    } else {
        remove_all(&log.sys, [path]).await?;
    }
    log.local.sync_directory_or_fence().await?;
    request.is_stored.set(is_made);
    Ok(())
}
