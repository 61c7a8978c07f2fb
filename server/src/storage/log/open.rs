//! Opens a partition's log: creates it if it is new, recovers it otherwise. Opens it again after a failed write.

use std::cell::{Cell, RefCell};
use std::io;
use std::path::Path;
use std::rc::{Rc, Weak};
use std::sync::Arc;

use corelane_core::base::{NodeId, Offset};
use corelane_core::config::can_be_tiered;
use corelane_core::log::PreviousRun;
use corelane_core::log::names::PartitionDirectory;
use corelane_core::log::recovery::{CrashScope, Gaps};
use corelane_core::owners::LoadMeter;
use corelane_core::partition::{Leadership, LogSettings, Partition, Recovered};
use corelane_core::replication::PartitionKey;

use super::append::pending::PendingAppends;
use super::append::queue::AppendQueue;
use super::append::stall::Stall;
use super::append::wide_windows::WideWindows;
use super::append::write_batching::WriteBatcher;
use super::append::write_failure::{ConfirmSettings, WriteFailure};
use super::housekeeping::DueLogs;
use super::read::watches::Watches;
use super::takeover::Takeover;
use super::transactions::markers_in_progress::MarkersInProgress;
use super::transactions::producer_limit::{CountedProducers, ProducerTotal};
use super::transactions::verification::{PendingVerifications, VerifyWithCoordinator};
use super::{OnProgress, PartitionLog, State};
use crate::counters::latency::Stages;
use crate::counters::traffic::TopicTraffic;
use crate::storage::disk::{
    Checkpoints, Credit, Journal, LowerEntries, Priority, Reserve, UNFINISHED, ensure_owned, failed_sync,
    is_device_error, is_unusable_log, lost_remote_epochs, path_of, sync_file,
};
use crate::storage::jobs::{CleaningState, CutRecords, DeletionRequest, MoveState};
use crate::storage::local::{
    FileSet, LeaderEpochFile, LogFiles, LogWriter, OpenFiles, ProducerSnapshots, RecoveredLog, SegmentLock,
    SharedClock, Tail, TailCache, TransactionIndexes, TruncationState, TruncationsInProgress, WriterParts, recover,
    remove_tokens, restore_batches_of_stop, restore_first_epochs, rewrite_unsynced,
};
use crate::storage::remote::{RemoteLog, RemoteTier};
use crate::sys::{OpenMode, Sys};
use crate::task_sync::{GroupCommit, LocalBoxFuture, Mutex};

/// Everything that a log needs of its surroundings.
pub(crate) struct OpenOptions<'a, S: Sys> {
    /// The data directory.
    pub(crate) root: &'a Path,
    /// Syncs of the data directory, shared by logs that are opened at the same time.
    pub(crate) root_syncs: &'a GroupCommit,
    pub(crate) topic: &'a str,
    pub(crate) key: PartitionKey,
    pub(crate) settings: LogSettings,
    pub(crate) leadership: Leadership,
    /// This broker.
    pub(crate) node: NodeId,
    pub(crate) checkpoints: &'a Checkpoints,
    /// The log is only a cache of one that other nodes have, so it is truncated at any damage.
    pub(crate) is_cache: bool,
    /// The batches below were synced, so damage among them is refused. A checkpoint may say so too.
    pub(crate) synced_to: Option<Offset>,
    /// No other broker has a replica. At its start, a broker of a cluster does not lead such a log yet.
    pub(crate) is_sole: bool,
    /// The log may have copied the gaps of a compacted one, even if it has no other replica now.
    pub(crate) may_have_followed: bool,
    pub(crate) lower_entries: LowerEntries,
    /// Latency histograms of the shard.
    pub(crate) stages: Rc<Stages>,
    /// Counters of the topic.
    pub(crate) traffic: Rc<TopicTraffic>,
    /// Appends may bypass the page cache where the topic is strict.
    pub(crate) may_use_direct_io: bool,
    pub(crate) journal: Option<Rc<Journal<S>>>,
    pub(crate) write_batcher: Rc<WriteBatcher<S>>,
    pub(crate) credit: Rc<Credit>,
    pub(crate) open_files: Rc<OpenFiles<S>>,
    pub(crate) tail_cache: Rc<TailCache>,
    pub(crate) due_logs: Rc<DueLogs>,
    pub(crate) retention_clock: Arc<SharedClock>,
    pub(crate) wide_windows: Arc<WideWindows>,
    /// Set if the settings are those of a topic, which can change.
    pub(crate) confirm_settings: Option<ConfirmSettings>,
    pub(crate) producer_total: Arc<ProducerTotal>,
    pub(crate) remote_tier: Option<Rc<RemoteTier<S>>>,
    pub(crate) verify_with_coordinator: VerifyWithCoordinator,
    /// Set if the high watermark depends on other replicas.
    pub(crate) on_progress: Option<OnProgress<S>>,
}

/// Opens a partition's log.
///
/// # Errors
/// The disk fails, or the log is [refused](super::unusable) for its content.
#[inline(never)]
pub(crate) fn open_partition_log<'a, S: Sys>(
    sys: &'a S,
    options: OpenOptions<'a, S>,
) -> LocalBoxFuture<'a, io::Result<Rc<PartitionLog<S>>>> {
    Box::pin(async move {
        let OpenOptions { root, root_syncs, topic, key, settings, checkpoints, .. } = options;
        let directory = root.join(PartitionDirectory::live(topic, key.index).name());
        ensure_owned(sys, root, root_syncs, topic, key, &directory).await?;
        let is_replica = options.on_progress.is_some();
        // An operator has given the copy of an interrupted move the partition's name.
        let is_unfinished_copy = sys.read_file(directory.join(UNFINISHED)).await?.is_some();
        let scope = if options.is_cache || is_unfinished_copy {
            CrashScope::whole_log()
        } else {
            checkpoints.scope(topic, key.index, is_replica)
        };
        let scope = if options.is_sole { scope.of_sole_replica() } else { scope };
        let scope = options.synced_to.map_or(scope, |offset| scope.keeping(offset));
        let scope = scope.with_gaps(match (options.may_have_followed, settings.compaction) {
            (false, _) => Gaps::Impossible,
            (true, None) if !options.is_sole => Gaps::Unlikely,
            (true, _) => Gaps::Possible,
        });
        let reserve = Reserve::beside(sys, &directory, Priority::of(key));
        let log = reserve.write(|| recover_at_start(sys, &directory, &settings, scope, checkpoints)).await;
        if log.as_ref().is_err_and(is_device_error) {
            // The next attempt must not trust the page cache either.
            checkpoints.note_failed_sync();
            failed_sync::note(sys, &directory).await;
        }
        let RecoveredLog {
            mut recovered,
            active,
            active_log,
            snapshots,
            tokens,
            transaction_indexes,
            epochs_in_file,
            mut unsynced,
        } = log?;
        if is_unfinished_copy {
            // Order: the next start trusts the files.
            sync_recovered(sys, &directory, &mut recovered, std::mem::take(&mut unsynced)).await?;
            sys.remove_file(directory.join(UNFINISHED)).await?;
            sys.sync_directory(directory.clone()).await?;
        }
        // The start has checked the tokens. The mark of a lost journal is left, and that loss is reported by now.
        remove_tokens(sys, &directory, &tokens).await?;
        if settings.tiering.is_some() && checkpoints.log_start(topic, key.index) < recovered.log_start {
            // After a crash the checkpoint may just be old, and a log that was emptied has no epochs yet. But it has
            // their file, and the recovery point never passes an epoch that the file lacks.
            let synced_to = checkpoints.recovery_point(topic, key.index).min(recovered.log_end);
            let has_lost_epochs = epochs_in_file.latest().is_none()
                && (synced_to > recovered.log_start || !LeaderEpochFile::is_readable(sys, &directory).await?);
            if has_lost_epochs || checkpoints.log_start_at_stop(topic, key.index).is_some() {
                return Err(lost_remote_epochs(&directory));
            }
        }
        let remote = match options.remote_tier {
            Some(tier) => Some(RemoteLog::new(tier, DeletionRequest::read(sys, &directory).await?)),
            None => None,
        };
        if remote.is_some() && can_be_tiered(topic) && is_replica && !options.is_sole {
            // Tiering may have ended while another replica has earlier records.
            recovered.start_with_epochs();
        }
        recovered.log_start = recovered.log_start.max(checkpoints.log_start(topic, key.index)).min(recovered.log_end);
        if settings.tiering.is_some() {
            restore_first_epochs(sys, &directory, &mut recovered).await?;
        }
        // Retention writes the epochs last. A follower cannot truncate its log to an epoch that ends below the log's
        // start.
        recovered.epochs.advance_to(recovered.log_start);
        if is_replica && checkpoints.previous == PreviousRun::Stopped {
            // Replicas had not acknowledged everything when this broker stopped. The producers repeat that, perhaps to
            // this broker.
            restore_batches_of_stop(sys, &directory, &mut recovered).await?;
        }
        if settings.is_strict() && recovered.durable < recovered.log_end {
            // No reader has seen the records that the last run did not sync. They are visible from now on.
            sync_recovered(sys, &directory, &mut recovered, std::mem::take(&mut unsynced)).await?;
        }
        recovered.index.evict_written();
        let leader_epoch_file = LeaderEpochFile::new(epochs_in_file);
        let mut machine = Partition::new(settings, options.leadership, recovered, sys.random());
        if options.journal.is_some() {
            machine.replicate_early();
        }
        if is_replica {
            // Until the leader or the followers say more, only this much is known to be on other replicas.
            let known = checkpoints.high_watermark(topic, key.index);
            machine.set_replicated(known.min(machine.log_end()).max(machine.local_start()));
        }
        reserve.write(|| leader_epoch_file.update(sys, &directory, machine.epochs().clone())).await?;
        // A checkpoint beyond the log belongs to another topic that had this name.
        let cleaned_to = machine.settings().compaction.and_then(|_| checkpoints.cleaned_to(topic, key.index));
        let cleaned_to = cleaned_to.filter(|cleaned| *cleaned <= machine.log_end());
        let name = format!("{topic}-{}", key.index);
        let files = LogFiles::new(sys, directory, options.open_files, Priority::of(key), active, active_log);
        let state = Rc::new(Cell::new(State::Serving));
        let shared_machine = Rc::new(RefCell::new(machine));
        let machine = shared_machine.borrow();
        Ok(Rc::new_cyclic(|log: &Weak<PartitionLog<S>>| PartitionLog {
            writer: LogWriter::new(
                sys,
                WriterParts {
                    name: name.clone(),
                    stages: Rc::clone(&options.stages),
                    observer: log.clone(),
                    machine: Rc::clone(&shared_machine),
                    state: Rc::clone(&state),
                    files: Rc::clone(&files),
                    leader_epoch_file,
                    transaction_indexes: TransactionIndexes::new(transaction_indexes),
                    producer_snapshots: ProducerSnapshots::new(snapshots),
                    unsynced,
                    may_use_direct_io: options.may_use_direct_io,
                    journal: options.journal,
                },
            ),
            sys: sys.clone(),
            stages: options.stages,
            traffic: options.traffic,
            load: LoadMeter::default(),
            key,
            node: options.node,
            topic: topic.to_owned(),
            name,
            led_since: Cell::new((sys.now(), machine.log_end())),
            led_since_epoch: Cell::new(machine.leader_epoch()),
            opened_epoch: machine.epochs().epoch_of(machine.log_end().plus(-1)).unwrap_or(machine.leader_epoch()),
            is_first_copy: Cell::new(false),
            state,
            is_refused: Cell::new(false),
            queue: AppendQueue::default(),
            write_batcher: options.write_batcher,
            credit: RefCell::new(options.credit),
            markers: MarkersInProgress::default(),
            verification: PendingVerifications::new(options.verify_with_coordinator),
            pending: PendingAppends::default(),
            write_failure: WriteFailure::none(sys.now(), options.confirm_settings),
            stall: Stall::default(),
            truncation: Cell::new(TruncationState::Done),
            truncations_in_progress: TruncationsInProgress::default(),
            cut_records: CutRecords::new(checkpoints.previous, &machine),
            takeover: Takeover::new(&machine),
            lower_entries: RefCell::new(options.lower_entries),
            files,
            due_logs: options.due_logs,
            retention_clock: options.retention_clock,
            wide_windows: options.wide_windows,
            is_housekeeping_due: Cell::new(true),
            counted_producers: CountedProducers::new(options.producer_total, &machine),
            maintenance: Mutex::default(),
            is_removal_queued: Cell::new(false),
            is_removal_unsynced: Cell::new(false),
            segment_lock: SegmentLock::default(),
            cleaning: CleaningState::new(cleaned_to, sys.now()),
            moving: MoveState::default(),
            remote,
            tail: Tail::new(options.tail_cache),
            watches: Watches::default(),
            has_min_isr: Cell::new(true),
            on_progress: RefCell::new(options.on_progress),
            machine: Rc::clone(&shared_machine),
        }))
    })
}

async fn recover_at_start<S: Sys>(
    sys: &S,
    directory: &Path,
    settings: &LogSettings,
    scope: CrashScope,
    checkpoints: &Checkpoints,
) -> io::Result<RecoveredLog<S>> {
    let mut log = recover(sys, directory, settings, scope).await?;
    if !checkpoints.has_failed_sync() || log.unsynced.is_empty() {
        return Ok(log);
    }
    sync_recovered(sys, directory, &mut log.recovered, log.unsynced).await?;
    // A page may have been evicted between its check and its rewrite.
    recover(sys, directory, settings, scope).await
}

/// Makes everything in a recovered log durable.
async fn sync_recovered<S: Sys>(
    sys: &S,
    directory: &Path,
    recovered: &mut Recovered,
    unsynced: FileSet,
) -> io::Result<()> {
    rewrite_unsynced(sys, directory, recovered, &unsynced).await?;
    for (base, kind) in unsynced {
        sync_file(sys, sys.open(path_of(directory, base, kind), OpenMode::Write)).await?;
    }
    sys.sync_directory(directory.to_owned()).await?;
    recovered.durable = recovered.log_end;
    Ok(())
}

impl<S: Sys> PartitionLog<S> {
    /// Opens the log again after a failed write: truncates the active segment behind the last good write and recovers
    /// the state from the files. The caller holds the maintenance mutex and the append queue.
    #[inline(never)]
    pub(in crate::storage) fn reopen(&self) -> LocalBoxFuture<'_, io::Result<()>> {
        Box::pin(async move {
            self.writer.truncate_to_written().await?;
            if self.truncation.get() == TruncationState::Failed {
                return self.finish_truncation().await;
            }
            self.reload().await
        })
    }

    /// Rebuilds the partition's state from the files, in which nothing was changed above the log's end. The caller
    /// holds the maintenance mutex and the append queue.
    #[inline(never)]
    pub(in crate::storage) fn reload(&self) -> LocalBoxFuture<'_, io::Result<()>> {
        Box::pin(async move {
            let (settings, durable, local_start) = {
                let machine = self.machine.borrow();
                (machine.settings().clone(), machine.durable(), machine.local_start())
            };
            // Everything written is in the page cache or on the device, as after a kill on the same boot.
            let scope = CrashScope::new(PreviousRun::SameBoot, durable, local_start, None);
            let read_files =
                || self.files.retry_opening(|| recover(&self.sys, self.files.directory(), &settings, scope));
            let log = match self.reserve().write(read_files).await {
                Err(error) if is_unusable_log(&error) => {
                    self.refuse(&error);
                    return Err(error);
                }
                log => log?,
            };
            let RecoveredLog { mut recovered, active, active_log, snapshots, transaction_indexes, unsynced, .. } = log;
            if recovered.log_end < self.writer.journaling.end() {
                // Their writeback has failed too. The next start replays them.
                let error = io::Error::other("the segment has lost records that only the journal has");
                self.fence("recovery", &error);
                return Err(error);
            }
            if self.machine.borrow().lacks_records() {
                recovered.start_with_epochs();
            }
            recovered.durable = durable.min(recovered.log_end);
            recovered.index.evict_written();
            // Order: the leadership may have changed during the recovery.
            let leadership = self.machine.borrow().leadership();
            let mut machine = Partition::new(settings, leadership, recovered, self.sys.random());
            machine.go_on_from(&self.machine.borrow());
            self.counted_producers.update(&machine);
            *self.machine.borrow_mut() = machine;
            self.verification.note_guards_lost();
            self.interrupt_readers();
            self.files.reset(active, active_log);
            self.writer.producer_snapshots.reset(snapshots);
            self.writer.transaction_indexes.reset(transaction_indexes);
            self.writer.note_reloaded(unsynced);
            self.write_failure.note_reopened();
            self.moving.is_copy_outdated.set(true);
            self.end_listing();
            self.progressed();
            Ok(())
        })
    }
}
