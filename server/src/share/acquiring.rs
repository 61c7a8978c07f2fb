//! Acquires records for a session from the ready partitions of its feed.

use std::ops::Bound;
use std::rc::Rc;

use bytes::Bytes;
use corelane_coordinators::share::partition::Filtered;
use corelane_coordinators::share::session::SessionId;
use corelane_core::base::{LeaderEpoch, Offset};
use corelane_core::fetch_session::Wanted;
use corelane_core::limits::SHARE_PARTITION_RETRY_MS;
use corelane_core::protocol::{ApiError, ErrorCode};

use super::state::{Active, Entry, Feed};
use super::{Shares, error_of};
use crate::replication::confirmation::Standing;
use crate::request::pacer::Pacer;
use crate::shard::ShardSys;
use crate::shard::share_calls::{Acquired, Acquisitions, Allowance, Source};
use crate::storage::{BatchQuery, PartitionKey, Place, ReadItem, read};

/// Walks once over the ready partitions of a feed, which may change meanwhile. It begins behind `last`, and ends there.
struct Rotation {
    last: Option<PartitionKey>,
    after: Option<PartitionKey>,
    has_wrapped: bool,
}

impl Rotation {
    fn new(feed: &Feed) -> Self {
        let last = feed.partitions.borrow().served;
        Self { last, after: last, has_wrapped: false }
    }

    fn next(&mut self, feed: &Feed) -> Option<PartitionKey> {
        let ready = &feed.partitions.borrow().ready;
        self.after =
            ready.range((self.after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded)).next().copied();
        if self.after.is_none() && !self.has_wrapped {
            (self.after, self.has_wrapped) = (ready.first().copied(), true);
        }
        self.after.filter(|_| !self.has_wrapped || self.after <= self.last)
    }
}

impl<S: ShardSys> Shares<S> {
    pub(crate) async fn acquire(self: &Rc<Self>, id: SessionId, mut allowance: Allowance) -> Acquisitions<S::File> {
        let Some(feed) = self.feeds.borrow().get(&id).cloned() else { return Vec::new() };
        feed.is_measuring.set(false);
        let mut results = Vec::new();
        let mut rotation = Rotation::new(&feed);
        while let Some(partition) = rotation.next(&feed).filter(|_| !allowance.is_used_up()) {
            let Some(entry) = self.entry(feed.key(partition)) else { continue };
            let result = self.acquire_from(&feed, &entry, allowance).await.transpose();
            if let Some(Ok(acquired)) = &result {
                allowance.spend(acquired);
                feed.partitions.borrow_mut().served = Some(partition);
            }
            if matches!(result, Some(Err(_))) || !entry.has_records() {
                feed.partitions.borrow_mut().ready.remove(&partition);
                entry.subscribers.borrow_mut().parked.insert(id);
                // A trim of the cache can confine an entry without announcing that.
                entry.subscribers.borrow_mut().had_records &= entry.has_records();
            } else if result.is_none() && !allowance.limits.is_first {
                // Its next batch does not fit, or must go alone. It comes first in the next request.
                break;
            }
            results.extend(result.map(|result| (partition, result)));
            self.shard.sys.pace().await;
        }
        feed.session.readiness.set_mark(self.shard.sys.shard(), !feed.partitions.borrow().ready.is_empty());
        self.pass_turn(&feed);
        let acquired = results.iter_mut().flat_map(|(_, result)| result);
        self.shard.storage.tail_cache.lend_batches(acquired.filter_map(|it| match &mut it.source {
            Source::Stored(batches) => Some((batches, it.bytes)),
            Source::Filtered(_) | Source::Remote(_) => None,
        }));
        results
    }

    /// Lets the partitions that have woken a session wake the next one.
    fn pass_turn(&self, feed: &Feed) {
        let woken_by = std::mem::take(&mut feed.partitions.borrow_mut().woken_by);
        woken_by.iter().filter_map(|partition| self.entry(feed.key(*partition))).for_each(|it| self.wake_next(&it));
    }

    async fn acquire_from(
        self: &Rc<Self>,
        feed: &Feed,
        entry: &Rc<Entry<S>>,
        mut allowance: Allowance,
    ) -> Result<Option<Acquired<S::File>>, ApiError> {
        let nothing = || entry.error().map_or(Ok(None), Err);
        let Some(active) = entry.active() else { return nothing() };
        let _guard = active.reading.lock().await;
        if active.next_offset().is_none() {
            return nothing();
        }
        let is_ordered = entry.group.settings.get().is_ordered;
        if is_ordered && self.leading.standing(&active.log).await != Standing::Leads {
            // A successor may have delivered these records, and later ones of their keys.
            active.doubts.update(|doubts| doubts + 1);
            entry.retry_at.set(self.shard.sys.now().plus_ms(SHARE_PARTITION_RETRY_MS));
            self.changed(entry);
            return nothing();
        }
        let filtered = if is_ordered {
            Box::pin(self.acquire_ordered(feed, entry, &active, allowance)).await
        } else {
            Ok(Filtered::FromFile(allowance.limits.records_max))
        };
        let result = match filtered {
            Ok(Filtered::FromFile(records)) => {
                allowance.limits.records_max = records;
                self.acquire_stored(feed, entry, &active, allowance).await
            }
            Ok(Filtered::Batches(ranges, batches)) => {
                let is_last_attempt = active.machine.borrow().is_last_attempt(&ranges);
                active.log.traffic.fetched(ErrorCode::NONE);
                Ok(Some(Acquired {
                    ranges,
                    is_last_attempt,
                    bytes: batches.len() as u64,
                    source: Source::Filtered(batches),
                }))
            }
            other => other.map(|_| None),
        };
        if !entry.is_current(&active) {
            return nothing();
        }
        if matches!(result, Ok(Some(_))) {
            // An ordered group has only read ahead, and may have more records that are ready.
            active.awaits_download.set(None);
        }
        self.changed(entry);
        result.inspect(|acquired| active.log.load.note_read(acquired.as_ref().map_or(0, |it| it.bytes)))
    }

    /// Acquires records that are sent with their whole batches.
    async fn acquire_stored(
        &self,
        feed: &Feed,
        entry: &Entry<S>,
        active: &Rc<Active<S>>,
        Allowance { limits, mut bytes_max, filtered_bytes_max, .. }: Allowance,
    ) -> Result<Option<Acquired<S::File>>, ApiError> {
        let Some(offsets) = active.machine.borrow().wanted(limits.records_max) else { return Ok(None) };
        let committed_only = entry.group.settings.get().committed_only;
        if active.log.machine().is_remote(offsets.start) {
            bytes_max = bytes_max.min(filtered_bytes_max as u64);
        }
        let query = BatchQuery { offsets, committed_only, bytes_max, is_first_batch_whole: limits.is_first };
        let list = active.list_batches(&query).await;
        let doubtful = list.as_ref().ok().and_then(|list| active.machine.borrow().doubtful(list.batches()));
        if let Some(opening) = doubtful {
            // A batch that cannot be opened is sent as it is, and the client reports the damage.
            let opened = Box::pin(self.open(active, opening)).await;
            active.machine.borrow_mut().archive_gaps(&opened.gaps);
        }
        // Nobody would release records of a session that has ended during the read.
        if !entry.is_current(active) || feed.session.is_closed() || active.is_draining.get() {
            return Ok(None);
        }
        let list = list.map_err(|error| {
            self.note_unreadable(entry, active, query.offsets.start, &format!("log could not be searched: {error}"));
            error_of(ErrorCode::KAFKA_STORAGE_ERROR)
        })?;
        active.log.traffic.fetched(ErrorCode::NONE);
        let machine = &mut *active.machine.borrow_mut();
        let now = self.shard.sys.now();
        // Other share partitions may have filled the budget.
        active.charge.update(entry.key(), machine);
        if machine.settings().delay_ms > 0 {
            machine.hold_young(list.batches(), now, self.shard.sys.wall());
        }
        let ranges = machine.acquire(&feed.session.holder(), list.batches(), limits, now);
        let is_last_attempt = machine.is_last_attempt(&ranges);
        let offsets = ranges.first().zip(ranges.last()).map(|(first, last)| first.offsets.start..last.offsets.end);
        Ok(offsets.and_then(|offsets| list.locate(offsets)).map(|(place, bytes)| Acquired {
            ranges,
            is_last_attempt,
            source: match place {
                Place::Local(batches) => Source::Stored(batches),
                Place::Remote(batches) => Source::Remote(Bytes::copy_from_slice(&batches)),
            },
            bytes,
        }))
    }

    /// Counts the bytes that a session could acquire, until there are `bytes_min`. It clears the session's mark until
    /// one of the counted partitions changes. The caller must set it again when it stops waiting.
    pub(crate) async fn measure(&self, id: SessionId, bytes_min: u64) -> u64 {
        let Some(feed) = self.feeds.borrow().get(&id).cloned() else { return 0 };
        feed.is_measuring.set(true);
        feed.session.readiness.set_mark(self.shard.sys.shard(), false);
        self.pass_turn(&feed);
        let mut bytes = 0u64;
        let mut pacer = Pacer::new(&self.shard.sys);
        let mut rotation = Rotation::new(&feed);
        while let Some(partition) = rotation.next(&feed).filter(|_| bytes < bytes_min) {
            let Some(entry) = self.entry(feed.key(partition)) else { continue };
            entry.subscribers.borrow_mut().parked.insert(id);
            bytes = bytes.saturating_add(available_bytes(&entry).await);
            pacer.step().await;
        }
        bytes
    }
}

/// As in Fetch, an error or a later segment counts as enough.
async fn available_bytes<S: ShardSys>(entry: &Entry<S>) -> u64 {
    let Some((offset, active)) = entry.active().and_then(|active| Some((active.next_offset()?, active))) else {
        return entry.error().map_or(0, |_| u64::MAX);
    };
    let current_epoch = active.leader_epoch.get();
    let last_fetched_epoch = LeaderEpoch::NONE;
    let item = ReadItem {
        partition: entry.partition,
        wanted: Wanted { offset, bytes_max: 0, current_epoch, last_fetched_epoch, log_start: Offset(-1) },
        committed_only: entry.group.settings.get().committed_only,
        from_any_replica: false,
        follower: None,
        is_held_back: false,
    };
    let found = read::find(Ok(Rc::clone(&active.log)), &item).await;
    found.range.filter(|_| !found.goes_on).map_or(u64::MAX, |range| range.bytes)
}
