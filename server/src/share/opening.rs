//! Reads and opens batches for share partitions, and serves the fetches of ordered groups from the result.

use std::io;
use std::rc::Rc;

use bytes::Bytes;
use corelane_coordinators::share::opening::{OpenedBatches, Opening, is_cheap_to_open};
use corelane_coordinators::share::partition::Filtered;
use corelane_core::limits::{SHARE_FEW_KEYS, SHARE_LEASE_MS_MIN, SHARE_READ_BYTES};
use corelane_core::protocol::{ApiError, ErrorCode};

use super::Shares;
use super::state::{Active, Entry, Feed};
use crate::shard::ShardSys;
use crate::shard::share_calls::Allowance;
use crate::storage::{BatchQuery, Place};

impl<S: ShardSys> Shares<S> {
    /// Acquires the ration of a session. The caller holds `active.reading`, and reports the change.
    pub(super) async fn acquire_ordered(
        &self,
        feed: &Feed,
        entry: &Entry<S>,
        active: &Rc<Active<S>>,
        Allowance { mut limits, bytes_max, filtered_bytes_max, fetches_ahead }: Allowance,
    ) -> Result<Filtered, ApiError> {
        let sessions = i64::try_from(entry.subscribers.borrow().all.len()).unwrap_or(i64::MAX);
        let settings = entry.group.settings.get();
        // The rations depend on the ready records. But records that are read too early would be dropped again.
        let readers = if self.budget.has_room_to_read_ahead() { sessions } else { 1 };
        let ready_min = limits.records_max.saturating_mul(readers).min(settings.locks_max);
        let opening = active.machine.borrow_mut().next_opening(ready_min);
        if let Some(opening) = opening.filter(|it| it.needed.start < active.log.visible_end(settings.committed_only)) {
            let mut opened = Box::pin(self.open(active, opening)).await;
            let error = opened.error.take();
            let offset = opened.offsets.end;
            active.machine.borrow_mut().learn(opened);
            if let Some(error) = error {
                let remedy = if active.log.machine().is_remote(offset) {
                    "It goes on when the remote store serves that batch."
                } else {
                    "Let another replica lead, or reset the group's offset past that batch."
                };
                let message = format!(
                    "The keys of {} cannot be read from offset {offset} on, so order by key stops there: {error}. \
                     {remedy}",
                    active.log.name
                );
                self.note_unreadable(entry, active, offset, &message);
                return Err(ApiError::new(ErrorCode::KAFKA_STORAGE_ERROR, message));
            }
        }
        if !entry.is_current(active) || feed.session.is_closed() || active.is_draining.get() {
            return Ok(Filtered::Nothing);
        }
        let lease_end = active.confirmed_at.get().plus_ms((settings.takeover_ms / 4).max(SHARE_LEASE_MS_MIN));
        if lease_end < self.shard.sys.now() && self.shard.catalog().image.brokers.len() > 1 {
            // This broker may have been paused or cut off, while a successor has finished these records.
            entry.doubt();
            return Ok(Filtered::Nothing);
        }
        let machine = &mut *active.machine.borrow_mut();
        limits.records_max = limits.records_max.min(machine.ration(sessions, fetches_ahead));
        let bytes_max = usize::try_from(bytes_max).unwrap_or(usize::MAX).min(filtered_bytes_max);
        Ok(machine.acquire_filtered(&feed.session.holder(), limits, bytes_max, self.shard.sys.now()))
    }

    /// Opens the first of the needed batches, as far as they are due.
    pub(super) async fn open(&self, active: &Active<S>, opening: Opening) -> OpenedBatches {
        let any = &self.opening_permits[active.log.key.index.0.unsigned_abs() as usize % self.opening_permits.len()];
        let _permit = self.opening_permits.iter().find(|permit| !permit.is_locked()).unwrap_or(any).lock().await;
        let mut failed = opening.open(&[], Bytes::new());
        self.read_and_open(active, opening).await.unwrap_or_else(|error| {
            failed.error = Some(error.to_string());
            failed
        })
    }

    async fn read_and_open(&self, active: &Active<S>, mut opening: Opening) -> io::Result<OpenedBatches> {
        let sys = &self.shard.sys;
        let committed_only = active.machine.borrow().settings().committed_only;
        if opening.seed.is_some() && self.budget.is_half_full() {
            // Other share partitions may have filled the budget since this one was last charged.
            opening.records_max = opening.records_max.min(SHARE_FEW_KEYS);
        }
        let offsets = opening.needed.clone();
        let query = BatchQuery { offsets, committed_only, bytes_max: SHARE_READ_BYTES, is_first_batch_whole: true };
        let list = active.list_batches(&query).await?;
        let listed = list.batches().to_vec();
        if let Some(young) = active.machine.borrow_mut().hold_young(&listed, sys.now(), sys.wall()) {
            opening.end = opening.end.min(young);
        }
        let stored = match list.locate(opening.needed.start..opening.end) {
            None => Bytes::new(),
            // Opened records may stay for long, and must not keep a range of the remote cache.
            Some((Place::Remote(batches), _)) => Bytes::copy_from_slice(&batches),
            Some((Place::Local(batches), bytes)) => {
                self.shard.storage.read(&batches, usize::try_from(bytes).unwrap_or(usize::MAX)).await?
            }
        };
        if is_cheap_to_open(&stored) {
            return Ok(opening.open(&listed, stored));
        }
        Ok(sys.spawn_blocking(move || opening.open(&listed, stored)).await)
    }

    /// Brings the cached records of the shard back below their limit, at the cost of the largest holders.
    pub(super) fn trim_cache(&self) {
        while let Some((key, bytes)) = self.budget.next_to_shed() {
            let Some(active) = self.entry(key).and_then(|entry| entry.active()) else { return };
            active.machine.borrow_mut().shed(bytes);
            active.charge.update(key, &mut active.machine.borrow_mut());
        }
    }
}
