//! Block-aligned buffers that one shard fills and reuses, while any shard reads the part that is filled.

use std::ops::Range;
use std::ptr::NonNull;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::{io, slice};

use bytes::Bytes;
use corelane_core::limits::BLOCK_BYTES;

/// The memory that is touched between two pauses.
const HUGE_PAGE_BYTES: usize = 2 << 20;

/// A buffer that only grows, until it is [recycled](Self::recycle).
pub(crate) struct Chunk(Arc<Filling>);

/// Reads a chunk until it is recycled, and does not keep it from that.
#[derive(Clone)]
pub(crate) struct WeakChunk(Weak<Filling>);

/// One use of a part of a mapping. No other value has that part.
struct Filling {
    mapping: Arc<Mapping>,
    part: Range<usize>,
    /// The bytes below it never change.
    len: AtomicUsize,
}

struct Mapping {
    start: NonNull<u8>,
    bytes: usize,
}

// SAFETY: the mapping belongs to no thread, and `Filling` orders all access to it.
unsafe impl Send for Mapping {}
// SAFETY: the same.
unsafe impl Sync for Mapping {}

impl Chunk {
    /// Allocates empty chunks, and touches their pages so that no shard has to. For a helper thread.
    ///
    /// # Errors
    /// The process may not have that much memory.
    pub(crate) fn allocate(count: usize, chunk_bytes: usize, pause: fn()) -> io::Result<Vec<Self>> {
        assert!(chunk_bytes.is_multiple_of(BLOCK_BYTES), "direct writes need whole blocks");
        let bytes = count.checked_mul(chunk_bytes).ok_or(io::ErrorKind::OutOfMemory)?;
        let mapping = Arc::new(Mapping::new(bytes, pause)?);
        let part = |number| number * chunk_bytes..(number + 1) * chunk_bytes;
        Ok((0..count).map(|number| Self::empty(Arc::clone(&mapping), part(number))).collect())
    }

    fn empty(mapping: Arc<Mapping>, part: Range<usize>) -> Self {
        Self(Arc::new(Filling { mapping, part, len: AtomicUsize::new(0) }))
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len.load(Ordering::Relaxed)
    }

    pub(crate) fn append(&mut self, bytes: &[u8]) {
        let len = self.len();
        assert!(bytes.len() <= self.0.part.len() - len, "the bytes fit into the chunk");
        // SAFETY: (1) the range lies in this chunk's part of the mapping; (2) readers stay below `len`, and so does a
        // source in this chunk; (3) only this value writes, and it has no clone.
        unsafe { self.0.start().add(len).copy_from_nonoverlapping(NonNull::from(bytes).cast(), bytes.len()) };
        self.0.len.store(len + bytes.len(), Ordering::Release);
    }

    /// A range of the filled part. The chunk cannot be recycled while the result exists.
    pub(crate) fn slice(&self, range: Range<usize>) -> Bytes {
        Bytes::from_owner(Filled { filling: Arc::clone(&self.0), len: self.len() }).slice(range)
    }

    pub(crate) fn downgrade(&self) -> WeakChunk {
        WeakChunk(Arc::downgrade(&self.0))
    }

    /// Empties the chunk. Its weak references find nothing from then on.
    ///
    /// # Errors
    /// Gives the chunk back if a slice of it exists.
    pub(crate) fn recycle(self) -> Result<Self, Self> {
        Arc::try_unwrap(self.0).map(|Filling { mapping, part, .. }| Self::empty(mapping, part)).map_err(Self)
    }
}

impl WeakChunk {
    /// The filled part, unless the chunk was recycled.
    pub(crate) fn contents(&self) -> Option<Bytes> {
        let filling = self.0.upgrade()?;
        let len = filling.len.load(Ordering::Acquire);
        Some(Bytes::from_owner(Filled { filling, len }))
    }

    pub(crate) fn exists(&self) -> bool {
        self.0.strong_count() > 0
    }
}

impl Filling {
    fn start(&self) -> NonNull<u8> {
        // SAFETY: the part lies in the mapping.
        unsafe { self.mapping.start.add(self.part.start) }
    }
}

/// The first bytes of a chunk.
struct Filled {
    filling: Arc<Filling>,
    len: usize,
}

impl AsRef<[u8]> for Filled {
    fn as_ref(&self) -> &[u8] {
        // SAFETY: (1) `len` was loaded from the filling, so these bytes are written, and visible to this thread; (2)
        // they change only after the filling has ended, which this reference prevents.
        unsafe { slice::from_raw_parts(self.filling.start().as_ptr(), self.len) }
    }
}

impl Mapping {
    fn new(bytes: usize, pause: fn()) -> io::Result<Self> {
        let protection = libc::PROT_READ | libc::PROT_WRITE;
        let flags = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS;
        // SAFETY: the kernel chooses unused addresses.
        let start = unsafe { libc::mmap(std::ptr::null_mut(), bytes, protection, flags, -1, 0) };
        let start = NonNull::new(start).filter(|start| start.as_ptr() != libc::MAP_FAILED);
        let start = start.ok_or_else(io::Error::last_os_error)?;
        let start = start.cast::<u8>();
        advise_huge_pages(start.as_ptr(), bytes);
        for offset in (0..bytes).step_by(BLOCK_BYTES) {
            if offset.is_multiple_of(HUGE_PAGE_BYTES) {
                pause();
            }
            // SAFETY: the byte lies in the mapping, which nobody else knows yet.
            unsafe { start.add(offset).write_volatile(0) };
        }
        Ok(Self { start, bytes })
    }
}

/// Huge pages are cheaper to pin, and give the device fewer and larger requests. `start` must begin a page.
pub(super) fn advise_huge_pages(start: *mut u8, bytes: usize) {
    // SAFETY: this advice changes no byte, whatever the addresses are.
    unsafe { libc::madvise(start.cast(), bytes, libc::MADV_HUGEPAGE) };
}

impl Drop for Mapping {
    fn drop(&mut self) {
        // SAFETY: each chunk and each slice holds the mapping, so none is left.
        unsafe { libc::munmap(self.start.as_ptr().cast(), self.bytes) };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slice_keeps_its_bytes_and_a_weak_reference_never_sees_others() {
        let mut chunk = Chunk::allocate(2, BLOCK_BYTES, || ()).unwrap().pop().unwrap();
        let weak = chunk.downgrade();
        chunk.append(b"first");
        let slice = weak.contents().unwrap();
        assert!(slice.as_ptr().addr().is_multiple_of(BLOCK_BYTES));
        chunk.append(b" use");
        let Err(chunk) = chunk.recycle() else { panic!("a slice exists") };
        assert_eq!([slice, chunk.slice(6..9)], [&b"first"[..], b"use"]);
        let Ok(mut chunk) = chunk.recycle() else { panic!("no slice exists") };
        chunk.append(b"second");
        assert_eq!([weak.contents(), chunk.downgrade().contents()], [None, Some(Bytes::from_static(b"second"))]);
    }
}
