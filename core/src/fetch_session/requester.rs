//! The client side of a fetch session: the id and epoch that a consumer or a follower keeps.

use crate::protocol::messages::FetchRequest;

/// Epoch of a request that opens a session.
const OPENING: i32 = 0;

/// One session with one broker.
#[derive(Debug, Default)]
pub struct Requester {
    /// 0 is none.
    id: i32,
    /// Epoch of the request that is in flight, or of the next one.
    epoch: i32,
    /// The next request opens a new session.
    is_over: bool,
}

impl Requester {
    /// Whether the next request must have all partitions.
    pub fn is_next_full(&self) -> bool {
        self.is_over || self.is_opening()
    }

    /// Whether the request in flight has all partitions.
    pub fn is_opening(&self) -> bool {
        self.epoch == OPENING
    }

    /// Sets the session id and epoch of the next request.
    pub fn fill_in(&mut self, request: &mut FetchRequest) {
        if std::mem::take(&mut self.is_over) {
            self.epoch = OPENING;
        }
        (request.session_id, request.session_epoch) = (self.id, self.epoch);
    }

    /// Advances the session after a response that carried `session_id`.
    pub fn answered(&mut self, session_id: i32) {
        let is_ours = self.is_opening() || session_id == self.id;
        self.id = if is_ours { session_id } else { 0 };
        // Without a session, each request is a full one.
        self.epoch = if self.id == 0 { OPENING } else { self.epoch.checked_add(1).unwrap_or(1) };
    }

    /// The next request opens a new session, and closes this one if the broker still has it.
    pub fn reset(&mut self) {
        self.is_over = true;
    }

    /// Starts over because the broker does not know the session.
    pub fn evicted(&mut self) {
        self.id = 0;
        self.is_over = true;
    }
}
