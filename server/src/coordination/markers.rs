//! Writes transaction markers to the partitions of this shard.
//!
//! Many markers are posted in turns. Later markers of the same producers wait for that. Otherwise a repetition could
//! complete the transaction first, and the rest of the original would end the producer's next one.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::future::ready;
use std::rc::Rc;

use corelane_coordinators::group::OFFSETS_TOPIC_NAME;
use corelane_core::base::ProducerId;
use corelane_core::limits::{LATE_MARKER_KEPT_MS, LIGHT_PARTITIONS_MAX};
use corelane_core::protocol::ErrorCode;

use super::Coordination;
use crate::request::marker_requests::Unposted;
use crate::shard::ShardSys;
use crate::shard::calls::MarkerTimes;
use crate::storage::MarkerItem;
use crate::sys::Class;
use crate::task_sync::{Either, Signal, Slot, all_of, first_of};

type Results = Vec<Result<(), ErrorCode>>;

/// The calls that have not posted all their markers yet.
#[derive(Default)]
pub(super) struct Postings {
    /// In the order of the calls.
    producers: RefCell<BTreeMap<u64, BTreeSet<ProducerId>>>,
    ended: Signal,
}

struct Posting<'a>(&'a Postings, u64);

impl Drop for Posting<'_> {
    fn drop(&mut self) {
        self.0.producers.borrow_mut().remove(&self.1);
        self.0.ended.raise();
    }
}

impl Postings {
    /// Takes its place at the first poll, and waits for the earlier calls that have one of its producers.
    async fn begin(&self, items: &[MarkerItem]) -> Posting<'_> {
        let number = self.producers.borrow().last_key_value().map_or(0, |(last, _)| last + 1);
        self.producers.borrow_mut().entry(number).or_default().extend(items.iter().map(|item| item.producer));
        let posting = Posting(self, number);
        while self.must_wait(number) {
            self.ended.next().await;
        }
        posting
    }

    fn must_wait(&self, number: u64) -> bool {
        let all = self.producers.borrow();
        all.range(..number).any(|(_, earlier)| !earlier.is_disjoint(&all[&number]))
    }
}

impl<S: ShardSys> Coordination<S> {
    /// Writes transaction markers. Later requests see the committed offsets once this returns.
    pub(crate) async fn write_markers(
        self: &Rc<Self>,
        items: Vec<MarkerItem>,
        times: Option<MarkerTimes>,
        unposted: Option<Unposted>,
    ) -> Results {
        if items.len() <= LIGHT_PARTITIONS_MAX && self.marker_postings.producers.borrow().is_empty() {
            drop(unposted);
            return Rc::clone(self).write_piece(items, times).await;
        }
        let sys = &self.shard.sys;
        let posting = self.marker_postings.begin(&items).await;
        let mut pieces = Vec::new();
        for piece in items.chunks(LIGHT_PARTITIONS_MAX) {
            sys.pace().await;
            let slot = Rc::new(Slot::default());
            pieces.push(Rc::clone(&slot));
            let mut written = Box::pin(Rc::clone(self).write_piece(piece.to_vec(), times));
            match first_of(&mut written, ready(())).await {
                Either::First(results) => slot.fill(results),
                // A slow partition must not delay the offsets that another piece commits.
                Either::Second(()) => sys.spawn("markers", async move { slot.fill(written.await) }),
            }
        }
        drop(posting);
        drop(unposted);
        let mut results = Vec::with_capacity(items.len());
        for piece in pieces {
            results.extend(piece.take().await);
        }
        results
    }

    /// Posts all markers at the first poll.
    async fn write_piece(self: Rc<Self>, items: Vec<MarkerItem>, times: Option<MarkerTimes>) -> Results {
        match times {
            Some(times) => all_of(items.into_iter().map(|item| self.write_marker_by(item, times)).collect()).await,
            None => all_of(items.into_iter().map(|item| self.write_marker(item)).collect()).await,
        }
    }

    /// Writes a marker, or waits for the same marker of an earlier attempt.
    async fn write_marker_by(self: &Rc<Self>, item: MarkerItem, times: MarkerTimes) -> Result<(), ErrorCode> {
        let log = self.shard.partitions.in_role(item.partition)?;
        log.check_leads().map_err(|error| error.code)?;
        // With transaction version 2, the producer's epoch fences a late marker.
        let sent = times.of_coordinator.filter(|_| !item.raises_epoch);
        if sent.is_some_and(|sent| !log.markers.admit(sent.opened_at, sent.sent_after, log.led_since().at)) {
            // Kafka's coordinators retry after this code too.
            return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER);
        }
        let repeated = log.markers.find(&item);
        if repeated.is_some() {
            log.end_verification(item.producer, item.epoch);
        }
        let marker = repeated.unwrap_or_else(|| {
            let written = self.write_marker(item);
            let marker = log.markers.add(item);
            let (log, kept) = (Rc::clone(&log), Rc::clone(&marker));
            self.shard.sys.spawn_as(Class::Light, "marker", async move {
                kept.end(written.await);
                if kept.is_late() {
                    log.sys.sleep_until(log.sys.now().plus_ms(LATE_MARKER_KEPT_MS)).await;
                }
                log.markers.remove(&kept);
            });
            marker
        });
        match first_of(marker.result(), self.shard.sys.sleep_until(times.deadline)).await {
            Either::First(result) => {
                log.markers.remove(&marker);
                result
            }
            Either::Second(()) => {
                marker.time_out();
                Err(ErrorCode::REQUEST_TIMED_OUT)
            }
        }
    }

    /// Queues the marker in the partition at once, before the future is polled.
    fn write_marker(self: &Rc<Self>, item: MarkerItem) -> impl Future<Output = Result<(), ErrorCode>> + use<S> {
        let appended =
            self.shard.partitions.in_role(item.partition).and_then(|log| match item.incoming(self.shard.sys.wall()) {
                Ok(incoming) => Ok((log.append(incoming), log.topic == OFFSETS_TOPIC_NAME)),
                Err(_) => Err(ErrorCode::UNKNOWN_SERVER_ERROR),
            });
        let this = Rc::clone(self);
        async move {
            let (appended, is_of_groups) = appended?;
            let appended = appended.await.map_err(|error| error.code)?;
            if let Some(coordinator) = this.groups.get(item.partition.index).filter(|_| is_of_groups) {
                coordinator.transaction_ended(item.producer, item.marker.committed, appended.base_offset);
            }
            Ok(())
        }
    }
}
