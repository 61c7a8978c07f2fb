//! The duties of a new leader of a tiered log, before it takes records.
//!
//! A leader with an empty log may have lost it, as a sole replica does with its disk. It would use the offsets of the
//! remote records again. So it serves nobody until it has looked for a remote history, and has
//! installed it.
//!
//! Nothing of this is stored. After a crash, the next leader finds the same empty log.
//!
//! Any new leader may also have [lost markers](super::transactions::doubts).

use std::cell::Cell;

use corelane_core::base::LeaderEpoch;
use corelane_core::partition::{Leadership, Partition};
use corelane_core::protocol::ErrorCode;
use corelane_core::record::AppendError;

use super::transactions::doubts::LostMarkers;
use super::{LedSince, PartitionLog};
use crate::sys::Sys;

#[derive(Clone, Copy, PartialEq, Eq)]
enum History {
    /// The log knows its remote history, or this node does not lead it.
    Known,
    Missing,
    /// A task is looking for the remote history.
    Sought,
}

pub(in crate::storage) struct Takeover {
    history: Cell<History>,
    pub(in crate::storage) lost_markers: LostMarkers,
}

impl Takeover {
    pub(in crate::storage) fn new(log: &Partition) -> Self {
        let this = Self { history: Cell::new(History::Known), lost_markers: LostMarkers::default() };
        this.note_leadership(log);
        this
    }

    /// Decides whether the remote history is missing. Call it after each change of leadership, before a reader can see
    /// it.
    pub(super) fn note_leadership(&self, log: &Partition) {
        let leads = matches!(log.leadership(), Leadership::Ours(_));
        let is_missing = leads && log.settings().tiering.is_some() && log.log_start() == log.log_end();
        self.history.set(if is_missing { History::Missing } else { History::Known });
        if !leads || is_missing {
            self.lost_markers.reset();
        }
    }
}

impl<S: Sys> PartitionLog<S> {
    /// Whether this leader's log is empty, and may have remote records that it does not know yet. It then takes no
    /// records and serves no reads, and nothing may be uploaded or deleted for it.
    pub(crate) fn awaits_remote_history(&self) -> bool {
        self.takeover.history.get() != History::Known
    }

    /// Returns the leader epoch if the caller must look for the remote history. `None` if it is known, or another task
    /// is looking.
    pub(crate) fn begin_seeking_history(&self) -> Option<LeaderEpoch> {
        (self.takeover.history.get() == History::Missing).then(|| {
            self.takeover.history.set(History::Sought);
            self.machine.borrow().leader_epoch()
        })
    }

    /// Lets the log serve. The caller must [examine its transactions](Self::begin_doubting) before it waits.
    pub(crate) fn end_seeking_history(&self) {
        self.takeover.history.set(History::Known);
        self.led_since.update(|since| LedSince { at: self.sys.now(), end: self.machine.borrow().log_end(), ..since });
        self.schedule_housekeeping();
    }

    pub(super) fn history_awaited(&self) -> AppendError {
        let message = format!("the leader of {} is empty, and looks for records in the remote store", self.name);
        AppendError::new(ErrorCode::NOT_LEADER_OR_FOLLOWER, message)
    }
}
