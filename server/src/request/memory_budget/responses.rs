//! Charges responses to a pool that all shards share, from their first part until they are sent.
//!
//! A request that only reads charges each part to its [`Account`], on the shard that builds the part. The first charge
//! that fails stops the account. Nothing more is built then, and the partial response is never sent:
//!
//! - A response that exceeds the limit by itself is refused.
//! - If other responses fill the pool, the request frees its parts, waits for the [`ExcessPermit`], and is served
//!   again. The request with the permit may exceed the pool, so one request always ends.
//!
//! A request that has changed something can be neither refused nor repeated. Its response is charged when it is
//! complete.
//!
//! Large responses together reach twice the limit. One more share is kept for those of ordinary size, so a few
//! clients that do not read cannot hold up the metadata and the groups of all others.

use std::cell::Cell;
use std::future::Future;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

use corelane_core::limits::RESPONSE_BYTES_FREE;

/// A response is of ordinary size up to the limit divided by this.
const ORDINARY_DIVISOR: usize = 32;

/// The memory of the responses of all shards. Its counters guard no other data, so relaxed atomics are enough.
#[derive(Debug, Default)]
pub struct ResponsePool {
    /// The size of the pool, and the limit of one response.
    bytes_max: usize,
    bytes_held: AtomicUsize,
    is_permit_taken: AtomicBool,
}

/// The right to exceed the pool. One request has it at a time, until its response is built.
pub(crate) struct ExcessPermit(Cell<Option<Arc<ResponsePool>>>);

/// The memory of one response; given back on drop.
#[derive(Debug)]
pub struct Account {
    pool: Arc<ResponsePool>,
    has_permit: bool,
    bytes: AtomicUsize,
    stop: OnceLock<Stop>,
}

/// Why a response is not built to its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stop {
    TooLarge,
    PoolFull,
}

impl ResponsePool {
    pub(super) fn new(bytes_max: usize) -> Arc<Self> {
        Arc::new(Self { bytes_max, ..Self::default() })
    }

    /// Whether requests have to wait until clients read their responses.
    pub(crate) fn is_exceeded(&self) -> bool {
        self.bytes_held.load(Relaxed) > self.bytes_max
    }

    /// The level up to which the pool takes a response of this size.
    fn level_for(&self, bytes: usize, can_wait: bool) -> usize {
        match (bytes <= self.bytes_max / ORDINARY_DIVISOR, can_wait) {
            (false, true) => self.bytes_max,
            (false, false) => self.bytes_max * 2,
            (true, true) => self.bytes_max * 5 / 2,
            (true, false) => self.bytes_max * 3,
        }
    }

    /// Shards do not notify each other, so this checks after each `pause`.
    pub(super) async fn excess_permit<P: Future<Output = ()>>(self: Arc<Self>, pause: impl Fn() -> P) -> ExcessPermit {
        loop {
            // The pause comes first, because this shard may just have had the permit.
            pause().await;
            if let Some(permit) = self.try_permit() {
                return permit;
            }
        }
    }

    fn try_permit(self: &Arc<Self>) -> Option<ExcessPermit> {
        (!self.is_exceeded() && !self.is_permit_taken.swap(true, Relaxed))
            .then(|| ExcessPermit(Cell::new(Some(Arc::clone(self)))))
    }
}

impl ExcessPermit {
    pub(crate) fn end(&self) {
        if let Some(pool) = self.0.take() {
            pool.is_permit_taken.store(false, Relaxed);
        }
    }
}

impl Drop for ExcessPermit {
    fn drop(&mut self) {
        self.end();
    }
}

/// The part of a response's bytes that the pool counts.
fn pooled(bytes: usize) -> usize {
    bytes.saturating_sub(RESPONSE_BYTES_FREE)
}

impl Account {
    pub(crate) fn new(pool: Arc<ResponsePool>, has_permit: bool) -> Self {
        Self { pool, has_permit, bytes: AtomicUsize::new(0), stop: OnceLock::new() }
    }

    /// Charges a complete response, whose parts were charged with `parts_bytes`. Returns `None` if unsent responses
    /// hold too much already.
    pub(super) fn of_frame(pool: Arc<ResponsePool>, bytes: usize, parts_bytes: usize) -> Option<Self> {
        let level = pool.bytes_held.load(Relaxed) + bytes.min(pool.bytes_max);
        let has_room = pooled(bytes) <= parts_bytes || level <= pool.level_for(bytes, false);
        has_room.then(|| Self::new(pool, false)).inspect(|account| _ = account.charge(bytes))
    }

    /// Charges a part that has just been built. Returns whether more may be built.
    pub(crate) fn charge(&self, bytes: usize) -> bool {
        let before = self.bytes.fetch_add(bytes, Relaxed);
        let more = pooled(before + bytes) - pooled(before);
        if more > 0 {
            let level = self.pool.bytes_held.fetch_add(more, Relaxed) + more;
            if before + bytes > self.pool.bytes_max {
                self.stop.get_or_init(|| Stop::TooLarge);
            } else if level > self.pool.level_for(before + bytes, true) && !self.has_permit {
                self.stop.get_or_init(|| Stop::PoolFull);
            }
        }
        self.is_open()
    }

    /// Whether more may be built.
    pub(crate) fn is_open(&self) -> bool {
        self.stop().is_none()
    }

    pub(crate) fn stop(&self) -> Option<Stop> {
        self.stop.get().copied()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes.load(Relaxed)
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        if pooled(self.bytes()) > 0 {
            self.pool.bytes_held.fetch_sub(pooled(self.bytes()), Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: usize = 128 * RESPONSE_BYTES_FREE;

    #[test]
    fn a_response_stops_at_the_limit_and_gives_its_memory_back() {
        let pool = ResponsePool::new(LIMIT);
        let account = Account::new(Arc::clone(&pool), true);
        assert!(account.charge(LIMIT));
        assert!(!account.charge(1));
        assert_eq!(account.stop(), Some(Stop::TooLarge));
        drop(account);
        assert_eq!(pool.bytes_held.load(Relaxed), 0);
    }

    #[test]
    fn a_full_pool_admits_small_responses_and_one_large_one() {
        let pool = ResponsePool::new(LIMIT);
        let account = |has_permit| Account::new(Arc::clone(&pool), has_permit);
        let unread = Account::of_frame(Arc::clone(&pool), LIMIT, 0);
        let second = account(false);
        assert!(!second.charge(LIMIT / 2));
        assert_eq!(second.stop(), Some(Stop::PoolFull));
        assert!(account(false).charge(RESPONSE_BYTES_FREE));
        drop(second);

        let permit = pool.try_permit();
        assert!(permit.is_some() && pool.try_permit().is_none());
        let second = account(true);
        assert!(second.charge(LIMIT));
        drop(permit);
        assert!(pool.try_permit().is_none(), "the pool is exceeded only once");
        drop(unread);
        assert!(pool.try_permit().is_some());
    }

    #[test]
    fn complete_responses_have_a_bound_too() {
        let pool = ResponsePool::new(LIMIT);
        let unread: Vec<_> = (0..100).map_while(|_| Account::of_frame(Arc::clone(&pool), LIMIT, 0)).collect();
        assert_eq!(unread.len(), 2);
        assert!(Account::new(Arc::clone(&pool), false).charge(LIMIT / ORDINARY_DIVISOR));
        assert!(Account::of_frame(pool, LIMIT / ORDINARY_DIVISOR, 0).is_some());
    }
}
