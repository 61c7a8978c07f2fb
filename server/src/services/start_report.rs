//! Collects the report by which `corelane cluster restart` judges this broker.

use std::collections::BTreeSet;

use corelane_control::health::StartReport;
use corelane_core::metadata::operations::NodeState;

use crate::settings::START_NOTICES;
use crate::shard::calls::{FetchingFollowers, FirstStoreFailure};
use crate::shard::topology::FIRST_SHARD;
use crate::shard::{Shard, ShardSys};

pub(crate) async fn collect<S: ShardSys>(shard: &Shard<S>) -> StartReport {
    let store_failure = shard.call(FIRST_SHARD, FirstStoreFailure).await;
    let catalog = shard.catalog();
    let image = &catalog.image;
    let node = catalog.broker.node_id;
    let mut absent = BTreeSet::new();
    for (_, partition) in image.topics().flat_map(|topic| topic.partitions()) {
        shard.sys.pace_small_step().await;
        if partition.leader == Some(node) {
            // A throttle may delay the first fetch of a new replica.
            absent.extend(partition.replicas.iter().copied().filter(|id| !partition.adding_replicas.contains(id)));
        }
    }
    for to in shard.all_shards() {
        for id in shard.call(to, FetchingFollowers).await {
            absent.remove(&id);
        }
    }
    let runs = |id| image.broker(id).is_some_and(|it| !it.fenced && !it.in_controlled_shutdown);
    StartReport {
        incarnation_id: catalog.start.incarnation_id.map(|id| id.to_string()).unwrap_or_default(),
        notices: START_NOTICES.get().cloned().unwrap_or_default(),
        is_in_maintenance: image.operations().state(node) == NodeState::Maintenance,
        absent_followers: absent.into_iter().filter(|id| *id != node && runs(*id)).collect(),
        store_failure,
    }
}
