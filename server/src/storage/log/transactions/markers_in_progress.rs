//! The transaction markers that other brokers wait for.
//!
//! A coordinator sends many markers in one request, and the response has a result for each. So that a slow partition
//! does not delay the others, its marker soon gets REQUEST_TIMED_OUT and stays on its way. The coordinator sends it
//! again. That repetition waits for the first marker, so the log gets one marker, however long the replicas take.
//!
//! A marker of the producer's next transaction may look the same. So a marker is forgotten when a batch of its producer
//! is queued, and a repetition ends a verification as an appended marker would. A marker that finds nothing here is
//! appended.
//!
//! A coordinator that gets no response repeats its request on a new connection, or at a new leader. The original may
//! still arrive, after the producer has begun its next transaction in the same epoch. So a marker is refused if it may
//! have been sent before such a connection was opened, or before this leadership. A coordinator that still waits for
//! the marker sends it again.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use corelane_core::base::{Monotonic, ProducerId};
use corelane_core::protocol::ErrorCode;

use crate::storage::log::append::MarkerItem;
use crate::task_sync::Signal;

/// A marker that has entered the append queue.
pub(crate) struct MarkerInProgress {
    item: MarkerItem,
    result: Cell<Option<Result<(), ErrorCode>>>,
    ended: Signal,
    is_late: Cell<bool>,
}

impl MarkerInProgress {
    /// The marker is on all replicas in sync, or was refused.
    pub(crate) fn end(&self, result: Result<(), ErrorCode>) {
        self.result.set(Some(result));
        self.ended.raise();
    }

    /// Notes that a request no longer waits.
    pub(crate) fn time_out(&self) {
        self.is_late.set(true);
        // This drops the waker of that request.
        self.ended.raise();
    }

    /// Whether a request was answered without the result, so that a repetition may come after the end.
    pub(crate) fn is_late(&self) -> bool {
        self.is_late.get()
    }

    /// Waits for the [`end`](Self::end).
    pub(crate) async fn result(&self) -> Result<(), ErrorCode> {
        loop {
            match self.result.get() {
                Some(result) => return result,
                None => self.ended.next().await,
            }
        }
    }
}

/// The markers in progress of one partition, at most one for each producer.
#[derive(Default)]
pub(crate) struct MarkersInProgress {
    by_producer: RefCell<BTreeMap<ProducerId, Rc<MarkerInProgress>>>,
    /// When the newest connection was accepted that has brought a coordinator's marker.
    newest_opened_at: Cell<Monotonic>,
}

impl MarkersInProgress {
    /// Notes the connection of a coordinator's marker. False if a repetition may have overtaken the marker.
    pub(crate) fn admit(&self, opened_at: Monotonic, sent_after: Monotonic, led_since: Monotonic) -> bool {
        self.newest_opened_at.update(|newest| newest.max(opened_at));
        sent_after >= self.newest_opened_at.get().max(led_since)
    }

    /// The marker that `item` repeats.
    pub(crate) fn find(&self, item: &MarkerItem) -> Option<Rc<MarkerInProgress>> {
        self.by_producer.borrow().get(&item.producer).filter(|marker| marker.item == *item).cloned()
    }

    /// Notes a marker that was just queued.
    pub(crate) fn add(&self, item: MarkerItem) -> Rc<MarkerInProgress> {
        let marker =
            MarkerInProgress { item, result: Cell::new(None), ended: Signal::default(), is_late: false.into() };
        let marker = Rc::new(marker);
        self.by_producer.borrow_mut().insert(item.producer, Rc::clone(&marker));
        marker
    }

    /// Forgets a marker, unless a newer one has replaced it.
    pub(crate) fn remove(&self, marker: &Rc<MarkerInProgress>) {
        let mut all = self.by_producer.borrow_mut();
        let producer = marker.item.producer;
        if all.get(&producer).is_some_and(|known| Rc::ptr_eq(known, marker)) {
            all.remove(&producer);
        }
    }

    /// Forgets the marker of a producer of which a batch is queued. `producer` is called only if necessary.
    pub(in crate::storage::log) fn supersede(&self, producer: impl FnOnce() -> Option<ProducerId>) {
        let mut all = self.by_producer.borrow_mut();
        if !all.is_empty()
            && let Some(producer) = producer()
        {
            all.remove(&producer);
        }
    }
}
