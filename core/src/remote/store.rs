//! The calls that an object store answers, and its errors.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use bytes::Bytes;

use crate::base::Offset;

/// The offsets that the batches of a segment must have, in order.
#[derive(Clone, Debug)]
pub struct SegmentOffsets {
    pub range: Range<Offset>,
    /// Some may be missing, as after a compaction.
    pub may_have_gaps: bool,
}

/// One operation. Keys are whole, with their prefix. Only `Get` returns bytes.
///
/// A write succeeds only if the store has confirmed the checksum of each byte, or the object was read back. After a
/// failed one, the object may exist with other contents.
#[derive(Clone, Debug)]
pub enum StoreCall<File> {
    /// Stores a small object durably.
    Put { key: String, contents: Bytes },
    /// Stores the first `bytes` of a segment's file durably. It verifies the checksums of the batches on the way.
    /// It also checks their offsets, which no checksum covers.
    Upload { key: String, file: File, bytes: u64, offsets: Option<SegmentOffsets>, pace: UploadPace },
    /// Reads exactly `range`, or the whole object. An object that is too short, or above `bytes_max`, is damaged.
    Get { key: String, range: Option<Range<u64>>, bytes_max: u64 },
    /// Removes objects durably, in order. One that is absent is no error.
    Delete { keys: Vec<String> },
}

/// Bytes per second for all uploads of a node together. It may change during an upload, and `u64::MAX` is no limit.
pub type UploadPace = Arc<AtomicU64>;

/// The kinds of failure that have different remedies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoreFault {
    /// The store works, and has no such object.
    NotFound,
    /// The object is not what its description says.
    Damaged,
    /// The local segment could not be read, or has a corrupt batch.
    LocalFile,
    /// The credentials are missing or wrong, or lack a right.
    Denied,
    /// The bucket or the directory does not exist, or is not the cluster's.
    NoBucket,
    /// No answer, or any other error. The call may still take effect.
    Unavailable,
}

/// A failed call. The message names the cause, and never has a secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct StoreError {
    pub fault: StoreFault,
    pub message: String,
}

impl StoreError {
    pub fn new(fault: StoreFault, message: impl Into<String>) -> Self {
        Self { fault, message: message.into() }
    }

    /// The store answers, and is not the one that has the cluster's segments.
    #[must_use]
    pub fn foreign(store: &dyn std::fmt::Display, marker_key: &str) -> Self {
        let message = format!(
            "neither the marker object {marker_key} nor this cluster's segments are in {store}; mount the directory, \
             or restore the bucket and the key prefix in the settings"
        );
        Self::new(StoreFault::NoBucket, message)
    }
}
