//! A leader applies the total retention, and deletes the remote segments that its log no longer needs.

use std::io;
use std::rc::Rc;
use std::sync::Arc;

use corelane_control::controller::tiering::{DELETION_SETTING, is_on};
use corelane_core::base::LeaderEpoch;
use corelane_core::limits::{REMOTE_DELETIONS_MAX, REMOTE_INLINE_SEGMENTS_MAX};
use corelane_core::remote::expiry::Expiry;
use corelane_core::remote::history::RemoteHistory;
use corelane_core::remote::segment::{RemoteSegment, SegmentState};
use corelane_core::remote::store::{StoreCall, StoreError};
use corelane_core::remote::tags::Tag;

use super::{StepError, TieredPartition, Tiering, record};
use crate::shard::ShardSys;
use crate::shard::calls::WriteCheckpoints;
use crate::shard::topology::FIRST_SHARD;
use crate::storage::{CheckpointScope, PartitionLog, tiered};

impl<S: ShardSys> Tiering<S> {
    /// Returns the reason if the log has a gap.
    pub(super) async fn apply_total_retention(
        &self,
        partition: &TieredPartition<S>,
        epoch: LeaderEpoch,
        mut history: RemoteHistory,
    ) -> Result<Option<String>, StepError> {
        let log = &partition.log;
        loop {
            let was_tiered = log.is_tiered();
            let settings = log.machine().settings().clone();
            let is_due = || {
                self.leads(partition, epoch)
                    && log.is_tiered() == was_tiered
                    && *log.machine().settings() == settings
                    && !self.shard.awaits_settings_of(log.key.topic)
            };
            let mut expiry = self.decide(log, epoch, history).await?;
            let start = expiry.log_start;
            let is_needless = |it: &Arc<RemoteSegment>| it.end <= start || it.state == SegmentState::DeletionStarted;
            if !was_tiered && !expiry.deletions.iter().all(is_needless) && self.awaits_refetch(log).await {
                expiry.deletions.retain(is_needless);
            }
            if expiry.log_start > log.machine().log_start() || !expiry.deletions.is_empty() {
                self.shard.try_to_catch_up().await;
            }
            if !is_due() {
                return Ok(None);
            }
            self.count(log, &expiry);
            let (log_start, active) = {
                let machine = log.machine();
                (machine.log_start(), *machine.active())
            };
            if expiry.log_start > log_start && active.bytes > 0 && expiry.log_start >= log.machine().log_end() {
                tiered::end_active_segment(log).await;
            }
            if expiry.log_start > log_start || !expiry.deletions.is_empty() {
                tiered::expire_below(log, expiry.log_start, &is_due).await?;
            }
            let gap = expiry.gap.map(|(start, end)| {
                format!(
                    "the metadata topic lists no copy of the offsets {start} to {}; `corelane tiered rebuild` \
                     lists those that the store has",
                    end.plus(-1)
                )
            });
            if expiry.deletions.is_empty() || log.machine().log_start() < expiry.log_start {
                return Ok(gap);
            }
            let deleted = self.delete(log, &expiry.deletions, &is_due).await;
            let deleted =
                deleted.inspect_err(|_| self.tier.counters.count(&log.topic, |totals| totals.delete_errors += 1))?;
            match deleted {
                Some(rest) if expiry.deletions.len() == REMOTE_DELETIONS_MAX => history = rest,
                _ => return Ok(gap),
            }
        }
    }

    /// Keeps the request of a topic that gives up its remote segments (KIP-950). The setting may go first.
    pub(super) fn note_deletion_setting(&self, log: &Rc<PartitionLog<S>>) {
        let catalog = self.shard.newest_catalog();
        let Some(topic) = catalog.topic_by_id(log.key.topic) else { return };
        let is_set = topic.settings.overrides.get(DELETION_SETTING).is_some_and(|value| is_on(value));
        tiered::request_remote_deletion(log, !log.is_tiered() && (is_set || log.is_deletion_requested()));
    }

    async fn decide(&self, log: &PartitionLog<S>, epoch: LeaderEpoch, history: RemoteHistory) -> io::Result<Expiry> {
        let file_times = tiered::file_times(log).await?;
        // The local start may have risen by a newer one.
        let history = log.remote_reader().note_history(history);
        let now = log.retention_clock.time(&self.shard.sys);
        let log_start = log.machine().log_start();
        let tiered = log.machine().tiered_log(&file_times, self.shard.sys.wall());
        let deletes_all = log.is_deletion_requested();
        let is_small = history.len() <= self.shard.sys.inline_cost_max(REMOTE_INLINE_SEGMENTS_MAX);
        let decide = move || match tiered {
            Some(tiered) => tiered.expiry(&history, now),
            None if deletes_all => Expiry::of_all(&history, epoch, log_start),
            None => Expiry { log_start, ..Expiry::default() },
        };
        Ok(if is_small { decide() } else { self.shard.sys.spawn_blocking(decide).await })
    }

    fn count(&self, log: &PartitionLog<S>, expiry: &Expiry) {
        self.tier.counters.set(log.key, |state| {
            state.remote_bytes = expiry.kept.bytes;
            state.remote_segments = expiry.kept.segments;
            state.delete_lag_bytes = expiry.due.bytes;
            state.delete_lag_segments = expiry.due.segments;
            state.diverged_segments = expiry.diverged_segments;
        });
    }

    /// Returns the history without these segments, or `None` if the deletion is no longer due.
    async fn delete(
        &self,
        log: &PartitionLog<S>,
        segments: &[Arc<RemoteSegment>],
        is_due: &dyn Fn() -> bool,
    ) -> Result<Option<RemoteHistory>, StepError> {
        self.check_marker().await?;
        // Order: after a crash, a lower start would offer records that are gone.
        if !log.directory_settled().await {
            return Ok(None);
        }
        let directory = log.disk();
        let stored = self.shard.call(FIRST_SHARD, WriteCheckpoints(directory, CheckpointScope::LogStarts)).await;
        stored.map_err(|error| io::Error::other(error.to_string()))?;
        if !is_due() {
            return Ok(None);
        }
        let update = |segment: &RemoteSegment, state: SegmentState| {
            // If tiering is turned on again, a leader that lacks these records must not take them for expired.
            let is_kept = !log.is_tiered() && segment.end > log.machine().log_start();
            let marked = is_kept.then(|| segment.marked(Tag::Replaced));
            marked.as_ref().unwrap_or(segment).update(state, log.node, self.shard.sys.wall())
        };
        let updates = |segments: &mut dyn Iterator<Item = &Arc<RemoteSegment>>, state: SegmentState| {
            Vec::from_iter(segments.map(|segment| update(segment.as_ref(), state)))
        };
        let mut unmarked = segments.iter().filter(|segment| segment.state != SegmentState::DeletionStarted);
        let starts = updates(&mut unmarked, SegmentState::DeletionStarted);
        if !starts.is_empty() {
            record(&self.shard, log, starts).await?;
        }
        for segment in segments {
            if !is_due() {
                return Ok(None);
            }
            self.tier.counters.count(&log.topic, |totals| totals.delete_requests += 1);
            self.delete_objects(log, segment).await?;
            tracing::info!(partition = %log.name, base_offset = segment.start.0, id = %segment.id, "remote segment deleted");
        }
        record(&self.shard, log, updates(&mut segments.iter(), SegmentState::DeletionFinished)).await.map(Some)
    }

    /// The manifest goes first, so no reader finds one without its objects.
    pub(super) async fn delete_objects(
        &self,
        log: &PartitionLog<S>,
        segment: &RemoteSegment,
    ) -> Result<(), StoreError> {
        let keys = self.tier.keys(&log.topic, log.key, segment);
        self.tier.call(StoreCall::Delete { keys: vec![keys.manifest, keys.indexes, keys.log] }).await.map(drop)
    }
}
