//! DescribeCluster: lists the brokers of the cluster, or its controllers on a controller listener (KIP-919).

use corelane_core::base::NodeId;
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::describe_cluster_response::DescribeClusterBroker;
use corelane_core::protocol::messages::{DescribeClusterRequest, DescribeClusterResponse};
use corelane_core::security::acl::Operation;

use super::HandlerResult;
use super::metadata_fields::{Broker, brokers};
use crate::request::Request;
use crate::security::words;
use crate::services::Services;
use crate::shard::{Shard, ShardSys};

/// The operations on the cluster, a bit for each code (KIP-430).
pub(super) const CLUSTER_OPERATIONS: i32 = 0b1_1111_1010_0000;

const BROKERS: i8 = 1;
const CONTROLLERS: i8 = 2;
/// First version with a type of endpoint, and with the errors for it.
const VERSION_WITH_ENDPOINT_TYPE: i16 = 1;

pub(super) async fn serve<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    let body: DescribeClusterRequest = request.decode()?;
    let (shard, access) = (&services.shard, services.security.access(request));
    let refuse = |error_code, message: String| {
        let error_message = Some(message.into());
        request.respond(&DescribeClusterResponse { error_code, error_message, ..Default::default() })
    };
    // As in Kafka, only administrators learn the addresses of the controllers.
    if shard.is_control()
        && let Err(code) = access.cluster(Operation::ALTER)
    {
        return refuse(code, words(code).to_owned());
    }
    let endpoint_type = if shard.is_control() { CONTROLLERS } else { BROKERS };
    if body.endpoint_type != endpoint_type {
        let (code, message) = wrong_type(endpoint_type, body.endpoint_type);
        let code = if request.version >= VERSION_WITH_ENDPOINT_TYPE { code } else { ErrorCode::INVALID_REQUEST };
        return refuse(code, message);
    }
    let (controller_id, brokers) = if shard.is_control() {
        controllers(shard, request, services.control().quorum.leader.get().ok().map(|leader| leader.id))
    } else {
        (shard.view(request.origin).this_broker(), listed_brokers(shard, request, body.include_fenced_brokers))
    };
    request.respond(&DescribeClusterResponse {
        endpoint_type,
        cluster_id: shard.cluster_id().into(),
        controller_id,
        brokers,
        cluster_authorized_operations: if body.include_cluster_authorized_operations {
            access.cluster_operations(CLUSTER_OPERATIONS)
        } else {
            i32::MIN
        },
        ..Default::default()
    })
}

/// The error for a request that asks for another type of endpoint, with Kafka's message.
fn wrong_type(own: i8, wanted: i8) -> (ErrorCode, String) {
    if !matches!(wanted, BROKERS | CONTROLLERS) {
        return (ErrorCode::UNSUPPORTED_ENDPOINT_TYPE, format!("Unsupported endpoint type {wanted}"));
    }
    let [own, wanted] = [own, wanted].map(|kind| if kind == BROKERS { "BROKER" } else { "CONTROLLER" });
    let message =
        format!("The request was sent to an endpoint of type {own}, but we wanted an endpoint of type {wanted}");
    (ErrorCode::MISMATCHED_ENDPOINT_TYPE, message)
}

fn listed_brokers<S: ShardSys>(shard: &Shard<S>, request: &Request, with_fenced: bool) -> Vec<DescribeClusterBroker> {
    let fenced = if with_fenced { shard.view(request.origin).fenced_brokers() } else { Vec::new() };
    let fenced = fenced.into_iter().map(|endpoint| (Broker::from(endpoint), true));
    let listed = brokers(shard, request).map(|broker| (broker, false)).chain(fenced);
    let listed = listed.map(|(Broker { id, host, port, rack }, is_fenced)| DescribeClusterBroker {
        broker_id: id,
        host,
        port,
        rack,
        is_fenced,
    });
    listed.collect()
}

/// The active controller, and the registered controllers that have the client's listener. A client could not reach an
/// active controller that is not among them, so it is not named.
fn controllers<S: ShardSys>(
    shard: &Shard<S>,
    request: &Request,
    leader: Option<NodeId>,
) -> (NodeId, Vec<DescribeClusterBroker>) {
    let (config, catalog) = (&shard.settings.config, shard.catalog());
    let listener = config.listeners.get(request.origin.listener).map(|listener| &*listener.name);
    let present = catalog.image.controllers().filter(|it| !catalog.image.is_controller_removed(it.controller_id));
    let listed = present.filter_map(|controller| {
        let endpoint = controller.end_points.iter().find(|endpoint| Some(&*endpoint.name) == listener)?;
        let (host, port) = (endpoint.host.clone(), endpoint.port.into());
        Some(DescribeClusterBroker { broker_id: controller.controller_id, host, port, ..Default::default() })
    });
    let listed: Vec<_> = listed.collect();
    let active = listed.iter().map(|controller| controller.broker_id).find(|id| Some(*id) == leader);
    (active.unwrap_or(NodeId::NONE), listed)
}
