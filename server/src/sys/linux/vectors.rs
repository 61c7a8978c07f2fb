//! The iovec array for a vectored write or send.

use std::io::IoSlice;

/// The first slices of a list, at most `SLICES_MAX`.
pub(crate) struct Vectors<'a, const SLICES_MAX: usize> {
    vectors: [IoSlice<'a>; SLICES_MAX],
    count: usize,
}

impl<'a, const SLICES_MAX: usize> Vectors<'a, SLICES_MAX> {
    /// Covers at most `bytes_max` bytes, and shortens the last slice if necessary.
    pub(crate) fn of(slices: impl IntoIterator<Item = &'a [u8]>, bytes_max: usize) -> Self {
        let mut this = Self { vectors: [IoSlice::new(&[]); SLICES_MAX], count: 0 };
        let mut bytes_left = bytes_max;
        for (vector, slice) in this.vectors.iter_mut().zip(slices) {
            if bytes_left == 0 {
                break;
            }
            *vector = IoSlice::new(&slice[..slice.len().min(bytes_left)]);
            bytes_left -= vector.len();
            this.count += 1;
        }
        this
    }

    pub(crate) fn as_slice(&self) -> &[IoSlice<'a>] {
        &self.vectors[..self.count]
    }
}
