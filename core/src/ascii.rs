//! Loops over every byte of a record, for crates that are optimised for size and would get no vector instructions.

/// As [`slice::to_ascii_lowercase`].
#[must_use]
#[inline(never)]
pub fn to_lowercase(bytes: &[u8]) -> Vec<u8> {
    bytes.to_ascii_lowercase()
}
