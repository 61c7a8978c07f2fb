//! The memory and the quota of downloads. Both are taken before a download begins.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};

use bytes::Bytes;
use corelane_core::base::Monotonic;
use corelane_core::limits::{REMOTE_PINNED_BYTES_MIN, REMOTE_QUOTA_BURST_MS};
use corelane_core::remote::read_ahead::CacheSize;

use crate::task_sync::Signal;

/// The limits that all shards share.
#[derive(Debug, Default)]
pub(crate) struct NodeDownloads {
    borrowed_bytes: AtomicU64,
    /// A shard has failed to borrow since the last loan.
    is_overdraft_wanted: AtomicBool,
    /// The quota that `paid_until_ns` was computed with; 0 for none.
    bytes_per_second: AtomicU64,
    /// The time at which the quota has covered all downloads so far. New ones wait until then.
    paid_until_ns: AtomicU64,
    /// The memory of the runs that responses keep, also after their eviction.
    pinned_bytes: AtomicU64,
}

impl NodeDownloads {
    pub(super) fn set_quota(&self, bytes_per_second: Option<u64>) {
        let rate = bytes_per_second.map_or(0, |rate| rate.max(1));
        if self.bytes_per_second.load(Relaxed) != rate {
            self.bytes_per_second.store(rate, Relaxed);
            self.paid_until_ns.store(0, Relaxed);
        }
    }

    pub(super) fn quota(&self) -> Option<u64> {
        Some(self.bytes_per_second.load(Relaxed)).filter(|rate| *rate > 0)
    }

    pub(super) fn is_within_quota(&self, now: Monotonic) -> bool {
        self.paid_until_ns.load(Relaxed) <= now.0
    }

    pub(super) fn charge_quota(&self, bytes: u64, now: Monotonic) {
        let Some(rate) = self.quota() else { return };
        self.paid_until_ns.fetch_max(now.0.saturating_sub(REMOTE_QUOTA_BURST_MS * 1_000_000), Relaxed);
        self.paid_until_ns.fetch_add(bytes.saturating_mul(1_000_000_000) / rate, Relaxed);
    }

    /// The part of a run's buffer of `buffer_bytes` for a response. It is copied if it is small, or if responses would
    /// pin more than `bytes_max`.
    pub(super) fn pin_or_copy(self: &Arc<Self>, part: Bytes, buffer_bytes: u64, bytes_max: u64) -> Bytes {
        let add = |pinned: u64| Some(pinned + buffer_bytes).filter(|pinned| *pinned <= bytes_max);
        if part.len() < REMOTE_PINNED_BYTES_MIN || self.pinned_bytes.try_update(Relaxed, Relaxed, add).is_err() {
            return Bytes::copy_from_slice(&part);
        }
        Bytes::from_owner(Pinned { part, buffer_bytes, node: Arc::clone(self) })
    }

    /// Takes `bytes` from the node's overdraft. A single loan may exceed `bytes_max` if there is no other.
    fn borrow(&self, bytes: u64, bytes_max: u64) -> bool {
        let add = |lent: u64| (lent == 0 || lent + bytes <= bytes_max).then_some(lent + bytes);
        let is_given = self.borrowed_bytes.try_update(Relaxed, Relaxed, add).is_ok();
        self.is_overdraft_wanted.store(!is_given, Relaxed);
        is_given
    }
}

/// A response's hold on a run.
struct Pinned {
    part: Bytes,
    buffer_bytes: u64,
    node: Arc<NodeDownloads>,
}

impl AsRef<[u8]> for Pinned {
    fn as_ref(&self) -> &[u8] {
        &self.part
    }
}

impl Drop for Pinned {
    fn drop(&mut self) {
        self.node.pinned_bytes.fetch_sub(self.buffer_bytes, Relaxed);
    }
}

/// The accounts of one shard's cache.
pub(in crate::storage) struct Memory {
    pub(super) size: CacheSize,
    pub(in crate::storage) node: RefCell<Arc<NodeDownloads>>,
    reserved_bytes: Cell<u64>,
    /// The memory of the lists of aborted transactions. They take it without waiting, which leaves less for records.
    pub(super) list_bytes: Cell<u64>,
    /// Memory may have become free or evictable.
    pub(in crate::storage) changed: Signal,
}

impl Memory {
    pub(in crate::storage) fn new(size: CacheSize) -> Rc<Self> {
        Rc::new(Self {
            size,
            node: RefCell::default(),
            reserved_bytes: Cell::new(0),
            list_bytes: Cell::new(0),
            changed: Signal::default(),
        })
    }

    pub(super) fn used_bytes(&self) -> u64 {
        self.reserved_bytes.get() + self.list_bytes.get()
    }

    /// Reserves `bytes` if the use then stays within `bytes_max`.
    pub(in crate::storage) fn reserve(self: &Rc<Self>, bytes: u64, bytes_max: u64) -> Option<Reservation> {
        (self.used_bytes() + bytes <= bytes_max).then(|| self.take(bytes, 0))
    }

    /// Reserves with the help of the node's overdraft, if waiting for this shard's readers would not free enough. While
    /// another shard waits for the overdraft, only a caller that `has_waited` gets it.
    pub(in crate::storage) fn borrow(self: &Rc<Self>, bytes: u64, has_waited: bool) -> Option<Reservation> {
        let own = self.size.bytes.saturating_sub(self.used_bytes()).min(bytes);
        let node = self.node.borrow();
        let may_borrow = (self.size.is_large(bytes) || self.reserved_bytes.get() == 0)
            && (has_waited || !node.is_overdraft_wanted.load(Relaxed));
        (may_borrow && node.borrow(bytes - own, self.size.overdraft_bytes)).then(|| self.take(own, bytes - own))
    }

    /// Borrows for reading ahead, unless a reader of any shard waits for the overdraft.
    pub(super) fn borrow_ahead(self: &Rc<Self>, bytes: u64) -> Option<Reservation> {
        let add = |lent: u64| Some(lent + bytes).filter(|lent| *lent <= self.size.ahead_loan_bytes());
        let node = self.node.borrow();
        let is_given = !self.is_overdraft_wanted() && node.borrowed_bytes.try_update(Relaxed, Relaxed, add).is_ok();
        is_given.then(|| self.take(0, bytes))
    }

    pub(super) fn is_overdraft_wanted(&self) -> bool {
        self.node.borrow().is_overdraft_wanted.load(Relaxed)
    }

    pub(in crate::storage) fn nothing(self: &Rc<Self>) -> Reservation {
        self.take(0, 0)
    }

    fn take(self: &Rc<Self>, own: u64, borrowed: u64) -> Reservation {
        self.reserved_bytes.update(|bytes| bytes + own);
        Reservation { memory: Rc::clone(self), own, borrowed }
    }
}

/// Memory that is given back on drop.
pub(in crate::storage) struct Reservation {
    memory: Rc<Memory>,
    own: u64,
    borrowed: u64,
}

impl Reservation {
    pub(super) fn is_borrowed(&self) -> bool {
        self.borrowed > 0
    }

    pub(super) fn merge(&mut self, mut other: Self) {
        self.own += std::mem::take(&mut other.own);
        self.borrowed += std::mem::take(&mut other.borrowed);
    }

    /// Moves up to `bytes` to a new reservation, the borrowed ones last.
    pub(super) fn split_off(&mut self, bytes: u64) -> Self {
        let own = self.own.min(bytes);
        let borrowed = self.borrowed.min(bytes - own);
        self.own -= own;
        self.borrowed -= borrowed;
        Self { memory: Rc::clone(&self.memory), own, borrowed }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.memory.reserved_bytes.update(|bytes| bytes - self.own);
        if self.borrowed > 0 {
            self.memory.node.borrow().borrowed_bytes.fetch_sub(self.borrowed, Relaxed);
        }
        if self.own + self.borrowed > 0 {
            self.memory.changed.raise();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1024 * 1024;

    #[test]
    fn large_downloads_of_many_shards_share_one_overdraft() {
        let node = Arc::<NodeDownloads>::default();
        let shards: Vec<_> = (0..64).map(|_| Memory::new(CacheSize::new(128 * MIB, 64))).collect();
        shards.iter().for_each(|shard| *shard.node.borrow_mut() = Arc::clone(&node));
        let mut loans: Vec<_> = shards.iter().filter_map(|shard| shard.borrow(8 * MIB, true)).collect();
        assert_eq!(loans.len(), 5);
        loans.swap_remove(0);
        assert!(shards[0].borrow(8 * MIB, false).is_none(), "the others come first");
        assert!(shards[63].borrow(8 * MIB, true).is_some());
        drop(loans);
        assert_eq!(node.borrowed_bytes.load(Relaxed) + shards.iter().map(|it| it.used_bytes()).sum::<u64>(), 0);
    }

    #[test]
    fn reading_ahead_takes_half_of_the_overdraft_and_gives_way() {
        let shard = Memory::new(CacheSize::new(128 * MIB, 64));
        let mut loans: Vec<_> = (0..8).filter_map(|_| shard.borrow_ahead(4 * MIB)).collect();
        assert_eq!(loans.len(), 4);
        assert!(shard.borrow(30 * MIB, true).is_none());
        loans.pop();
        assert!(shard.borrow_ahead(4 * MIB).is_none(), "a reader waits");
        drop(loans);
        assert!(shard.borrow(30 * MIB, true).is_some());
    }

    #[test]
    fn responses_get_copies_while_slow_clients_pin_too_much() {
        let node = Arc::<NodeDownloads>::default();
        let part = Bytes::from(vec![7; REMOTE_PINNED_BYTES_MIN]);
        let respond = || node.pin_or_copy(part.clone(), 4 * MIB, 8 * MIB);
        let responses = [respond(), respond(), respond()];
        assert!(responses.iter().all(|response| *response == part));
        assert_eq!(responses.each_ref().map(|response| response.as_ptr() == part.as_ptr()), [true, true, false]);
        drop(responses);
        assert_eq!(respond().as_ptr(), part.as_ptr());
    }

    #[test]
    fn a_new_quota_forgives_the_debt_of_the_old_one() {
        let node = NodeDownloads::default();
        let now = Monotonic(0).plus_ms(60_000);
        node.set_quota(Some(1_000));
        node.charge_quota(11_000, now);
        assert!(!node.is_within_quota(now.plus_ms(9_999)) && node.is_within_quota(now.plus_ms(10_000)));
        node.set_quota(None);
        assert!(node.is_within_quota(now));
    }
}
