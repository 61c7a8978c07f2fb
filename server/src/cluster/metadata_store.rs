//! A broker's local copy of the cluster's metadata log. Both Corelane and Apache Kafka can start from it.
//!
//! The controllers have the original, so records apply without a sync. After a failed write, the next start fetches
//! them again.

use std::cell::Cell;
use std::io;
use std::rc::Rc;

use corelane_core::base::LeaderEpoch;
use corelane_core::log::names::PartitionDirectory;
use corelane_core::metadata::{LogChange, METADATA_TOPIC_NAME, MetadataFollower, MetadataPosition};
use corelane_core::partition::Leadership;

use crate::metadata::METADATA_PARTITION;
use crate::metadata::log_options::metadata_log;
use crate::metadata::snapshots::{Contents, Snapshots, read_into};
use crate::shard::{Shard, ShardSys};
use crate::storage::PartitionLog;
use crate::storage::files::checkpoints::CheckpointOffsets;
use crate::storage::recovery::open;

/// The log and its snapshots on disk.
pub(crate) struct MetadataStore<S: ShardSys> {
    partition: Rc<PartitionLog<S>>,
    snapshots: Rc<Snapshots>,
    /// False after a close, and after a failed write, because later records would leave a gap.
    takes_more: Cell<bool>,
}

impl<S: ShardSys> MetadataStore<S> {
    /// Opens the log, and restores the follower from it.
    pub(super) async fn open(shard: &Rc<Shard<S>>, follower: &mut MetadataFollower) -> io::Result<Self> {
        let settings = &shard.settings;
        let root = &settings.data_directory;
        let directory = root.join(PartitionDirectory::live(METADATA_TOPIC_NAME, METADATA_PARTITION).name());
        let start = shard.catalog().start.clone();
        let options = metadata_log(shard, &start, i64::MAX, Leadership::Theirs(LeaderEpoch(0)));
        let partition = open::open(&shard.sys, options).await?;
        let found = read_into(&shard.sys, &directory, follower).await?;
        if partition.machine.borrow().log_end() != follower.log_end() {
            // A crash came after a snapshot was stored and before the log was reset to its end.
            partition.truncate_fully_and_start_at(follower.log_end()).await?;
        }
        let snapshots = Snapshots::new(&shard.sys, directory, settings.config.metadata_snapshots, found);
        Ok(Self { partition, snapshots: Rc::new(snapshots), takes_more: Cell::new(true) })
    }

    /// Stores the changes that the follower has received, and writes a snapshot if one is due.
    pub(super) async fn keep(&self, follower: &mut MetadataFollower) {
        let changes = follower.take_changes();
        if !self.takes_more.get() {
            return;
        }
        for change in changes {
            if let Err(error) = self.change(change).await {
                if self.takes_more.replace(false) {
                    tracing::warn!(%error, "the copy of the metadata log could not be written; the next start fetches the rest again");
                }
                return;
            }
        }
        self.partition.run_housekeeping();
        self.snapshots.tend(&self.partition, || {
            let (image, voters) = follower.committed();
            Contents { image, voters }
        });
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

    /// Waits for pending work, closes the log and returns its offsets.
    pub(crate) async fn close(&self) -> io::Result<CheckpointOffsets> {
        self.takes_more.set(false);
        self.snapshots.close().await;
        self.partition.close().await?;
        Ok(self.partition.checkpoint_offsets())
    }
}
