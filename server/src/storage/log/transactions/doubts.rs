//! Holds back the producers whose open transactions may have lost their markers, until a new leader has looked in the
//! remote store. `jobs::tiered::lost_markers` does that.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;

use corelane_core::base::ProducerId;
use corelane_core::compact::CompactCollect;
use corelane_core::protocol::ErrorCode;
use corelane_core::record::AppendError;

use crate::storage::log::PartitionLog;
use crate::storage::log::append::results::AppendResults;
use crate::storage::log::append::{Acks, Incoming};
use crate::sys::Sys;

/// The producers whose open transactions may have lost their markers.
pub(crate) type Doubted = Rc<BTreeSet<ProducerId>>;

#[derive(Default)]
pub(in crate::storage) struct LostMarkers {
    /// Whether this leader has looked at its open transactions.
    are_examined: Cell<bool>,
    doubted: RefCell<Option<Doubted>>,
}

impl LostMarkers {
    /// The log no longer leads, or may get another history.
    pub(in crate::storage) fn reset(&self) {
        self.are_examined.set(false);
        self.doubted.take();
    }

    /// Whether a batch or a marker must wait, because it would join a transaction that may have ended.
    pub(in crate::storage::log) fn hold_back(&self, batch: &Incoming) -> bool {
        let doubted = self.doubted.borrow();
        doubted.as_ref().is_some_and(|all| batch.header().is_some_and(|header| all.contains(&header.producer_id())))
    }
}

impl<S: Sys> PartitionLog<S> {
    /// Holds back the producers whose markers may be lost, and returns them. Call it before a new leader takes its
    /// first record, and then restore the markers. Only a log that `may_be_short` can lack the marker of local records.
    pub(crate) fn begin_doubting(&self, may_be_short: bool) -> Option<Doubted> {
        let state = &self.takeover.lost_markers;
        if !self.is_tiered() || self.check_leads().is_err() || state.are_examined.replace(true) {
            return None;
        }
        let machine = self.machine.borrow();
        machine
            .producers()
            .first_open_transaction()
            .filter(|first| may_be_short || machine.is_remote((*first).max(machine.log_start())))?;
        let open = machine.producers().iter().filter(|(_, entry)| entry.transaction_start.is_some());
        let doubted = Rc::new(open.map(|(producer, _)| producer).collect_set());
        state.doubted.replace(Some(Rc::clone(&doubted)));
        Some(doubted)
    }

    /// Whether these producers are still held back. That ends when their markers are restored or the leader changes.
    pub(crate) fn doubts(&self, doubted: &Doubted) -> bool {
        self.takeover.lost_markers.doubted.borrow().as_ref().is_some_and(|own| Rc::ptr_eq(own, doubted))
    }

    pub(in crate::storage::log) fn outcome_awaited(&self) -> AppendError {
        let message = format!("the leader of {} looks in the remote store for the end of a transaction", self.name);
        AppendError::new(ErrorCode::NOT_LEADER_OR_FOLLOWER, message)
    }

    /// Serves the producers again, unless a later leadership has held back others.
    pub(in crate::storage) fn end_doubting(&self, doubted: &Doubted) {
        if self.doubts(doubted) {
            self.takeover.lost_markers.doubted.take();
        }
    }

    /// Appends the marker of a producer in doubt. Its other batches are still held back.
    pub(in crate::storage) async fn append_lost_marker(self: &Rc<Self>, marker: Incoming) -> Result<(), AppendError> {
        let results = AppendResults::with_capacity(1);
        let held = self.takeover.lost_markers.doubted.take();
        self.enqueue(self.queued(marker, Acks::Leader, results.slot()));
        self.takeover.lost_markers.doubted.replace(held);
        results.complete().await;
        results.take(|all| all.flatten().try_for_each(|result| result.map(drop)))
    }
}
