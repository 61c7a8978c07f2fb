//! The memory of a shard's chunks. It lies in huge pages where Linux allows them, because those are cheaper to pin for
//! a read, and to copy from.

use bytes::BytesMut;
use corelane_core::limits::{DIRECT_READ_CHUNK_BYTES, PAGE_BYTES_MAX};

use crate::sys::linux::chunks::advise_huge_pages;

/// The buffers are parts of one allocation, so its pages are freed only when this and all buffers are dropped.
pub(super) struct Buffers {
    count: usize,
    spare: Vec<BytesMut>,
    untouched: BytesMut,
}

pub(super) enum Buffer {
    Reused(BytesMut),
    /// Its pages may not exist yet. A huge one takes too long for a shard to make.
    New(BytesMut),
}

impl Buffers {
    pub(super) fn new(count: usize) -> Self {
        Self { count, spare: Vec::new(), untouched: BytesMut::new() }
    }

    /// An empty buffer for a chunk, which begins at a block boundary in memory.
    pub(super) fn take(&mut self) -> Buffer {
        if let Some(buffer) = self.spare.pop() {
            return Buffer::Reused(buffer);
        }
        // This also happens when failed reads have lost their buffers.
        if self.untouched.capacity() < DIRECT_READ_CHUNK_BYTES {
            self.untouched = allocate(self.count * DIRECT_READ_CHUNK_BYTES);
        }
        let rest = self.untouched.split_off(DIRECT_READ_CHUNK_BYTES);
        Buffer::New(std::mem::replace(&mut self.untouched, rest))
    }

    pub(super) fn give_back(&mut self, mut buffer: BytesMut) {
        buffer.clear();
        self.spare.push(buffer);
    }

    pub(super) fn free(&mut self) {
        *self = Self::new(self.count);
    }
}

/// Creates the pages of a new buffer. For helper threads.
pub(super) fn touch(mut buffer: BytesMut) -> BytesMut {
    buffer.resize(DIRECT_READ_CHUNK_BYTES, 0);
    buffer.clear();
    buffer
}

/// The parts before the first and behind the last boundary of a huge page get small pages.
fn allocate(bytes: usize) -> BytesMut {
    const PAGE_BYTES: usize = PAGE_BYTES_MAX as usize;
    /// glibc may take a smaller allocation from its heap, and keep its pages for good (mallopt(3), `M_MMAP_THRESHOLD`).
    const MAPPED_BYTES_MIN: usize = 32 << 20;
    let mut padded = BytesMut::with_capacity(bytes.max(MAPPED_BYTES_MIN) + PAGE_BYTES);
    let mut aligned = padded.split_off(padded.as_ptr().align_offset(PAGE_BYTES));
    drop(aligned.split_off(bytes));
    advise_huge_pages(aligned.as_mut_ptr(), bytes);
    aligned
}

#[cfg(test)]
mod tests {
    use corelane_core::limits::BLOCK_BYTES;

    use super::*;

    #[test]
    fn buffers_are_aligned_and_apart_and_only_new_ones_are_touched() {
        let mut buffers = Buffers::new(3);
        // The fourth needs another allocation.
        let taken = [(); 4].map(|()| match buffers.take() {
            Buffer::New(buffer) => touch(buffer),
            Buffer::Reused(_) => panic!("none was given back"),
        });
        let mut starts = taken.each_ref().map(|buffer| buffer.as_ptr().addr());
        assert!(taken.iter().all(|buffer| buffer.is_empty() && buffer.capacity() == DIRECT_READ_CHUNK_BYTES));
        assert!(starts.iter().all(|start| start.is_multiple_of(BLOCK_BYTES)));
        let [mut first, ..] = taken;
        first.extend_from_slice(b"old");
        buffers.give_back(first);
        assert!(matches!(buffers.take(), Buffer::Reused(it) if it.is_empty() && it.as_ptr().addr() == starts[0]));
        starts.sort_unstable();
        assert!(starts.is_sorted_by(|low, high| low + DIRECT_READ_CHUNK_BYTES <= *high));
    }
}
