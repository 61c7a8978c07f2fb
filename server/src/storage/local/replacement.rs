//! Puts finished segments into a log: in place of others after a cleaning, or in front of the first.

use std::io;
use std::path::PathBuf;

use corelane_core::base::Offset;
use corelane_core::log::names::{FileStage, SegmentFileKind};
use corelane_core::partition::Segment;

use super::locks::{Maintenance, Replacer};
use crate::storage::disk::{SEGMENT_FILES, path_of, remove_all, staged_path_of};
use crate::sys::Sys;

/// A segment whose files are complete and synced, as `.cleaned`.
pub(in crate::storage) struct CleanedSegment {
    pub(in crate::storage) segment: Segment,
    /// Length of its `.txnindex`; there is no such file if this is 0.
    pub(in crate::storage) transaction_index_bytes: u64,
}

impl CleanedSegment {
    /// The kinds of files that the segment has.
    pub(in crate::storage) fn kinds(&self) -> Vec<SegmentFileKind> {
        let has =
            |kind: &SegmentFileKind| *kind != SegmentFileKind::TransactionIndex || self.transaction_index_bytes > 0;
        SEGMENT_FILES.into_iter().filter(has).collect()
    }
}

impl<S: Sys> Maintenance<S> {
    /// Replaces the files, and the segments in the partition's state, while no reader looks anything up. Returns the
    /// paths of the files that are out of the log.
    pub(in crate::storage) async fn replace_segments(
        &self,
        bases: &[Offset],
        cleaned: &CleanedSegment,
        kinds: &[SegmentFileKind],
    ) -> io::Result<Vec<PathBuf>> {
        let base = cleaned.segment.base;
        let replacer = self.exclude_readers().await;
        let mut deleted = Vec::new();
        for other in bases.iter().copied().filter(|other| *other != base) {
            deleted.extend(replacer.rename_to_deleted(other, &SEGMENT_FILES).await?);
        }
        if !deleted.is_empty() {
            self.sync_directory().await?;
        }
        // Where the cleaned segment lacks a file, nothing overwrites the old one, so that is renamed too.
        let missing: Vec<SegmentFileKind> = SEGMENT_FILES.into_iter().filter(|kind| !kinds.contains(kind)).collect();
        deleted.extend(replacer.rename_to_deleted(base, &missing).await?);
        for kind in kinds.iter().copied() {
            let swap = staged_path_of(self.files.directory(), base, kind, FileStage::Swap);
            self.sys.rename(swap, path_of(self.files.directory(), base, kind)).await?;
        }
        for old in bases.iter().copied() {
            self.files.close(old);
        }
        self.transaction_indexes.replace(bases, base, cleaned.transaction_index_bytes);
        self.machine.change(|machine| machine.replace(bases, cleaned.segment));
        self.tell(|log| log.files_replaced());
        Ok(deleted)
    }

    /// Puts a segment in front of the others. It must end where they begin.
    pub(in crate::storage) async fn prepend(
        &self,
        CleanedSegment { segment, transaction_index_bytes }: CleanedSegment,
    ) -> io::Result<()> {
        let base = segment.base;
        // The offset comes from another broker.
        if self.machine.borrow().segments().first().is_some_and(|first| base >= first.base) {
            return Err(io::Error::other(format!("the fetched segment at {base} does not precede the log")));
        }
        let live = |kind| path_of(self.files.directory(), base, kind);
        let rename =
            |kind| self.sys.rename(staged_path_of(self.files.directory(), base, kind, FileStage::Cleaned), live(kind));
        for kind in [SegmentFileKind::OffsetIndex, SegmentFileKind::TimeIndex] {
            rename(kind).await?;
        }
        if transaction_index_bytes > 0 {
            rename(SegmentFileKind::TransactionIndex).await?;
        } else {
            remove_all(&self.sys, [live(SegmentFileKind::TransactionIndex)]).await?;
        }
        // Order: a start trusts the indexes of a segment that it finds.
        self.sync_directory_or_fence().await?;
        rename(SegmentFileKind::Log).await?;
        // Order: the leader deletes the remote copies once no replica reports a higher local start.
        self.sync_directory_or_fence().await?;
        let _readers_wait = self.exclude_readers().await;
        self.transaction_indexes.replace(&[], base, transaction_index_bytes);
        self.machine.change(|machine| machine.prepend(segment));
        self.tell(|log| log.files_replaced());
        Ok(())
    }
}

impl<S: Sys> Replacer<'_, S> {
    /// Takes files of a segment out of the log by renaming them, as far as they exist. Returns their new paths.
    pub(super) async fn rename_to_deleted(&self, base: Offset, kinds: &[SegmentFileKind]) -> io::Result<Vec<PathBuf>> {
        let mut renamed = Vec::new();
        for kind in kinds.iter().copied() {
            let deleted = staged_path_of(self.files.directory(), base, kind, FileStage::Deleted);
            let rename = || self.sys.rename(path_of(self.files.directory(), base, kind), deleted.clone());
            match self.files.reserve().write(rename).await {
                Ok(()) => renamed.push(deleted),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(error),
            }
        }
        Ok(renamed)
    }
}
