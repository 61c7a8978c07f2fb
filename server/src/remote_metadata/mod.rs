//! Reads and writes `__remote_log_metadata`, on shard 0.

use std::rc::Rc;

use corelane_core::remote::records::RemoteRecord;

use crate::shard::{Shard, ShardSys};
use crate::storage::PartitionKey;
use crate::storage::remote::{Freshness, HistoryResult, MetadataUnavailable, SampledSegment};

/// The node's copy of the metadata topic.
pub(crate) struct RemoteMetadata<S: ShardSys> {
    shard: Rc<Shard<S>>,
}

impl<S: ShardSys> RemoteMetadata<S> {
    pub(crate) fn new(shard: &Rc<Shard<S>>) -> Rc<Self> {
        Rc::new(Self { shard: Rc::clone(shard) })
    }

    /// The remote segments of a partition.
    pub(crate) async fn history(self: &Rc<Self>, _partition: PartitionKey, _freshness: Freshness) -> HistoryResult {
        Err(MetadataUnavailable(self.shard.cluster_id()))
    }

    /// Appends records of one partition with `acks=all`, and reads them back. Returns the history that has them.
    pub(crate) async fn append(self: &Rc<Self>, _records: Vec<RemoteRecord>) -> HistoryResult {
        Err(MetadataUnavailable(self.shard.cluster_id()))
    }

    /// A few finished copies of any topics, with the topics' names. There are none only if the cluster has none.
    pub(crate) async fn sample(self: &Rc<Self>) -> Result<Vec<SampledSegment>, MetadataUnavailable> {
        Err(MetadataUnavailable(self.shard.cluster_id()))
    }
}
