//! The buffers that the sessions of a thread share, so that an idle connection needs none.

use std::cell::Cell;

use bytes::BytesMut;
use corelane_core::limits::TLS_KEPT_BUFFER_BYTES_MAX;

thread_local! {
    /// For the records of a large request.
    pub(super) static INCOMING: Spare = Spare::default();
    /// For records to send. Its memory is free again when the socket has taken them.
    pub(super) static OUTGOING: Spare = Spare::default();
    /// For the plain bytes of one record.
    pub(super) static GATHERED: Spare = Spare::default();
}

/// A buffer between two uses.
#[derive(Default)]
pub(super) struct Spare(Cell<BytesMut>);

impl Spare {
    /// An empty buffer with at least `capacity`.
    pub(super) fn take(&self, capacity: usize) -> BytesMut {
        let mut buffer = self.0.take();
        buffer.clear();
        if buffer.try_reclaim(capacity) { buffer } else { BytesMut::with_capacity(capacity) }
    }

    /// Keeps `buffer`, whose whole allocation has at most [`TLS_KEPT_BUFFER_BYTES_MAX`].
    pub(super) fn put(&self, buffer: BytesMut) {
        self.0.set(buffer);
    }
}

/// Keeps the buffer of a large receive, and frees any other.
pub(super) fn recycle_incoming(mut buffer: BytesMut) {
    buffer.clear();
    if !buffer.try_reclaim(TLS_KEPT_BUFFER_BYTES_MAX + 1) && buffer.try_reclaim(TLS_KEPT_BUFFER_BYTES_MAX) {
        INCOMING.with(|spare| spare.put(buffer));
    }
}
