//! Lets a log go on behind remote records that it has never stored: that of a follower which is behind its leader's
//! local start, and that of a leader without a log.
//!
//! The downloads hold no lock of the log, so an election does not wait for them. They change nothing on the disk. The
//! [truncation](crate::storage::cleanup::truncation) that follows has the steps there, and the state after a crash.

use std::io;
use std::rc::Rc;

use bytes::Bytes;
use corelane_core::base::Offset;
use corelane_core::limits::{REMOTE_INSTALLS_AT_ONCE_MAX, REMOTE_REPLAY_PIECE_BYTES};
use corelane_core::remote::history::{Lineage, Readable, RemoteHistory};
use corelane_core::remote::manifest::SegmentIndexes;
use corelane_core::remote::objects::ObjectKeys;
use corelane_core::remote::store::{StoreCall, StoreError, StoreFault};
use corelane_core::replication::{LeaderTail, ProducerReplay, ReplayPlan, epochs_up_to, last_epoch_of, newest_copy};

use crate::storage::local::RemoteState;
use crate::storage::log::{PartitionLog, State};
use crate::storage::remote::{Freshness, MetadataUnavailable, RemoteTier, damaged};
use crate::sys::Sys;
use crate::task_sync::LocalBoxFuture;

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

type Installed = Result<(), InstallError>;

impl<S: Sys> PartitionLog<S> {
    /// Makes a follower's log end where its leader's local records begin, or later. Does nothing once `is_wanted`
    /// fails.
    #[inline(never)]
    pub(crate) fn follow_behind_remote<'a>(
        self: &'a Rc<Self>,
        tail: &'a LeaderTail,
        is_wanted: &'a dyn Fn() -> bool,
    ) -> LocalBoxFuture<'a, Installed> {
        Box::pin(async move {
            let tier = self.tier_if_tiered().ok_or(InstallError::NotTiered)?;
            let installed = async {
                let history = self.load_remote_history(Freshness::Current).await?;
                let copy = tail.last_copy(&history).ok_or(InstallError::NoCopy(tail.start))?;
                self.install(tier, &history, &copy, Some(tail.log_start), is_wanted).await
            };
            let installed = installed.await;
            if self.state() != State::Closed {
                tier.counters.count(&self.topic, |totals| {
                    totals.follower_installs += 1;
                    totals.follower_install_errors += u64::from(installed.is_err());
                });
            }
            installed
        })
    }

    /// Makes the empty log of a leader end with the newest remote records, if there are any. Does nothing once
    /// `is_wanted` fails.
    #[inline(never)]
    pub(crate) fn lead_behind_remote<'a>(
        self: &'a Rc<Self>,
        is_wanted: &'a dyn Fn() -> bool,
    ) -> LocalBoxFuture<'a, Installed> {
        Box::pin(async move {
            let Some(tier) = self.tier_if_tiered() else { return Ok(()) };
            let history = self.load_remote_history(Freshness::Current).await?;
            // A failed attempt may have left a state that the files do not have.
            self.check_truncation()?;
            let end = self.machine.borrow().log_end();
            let Some(copy) = newest_copy(&history).filter(|copy| copy.end > end) else { return Ok(()) };
            if last_epoch_of(&copy) > self.machine.borrow().leader_epoch() {
                return Err(InstallError::Deposed);
            }
            self.install(tier, &history, &copy, None, is_wanted).await
        })
    }

    fn tier_if_tiered(&self) -> Option<&RemoteTier<S>> {
        let remote = self.remote.as_ref().filter(|_| self.machine.borrow().settings().tiering.is_some())?;
        Some(&remote.tier)
    }

    /// Without a `log_start`, the log begins with its first remote record.
    #[inline(never)]
    fn install<'a>(
        self: &'a Rc<Self>,
        tier: &'a RemoteTier<S>,
        history: &'a RemoteHistory,
        copy: &'a Readable,
        log_start: Option<Offset>,
        is_wanted: &'a dyn Fn() -> bool,
    ) -> LocalBoxFuture<'a, Installed> {
        Box::pin(async move {
            let is_wanted = || is_wanted() && self.state() != State::Closed;
            let _permit = tier.installs.acquire(REMOTE_INSTALLS_AT_ONCE_MAX).await;
            if !is_wanted() {
                return Ok(());
            }
            let state = self.download_state(tier, history, copy, log_start).await;
            if is_wanted() {
                let missing = match &state {
                    Err(InstallError::Store(
                        error @ StoreError { fault: StoreFault::NotFound | StoreFault::Damaged, .. },
                    )) => Some(error.to_string()),
                    _ => None,
                };
                tier.counters.set(self.key, |partition| partition.missing = missing);
                self.install_remote_state(&state?, &is_wanted).await?;
            }
            Ok(())
        })
    }

    async fn download_state(
        &self,
        tier: &RemoteTier<S>,
        history: &RemoteHistory,
        copy: &Readable,
        log_start: Option<Offset>,
    ) -> Result<RemoteState, InstallError> {
        let end = copy.end;
        let (keys, indexes) = self.download_indexes(tier, copy).await?;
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
            self.replay_producers(tier, plan).await?
        };
        Ok(RemoteState { epochs, end, producer_snapshot: producers.to_snapshot() })
    }

    pub(in crate::storage) async fn download_indexes(
        &self,
        tier: &RemoteTier<S>,
        copy: &Readable,
    ) -> Result<(ObjectKeys, SegmentIndexes), StoreError> {
        let keys = tier.keys(&self.topic, self.key, &copy.segment);
        let indexes = tier.indexes(&keys, &tier.manifest(&keys).await?).await?;
        Ok((keys, indexes))
    }

    async fn replay_producers(&self, tier: &RemoteTier<S>, plan: ReplayPlan) -> Result<ProducerReplay, StoreError> {
        let mut replay = ProducerReplay::default();
        if let Some(copy) = &plan.snapshot {
            let (keys, indexes) = self.download_indexes(tier, copy).await?;
            let restored = ProducerReplay::after(&indexes.producer_snapshot, copy.end);
            replay = restored.map_err(|error| damaged(&keys.indexes, &error))?;
        }
        replay.limit_producers(self.machine.borrow().settings().producers_max, self.sys.wall());
        for Readable { segment, end } in plan.copies {
            let keys = tier.keys(&self.topic, self.key, &segment);
            let manifest = tier.manifest(&keys).await?;
            let mut position = 0;
            while position < manifest.log_bytes() {
                let range = manifest.locate(position..position.saturating_add(REMOTE_REPLAY_PIECE_BYTES));
                position = range.original.end;
                let bytes_max = range.stored.end.saturating_sub(range.stored.start);
                let call = StoreCall::Get { key: keys.log.clone(), range: Some(range.stored.clone()), bytes_max };
                let stored: Bytes = tier.call(call).await?;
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
