//! Receives several small requests at once.
//!
//! A producer with default settings has five requests of 16 KiB in flight. Through the shard's shared buffers, each
//! would take a receive and a copy. So if the socket is known to hold more, the rest goes straight into a larger
//! buffer. A connection gives that buffer up before it waits for its client.

use bytes::BytesMut;
use corelane_core::limits::{
    EXACT_RECEIVE_BYTES_MIN, READ_AHEAD_BYTES, READ_AHEAD_REQUEST_BYTES_MIN, READ_AHEAD_REQUESTS_MAX,
};

/// Whether the buffer of a connection was enlarged.
#[derive(Default)]
pub(super) struct ReadAhead {
    is_active: bool,
}

impl ReadAhead {
    /// Prepares the buffer of a request that lacks `missing` bytes, and returns the argument for
    /// [`Sys::receive`](crate::sys::Sys::receive). Adds the bytes that it moves to `copied_bytes`.
    pub(super) fn prepare(
        &mut self,
        buffer: &mut BytesMut,
        missing: usize,
        holds_more: bool,
        unanswered: usize,
        copied_bytes: &mut u64,
    ) -> usize {
        let sizes = READ_AHEAD_REQUEST_BYTES_MIN..EXACT_RECEIVE_BYTES_MIN;
        let is_worth_it = holds_more && missing > 0 && sizes.contains(&(buffer.len() + missing));
        let was_active = std::mem::replace(&mut self.is_active, is_worth_it && unanswered < READ_AHEAD_REQUESTS_MAX);
        if self.is_active || was_active {
            let mut resized = BytesMut::with_capacity(if self.is_active { READ_AHEAD_BYTES } else { buffer.len() });
            resized.extend_from_slice(buffer);
            *copied_bytes += buffer.len() as u64;
            *buffer = resized;
        }
        if self.is_active { READ_AHEAD_BYTES - buffer.len() } else { missing }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sys::is_zero_copy_receive;

    #[test]
    fn the_buffer_is_large_only_while_the_socket_holds_more() {
        let (mut ahead, mut buffer) = (ReadAhead::default(), BytesMut::from(&[7; 700][..]));
        let receivable = ahead.prepare(&mut buffer, 15_000, true, 4, &mut 0);
        assert!(receivable > 4 * 16 * 1024 && is_zero_copy_receive(&buffer, receivable));
        assert_eq!(ahead.prepare(&mut buffer, 15_000, false, 4, &mut 0), 15_000);
        assert_eq!((&buffer[..], buffer.capacity()), (&[7; 700][..], 700));
    }

    #[test]
    fn tiny_and_large_requests_and_long_pipelines_get_no_buffer() {
        let (size_unknown, tiny, large) = ((3, 1, 0), (50, 40, 0), (16_000, 20_000, 0));
        for (received, missing, unanswered) in [size_unknown, tiny, large, (700, 15_000, READ_AHEAD_REQUESTS_MAX)] {
            let mut buffer = BytesMut::zeroed(received);
            assert_eq!(ReadAhead::default().prepare(&mut buffer, missing, true, unanswered, &mut 0), missing);
            assert_eq!(buffer.capacity(), received);
        }
    }
}
