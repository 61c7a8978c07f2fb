//! Reuses the buffers of large requests. The allocator returns such memory to the kernel, which would then have to map
//! and clear the pages of each request anew.
//!
//! A shard keeps a handle on the buffer of a request that it has received. The buffer is free again once all ranges of
//! that request are dropped, on whichever thread. It counts against the bound the whole time.

use std::cell::RefCell;

use bytes::BytesMut;
use corelane_core::base::Monotonic;
use corelane_core::limits::SPARE_BUFFER_MS;

/// The spare buffers of a shard. The default keeps none.
#[derive(Default)]
pub(super) struct SpareBuffers {
    bytes_max: usize,
    /// The oldest comes first.
    spares: RefCell<Vec<Spare>>,
}

struct Spare {
    handle: BytesMut,
    capacity: usize,
    kept_at: Monotonic,
}

impl SpareBuffers {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self { bytes_max, spares: RefCell::default() }
    }

    /// An empty buffer with room for `bytes`, and for at most a quarter more.
    pub(super) fn take(&self, bytes: usize) -> BytesMut {
        let mut spares = self.spares.borrow_mut();
        let fitting = bytes..=bytes + bytes / 4;
        let is_free = |spare: &mut Spare| fitting.contains(&spare.capacity) && spare.handle.try_reclaim(spare.capacity);
        // The newest may still be in the processor's cache.
        match spares.iter_mut().rposition(is_free) {
            Some(index) => spares.remove(index).handle,
            // The next request may be a little larger. Pages that nothing touches take no memory.
            None => BytesMut::with_capacity(bytes + bytes / 8),
        }
    }

    /// Keeps a buffer from [`take`](Self::take), if there is room. `handle` is the part behind its request.
    pub(super) fn keep(&self, mut handle: BytesMut, capacity: usize, now: Monotonic) {
        let mut spares = self.spares.borrow_mut();
        if spares.iter().map(|spare| spare.capacity).sum::<usize>() + capacity <= self.bytes_max {
            handle.clear();
            spares.push(Spare { handle, capacity, kept_at: now });
        }
    }

    pub(super) fn drop_unused(&self, now: Monotonic) {
        self.spares.borrow_mut().retain(|spare| now < spare.kept_at.plus_ms(SPARE_BUFFER_MS));
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    const NOW: Monotonic = Monotonic(0);
    const BYTES: usize = 800_000;

    fn receive(spares: &SpareBuffers, bytes: usize, byte: u8) -> Bytes {
        let mut buffer = spares.take(bytes);
        assert!(buffer.is_empty());
        let capacity = buffer.capacity();
        buffer.resize(bytes, byte);
        let request = buffer.split_to(bytes - 4).freeze();
        spares.keep(buffer, capacity, NOW);
        request
    }

    fn kept(spares: &SpareBuffers) -> usize {
        spares.spares.borrow().len()
    }

    #[test]
    fn a_buffer_is_reused_only_after_the_last_range_of_its_request() {
        let spares = SpareBuffers::new(10 * BYTES);
        let first = receive(&spares, BYTES, 1);
        let address = first.as_ptr();
        let records = first.slice(100..200);
        drop(first);
        let second = receive(&spares, BYTES, 2);
        assert!(second.as_ptr() != address && records == [1; 100][..]);
        drop(records);
        assert_eq!(receive(&spares, BYTES + 1_000, 3).as_ptr(), address);
        assert_eq!(kept(&spares), 2);
    }

    #[test]
    fn a_smaller_request_does_not_hold_a_large_buffer() {
        let spares = SpareBuffers::new(10 * BYTES);
        receive(&spares, BYTES, 1);
        assert!(spares.take(BYTES / 2).capacity() < BYTES * 5 / 8);
        assert_eq!(kept(&spares), 1);
    }

    #[test]
    fn spares_are_bounded_and_go_when_unused() {
        let spares = SpareBuffers::new(4 * BYTES);
        let _requests: Vec<Bytes> = (0..10).map(|_| receive(&spares, BYTES, 1)).collect();
        spares.drop_unused(NOW.plus_ms(SPARE_BUFFER_MS - 1));
        assert_eq!(kept(&spares), 3);
        spares.drop_unused(NOW.plus_ms(SPARE_BUFFER_MS));
        assert_eq!(kept(&spares), 0);
    }
}
