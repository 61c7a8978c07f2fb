//! Maps partitions to the shards that own them.
//!
//! Every shard computes the owner of a partition from its catalog. A partition's files say nothing about shards, so a
//! broker may be started with another number of cores.

use corelane_core::base::ShardId;

use crate::catalog::Catalog;
use crate::storage::PartitionKey;

/// The shard that starts and stops the node, accepts clients and writes the checkpoints.
pub(crate) const FIRST_SHARD: ShardId = ShardId(0);

/// The shard that owns a partition. Partitions with neighbouring [ranks](crate::catalog::ranks) lie on neighbouring
/// shards, so that the load of a topic spreads evenly whatever its id is.
pub(crate) fn owner_of(catalog: &Catalog, partition: PartitionKey, shards: u16) -> ShardId {
    if shards <= 1 {
        return ShardId(0);
    }
    let mut low = [0; 8];
    low.copy_from_slice(&partition.topic.0[8..]);
    let position = catalog.topic_by_id(partition.topic).map_or(0, |topic| topic.ranks.of(partition.index));
    let shard = u64::from_be_bytes(low).wrapping_add(position.into()) % u64::from(shards);
    ShardId(u16::try_from(shard).expect("less than the number of shards"))
}
