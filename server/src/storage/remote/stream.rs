//! The downloaded records of one log from one offset on. Readers that are close to each other share a stream.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use corelane_core::base::{LeaderEpoch, Monotonic, Offset};
use corelane_core::limits::{HOUSEKEEPING_INTERVAL_MS, REMOTE_IDLE_MS, REMOTE_PASSED_MS, REMOTE_STALLED_MS};
use corelane_core::remote::aborts::AbortList;
use corelane_core::remote::history::Lineage;
use corelane_core::remote::run::Run;

use super::memory::{Memory, NodeDownloads, Reservation};
use super::objects::ReadFailure;
use crate::task_sync::Signal;

/// Whether more records will come.
#[derive(Clone)]
pub(in crate::storage) enum Phase {
    Working,
    /// A download has failed before any reader needed it. The reader that gets there tries again.
    Broken,
    /// Readers that need more get the error, until a moment after the first has got it.
    Failed {
        failure: ReadFailure,
        /// When the first reader got the error.
        reported_at: Option<Monotonic>,
    },
    Closed,
}

/// A run as the shards of its readers see it.
pub(in crate::storage) struct SharedRun {
    run: Run,
    /// A response has its last batch. Its reader may not come back, because its next record is local.
    pub(super) is_delivered: AtomicBool,
    node: Arc<NodeDownloads>,
    pinned_bytes_max: u64,
}

impl SharedRun {
    /// Makes a part of its batches fit for a response, which may wait long for its client.
    pub(super) fn pin_or_copy(&self, part: Bytes) -> Bytes {
        self.node.pin_or_copy(part, self.memory_bytes, self.pinned_bytes_max)
    }
}

impl std::ops::Deref for SharedRun {
    type Target = Run;

    fn deref(&self) -> &Run {
        &self.run
    }
}

struct CachedRun {
    /// Plans have only weak references, so an eviction frees the records.
    run: Arc<SharedRun>,
    used_at: Monotonic,
    memory: Reservation,
}

pub(in crate::storage) struct Stream {
    memory: Rc<Memory>,
    /// The downloaded records, without gaps up to `end`.
    runs: RefCell<VecDeque<CachedRun>>,
    end: Cell<Offset>,
    /// The highest offset that a reader has asked for. The runs below it are *passed*.
    reached: Cell<Offset>,
    pub(super) passed_bytes: Cell<u64>,
    /// The most that one of its readers takes in a fetch.
    pub(super) fetch_bytes_max: Cell<u64>,
    asked_at: Cell<Monotonic>,
    /// When a reader last advanced, or got what it waited for.
    advanced_at: Cell<Monotonic>,
    /// The last record of the log that the stream relies on.
    witness: Cell<Option<Witness>>,
    pub(in crate::storage) aborts: RefCell<AbortList>,
    abort_bytes: Cell<u64>,
    /// A reader of committed data needs the aborted transactions up to here.
    pub(super) aborts_wanted_to: Cell<Offset>,
    pub(super) awaits_aborts: Cell<bool>,
    /// A search by time waits for it. As in Kafka, the fetch quota does not delay that.
    pub(super) is_searched: Cell<bool>,
    /// All remote records from its start on have been requested.
    pub(super) is_at_end: Cell<bool>,
    pub(super) phase: RefCell<Phase>,
    /// Wakes the task of the stream.
    pub(in crate::storage) changed: Signal,
}

/// A record's offset and leader epoch. If the log still has both, no truncation has changed the records up to it.
#[derive(Clone, Copy)]
struct Witness {
    offset: Offset,
    epoch: Option<LeaderEpoch>,
}

/// How well a stream suits a reader. A greater rank is better.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Rank {
    is_downloaded: bool,
    /// No other reader has passed the offset. Passed records may soon be evicted.
    is_unpassed: bool,
}

impl Stream {
    pub(in crate::storage) fn new(memory: &Rc<Memory>, from: Offset, now: Monotonic) -> Rc<Self> {
        Rc::new(Self {
            memory: Rc::clone(memory),
            runs: RefCell::default(),
            end: Cell::new(from),
            reached: Cell::new(from),
            passed_bytes: Cell::new(0),
            fetch_bytes_max: Cell::new(0),
            asked_at: Cell::new(now),
            advanced_at: Cell::new(now),
            witness: Cell::new(None),
            aborts: RefCell::new(AbortList::new(from)),
            abort_bytes: Cell::new(0),
            aborts_wanted_to: Cell::new(from),
            awaits_aborts: Cell::new(false),
            is_searched: Cell::new(false),
            is_at_end: Cell::new(false),
            phase: RefCell::new(Phase::Working),
            changed: Signal::default(),
        })
    }

    pub(in crate::storage) fn end(&self) -> Offset {
        self.end.get()
    }

    pub(super) fn is_closed(&self) -> bool {
        matches!(*self.phase.borrow(), Phase::Closed)
    }

    /// A reader waits for the next run.
    pub(super) fn is_starving(&self) -> bool {
        self.reached.get() >= self.end.get()
    }

    /// Whether it will soon download more, and so needs a share of the cache.
    pub(super) fn is_active(&self, now: Monotonic) -> bool {
        let has_reader = self.is_starving() || now < self.asked_at.get().plus_ms(REMOTE_STALLED_MS);
        has_reader && !self.is_at_end.get() && matches!(*self.phase.borrow(), Phase::Working)
    }

    pub(super) fn unread_bytes(&self) -> u64 {
        let runs = self.runs.borrow();
        let unread = runs.iter().rev().take_while(|it| it.run.offsets.end > self.reached.get());
        unread.map(|it| it.run.batches().len() as u64).sum()
    }

    /// Ranks the stream for a reader at `offset`. `None` if it cannot serve that reader.
    pub(super) fn rank(&self, offset: Offset) -> Option<Rank> {
        let start = self.runs.borrow().front().map_or(self.end.get(), |first| first.run.offsets.start);
        let suits = (start..=self.end.get()).contains(&offset) && !self.is_closed();
        suits.then(|| Rank { is_downloaded: offset < self.end.get(), is_unpassed: offset >= self.reached.get() })
    }

    /// Notes a reader at `offset`, and returns its run.
    pub(super) fn visit(&self, offset: Offset, now: Monotonic) -> Option<Arc<SharedRun>> {
        let runs = &mut *self.runs.borrow_mut();
        let reached = self.reached.get();
        self.asked_at.set(now);
        if offset > reached {
            let passed = runs.iter().filter(|it| reached < it.run.offsets.end && it.run.offsets.end <= offset);
            let bytes: u64 = passed.map(|it| it.run.batches().len() as u64).sum();
            self.passed_bytes.update(|before| before + bytes);
            self.reached.set(offset);
            self.advanced_at.set(now);
            self.changed.raise();
            if bytes > 0 {
                self.memory.changed.raise();
            }
        }
        let cached = runs.iter_mut().find(|it| it.run.offsets.contains(&offset))?;
        cached.used_at = now;
        Some(Arc::clone(&cached.run))
    }

    pub(in crate::storage) fn push(&self, run: Run, memory: Reservation, now: Monotonic) {
        if self.is_closed() {
            return;
        }
        if self.is_starving() {
            self.advanced_at.set(now);
        }
        self.is_searched.set(false);
        self.end.set(run.offsets.end);
        let node = Arc::clone(&self.memory.node.borrow());
        let pinned_bytes_max = self.memory.size.pinned_bytes;
        let run = Arc::new(SharedRun { run, is_delivered: AtomicBool::new(false), node, pinned_bytes_max });
        self.runs.borrow_mut().push_back(CachedRun { run, used_at: now, memory });
    }

    /// Returns whether a reader has waited for the aborted transactions.
    pub(super) fn end_wait_for_aborts(&self, now: Monotonic) -> bool {
        if self.awaits_aborts.get() {
            self.advanced_at.set(now);
        }
        self.awaits_aborts.take()
    }

    /// Updates the memory that is counted for `aborts`. Call it after each change of that list.
    pub(super) fn charge_aborts(&self) {
        let bytes = if self.is_closed() { 0 } else { self.aborts.borrow().memory_bytes() };
        let before = self.abort_bytes.replace(bytes);
        self.memory.list_bytes.update(|all| all - before + bytes);
    }

    /// Notes that the stream relies on the log's records below `end`.
    pub(super) fn rely_on(&self, end: Offset, lineage: Lineage<'_>) {
        let last = end.plus(-1);
        if self.witness.get().is_none_or(|known| known.offset < last) {
            self.witness.set(Some(Witness { offset: last, epoch: lineage.epochs.epoch_of(last) }));
        }
    }

    /// False after a truncation has removed records that it relies on.
    pub(super) fn fits(&self, lineage: Lineage<'_>) -> bool {
        self.witness.get().is_none_or(|it| it.offset < lineage.end && lineage.epochs.epoch_of(it.offset) == it.epoch)
    }

    /// Frees its passed or delivered runs that were last used at or before `time`.
    pub(super) fn drop_passed(&self, time: Monotonic) {
        let runs = &mut *self.runs.borrow_mut();
        while let Some(first) = runs.front().filter(|first| first.used_at <= time) {
            if first.run.offsets.end > self.reached.get() {
                if !first.run.is_delivered.load(Ordering::Relaxed) {
                    return;
                }
                self.passed_bytes.update(|bytes| bytes + first.run.batches().len() as u64);
            }
            self.aborts.borrow_mut().forget_before(first.run.offsets.end);
            runs.pop_front();
            self.charge_aborts();
        }
    }

    /// The time of the last progress, if records are ready and no reader has advanced for [`REMOTE_STALLED_MS`].
    pub(super) fn stalled_since(&self, now: Monotonic) -> Option<Monotonic> {
        let waits = self.is_starving() || (self.awaits_aborts.get() && matches!(*self.phase.borrow(), Phase::Working));
        Some(self.advanced_at.get()).filter(|at| !waits && !self.is_closed() && at.plus_ms(REMOTE_STALLED_MS) <= now)
    }

    /// Frees the runs that were unused for too long. Closes the stream if it is idle or has reported its failure.
    pub(super) fn expire(&self, now: Monotonic) {
        let is_loan_due =
            self.memory.is_overdraft_wanted() && self.runs.borrow().iter().any(|it| it.memory.is_borrowed());
        let kept_ms = if is_loan_due { 0 } else { REMOTE_PASSED_MS };
        self.drop_passed(Monotonic(now.0.saturating_sub(kept_ms * 1_000_000)));
        let is_reported = matches!(*self.phase.borrow(), Phase::Failed { reported_at: Some(at), .. } if at.plus_ms(HOUSEKEEPING_INTERVAL_MS) <= now);
        let is_idle = self.asked_at.get().plus_ms(REMOTE_IDLE_MS) <= now;
        if is_reported || is_idle || (is_loan_due && self.stalled_since(now).is_some()) {
            self.close();
        }
    }

    /// Frees its records. Its task ends, and tells the readers.
    pub(in crate::storage) fn close(&self) {
        self.phase.replace(Phase::Closed);
        self.runs.take();
        self.charge_aborts();
        self.changed.raise();
    }

    pub(super) async fn until(&self, is_met: impl Fn() -> bool) {
        while !is_met() {
            self.changed.next().await;
        }
    }
}
