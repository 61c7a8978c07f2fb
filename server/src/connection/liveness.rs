//! The state by which a shard closes connections that are idle or too slow.
//!
//! A connection only updates this state, and needs no timer of its own: its shard checks it now and then.

use std::cell::Cell;

use corelane_core::base::Monotonic;
use corelane_core::limits::{FRAME_BYTES_PER_MS_MIN, FRAME_WAIT_MS, RESPONSE_BYTES_PER_MS_MIN};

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
    /// The same for its large responses.
    read_due: Cell<Option<Monotonic>>,
    unread_responses: Cell<usize>,
}

impl Liveness {
    pub(crate) fn new(now: Monotonic) -> Self {
        Self {
            active_at: Cell::new(now),
            waits_for_memory: Cell::new(false),
            check_at: Cell::new(now),
            due: Cell::new(None),
            read_due: Cell::new(None),
            unread_responses: Cell::new(0),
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

    /// Notes that a large response is ready.
    pub(super) fn sends_large(&self, now: Monotonic, bytes: usize) {
        let from = self.read_due.get().unwrap_or(now.plus_ms(FRAME_WAIT_MS));
        self.read_due.set(Some(from.plus_ms(bytes as u64 / RESPONSE_BYTES_PER_MS_MIN)));
        self.unread_responses.set(self.unread_responses.get() + 1);
    }

    /// Notes that the socket has taken a large response.
    pub(super) fn has_sent_large(&self, now: Monotonic) {
        self.unread_responses.set(self.unread_responses.get() - 1);
        let due = self.read_due.get().filter(|_| self.unread_responses.get() > 0);
        self.read_due.set(due.map(|due| due.max(now.plus_ms(FRAME_WAIT_MS))));
    }

    /// Whether the client reads too slowly to keep the memory of its responses while that memory is short.
    pub(super) fn reads_too_slowly(&self, now: Monotonic) -> bool {
        self.read_due.get().is_some_and(|due| now >= due)
    }

    /// Whether a large request comes too slowly to keep its memory while others wait for memory.
    pub(crate) fn is_too_slow(&self, now: Monotonic) -> bool {
        self.due.get().is_some_and(|due| now >= due)
    }
}
