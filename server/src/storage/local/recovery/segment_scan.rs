//! Scans one segment in a recovery: truncates a tail that a crash has torn, refuses other damage, and repairs the
//! indexes.

use std::io;
use std::path::Path;

use bytes::Bytes;
use corelane_core::base::{FilePosition, Offset, Timestamp};
use corelane_core::limits::{CACHED_INDEX_ENTRIES, RECOVERY_CHUNK_BYTES};
use corelane_core::log::PreviousRun;
use corelane_core::log::index::{
    IndexBuilder, IndexOptions, OFFSET_ENTRY_BYTES, TIME_ENTRY_BYTES, TimeIndex, UnwrittenEntries,
};
use corelane_core::log::names::SegmentFileKind;
use corelane_core::log::recovery::{
    CrashScope, Damage, Gaps, IndexFiles, ScanDepth, ScanEnd, ScanStep, SegmentFacts, SegmentScan,
};
use corelane_core::partition::{LogSettings, Segment};
use corelane_core::record::header::HEADER_BYTES;
use corelane_core::record::{BatchHeader, EndMarker};

use crate::storage::disk::{corruption_remedy, path_of, remove_segments_durably, unusable_log};
use crate::sys::{OpenMode, Sys};

/// A segment to scan.
pub(super) struct SegmentToScan<'a> {
    pub(super) directory: &'a Path,
    pub(super) base: Offset,
    pub(super) settings: &'a LogSettings,
    /// The scan reports batches from here on.
    pub(super) from: Offset,
    /// Batches from here on must have the right checksum. `None` if the segment is trusted and scanned for its
    /// producers only.
    pub(super) checksums_from: Option<Offset>,
    /// Both of its index files exist.
    pub(super) has_indexes: bool,
    /// The later segments. If there are none, appends will go on in this one.
    pub(super) later: &'a [SegmentFacts],
    pub(super) scope: CrashScope,
}

/// A segment that was scanned.
pub(super) struct ScannedSegment<S: Sys> {
    pub(super) segment: Segment,
    /// Its `.log`.
    pub(super) log: S::File,
    pub(super) index: IndexBuilder,
    pub(super) next_offset: Offset,
    /// The segment was truncated, and the later ones were removed.
    pub(super) is_truncated: bool,
}

impl SegmentToScan<'_> {
    /// Scans the segment, truncates a tail that a crash has torn, and repairs the index files. Returns `None` if it has
    /// removed a batch that it had reported, so that the recovery must begin again.
    pub(super) async fn run<S: Sys>(
        &self,
        sys: &S,
        on_batch: &mut impl FnMut(&BatchHeader, Option<EndMarker>),
        repair_aborts: impl AsyncFnOnce(Offset) -> io::Result<()>,
    ) -> io::Result<Option<ScannedSegment<S>>> {
        let log = sys.open(path_of(self.directory, self.base, SegmentFileKind::Log), OpenMode::Create).await?;
        let file_bytes = sys.len(&log)?;
        // Order: missing indexes are created after the scan. The next start would trust a refused segment that has
        // empty ones.
        let index_files = if self.has_indexes { Some(self.open_indexes(sys).await?) } else { None };
        let mut entries = match &index_files {
            Some(files) => self.read_indexes(sys, files, FilePosition(file_bytes)).await?,
            None => IndexEntries::default(),
        };
        let mut is_trusted = self.checksums_from.is_none();
        let from =
            if is_trusted { self.from } else { self.from.min(self.scope.indexed_to(self.base, entries.files())) };
        let scan = loop {
            let mut scan = SegmentScan::new(
                self.base,
                FilePosition(file_bytes),
                ScanDepth { from, checksums_from: self.checksums_from.unwrap_or(Offset(i64::MAX)) },
                self.settings.index,
                entries.files(),
            );
            match scan_batches(sys, &log, &mut scan, on_batch).await? {
                // The scan checks the index entry first, so it has not reported any batch yet.
                ScanEnd::WrongIndex => {
                    entries = IndexEntries::default();
                    is_trusted = false;
                }
                ScanEnd::Whole | ScanEnd::Damaged(_) => break scan,
            }
        };
        let good_end = scan.good_end();
        let next_offset = scan.next_offset();
        let damage = scan.damage();
        if let Some(raised) = self.judge(sys, &log, &scan).await? {
            self.truncate_at_damage(sys, &log, raised).await?;
            return Ok(None);
        }
        if let Some(damage) = damage {
            self.truncate_at_damage(sys, &log, damage).await?;
        }
        // Order: once the other indexes exist, no start looks for the aborts again.
        repair_aborts(next_offset).await?;
        let is_truncated = damage.is_some();
        let mut index = scan.into_index();
        index.set_evicted(entries.offsets.skipped, entries.times.skipped);
        if is_trusted && !is_truncated {
            // The index files are on the device and the next start trusts them, so they stay as they are.
            let segment = trusted_segment(sys, self.directory, self.base).await?;
            return Ok(Some(ScannedSegment { segment, log, index, next_offset, is_truncated }));
        }
        if !self.later.is_empty() && !is_truncated {
            index.finish();
        }
        if !is_truncated && self.later.first().is_some_and(|next| self.scope.is_trusted_up_to(next.base_offset)) {
            self.replace_indexes(sys, &entries, index.take_unwritten()).await?;
        } else {
            let unwritten = index.take_unwritten();
            let OpenIndexes { offsets, times } = match index_files {
                Some(files) => files,
                None => self.open_indexes(sys).await?,
            };
            // Order: the time index goes first, because a recovery detects an extra time entry but not a missing one.
            replace_tail(sys, &times, unwritten.time_position, unwritten.time_entries).await?;
            replace_tail(sys, &offsets, unwritten.offset_position, unwritten.offset_entries).await?;
        }

        let header = sys.read_at(&log, FilePosition(0), HEADER_BYTES).await?;
        let first_timestamp =
            BatchHeader::parse_stored(&header).map_or(Timestamp::NONE, |header| header.max_timestamp());
        let segment = Segment {
            bytes: good_end.0,
            first_timestamp,
            largest: index.largest(),
            ..Segment::new(self.base, sys.wall())
        };
        Ok(Some(ScannedSegment { segment, log, index, next_offset, is_truncated }))
    }

    /// Refuses the log unless it may be truncated at what the scan has found. Returns the last batch that the scan has
    /// accepted, if that must go because its offsets are too high.
    async fn judge<S: Sys>(&self, sys: &S, log: &S::File, scan: &SegmentScan) -> io::Result<Option<Damage>> {
        if let Some(found) = scan.damage().or_else(|| scan.overlap(self.later.first()?.base_offset)) {
            let mut raised = scan.raised_batch(found);
            if let Some(suspected) = raised
                && begins_intact(sys, log, suspected).await?
            {
                raised = None;
            }
            // Order: a wrong offset would make the damage behind it seem to lie beyond all that was synced.
            for damage in raised.into_iter().chain([found]) {
                self.refuse_unless_torn(sys, log, damage).await?;
            }
            if raised.is_some() {
                return Ok(raised);
            }
        }
        let Some(gap) = scan.last_gap().filter(|_| self.later.is_empty()) else { return Ok(None) };
        match self.scope.judge_gap(&gap) {
            Gaps::Possible => return Ok(None),
            Gaps::Unlikely => {}
            Gaps::Impossible => self.refuse_unless_torn(sys, log, gap.damage).await?,
        }
        Ok(Some(gap.damage))
    }

    /// Reads the index entries. After a clean stop, the last entries usually suffice for the active segment.
    async fn read_indexes<S: Sys>(
        &self,
        sys: &S,
        files: &OpenIndexes<S>,
        file_bytes: FilePosition,
    ) -> io::Result<IndexEntries> {
        if self.scope.previous == PreviousRun::Stopped && self.later.is_empty() {
            let last = IndexEntries::read(sys, files, CACHED_INDEX_ENTRIES).await?;
            let are_all = last.offsets.skipped == 0 && last.times.skipped == 0;
            if are_all || last.files().suffice_as_tails(self.base, file_bytes, self.from) {
                return Ok(last);
            }
        }
        IndexEntries::read(sys, files, usize::MAX).await
    }

    /// Stores the indexes of a segment that the recovery point has passed. No later start checks them, so each file is
    /// synced before it replaces the old one. `found` has the offset entries and time entries that the scan began with.
    async fn replace_indexes<S: Sys>(&self, sys: &S, found: &IndexEntries, new: UnwrittenEntries) -> io::Result<()> {
        for (kind, found, position, tail) in [
            (SegmentFileKind::TimeIndex, &found.times.bytes, new.time_position, new.time_entries),
            (SegmentFileKind::OffsetIndex, &found.offsets.bytes, new.offset_position, new.offset_entries),
        ] {
            let kept = usize::try_from(position.0).ok().and_then(|bytes| found.get(..bytes));
            let contents = Bytes::from([kept.ok_or(io::ErrorKind::UnexpectedEof)?, &tail[..]].concat());
            let path = path_of(self.directory, self.base, kind);
            if sys.read_file(path.clone()).await?.as_ref() != Some(&contents) {
                sys.replace_file(&path, contents).await?;
            }
        }
        Ok(())
    }

    /// Opens the offset index and the time index, and creates those that are missing.
    async fn open_indexes<S: Sys>(&self, sys: &S) -> io::Result<OpenIndexes<S>> {
        let open = |kind| sys.open(path_of(self.directory, self.base, kind), OpenMode::Create);
        let offsets = open(SegmentFileKind::OffsetIndex).await?;
        let times = open(SegmentFileKind::TimeIndex).await?;
        Ok(OpenIndexes { offsets, times })
    }

    /// [Refuses](unusable_log) the log if no crash explains the damage.
    async fn refuse_unless_torn<S: Sys>(&self, sys: &S, log: &S::File, damage: Damage) -> io::Result<()> {
        let path = path_of(self.directory, self.base, SegmentFileKind::Log);
        let Damage { kind, position, next_offset, .. } = damage;
        let examined = sys.read_at(log, position, damage.examined_bytes()).await?;
        let scope = self.scope;
        let is_last = self.later.is_empty();
        if let Some(why) = sys.spawn_blocking(move || scope.why_not_torn(&damage, is_last, &examined)).await {
            let remedy = corruption_remedy(self.settings.tiering.is_some(), position);
            return Err(unusable_log(format!(
                "{} is corrupt at byte {position}, where offset {next_offset} is next: {kind}. No crash explains that, because \
                 {why}, so nothing was truncated. {remedy}",
                path.display()
            )));
        }
        Ok(())
    }

    /// Truncates the log in front of `damage`.
    async fn truncate_at_damage<S: Sys>(&self, sys: &S, log: &S::File, damage: Damage) -> io::Result<()> {
        let path = path_of(self.directory, self.base, SegmentFileKind::Log);
        let Damage { kind, position, next_offset, .. } = damage;
        tracing::warn!(
            segment = %path.display(),
            bytes = sys.len(log)?.saturating_sub(position.0),
            next_offset = next_offset.0,
            reason = ?kind,
            "log truncated at its last good batch"
        );
        // Order: while a later segment is left, the damage tells the next start to remove it.
        remove_segments_durably(sys, self.directory, self.later).await?;
        sys.truncate(log, position.0).await?;
        sys.sync_data(log).await
    }
}

async fn begins_intact<S: Sys>(sys: &S, log: &S::File, suspected: Damage) -> io::Result<bool> {
    let examined = sys.read_at(log, suspected.position, suspected.examined_bytes()).await?;
    Ok(sys.spawn_blocking(move || suspected.begins_intact(&examined)).await)
}

/// A segment whose files are taken as they are.
pub(super) async fn trusted_segment<S: Sys>(sys: &S, directory: &Path, base: Offset) -> io::Result<Segment> {
    let log = sys.open(path_of(directory, base, SegmentFileKind::Log), OpenMode::Read).await?;
    let times = sys.open(path_of(directory, base, SegmentFileKind::TimeIndex), OpenMode::Read).await?;
    let bytes = sys.len(&log)?;
    let end = sys.len(&times)?;
    let last = end.saturating_sub(end % TIME_ENTRY_BYTES as u64).saturating_sub(TIME_ENTRY_BYTES as u64);
    let entry = sys.read_at(&times, FilePosition(last), TIME_ENTRY_BYTES).await?;
    let largest = TimeIndex::new(base, &entry).last();
    let segment = Segment::new(base, sys.wall());
    Ok(Segment { bytes, largest: largest.unwrap_or(segment.largest), ..segment })
}

/// Checks all batches of a segment, up to the first damage, and reports them.
pub(crate) async fn scan_whole<S: Sys>(
    sys: &S,
    log: &S::File,
    base: Offset,
    on_batch: &mut impl FnMut(&BatchHeader, Option<EndMarker>),
) -> io::Result<SegmentScan> {
    let depth = ScanDepth { from: Offset(i64::MIN), checksums_from: Offset(i64::MIN) };
    let len = FilePosition(sys.len(log)?);
    let mut scan = SegmentScan::new(base, len, depth, IndexOptions::default(), IndexFiles::default());
    scan_batches(sys, log, &mut scan, on_batch).await?;
    Ok(scan)
}

/// Feeds a segment's file to a scan until it ends. Reports each good batch, and its marker if it has one.
pub(in crate::storage::local) async fn scan_batches<S: Sys>(
    sys: &S,
    log: &S::File,
    scan: &mut SegmentScan,
    on_batch: &mut impl FnMut(&BatchHeader, Option<EndMarker>),
) -> io::Result<ScanEnd> {
    loop {
        match scan.step() {
            ScanStep::Done(end) => return Ok(end),
            ScanStep::Read { position, bytes_min } => {
                let chunk = sys.read_at(log, position, bytes_min.max(RECOVERY_CHUNK_BYTES)).await?;
                scan.feed(&chunk, &mut *on_batch);
                sys.pace().await;
            }
        }
    }
}

/// Replaces everything from `position` on by `entries`. Most files end there already.
async fn replace_tail<S: Sys>(sys: &S, file: &S::File, position: FilePosition, entries: Bytes) -> io::Result<()> {
    if sys.len(file)? != position.0 {
        sys.truncate(file, position.0).await?;
    }
    if entries.is_empty() { Ok(()) } else { sys.write_at(file, position, vec![entries]).await }
}

/// The open index files of a segment.
struct OpenIndexes<S: Sys> {
    offsets: S::File,
    times: S::File,
}

/// The entries that a scan begins with.
#[derive(Default)]
struct IndexEntries {
    offsets: IndexTail,
    times: IndexTail,
}

impl IndexEntries {
    async fn read<S: Sys>(sys: &S, files: &OpenIndexes<S>, count_max: usize) -> io::Result<Self> {
        Ok(Self {
            offsets: IndexTail::read(sys, &files.offsets, OFFSET_ENTRY_BYTES, count_max).await?,
            times: IndexTail::read(sys, &files.times, TIME_ENTRY_BYTES, count_max).await?,
        })
    }

    fn files(&self) -> IndexFiles<'_> {
        IndexFiles { offsets: &self.offsets.bytes, times: &self.times.bytes }
    }
}

/// The last entries of an index file.
#[derive(Default)]
struct IndexTail {
    /// The number of entries before them.
    skipped: usize,
    bytes: Bytes,
}

impl IndexTail {
    async fn read<S: Sys>(sys: &S, file: &S::File, entry_bytes: usize, count_max: usize) -> io::Result<Self> {
        let len = usize::try_from(sys.len(file)?).map_err(io::Error::other)?;
        let skipped = (len / entry_bytes).saturating_sub(count_max);
        let start = skipped * entry_bytes;
        Ok(Self { skipped, bytes: sys.read_at(file, FilePosition(start as u64), len - start).await? })
    }
}
