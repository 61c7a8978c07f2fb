//! Bounds the memory of large requests. The shards of the process share one bound, and need no lock for it.
//!
//! Shard 0 makes the pool and hands it to the others when the node starts. The shards share only its counters. A single
//! busy shard can use the whole pool, and 64 shards need no more memory than one.
//!
//! Slow clients hold memory for long, and must not keep it from quick ones. So they get at most three quarters of the
//! pool. If these are used up, the broker reads a little more of a request. A request that comes quickly gets memory
//! from the last quarter. Any other waits in a queue, and its socket is not read meanwhile.
//!
//! The first request in the queue may exceed the bound, one request of the process at a time. So one request always
//! goes on, however large it is, and the bound is exceeded by at most `socket.request.max.bytes`. While requests wait,
//! connections whose requests come too slowly are closed (see [`Liveness`](crate::connection::liveness::Liveness)).
//!
//! A request holds memory while it waits for other requests. Those never queue behind it:
//!
//! | request | waits for | when the pool is full |
//! | --- | --- | --- |
//! | Produce | the disk, and the verification of its transaction; with many partitions also for followers | waits |
//! | JoinGroup, SyncGroup | its coordinator; it waits for other members without memory | as the next row |
//! | any other | followers, the controller, or its own timeout | uses a reserve, and waits if that is full too |
//! | the Fetch of a client that may follow | only its own timeout | also uses a second pool, which is only for these |

use std::cell::RefCell;
use std::future::Future;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

use bytes::Bytes;
use corelane_core::limits::{ANNOUNCED_BYTES_MAX, QUICK_MEMORY_DIVISOR, RESERVE_MEMORY_DIVISOR};

use crate::task_sync::{Mutex, Signal, first_of};

/// The memory of all shards. Its counters guard no other data, so relaxed atomics are enough.
#[derive(Debug)]
pub struct RequestPool {
    /// The part for every request.
    ordinary: Part,
    /// The part for requests that come quickly, once the other part is used up.
    quick: Part,
    /// The reserve for requests other than Produce.
    reserve: Part,
    /// A request holds memory beyond the bound.
    has_beyond: AtomicBool,
    /// Number of shards on which a request waits.
    waiting: AtomicUsize,
}

#[derive(Debug)]
struct Part {
    bytes_max: usize,
    bytes_held: AtomicUsize,
}

impl Part {
    fn new(bytes_max: usize) -> Self {
        Self { bytes_max, bytes_held: AtomicUsize::new(0) }
    }

    /// Takes `bytes` if they fit, and says whether they did.
    fn take(&self, bytes: usize) -> bool {
        let with = |held: usize| held.checked_add(bytes).filter(|sum| *sum <= self.bytes_max);
        self.bytes_held.try_update(Relaxed, Relaxed, with).is_ok()
    }
}

impl RequestPool {
    #[must_use]
    pub fn new(bytes_max: usize) -> Self {
        let quick = bytes_max / QUICK_MEMORY_DIVISOR;
        Self {
            ordinary: Part::new(bytes_max - quick),
            quick: Part::new(quick),
            reserve: Part::new(bytes_max / RESERVE_MEMORY_DIVISOR),
            has_beyond: AtomicBool::new(false),
            waiting: AtomicUsize::new(0),
        }
    }
}

/// A shard's access to the pool.
pub(crate) struct RequestBudget(Rc<SharedBudget>);

struct SharedBudget {
    pool: RefCell<Arc<RequestPool>>,
    /// Requests that wait, first come, first served.
    queue: Mutex,
    /// Raised when this shard gives memory back.
    released: Signal,
}

/// Memory of one request; given back on drop.
pub(crate) struct RequestMemory {
    budget: Rc<SharedBudget>,
    reservation: Arc<Reservation>,
}

/// The part of the pool that a request has got.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Source {
    Ordinary,
    Quick,
    Reserve,
    Beyond,
}

struct Reservation {
    pool: Arc<RequestPool>,
    source: Source,
    bytes: usize,
    is_held: AtomicBool,
}

impl Reservation {
    /// Only the first call has an effect.
    fn release(&self) {
        if !self.is_held.swap(false, Relaxed) {
            return;
        }
        let part = match self.source {
            Source::Ordinary => &self.pool.ordinary,
            Source::Quick => &self.pool.quick,
            Source::Reserve => &self.pool.reserve,
            Source::Beyond => return self.pool.has_beyond.store(false, Relaxed),
        };
        part.bytes_held.fetch_sub(self.bytes, Relaxed);
    }
}

/// A frame that gives its memory back when its last range is dropped, on whichever thread.
struct ChargedFrame {
    frame: Bytes,
    reservation: Arc<Reservation>,
}

impl AsRef<[u8]> for ChargedFrame {
    fn as_ref(&self) -> &[u8] {
        &self.frame
    }
}

impl Drop for ChargedFrame {
    fn drop(&mut self) {
        self.reservation.release();
    }
}

/// Counts this shard among those on which a request waits, until it is dropped.
struct Waiting(Arc<RequestPool>);

impl Waiting {
    fn new(pool: Arc<RequestPool>) -> Self {
        pool.waiting.fetch_add(1, Relaxed);
        Self(pool)
    }

    fn is_alone(&self) -> bool {
        self.0.waiting.load(Relaxed) == 1
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        self.0.waiting.fetch_sub(1, Relaxed);
    }
}

impl RequestBudget {
    pub(crate) fn new(bytes_max: usize) -> Self {
        let pool = RefCell::new(Arc::new(RequestPool::new(bytes_max)));
        Self(Rc::new(SharedBudget { pool, queue: Mutex::default(), released: Signal::default() }))
    }

    /// The pool, to be shared with another shard.
    pub(crate) fn pool(&self) -> Arc<RequestPool> {
        Arc::clone(&self.0.pool.borrow())
    }

    /// Uses the pool of another shard from now on.
    pub(crate) fn share(&self, pool: Arc<RequestPool>) {
        *self.0.pool.borrow_mut() = pool;
    }

    /// Whether a request waits for memory, here or on another shard.
    pub(crate) fn is_awaited(&self) -> bool {
        self.0.queue.is_locked() || self.0.pool.borrow().waiting.load(Relaxed) > 0
    }

    /// Takes memory if there is some now. Only requests that come quickly may use the last quarter.
    pub(crate) fn take(&self, bytes: usize, is_quick: bool) -> Option<RequestMemory> {
        let pool = self.0.pool.borrow();
        if !self.is_awaited() && pool.ordinary.take(bytes) {
            return Some(RequestMemory::new(&self.0, &pool, Source::Ordinary, bytes));
        }
        // A client that stops after a quick beginning must not take all of it.
        let is_modest = bytes <= (pool.quick.bytes_max / 16).max(ANNOUNCED_BYTES_MAX);
        (is_quick && is_modest && pool.quick.take(bytes))
            .then(|| RequestMemory::new(&self.0, &pool, Source::Quick, bytes))
    }

    /// Takes memory of the reserve, if that has some now.
    pub(crate) fn take_reserved(&self, bytes: usize) -> Option<RequestMemory> {
        let pool = self.0.pool.borrow();
        let is_modest = bytes <= (pool.reserve.bytes_max / 4).max(ANNOUNCED_BYTES_MAX);
        (is_modest && pool.reserve.take(bytes)).then(|| RequestMemory::new(&self.0, &pool, Source::Reserve, bytes))
    }

    /// Waits in the queue for memory. Other shards and freed frames do not notify this one, so it checks again after
    /// each `pause`.
    pub(crate) async fn wait<P: Future<Output = ()>>(&self, bytes: usize, pause: impl Fn() -> P) -> RequestMemory {
        let _guard = self.0.queue.lock().await;
        let pool = self.pool();
        let waiting = Waiting::new(Arc::clone(&pool));
        if !waiting.is_alone() {
            // This shard may just have taken memory. The others get a chance first.
            pause().await;
        }
        loop {
            if pool.ordinary.take(bytes) {
                return RequestMemory::new(&self.0, &pool, Source::Ordinary, bytes);
            }
            if !pool.has_beyond.swap(true, Relaxed) {
                return RequestMemory::new(&self.0, &pool, Source::Beyond, 0);
            }
            if waiting.is_alone() {
                first_of(self.0.released.next(), pause()).await;
            } else {
                pause().await;
            }
        }
    }
}

impl RequestMemory {
    fn new(budget: &Rc<SharedBudget>, pool: &Arc<RequestPool>, source: Source, bytes: usize) -> Self {
        let reservation = Reservation { pool: Arc::clone(pool), source, bytes, is_held: AtomicBool::new(true) };
        Self { budget: Rc::clone(budget), reservation: Arc::new(reservation) }
    }

    /// Gives this memory back as soon as `frame` is freed, if that comes before the end of the request. The right to
    /// exceed the bound stays, because it also covers the decoded request.
    pub(crate) fn release_with(&self, frame: Bytes) -> Bytes {
        if self.reservation.source == Source::Beyond { frame } else { self.release_all_with(frame) }
    }

    /// The same, including that right. The decoded request must not outlive the frame.
    pub(crate) fn release_all_with(&self, frame: Bytes) -> Bytes {
        Bytes::from_owner(ChargedFrame { frame, reservation: Arc::clone(&self.reservation) })
    }

    /// Grants more memory to the request that already exceeds the bound. It must not wait, because no other request can
    /// exceed the bound until it ends.
    pub(crate) fn more(&self) -> Option<Self> {
        let Reservation { pool, source, .. } = &*self.reservation;
        (*source == Source::Beyond).then(|| Self::new(&self.budget, pool, Source::Ordinary, 0))
    }
}

impl Drop for RequestMemory {
    fn drop(&mut self) {
        self.reservation.release();
        self.budget.released.raise();
    }
}

#[cfg(test)]
mod tests {
    use std::pin::{Pin, pin};
    use std::task::{Context, Poll, Waker};

    use super::*;

    fn poll_once<F: Future>(future: Pin<&mut F>) -> Poll<F::Output> {
        future.poll(&mut Context::from_waker(Waker::noop()))
    }

    fn held(pool: &RequestPool) -> (usize, usize) {
        (pool.ordinary.bytes_held.load(Relaxed), pool.quick.bytes_held.load(Relaxed))
    }

    #[test]
    fn slow_requests_leave_a_quarter_to_quick_ones() {
        let budget = RequestBudget::new(400);
        let slow = budget.take(300, false).expect("three quarters are for all");
        assert!(budget.take(1, false).is_none());
        let quick = budget.take(100, true).expect("the rest is for quick ones");
        assert!(budget.take(1, true).is_none());
        assert_eq!(held(&budget.pool()), (300, 100));
        drop((slow, quick));
        assert_eq!(held(&budget.pool()), (0, 0));
    }

    #[test]
    fn memory_returns_once_with_the_last_range_of_its_frame() {
        let budget = RequestBudget::new(400);
        let memory = budget.take(100, false).unwrap();
        let records = memory.release_with(Bytes::from(vec![0; 100])).slice(10..);
        assert_eq!(held(&budget.pool()), (100, 0));
        drop(records);
        assert_eq!(held(&budget.pool()), (0, 0));
        drop(memory);
        assert_eq!(held(&budget.pool()), (0, 0));
    }

    #[test]
    fn requests_wait_in_a_queue_and_one_goes_beyond_the_bound() {
        let budget = RequestBudget::new(400);
        let first = budget.take(300, false).unwrap();
        let mut giant = pin!(budget.wait(1_000_000, std::future::pending));
        let Poll::Ready(giant) = poll_once(giant.as_mut()) else { panic!("one goes on in any case") };
        let mut second = Box::pin(budget.wait(200, std::future::pending));
        let mut third = Box::pin(budget.wait(1, std::future::pending));
        assert!(poll_once(second.as_mut()).is_pending());
        assert!(poll_once(third.as_mut()).is_pending());
        assert!(budget.is_awaited());
        drop(first);
        assert!(budget.take(1, false).is_none(), "a newcomer does not overtake");
        assert!(poll_once(third.as_mut()).is_pending(), "nor does a small one in the queue");
        let Poll::Ready(second) = poll_once(second.as_mut()) else { panic!("there is room") };
        let Poll::Ready(third) = poll_once(third.as_mut()) else { panic!("there is room") };
        assert_eq!(held(&budget.pool()), (201, 0));
        drop((giant, second, third));
        assert!(!budget.is_awaited() && !budget.pool().has_beyond.load(Relaxed));
    }

    #[test]
    fn shards_share_one_bound_and_take_turns() {
        let (one, other) = (RequestBudget::new(400), RequestBudget::new(400));
        other.share(one.pool());
        let all = one.take(300, false).unwrap();
        assert!(other.take(1, false).is_none());
        let beyond = poll_once(pin!(one.wait(1, std::future::pending))).is_ready();
        assert!(beyond, "dropped at once");
        let _beyond = poll_once(pin!(one.wait(1, std::future::pending)));
        let (here, there) = (Signal::default(), Signal::default());
        let mut first = Box::pin(one.wait(300, || here.next()));
        let mut second = Box::pin(one.wait(300, || here.next()));
        let mut remote = Box::pin(other.wait(300, || there.next()));
        assert!(poll_once(first.as_mut()).is_pending() && poll_once(second.as_mut()).is_pending());
        assert!(poll_once(remote.as_mut()).is_pending());
        drop(all);
        here.raise();
        let Poll::Ready(held) = poll_once(first.as_mut()) else { panic!("there is room") };
        drop(held);
        assert!(poll_once(second.as_mut()).is_pending(), "this shard has just had its turn");
        there.raise();
        assert!(poll_once(remote.as_mut()).is_ready());
        here.raise();
        assert!(poll_once(second.as_mut()).is_ready());
    }

    #[test]
    fn the_request_beyond_the_bound_gets_more_without_waiting() {
        let budget = RequestBudget::new(400);
        let all = budget.take(300, false).unwrap();
        let Poll::Ready(beyond) = poll_once(pin!(budget.wait(1, std::future::pending))) else { panic!() };
        assert!(all.more().is_none());
        drop(beyond.more().unwrap());
        assert!(budget.pool().has_beyond.load(Relaxed), "it is still there");
        drop((all, beyond));
        assert!(held(&budget.pool()) == (0, 0) && !budget.pool().has_beyond.load(Relaxed));
    }

    #[test]
    fn a_request_that_is_dropped_in_the_queue_leaves_nothing_behind() {
        let budget = RequestBudget::new(400);
        let _all = budget.take(300, false).unwrap();
        let Poll::Ready(_beyond) = poll_once(pin!(budget.wait(1, std::future::pending))) else { panic!() };
        let mut gone = Box::pin(budget.wait(1, std::future::pending));
        assert!(poll_once(gone.as_mut()).is_pending());
        drop(gone);
        assert!(!budget.is_awaited());
    }
}
