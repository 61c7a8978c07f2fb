//! AlterShareGroupOffsets: sets start offsets of a share group without members, and forgets its delivery states there.
//!
//! As in Kafka, a missing group is created, and the offsets are not compared with the logs. The leader brings an
//! offset beyond the end back when it loads the state.

use std::collections::BTreeMap;

use corelane_coordinators::group::{ChangeOffsets, OffsetsChange};
use corelane_coordinators::share::state::{StatePartition, check_key_bytes, refusal, standard_message};
use corelane_core::base::{Offset, PartitionIndex, Uuid};
use corelane_core::protocol::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition as ResponsePartition, AlterShareGroupOffsetsResponseTopic as ResponseTopic,
};
use corelane_core::protocol::messages::{AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse};
use corelane_core::protocol::{ApiError, ErrorCode, KafkaString};
use corelane_core::security::acl::Operation;

use super::{HandlerResult, coordinator};
use crate::request::Request;
use crate::request::wide::{InOrder, drop_in_turns};
use crate::services::Services;
use crate::shard::ShardSys;
use crate::task_sync::collect_paced;

pub(super) async fn serve<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    // A name must not stand for a deleted topic. The wait comes first, so that it holds up no commit.
    services.shard.try_to_catch_up().await;
    let (body, in_order) = request.decode_in_order(&services.shard.sys).await?;
    let response = match alter(services, request, body, in_order).await {
        Ok(responses) => AlterShareGroupOffsetsResponse { responses, ..Default::default() },
        Err(ApiError { code, message }) => AlterShareGroupOffsetsResponse {
            error_code: code,
            error_message: Some(message.into()),
            ..Default::default()
        },
    };
    request.respond_wide(&services.shard.sys, response).await
}

async fn alter<S: ShardSys>(
    services: &Services<S>,
    request: &Request,
    body: AlterShareGroupOffsetsRequest,
    in_order: InOrder,
) -> Result<Vec<ResponseTopic>, ApiError> {
    let sys = &services.shard.sys;
    let (access, catalog) = (services.security.access(request), services.shard.newest_catalog());
    coordinator::check_share_groups(&catalog)?;
    access.group(Operation::READ, &body.group_id).map_err(refusal)?;
    let (mut starts, mut topics) = (BTreeMap::new(), Vec::with_capacity(body.topics.len()));
    for topic in body.topics {
        sys.pace_small_step().await;
        let denial = access.topic(Operation::READ, &topic.topic_name).err();
        // The id would tell a client without rights that the topic exists.
        let topic_id = catalog.image.topic_id(&topic.topic_name).filter(|_| denial.is_none()).unwrap_or(Uuid::ZERO);
        let partitions = topic.partitions.iter().map(|partition| {
            let partition_index = partition.partition_index;
            if !coordinator::has_partition(&catalog, Some(topic_id), partition_index) {
                let error_code = denial.unwrap_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
                return ResponsePartition {
                    partition_index,
                    error_code,
                    error_message: Some(standard_message(error_code).into()),
                };
            }
            let key = StatePartition { topic: topic_id, index: PartitionIndex(partition_index) };
            starts.insert(key, Offset(partition.start_offset));
            ResponsePartition { partition_index, ..Default::default() }
        });
        let partitions = collect_paced(sys, partitions).await;
        topics.push(ResponseTopic { partitions, topic_name: topic.topic_name, topic_id });
    }
    check_key_bytes(&body.group_id, starts.len())?;
    let reset = ChangeOffsets { group_id: body.group_id.clone(), change: OffsetsChange::Reset(starts) };
    drop(in_order);
    let failures = coordinator::call(&services.shard, request, &body.group_id, reset).await?;
    for topic in &mut topics {
        for partition in &mut topic.partitions {
            sys.pace_small_step().await;
            let key = StatePartition { topic: topic.topic_id, index: PartitionIndex(partition.partition_index) };
            if let Some(ApiError { code, message }) = failures.get(&key) {
                (partition.error_code, partition.error_message) = (*code, Some(KafkaString::copied(message)));
            }
        }
    }
    drop_in_turns(sys, failures).await;
    Ok(topics)
}
