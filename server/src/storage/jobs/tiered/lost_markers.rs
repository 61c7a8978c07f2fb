//! Ends the transactions whose markers a new leader has lost, as the remote copies of their records say.
//!
//! A segment is uploaded only below the last stable offset. So a transaction with a copied record has had its marker,
//! and its coordinator sends no further one. Left open, it would stop `read_committed` consumers and uploads, and then
//! take the outcome of its producer's next transaction.
//!
//! | step | in the log | the producers in doubt, and their coordinators | after a crash here |
//! | --- | --- | --- | --- |
//! | the history and the indexes are read | open transactions | get NOT_LEADER_OR_FOLLOWER | the next leader is in doubt too, if the records are only remote or it is elected uncleanly |
//! | the markers are appended | some of the markers | the same | the same |
//! | the doubt ends | all markers | are served | nothing is left to do |

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use corelane_core::base::{ProducerId, Uuid};
use corelane_core::compact::CompactCollect;
use corelane_core::protocol::ErrorCode;
use corelane_core::record::AppendError;
use corelane_core::record::EndMarker;
use corelane_core::remote::history::{Readable, RemoteHistory};
use corelane_core::remote::outcomes::{OpenTransaction, committed_among};
use corelane_core::remote::store::StoreError;

use crate::storage::log::{Acks, AppendResults, Incoming, MarkerItem, PartitionLog};
use crate::storage::remote::{Freshness, MetadataUnavailable, damaged};
use crate::sys::Sys;
use crate::task_sync::LocalBoxFuture;

/// The producers whose open transactions may have lost their markers.
pub(crate) type Doubted = Rc<BTreeSet<ProducerId>>;

/// The reason why transactions are still in doubt. The caller tries again.
#[derive(Debug, thiserror::Error)]
pub(crate) enum MarkerError {
    #[error("the remote log metadata cannot be read: {0}")]
    Metadata(#[from] MetadataUnavailable),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("a marker cannot be written: {0}")]
    Append(String),
}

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
    pub(in crate::storage) fn hold_back(&self, batch: &Incoming) -> bool {
        let doubted = self.doubted.borrow();
        doubted.as_ref().is_some_and(|all| batch.header().is_some_and(|header| all.contains(&header.producer_id())))
    }
}

/// The transactions that have had a marker, by the copy with their first record.
#[derive(Default)]
struct Decided {
    copied: BTreeMap<Uuid, (Readable, Vec<OpenTransaction>)>,
    /// They abort, until a copy says otherwise.
    markers: Vec<MarkerItem>,
}

impl<S: Sys> PartitionLog<S> {
    /// Must precede the first record of a leadership. The caller [ends](Self::restore_markers) the doubt. Only a log
    /// that `may_be_short` can lack the marker of local records.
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

    /// False once that doubt or its leadership has ended.
    pub(crate) fn doubts(&self, doubted: &Doubted) -> bool {
        self.takeover.lost_markers.doubted.borrow().as_ref().is_some_and(|own| Rc::ptr_eq(own, doubted))
    }

    pub(in crate::storage) fn outcome_awaited(&self) -> AppendError {
        let message = format!("the leader of {} looks in the remote store for the end of a transaction", self.name);
        AppendError::new(ErrorCode::NOT_LEADER_OR_FOLLOWER, message)
    }

    /// Writes the lost markers, and ends the doubt.
    #[inline(never)]
    pub(crate) fn restore_markers<'a>(
        self: &'a Rc<Self>,
        doubted: &'a Doubted,
    ) -> LocalBoxFuture<'a, Result<(), MarkerError>> {
        Box::pin(async move {
            if let Some(remote) = self.remote.as_ref().filter(|_| self.is_tiered()) {
                let decided = self.decided_among(doubted, &self.load_remote_history(Freshness::Current).await?);
                let mut committed = BTreeSet::new();
                for (copy, transactions) in decided.copied.into_values() {
                    let (keys, indexes) = self.download_indexes(&remote.tier, &copy).await?;
                    let found =
                        self.sys.spawn_blocking(move || committed_among(&transactions, &indexes, copy.segment.end));
                    committed.extend(found.await.map_err(|error| damaged(&keys.indexes, &error))?);
                }
                for mut item in decided.markers {
                    item.marker.committed = committed.contains(&item.producer);
                    self.write_lost_marker(doubted, item).await?;
                }
            }
            if self.doubts(doubted) {
                self.takeover.lost_markers.doubted.take();
            }
            Ok(())
        })
    }

    fn decided_among(&self, doubted: &Doubted, history: &RemoteHistory) -> Decided {
        let machine = self.machine.borrow();
        let mut decided = Decided::default();
        for (producer, entry) in machine.producers().iter().filter(|(producer, _)| doubted.contains(producer)) {
            // DeleteRecords may take the first records of a transaction that goes on. Nothing is copied behind them.
            let Some(start) = entry.transaction_start.map(|start| start.max(machine.log_start())) else { continue };
            match history.find(start, machine.lineage()) {
                Some(copy) => {
                    let (_, transactions) = decided.copied.entry(copy.segment.id).or_insert((copy, Vec::new()));
                    transactions.push(OpenTransaction { producer, start });
                }
                // The history has a gap.
                None if machine.is_remote(start) => {}
                None => continue,
            }
            decided.markers.push(MarkerItem {
                partition: self.key,
                producer,
                epoch: entry.epoch,
                marker: EndMarker { committed: false, coordinator_epoch: entry.coordinator_epoch.max(0) },
                raises_epoch: false,
            });
        }
        decided
    }

    async fn write_lost_marker(self: &Rc<Self>, doubted: &Doubted, item: MarkerItem) -> Result<(), MarkerError> {
        if !self.doubts(doubted) {
            return Ok(());
        }
        let marker = item.incoming(self.sys.wall()).map_err(|error| MarkerError::Append(error.to_string()))?;
        let results = AppendResults::with_capacity(1);
        // Only this marker passes.
        let held = self.takeover.lost_markers.doubted.take();
        self.enqueue(self.queued(marker, Acks::Leader, results.slot()));
        self.takeover.lost_markers.doubted.replace(held);
        results.complete().await;
        if let Some(error) = results.take(|all| all.flatten().find_map(Result::err)) {
            return Err(MarkerError::Append(error.message.to_string()));
        }
        tracing::warn!(partition = %self.name, producer = item.producer.0, committed = item.marker.committed,
            "the marker of a transaction was lost with the local log, and is written again");
        Ok(())
    }
}
