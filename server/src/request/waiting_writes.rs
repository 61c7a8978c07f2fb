//! Keeps a client that has reconnected from overtaking its own requests.
//!
//! Its old connection may be heavy, and wait for a turn with a Produce that has arrived whole. The new one is light. So
//! the first Produce of a connection waits for those that arrived before it. It does not wait for requests that are
//! held up by their client, a quota or a lack of memory, nor for those in a socket or on another shard. Only the
//! sequences of an idempotent producer order those.
//!
//! Other requests that change state follow the same rule, through `Request::decode_in_order`. For those that their
//! client has given up, [`order`](crate::transport::order) also covers sockets and other shards.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;

use corelane_core::base::Monotonic;

use crate::task_sync::Signal;

/// The connections of a shard that wait for a turn before they post received changes.
#[derive(Default)]
pub(crate) struct WaitingWrites {
    /// When their requests arrived. The number tells equal times apart.
    arrivals: RefCell<BTreeSet<(Monotonic, u64)>>,
    next_number: Cell<u64>,
    resumed: Signal,
}

/// The place of a request that has not posted its change yet. The holder waits only for turns and CPU jobs.
pub(crate) struct InOrder {
    writes: Rc<WaitingWrites>,
    key: (Monotonic, u64),
}

impl Drop for InOrder {
    fn drop(&mut self) {
        self.writes.arrivals.borrow_mut().remove(&self.key);
        if !self.writes.has_any_before(self.key.0) {
            self.writes.resumed.raise();
        }
    }
}

impl WaitingWrites {
    pub(crate) fn enter(self: &Rc<Self>, received_at: Monotonic) -> InOrder {
        let key = (received_at, self.next_number.replace(self.next_number.get() + 1));
        self.arrivals.borrow_mut().insert(key);
        InOrder { writes: Rc::clone(self), key }
    }

    /// Runs `wait`, which must depend on nothing but turns.
    pub(crate) async fn hold<T>(self: &Rc<Self>, received_at: Monotonic, wait: impl Future<Output = T>) -> T {
        let _in_order = self.enter(received_at);
        wait.await
    }

    pub(crate) async fn until_none_before(&self, received_at: Monotonic) {
        while self.has_any_before(received_at) {
            self.resumed.next().await;
        }
    }

    pub(crate) fn has_any_before(&self, received_at: Monotonic) -> bool {
        self.arrivals.borrow().first().is_some_and(|(first, _)| *first < received_at)
    }
}
