//! OffsetForLeaderEpoch: gives the end offsets of leader epochs. Consumers notice truncated logs by it (KIP-320).

use corelane_core::base::{LeaderEpoch, Offset};
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::offset_for_leader_epoch_request::OffsetForLeaderPartition;
use corelane_core::protocol::messages::offset_for_leader_epoch_response::{EpochEndOffset, OffsetForLeaderTopicResult};
use corelane_core::protocol::messages::{OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse};
use corelane_core::security::acl::Operation;

use super::HandlerResult;
use super::by_owner::for_each_partition;
use crate::request::Request;
use crate::services::Services;
use crate::shard::ShardSys;
use crate::shard::calls::EpochEnds;
use crate::storage::{EpochEndItem, EpochEndResult, PartitionKey};

pub(super) async fn serve<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    let body: OffsetForLeaderEpochRequest = request.decode()?;
    let to_item = |key: Result<PartitionKey, ErrorCode>, partition: &OffsetForLeaderPartition| {
        Ok(EpochEndItem {
            partition: key?,
            epoch: LeaderEpoch(partition.leader_epoch),
            current_epoch: LeaderEpoch(partition.current_leader_epoch),
        })
    };
    let named = body
        .topics
        .iter()
        .map(|topic| (&topic.topic, topic.partitions.iter().map(|partition| (partition.partition, partition))));
    let call = |owner, items| services.shard.call(owner, EpochEnds(items));
    let access = services.security.access(request);
    let is_broker = access.has_cluster(Operation::CLUSTER_ACTION);
    let may_see = |topic: &str| if is_broker { Ok(()) } else { access.topic(Operation::DESCRIBE, topic) };
    let found = for_each_partition(&services.shard, request, may_see, named, to_item, call).await;
    let topics = found.into_iter().map(|(topic, partitions)| {
        let partitions = partitions.into_iter().map(|(partition, result)| {
            let EpochEndResult { error, epoch, end } =
                result.unwrap_or_else(|error| EpochEndResult { error, epoch: LeaderEpoch::NONE, end: Offset(-1) });
            EpochEndOffset { error_code: error, partition, leader_epoch: epoch, end_offset: end }
        });
        OffsetForLeaderTopicResult { topic: topic.clone(), partitions: partitions.collect() }
    });
    request.respond(&OffsetForLeaderEpochResponse { topics: topics.collect(), ..Default::default() })
}
