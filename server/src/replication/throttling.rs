//! The throttle of kafka-reassign-partitions: replicas that are being moved are copied no faster than a rate, so that
//! clients keep their share of disks and network.
//!
//! As in Kafka, each side has its own rate and its own list of replicas, and a follower that is in sync is never held
//! back.
//!
//! A balance or a removal has a rate of its own. It counts only the bytes that new replicas receive before they are in
//! sync, so it needs no lists, and the producers of other partitions do not use it up. Its copies also wait
//! while their disk is nearly full.

use std::collections::BTreeSet;

use corelane_core::base::{Monotonic, NodeId};
use corelane_core::compact::CompactCollect;
use corelane_core::config::ReplicaList;
use corelane_core::id_map::IdMap;
use corelane_core::limits::{MOVE_FETCH_BYTES_MIN, MOVE_FETCHES_PER_SECOND, MOVE_RETRY_MS};
use corelane_core::replication::Throttle;

use super::roles::Leader;
use crate::catalog::Catalog;
use crate::shard::{Shard, ShardSys};
use crate::storage::PartitionKey;

/// Whether the leader throttle withholds records from this follower now.
pub(crate) fn holds_back<S: ShardSys>(shard: &Shard<S>, key: PartitionKey, follower: NodeId) -> bool {
    let catalog = shard.catalog();
    let Some(rate) = catalog.broker.replication_rates.leader else { return false };
    !is_in_sync(&catalog, key, follower)
        && is_throttled_leader(shard, &catalog, key)
        && shard.node().throttles.to_followers.closed_until(rate, shard.sys.now()).is_some()
}

/// Counts the bytes sent to a follower.
pub(crate) fn count_sent<S: ShardSys>(shard: &Shard<S>, sent: impl Iterator<Item = (PartitionKey, usize)>) {
    let catalog = shard.catalog();
    let Some(rate) = catalog.broker.replication_rates.leader else { return };
    let throttled = sent.filter(|(key, bytes)| *bytes > 0 && is_throttled_leader(shard, &catalog, *key));
    let bytes: usize = throttled.map(|(_, bytes)| bytes).sum();
    if bytes > 0 {
        shard.node().throttles.to_followers.add(rate, bytes as u64, shard.sys.now());
    }
}

/// The partitions that may not be fetched from a leader now, and until when.
pub(super) fn held_back_from<S: ShardSys>(
    shard: &Shard<S>,
    leader: &Leader,
) -> Option<(BTreeSet<PartitionKey>, Monotonic)> {
    let catalog = shard.catalog();
    let rate = catalog.broker.replication_rates.follower?;
    let until = shard.node().throttles.from_leaders.closed_until(rate, shard.sys.now())?;
    let fetcher = leader.fetcher.borrow();
    // A follower in sync counts as lagging until a new leader has sent its high watermark.
    let lagging = fetcher.lagging().filter(|key| !is_in_sync(&catalog, *key, shard.settings.config.node_id));
    let held_back = lagging.filter(|key| is_throttled_follower(shard, &catalog, *key)).collect_set();
    Some((held_back, until))
}

/// The copies of a balance or a removal that may not be fetched from a leader now, and until when.
pub(super) fn copies_held_back<S: ShardSys>(
    shard: &Shard<S>,
    leader: &Leader,
) -> Option<(BTreeSet<PartitionKey>, Monotonic)> {
    let catalog = shard.catalog();
    let rate = catalog.broker.replication_rates.moves?;
    let (directories, now) = (shard.directories(), shard.sys.now());
    // A copy may fall behind again on the live connection, whose long polls cannot keep an even pace.
    let until = if leader.is_for_copies() { Throttle::paced_until } else { Throttle::closed_until };
    let closed_until = until(&shard.node().throttles.moves, rate, now);
    if closed_until.is_none() && !directories.all().iter().any(|directory| directory.pauses_copies()) {
        return None;
    }
    let lacks_room = |key| shard.partitions.get(key).is_some_and(|log| directories[log.disk()].pauses_copies());
    let fetcher = leader.fetcher.borrow();
    let copies = fetcher.lagging().filter(|key| is_copy(&catalog, *key, shard.settings.config.node_id));
    let held_back = copies.filter(|key| closed_until.is_some() || lacks_room(*key)).collect_set();
    Some((held_back, closed_until.unwrap_or(now.plus_ms(MOVE_RETRY_MS))))
}

/// The bytes that a fetch asks of each copy. Clients wait while a shard handles the response, so it stays small.
pub(super) fn limits_of_copies<S: ShardSys>(shard: &Shard<S>, leader: &Leader) -> IdMap<PartitionKey, i32> {
    let catalog = shard.catalog();
    let Some(rate) = catalog.broker.replication_rates.moves.filter(|_| leader.is_for_copies()) else {
        return IdMap::default();
    };
    let bytes = i32::try_from(rate / MOVE_FETCHES_PER_SECOND).unwrap_or(i32::MAX).max(MOVE_FETCH_BYTES_MIN);
    let fetcher = leader.fetcher.borrow();
    let copies = fetcher.lagging().filter(|key| is_copy(&catalog, *key, shard.settings.config.node_id));
    copies.map(|key| (key, bytes)).collect()
}

/// Counts the bytes received from a leader.
pub(super) fn count_received<S: ShardSys>(shard: &Shard<S>, key: PartitionKey, bytes: usize) {
    let catalog = shard.catalog();
    if let Some(rate) = catalog.broker.replication_rates.follower
        && is_throttled_follower(shard, &catalog, key)
    {
        shard.node().throttles.from_leaders.add(rate, bytes as u64, shard.sys.now());
    }
    if let Some(rate) = catalog.broker.replication_rates.moves
        && is_copy(&catalog, key, shard.settings.config.node_id)
    {
        shard.node().throttles.moves.add(rate, bytes as u64, shard.sys.now());
    }
}

pub(crate) fn is_copy(catalog: &Catalog, key: PartitionKey, replica: NodeId) -> bool {
    let partition = catalog.topic_by_id(key.topic).and_then(|topic| topic.image.partition(key.index));
    partition.is_some_and(|it| it.adding_replicas.contains(&replica) && !it.isr.contains(&replica))
}

fn is_in_sync(catalog: &Catalog, key: PartitionKey, replica: NodeId) -> bool {
    let partition = catalog.topic_by_id(key.topic).and_then(|topic| topic.image.partition(key.index));
    partition.is_some_and(|partition| partition.isr.contains(&replica))
}

fn is_throttled_leader<S: ShardSys>(shard: &Shard<S>, catalog: &Catalog, key: PartitionKey) -> bool {
    let topic = catalog.topic_by_id(key.topic);
    topic.is_some_and(|topic| is_in(shard, &topic.settings.throttled.leader, key))
}

fn is_throttled_follower<S: ShardSys>(shard: &Shard<S>, catalog: &Catalog, key: PartitionKey) -> bool {
    let topic = catalog.topic_by_id(key.topic);
    topic.is_some_and(|topic| is_in(shard, &topic.settings.throttled.follower, key))
}

fn is_in<S: ShardSys>(shard: &Shard<S>, replicas: &ReplicaList, key: PartitionKey) -> bool {
    replicas.contains(key.index, shard.settings.config.node_id)
}
