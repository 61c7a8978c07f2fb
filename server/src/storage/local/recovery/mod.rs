//! Recovers a log from its files, as [`corelane_core::log::recovery`] plans. Afterwards the files and the state agree.

pub(super) mod first_epochs;
pub(super) mod interrupted_swap;
pub(super) mod producer_recovery;
pub(super) mod segment_scan;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use corelane_core::base::{FilePosition, Offset};
use corelane_core::compact::CompactCollect;
use corelane_core::limits::RECOVERY_CHUNK_BYTES;
use corelane_core::log::epochs::LeaderEpochs;
use corelane_core::log::index::IndexBuilder;
use corelane_core::log::journal::Token;
use corelane_core::log::names::{SegmentFile, SegmentFileKind};
use corelane_core::log::recovery::{CrashScope, Gaps, LogPlan, SegmentFacts, SegmentPlan};
use corelane_core::log::{PreviousRun, ProducerStates};
use corelane_core::partition::{LogSettings, Recovered, Segment};
use corelane_core::record::{BatchHeader, EndMarker};

use self::interrupted_swap::finish_interrupted;
use self::producer_recovery::restore_batches;
use self::segment_scan::{SegmentToScan, trusted_segment};
use super::leader_epoch_file::LeaderEpochFile;
use super::transaction_index::{self, IndexLengths};
use super::write::unsynced::{FileSet, left_by_crash};
use crate::storage::disk::{SEGMENT_FILES, open_active, path_of, remove_segments_durably, sync_file, unusable_log};
use crate::sys::{OpenMode, Sys};
use crate::task_sync::LocalBoxFuture;

/// A log that was recovered.
pub(super) struct RecoveredLog<S: Sys> {
    pub(super) recovered: Recovered,
    /// Base offset of the active segment.
    pub(super) active: Offset,
    /// The `.log` of the active segment.
    pub(super) active_log: S::File,
    /// Producer snapshots, by the offsets that name them.
    pub(super) snapshots: BTreeSet<Offset>,
    pub(super) tokens: Vec<Token>,
    pub(super) transaction_indexes: IndexLengths,
    /// The leader epochs in their file. The batches may have added more.
    pub(super) epochs_in_file: LeaderEpochs,
    /// The files that may not be wholly on the device.
    pub(super) unsynced: FileSet,
}

/// Recovers a log.
///
/// # Errors
/// The disk fails, or the log is [refused](unusable_log) for damage outside `scope`.
#[inline(never)]
pub(super) fn recover<'a, S: Sys>(
    sys: &'a S,
    directory: &'a Path,
    settings: &'a LogSettings,
    mut scope: CrashScope,
) -> LocalBoxFuture<'a, io::Result<RecoveredLog<S>>> {
    Box::pin(async move {
        loop {
            let Some(log) = recover_once(sys, directory, settings, scope).await? else {
                // The removed batch was the proof that the offsets of the one before it are right, so allow a gap there
                // now.
                scope = scope.with_gaps(Gaps::Possible);
                continue;
            };
            // A producer snapshot beyond the end knows of batches and markers that are gone, as after a manual
            // truncation. It has been removed now, so the next round begins at an earlier one.
            if log.recovered.producers.known_to() <= log.recovered.log_end {
                return Ok(log);
            }
        }
    })
}

/// Writes everything that may be unsynced once more, so that the next sync writes it to the device.
///
/// Where a sync of the last run failed, the page cache has bytes that the device never got and that the kernel counts
/// as clean. A sync alone would succeed without them. That is also possible after a loss of power: an earlier start on
/// this boot may have failed before it had recovered everything.
pub(super) async fn rewrite_unsynced<S: Sys>(
    sys: &S,
    directory: &Path,
    recovered: &Recovered,
    unsynced: &FileSet,
) -> io::Result<()> {
    let active = active_segment(recovered);
    let first = recovered.segments.iter().map(|segment| segment.base).rfind(|base| *base <= recovered.durable);
    for (base, kind) in unsynced.iter().copied() {
        let from = match kind {
            SegmentFileKind::Log if base == active => recovered.index.offsets().walk_start(recovered.durable),
            // Its records end at the recovery point.
            SegmentFileKind::Log if Some(base) < first => continue,
            _ => FilePosition(0),
        };
        rewrite(sys, path_of(directory, base, kind), from).await?;
    }
    Ok(())
}

async fn rewrite<S: Sys>(sys: &S, path: PathBuf, from: FilePosition) -> io::Result<()> {
    let file = sys.open(path, OpenMode::Write).await?;
    let mut position = from;
    loop {
        let chunk = sys.read_at(&file, position, RECOVERY_CHUNK_BYTES).await?;
        if chunk.is_empty() {
            return Ok(());
        }
        let end = position.plus(chunk.len() as u64);
        sys.write_at(&file, position, vec![chunk]).await?;
        position = end;
        sys.pace().await;
    }
}

/// Runs one pass of the recovery. Returns `None` if the pass must be repeated: it has removed a batch whose offset was
/// too high, after replaying it into the epochs and producers.
async fn recover_once<S: Sys>(
    sys: &S,
    directory: &Path,
    settings: &LogSettings,
    scope: CrashScope,
) -> io::Result<Option<RecoveredLog<S>>> {
    let mut listing = list(sys, directory).await?;
    let epochs_in_file = LeaderEpochFile::read(sys, directory).await?;
    let (plan, mut producers) = plan(sys, directory, scope, &mut listing).await?;
    producers.set_limit(settings.producers_max);
    producers.expect_history(Offset(i64::MAX), sys.wall());
    let starts = epochs_in_file.entries().first().zip(listing.segments.first());
    let has_remote_records =
        settings.tiering.is_some() && starts.is_some_and(|(epoch, segment)| epoch.start_offset < segment.base_offset);
    let lacks_remote_producers = has_remote_records && plan.producer_snapshot.is_none();
    if lacks_remote_producers {
        tracing::warn!(directory = %directory.display(),
            "a tiered log has no usable producer snapshot, so it forgets the producers and open transactions of its remote records");
    }
    let mut recovery = Recovery {
        sys,
        directory,
        settings,
        scope,
        replay_from: plan.producer_snapshot.unwrap_or(Offset(0)),
        lacks_remote_producers,
        listing,
        epochs: epochs_in_file.clone(),
        epochs_in_file,
        producers,
        segments: Vec::with_capacity(plan.segments.len().max(1)),
        transaction_indexes: IndexLengths::new(),
        last: None,
        is_truncated: false,
        is_outdated: false,
    };
    for (segment_index, plan) in plan.segments.iter().enumerate() {
        recovery.segment(segment_index, plan).await?;
        if recovery.is_outdated {
            return Ok(None);
        }
        if recovery.is_truncated {
            break;
        }
    }
    recovery.finish().await.map(Some)
}

/// The files in a partition's directory.
struct Listing {
    segments: Vec<SegmentFacts>,
    /// Segments that have a `.txnindex`.
    with_transaction_index: BTreeSet<Offset>,
    snapshots: BTreeSet<Offset>,
    tokens: Vec<Token>,
}

/// Lists the files, after it has finished an interrupted swap and removed files that have no `.log`.
async fn list<S: Sys>(sys: &S, directory: &Path) -> io::Result<Listing> {
    let mut kinds: BTreeMap<Offset, BTreeSet<SegmentFileKind>> = BTreeMap::new();
    let mut snapshots = BTreeSet::new();
    let mut tokens = Vec::new();
    finish_interrupted(sys, directory).await?;
    for entry in sys.list(directory.to_owned()).await? {
        match SegmentFile::parse(&entry.name) {
            Some(file) if Token::of(file).is_some() => tokens.extend(Token::of(file)),
            Some(SegmentFile { base_offset, kind: SegmentFileKind::ProducerSnapshot, .. }) => {
                snapshots.insert(base_offset);
            }
            Some(SegmentFile { base_offset, kind, .. }) => {
                kinds.entry(base_offset).or_default().insert(kind);
            }
            None => {}
        }
    }
    let (segments, orphans): (BTreeMap<_, _>, BTreeMap<_, _>) =
        kinds.into_iter().partition(|(_, kinds)| kinds.contains(&SegmentFileKind::Log));
    for (base, kinds) in orphans {
        // These files remain from a removed segment. Retention and truncation remove only the ends of a log, so one in
        // the middle is suspicious.
        if segments.range(..base).next().is_some() && segments.range(base..).next().is_some() {
            tracing::warn!(
                file = %path_of(directory, base, SegmentFileKind::Log).display(),
                "a segment is missing in the middle of a log; `corelane cluster verify` shows whether records are lost"
            );
        }
        for kind in kinds {
            sys.remove_file(path_of(directory, base, kind)).await?;
        }
    }
    let has_index =
        |(base, kinds): (&Offset, &BTreeSet<_>)| kinds.contains(&SegmentFileKind::TransactionIndex).then_some(*base);
    let with_transaction_index = segments.iter().filter_map(has_index).collect_set();
    let facts = segments.into_iter().map(|(base_offset, kinds)| SegmentFacts {
        base_offset,
        has_indexes: kinds.contains(&SegmentFileKind::OffsetIndex) && kinds.contains(&SegmentFileKind::TimeIndex),
    });
    Ok(Listing { segments: facts.collect(), with_transaction_index, snapshots, tokens })
}

/// Plans the recovery from the newest producer snapshot that can be read. Removes those that are damaged.
async fn plan<S: Sys>(
    sys: &S,
    directory: &Path,
    CrashScope { previous, recovery_point, cleaned_to, .. }: CrashScope,
    listing: &mut Listing,
) -> io::Result<(LogPlan, ProducerStates)> {
    loop {
        // An older snapshot may know an open transaction whose marker is compacted away.
        let known: Vec<Offset> = listing.snapshots.iter().copied().filter(|it| Some(*it) >= cleaned_to).collect();
        let plan = LogPlan::new(previous, recovery_point, &listing.segments, &known);
        let Some(offset) = plan.producer_snapshot else { return Ok((plan, ProducerStates::new())) };
        let path = path_of(directory, offset, SegmentFileKind::ProducerSnapshot);
        let bytes = sys.read_file(path.clone()).await?.unwrap_or_default();
        match ProducerStates::from_snapshot(&bytes, offset) {
            Ok(producers) => return Ok((plan, producers)),
            Err(error) => {
                tracing::warn!(file = %path.display(), %error, "producer snapshot is corrupt and not used");
                sys.remove_file(path).await?;
                listing.snapshots.remove(&offset);
            }
        }
    }
}

/// The end of a log, as the scan of its last segment found it.
struct ScannedEnd<S: Sys> {
    log: S::File,
    index: IndexBuilder,
    next_offset: Offset,
}

/// A recovery in progress. It handles one segment after the other, the oldest first.
struct Recovery<'a, S: Sys> {
    sys: &'a S,
    directory: &'a Path,
    settings: &'a LogSettings,
    scope: CrashScope,
    /// Batches from here on are not in the producer snapshot.
    replay_from: Offset,
    /// No snapshot tells which transactions began in remote records. Only the transaction indexes know their aborts.
    lacks_remote_producers: bool,
    listing: Listing,
    epochs: LeaderEpochs,
    epochs_in_file: LeaderEpochs,
    producers: ProducerStates,
    /// Segments that are kept.
    segments: Vec<Segment>,
    transaction_indexes: IndexLengths,
    /// Set if the last segment that is kept was scanned.
    last: Option<ScannedEnd<S>>,
    /// Batches were lost, so the later segments were removed: offsets would have a gap that was never acknowledged.
    is_truncated: bool,
    /// The epochs and the producers know of a batch that was removed.
    is_outdated: bool,
}

impl<S: Sys> Recovery<'_, S> {
    /// Recovers the segment at `segment_index` in the listing.
    async fn segment(&mut self, segment_index: usize, plan: &SegmentPlan) -> io::Result<()> {
        let base = self.listing.segments[segment_index].base_offset;
        if segment_index > 0 && segment_index + 1 == self.listing.segments.len() && base > self.replay_from {
            Box::pin(self.restore_snapshot(base)).await;
        }
        match *plan {
            SegmentPlan::Trust => self.trust(base).await,
            SegmentPlan::Replay { from } => self.scan(segment_index, base, from, None).await,
            SegmentPlan::Scan { from, checksums_from } => {
                // Without their file, the leader epochs are only in the batches.
                let lacks_epochs =
                    self.scope.previous == PreviousRun::OtherBoot && self.epochs_in_file == LeaderEpochs::default();
                let from = if lacks_epochs { Offset(i64::MIN) } else { from };
                self.scan(segment_index, base, from, Some(checksums_from)).await
            }
        }
    }

    /// Writes the snapshot at the start of a tiered log's active segment, which the replay has just reached. Local
    /// retention removes the earlier ones, and on a full disk it cannot write this one first.
    async fn restore_snapshot(&mut self, base: Offset) {
        // Order: after a kill, a start finds only the epochs of the batches behind the last snapshot.
        let has_epochs = self.epochs == self.epochs_in_file;
        if self.settings.tiering.is_none() || self.lacks_remote_producers || !has_epochs {
            return;
        }
        let path = path_of(self.directory, base, SegmentFileKind::ProducerSnapshot);
        if let Err(error) = self.sys.replace_file(&path, self.producers.to_snapshot()).await {
            tracing::warn!(file = %path.display(), %error, "producer snapshot could not be written again");
            return;
        }
        self.listing.snapshots.insert(base);
    }

    async fn trust(&mut self, base: Offset) -> io::Result<()> {
        self.segments.push(trusted_segment(self.sys, self.directory, base).await?);
        if self.listing.with_transaction_index.contains(&base) {
            let bytes = transaction_index::trusted_length(self.sys, self.directory, base).await?;
            self.transaction_indexes.extend(bytes.map(|bytes| (base, bytes)));
        }
        self.last = None;
        Ok(())
    }

    async fn scan(
        &mut self,
        segment_index: usize,
        base: Offset,
        from: Offset,
        checksums_from: Option<Offset>,
    ) -> io::Result<()> {
        let Self { sys, directory, settings, scope, replay_from, lacks_remote_producers, .. } = *self;
        let aborted = RefCell::new(Vec::new());
        let mut on_batch = |header: &BatchHeader, marker: Option<EndMarker>| {
            self.epochs.replay(header.leader_epoch(), header.base_offset());
            if header.base_offset() >= replay_from {
                aborted.borrow_mut().extend(self.producers.replay(header, marker).and_then(|ended| ended.aborted()));
            }
        };
        let has_indexes = self.listing.segments[segment_index].has_indexes;
        let later = &self.listing.segments[segment_index + 1..];
        if later.is_empty() && !has_indexes {
            // A kill may have interrupted a truncation. Order: sync first, because the scan rebuilds the indexes whose
            // absence shows that.
            sync_file(sys, sys.open(path_of(directory, base, SegmentFileKind::Log), OpenMode::Write)).await?;
            sys.sync_directory(directory.to_owned()).await?;
        }
        let segment = SegmentToScan { directory, base, settings, from, checksums_from, has_indexes, later, scope };
        let repair_aborts = async |next_offset: Offset| {
            let mut aborted = aborted.take();
            if lacks_remote_producers {
                aborted = transaction_index::with_stored(sys, directory, base, next_offset, aborted).await?;
            }
            if self.listing.with_transaction_index.contains(&base) || !aborted.is_empty() {
                let bytes =
                    transaction_index::repair(sys, directory, base, replay_from.min(next_offset), &aborted).await?;
                self.transaction_indexes.extend(bytes.map(|bytes| (base, bytes)));
            }
            Ok(())
        };
        let Some(scanned) = segment.run(sys, &mut on_batch, repair_aborts).await? else {
            self.is_outdated = true;
            return Ok(());
        };
        self.is_truncated = scanned.is_truncated;
        if !self.is_truncated && self.has_gap_behind(segment_index, scanned.next_offset) {
            let next_offset = scanned.next_offset.0;
            let segments = later.len();
            if scanned.next_offset < scope.kept_to {
                return Err(unusable_log(format!(
                    "its batches from offset {next_offset} on are missing, and were fsynced"
                )));
            }
            if let Some(next) = later.first().filter(|next| next.base_offset <= scope.kept_to) {
                return Err(unusable_log(format!(
                    "{} is corrupt: it ends at offset {next_offset}, but the next segment begins at {}",
                    path_of(directory, base, SegmentFileKind::Log).display(),
                    next.base_offset
                )));
            }
            tracing::warn!(directory = %directory.display(), next_offset, segments, "log truncated where batches are missing");
            remove_segments_durably(sys, directory, later).await?;
            self.is_truncated = true;
        }
        if !self.is_truncated && later.first().is_some_and(|next| scanned.next_offset > next.base_offset) {
            tracing::warn!(
                segment = %path_of(directory, base, SegmentFileKind::Log).display(),
                next_offset = scanned.next_offset.0,
                "a segment is corrupt: it ends beyond the first offset of the next one, and a later start may refuse the log"
            );
        }
        self.segments.push(scanned.segment);
        self.last = Some(ScannedEnd { log: scanned.log, index: scanned.index, next_offset: scanned.next_offset });
        Ok(())
    }

    /// Whether a segment has lost whole batches at its end. Only the base offset of the next segment shows that.
    fn has_gap_behind(&self, segment_index: usize, next_offset: Offset) -> bool {
        let [segment, next, ..] = &self.listing.segments[segment_index..] else { return false };
        let may_be_compacted = self.settings.compaction.is_some() && self.scope.may_be_compacted(next.base_offset);
        !may_be_compacted && self.scope.has_lost_batches(segment.base_offset, next_offset, next.base_offset)
    }

    async fn finish(mut self) -> io::Result<RecoveredLog<S>> {
        let Self { sys, directory, scope: CrashScope { previous, recovery_point, .. }, .. } = self;
        let (index, log_end, last_log) = match self.last {
            Some(ScannedEnd { log, index, next_offset }) => (index, next_offset, Some(log)),
            None if self.segments.is_empty() => {
                self.segments.push(Segment::new(Offset(0), sys.wall()));
                (IndexBuilder::new(Offset(0), self.settings.index), Offset(0), None)
            }
            None => return Err(io::Error::other("the last segment of a log is always scanned")),
        };
        self.epochs.truncate_to(log_end);
        let Listing { mut snapshots, tokens, with_transaction_index, segments: listed } = self.listing;
        while let Some(beyond) = snapshots.last().copied().filter(|offset| *offset > log_end) {
            sys.remove_file(path_of(directory, beyond, SegmentFileKind::ProducerSnapshot)).await?;
            snapshots.remove(&beyond);
        }
        if previous != PreviousRun::Stopped {
            restore_batches(sys, directory, &self.segments, &mut self.producers).await?;
        }
        let mut durable = log_end;
        let mut unsynced = FileSet::new();
        if previous != PreviousRun::Stopped && !listed.is_empty() {
            durable = recovery_point.min(log_end);
            unsynced = left_by_crash(all_files(&self.segments, &with_transaction_index, &snapshots), durable);
        }
        let log_start = self.segments.first().map_or(Offset(0), |segment| segment.base);
        let Self { settings, segments, producers, epochs, epochs_in_file, transaction_indexes, .. } = self;
        let mut recovered = Recovered { segments, index, log_start, log_end, durable, producers, epochs };
        let is_tiered = settings.tiering.is_some();
        if is_tiered {
            recovered.start_with_epochs();
        }
        let active = active_segment(&recovered);
        let active_log = match last_log {
            Some(log) => log,
            None => open_active(sys, directory, active).await?,
        };
        Ok(RecoveredLog {
            recovered,
            active,
            active_log,
            snapshots,
            tokens,
            transaction_indexes,
            epochs_in_file,
            unsynced,
        })
    }
}

/// Lists the files of a log. It omits transaction indexes that the recovery has created, which are synced already.
fn all_files(segments: &[Segment], with_transaction_index: &BTreeSet<Offset>, snapshots: &BTreeSet<Offset>) -> FileSet {
    let files = segments.iter().flat_map(|segment| SEGMENT_FILES.map(|kind| (segment.base, kind)));
    files
        .filter(|(base, kind)| *kind != SegmentFileKind::TransactionIndex || with_transaction_index.contains(base))
        .chain(snapshots.iter().map(|offset| (*offset, SegmentFileKind::ProducerSnapshot)))
        .collect_set()
}

/// Base offset of the segment that appends go to.
fn active_segment(recovered: &Recovered) -> Offset {
    recovered.segments.last().map_or(Offset(0), |segment| segment.base)
}
