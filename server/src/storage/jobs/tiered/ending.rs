//! The files of a log whose tiering has ended: the request to delete its objects, and the segments that it lacked.
//!
//! | step | on the device | a crash here leaves |
//! | --- | --- | --- |
//! | the segments are written as `.cleaned`, and synced | the log as it was | the same; a start removes those files |
//! | the indexes of the newest get their names, and that is synced | indexes without a `.log` | the same; a start removes them |
//! | its `.log` gets its name, and that is synced | a log that begins earlier | that log, which lacks the rest |
//!
//! The last two steps are repeated for each segment. Appends go on meanwhile.

use std::cell::Cell;
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use bytes::Bytes;
use corelane_core::base::{FilePosition, Offset};
use corelane_core::log::names::{FileStage, SegmentFileKind};
use corelane_core::partition::Segment;
use corelane_core::replication::{RefetchStep, RefetchedSegment};

use crate::storage::disk::{SEGMENT_FILES, path_of, remove_all, staged_path_of};
use crate::storage::log::{PartitionLog, State};
use crate::sys::{Class, OpenMode, Sys};

/// An empty file in the partition's directory. It outlives the topic's `remote.log.delete.on.disable`.
const DELETION_FILE: &str = "remote-deletion-requested";

/// Whether the user has given up the log's remote segments.
pub(in crate::storage) struct DeletionRequest {
    is_made: Cell<bool>,
    is_stored: Cell<bool>,
}

impl DeletionRequest {
    pub(in crate::storage) async fn read<S: Sys>(sys: &S, directory: &Path) -> io::Result<Self> {
        let is_stored = sys.read_file(directory.join(DELETION_FILE)).await?.is_some();
        Ok(Self { is_made: Cell::new(is_stored), is_stored: Cell::new(is_stored) })
    }
}

/// The segments that are to precede a log. Its owner must [discard](Self::discard) it at the end.
pub(crate) struct EarlierSegments<'a, S: Sys> {
    log: &'a Rc<PartitionLog<S>>,
    /// The base offset of the log's first segment.
    end: Offset,
    /// The base offsets of all files that were made.
    begun: Vec<Offset>,
    /// The `.log` of the last one, until it has ended.
    file: Option<S::File>,
    /// Each with the length of its transaction index.
    ended: Vec<(Segment, u64)>,
}

impl<S: Sys> PartitionLog<S> {
    pub(crate) fn is_deletion_requested(&self) -> bool {
        self.remote.as_ref().is_some_and(|remote| remote.deletion.is_made.get())
    }

    /// Makes or withdraws the request, and stores that in the background. The next call repeats a failed write.
    pub(crate) fn request_remote_deletion(self: &Rc<Self>, is_made: bool) {
        let Some(remote) = &self.remote else { return };
        remote.deletion.is_made.set(is_made);
        if remote.deletion.is_stored.get() == is_made || self.state() != State::Serving {
            return;
        }
        let this = Rc::clone(self);
        self.sys.spawn_as(Class::Light, "deletion request", async move {
            if let Err(error) = this.store_deletion_request().await {
                tracing::warn!(partition = %this.name, %error, "{DELETION_FILE} could not be changed; it is tried again");
            }
        });
    }

    async fn store_deletion_request(&self) -> io::Result<()> {
        let _guard = self.maintenance.lock().await;
        let request = &self.remote_part().deletion;
        let is_made = request.is_made.get();
        if !self.is_intact() || request.is_stored.get() == is_made {
            return Ok(());
        }
        let path = self.files.directory().join(DELETION_FILE);
        if is_made {
            self.files.open(path, OpenMode::Create).await?;
        } else {
            remove_all(&self.sys, [path]).await?;
        }
        self.sync_names().await?;
        request.is_stored.set(is_made);
        Ok(())
    }

    /// Whether earlier segments may be written now. They must not take the room of producers.
    pub(crate) fn takes_earlier_segments(&self) -> bool {
        self.machine.borrow().lacks_records()
            && self.state() == State::Serving
            && self.is_intact()
            && self.credit.borrow().floor().is_measured()
            && !self.is_near_floor()
            && !self.moving.is_copied.get()
    }

    /// Ends an interrupted local retention, so that the first segment begins at the local start.
    pub(crate) async fn settle_local_start(self: &Rc<Self>) -> io::Result<()> {
        let _guard = self.maintenance.lock().await;
        if self.is_intact() && self.machine.borrow().lacks_records() {
            self.remove_unneeded_segments().await?;
            self.machine.borrow_mut().reclaim_first_segment();
            self.notify_readers();
        }
        Ok(())
    }

    async fn sync_names(&self) -> io::Result<()> {
        self.writer.sync_directory().await.inspect_err(|error| self.fence("sync", error))
    }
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
                self.ended.push((segment, bytes));
                Ok(())
            }
        }
    }

    /// Puts the segments in front of the log.
    ///
    /// # Errors
    /// As above. The log may have got some of them.
    pub(crate) async fn prepend(&mut self) -> io::Result<()> {
        let log = self.log;
        while let Some((segment, transaction_index_bytes)) = self.ended.pop() {
            let _guard = log.maintenance.lock().await;
            self.check()?;
            let base = segment.base;
            let live = |kind| path_of(log.files.directory(), base, kind);
            log.end_listing();
            for kind in [SegmentFileKind::OffsetIndex, SegmentFileKind::TimeIndex] {
                log.sys.rename(self.path(base, kind), live(kind)).await?;
            }
            let kind = SegmentFileKind::TransactionIndex;
            if transaction_index_bytes > 0 {
                log.sys.rename(self.path(base, kind), live(kind)).await?;
            } else {
                remove_all(&log.sys, [live(kind)]).await?;
            }
            // Order: a start trusts the indexes of a segment that it finds.
            log.sync_names().await?;
            log.sys.rename(self.path(base, SegmentFileKind::Log), live(SegmentFileKind::Log)).await?;
            // Order: the leader deletes the remote copies once no replica reports a higher local start.
            log.sync_names().await?;
            let _write_guard = log.segment_lock.write().await;
            log.writer.transaction_indexes.replace(&[], base, transaction_index_bytes);
            log.machine.borrow_mut().prepend(segment);
            log.interrupt_readers();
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
        let first = self.log.machine.borrow().segments().first().map(|first| first.base);
        if self.log.takes_earlier_segments() && first == Some(self.end) {
            return Ok(());
        }
        Err(io::Error::other("the log has changed, is being moved, or its disk needs room"))
    }

    fn path(&self, base: Offset, kind: SegmentFileKind) -> PathBuf {
        staged_path_of(self.log.files.directory(), base, kind, FileStage::Cleaned)
    }

    async fn create(&self, base: Offset, kind: SegmentFileKind) -> io::Result<S::File> {
        let file = self.log.files.open(self.path(base, kind), OpenMode::Create).await?;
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
