//! The header checksum of an LZ4 frame, which early Kafka versions computed over too many bytes.
//!
//! Format 0 keeps that bug: its checksum also covers the frame's magic (KIP-57). Our codec requires the correct
//! checksum, so it is repaired before decompression.

use crate::record::codec::xxh32;

/// Bytes of the frame's magic.
const MAGIC_BYTES: usize = 4;
/// The frame says how many bytes it opens to: eight more in its head.
const CONTENT_SIZE: u8 = 0x08;
/// The frame names a dictionary: four more.
const DICTIONARY: u8 = 0x01;

/// Where the checksum of the head stands; `None` if the head is not all there.
fn checksum_at(frame: &[u8]) -> Option<usize> {
    let flags = *frame.get(MAGIC_BYTES)?;
    let size = if flags & CONTENT_SIZE == 0 { 0 } else { 8 };
    let dictionary = if flags & DICTIONARY == 0 { 0 } else { 4 };
    Some(MAGIC_BYTES + 2 + size + dictionary).filter(|at| *at < frame.len())
}

/// Gives the frame the checksum that the format asks for.
pub(super) fn make_right(frame: &mut [u8]) {
    set(frame, MAGIC_BYTES);
}

/// Gives the frame the checksum that writers of format 0 give it.
#[cfg(test)]
pub(super) fn make_wrong(frame: &mut [u8]) {
    set(frame, 0);
}

/// Sets the checksum over the header from `covered_from` on. A truncated header is left for the codec to reject.
fn set(frame: &mut [u8], covered_from: usize) {
    let Some(at) = checksum_at(frame) else { return };
    let Some([_, second, ..]) = frame.get(covered_from..at).map(|covered| xxh32(covered).to_le_bytes()) else {
        return;
    };
    if let Some(checksum) = frame.get_mut(at) {
        *checksum = second;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_truncated_header_is_left_alone() {
        for length in 0..=6 {
            let mut frame = vec![0xff; length];
            make_right(&mut frame);
            make_wrong(&mut frame);
            assert_eq!(frame, vec![0xff; length]);
        }
    }
}
