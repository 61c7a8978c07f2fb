//! Bounds for the memory of requests and responses.
//!
//! | step | memory | bound |
//! | --- | --- | --- |
//! | a connection waits for a request | none: the shard lends its buffers to the kernel | the shard's shared buffers (`sys::glommio`) |
//! | a request arrives of which less than `EXACT_RECEIVE_BYTES_MIN` are missing | the connection's buffer | that, and one shared buffer, for each of `CONNECTIONS_MAX` connections |
//! | a large request has begun and has no memory yet | the same, because its socket is not read beyond `QUICK_PROOF_BYTES` | the same |
//! | a large request is received | up to `FRAME_PART_BYTES`, and a buffer for all of it once that much has arrived | [`requests`]: `queued.max.request.bytes` for the whole process, and one request beyond it |
//! | it is served: its records are ranges of the received frame | the same memory, until its response is ready | the same |
//! | it has many parts, and takes more than `SERVED_BYTES_FREE` beside its frame | the amount that decoding it needs | the same; a request that takes more than `socket.request.max.bytes` is refused |
//! | a large frame is part of a login | the frame, until the login ends | `LOGIN_MEMORY_BYTES_MAX` for each shard, and one frame beyond it |
//! | the same with TLS | also encrypted bytes that have come, and records that the client does not take | `TLS_RECEIVE_BYTES` and `TLS_SEND_BYTES` for each connection |
//! | the response to a fetch waits for its client | [`ResponseBudget`] | `ANSWER_MEMORY_BYTES_MAX`, divided by the shards; beyond it records are sent from their files |

pub(crate) mod requests;

use std::cell::Cell;
use std::rc::Rc;

/// Bounds the memory of the responses of one shard. Clones share the bound.
#[derive(Clone)]
pub(crate) struct ResponseBudget(Rc<State>);

struct State {
    bytes_max: usize,
    bytes_held: Cell<usize>,
}

/// Memory of one response; given back on drop.
pub(crate) struct ResponseMemory {
    state: Rc<State>,
    bytes: usize,
}

impl ResponseBudget {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self(Rc::new(State { bytes_max, bytes_held: Cell::new(0) }))
    }

    /// Reserves `bytes`, or as many of them as are left, without waiting.
    pub(crate) fn reserve_up_to(&self, bytes: usize) -> ResponseMemory {
        let left = self.0.bytes_max.saturating_sub(self.0.bytes_held.get());
        let bytes = bytes.min(left);
        self.0.bytes_held.set(self.0.bytes_held.get() + bytes);
        ResponseMemory { state: Rc::clone(&self.0), bytes }
    }
}

impl ResponseMemory {
    /// The number of bytes that are reserved.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Changes the reservation to the size that the response really has.
    pub(crate) fn settle(&mut self, bytes: usize) {
        self.state.bytes_held.set(self.state.bytes_held.get() - self.bytes + bytes);
        self.bytes = bytes;
    }
}

impl Drop for ResponseMemory {
    fn drop(&mut self) {
        self.state.bytes_held.set(self.state.bytes_held.get() - self.bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn responses_get_the_rest_of_the_budget_and_give_it_back() {
        let budget = ResponseBudget::new(100);
        let mut first = budget.reserve_up_to(60);
        assert_eq!((first.bytes(), budget.reserve_up_to(60).bytes()), (60, 40));
        first.settle(10);
        assert_eq!(budget.reserve_up_to(1_000).bytes(), 90);
        drop(first);
        assert_eq!(budget.reserve_up_to(1_000).bytes(), 100);
    }
}
