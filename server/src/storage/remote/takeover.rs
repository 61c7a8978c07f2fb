//! The duties of a new leader of a tiered log, before it takes records.
//!
//! A leader with an empty log may have lost it, as a sole replica does with its disk. It would use the offsets of the
//! remote records again. So it serves nobody until it has looked for a remote history, and has
//! [installed](super::install) it.
//!
//! A segment is uploaded only below the last stable offset. So a transaction whose records are all remote has been
//! decided, and its coordinator sends no further marker. If it is open in a leader's log, the marker was lost with the
//! tail. The leader aborts it, or `read_committed` consumers and uploads would wait for ever.
//!
//! Nothing of this is stored. After a crash, the next leader finds the same empty log or the same open transaction.

use std::cell::Cell;
use std::rc::Rc;

use corelane_core::base::LeaderEpoch;
use corelane_core::partition::{Leadership, Partition};
use corelane_core::protocol::ErrorCode;
use corelane_core::record::EndMarker;

use crate::storage::PartitionLog;
use crate::storage::append::results::AppendResults;
use crate::storage::append::{Acks, AppendError, MarkerItem};
use crate::sys::{Class, Sys};

#[derive(Clone, Copy, PartialEq, Eq)]
enum History {
    /// The log has it, or does not lead.
    Known,
    Missing,
    /// A task looks for it.
    Sought,
}

pub(in crate::storage) struct Takeover {
    history: Cell<History>,
    /// Cleared when the markers are queued. A second marker could end a later transaction of the producer.
    may_lack_markers: Cell<bool>,
}

impl Takeover {
    pub(in crate::storage) fn new(log: &Partition) -> Self {
        let this = Self { history: Cell::new(History::Known), may_lack_markers: Cell::new(true) };
        this.note_leadership(log);
        this
    }

    /// Must follow each change of the leadership before a reader can see it.
    pub(in crate::storage) fn note_leadership(&self, log: &Partition) {
        let leads = matches!(log.leadership(), Leadership::Ours(_));
        let is_missing = leads && log.settings().tiering.is_some() && log.log_start() == log.log_end();
        self.history.set(if is_missing { History::Missing } else { History::Known });
        if !leads || is_missing {
            self.may_lack_markers.set(true);
        }
    }
}

impl<S: Sys> PartitionLog<S> {
    /// Whether this leader's log is empty, and may have remote records that it does not know yet. It then takes no
    /// records and serves no reads, and nothing may be uploaded or deleted for it.
    pub(crate) fn awaits_remote_history(&self) -> bool {
        self.takeover.history.get() != History::Known
    }

    /// The epoch in which the caller must look for the remote history, unless another task does.
    pub(crate) fn begin_seeking_history(&self) -> Option<LeaderEpoch> {
        (self.takeover.history.get() == History::Missing).then(|| {
            self.takeover.history.set(History::Sought);
            self.machine.borrow().leader_epoch()
        })
    }

    /// Lets the log serve. The caller must [abort](Self::abort_remote_transactions) before it waits.
    pub(crate) fn end_seeking_history(&self) {
        self.takeover.history.set(History::Known);
        self.led_since.set((self.sys.now(), self.machine.borrow().log_end()));
        self.schedule_housekeeping();
    }

    pub(in crate::storage) fn history_awaited(&self) -> AppendError {
        let message = format!("the leader of {} is empty, and looks for records in the remote store", self.name);
        AppendError::new(ErrorCode::NOT_LEADER_OR_FOLLOWER, message)
    }

    /// Queues abort markers for the transactions that have lost theirs, ahead of any record of this leadership.
    pub(crate) fn abort_remote_transactions(self: &Rc<Self>) {
        if self.check_leads().is_err() || !self.takeover.may_lack_markers.take() {
            return;
        }
        for item in self.lost_markers() {
            let Ok(marker) = item.incoming(self.sys.wall()) else { continue };
            let results = AppendResults::with_capacity(1);
            self.enqueue(self.queued(marker, Acks::Leader, results.slot()));
            let partition = self.name.clone();
            let producer = item.producer.0;
            self.sys.spawn_as(Class::Light, "lost marker", async move {
                results.complete().await;
                match results.take(|all| all.flatten().find_map(Result::err)) {
                    None => tracing::warn!(%partition, producer, "a transaction is aborted, because its marker was lost with the local log"),
                    Some(error) => tracing::warn!(%partition, producer, error = %error.message,
                        "a transaction has lost its marker with the local log, and could not be aborted; the next leader tries again"),
                }
            });
        }
    }

    fn lost_markers(&self) -> Vec<MarkerItem> {
        let machine = self.machine.borrow();
        let local_start = machine.local_start();
        // DeleteRecords may take the records of a transaction that goes on. The two starts then stay equal.
        if machine.log_start() == local_start || machine.producers().first_open_transaction().is_none() {
            return Vec::new();
        }
        let open = machine.producers().iter().filter(|(_, entry)| {
            entry.transaction_start.is_some_and(|start| entry.last_data_offset().unwrap_or(start) < local_start)
        });
        let markers = open.map(|(producer, entry)| MarkerItem {
            partition: self.key,
            producer,
            epoch: entry.epoch,
            marker: EndMarker { committed: false, coordinator_epoch: entry.coordinator_epoch.max(0) },
            raises_epoch: false,
        });
        markers.collect()
    }
}
