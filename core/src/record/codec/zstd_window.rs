//! Tells from the headers of a zstd payload whether its decoder may need much memory.

use zstd::zstd_safe::{find_frame_compressed_size, get_frame_content_size};

use crate::limits::ZSTD_USUAL_WINDOW_BYTES_MAX;

const MAGIC: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];
const SINGLE_SEGMENT: u8 = 0x20;

/// Whether a frame may fill more than the usual window. A malformed frame counts too.
pub(in crate::record) fn is_wide(mut payload: &[u8]) -> bool {
    while !payload.is_empty() {
        let rest = find_frame_compressed_size(payload).ok().and_then(|bytes| payload.get(bytes..));
        let Some(rest) = rest.filter(|_| used_window_bytes(payload) <= ZSTD_USUAL_WINDOW_BYTES_MAX) else {
            return true;
        };
        payload = rest;
    }
    false
}

/// The window of a single segment is its content. A skippable frame has none.
fn used_window_bytes(frame: &[u8]) -> u64 {
    match frame.strip_prefix(&MAGIC) {
        Some([flags, window, ..]) if flags & SINGLE_SEGMENT == 0 => (8 + u64::from(window & 7)) << (7 + (window >> 3)),
        _ => get_frame_content_size(frame).ok().flatten().unwrap_or(u64::MAX),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::codec::{Codec, Compression, compress};

    #[test]
    fn any_frame_with_a_window_above_8_mib_is_wide() {
        let with_window = |descriptor| {
            let mut frame = compress(Compression { codec: Codec::Zstd, level: None }, b"abc").unwrap();
            frame[5] = descriptor;
            frame
        };
        let usual = with_window(13 << 3);
        let wide = with_window((13 << 3) + 1);
        assert!(!is_wide(&usual.repeat(2)));
        assert!(!is_wide(&zstd::bulk::compress(b"abc", 22).unwrap()));
        assert!(is_wide(&wide));
        assert!(is_wide(&[usual, wide].concat()));
    }
}
