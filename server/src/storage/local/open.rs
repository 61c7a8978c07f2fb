//! Opens the files of a log: creates them if the log is new, and recovers them otherwise.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::rc::{Rc, Weak};

use bytes::Bytes;
use corelane_core::base::{FilePosition, Offset};
use corelane_core::config::can_be_tiered;
use corelane_core::log::PreviousRun;
use corelane_core::log::names::PartitionDirectory;
use corelane_core::log::recovery::{CrashScope, Gaps};
use corelane_core::partition::{Leadership, LogSettings, Partition, Recovered};
use corelane_core::remote::METADATA_TOPIC;
use corelane_core::replication::PartitionKey;

use super::leader_epoch_file::LeaderEpochFile;
use super::locks::Locks;
use super::log_files::LogFiles;
use super::open_files::OpenFiles;
use super::producer_snapshots::ProducerSnapshots;
use super::read::tail::Tail;
use super::read::tail_cache::TailCache;
use super::recovery::first_epochs::restore_first_epochs;
use super::recovery::producer_recovery::restore_batches_of_stop;
use super::recovery::{RecoveredLog, recover, rewrite_unsynced};
use super::transaction_index::{IndexLengths, TransactionIndexes};
use super::write::behind::Behind;
use super::write::direct_io::DirectIo;
use super::write::journaling::{Journaling, remove_tokens};
use super::write::reserved_space::ReservedSpace;
use super::write::sync::SyncTask;
use super::write::unsynced::{FileSet, Unsynced};
use super::write::writeback::Writeback;
use super::{LocalLog, LogObserver};
use crate::counters::latency::Stages;
use crate::storage::disk::{
    Checkpoints, Disk, Priority, Reserve, UNFINISHED, corrupt_offsets, ensure_owned, failed_sync, is_device_error,
    lost_remote_epochs, path_of, start_beyond_end, sync_file,
};
use crate::storage::state::{Machine, State};
use crate::sys::{OpenMode, Sys};

/// No log gets near this end. Beyond it, the offsets of new records could overflow.
const LOG_END_MAX: Offset = Offset(i64::MAX - (1 << 48));

/// The file with a checkpointed start that was refused. By it, a start after a crash refuses that start too.
const REFUSED_START: &str = ".corelane_refused_start";

/// A log to open, and how far its files can be trusted.
pub(crate) struct OpenOptions<'a> {
    pub(crate) topic: &'a str,
    pub(crate) key: PartitionKey,
    pub(crate) settings: LogSettings,
    pub(crate) leadership: Leadership,
    pub(crate) checkpoints: &'a Checkpoints,
    /// The log is only a cache of one that other nodes have, so it is truncated at any damage.
    pub(crate) is_cache: bool,
    /// The batches below this offset were synced, so the log is refused if one of them is damaged. The checkpointed
    /// recovery point may have the same effect.
    pub(crate) synced_to: Option<Offset>,
    /// No other broker has a replica. At its start, a broker of a cluster does not lead such a log yet.
    pub(crate) is_sole: bool,
    /// The log may have replicated offset gaps from a compacted leader, even if it has no other replica now.
    pub(crate) may_have_followed: bool,
}

/// The parts of a shard that the files of its logs share.
pub(in crate::storage) struct SharedFiles<S: Sys> {
    pub(in crate::storage) stages: Rc<Stages>,
    pub(in crate::storage) open_files: Rc<OpenFiles<S>>,
    pub(in crate::storage) tail_cache: Rc<TailCache>,
    /// Appends may bypass the page cache where the topic is strict.
    pub(in crate::storage) may_use_direct_io: bool,
    pub(in crate::storage) has_remote_tier: bool,
}

/// A log whose files are being opened.
pub(in crate::storage) struct Opening<'a, S: Sys> {
    pub(in crate::storage) sys: &'a S,
    pub(in crate::storage) disk: &'a Rc<Disk<S>>,
    pub(in crate::storage) shared: &'a SharedFiles<S>,
    pub(in crate::storage) options: &'a OpenOptions<'a>,
    /// The high watermark depends on other replicas.
    pub(in crate::storage) is_replica: bool,
}

/// The result of an [`Opening`], from which a [`LocalLog`] is made.
pub(in crate::storage) struct OpenedLog<S: Sys> {
    pub(in crate::storage) name: String,
    pub(in crate::storage) machine: Rc<Machine>,
    pub(in crate::storage) files: Rc<LogFiles<S>>,
    leader_epoch_file: LeaderEpochFile,
    transaction_indexes: IndexLengths,
    snapshots: BTreeSet<Offset>,
    unsynced: FileSet,
}

impl<S: Sys> Opening<'_, S> {
    /// # Errors
    /// The disk fails, or the log is [refused](crate::storage::disk::unusable_log) for its content.
    pub(in crate::storage) async fn run(&self) -> io::Result<OpenedLog<S>> {
        let Self { sys, disk, options: &OpenOptions { topic, key, .. }, .. } = *self;
        let name = PartitionDirectory::live(topic, key.index).name();
        let directory = disk.directory().path.join(&name);
        ensure_owned(sys, disk, topic, key, &directory).await?;
        let mut log = self.recover(&directory).await?;
        self.check_end(&directory, &log.recovered).await?;
        self.restore_start(&directory, &mut log).await?;
        if self.options.settings.is_strict() && log.recovered.durable < log.recovered.log_end {
            // No reader has seen the records that the last run did not sync. They are visible from now on.
            sync_recovered(sys, &directory, &mut log.recovered, std::mem::take(&mut log.unsynced)).await?;
        }
        let RecoveredLog { recovered, active, active_log, snapshots, transaction_indexes, unsynced, .. } = log;
        let machine = self.machine(&name, recovered).map_err(|error| corrupt_offsets(&directory, error))?;
        let leader_epoch_file = LeaderEpochFile::new(log.epochs_in_file);
        let write_epochs = || leader_epoch_file.update(sys, &directory, machine.borrow().epochs().clone());
        Reserve::beside(sys, &directory, Priority::of(key)).write(write_epochs).await?;
        let open_files = Rc::clone(&self.shared.open_files);
        let files = LogFiles::new(sys, Rc::clone(disk), directory, open_files, Priority::of(key), active, active_log);
        Ok(OpenedLog { name, machine, files, leader_epoch_file, transaction_indexes, snapshots, unsynced })
    }

    /// The part of the log that the end of the last run can have damaged.
    fn scope(&self, is_unfinished_copy: bool) -> CrashScope {
        let options = self.options;
        let scope = if options.is_cache || is_unfinished_copy {
            CrashScope::whole_log()
        } else {
            options.checkpoints.scope(options.topic, options.key.index, self.is_replica)
        };
        let scope = if options.is_sole { scope.of_sole_replica() } else { scope };
        let scope = options.synced_to.map_or(scope, |offset| scope.keeping(offset));
        scope.with_gaps(match (options.may_have_followed, options.settings.compaction) {
            (false, _) => Gaps::Impossible,
            (true, None) if !options.is_sole => Gaps::Unlikely,
            (true, _) => Gaps::Possible,
        })
    }

    async fn recover(&self, directory: &Path) -> io::Result<RecoveredLog<S>> {
        let Self { sys, options: OpenOptions { key, settings, checkpoints, .. }, .. } = *self;
        // An operator has given the copy of an interrupted move the partition's name.
        let is_unfinished_copy = sys.read_file(directory.join(UNFINISHED)).await?.is_some();
        let scope = self.scope(is_unfinished_copy);
        let reserve = Reserve::beside(sys, directory, Priority::of(*key));
        let log = reserve.write(|| recover_at_start(sys, directory, settings, scope, checkpoints)).await;
        if log.as_ref().is_err_and(is_device_error) {
            // The next attempt must not trust the page cache either.
            checkpoints.note_failed_sync();
            failed_sync::note(sys, directory).await;
        }
        let mut log = log?;
        if is_unfinished_copy {
            // Order: the files are synced before the marker is removed, because the next start then trusts them.
            sync_recovered(sys, directory, &mut log.recovered, std::mem::take(&mut log.unsynced)).await?;
            sys.remove_file(directory.join(UNFINISHED)).await?;
            sys.sync_directory(directory.to_owned()).await?;
        }
        // The start has checked the tokens. Only the mark of a lost journal can be left, and that loss has been
        // reported.
        remove_tokens(sys, directory, &log.tokens).await?;
        Ok(log)
    }

    /// Compares the log's end with what no checksum covers: the offsets of its batches, and its checkpointed start.
    async fn check_end(&self, directory: &Path, recovered: &Recovered) -> io::Result<()> {
        let OpenOptions { topic, key, checkpoints, .. } = *self.options;
        let end = recovered.log_end;
        if end > LOG_END_MAX {
            return Err(corrupt_offsets(directory, format_args!("the log ends at offset {end}, which no log reaches")));
        }
        let start = checkpoints.log_start(topic, key.index);
        if recovered.log_start < end && end < start {
            // A crash can lose records that were deleted already. A clean stop has synced the log up to its start.
            let marker = directory.join(REFUSED_START);
            let text = Bytes::from(start.to_string());
            if checkpoints.previous == PreviousRun::Stopped && checkpoints.recovery_point(topic, key.index) < start {
                Reserve::beside(self.sys, directory, Priority::of(key)).replace_file(&marker, text.clone()).await?;
            }
            if self.sys.read_file(marker).await? == Some(text) {
                return Err(start_beyond_end(directory, start, recovered.log_start..end));
            }
            tracing::warn!(directory = %directory.display(), %start, %end,
                "a log ends before its checkpointed start, so all its records count as deleted");
        }
        Ok(())
    }

    /// Settles the log's start, which the segments alone do not show, and the epochs and producers that depend on it.
    async fn restore_start(&self, directory: &Path, log: &mut RecoveredLog<S>) -> io::Result<()> {
        let Self { sys, options: &OpenOptions { topic, key, checkpoints, is_sole, .. }, is_replica, .. } = *self;
        let RecoveredLog { recovered, epochs_in_file, .. } = log;
        let is_tiered = self.options.settings.tiering.is_some();
        if is_tiered && checkpoints.log_start(topic, key.index) < recovered.log_start {
            // After a crash the checkpoint may just be old, and a log that was emptied has no epochs yet. But it has
            // their file, and the recovery point never passes an epoch that the file lacks.
            let synced_to = checkpoints.recovery_point(topic, key.index).min(recovered.log_end);
            let has_lost_epochs = epochs_in_file.latest().is_none()
                && (synced_to > recovered.log_start || !LeaderEpochFile::is_readable(sys, directory).await?);
            if has_lost_epochs || checkpoints.log_start_at_stop(topic, key.index).is_some() {
                return Err(lost_remote_epochs(directory));
            }
        }
        if self.shared.has_remote_tier && can_be_tiered(topic) && is_replica && !is_sole {
            // Tiering may have ended while another replica has earlier records.
            recovered.start_with_epochs();
        }
        recovered.log_start = recovered.log_start.max(checkpoints.log_start(topic, key.index)).min(recovered.log_end);
        if is_tiered {
            restore_first_epochs(sys, directory, recovered).await?;
        }
        // Retention writes the epochs last. A follower cannot truncate its log to an epoch that ends below the log's
        // start.
        recovered.epochs.advance_to(recovered.log_start);
        if is_replica && checkpoints.previous == PreviousRun::Stopped {
            // Replicas had not acknowledged everything when this broker stopped. The producers retry those batches,
            // perhaps at this broker.
            restore_batches_of_stop(sys, directory, recovered).await?;
        }
        Ok(())
    }

    fn machine(&self, name: &str, mut recovered: Recovered) -> io::Result<Rc<Machine>> {
        let OpenOptions { topic, key, settings, leadership, checkpoints, .. } = self.options;
        recovered.index.evict_written();
        let mut machine = Partition::new(settings.clone(), *leadership, recovered, self.sys.random());
        if self.disk.journal.is_some() {
            machine.replicate_early();
        }
        if self.is_replica {
            // Until the leader or the followers report their offsets, only the checkpointed high watermark is known to
            // be on other replicas.
            let known = checkpoints.high_watermark(topic, key.index);
            machine.set_replicated(known.min(machine.log_end()).max(machine.local_start()));
        }
        Machine::new(name, machine)
    }
}

impl<S: Sys> LocalLog<S> {
    pub(in crate::storage) fn new(
        opening: &Opening<'_, S>,
        log: OpenedLog<S>,
        state: Rc<Cell<State>>,
        observer: Weak<dyn LogObserver>,
    ) -> Rc<Self> {
        let Opening { sys, shared, options, .. } = *opening;
        let end = FilePosition(log.machine.borrow().active().bytes);
        let durable = log.machine.borrow().durable();
        let behind = Behind::new(log.machine.borrow().written(), end.0);
        let this = Self {
            sys: sys.clone(),
            name: log.name,
            stages: Rc::clone(&shared.stages),
            observer,
            machine: log.machine,
            state,
            locks: Locks::default(),
            files: log.files,
            leader_epoch_file: log.leader_epoch_file,
            transaction_indexes: TransactionIndexes::new(log.transaction_indexes),
            producer_snapshots: ProducerSnapshots::new(log.snapshots),
            tail: Tail::new(Rc::clone(&shared.tail_cache)),
            has_remote_tier: shared.has_remote_tier,
            is_removal_unsynced: Cell::new(false),
            direct_io: DirectIo::new(shared.may_use_direct_io),
            behind,
            reserved_space: ReservedSpace::default(),
            takes_reserve: options.topic == METADATA_TOPIC,
            was_disk_full: Cell::new(false),
            background_snapshots: Cell::new(0),
            writeback: Writeback::new(end),
            unsynced: Unsynced::new(log.unsynced, durable),
            sync_task: SyncTask::default(),
            journaling: Journaling::new(),
        };
        this.assert_order();
        Rc::new(this)
    }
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
