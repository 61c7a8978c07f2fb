//! Registered buffers. The kernel pins their pages once, and not for each write.

use std::io;
use std::rc::{Rc, Weak};

use corelane_core::log::blocks::Block;

use super::shard::Shard;

/// Places in a ring's table of buffers. A shard needs two for each data directory.
pub(super) const REGISTERED_BUFFERS_MAX: u32 = u64::BITS;

/// A place in the table of a shard's ring. It is emptied on drop.
pub(in crate::sys) struct Registration {
    /// Weak, because the ring owns a buffer during its write.
    shard: Weak<Shard>,
    pub(super) index: u16,
}

impl Registration {
    /// Returns `None` if locked memory is short or the table is full.
    pub(super) fn new(shard: &Rc<Shard>, blocks: &mut [Block]) -> Option<Self> {
        let index = shard.registered_buffers.get().trailing_ones() as u16;
        let vector = libc::iovec { iov_base: blocks.as_mut_ptr().cast(), iov_len: size_of_val(blocks) };
        // The kernel refuses an index past the table.
        update(shard, index, vector).inspect_err(|error| tracing::debug!(%error, "a buffer is not registered")).ok()?;
        shard.registered_buffers.update(|taken| taken | 1 << index);
        Some(Self { shard: Rc::downgrade(shard), index })
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        let Some(shard) = self.shard.upgrade() else { return };
        // If this fails, the pages stay pinned until the next buffer takes the place.
        let _ = update(&shard, self.index, libc::iovec { iov_base: std::ptr::null_mut(), iov_len: 0 });
        shard.registered_buffers.update(|taken| taken & !(1 << self.index));
    }
}

fn update(shard: &Shard, index: u16, vector: libc::iovec) -> io::Result<()> {
    // SAFETY: the kernel touches the pages only for an operation that names the index. That is always a write to a
    // file, whose request owns both the registration and the blocks.
    unsafe { shard.ring().submitter().register_buffers_update(index.into(), &[vector], None) }
}
