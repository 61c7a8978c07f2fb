//! A leader copies its ended segments, the oldest first.

use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;

use corelane_core::base::{LeaderEpoch, Offset, Uuid};
use corelane_core::limits::{REMOTE_PACE_INTERVAL_MS, REMOTE_UPLOADS_MAX};
use corelane_core::partition::Segment;
use corelane_core::remote::history::RemoteHistory;
use corelane_core::remote::log_start::RecordedStart;
use corelane_core::remote::manifest::Manifest;
use corelane_core::remote::segment::{RemoteSegment, SegmentChange, SegmentState};
use corelane_core::remote::store::StoreCall;

use super::{StepError, TieredPartition, Tiering, record};
use crate::counters::remote::RemotePartitionState;
use crate::shard::ShardSys;
use crate::storage::PartitionLog;
use crate::storage::remote::Freshness;
use crate::storage::remote::copy::SegmentCopy;
use crate::task_sync::{Either, first_of};

impl<S: ShardSys> TieredPartition<S> {
    /// The first local offset without a copy, as far as this node knows.
    pub(super) fn copied_to(&self) -> Offset {
        let machine = self.log.machine.borrow();
        let history = self.log.remote_history().unwrap_or_default();
        history.copied_to(machine.local_start(), machine.lineage())
    }

    /// The leader epoch, the segment to upload in it, and that segment's end.
    fn next_upload(&self) -> Option<(LeaderEpoch, Segment, Offset)> {
        let epoch = self.led_in().filter(|epoch| self.caught_up_in.get() == Some(*epoch))?;
        let (segment, end) = self.log.machine.borrow().next_copy(self.copied_to())?;
        Some((epoch, segment, end))
    }
}

impl<S: ShardSys> Tiering<S> {
    pub(super) fn begin_uploads(self: &Rc<Self>, partition: &Rc<TieredPartition<S>>) {
        partition.log.sync_ended_segments();
        if partition.next_upload().is_some() && !partition.is_uploading.replace(true) {
            self.shard.sys.spawn("uploads", Rc::clone(self).upload_all(Rc::clone(partition)));
        }
    }

    /// Takes a new permit for each segment, so a long backlog lets other partitions pass.
    async fn upload_all(self: Rc<Self>, partition: Rc<TieredPartition<S>>) {
        let log = &partition.log;
        while !self.shard.stopping.get() {
            let _permit = self.uploads.acquire(REMOTE_UPLOADS_MAX).await;
            let Some((epoch, local, end)) = partition.next_upload() else { break };
            let copied_to = partition.copied_to();
            self.tier.counters.count(&log.topic, |totals| totals.copy_requests += 1);
            if let Err(error) = Box::pin(self.upload(&partition, epoch, local, end)).await {
                self.tier.counters.count(&log.topic, |totals| totals.copy_errors += 1);
                partition.report(&format!("the upload of the segment at offset {}", local.base), &error);
                break;
            }
            self.count_copy_lag(&partition);
            if partition.copied_to() <= copied_to {
                break;
            }
        }
        partition.snapshot.take();
        partition.is_uploading.set(false);
    }

    async fn upload(
        &self,
        partition: &TieredPartition<S>,
        epoch: LeaderEpoch,
        local: Segment,
        end: Offset,
    ) -> Result<(), StepError> {
        let log = &partition.log;
        self.check_marker().await?;
        let id = Uuid::from_random(self.shard.random_bits());
        let mut copy = log.read_for_copy(local, end, id, partition.snapshot.take()).await?;
        partition.snapshot.replace(Some((end, copy.indexes.producer_snapshot.clone())));
        if !self.leads(partition, epoch) {
            return Ok(());
        }
        copy.segment = self.record_start(partition, epoch, copy.segment).await?;
        let segment = copy.segment.clone();
        let stored = self.store_objects(partition, epoch, copy).await;
        // Only a follower truncates its log, so within one leadership the file has not changed.
        let mut recorded = None;
        if self.leads(partition, epoch) {
            stored?;
            recorded = Some(self.record_finish(log, epoch, &segment).await);
        }
        let history = match &recorded {
            Some(Ok(history)) => history.clone(),
            _ => log.load_remote_history(Freshness::Current).await?,
        };
        match history.get(segment.id).map(|known| known.state) {
            Some(SegmentState::CopyFinished) => {
                partition.confirmed.borrow_mut().insert(segment.id);
                partition.logged.take();
                self.tier.counters.count(&log.topic, |totals| totals.copied_bytes += segment.bytes);
                tracing::info!(partition = %log.name, base_offset = segment.start.0, bytes = segment.bytes, id = %segment.id, "segment copied to the remote store");
            }
            Some(SegmentState::CopyStarted) => return recorded.transpose().map(drop),
            // Its deletion has overtaken the upload, as when the topic is deleted.
            _ => self.delete_objects(log, &segment).await?,
        }
        partition.unfinished.take();
        Ok(())
    }

    /// Returns the copy that the metadata topic has as started: `new`, or the last attempt at the same records.
    async fn record_start(
        &self,
        partition: &TieredPartition<S>,
        epoch: LeaderEpoch,
        new: RemoteSegment,
    ) -> Result<RemoteSegment, StepError> {
        let history = partition.log.remote_history().unwrap_or_default();
        let is_repeated = |(earlier_epoch, earlier): &(LeaderEpoch, RemoteSegment)| {
            *earlier_epoch == epoch
                && *earlier == RemoteSegment { id: earlier.id, event_time: earlier.event_time, ..new.clone() }
                && history.get(earlier.id).is_some_and(|known| known.state == SegmentState::CopyStarted)
        };
        if let Some((_, earlier)) = partition.unfinished.borrow().clone().filter(is_repeated) {
            return Ok(earlier);
        }
        partition.unfinished.replace(Some((epoch, new.clone())));
        record(&self.shard, &partition.log, vec![SegmentChange::Add(new.clone())]).await?;
        Ok(new)
    }

    /// DeleteRecords may have reached into the segment since its leader epochs were read.
    async fn record_finish(
        &self,
        log: &PartitionLog<S>,
        epoch: LeaderEpoch,
        segment: &RemoteSegment,
    ) -> Result<RemoteHistory, StepError> {
        let _guard = log.remote_part().finishing.lock().await;
        let now = self.shard.sys.wall();
        let start = Some(RecordedStart { epoch, offset: log.machine.borrow().log_start() });
        let finish = start.filter(|it| it.offset > segment.start).and_then(|it| it.update(segment, log.node, now));
        let finish = finish.unwrap_or_else(|| segment.update(SegmentState::CopyFinished, log.node, now));
        record(&self.shard, log, vec![finish]).await
    }

    /// Gives up once the leadership has ended.
    async fn store_objects(
        &self,
        partition: &TieredPartition<S>,
        epoch: LeaderEpoch,
        SegmentCopy { segment, file, indexes }: SegmentCopy<S>,
    ) -> Result<(), StepError> {
        let log = &partition.log;
        let keys = self.tier.keys(&log.topic, log.key, &segment);
        self.renew_pace().await;
        let pace = Arc::clone(&self.shard.catalog().start.upload_pace);
        // Other replicas remove their segments for this copy, so it must have all that they can have.
        let offsets = log.has_other_replicas().then_some(segment.start..segment.end);
        let mut upload =
            pin!(self.tier.call(StoreCall::Upload { key: keys.log, file, bytes: segment.bytes, offsets, pace }));
        let sys = &self.shard.sys;
        loop {
            match first_of(upload.as_mut(), sys.sleep_until(sys.now().plus_ms(REMOTE_PACE_INTERVAL_MS))).await {
                Either::First(result) => break result.map(drop)?,
                Either::Second(()) if self.leads(partition, epoch) => self.renew_pace().await,
                Either::Second(()) => return Ok(()),
            }
        }
        let topic = log.topic.clone();
        let key = log.key;
        let (indexes, manifest) = sys.spawn_blocking(move || Manifest::build(&topic, key, &segment, &indexes)).await;
        self.tier.call(StoreCall::Put { key: keys.indexes, contents: indexes }).await?;
        self.tier.call(StoreCall::Put { key: keys.manifest, contents: manifest }).await?;
        Ok(())
    }

    /// Counts the segments that wait for their upload. A follower reports no lags and sizes.
    pub(super) fn count_copy_lag(&self, partition: &TieredPartition<S>) {
        let log = &partition.log;
        if partition.led_in().is_none() {
            partition.waiting.set(None);
            let reset = |state: &mut RemotePartitionState| {
                *state = RemotePartitionState { missing: state.missing.take(), ..RemotePartitionState::default() };
            };
            return self.tier.counters.set(log.key, reset);
        }
        let copied_to = partition.copied_to();
        let machine = log.machine.borrow();
        let lag = machine.copy_lag(copied_to);
        let waiting = machine.next_copy(copied_to).map(|(next, _)| {
            let since = partition.waiting.get().filter(|(base, _)| *base == next.base);
            since.unwrap_or((next.base, self.shard.sys.now()))
        });
        partition.waiting.set(waiting);
        self.tier.counters.set(log.key, |state| {
            state.copy_lag_bytes = lag.bytes;
            state.copy_lag_segments = lag.segments;
            state.copy_due_since = waiting.map(|(_, since)| since);
        });
    }
}
