//! The records of `__remote_log_metadata`, and the partition that each goes to.

use bytes::Bytes;

use super::segment::SegmentChange;
use crate::base::PartitionIndex;
use crate::partition_key::PartitionKey;

/// A change of one partition's remote segments.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoteRecord {
    pub topic: String,
    pub partition: PartitionKey,
    pub change: SegmentChange,
}

/// The reason why a record's value cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidRecord(pub String);

impl RemoteRecord {
    /// The record's value. Its key is null.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        unimplemented!()
    }

    /// Reads a value. `None` is a valid record of a type that brokers do not act on.
    ///
    /// # Errors
    /// The value is malformed.
    pub fn decode(_value: &Bytes) -> Result<Option<Self>, InvalidRecord> {
        unimplemented!()
    }
}

/// The partition of the metadata topic that has the records of `partition`.
#[must_use]
pub fn metadata_partition(_partition: PartitionKey, _partitions: usize) -> PartitionIndex {
    unimplemented!()
}
