//! Reuses the buffers of the largest ranges. A new buffer needs zeros before a direct read, which costs a replay more
//! than its checksums.
//!
//! The buffers in use own the spare ones, so an idle node keeps none.

use std::sync::{Arc, Mutex, PoisonError, Weak};

use bytes::Bytes;
use corelane_core::limits::{BLOCK_BYTES, REMOTE_RANGE_BYTES_MAX, REMOTE_RANGES_MAX};

/// A whole range, with room to align its place in the file and in memory.
const REUSED_BYTES: usize = REMOTE_RANGE_BYTES_MAX as usize + 2 * BLOCK_BYTES;

type Spares = Mutex<Vec<Vec<u8>>>;

static SPARES: Mutex<Weak<Spares>> = Mutex::new(Weak::new());

pub(crate) struct RangeBuffer {
    /// It may hold the bytes of an earlier read.
    pub(crate) bytes: Vec<u8>,
    spares: Option<Arc<Spares>>,
}

impl RangeBuffer {
    /// A buffer of at least that size.
    pub(crate) fn take(bytes: usize) -> Self {
        if !(REUSED_BYTES - BLOCK_BYTES..=REUSED_BYTES).contains(&bytes) {
            return Self { bytes: vec![0; bytes], spares: None };
        }
        let spares = shared_spares();
        let spare = spares.lock().unwrap_or_else(PoisonError::into_inner).pop();
        Self { bytes: spare.unwrap_or_else(|| vec![0; REUSED_BYTES]), spares: Some(spares) }
    }

    /// Any other buffer stays a vector, which its last user can change in place.
    pub(crate) fn freeze(mut self) -> Bytes {
        if self.spares.is_some() { Bytes::from_owner(self) } else { std::mem::take(&mut self.bytes).into() }
    }
}

fn shared_spares() -> Arc<Spares> {
    let mut known = SPARES.lock().unwrap_or_else(PoisonError::into_inner);
    let spares = known.upgrade().unwrap_or_default();
    *known = Arc::downgrade(&spares);
    spares
}

impl AsRef<[u8]> for RangeBuffer {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for RangeBuffer {
    fn drop(&mut self) {
        let Some(spares) = &self.spares else { return };
        let mut spares = spares.lock().unwrap_or_else(PoisonError::into_inner);
        if spares.len() < REMOTE_RANGES_MAX {
            spares.push(std::mem::take(&mut self.bytes));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_buffer_is_reused_after_its_last_reader_and_few_are_kept() {
        let spares = Arc::<Spares>::default();
        let buffer = |mark| RangeBuffer { bytes: vec![mark; 8], spares: Some(Arc::clone(&spares)) }.freeze();
        let read = buffer(1).slice(2..4);
        assert!(spares.lock().unwrap().is_empty());
        drop(read);
        assert_eq!(*spares.lock().unwrap(), [[1; 8]]);
        drop(Vec::from_iter((0..2 * REMOTE_RANGES_MAX).map(|_| buffer(2))));
        assert_eq!(spares.lock().unwrap().len(), REMOTE_RANGES_MAX);
    }
}
