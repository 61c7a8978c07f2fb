//! The CRC-32C of batches, and of other data that may be large.

use crc_fast::{CrcAlgorithm, Digest};

/// Fewer bytes take less time than setting up a [`Digest`].
const DIGEST_BYTES_MIN: usize = 256;

#[must_use]
pub fn checksum(bytes: &[u8]) -> u32 {
    crc_fast::crc32_iscsi(bytes)
}

/// The checksum of some earlier bytes, whose own is `before`, followed by `bytes`.
#[must_use]
pub fn continued_checksum(before: u32, bytes: &[u8]) -> u32 {
    if bytes.len() < DIGEST_BYTES_MIN {
        return crc32c::crc32c_append(before, bytes);
    }
    let mut digest = Digest::new_with_init_state(CrcAlgorithm::Crc32Iscsi, (!before).into());
    digest.update(bytes);
    u32::try_from(digest.finalize()).expect("the checksum has 32 bits")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_agree_with_another_library_at_every_length_and_alignment() {
        let all: Vec<u8> = (0..70_000_usize).map(|at| (at * 7 + at / 251) as u8).collect();
        for len in (0..2_100).chain([16_384, 65_537]) {
            let (head, rest) = all.split_at(len % 67);
            let bytes = &rest[..len];
            assert_eq!(checksum(bytes), crc32c::crc32c(bytes), "{len}");
            assert_eq!(continued_checksum(checksum(head), bytes), crc32c::crc32c(&all[..head.len() + len]), "{len}");
        }
    }
}
