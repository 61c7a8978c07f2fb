//! The metadata log and its snapshots on disk, for the leader and for an observer. Both Corelane and Apache Kafka can
//! start from these files.

use std::cell::Cell;
use std::io;
use std::path::PathBuf;
use std::rc::Rc;

use bytes::Bytes;
use corelane_core::base::{LeaderEpoch, Offset};
use corelane_core::fetch_session::Wanted;
use corelane_core::limits::METADATA_RESERVE_BYTES;
use corelane_core::log::names::PartitionDirectory;
use corelane_core::metadata::{METADATA_TOPIC_NAME, MetadataPosition};
use corelane_core::partition::Leadership;
use corelane_core::protocol::ErrorCode;
use corelane_core::quorum::{Append, LogChange, LogView};
use corelane_core::record::{Batch, ValidBatch};

use crate::error_hints::WithRemedy;
use crate::metadata::METADATA_PARTITION;
use crate::metadata::log_options::metadata_log;
use crate::metadata::snapshots::{Contents, FoundSnapshots, Snapshots};
use crate::shard::{Shard, ShardSys};
use crate::storage::append::Incoming;
use crate::storage::files::checkpoints::CheckpointOffsets;
use crate::storage::read::{self, ReadItem};
use crate::storage::recovery::open;
use crate::storage::{PartitionLog, State};

const LOGGER: &str = "corelane_server::cluster::metadata_store";

pub(super) struct MetadataStore<S: ShardSys> {
    partition: Rc<PartitionLog<S>>,
    pub(super) snapshots: Rc<Snapshots>,
    /// False after a close, and after an observer's failed write, because later records would leave a gap.
    takes_copies: Cell<bool>,
}

/// Why the leader's batch is not durable.
pub(super) enum AppendFailure {
    /// At most a part of it is in the log, and that is truncated before the next write.
    Refused(io::Error),
    /// The device may or may not have it.
    Unknown(io::Error),
}

/// The directory of the metadata log.
pub(super) fn directory<S: ShardSys>(shard: &Shard<S>) -> PathBuf {
    shard.settings.data_directory.join(PartitionDirectory::live(METADATA_TOPIC_NAME, METADATA_PARTITION).name())
}

/// Opens the log's segments, and creates the first if there is none.
pub(super) async fn open_log<S: ShardSys>(shard: &Shard<S>, leadership: Leadership) -> io::Result<Rc<PartitionLog<S>>> {
    let start = shard.catalog().start.clone();
    open::open(&shard.sys, metadata_log(shard, &start, leadership)).await
}

impl<S: ShardSys> MetadataStore<S> {
    pub(super) fn new(shard: &Shard<S>, partition: Rc<PartitionLog<S>>, found: FoundSnapshots) -> Self {
        let snapshots = Snapshots::new(&shard.sys, directory(shard), shard.settings.config.metadata_snapshots, found);
        Self { partition, snapshots: Rc::new(snapshots), takes_copies: Cell::new(true) }
    }

    /// Writes and syncs a batch of the leader.
    pub(super) async fn append(&self, append: Append) -> Result<(), AppendFailure> {
        let Append { base_offset, may_use_reserve, mut bytes, .. } = append;
        let len = bytes.len() as u64;
        let mut reserved = self.partition.reserve_ahead(len + METADATA_RESERVE_BYTES).await;
        if !may_use_reserve && self.partition.disk_is_full().await {
            reserved = Err(io::ErrorKind::StorageFull.into());
        }
        if let Err(error) = reserved
            && !may_use_reserve
        {
            let message = format!("{}; deleting topics or records gives room, too", WithRemedy(&error));
            return Err(AppendFailure::Refused(io::Error::new(error.kind(), message)));
        }
        let batch = Batch::split_from(&mut bytes).map_err(|error| AppendFailure::Refused(io::Error::other(error)))?;
        // The log is strict, so the append completes once the batch is synced.
        match self.partition.append(Incoming::Valid(ValidBatch::internal(batch))).await {
            Ok(appended) => {
                assert_eq!(appended.base_offset, base_offset, "one writer, one log");
                self.snapshots.appended(len);
                Ok(())
            }
            Err(error) if self.partition.state() == State::Fenced => {
                let message = error.message + "; the next start shows whether the change was kept";
                Err(AppendFailure::Unknown(io::Error::other(message)))
            }
            Err(error) => Err(AppendFailure::Refused(io::Error::other(error.message))),
        }
    }

    /// Stores the changes that an observer has received. Returns whether the files have them all.
    pub(super) async fn copy(&self, changes: Vec<LogChange>) -> bool {
        for change in changes {
            if self.takes_copies.get()
                && let Err(error) = self.change(change).await
                && self.takes_copies.replace(false)
            {
                tracing::warn!(target: LOGGER, %error, "the copy of the metadata log could not be written; the next start fetches the rest again");
            }
        }
        self.takes_copies.get()
    }

    async fn change(&self, change: LogChange) -> io::Result<()> {
        match change {
            LogChange::Append(batches) => {
                let bytes = batches.iter().map(|batch| batch.bytes().len() as u64).sum();
                let appended = self.partition.append_replicated(batches).await;
                appended.map_err(|error| io::Error::other(error.message))?;
                self.snapshots.appended(bytes);
                Ok(())
            }
            LogChange::Truncate(offset) => self.partition.truncate_to(offset).await,
            LogChange::Snapshot { end_offset, epoch, bytes } => {
                let position = MetadataPosition { end_offset, epoch, ..MetadataPosition::default() };
                self.snapshots.store(&self.partition.sys, position, vec![bytes]).await?;
                self.partition.truncate_fully_and_start_at(end_offset).await
            }
        }
    }

    pub(super) fn log_start(&self) -> Offset {
        self.partition.machine.borrow().log_start()
    }

    /// Shows the leader's files to `look`. The log is strict, so its own end is that of the synced records.
    pub(super) fn view<T>(&self, look: impl FnOnce(&LogView<'_>) -> T) -> T {
        let (log, snapshots) = (self.partition.machine.borrow(), self.snapshots.files());
        look(&LogView { start: log.log_start(), end: log.own_end(), epochs: log.epochs(), snapshots: &snapshots })
    }

    /// Reads synced batches of one segment, at least one, from the batch that has `offset`.
    pub(super) async fn read(&self, offset: Offset, bytes_max: i32) -> Result<Bytes, ErrorCode> {
        let (current_epoch, last_fetched_epoch) = (LeaderEpoch::NONE, LeaderEpoch::NONE);
        let item = ReadItem {
            partition: self.partition.key,
            wanted: Wanted { offset, bytes_max, current_epoch, last_fetched_epoch, log_start: Offset(-1) },
            committed_only: false,
            from_any_replica: false,
            follower: None,
            is_held_back: false,
        };
        let found = read::find(Ok(Rc::clone(&self.partition)), &item).await;
        if !found.error.is_none() {
            return Err(found.error);
        }
        let Some(range) = found.range else { return Ok(Bytes::new()) };
        let len = usize::try_from(range.whole_bytes).unwrap_or(0);
        self.partition.sys.read_at(&range.file, range.position, len).await.map_err(|error| {
            tracing::error!(target: LOGGER, %error, "the metadata log could not be read for another node");
            ErrorCode::KAFKA_STORAGE_ERROR
        })
    }

    /// Does the log's periodic work, and starts a snapshot of `contents` if one is due.
    pub(super) fn tend(&self, contents: impl FnOnce() -> Contents) {
        self.partition.run_housekeeping();
        self.snapshots.tend(&self.partition, contents);
    }

    /// Waits for pending work, closes the log and returns its offsets.
    pub(super) async fn close(&self) -> io::Result<CheckpointOffsets> {
        self.takes_copies.set(false);
        self.snapshots.close().await;
        self.partition.close().await?;
        Ok(self.partition.checkpoint_offsets())
    }
}
