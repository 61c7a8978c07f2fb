//! DescribeQuorum: describes the voters and the observers of the metadata log.

use corelane_core::protocol::messages::describe_quorum_response::{Listener, Node};
use corelane_core::protocol::messages::{DescribeQuorumRequest, DescribeQuorumResponse};
use corelane_core::security::acl::Operation;

use super::HandlerResult;
use crate::request::Request;
use crate::security::words;
use crate::services::Services;
use crate::shard::calls::DescribeQuorum;
use crate::shard::listener_view::Endpoint;
use crate::shard::topology::FIRST_SHARD;
use crate::shard::{Shard, ShardSys};

/// First version whose response has directories and the endpoints of nodes.
const VERSION_WITH_NODES: i16 = 2;
/// The name under which tools expect the endpoint of a controller.
const CONTROLLER_LISTENER: &str = "CONTROLLER";

pub(super) async fn serve<S: ShardSys>(services: &Services<S>, request: &Request) -> HandlerResult<S> {
    let body: DescribeQuorumRequest = request.decode()?;
    let shard = &services.shard;
    let with_nodes = request.version >= VERSION_WITH_NODES;
    if let Err(error_code) = services.security.access(request).cluster(Operation::DESCRIBE) {
        let error_message = with_nodes.then(|| words(error_code).into());
        return request.respond(&DescribeQuorumResponse { error_code, error_message, ..Default::default() });
    }
    let mut response = shard.call(shard.sys.control(), DescribeQuorum(body, request.version)).await;
    let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    let is_described = partitions.any(|partition| partition.error_code.is_none());
    if with_nodes && is_described && !shard.settings.config.takes_members() {
        response.nodes = reached_node(shard, request).into_iter().collect();
    }
    request.respond(&response)
}

/// This node at the listener that received the request. It stands for a controller without a listener of its own.
fn reached_node<S: ShardSys>(shard: &Shard<S>, request: &Request) -> Option<Node> {
    let Endpoint { host, port, .. } = shard.view(request.origin).endpoint(FIRST_SHARD)?;
    let listener = Listener { name: CONTROLLER_LISTENER.into(), host: host.into(), port };
    Some(Node { node_id: shard.settings.config.node_id, listeners: vec![listener] })
}
