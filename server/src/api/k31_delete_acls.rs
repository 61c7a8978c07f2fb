//! DeleteAcls: deletes the access control lists that filters select, and lists them.

use corelane_core::protocol::messages::delete_acls_response::{DeleteAclsFilterResult, DeleteAclsMatchingAcl};
use corelane_core::protocol::messages::{DeleteAclsRequest, DeleteAclsResponse};
use corelane_core::security::acl::{Acl, AclFilter, Operation, PatternType, Permission, ResourceType};

use super::{HandlerResult, acls};
use crate::request::Request;
use crate::services::Services;
use crate::shard::ShardSys;
use crate::shard::calls::DeleteAcls;

pub(super) async fn serve<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    let (DeleteAclsRequest { filters }, _) = request.decode_in_order(&services.shard.sys).await?;
    let refused =
        |(error_code, error_message)| DeleteAclsFilterResult { error_code, error_message, ..Default::default() };
    let count = filters.len();
    let filter_results = match acls::check(services, request, Operation::ALTER, "No Authorizer is configured.") {
        Err(error) => vec![refused(error); count],
        Ok(()) => {
            let filters = filters.into_iter().map(|filter| AclFilter {
                resource_type: ResourceType(filter.resource_type_filter),
                resource_name: filter.resource_name_filter,
                pattern_type: PatternType(filter.pattern_type_filter),
                principal: filter.principal_filter,
                host: filter.host_filter,
                operation: Operation(filter.operation),
                permission: Permission(filter.permission_type),
            });
            let bytes_max = services.shard.settings.response_bytes_max();
            match services.shard.call(services.shard.sys.control(), DeleteAcls(filters.collect(), bytes_max)).await {
                Ok(answers) => answers
                    .into_iter()
                    .map(|answer| match answer {
                        Ok(acls) => DeleteAclsFilterResult {
                            matching_acls: acls.into_iter().map(deleted).collect(),
                            ..Default::default()
                        },
                        Err(error) => refused((error.code, Some(error.message.into()))),
                    })
                    .collect(),
                Err(why) => vec![refused((why.code(), Some(why.to_string().into()))); count],
            }
        }
    };
    request.respond(&DeleteAclsResponse { filter_results, ..Default::default() })
}

fn deleted(acl: Acl) -> DeleteAclsMatchingAcl {
    DeleteAclsMatchingAcl {
        resource_type: acl.resource_type.0,
        resource_name: acl.resource_name,
        pattern_type: acl.pattern_type.0,
        principal: acl.principal,
        host: acl.host,
        operation: acl.operation.0,
        permission_type: acl.permission.0,
        ..Default::default()
    }
}
