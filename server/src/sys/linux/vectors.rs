//! The iovec array for a vectored write or send.

use bytes::Bytes;

/// Slices that one call takes.
const SLICES_MAX: usize = 64;

/// The addresses and lengths of the first slices of a list. It does not keep the slices alive.
pub(crate) struct Vectors {
    vectors: [libc::iovec; SLICES_MAX],
    count: usize,
}

impl Vectors {
    /// Covers at most `bytes_max` bytes, and shortens the last slice if necessary.
    pub(crate) fn of<'a>(slices: impl IntoIterator<Item = &'a Bytes>, bytes_max: usize) -> Self {
        let mut this =
            Self { vectors: [libc::iovec { iov_base: std::ptr::null_mut(), iov_len: 0 }; SLICES_MAX], count: 0 };
        let mut bytes_left = bytes_max;
        for (vector, slice) in this.vectors.iter_mut().zip(slices) {
            if bytes_left == 0 {
                break;
            }
            vector.iov_base = slice.as_ptr().cast_mut().cast();
            vector.iov_len = slice.len().min(bytes_left);
            bytes_left -= vector.iov_len;
            this.count += 1;
        }
        this
    }

    pub(crate) fn as_mut_ptr(&mut self) -> *mut libc::iovec {
        self.vectors.as_mut_ptr()
    }

    pub(crate) fn len(&self) -> usize {
        self.count
    }
}
