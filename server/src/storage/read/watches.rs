//! The watches that readers leave on a partition.
//!
//! Readers keep a result for as long as their watch has not fired. So every change of a [`LogView`] must be followed by
//! [`PartitionLog::notify_readers`] before the task waits. Debug builds check that in their housekeeping.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;

use corelane_core::base::{Offset, ShardId};
use corelane_core::partition::Leadership;

use crate::storage::{PartitionKey, PartitionLog, State};
use crate::sys::Sys;

/// Names one partition of one reader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum WatchId {
    Subscription { shard: ShardId, subscription: u64, row: u32 },
    SharePartition { group: u64, partition: PartitionKey },
}

/// The offset up to which a reader may read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Interest {
    HighWatermark,
    /// Also the records that wait for other replicas.
    LogEnd,
}

/// Delivers the notice of a watch. It must not use the log's files or wait.
pub(crate) type Notify = Rc<dyn Fn(WatchId)>;

/// The facts of a log on which the result of a read depends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LogView {
    /// Whether it is fenced, whether it is closed, its leadership, and how often its readers were interrupted.
    role: (bool, bool, Leadership, u64),
    /// The log's start, the high watermark, and the last stable offset.
    visible: [Offset; 3],
    /// Only with [`Interest::LogEnd`].
    end: Option<Offset>,
}

impl LogView {
    /// Whether the two differ at most in their offsets.
    pub(crate) fn has_role_of(&self, other: &Self) -> bool {
        self.role == other.role
    }
}

/// The watches on one partition. Each fires once.
pub(in crate::storage) struct Watches {
    /// By their [`Interest`].
    watches: RefCell<[BTreeSet<WatchId>; 2]>,
    /// The log as the watches know it; `None` while there are none.
    known: Cell<Option<LogView>>,
    interruptions: Cell<u64>,
    notify: Notify,
}

impl Watches {
    pub(in crate::storage) fn new(notify: Notify) -> Self {
        Self { watches: RefCell::default(), known: Cell::new(None), interruptions: Cell::new(0), notify }
    }
}

impl<S: Sys> PartitionLog<S> {
    pub(crate) fn view(&self, interest: Interest) -> LogView {
        let (machine, state) = (self.machine.borrow(), self.state());
        let interruptions = self.watches.interruptions.get();
        LogView {
            role: (state == State::Fenced, state == State::Closed, machine.leadership(), interruptions),
            visible: [machine.log_start(), machine.high_watermark(), machine.last_stable_offset()],
            end: (interest == Interest::LogEnd).then(|| machine.own_end()),
        }
    }

    /// Registers a watch that fires when the log's view changes. Returns the current view.
    pub(crate) fn watch(&self, watch: WatchId, interest: Interest) -> LogView {
        self.watches.watches.borrow_mut()[interest as usize].insert(watch);
        let known = self.watches.known.get().unwrap_or_else(|| self.view(Interest::LogEnd));
        self.watches.known.set(Some(known));
        known
    }

    pub(crate) fn unwatch(&self, watch: WatchId) {
        for watches in &mut *self.watches.watches.borrow_mut() {
            watches.remove(&watch);
        }
    }

    /// Fires the watches for which the log has changed.
    pub(in crate::storage) fn notify_readers(&self) {
        let Some(known) = self.watches.known.get() else { return };
        let view = self.view(Interest::LogEnd);
        if view == known {
            return;
        }
        let fired = {
            let [of_high_watermark, of_end] = &mut *self.watches.watches.borrow_mut();
            let is_seen_by_all = (view.role, view.visible) != (known.role, known.visible);
            let visible = if is_seen_by_all { std::mem::take(of_high_watermark) } else { BTreeSet::new() };
            self.watches.known.set((!of_high_watermark.is_empty()).then_some(view));
            std::mem::take(of_end).into_iter().chain(visible)
        };
        fired.for_each(|watch| (self.watches.notify)(watch));
    }

    /// Fires all watches, for a change that no offset shows.
    pub(crate) fn interrupt_readers(&self) {
        self.watches.interruptions.set(self.watches.interruptions.get() + 1);
        self.notify_readers();
    }

    /// Whether the watches know of every change.
    pub(in crate::storage) fn are_readers_notified(&self) -> bool {
        self.watches.known.get().is_none_or(|known| known == self.view(Interest::LogEnd))
    }
}
