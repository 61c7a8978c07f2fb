//! The metadata log and its snapshots on disk, for every role. Both Corelane and Apache Kafka can start from these
//! files.
//!
//! The replica gives each batch its offset and epoch. So the partition always takes batches as a follower does.

use std::borrow::Cow;
use std::cell::Cell;
use std::io;
use std::path::PathBuf;
use std::rc::Rc;

use bytes::Bytes;
use corelane_control::quorum::{Append, LogChange, LogView};
use corelane_core::base::{LeaderEpoch, Offset};
use corelane_core::fetch_session::Wanted;
use corelane_core::limits::{METADATA_RESERVE_BYTES, METADATA_SINGLE_SYNCS_MAX};
use corelane_core::log::PreviousRun;
use corelane_core::log::names::PartitionDirectory;
use corelane_core::metadata::{METADATA_TOPIC_NAME, MetadataPosition};
use corelane_core::protocol::ErrorCode;
use corelane_core::record::Batch;

use super::unfinished_write::UnfinishedWrite;
use crate::error_hints::WithRemedy;
use crate::metadata::METADATA_PARTITION;
use crate::metadata::log_options::metadata_log;
use crate::metadata::snapshots::{Contents, FoundSnapshots, Snapshots};
use crate::shard::{Shard, ShardSys};
use crate::storage::{
    CheckpointOffsets, OpenOptions, PartitionLog, Priority, ReadItem, Reserve, State, read, truncation,
};
use crate::task_sync::Mutex;

pub(super) const QUORUM_STATE: &str = "quorum-state";

pub(super) struct MetadataStore<S: ShardSys> {
    partition: Rc<PartitionLog<S>>,
    pub(super) snapshots: Rc<Snapshots>,
    directory: PathBuf,
    /// This is a controller's log, so each change is synced. A broker's is only a cache.
    is_synced: bool,
    /// False after a close, and after a broker's failed write, because later records would leave a gap.
    takes_copies: Cell<bool>,
    /// Held during a follower's change, which may have several writes. A close must not come between them.
    copying: Mutex,
    /// The last change of a controller's log has failed.
    is_failing: Cell<bool>,
    /// The file of an [`UnfinishedWrite`] may exist.
    is_marked: Cell<bool>,
}

/// Why a batch is not durable.
pub(super) enum AppendFailure {
    /// It was not written, because it may not use the reserved disk space.
    Withheld(io::Error),
    /// At most a part of it is in the log, and that is truncated before the next write.
    Refused(io::Error),
    /// The device may or may not have it.
    Unknown(io::Error),
}

/// The directory of the metadata log.
pub(super) fn directory<S: ShardSys>(shard: &Shard<S>) -> PathBuf {
    shard.settings.data_directory.join(PartitionDirectory::live(METADATA_TOPIC_NAME, METADATA_PARTITION).name())
}

/// Whether all of a log is known to have reached the disk.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum LogState {
    Synced,
    /// The log is truncated at any damage that a caller does not rule out.
    Unsynced,
}

/// Opens the log's segments, and creates the first if there is none. Damage below `synced_to` is refused, and no file
/// is changed then.
pub(super) async fn open_log<S: ShardSys>(
    shard: &Shard<S>,
    state: LogState,
    synced_to: Option<Offset>,
) -> io::Result<Rc<PartitionLog<S>>> {
    let is_synced = state == LogState::Synced;
    let mut checkpoints = Cow::Borrowed(&shard.directories().metadata().checkpoints);
    if is_synced && shard.settings.config.takes_members() {
        // A voter writes this log while the record of its last clean stop still exists.
        checkpoints.to_mut().previous = PreviousRun::OtherBoot;
    }
    // A controller's log is strict, so its recovery writes and syncs all that it keeps.
    let options = metadata_log(&shard.settings.config, &checkpoints, shard.has_controller());
    shard.storage.open_metadata_log(OpenOptions { synced_to, is_cache: !is_synced, ..options }).await
}

impl<S: ShardSys> MetadataStore<S> {
    pub(super) fn new(shard: &Shard<S>, partition: Rc<PartitionLog<S>>, found: FoundSnapshots) -> Self {
        let snapshots = Snapshots::new(&shard.sys, directory(shard), shard.settings.config.metadata_snapshots, found);
        Self {
            partition,
            snapshots: Rc::new(snapshots),
            directory: directory(shard),
            is_synced: shard.has_controller(),
            takes_copies: Cell::new(true),
            copying: Mutex::default(),
            is_failing: Cell::new(false),
            is_marked: Cell::new(false),
        }
    }

    pub(super) async fn write_state(&self, text: String) -> io::Result<()> {
        let reserve = Reserve::beside(&self.partition.sys, &self.directory, Priority::Start);
        reserve.replace_file(&self.directory.join(QUORUM_STATE), text.into()).await
    }

    /// Reserves space for an append, and renews the log's own reserve behind it.
    async fn reserve_free_space(&self, bytes: u64) -> io::Result<()> {
        if self.partition.local.disk_is_full().await {
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.partition.local.reserve_ahead(bytes + METADATA_RESERVE_BYTES).await
    }

    /// Makes sure that an append fits, because after a failed write the log waits for free space.
    async fn reserve_any_space(&self, bytes: u64) -> io::Result<()> {
        if self.reserve_free_space(bytes).await.is_ok() {
            return Ok(());
        }
        self.partition.reserve().write(|| self.partition.local.reserve_ahead(bytes)).await
    }

    /// Writes and syncs a batch of the leader.
    pub(super) async fn append(&self, append: Append) -> Result<(), AppendFailure> {
        let Append { may_use_reserve, mut bytes, .. } = append;
        let len = bytes.len() as u64;
        if may_use_reserve {
            self.reserve_any_space(len).await.map_err(AppendFailure::Refused)?;
        } else if let Err(error) = self.reserve_free_space(len).await {
            let message = format!("{}; deleting topics or records gives room, too", WithRemedy(&error));
            return Err(AppendFailure::Withheld(io::Error::new(error.kind(), message)));
        }
        let batch = Batch::split_from(&mut bytes).map_err(|error| AppendFailure::Refused(io::Error::other(error)))?;
        // The log is strict, so the append completes once the batch is synced.
        self.append_batches(vec![batch]).await.map_err(|error| match self.classify(error) {
            AppendFailure::Unknown(error) => AppendFailure::Unknown(io::Error::other(format!(
                "{error}; the next start shows whether the change was kept"
            ))),
            refused => refused,
        })
    }

    fn classify(&self, error: io::Error) -> AppendFailure {
        if self.partition.state() == State::Fenced {
            AppendFailure::Unknown(error)
        } else {
            AppendFailure::Refused(error)
        }
    }

    async fn append_batches(&self, batches: Vec<Batch>) -> io::Result<()> {
        let bytes = batches.iter().map(|batch| batch.bytes().len() as u64).sum();
        self.partition.append_replicated(batches).await.map_err(|error| io::Error::other(error.message))?;
        self.snapshots.appended(bytes);
        Ok(())
    }

    /// Makes a follower's change. A controller repeats one that has failed, and a broker stops writing.
    pub(super) async fn copy(&self, change: LogChange) -> Result<(), AppendFailure> {
        let _copying = self.copying.lock().await;
        if self.is_synced {
            if !self.takes_copies.get() {
                return Err(AppendFailure::Withheld(io::Error::other("the metadata log is closed")));
            }
            let changed = self.change_durably(change).await;
            if let (Err(error), false) = (&changed, self.is_failing.replace(changed.is_err())) {
                let error = WithRemedy(error);
                tracing::error!(%error, "the metadata log cannot be written, so this node does not count as a voter");
            }
            return changed.map_err(|error| self.classify(error));
        }
        if self.takes_copies.get()
            && let Err(error) = self.change(change).await
            && self.takes_copies.replace(false)
        {
            tracing::warn!(%error, "the copy of the metadata log could not be written; the next start fetches the rest again");
        }
        Ok(())
    }

    async fn change_durably(&self, change: LogChange) -> io::Result<()> {
        self.check_synced().await?;
        match change {
            LogChange::Append(mut batches) => {
                // An earlier attempt may have written some of them.
                let end = self.partition.machine().log_end();
                batches.retain(|batch| batch.header().base_offset() >= end);
                let bytes: u64 = batches.iter().map(|batch| batch.bytes().len() as u64).sum();
                self.reserve_any_space(bytes).await?;
                if batches.len() > METADATA_SINGLE_SYNCS_MAX && self.mark(UnfinishedWrite::Append(end)).await.is_ok() {
                    self.append_batches(batches).await?;
                } else {
                    for batch in batches {
                        self.append_batches(vec![batch]).await?;
                    }
                }
            }
            LogChange::Truncate(offset) => {
                // A full disk may have no room for the mark, and the truncation may be what frees some.
                if let Err(error) = self.mark(UnfinishedWrite::Append(offset)).await {
                    tracing::debug!(%error, "the metadata log is truncated without a mark");
                }
                self.change(change).await?;
            }
            LogChange::Snapshot { end_offset, .. } => {
                self.mark(UnfinishedWrite::Snapshot(end_offset)).await?;
                self.change(change).await?;
                // The name of the new segment must be durable before the mark goes.
                self.partition.sys.sync_directory(self.directory.clone()).await?;
            }
        }
        if self.is_marked.get() {
            UnfinishedWrite::end(&self.partition.sys, &self.directory).await?;
            self.is_marked.set(false);
        }
        Ok(())
    }

    /// Waits until the log takes records, and has only synced ones.
    async fn check_synced(&self) -> io::Result<()> {
        if self.partition.state() == State::Serving && self.partition.can_be_continued().await {
            return Ok(());
        }
        Err(io::Error::other("the log takes no records after a failed write or fsync"))
    }

    async fn mark(&self, write: UnfinishedWrite) -> io::Result<()> {
        self.is_marked.set(true);
        self.partition.reserve().write(|| write.begin(&self.partition.sys, &self.directory)).await
    }

    async fn change(&self, change: LogChange) -> io::Result<()> {
        match change {
            LogChange::Append(batches) => self.append_batches(batches).await,
            LogChange::Truncate(offset) => truncation::truncate_to(&self.partition, offset).await,
            LogChange::Snapshot { end_offset, epoch, bytes } => {
                let position = MetadataPosition { end_offset, epoch, ..MetadataPosition::default() };
                let store = || self.snapshots.store(&self.partition.sys, position, vec![bytes.clone()]);
                self.partition.reserve().write(store).await?;
                truncation::start_over_at(&self.partition, end_offset).await
            }
        }
    }

    pub(super) fn log_end(&self) -> Offset {
        self.partition.machine().log_end()
    }

    pub(super) fn log_start(&self) -> Offset {
        self.partition.machine().log_start()
    }

    /// Shows the leader's files to `look`.
    pub(super) fn view<T>(&self, look: impl FnOnce(&LogView<'_>) -> T) -> T {
        let log = self.partition.machine();
        let snapshots = self.snapshots.files();
        look(&LogView { start: log.log_start(), epochs: log.epochs(), snapshots: &snapshots })
    }

    /// Reads synced batches of one segment, at least one, from the batch that has `offset`.
    pub(super) async fn read(&self, offset: Offset, bytes_max: i32) -> Result<Bytes, ErrorCode> {
        let current_epoch = LeaderEpoch::NONE;
        let last_fetched_epoch = LeaderEpoch::NONE;
        let item = ReadItem {
            partition: self.partition.key,
            wanted: Wanted { offset, bytes_max, current_epoch, last_fetched_epoch, log_start: Offset(-1) },
            committed_only: false,
            from_any_replica: true,
            follower: None,
            is_held_back: false,
        };
        let found = read::find(Ok(Rc::clone(&self.partition)), &item).await;
        if !found.error.is_none() {
            return Err(found.error);
        }
        let Some(range) = found.range else { return Ok(Bytes::new()) };
        let len = usize::try_from(range.whole_bytes).unwrap_or(0);
        self.partition.read(&range.batches, len).await.map_err(|error| {
            tracing::error!(%error, "the metadata log could not be read for another node");
            ErrorCode::KAFKA_STORAGE_ERROR
        })
    }

    /// Does the log's periodic work, and starts a snapshot of `contents` if one is due.
    pub(super) fn tend(&self, contents: Option<Contents>) {
        if corelane_core::test_assertions::are_on() {
            self.partition.assert_changes_are_known();
        }
        self.partition.run_housekeeping();
        if let Some(contents) = contents.filter(|_| self.takes_copies.get()) {
            self.snapshots.tend(&self.partition, contents);
        }
    }

    /// Waits for pending work, closes the log and returns its offsets.
    pub(super) async fn close(&self) -> io::Result<CheckpointOffsets> {
        self.takes_copies.set(false);
        let _copying = self.copying.lock().await;
        self.snapshots.close().await;
        self.partition.close().await?;
        Ok(self.partition.checkpoint_offsets())
    }
}
