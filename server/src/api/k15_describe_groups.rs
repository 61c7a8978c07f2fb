//! DescribeGroups: describes groups, their members and the assignment of each.

use corelane_coordinators::group::DescribeGroup;
use corelane_core::protocol::messages::{DescribeGroupsRequest, DescribeGroupsResponse};
use corelane_core::security::acl::{Operation, ResourceType};

use super::{HandlerResult, coordinator};
use crate::request::Request;
use crate::services::Services;
use crate::shard::ShardSys;
use crate::task_sync::each_paced;

/// First version that may ask for the allowed operations.
const VERSION_WITH_OPERATIONS: i16 = 3;

pub(super) async fn serve<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    request.peer.has_described_groups.set(true);
    let body: DescribeGroupsRequest = request.decode_wide(&services.shard.sys).await?;
    let described = body.groups.into_iter().map(async |group_id| {
        let typed = DescribeGroup(group_id.clone());
        coordinator::call_if_authorized(services, request, Operation::DESCRIBE, &group_id, typed).await
    });
    let mut groups = each_paced(&services.shard.sys, described).await;
    if request.version >= VERSION_WITH_OPERATIONS && body.include_authorized_operations {
        let access = services.security.access(request);
        for group in groups.iter_mut().filter(|group| group.error_code.is_none()) {
            services.shard.sys.pace_small_step().await;
            group.authorized_operations =
                access.operations(ResourceType::GROUP, &group.group_id, coordinator::GROUP_OPERATIONS);
        }
    }
    request.respond_wide(&services.shard.sys, DescribeGroupsResponse { groups, ..Default::default() }).await
}
