//! The watches that readers leave on a partition.
//!
//! Readers keep a result for as long as their watch has not fired. So every change of a [`LogView`] must be followed by
//! [`PartitionLog::notify_readers`] before the task waits. Debug builds check that in their housekeeping.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use corelane_core::base::Offset;
use corelane_core::limits::WOKEN_READERS_MAX;
use corelane_core::partition::Leadership;

use crate::storage::log::PartitionLog;
use crate::storage::state::State;
use crate::sys::{Sys, prefetch};

/// A reader of one partition.
pub(crate) trait Watcher {
    fn watch(&self) -> &Watch;
    /// The watch has fired. This must not use the log's files or wait.
    fn log_changed(self: Rc<Self>);
}

/// The state that a log keeps in its watcher.
#[derive(Default)]
pub(crate) struct Watch {
    /// Set while the watch is registered with a log.
    place: Cell<Option<ListPosition>>,
    was_crowded: Cell<bool>,
}

impl Watch {
    /// Whether more than [`WOKEN_READERS_MAX`] watches fired together the last time that this one fired.
    pub(crate) fn was_crowded(&self) -> bool {
        self.was_crowded.get()
    }
}

/// The position of a watch in the lists of its log.
#[derive(Clone, Copy)]
struct ListPosition {
    interest: Interest,
    index: usize,
}

/// The offset up to which a reader may read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Interest {
    HighWatermark,
    /// The end of the log, including records that wait for other replicas.
    LogEnd,
    /// The high watermark. The watch also fires when a download from the remote store ends.
    Remote,
}

/// The facts of a log on which the result of a read depends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LogView {
    role: Role,
    visible: VisibleOffsets,
    /// The end that followers may read to. It is set only for [`Interest::LogEnd`].
    end: Option<Offset>,
}

/// The part of a [`LogView`] besides its offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Role {
    is_fenced: bool,
    is_closed: bool,
    leadership: Leadership,
    /// The number of calls of [`PartitionLog::interrupt_readers`].
    interruptions: u64,
}

/// The offsets that all readers see.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct VisibleOffsets {
    log_start: Offset,
    local_start: Offset,
    high_watermark: Offset,
    last_stable_offset: Offset,
}

/// The watches on one partition. Each fires once.
#[derive(Default)]
pub(in crate::storage) struct Watches {
    /// By their [`Interest`].
    watchers: [RefCell<Vec<Rc<dyn Watcher>>>; 3],
    /// The log as the watches know it; `None` while there are none.
    known: Cell<Option<LogView>>,
    interruptions: Cell<u64>,
}

impl Watches {
    pub(in crate::storage::log) fn prefetch(&self) {
        prefetch(self.watchers[Interest::HighWatermark as usize].borrow().as_ptr());
    }

    fn fire(&self, sys: &impl Sys, interest: Interest) {
        let list = &self.watchers[interest as usize];
        let mut fired = list.take();
        for watch in fired.iter().map(|watcher| watcher.watch()) {
            watch.place.set(None);
            watch.was_crowded.set(fired.len() > sys.step_size(WOKEN_READERS_MAX));
        }
        fired.drain(..).for_each(Watcher::log_changed);
        // Reuse the allocation, unless a watcher has already registered again.
        if list.borrow().is_empty() {
            list.replace(fired);
        }
    }
}

impl Drop for Watches {
    /// A watcher may go on with the next log of the partition.
    fn drop(&mut self) {
        self.watchers.iter().flat_map(RefCell::take).for_each(|watcher| watcher.watch().place.set(None));
    }
}

impl<S: Sys> PartitionLog<S> {
    fn role(&self) -> Role {
        Role {
            is_fenced: self.state() == State::Fenced,
            is_closed: self.state() == State::Closed,
            leadership: self.machine.borrow().leadership(),
            interruptions: self.watches.interruptions.get(),
        }
    }

    /// Whether the log differs from `view` at most in its offsets.
    pub(crate) fn has_role_of(&self, view: &LogView) -> bool {
        self.role() == view.role
    }

    pub(crate) fn view(&self, interest: Interest) -> LogView {
        let machine = self.machine.borrow();
        LogView {
            role: self.role(),
            visible: VisibleOffsets {
                log_start: machine.log_start(),
                local_start: machine.local_start(),
                high_watermark: machine.high_watermark(),
                last_stable_offset: machine.last_stable_offset(),
            },
            end: (interest == Interest::LogEnd).then(|| machine.end_for_followers()),
        }
    }

    /// Registers a watch that fires when the log's view changes. Returns the current view.
    pub(crate) fn watch(&self, watcher: Rc<dyn Watcher>, interest: Interest) -> LogView {
        self.unwatch(watcher.watch());
        let mut list = self.watches.watchers[interest as usize].borrow_mut();
        watcher.watch().place.set(Some(ListPosition { interest, index: list.len() }));
        list.push(watcher);
        let known = self.watches.known.get().unwrap_or_else(|| self.view(Interest::LogEnd));
        self.watches.known.set(Some(known));
        known
    }

    pub(crate) fn unwatch(&self, watch: &Watch) {
        let Some(ListPosition { interest, index }) = watch.place.take() else { return };
        let mut list = self.watches.watchers[interest as usize].borrow_mut();
        assert!(std::ptr::eq(list.swap_remove(index).watch(), watch), "a watch is on one log at a time");
        if let Some(moved) = list.get(index) {
            moved.watch().place.set(Some(ListPosition { interest, index }));
        }
    }

    /// Fires the watches for which the log has changed.
    pub(in crate::storage) fn notify_readers(&self) {
        let Some(known) = self.watches.known.get() else { return };
        let view = self.view(Interest::LogEnd);
        if view == known {
            return;
        }
        let is_seen_by_all = view.role != known.role || view.visible != known.visible;
        let has = |interest: Interest| !self.watches.watchers[interest as usize].borrow().is_empty();
        let some_stay = !is_seen_by_all && (has(Interest::HighWatermark) || has(Interest::Remote));
        self.watches.known.set(some_stay.then_some(view));
        self.watches.fire(&self.sys, Interest::LogEnd);
        if is_seen_by_all {
            self.watches.fire(&self.sys, Interest::HighWatermark);
            self.fire_remote_watches();
        }
    }

    /// Fires only the watches that may wait for a download. The readers at the log's end notice nothing.
    pub(super) fn fire_remote_watches(&self) {
        self.watches.fire(&self.sys, Interest::Remote);
    }

    /// Fires all watches, for a change that no offset shows.
    pub(crate) fn interrupt_readers(&self) {
        self.watches.interruptions.set(self.watches.interruptions.get() + 1);
        self.notify_readers();
    }

    /// Whether the watches know of every change.
    pub(in crate::storage::log) fn are_readers_notified(&self) -> bool {
        self.watches.known.get().is_none_or(|known| known == self.view(Interest::LogEnd))
    }
}
