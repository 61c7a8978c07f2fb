//! DescribeCluster: lists the brokers of the cluster.

use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::describe_cluster_response::DescribeClusterBroker;
use corelane_core::protocol::messages::{DescribeClusterRequest, DescribeClusterResponse};

use super::HandlerResult;
use super::metadata_fields::{Broker, brokers};
use crate::request::Request;
use crate::services::Services;
use crate::shard::ShardSys;

/// The operations on the cluster, a bit for each code (KIP-430).
pub(super) const CLUSTER_OPERATIONS: i32 = 0b1_1111_1010_0000;

const BROKERS: i8 = 1;
const CONTROLLERS: i8 = 2;

pub(super) async fn serve<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    let body: DescribeClusterRequest = request.decode()?;
    let shard = &services.shard;
    if body.endpoint_type != BROKERS {
        let (code, message) = match body.endpoint_type {
            CONTROLLERS => (
                ErrorCode::MISMATCHED_ENDPOINT_TYPE,
                "The request was sent to an endpoint of type BROKER, but we wanted an endpoint of type CONTROLLER"
                    .to_owned(),
            ),
            other => (ErrorCode::UNSUPPORTED_ENDPOINT_TYPE, format!("Unsupported endpoint type {other}")),
        };
        return request.respond(&DescribeClusterResponse {
            error_code: code,
            error_message: Some(message.into()),
            ..Default::default()
        });
    }
    let fenced = if body.include_fenced_brokers { shard.view(request.origin).fenced_brokers() } else { Vec::new() };
    let fenced = fenced.into_iter().map(|endpoint| (Broker::from(endpoint), true));
    let listed = brokers(shard, request).map(|broker| (broker, false)).chain(fenced);
    request.respond(&DescribeClusterResponse {
        endpoint_type: BROKERS,
        cluster_id: shard.cluster_id().to_owned().into(),
        controller_id: shard.view(request.origin).this_broker(),
        brokers: listed
            .map(|(Broker { id, host, port, rack }, is_fenced)| DescribeClusterBroker {
                broker_id: id,
                host,
                port,
                rack,
                is_fenced,
            })
            .collect(),
        cluster_authorized_operations: if body.include_cluster_authorized_operations {
            services.security.access(request).cluster_operations(CLUSTER_OPERATIONS)
        } else {
            i32::MIN
        },
        ..Default::default()
    })
}
