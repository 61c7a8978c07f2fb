//! The versions of the requests that followers send.

/// Version of Fetch between brokers, by the level of `metadata.version`.
pub(super) const fn fetch_version(metadata_version: i16) -> i16 {
    match metadata_version {
        27.. => 18,
        21.. => 17,
        19.. => 16,
        10.. => 15,
        9 => 14,
        _ => 13,
    }
}

/// Version of ListOffsets between brokers, by the level of `metadata.version`.
pub(super) const fn list_offsets_version(metadata_version: i16) -> i16 {
    match metadata_version {
        29.. => 11,
        25.. => 10,
        21.. => 9,
        9.. => 8,
        _ => 7,
    }
}
