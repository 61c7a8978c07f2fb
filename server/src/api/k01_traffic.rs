//! Counts the traffic of Fetch responses, for metrics and for balances.

use crate::shard::{Shard, ShardSys};
use crate::storage::PartitionKey;

/// Counts the bytes of each partition that has records in a response.
pub(super) fn count<S: ShardSys>(
    shard: &Shard<S>,
    sent: impl Iterator<Item = (PartitionKey, usize)>,
    is_of_follower: bool,
) {
    let catalog = shard.catalog();
    let mut sent = sent.peekable();
    let now = shard.sys.recent();
    while let Some(&(partition, _)) = sent.peek() {
        // The counters of a topic that was deleted meanwhile must not be created again.
        if catalog.topic_by_id(partition.topic).is_none() {
            sent.next();
            continue;
        }
        let traffic = shard.counters.traffic.of(partition.topic);
        let mut bytes = 0;
        while let Some((key, more)) = sent.next_if(|(next, _)| next.topic == partition.topic) {
            bytes += more;
            if !is_of_follower {
                traffic.partitions.add(key.index, 0, more as u64, now);
            }
        }
        if is_of_follower {
            traffic.add(|it| &it.replication_bytes_out, bytes as u64);
        } else {
            traffic.add(|it| &it.bytes_out, bytes as u64);
        }
    }
}
