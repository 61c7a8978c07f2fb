//! Changes the files of a log for a truncation. The table also has the steps of the layers above.
//!
//! | step | in the page cache | on the device | a crash here leaves |
//! | --- | --- | --- | --- |
//! | a log with entries in the journal is synced, and they are revoked | all | all | the old log |
//! | later segments are removed, the newest first | gone | there or gone | a log that ends earlier, or a gap, at which a start truncates |
//! | producer snapshots beyond the new end are removed, and the indexes of the last segment are renamed | gone | there or gone | the same |
//! | the `.log` is truncated | the good part | any length | the truncated log, which the next start syncs; or the old one, and the next fetch finds the same divergence |
//! | the `.log` and the directory are synced | the good part | the good part | the truncated log |
//! | the indexes get their names back | entries beyond the new end too | there or gone | the same; every recovery drops such entries |
//! | the state is rebuilt from the files, from the last producer snapshot on; indexes and leader epochs are shortened | | | the same |
//! | checkpoints beyond the new end are lowered | | the old or the new entries | the same; the next start lowers them |
//!
//! Without the sync, a loss of power could bring removed batches back in front of later ones. The leader compares only
//! the last epoch of a log, so it would not notice them. After a kill between the truncation and its sync, the missing
//! indexes show the next start that it must sync the segment.
//!
//! A truncation at the log's end removes no record. It only replaces the file of the leader epochs, and reads nothing.
//!
//! A full truncation removes all segments, syncs that, clears the leader epochs, and only then creates the new segment.
//! A crash leaves a shorter log with its epochs, or an empty one without any.
//!
//! A tiered log may [continue after remote records](Cut::BehindRemote). That is a full truncation with two more files.
//! The first epoch in its file is the log start, and the first segment is the local start:
//!
//! | step | on the device | a crash here leaves |
//! | --- | --- | --- |
//! | all segments and snapshots are removed, and the epochs are cleared | a part of the old log, or nothing | a shorter log, or an empty one; the leader sends it to the remote store again |
//! | the remote epochs and the producer snapshot are written and synced | those files, and no segment | an empty log at offset 0: a start drops the epochs and snapshots beyond its end |
//! | the new segment is created | the same, and perhaps its `.log` | that empty log, or the new state |
//! | the directory is synced, and the state is rebuilt from the files | the new state | the new state; only now does a fetch or a report name it |
//!
//! No file has the producers as of an offset between the two starts. A truncation there empties the log at its log
//! start, and the leader's next answer makes it install the remote state.
//!
//! The recovery point in the checkpoint file may lie beyond the new end. Other records will get those offsets, and a
//! start would assume that they are synced. So nothing is appended before the checkpoints are lowered.
//!
//! If a sync fails, the log is fenced. If another step fails, as on a full disk, the log takes no records and is
//! opened again from its files, as after a crash at that step. Until then, the state may count records that are gone,
//! so the replica neither leads nor fetches from another leader.

use std::io;

use bytes::Bytes;
use corelane_core::base::{FilePosition, Offset};
use corelane_core::log::epochs::LeaderEpochs;
use corelane_core::log::names::{FileStage, SegmentFile, SegmentFileKind};
use corelane_core::partition::{Extent, Segment};

use super::locks::Frozen;
use super::read::ReadHandle;
use crate::storage::disk::{open_active, path_of, remove_segment, staged_path_of};
use crate::sys::{OpenMode, Sys};
use crate::task_sync::LocalBoxFuture;

const INDEXES: [SegmentFileKind; 2] = [SegmentFileKind::TimeIndex, SegmentFileKind::OffsetIndex];

/// The records that a truncation removes.
#[derive(Clone, Copy)]
pub(in crate::storage) enum Cut<'a> {
    /// The records from this offset on, including the whole batch that contains it.
    From(Offset),
    /// All records and leader epochs. The log then starts and ends at this offset.
    All(Offset),
    /// All local records. The log then continues after the remote records, which end at this offset.
    BehindRemote(Offset, RemoteFiles<'a>),
}

/// The contents of the files that describe a log whose records are all in the remote store.
#[derive(Clone, Copy)]
pub(in crate::storage) struct RemoteFiles<'a> {
    pub(in crate::storage) epochs: &'a LeaderEpochs,
    pub(in crate::storage) producer_snapshot: &'a Bytes,
}

impl<S: Sys> Frozen<'_, S> {
    /// Changes the files. The state must then be [rebuilt](super::Writer::reload) from them, also after an error.
    pub(in crate::storage) async fn cut_files(&self, cut: Cut<'_>) -> io::Result<()> {
        assert!(self.lacks_token(), "{}: a replay would bring the removed records back", self.name);
        self.leave_direct_io(true).await?;
        self.release_reserved().await?;
        match cut {
            Cut::From(offset) => self.truncate_files(offset).await,
            Cut::All(start) => self.replace_all_segments(start, None).await,
            Cut::BehindRemote(end, files) => self.replace_all_segments(end, Some(files)).await,
        }
    }

    /// Replaces all segments with an empty one at `base`.
    #[inline(never)]
    fn replace_all_segments<'a>(
        &'a self,
        base: Offset,
        remote: Option<RemoteFiles<'a>>,
    ) -> LocalBoxFuture<'a, io::Result<()>> {
        Box::pin(async move {
            let directory = self.files.directory();
            let bases: Vec<Offset> = self.machine.borrow().segments().iter().map(|segment| segment.base).collect();
            for base in bases.into_iter().rev() {
                remove_segment(&self.sys, directory, base).await?;
            }
            self.remove_snapshots_beyond(Offset(-1)).await?;
            self.sync_directory_or_fence().await?;
            self.truncate_leader_epochs(Offset(0)).await?;
            if let Some(RemoteFiles { epochs, producer_snapshot }) = remote {
                // Order: without these files, a start would take the segment for the beginning of the log.
                let write_epochs = || self.leader_epoch_file.update(&self.sys, directory, epochs.clone());
                self.files.retry_opening(write_epochs).await?;
                let path = path_of(directory, base, SegmentFileKind::ProducerSnapshot);
                let file = self.files.open(path, OpenMode::Create).await?;
                self.sys.write_at(&file, FilePosition(0), vec![producer_snapshot.clone()]).await?;
                self.sys.sync_data(&file).await.inspect_err(|error| self.report_failed_sync(error))?;
                self.sync_directory_or_fence().await?;
            } else if self.has_remote_tier {
                // Order: a start refuses a tiered log whose epochs may be lost, and this one may be tiered by then.
                let create = || self.leader_epoch_file.create(&self.sys, directory);
                self.files.reserve().write(|| self.files.retry_opening(create)).await?;
            }
            self.files.retry_opening(|| open_active(&self.sys, directory, base)).await.map(drop)
        })
    }

    async fn truncate_files(&self, offset: Offset) -> io::Result<()> {
        let segments: Vec<Segment> = self.machine.borrow().segments().to_vec();
        let index = segments.iter().rposition(|segment| segment.base <= offset).unwrap_or(0);
        for later in segments.iter().skip(index + 1).rev() {
            remove_segment(&self.sys, self.files.directory(), later.base).await?;
        }
        self.remove_snapshots_beyond(offset).await?;
        let Some(segment) = segments.get(index) else { return Ok(()) };
        let path = |kind| path_of(self.files.directory(), segment.base, kind);
        let log =
            ReadHandle { file: self.files.open(path(SegmentFileKind::Log), OpenMode::Write).await?, segment: None };
        let extent =
            Extent { segment: segment.base, visible_bytes: segment.bytes, active: index + 1 == segments.len() };
        let first = self.replacer().find_batch(&log, extent, offset).await?;
        let end = first.map_or(FilePosition(segment.bytes), |batch| batch.position);
        // Order: a start syncs a segment that has no indexes.
        self.replacer().rename_to_deleted(segment.base, &INDEXES).await?;
        self.sys.truncate(&log.file, end.0).await?;
        self.sys.sync_data(&log.file).await.inspect_err(|error| self.report_failed_sync(error))?;
        // Order: once the indexes are back, a start no longer syncs the removal of the later segments.
        self.sync_directory_or_fence().await?;
        // Without its indexes, the recovery would read the segment from its start.
        for kind in INDEXES {
            let renamed = staged_path_of(self.files.directory(), segment.base, kind, FileStage::Deleted);
            match self.sys.rename(renamed, path(kind)).await {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }

    /// Removes the producer snapshots that know of records from `offset` on.
    async fn remove_snapshots_beyond(&self, offset: Offset) -> io::Result<()> {
        for entry in self.files.retry_opening(|| self.sys.list(self.files.directory().clone())).await? {
            if let Some(SegmentFile { base_offset, kind: SegmentFileKind::ProducerSnapshot, .. }) =
                SegmentFile::parse(&entry.name)
                && base_offset > offset
            {
                self.sys.remove_file(self.files.directory().join(entry.name)).await?;
            }
        }
        Ok(())
    }
}
