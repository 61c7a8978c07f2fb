//! The state by which a shard closes connections that are idle or too slow.
//!
//! A connection only updates this state, and needs no timer of its own: its shard checks it now and then.

use std::cell::Cell;

use corelane_core::base::Monotonic;
use corelane_core::limits::{FRAME_BYTES_PER_MS_MIN, FRAME_WAIT_MS};

/// Decides whether a connection stays open.
pub(crate) struct Liveness {
    /// When bytes were last received or sent.
    active_at: Cell<Monotonic>,
    /// The connection waits for memory, which is not the fault of its client.
    waits_for_memory: Cell<bool>,
    /// When its shard checks it next.
    check_at: Cell<Monotonic>,
    /// When the connection must give up the memory of its large request if others wait for memory.
    due: Cell<Option<Monotonic>>,
}

impl Liveness {
    pub(crate) fn new(now: Monotonic) -> Self {
        Self {
            active_at: Cell::new(now),
            waits_for_memory: Cell::new(false),
            check_at: Cell::new(now),
            due: Cell::new(None),
        }
    }

    /// Notes that bytes were received or sent.
    pub(crate) fn active(&self, now: Monotonic) {
        self.active_at.set(now);
    }

    /// When bytes were last received or sent.
    pub(crate) fn active_at(&self) -> Monotonic {
        self.active_at.get()
    }

    /// When its shard checks it next.
    pub(crate) fn check_at(&self) -> Monotonic {
        self.check_at.get()
    }

    pub(crate) fn set_check_at(&self, at: Monotonic) {
        self.check_at.set(at);
    }

    pub(crate) fn waits_for_memory(&self) -> bool {
        self.waits_for_memory.get()
    }

    pub(super) fn set_waits_for_memory(&self, waits: bool) {
        self.waits_for_memory.set(waits);
    }

    /// Notes that `came_bytes` of a large request have arrived. The request has held memory since `since`.
    pub(super) fn receives_large(&self, since: Monotonic, came_bytes: usize) {
        self.due.set(Some(since.plus_ms(FRAME_WAIT_MS + came_bytes as u64 / FRAME_BYTES_PER_MS_MIN)));
    }

    /// Notes that the large request is complete.
    pub(super) fn has_received_large(&self) {
        self.due.set(None);
    }

    /// Whether a large request comes too slowly to keep its memory while others wait for memory.
    pub(crate) fn is_too_slow(&self, now: Monotonic) -> bool {
        self.due.get().is_some_and(|due| now >= due)
    }
}
