//! Downloads the state with which a log goes on behind remote records: its leader epochs and its producers.

use std::io;

use bytes::Bytes;
use corelane_core::base::Offset;
use corelane_core::limits::REMOTE_REPLAY_PIECE_BYTES;
use corelane_core::log::epochs::LeaderEpochs;
use corelane_core::remote::history::{Lineage, Readable, RemoteHistory};
use corelane_core::remote::manifest::SegmentIndexes;
use corelane_core::remote::objects::ObjectKeys;
use corelane_core::remote::store::{StoreCall, StoreError};
use corelane_core::replication::{ProducerReplay, ReplayPlan, epochs_up_to};

use super::reader::RemoteReader;
use super::{MetadataUnavailable, damaged};
use crate::sys::Sys;

/// The reason why a log has not got its remote state. The caller tries again.
#[derive(Debug, thiserror::Error)]
pub(crate) enum InstallError {
    #[error("tiered storage is off for its topic on this broker")]
    NotTiered,
    #[error("the remote log metadata cannot be read: {0}")]
    Metadata(#[from] MetadataUnavailable),
    #[error("the remote log metadata lists no copy of the records before offset {0}")]
    NoCopy(Offset),
    #[error("a later leader has uploaded segments")]
    Deposed,
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Disk(#[from] io::Error),
}

/// The state of a log whose records are all in the remote store.
pub(in crate::storage) struct RemoteState {
    /// The leader epochs from the log start on.
    pub(in crate::storage) epochs: LeaderEpochs,
    pub(in crate::storage) end: Offset,
    /// The state of the producers at `end`.
    pub(in crate::storage) producer_snapshot: Bytes,
}

impl<S: Sys> RemoteReader<S> {
    /// Downloads the state of the log at the end of `copy`. Without a `log_start`, the log begins with its first remote
    /// record.
    pub(in crate::storage) async fn download_state(
        &self,
        history: &RemoteHistory,
        copy: &Readable,
        log_start: Option<Offset>,
    ) -> Result<RemoteState, InstallError> {
        let end = copy.end;
        let (keys, indexes) = self.download_indexes(copy).await?;
        let corrupt = |error| damaged(&keys.indexes, &error);
        let mut epochs = epochs_up_to(copy, &indexes.leader_epochs, log_start.unwrap_or(Offset(0))).map_err(corrupt)?;
        if log_start.is_none() {
            // Retention and DeleteRecords have gone on since the upload.
            let deleted_to = history.start_behind(copy).min(end);
            epochs.advance_to(history.first_copied(deleted_to, Lineage { epochs: &epochs, end }).unwrap_or(deleted_to));
        }
        let producers = if log_start.is_none() && epochs.entries().first().is_some_and(|it| it.start_offset >= end) {
            // All records are deleted, and no marker would come for a transaction among them.
            ProducerReplay::default()
        } else if end == copy.segment.end {
            ProducerReplay::after(&indexes.producer_snapshot, end).map_err(corrupt)?
        } else {
            let plan = ReplayPlan::new(history, Lineage { epochs: &epochs, end }).ok_or(InstallError::NoCopy(end))?;
            self.replay_producers(plan).await?
        };
        Ok(RemoteState { epochs, end, producer_snapshot: producers.to_snapshot() })
    }

    pub(in crate::storage) async fn download_indexes(
        &self,
        copy: &Readable,
    ) -> Result<(ObjectKeys, SegmentIndexes), StoreError> {
        let keys = self.tier.keys(&self.topic, self.key, &copy.segment);
        let indexes = self.tier.indexes(&keys, &self.tier.manifest(&keys).await?).await?;
        Ok((keys, indexes))
    }

    async fn replay_producers(&self, plan: ReplayPlan) -> Result<ProducerReplay, StoreError> {
        let mut replay = ProducerReplay::default();
        if let Some(copy) = &plan.snapshot {
            let (keys, indexes) = self.download_indexes(copy).await?;
            let restored = ProducerReplay::after(&indexes.producer_snapshot, copy.end);
            replay = restored.map_err(|error| damaged(&keys.indexes, &error))?;
        }
        replay.limit_producers(self.machine.borrow().settings().producers_max, self.sys.wall());
        for Readable { segment, end } in plan.copies {
            let keys = self.tier.keys(&self.topic, self.key, &segment);
            let manifest = self.tier.manifest(&keys).await?;
            let mut position = 0;
            while position < manifest.log_bytes() {
                let range = manifest.locate(position..position.saturating_add(REMOTE_REPLAY_PIECE_BYTES));
                position = range.original.end;
                let bytes_max = range.stored.end.saturating_sub(range.stored.start);
                let call = StoreCall::Get { key: keys.log.clone(), range: Some(range.stored.clone()), bytes_max };
                let stored: Bytes = self.tier.call(call).await?;
                let manifest = manifest.clone();
                let fed = self.sys.spawn_blocking(move || {
                    let is_last = range.original.end >= manifest.log_bytes();
                    let is_done = manifest.decode(&range, stored).and_then(|piece| replay.feed(&piece, is_last, end));
                    (replay, is_done)
                });
                let is_done;
                (replay, is_done) = fed.await;
                if is_done.map_err(|error| damaged(&keys.log, &error))? {
                    break;
                }
            }
        }
        Ok(replay)
    }
}
