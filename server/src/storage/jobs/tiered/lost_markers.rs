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

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use corelane_core::base::Uuid;
use corelane_core::record::EndMarker;
use corelane_core::remote::history::{Readable, RemoteHistory};
use corelane_core::remote::outcomes::{OpenTransaction, committed_among};
use corelane_core::remote::store::StoreError;

use crate::storage::log::{Doubted, MarkerItem, PartitionLog};
use crate::storage::remote::{Freshness, MetadataUnavailable, damaged};
use crate::sys::Sys;
use crate::task_sync::LocalBoxFuture;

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

/// The transactions that have had a marker, by the copy with their first record.
#[derive(Default)]
struct Decided {
    copied: BTreeMap<Uuid, BegunInCopy>,
    /// The markers to write. Each is an abort unless a remote segment shows that its transaction was committed.
    markers: Vec<MarkerItem>,
}

/// A remote segment, and the transactions whose first records it has.
struct BegunInCopy {
    copy: Readable,
    transactions: Vec<OpenTransaction>,
}

/// Writes the lost markers, and ends the doubt.
#[inline(never)]
pub(crate) fn restore_markers<'a, S: Sys>(
    log: &'a Rc<PartitionLog<S>>,
    doubted: &'a Doubted,
) -> LocalBoxFuture<'a, Result<(), MarkerError>> {
    Box::pin(async move {
        if let Some(remote) = log.remote.as_ref().filter(|_| log.is_tiered()) {
            let decided = decided_among(log, doubted, &remote.load_history(Freshness::Current).await?);
            let mut committed = BTreeSet::new();
            for BegunInCopy { copy, transactions } in decided.copied.into_values() {
                let (keys, indexes) = remote.download_indexes(&copy).await?;
                let found = log.sys.spawn_blocking(move || committed_among(&transactions, &indexes, copy.segment.end));
                committed.extend(found.await.map_err(|error| damaged(&keys.indexes, &error))?);
            }
            for mut item in decided.markers {
                item.marker.committed = committed.contains(&item.producer);
                write_lost_marker(log, doubted, item).await?;
            }
        }
        log.end_doubting(doubted);
        Ok(())
    })
}

fn decided_among<S: Sys>(log: &PartitionLog<S>, doubted: &Doubted, history: &RemoteHistory) -> Decided {
    let machine = log.machine();
    let mut decided = Decided::default();
    for (producer, entry) in machine.producers().iter().filter(|(producer, _)| doubted.contains(producer)) {
        // DeleteRecords may take the first records of a transaction that goes on. Nothing is copied behind them.
        let Some(start) = entry.transaction_start.map(|start| start.max(machine.log_start())) else { continue };
        match history.find(start, machine.lineage()) {
            Some(copy) => {
                let begun =
                    decided.copied.entry(copy.segment.id).or_insert(BegunInCopy { copy, transactions: Vec::new() });
                begun.transactions.push(OpenTransaction { producer, start });
            }
            // The history has a gap.
            None if machine.is_remote(start) => {}
            None => continue,
        }
        decided.markers.push(MarkerItem {
            partition: log.key,
            producer,
            epoch: entry.epoch,
            marker: EndMarker { committed: false, coordinator_epoch: entry.coordinator_epoch.max(0) },
            raises_epoch: false,
        });
    }
    decided
}

async fn write_lost_marker<S: Sys>(
    log: &Rc<PartitionLog<S>>,
    doubted: &Doubted,
    item: MarkerItem,
) -> Result<(), MarkerError> {
    if !log.doubts(doubted) {
        return Ok(());
    }
    let marker = item.incoming(log.sys.wall()).map_err(|error| MarkerError::Append(error.to_string()))?;
    log.append_lost_marker(marker).await.map_err(|error| MarkerError::Append(error.message.to_string()))?;
    tracing::warn!(partition = %log.name, producer = item.producer.0, committed = item.marker.committed,
        "the marker of a transaction was lost with the local log, and is written again");
    Ok(())
}
