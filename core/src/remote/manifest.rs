//! The `.rsm-manifest` of a remote segment, which describes its other two objects.

use std::ops::Range;

use bytes::Bytes;

use super::segment::RemoteSegment;
use crate::partition_key::PartitionKey;

/// The small files of a segment, each in Kafka's format.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SegmentIndexes {
    pub offsets: Bytes,
    pub times: Bytes,
    /// As of the segment's end.
    pub producer_snapshot: Bytes,
    /// All epochs of the log up to the segment's end.
    pub leader_epochs: Bytes,
    pub transactions: Option<Bytes>,
}

/// The reason why a manifest, or an object that it describes, cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidObject(pub String);

/// A part of the `.log` object that can be decoded alone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredRange {
    /// Its bytes in the object.
    pub stored: Range<u64>,
    /// The bytes of the segment that it decodes to.
    pub original: Range<u64>,
}

/// A parsed manifest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Manifest {}

impl Manifest {
    /// The `.indexes` and `.rsm-manifest` objects for an uncompressed upload.
    #[must_use]
    pub fn build(
        _topic: &str,
        _partition: PartitionKey,
        _segment: &RemoteSegment,
        _indexes: &SegmentIndexes,
    ) -> (Bytes, Bytes) {
        unimplemented!()
    }

    /// # Errors
    /// It is malformed, or describes an encrypted segment.
    pub fn parse(_json: &[u8]) -> Result<Self, InvalidObject> {
        unimplemented!()
    }

    /// Size of the segment.
    #[must_use]
    pub fn log_bytes(&self) -> u64 {
        unimplemented!()
    }

    /// Size of the `.log` object.
    #[must_use]
    pub fn stored_log_bytes(&self) -> u64 {
        unimplemented!()
    }

    /// Size of the `.indexes` object.
    #[must_use]
    pub fn indexes_bytes(&self) -> u64 {
        unimplemented!()
    }

    #[must_use]
    pub fn is_compressed(&self) -> bool {
        unimplemented!()
    }

    /// Where these bytes of the segment are, as far as it has them. In a compressed one, that covers whole chunks.
    #[must_use]
    pub fn locate(&self, _wanted: Range<u64>) -> StoredRange {
        unimplemented!()
    }

    /// Turns the downloaded bytes of `range` into those of the segment.
    ///
    /// # Errors
    /// They have another length, or cannot be decompressed.
    pub fn decode(&self, _range: &StoredRange, _stored: Bytes) -> Result<Bytes, InvalidObject> {
        unimplemented!()
    }

    /// Takes the whole `.indexes` object apart.
    ///
    /// # Errors
    /// It is too short.
    pub fn split_indexes(&self, _object: &Bytes) -> Result<SegmentIndexes, InvalidObject> {
        unimplemented!()
    }
}
