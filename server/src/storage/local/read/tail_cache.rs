//! The newest small writes of a shard's logs, in memory, so that readers at the end need no system call.
//!
//! All logs share one ring buffer, in which new writes overwrite the oldest. Each write names the one before it in
//! its segment, and a log knows only its newest. Nothing can keep bytes in the ring, so a reader that stops holds up
//! nobody. A reader that does not find its bytes here reads the file.
//!
//! Only the owner reads the ring. It *lends* a copy to a reader on another shard, one for each message.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::{Bytes, BytesMut};
use corelane_core::base::{FilePosition, ShardId};
use corelane_core::limits::{
    NOTICE_RECORD_BYTES_MAX, TAIL_CACHE_BYTES, TAIL_CACHE_WRITES, TAIL_LENT_BYTES_MAX, TAIL_READ_WRITES_MAX,
};

/// The cache of one shard.
pub(crate) struct TailCache {
    shard: ShardId,
    ring: RefCell<Ring>,
    lent_bytes: Arc<AtomicUsize>,
}

/// The sequence number of a write in one cache.
#[derive(Clone, Copy)]
pub(in crate::storage) struct WriteNumber(u64);

/// Where the bytes of a planned read may be found besides their file.
#[derive(Default)]
pub(in crate::storage) enum Cached {
    #[default]
    No,
    /// In the cache of that shard: in this write and those before it, unless they are overwritten by now.
    InRing(ShardId, WriteNumber),
    Lent(Bytes),
}

/// One read for which [`TailCache::lend`] may copy bytes.
pub(super) struct PlannedRead<'a> {
    pub(super) cached: &'a mut Cached,
    pub(super) position: FilePosition,
    pub(super) len: usize,
}

impl TailCache {
    pub(crate) fn new(shard: ShardId) -> Self {
        Self::with_capacity(shard, TAIL_CACHE_BYTES)
    }

    fn with_capacity(shard: ShardId, capacity: usize) -> Self {
        assert!(capacity.is_power_of_two(), "positions wrap by a mask");
        let ring =
            Ring { capacity, bytes: Vec::new(), end: 0, writes: VecDeque::new(), first_number: 0, parts: Vec::new() };
        Self { shard, ring: RefCell::new(ring), lent_bytes: Arc::default() }
    }

    /// Adds a write of `len` bytes. `previous` must end at `file_position` of the same file.
    pub(in crate::storage::local) fn push<'a>(
        &self,
        previous: Option<WriteNumber>,
        file_position: FilePosition,
        len: usize,
        slices: impl Iterator<Item = &'a [u8]>,
    ) -> WriteNumber {
        let ring = &mut *self.ring.borrow_mut();
        let ring_position = ring.make_room(len);
        let mut at = ring.index(ring_position);
        for slice in slices {
            ring.bytes[at..at + slice.len()].copy_from_slice(slice);
            at += slice.len();
        }
        let number = ring.first_number + ring.writes.len() as u64;
        let previous = previous.and_then(|previous| u32::try_from(number - previous.0).ok()).unwrap_or(0);
        ring.writes.push_back(Write { ring_position, file_position, len: len as u32, previous });
        WriteNumber(number)
    }

    /// Appends the first `len` bytes of a read that was planned at `position`. Returns false, and appends nothing, if
    /// they are not all in memory.
    pub(super) fn copy(&self, cached: &Cached, position: FilePosition, len: usize, to: &mut BytesMut) -> bool {
        match cached {
            Cached::InRing(shard, newest) if *shard == self.shard => {
                let ring = &mut *self.ring.borrow_mut();
                let is_found = ring.find(*newest, position, len).is_some();
                if is_found {
                    ring.parts.drain(..).rev().for_each(|part| to.extend_from_slice(&ring.bytes[part]));
                }
                is_found
            }
            Cached::Lent(bytes) => bytes.get(..len).map(|bytes| to.extend_from_slice(bytes)).is_some(),
            Cached::InRing(..) | Cached::No => false,
        }
    }

    /// Whether [`copy`](Self::copy) would succeed now.
    pub(super) fn has(&self, cached: &Cached, position: FilePosition, len: usize) -> bool {
        match cached {
            Cached::InRing(shard, newest) => {
                *shard == self.shard && self.ring.borrow_mut().find(*newest, position, len).is_some()
            }
            Cached::Lent(bytes) => len <= bytes.len(),
            Cached::No => false,
        }
    }

    /// Reads like [`copy`](Self::copy), but into a new buffer.
    pub(in crate::storage::local) fn read(&self, cached: &Cached, position: FilePosition, len: usize) -> Option<Bytes> {
        let mut bytes = BytesMut::with_capacity(if matches!(cached, Cached::No) { 0 } else { len });
        self.copy(cached, position, len, &mut bytes).then(|| bytes.freeze())
    }

    /// Copies the bytes for the reads of one message out of the ring, as far as the limits allow.
    pub(super) fn lend<'a>(&self, reads: impl Iterator<Item = PlannedRead<'a>>) {
        let mut reads: Vec<_> = reads.filter(|read| matches!(read.cached, Cached::InRing(..))).collect();
        if reads.is_empty() {
            return;
        }
        let free = TAIL_LENT_BYTES_MAX.saturating_sub(self.lent_bytes.load(Ordering::Relaxed));
        let capacity = reads.iter().map(|read| read.len).sum::<usize>().min(NOTICE_RECORD_BYTES_MAX).min(free);
        let mut bytes = BytesMut::with_capacity(capacity);
        reads.retain_mut(|PlannedRead { cached, position, len }| {
            let cached = std::mem::take(*cached);
            bytes.len() + *len <= capacity && self.copy(&cached, *position, *len, &mut bytes)
        });
        self.lent_bytes.fetch_add(bytes.capacity(), Ordering::Relaxed);
        let mut loan = Bytes::from_owner(Loan { bytes, lent_bytes: Arc::clone(&self.lent_bytes) });
        for PlannedRead { cached, len, .. } in reads {
            *cached = Cached::Lent(loan.split_to(len));
        }
    }
}

struct Ring {
    capacity: usize,
    /// Grows up to `capacity`.
    bytes: Vec<u8>,
    end: u64,
    /// The writes that are intact, the oldest first.
    writes: VecDeque<Write>,
    first_number: u64,
    /// Reused by each read.
    parts: Vec<Range<usize>>,
}

struct Write {
    /// Keeps increasing when the ring wraps.
    ring_position: u64,
    file_position: FilePosition,
    len: u32,
    /// The distance to the write that ends where this one begins; 0 if there is none.
    previous: u32,
}

impl Ring {
    fn index(&self, ring_position: u64) -> usize {
        ring_position as usize & (self.capacity - 1)
    }

    /// Returns the position of `len` contiguous bytes, and forgets the writes that were there.
    fn make_room(&mut self, len: usize) -> u64 {
        let capacity = self.capacity as u64;
        let fits = self.index(self.end) + len <= self.capacity;
        let start = if fits { self.end } else { self.end.next_multiple_of(capacity) };
        self.end = start + len as u64;
        while self.writes.len() >= TAIL_CACHE_WRITES
            || self.writes.front().is_some_and(|oldest| oldest.ring_position + capacity < self.end)
        {
            self.writes.pop_front();
            self.first_number += 1;
        }
        let needed = self.index(start) + len;
        if self.bytes.len() < needed {
            self.bytes.reserve_exact(needed.next_power_of_two() - self.bytes.len());
            self.bytes.resize(needed, 0);
        }
        start
    }

    /// Lists the places of a read's bytes in `parts`, the last first.
    fn find(&mut self, newest: WriteNumber, position: FilePosition, len: usize) -> Option<()> {
        let mut missing = position.0..position.0 + len as u64;
        self.parts.clear();
        let mut number = newest.0;
        for _ in 0..TAIL_READ_WRITES_MAX {
            let write = self.writes.get(number.checked_sub(self.first_number)? as usize)?;
            let start = write.file_position.0;
            let at = self.index(write.ring_position);
            if missing.end > start + u64::from(write.len) {
                return None;
            }
            if start < missing.end {
                self.parts.push(at + missing.start.saturating_sub(start) as usize..at + (missing.end - start) as usize);
                missing.end = start;
            }
            if missing.is_empty() {
                return Some(());
            }
            if write.previous == 0 {
                return None;
            }
            number -= u64::from(write.previous);
        }
        None
    }
}

/// A copy for another shard. It counts as lent until its last slice is dropped.
struct Loan {
    bytes: BytesMut,
    lent_bytes: Arc<AtomicUsize>,
}

impl AsRef<[u8]> for Loan {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Loan {
    fn drop(&mut self) {
        self.lent_bytes.fetch_sub(self.bytes.capacity(), Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HERE: ShardId = ShardId(1);

    #[test]
    fn a_read_gets_the_bytes_of_its_file_or_nothing() {
        const CAPACITY: usize = 1_024;
        let mut state = 1u64;
        let mut below = |end: usize| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (state >> 33) as usize % end
        };
        let cache = TailCache::with_capacity(HERE, CAPACITY);
        let mut files: [(Vec<u8>, Option<WriteNumber>); 3] = Default::default();
        let mut hits = 0;
        for _ in 0..20_000 {
            let (file, newest) = &mut files[below(3)];
            let written: Vec<u8> = (0..=below(100)).map(|_| below(256) as u8).collect();
            let number = cache.push(*newest, FilePosition(file.len() as u64), written.len(), written.chunks(30));
            *newest = Some(number);
            file.extend_from_slice(&written);

            let behind = 1 + below(file.len().min(600));
            let start = file.len() - behind;
            let len = 1 + below(behind + 1);
            let mut read = BytesMut::new();
            if cache.copy(&Cached::InRing(HERE, number), FilePosition(start as u64), len, &mut read) {
                assert_eq!(Some(&read[..]), file.get(start..start + len));
                hits += 1;
            } else {
                assert!(read.is_empty() && (behind > written.len() || len > behind));
            }
        }
        assert!((8_000..14_000).contains(&hits), "{hits}");
        assert_eq!(cache.ring.borrow().bytes.capacity(), CAPACITY);
    }

    #[test]
    fn tiny_writes_are_bounded_in_number() {
        let cache = TailCache::new(HERE);
        for _ in 0..=TAIL_CACHE_WRITES {
            cache.push(None, FilePosition(0), 1, [&[7][..]].into_iter());
        }
        assert_eq!(cache.ring.borrow().writes.len(), TAIL_CACHE_WRITES);
    }

    #[test]
    fn another_shard_gets_only_loans_and_those_are_bounded() {
        const BYTES: [u8; 4096] = [7; _];
        let cache = TailCache::new(HERE);
        let other = TailCache::new(ShardId(0));
        let start = FilePosition(0);
        let number = cache.push(None, start, BYTES.len(), BYTES.chunks(100));
        other.push(None, start, 1, [&[0][..]].into_iter());
        assert!(!other.copy(&Cached::InRing(HERE, number), start, 1, &mut BytesMut::new()));
        let borrow = || {
            let mut cached = Cached::InRing(HERE, number);
            let mut read = BytesMut::new();
            cache.lend([PlannedRead { cached: &mut cached, position: start, len: BYTES.len() }].into_iter());
            (other.copy(&cached, start, BYTES.len(), &mut read) && read[..] == BYTES).then_some(cached)
        };
        let mut loans: Vec<Cached> = std::iter::from_fn(borrow).take(10_000).collect();
        assert_eq!(loans.len() * BYTES.len(), TAIL_LENT_BYTES_MAX);
        loans.pop();
        assert!(borrow().is_some());
    }
}
