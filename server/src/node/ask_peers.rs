//! Sends the admin plane's requests to other brokers, with this broker's login and certificates.

use std::rc::Rc;

use corelane_core::base::NodeId;
use corelane_core::limits::PEER_QUERY_MS_MAX;
use corelane_core::protocol::messages::DescribeConfigsRequest;

use crate::inter_node::peer_queue::Replicas;
use crate::inter_node::peers::{Merge, Peers};
use crate::metrics::queries::Reply;
use crate::shard::{Shard, ShardSys};
use crate::task_sync::{Either, all_of, first_of};

/// Sends all requests at once, and replies after [`PEER_QUERY_MS_MAX`] at the latest.
pub(super) async fn ask_peers<S: ShardSys, R: Merge<Response: Clone>>(
    shard: Rc<Shard<S>>,
    peers: Rc<Peers<S, R>>,
    requests: Vec<(NodeId, R)>,
    reply: Reply<Vec<Option<R::Response>>>,
) {
    let (shard, peers) = (&*shard, &*peers);
    peers.metadata_changed(&shard.catalog().image);
    let deadline = shard.sys.now().plus_ms(PEER_QUERY_MS_MAX);
    let calls = requests.into_iter().map(|(broker, request)| async move {
        let call = shard.call_broker(peers, broker, Replicas::new(), request);
        let Either::First(answer) = first_of(call, shard.sys.sleep_until(deadline)).await else { return None };
        let answer = answer.inspect_err(|error| tracing::debug!(%broker, %error, "a query for metrics has failed"));
        answer.ok().map(Rc::unwrap_or_clone)
    });
    reply(all_of(calls.collect()).await);
}

impl Merge for DescribeConfigsRequest {
    /// Only equal queries share an answer.
    fn merge(&mut self, other: &Self) -> bool {
        if self.resources.is_empty() {
            self.clone_from(other);
        }
        self == other
    }
}
