//! The keys of the objects in the store, as Aiven's plugin names them.

use super::segment::RemoteSegment;
use crate::partition_key::PartitionKey;

/// The three objects of a segment, in the order in which they are written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectKeys {
    pub log: String,
    pub indexes: String,
    pub manifest: String,
}

impl ObjectKeys {
    /// `prefix` is `rsm.config.key.prefix`. The segment's custom metadata may override it, or the whole key.
    #[must_use]
    pub fn of(_prefix: &str, _topic: &str, _partition: PartitionKey, _segment: &RemoteSegment) -> Self {
        unimplemented!()
    }
}

/// The object that shows that a store is this cluster's, and not an empty mount point or another bucket.
#[must_use]
pub fn marker_key(prefix: &str, cluster_id: &str) -> String {
    format!("{prefix}corelane-cluster-{cluster_id}")
}
