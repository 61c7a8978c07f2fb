//! Bounds for the memory of requests and responses.
//!
//! | step | memory | bound |
//! | --- | --- | --- |
//! | a connection waits for a request | none: the shard lends its buffers to the kernel | the shard's shared buffers (`sys::glommio`) |
//! | a request arrives of which less than `EXACT_RECEIVE_BYTES_MIN` are missing | the connection's buffer | that, and one shared buffer, for each of `CONNECTIONS_MAX` connections |
//! | a large request has begun and has no memory yet | the same, because its socket is not read beyond `QUICK_PROOF_BYTES` | the same |
//! | a large request is received | a buffer for all of it | [`requests`]: `queued.max.request.bytes` for the whole process, and one request beyond it |
//! | it is served: its records are ranges of the received frame | the same memory, until its records are written or its response is ready | the same |
//! | it has many parts, and takes more than `SERVED_BYTES_FREE` beside its frame | the amount that decoding it needs | the same; a request that takes more than `socket.request.max.bytes` is refused |
//! | a large frame is part of a login | the frame, until the login ends | `LOGIN_MEMORY_BYTES_MAX` for each shard, and one frame beyond it |
//! | the same with TLS | also encrypted bytes that have come, and records that the client does not take | `TLS_RECEIVE_BYTES` and `TLS_SEND_BYTES` for each connection |
//! | the response to a fetch waits for its client | [`ResponseBudget`] | `ANSWER_MEMORY_BYTES_MAX`, divided by the shards; beyond it records are sent from their files |
//! | any other response is built, or waits for its client | its real size | [`responses`]: `corelane.response.max.bytes` for each, and a small multiple for all |

pub(crate) mod requests;
pub(crate) mod responses;

use std::cell::{Cell, RefCell};
use std::future::Future;
use std::rc::Rc;
use std::sync::Arc;

use self::responses::{Account, ExcessPermit, ResponsePool};
use super::waiting_writes::WaitingWrites;
use crate::task_sync::Mutex;

/// Bounds the memory of the responses of one shard. Clones share the bound.
#[derive(Clone)]
pub(crate) struct ResponseBudget(Rc<State>);

struct State {
    /// The shard's own part, for fetches. They never wait: with less memory, they copy fewer records.
    bytes_max: usize,
    bytes_held: Cell<usize>,
    response_bytes_max: usize,
    pool: RefCell<Arc<ResponsePool>>,
    /// Requests that wait for the [`ExcessPermit`], first come, first served.
    queue: Mutex,
    wide_builder: Mutex,
    waiting_writes: Rc<WaitingWrites>,
}

/// Memory of one response; given back on drop.
pub(crate) struct ResponseMemory {
    state: Rc<State>,
    bytes: usize,
    pooled: Option<Box<Account>>,
}

impl ResponseBudget {
    pub(crate) fn new(fetch_bytes_max: usize, response_bytes_max: usize) -> Self {
        Self(Rc::new(State {
            bytes_max: fetch_bytes_max,
            bytes_held: Cell::new(0),
            response_bytes_max,
            pool: RefCell::new(ResponsePool::new(response_bytes_max)),
            queue: Mutex::default(),
            wide_builder: Mutex::default(),
            waiting_writes: Rc::default(),
        }))
    }

    pub(crate) fn pool(&self) -> Arc<ResponsePool> {
        Arc::clone(&self.0.pool.borrow())
    }

    /// Uses the pool of another shard from now on.
    pub(crate) fn share(&self, pool: Arc<ResponsePool>) {
        *self.0.pool.borrow_mut() = pool;
    }

    pub(super) fn response_bytes_max(&self) -> usize {
        self.0.response_bytes_max
    }

    pub(super) fn wide_builder(&self) -> &Mutex {
        &self.0.wide_builder
    }

    pub(crate) fn waiting_writes(&self) -> &Rc<WaitingWrites> {
        &self.0.waiting_writes
    }

    /// Waits for the right to exceed the pool.
    pub(crate) async fn excess_permit<P: Future<Output = ()>>(&self, pause: impl Fn() -> P) -> ExcessPermit {
        let _first = self.0.queue.lock().await;
        self.pool().excess_permit(pause).await
    }

    /// Charges a complete response to the pool, if that has room.
    pub(super) fn hold(&self, bytes: usize, parts_bytes: usize) -> Option<ResponseMemory> {
        let pooled = Some(Box::new(Account::of_frame(self.pool(), bytes, parts_bytes)?));
        Some(ResponseMemory { state: Rc::clone(&self.0), bytes: 0, pooled })
    }

    /// Reserves `bytes`, or as many of them as are left, without waiting.
    pub(crate) fn reserve_up_to(&self, bytes: usize) -> ResponseMemory {
        let left = self.0.bytes_max.saturating_sub(self.0.bytes_held.get());
        let bytes = bytes.min(left);
        self.0.bytes_held.set(self.0.bytes_held.get() + bytes);
        ResponseMemory { state: Rc::clone(&self.0), bytes, pooled: None }
    }
}

impl ResponseMemory {
    /// The size of the response, if it is charged to the pool.
    pub(crate) fn pooled_bytes(&self) -> Option<usize> {
        self.pooled.as_ref().map(|account| account.bytes())
    }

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
        let budget = ResponseBudget::new(100, 0);
        let mut first = budget.reserve_up_to(60);
        assert_eq!((first.bytes(), budget.reserve_up_to(60).bytes()), (60, 40));
        first.settle(10);
        assert_eq!(budget.reserve_up_to(1_000).bytes(), 90);
        drop(first);
        assert_eq!(budget.reserve_up_to(1_000).bytes(), 100);
    }
}
