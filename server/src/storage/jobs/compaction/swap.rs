//! Replaces a group of segments with its cleaned copy.

use std::io;

use corelane_core::base::Offset;
use corelane_core::log::names::{FileStage, SegmentFileKind};

use super::pass::{Pass, PassError};
use crate::storage::disk::{SEGMENT_FILES, remove_all, staged_path_of};
use crate::storage::local::CleanedSegment;
use crate::sys::Sys;

impl<S: Sys> Pass<'_, S> {
    /// Replaces the segments at `bases` with a cleaned segment.
    pub(super) async fn swap_in(&self, bases: &[Offset], cleaned: CleanedSegment) -> Result<(), PassError> {
        let base = cleaned.segment.base;
        let kinds = cleaned.kinds();
        self.end_listing();
        if let Err(error) = self.mark_complete(base, &kinds).await {
            for stage in [FileStage::Swap, FileStage::Cleaned] {
                self.remove_copy(base, stage).await?;
            }
            return Err(error.into());
        }
        // The swap is committed: after a crash, the next start would finish it.
        let swapped = async {
            let deleted = self.maintenance.replace_segments(bases, &cleaned, &kinds).await?;
            self.local.sync_directory().await?;
            io::Result::Ok(deleted)
        };
        match swapped.await {
            Ok(deleted) => Ok(self.maintenance.remove_after_delay(deleted).await?),
            Err(error) => {
                self.fence("the exchange of cleaned segments", &error);
                Err(PassError::Interrupted)
            }
        }
    }

    /// Marks a cleaned segment as complete by renaming its files to `.swap`.
    async fn mark_complete(&self, base: Offset, kinds: &[SegmentFileKind]) -> io::Result<()> {
        let staged = |kind, stage| staged_path_of(self.local.files.directory(), base, kind, stage);
        for kind in kinds.iter().copied() {
            self.sys.rename(staged(kind, FileStage::Cleaned), staged(kind, FileStage::Swap)).await?;
        }
        self.local.sync_directory().await
    }

    /// Removes the files of a copy, because a start or a later pass would take them for a part of another one.
    pub(super) async fn remove_copy(&self, base: Offset, stage: FileStage) -> Result<(), PassError> {
        // Order: the `.log` goes last. Files without one would be taken for the rest of an interrupted swap.
        let files =
            SEGMENT_FILES.into_iter().rev().map(|kind| staged_path_of(self.local.files.directory(), base, kind, stage));
        let Err(error) = remove_all(&self.sys, files).await else { return Ok(()) };
        self.fence("the removal of a copy", &error);
        Err(PassError::Interrupted)
    }
}
