//! The shard with duties for the whole node. The [catalog](crate::catalog) names the owners of partitions.

use corelane_core::base::ShardId;

/// The shard that starts and stops the node, accepts clients and writes the checkpoints.
pub(crate) const FIRST_SHARD: ShardId = ShardId(0);
