//! ConsumerGroupDescribe: describes groups of the consumer protocol, with the current and target assignment of each
//! member.

use corelane_coordinators::group::DescribeConsumerGroup;
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::consumer_group_describe_response::DescribedGroup;
use corelane_core::protocol::messages::{ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse};
use corelane_core::security::acl::{Operation, ResourceType};

use super::{HandlerResult, coordinator};
use crate::request::Request;
use crate::services::Services;
use crate::shard::ShardSys;
use crate::task_sync::each_paced;

pub(super) async fn serve<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    request.peer.has_described_groups.set(true);
    let body: ConsumerGroupDescribeRequest = request.decode_wide(&services.shard.sys).await?;
    let is_served = coordinator::has_consumer_protocol(&services.shard.catalog());
    let access = &services.security.access(request);
    let described = body.group_ids.into_iter().map(async |group_id| {
        let refused =
            |code: ErrorCode| DescribedGroup { error_code: code, group_id: group_id.clone(), ..Default::default() };
        if group_id.is_empty() {
            return refused(ErrorCode::INVALID_GROUP_ID);
        }
        if !is_served {
            return refused(ErrorCode::UNSUPPORTED_VERSION);
        }
        if let Err(code) = access.group(Operation::DESCRIBE, &group_id) {
            return refused(code);
        }
        let described =
            coordinator::call(&services.shard, request, &group_id, DescribeConsumerGroup(group_id.clone())).await;
        let assignments = described.members.iter().flat_map(|member| [&member.assignment, &member.target_assignment]);
        let topics = assignments.flat_map(|assignment| &assignment.topic_partitions).map(|topic| &*topic.topic_name);
        match coordinator::check_described_topics(&services.shard.sys, access, topics).await {
            Ok(()) => described,
            Err(error) => DescribedGroup { error_message: Some(error.message.into()), ..refused(error.code) },
        }
    });
    let mut groups = each_paced(&services.shard.sys, described).await;
    if body.include_authorized_operations {
        for group in groups.iter_mut().filter(|group| group.error_code.is_none()) {
            services.shard.sys.pace_small_step().await;
            group.authorized_operations =
                access.operations(ResourceType::GROUP, &group.group_id, coordinator::GROUP_OPERATIONS);
        }
    }
    request.respond_wide(&services.shard.sys, ConsumerGroupDescribeResponse { groups, ..Default::default() }).await
}
