//! The memory that a response takes before it is encoded.

use bytes::Bytes;

use crate::KafkaString;
use crate::base::{NodeId, Offset, PartitionIndex, Uuid};

/// The allocator's header and padding, on average.
const ALLOCATION_BYTES: usize = 16;

/// A response, or a part of one. Shared text counts each time, because the encoder copies it each time.
pub trait Weigh: Sized {
    /// The bytes that the value points to.
    #[inline]
    fn heap_bytes(&self) -> usize {
        0
    }

    /// Those bytes, and the value's own.
    fn weight_bytes(&self) -> usize {
        size_of::<Self>() + self.heap_bytes()
    }
}

fn allocated(bytes: usize) -> usize {
    if bytes == 0 { 0 } else { bytes + ALLOCATION_BYTES }
}

impl Weigh for KafkaString {
    fn heap_bytes(&self) -> usize {
        allocated(self.len())
    }
}

impl Weigh for Bytes {
    fn heap_bytes(&self) -> usize {
        allocated(self.len())
    }
}

impl<T: Weigh> Weigh for Vec<T> {
    fn heap_bytes(&self) -> usize {
        let mut bytes = allocated(self.capacity() * size_of::<T>());
        for element in self {
            bytes += element.heap_bytes();
        }
        bytes
    }
}

impl<T: Weigh> Weigh for Option<T> {
    fn heap_bytes(&self) -> usize {
        self.as_ref().map_or(0, T::heap_bytes)
    }
}

impl Weigh for i8 {}
impl Weigh for i32 {}
impl Weigh for i64 {}
impl Weigh for NodeId {}
impl Weigh for Offset {}
impl Weigh for PartitionIndex {}
impl Weigh for Uuid {}
