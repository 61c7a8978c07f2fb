//! The partitions' logs on disk. This module carries out the decisions of `corelane_core::partition` and
//! `corelane_core::log`.
//!
//! Each shard has a [`Storage`], which opens its logs. ARCHITECTURE.md draws the layers below it. They are private, so
//! this file has the only exports.
//!
//! Large operations that are rare, such as opening, cleaning and truncating, return boxed futures and are never
//! inlined. Their code would otherwise be compiled again into each caller.
//!
//! A recovery cuts only data that a crash can have torn. Other damage takes that one partition offline.

mod disk;
mod jobs;
mod local;
mod log;
mod remote;
mod state;
#[cfg(test)]
mod tests;

use std::cell::OnceCell;
use std::io;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use corelane_core::base::{NodeId, Uuid};
use corelane_core::config::{AppendEngine, BrokerConfig};
use corelane_core::limits::{MachineLimits, REMOTE_CACHE_BYTES, TAIL_POOL_BYTES_MIN};
use corelane_core::log::write_behind::PoolSize;

use self::disk::{BehindOptions, Disk, LogLocations, choose_disk};
use self::jobs::{CleaningPermits, LogMoves};
use self::local::{OpenFiles, SharedClock, SharedFiles, TailCache};
use self::log::{DueLogs, ProducerTotal, SharedParts, WideWindows, WriteBatcher};
use self::remote::NodeDownloads;
use crate::counters::Counters;
use crate::counters::latency::Stages;
use crate::sys::Sys;

// A partition's log: its opening, its state and its reports.
pub(crate) use self::local::OpenOptions;
pub(crate) use self::log::{ConfirmSettings, LedSince, LogHooks, LogOrError, OnProgress, PartitionLog};
pub(crate) use self::state::State;
pub use self::{local::UnsyncedReport, log::PartitionReport};
pub(crate) use corelane_core::replication::PartitionKey;

// Appends and transactions.
pub(crate) use self::log::{
    Acks, AppendItem, AppendResult, AppendResults, Appended, BEHIND_REFUSAL, Doubted, Incoming, MarkerItem,
    VerifyWithCoordinator,
};
pub(crate) use corelane_core::record::AppendError;

// The requests and results of reads, and the watches of waiting readers.
pub(crate) use self::disk::Source;
pub(crate) use self::local::{BatchList, BatchQuery, Place, Range, StoredBatches};
pub(crate) use self::log::{
    EpochEndItem, EpochEndResult, Interest, ListItem, ListResult, ListTarget, LogView, ReadItem, ReadResult,
    SegmentsItem, Watch, Watcher,
};

// The jobs that change a log's files. The services decide when they run.
pub(crate) use self::jobs::{
    LogCopy, LogMove, MoveError, MoveId, SwitchError, compaction, cut_records, retention, tiered, truncation,
};

// Tiered storage: the remote store, and the local files that are uploaded to it.
pub(crate) use self::local::{SegmentCopy, Snapshot};
pub(crate) use self::remote::{
    CheckStore, Freshness, HistoryResult, InstallError, MetadataUnavailable, RemoteRecords, RemoteTier, SampledSegment,
};

// The data directories: their health, their reserved space, and the records of the last run.
pub(crate) use self::disk::reserve_file::refill as refill_reserve;
pub(crate) use self::disk::{
    CLEAN_SHUTDOWN, DiskId, FailingLogs, LogDirectories, LogDirectory, Priority, Reserve, RunFile, failed_sync,
    replay_all, unless_stalled,
};

// The checkpoint files of a data directory.
pub(crate) use self::disk::checkpoints::lower as lower_checkpoints;
pub(crate) use self::disk::{
    Availability, CheckpointOffsets, CheckpointScope, CheckpointTexts, Checkpoints, LogName, LowerEntries,
    RECOVERY_POINTS,
};

// The folders of logs that are not open: finding, refusing and removing them.
pub(crate) use self::disk::{
    Fate, Location, MoveFolder, PARTITION_METADATA, has_log, has_lost_journal, remove_topics, remove_tree,
    rename_folder, retire_refused, unusable,
};

// Only for the metadata log, whose files are examined before it is opened.
pub(crate) use self::local::{LeaderEpochFile, scan_whole};

/// The functions that serve reads. Most take a [`LogOrError`], and turn its error into their response.
pub(crate) mod read {
    pub(crate) use super::log::{
        epoch_end, find, find_listing, is_enough, list_offset, plan, readable, segment_offsets,
    };
}

/// The part of storage that all shards of a node share.
#[derive(Debug, Default)]
pub(crate) struct NodeStorage {
    pub(crate) directories: LogDirectories,
    pub(crate) locations: LogLocations,
    pub(crate) moves: LogMoves,
    pub(crate) cleaning_permits: Arc<CleaningPermits>,
    pub(crate) retention_clock: Arc<SharedClock>,
    pub(crate) producer_total: Arc<ProducerTotal>,
    pub(crate) remote_downloads: Arc<NodeDownloads>,
    wide_windows: Arc<WideWindows>,
}

impl NodeStorage {
    pub(crate) fn new(directories: LogDirectories, config: &BrokerConfig, machine: MachineLimits) -> Self {
        Self {
            directories,
            retention_clock: Arc::new(SharedClock::new(config.takes_members())),
            producer_total: Arc::new(ProducerTotal::new(machine.producers())),
            ..Self::default()
        }
    }
}

/// The disks of one shard, and everything that its logs share.
pub(crate) struct Storage<S: Sys> {
    sys: S,
    node_id: NodeId,
    may_use_direct_io: bool,
    journal_bytes: u64,
    behind: Option<BehindOptions>,
    stages: Rc<Stages>,
    pub(crate) write_batcher: Rc<WriteBatcher<S>>,
    pub(crate) tail_cache: Rc<TailCache>,
    pub(crate) open_files: Rc<OpenFiles<S>>,
    pub(crate) due_logs: Rc<DueLogs>,
    /// `None` if tiered storage is off.
    pub(crate) remote_tier: Option<Rc<RemoteTier<S>>>,
    started: OnceCell<Started<S>>,
}

/// The parts that exist once the node has locked the data directories.
struct Started<S: Sys> {
    node: Arc<NodeStorage>,
    disks: Vec<Rc<Disk<S>>>,
}

impl<S: Sys> Storage<S> {
    pub(crate) fn new(sys: &S, config: &BrokerConfig, machine: MachineLimits, counters: &Counters) -> Self {
        let remote_tier = config.remote.as_ref().map(|remote| {
            let cache_bytes = remote.cache_bytes.unwrap_or(machine.buffer_bytes(REMOTE_CACHE_BYTES) as u64);
            RemoteTier::new(sys, Arc::clone(&remote.store), Rc::clone(&counters.remote), cache_bytes)
        });
        Self {
            sys: sys.clone(),
            node_id: config.node_id,
            may_use_direct_io: config.append_engine.goes_past_the_cache(),
            journal_bytes: config.journal_bytes,
            behind: behind_options(config, machine, sys.shards(), counters),
            stages: Rc::clone(&counters.stages),
            write_batcher: Rc::default(),
            tail_cache: Rc::new(TailCache::new(sys.shard())),
            open_files: OpenFiles::new(machine, sys.shards()),
            due_logs: Rc::default(),
            remote_tier,
            started: OnceCell::new(),
        }
    }

    /// Gives the shard a disk for each data directory. No log can be opened before.
    pub(crate) fn start(&self, node: Arc<NodeStorage>, lower_entries: &dyn Fn(DiskId) -> LowerEntries) {
        let directories = &node.directories;
        let Self { sys, journal_bytes, behind, stages, .. } = self;
        let disk = |id| Disk::new(sys, directories, id, *journal_bytes, behind.clone(), stages, lower_entries(id));
        let disks = directories.iter().map(|(id, _)| Rc::new(disk(id))).collect();
        assert!(self.started.set(Started { node, disks }).is_ok(), "a node starts once");
    }

    /// The disks of this shard. The list is empty before [`start`](Self::start).
    pub(crate) fn disks(&self) -> &[Rc<Disk<S>>] {
        self.started.get().map_or(&[], |started| &started.disks)
    }

    pub(crate) fn disk(&self, id: DiskId) -> &Rc<Disk<S>> {
        &self.disks()[id.index()]
    }

    /// Chooses the disk of a new log. It is the `wanted` directory unless that is cordoned, full or has failed.
    pub(crate) async fn choose_disk(&self, wanted: Option<Uuid>) -> DiskId {
        choose_disk(&self.sys, self.disks(), wanted).await
    }

    /// Opens the log of a partition, and creates it if it is new.
    ///
    /// # Errors
    /// The disk fails, or the log is [refused](unusable) for its content.
    pub(crate) async fn open(
        &self,
        disk: DiskId,
        options: OpenOptions<'_>,
        hooks: LogHooks<S>,
    ) -> io::Result<Rc<PartitionLog<S>>> {
        let shared = self.shared_parts(self.node());
        PartitionLog::open(&self.sys, Rc::clone(self.disk(disk)), shared, options, hooks).await
    }

    /// Opens the metadata log. It is never tiered, writes through the page cache, and counts for no limit of the
    /// partitions.
    ///
    /// # Errors
    /// As for [`open`](Self::open).
    pub(crate) async fn open_metadata_log(&self, options: OpenOptions<'_>) -> io::Result<Rc<PartitionLog<S>>> {
        let shared = self.shared_parts(&NodeStorage::default());
        let files = SharedFiles { may_use_direct_io: false, has_remote_tier: false, ..shared.files };
        let shared = SharedParts { files, due_logs: Rc::default(), remote_tier: None, ..shared };
        let disk = Rc::new(Disk::of_metadata_log(&self.node().directories));
        PartitionLog::open(&self.sys, disk, shared, options, LogHooks::none()).await
    }

    /// Reads the first `len` bytes of batches that any shard has found.
    pub(crate) async fn read(&self, batches: &StoredBatches<S::File>, len: usize) -> io::Result<Bytes> {
        batches.read(&self.sys, &self.tail_cache, len).await
    }

    fn node(&self) -> &NodeStorage {
        &self.started.get().expect("logs are opened after the start").node
    }

    fn shared_parts(&self, node: &NodeStorage) -> SharedParts<S> {
        SharedParts {
            node: self.node_id,
            files: SharedFiles {
                stages: Rc::clone(&self.stages),
                open_files: Rc::clone(&self.open_files),
                tail_cache: Rc::clone(&self.tail_cache),
                may_use_direct_io: self.may_use_direct_io,
                has_remote_tier: self.remote_tier.is_some(),
            },
            write_batcher: Rc::clone(&self.write_batcher),
            due_logs: Rc::clone(&self.due_logs),
            remote_tier: self.remote_tier.clone(),
            retention_clock: Arc::clone(&node.retention_clock),
            wide_windows: Arc::clone(&node.wide_windows),
            producer_total: Arc::clone(&node.producer_total),
        }
    }
}

/// Divides a shard's tail buffers among the data directories, so that a disk that hangs holds only its own.
fn behind_options(
    config: &BrokerConfig,
    machine: MachineLimits,
    shards: u16,
    counters: &Counters,
) -> Option<BehindOptions> {
    let disks = config.log_dirs.len().max(1);
    let size = PoolSize::new((machine.shard_pool_bytes(config.write_behind_bytes, shards) / disks) as u64)?;
    let is_forced = config.append_engine == AppendEngine::Behind;
    let logs_max = size.logs_max().min(machine.cached_files(shards) / disks);
    let options = BehindOptions { size, logs_max, is_forced, counters: Rc::clone(&counters.written_behind) };
    (config.append_engine.writes_behind() && (is_forced || size.bytes >= TAIL_POOL_BYTES_MIN)).then_some(options)
}
