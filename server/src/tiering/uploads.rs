//! A leader copies its ended segments, the oldest first. It skips none that the log still has, because Kafka's brokers
//! take the end of the newest copy for the end of a history without gaps.

use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use corelane_core::base::{LeaderEpoch, Offset, Uuid};
use corelane_core::limits::{REMOTE_INDEXES_BYTES_MAX, REMOTE_PACE_INTERVAL_MS, REMOTE_UPLOADS_MAX};
use corelane_core::partition::{Leadership, Segment};
use corelane_core::remote::history::RemoteHistory;
use corelane_core::remote::log_start::RecordedStart;
use corelane_core::remote::manifest::Manifest;
use corelane_core::remote::segment::{RemoteSegment, SegmentChange, SegmentState};
use corelane_core::remote::store::{SegmentOffsets, StoreCall, StoreError, StoreFault};
use corelane_core::remote::tags::Tag;

use super::{Step, StepError, TieredPartition, Tiering, record};
use crate::counters::remote::RemotePartitionState;
use crate::shard::ShardSys;
use crate::storage::{Freshness, PartitionLog, SegmentCopy, Snapshot};
use crate::task_sync::{Either, first_of};

/// An upload that has not finished. Its next attempt keeps the id, so a store that refuses writes does not grow the
/// metadata, and sends only the objects that have not arrived.
#[derive(Clone)]
pub(super) struct Unfinished {
    term: Leadership,
    segment: RemoteSegment,
    next: NextObject,
}

#[derive(Clone)]
enum NextObject {
    Log,
    Indexes,
    /// It describes the indexes that have arrived.
    Manifest(Bytes),
    None,
}

impl<S: ShardSys> TieredPartition<S> {
    /// The first local offset without a copy, as far as this node knows.
    pub(super) fn copied_to(&self) -> Offset {
        let machine = self.log.machine();
        let history = self.log.remote_reader().history().unwrap_or_default();
        let from = self.known_copied_to.get().max(machine.local_start());
        self.known_copied_to.set(history.copied_to(from, machine.lineage()));
        self.known_copied_to.get()
    }

    /// The leader epoch, the segment to upload in it, and that segment's end.
    fn next_upload(&self) -> Option<(LeaderEpoch, Segment, Offset)> {
        let epoch = self.led_in().filter(|epoch| self.caught_up_in.get() == Some(*epoch))?;
        let (segment, end) = self.log.machine().next_copy(self.copied_to())?;
        Some((epoch, segment, end))
    }
}

impl<S: ShardSys> Tiering<S> {
    pub(super) fn begin_uploads(self: &Rc<Self>, partition: &Rc<TieredPartition<S>>) {
        partition.log.sync_ended_segments();
        let has_work = partition.next_upload().is_some() || partition.next_repair(self.shard.sys.now()).is_some();
        if has_work && !partition.is_uploading.replace(true) {
            self.shard.sys.spawn("uploads", Rc::clone(self).upload_all(Rc::clone(partition)));
        }
    }

    /// Takes a new permit for each segment, so a long backlog lets other partitions pass.
    async fn upload_all(self: Rc<Self>, partition: Rc<TieredPartition<S>>) {
        let log = &partition.log;
        while !self.shard.stopping.get() {
            self.repair_all(&partition).await;
            let _permit = self.uploads.acquire(REMOTE_UPLOADS_MAX).await;
            let Some((epoch, local, end)) = partition.next_upload() else { break };
            let copied_to = partition.copied_to();
            match self.upload(&partition, Leadership::Ours(epoch), local, end).await {
                Ok(Some(_)) => self.count_upload(&partition, &local),
                Ok(None) => {}
                Err(error) => {
                    partition.report(Step::Upload(local.base), &error);
                    break;
                }
            }
            if partition.copied_to() <= copied_to {
                break;
            }
        }
        if log.is_intact() {
            self.count_copy_lag(&partition);
        }
        partition.snapshot.take();
        partition.is_uploading.set(false);
    }

    /// Returns the finished copy, unless the term has ended or the records are deleted.
    pub(super) async fn upload(
        &self,
        partition: &TieredPartition<S>,
        term: Leadership,
        local: Segment,
        end: Offset,
    ) -> Result<Option<Arc<RemoteSegment>>, StepError> {
        let log = &partition.log;
        self.tier.counters.count(&log.topic, |totals| totals.copy_requests += 1);
        match Box::pin(self.copy(partition, term, local, end)).await {
            // Retention has overtaken it.
            Err(_) if log.machine().log_start() >= end => Ok(None),
            Err(error) => {
                self.tier.counters.count(&log.topic, |totals| totals.copy_errors += 1);
                Err(error)
            }
            copied => copied,
        }
    }

    async fn copy(
        &self,
        partition: &TieredPartition<S>,
        term: Leadership,
        local: Segment,
        end: Offset,
    ) -> Result<Option<Arc<RemoteSegment>>, StepError> {
        let log = &partition.log;
        self.check_marker().await?;
        let id = Uuid::from_random(self.shard.random_bits());
        let mut copy = log.local.read_for_copy(local, end, id, log.node, partition.snapshot.take()).await?;
        partition.snapshot.replace(Some(Snapshot { end, contents: copy.indexes.producer_snapshot.clone() }));
        if !self.is_in_term(partition, term) || copy.segment.epochs.is_empty() {
            return Ok(None);
        }
        let started = self.record_start(partition, term, copy.segment).await?;
        copy.segment = started.segment;
        let segment = copy.segment.clone();
        let stored = self.store_objects(partition, term, copy, started.next).await;
        // Only a follower truncates its log, and then its leader epochs change.
        let is_unchanged = matches!(term, Leadership::Ours(_)) || log.machine().lineage().shared_end(&segment) == end;
        let mut recorded = None;
        if self.is_in_term(partition, term) && is_unchanged && stored? {
            recorded = Some(self.record_finish(log, term, &segment.marked(Tag::Confirmed)).await);
        }
        let history = match &recorded {
            Some(Ok(history)) => history.clone(),
            _ => log.remote_reader().load_history(Freshness::Current).await?,
        };
        let known = history.get(segment.id).filter(|known| known.state <= SegmentState::CopyFinished).cloned();
        match known.as_ref().map(|known| known.state) {
            Some(SegmentState::CopyFinished) => {
                partition.confirmed.borrow_mut().insert(segment.id, end);
                partition.logged.take();
                self.tier.counters.count(&log.topic, |totals| totals.copied_bytes += segment.bytes);
                tracing::info!(partition = %log.name, base_offset = segment.start.0, bytes = segment.bytes, id = %segment.id, "segment copied to the remote store");
            }
            Some(_) => return recorded.transpose().map(|_| None),
            // Its deletion has overtaken the upload, as when the topic is deleted.
            None => self.delete_objects(log, &segment).await?,
        }
        partition.unfinished.borrow_mut().remove(&segment.start);
        Ok(known)
    }

    /// Returns the copy that the metadata topic has as started: `new`, or the last attempt at the same records.
    async fn record_start(
        &self,
        partition: &TieredPartition<S>,
        term: Leadership,
        new: RemoteSegment,
    ) -> Result<Unfinished, StepError> {
        let history = partition.log.remote_reader().history().unwrap_or_default();
        let local_start = partition.log.machine().local_start();
        partition.unfinished.borrow_mut().retain(|_, it| it.term == term && it.segment.end > local_start);
        let is_repeated = |Unfinished { segment: earlier, .. }: &Unfinished| {
            *earlier == RemoteSegment { id: earlier.id, event_time: earlier.event_time, ..new.clone() }
                && history.get(earlier.id).is_some_and(|known| known.state == SegmentState::CopyStarted)
        };
        let earlier = partition.unfinished.borrow().get(&new.start).cloned();
        if let Some(earlier) = earlier.filter(is_repeated) {
            return Ok(earlier);
        }
        let started = Unfinished { term, segment: new.clone(), next: NextObject::Log };
        partition.unfinished.borrow_mut().insert(new.start, started.clone());
        record(&self.shard, &partition.log, vec![SegmentChange::Add(new)]).await?;
        Ok(started)
    }

    /// DeleteRecords may have reached into the segment since its leader epochs were read.
    async fn record_finish(
        &self,
        log: &PartitionLog<S>,
        term: Leadership,
        segment: &RemoteSegment,
    ) -> Result<RemoteHistory, StepError> {
        let _guard = log.remote_reader().finishing.lock().await;
        let now = self.shard.sys.wall();
        let epoch = match term {
            Leadership::Ours(epoch) => Some(epoch),
            // A follower's log start may lag, so it must not count as that of a later leader.
            Leadership::Theirs(_) => segment.epochs.last().map(|last| last.epoch),
        };
        let start = epoch.map(|epoch| RecordedStart { epoch, offset: log.machine().log_start() });
        let finish = start.filter(|it| it.offset > segment.start).and_then(|it| it.update(segment, log.node, now));
        let finish = finish.unwrap_or_else(|| segment.update(SegmentState::CopyFinished, log.node, now));
        record(&self.shard, log, vec![finish]).await
    }

    /// Sends the objects from `next` on. Returns false once the term has ended.
    async fn store_objects(
        &self,
        partition: &TieredPartition<S>,
        term: Leadership,
        SegmentCopy { segment, file, indexes }: SegmentCopy<S>,
        mut next: NextObject,
    ) -> Result<bool, StepError> {
        let log = &partition.log;
        let sys = &self.shard.sys;
        let keys = self.tier.keys(&log.topic, log.key, &segment);
        let start = segment.start;
        let advance = |next: NextObject| {
            if let Some(unfinished) = partition.unfinished.borrow_mut().get_mut(&start) {
                unfinished.next = next.clone();
            }
            next
        };
        if matches!(next, NextObject::Log) {
            self.renew_pace().await;
            let pace = Arc::clone(&self.shard.node().upload_pace);
            // Other replicas remove their segments for this copy, so it must have all that they can have.
            let is_shared = !log.is_alone() || matches!(term, Leadership::Theirs(_));
            let offsets = Some(SegmentOffsets { range: start..segment.end, may_have_gaps: !is_shared });
            let call = StoreCall::Upload { key: keys.log, file, bytes: segment.bytes, offsets, pace };
            let mut upload = pin!(self.tier.call(call));
            loop {
                match first_of(upload.as_mut(), sys.sleep_until(sys.now().plus_ms(REMOTE_PACE_INTERVAL_MS))).await {
                    Either::First(result) => break result.map(drop)?,
                    Either::Second(()) if self.is_in_term(partition, term) => self.renew_pace().await,
                    Either::Second(()) => return Ok(false),
                }
            }
            next = advance(NextObject::Indexes);
        }
        if matches!(next, NextObject::Indexes) {
            let topic = log.topic.clone();
            let key = log.key;
            let build = move || Manifest::build(&topic, key, &segment, &indexes);
            let (contents, manifest) = sys.spawn_blocking(build).await;
            if contents.len() as u64 > REMOTE_INDEXES_BYTES_MAX {
                let message = format!("the indexes of the local segment exceed {REMOTE_INDEXES_BYTES_MAX} bytes");
                return Err(StoreError::new(StoreFault::LocalFile, message).into());
            }
            self.tier.call(StoreCall::Put { key: keys.indexes, contents }).await?;
            next = advance(NextObject::Manifest(manifest));
        }
        if let NextObject::Manifest(contents) = next {
            self.tier.call(StoreCall::Put { key: keys.manifest, contents }).await?;
            advance(NextObject::None);
        }
        Ok(true)
    }

    /// Takes one segment off the lag, without a walk over the others.
    fn count_upload(&self, partition: &TieredPartition<S>, local: &Segment) {
        partition.waiting_since.set(Some(self.shard.sys.now()));
        self.tier.counters.set(partition.log.key, |state| {
            state.copy_lag_bytes = state.copy_lag_bytes.saturating_sub(local.bytes);
            state.copy_lag_segments = state.copy_lag_segments.saturating_sub(1);
            state.copy_due_since = partition.waiting_since.get();
        });
    }

    /// Counts the segments that wait for their upload. A follower reports no lags and sizes.
    pub(super) fn count_copy_lag(&self, partition: &TieredPartition<S>) {
        let log = &partition.log;
        if partition.led_in().is_none() {
            partition.waiting_since.set(None);
            let reset = |state: &mut RemotePartitionState| {
                *state = RemotePartitionState { missing: state.missing.take(), ..RemotePartitionState::default() };
            };
            return self.tier.counters.set(log.key, reset);
        }
        let copied_to = partition.copied_to();
        let machine = log.machine();
        let lag = machine.copy_lag(copied_to);
        // The wait goes on if retention deletes the oldest segment.
        let since = partition.waiting_since.get().unwrap_or_else(|| self.shard.sys.now());
        partition.waiting_since.set(machine.next_copy(copied_to).map(|_| since));
        self.tier.counters.set(log.key, |state| {
            state.copy_lag_bytes = lag.bytes;
            state.copy_lag_segments = lag.segments;
            state.copy_due_since = partition.waiting_since.get();
        });
    }
}
