//! Asks the leaders of partitions for their high watermarks, on this broker and on others.

use std::collections::{BTreeMap, BTreeSet};

use corelane_core::base::{LeaderEpoch, NodeId, Offset, PartitionIndex, ShardId};
use corelane_core::protocol::messages::ListOffsetsRequest;
use corelane_core::protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use corelane_core::protocol::{ErrorCode, KafkaString};

use super::Coordination;
use crate::inter_node::peer_queue::Replicas;
use crate::inter_node::peers::Merge;
use crate::request::pacer::for_each_paced;
use crate::shard::ShardSys;
use crate::shard::calls::List;
use crate::storage::{ListItem, ListTarget, PartitionKey};
use crate::task_sync::all_of;

/// With these values, ListOffsets returns the high watermark.
const CONSUMER_REPLICA_ID: i32 = -1;
const LATEST_TIMESTAMP: i64 = -1;

type HighWatermarks = Vec<(PartitionKey, Result<Offset, ErrorCode>)>;

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Leader {
    Shard(ShardId),
    Broker(NodeId),
}

impl<S: ShardSys> Coordination<S> {
    /// Returns a result for each partition.
    pub(crate) async fn high_watermarks(
        &self,
        partitions: BTreeSet<PartitionKey>,
    ) -> BTreeMap<PartitionKey, Result<Offset, ErrorCode>> {
        let mut by_leader: BTreeMap<Leader, Vec<PartitionKey>> = BTreeMap::new();
        for_each_paced(&self.shard.sys, partitions, |key| {
            let broker = self.shard.other_leader(key).map(|(broker, _)| Leader::Broker(broker));
            by_leader.entry(broker.unwrap_or_else(|| Leader::Shard(self.shard.owner_of(key)))).or_default().push(key);
        })
        .await;
        let queries = by_leader.into_iter().map(async |(leader, keys)| match leader {
            Leader::Shard(owner) => self.high_watermarks_of_shard(owner, keys).await,
            Leader::Broker(broker) => self.high_watermarks_of_broker(broker, keys).await,
        });
        let found = all_of(queries.collect()).await.into_iter().flatten();
        let mut ends = BTreeMap::new();
        for_each_paced(&self.shard.sys, found, |(key, end)| _ = ends.insert(key, end)).await;
        ends
    }

    async fn high_watermarks_of_shard(&self, owner: ShardId, keys: Vec<PartitionKey>) -> HighWatermarks {
        let items = keys.iter().map(|&partition| ListItem {
            partition,
            target: ListTarget::Latest,
            current_epoch: LeaderEpoch::NONE,
            committed_only: false,
            is_follower: false,
            deadline: self.shard.sys.recent(),
        });
        let found = self.shard.call(owner, List(items.collect())).await;
        keys.into_iter().zip(found).map(|(key, found)| (key, result(found.error, found.offset))).collect()
    }

    /// `keys` is sorted.
    async fn high_watermarks_of_broker(&self, broker: NodeId, keys: Vec<PartitionKey>) -> HighWatermarks {
        let catalog = self.shard.catalog();
        let latest = |key: &PartitionKey| ListOffsetsPartition {
            partition_index: key.index.0,
            timestamp: LATEST_TIMESTAMP,
            ..Default::default()
        };
        let topics = keys.chunk_by(|one, next| one.topic == next.topic).filter_map(|keys| {
            let name = KafkaString::copied(&catalog.image.topic_by_id(keys.first()?.topic)?.name);
            Some(ListOffsetsTopic { name, partitions: keys.iter().map(latest).collect() })
        });
        let request =
            ListOffsetsRequest { replica_id: CONSUMER_REPLICA_ID, topics: topics.collect(), ..Default::default() };
        let answer = self.shard.call_broker(&self.offset_peers, broker, Replicas::new(), request).await;
        let response =
            answer.inspect_err(|error| tracing::debug!(%broker, %error, "a leader has not listed its offsets"));
        let mut ends: HighWatermarks = keys.iter().map(|key| (*key, Err(ErrorCode::LEADER_NOT_AVAILABLE))).collect();
        for listed in response.iter().flat_map(|response| &response.topics) {
            let Some(topic) = catalog.image.topic_id(&listed.name) else { continue };
            for partition in &listed.partitions {
                self.shard.sys.pace_small_step().await;
                let key = PartitionKey { topic, index: PartitionIndex(partition.partition_index) };
                if let Ok(place) = keys.binary_search(&key) {
                    ends[place].1 = result(partition.error_code, partition.offset);
                }
            }
        }
        ends
    }
}

fn result(code: ErrorCode, offset: Offset) -> Result<Offset, ErrorCode> {
    if code.is_none() { Ok(offset) } else { Err(code) }
}

impl Merge for ListOffsetsRequest {
    /// Only equal requests are merged, because a partition that is named twice gets an error.
    fn merge(&mut self, other: &Self) -> bool {
        if self.topics.is_empty() {
            self.clone_from(other);
        }
        self == other
    }
}
