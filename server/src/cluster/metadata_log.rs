//! Follows the cluster's metadata log, and hands each new state to every shard.
//!
//! Only one request is in flight: two that begin at the same offset would return the same records twice.

use std::io;
use std::rc::Rc;
use std::sync::Arc;

use corelane_core::base::NodeId;
use corelane_core::limits::{
    CONTROLLER_BACKOFF_MS_MAX, CONTROLLER_BACKOFF_MS_MIN, LEADERLESS_WARNING_MS, METADATA_FETCH_TIMEOUT_MS,
    METADATA_FETCH_WAIT_MS,
};
use corelane_core::metadata::{Followed, MetadataFollower, MetadataRequest};
use corelane_core::protocol::{ApiKey, KafkaString};

use super::controllers::ActiveController;
use super::membership::Cluster;
use super::metadata_store::MetadataStore;
use crate::error_hints::StartError;
use crate::inter_node::access::NodeAccess;
use crate::inter_node::access::RIGHTS;
use crate::inter_node::channel::{Channel, within};
use crate::metadata::first_publication::forget_clean_stop;
use crate::metadata::publication;
use crate::shard::{Shard, ShardSys};

/// Host and port.
type Address = (KafkaString, u16);

const UNREACHABLE: &str = "no controller can be reached";
const NOT_FOLLOWED: &str = "the metadata log of the cluster cannot be followed";

/// Follows the log until the node stops or a fatal error occurs.
pub(super) async fn follow<S: ShardSys>(
    shard: Rc<Shard<S>>,
    cluster: Rc<Cluster<S>>,
    mut follower: MetadataFollower,
    store: Rc<MetadataStore<S>>,
) {
    let node = shard.settings.config.node_id;
    let client_id: KafkaString = format!("raft-client-{node}").into();
    let mut leaderless_since = None;
    let mut channel: Option<(Address, Channel<S>)> = None;
    let mut next_bootstrap = 0;
    let mut backoff_ms = CONTROLLER_BACKOFF_MS_MIN;
    while !shard.stopping.get() {
        let known = follower.leader().map(|(_, host, port)| (host.clone(), port));
        let address = known.unwrap_or_else(|| cluster.bootstrap_address(next_bootstrap));
        let open = match channel.take().filter(|(to, _)| *to == address) {
            Some((_, open)) => Ok(open),
            None => connect(&shard.sys, &address, &client_id, &shard.catalog().access.controllers).await,
        };
        let followed = match open {
            Ok(mut open) => {
                fetch(&shard.sys, &mut open, &mut follower).await.inspect(|_| channel = Some((address.clone(), open)))
            }
            Err(error) => Err(error),
        };
        // A controller refuses to be followed under its own id, but would register the broker.
        if follower.leader().is_some_and(|(id, ..)| id == node) {
            return cluster.fail(id_of_controller(node));
        }
        let warn = |what, why: &str| cluster.note_not_followed(what, format!("{}:{}: {why}", address.0, address.1));
        let pauses = !matches!(followed, Ok(Followed::Next));
        match followed {
            Ok(Followed::Next) => {}
            Ok(Followed::FindLeader(Some(why))) => warn(NOT_FOLLOWED, &why),
            // That is normal at the start and during an election.
            Ok(Followed::FindLeader(None)) => {
                let now = shard.sys.now();
                if leaderless_since.get_or_insert(now).plus_ms(LEADERLESS_WARNING_MS) <= now {
                    warn(NOT_FOLLOWED, "this controller does not lead; a majority of the controllers must run");
                }
            }
            Ok(Followed::Refused(error)) => {
                let why = format!("the controllers do not let this broker follow them ({}); {RIGHTS}", error.name());
                warn(NOT_FOLLOWED, &why);
            }
            Ok(Followed::Broken(why)) => return cluster.fail(why),
            Err(error) => {
                warn(UNREACHABLE, &error.to_string());
                follower.forget_leader();
                channel = None;
            }
        }
        cluster.leader.set(follower.leader().map(|(id, host, port)| ActiveController { id, host: host.clone(), port }));
        if pauses {
            next_bootstrap += 1;
            shard.sys.sleep_until(shard.sys.now().plus_ms(backoff_ms)).await;
            backoff_ms = (backoff_ms * 2).min(CONTROLLER_BACKOFF_MS_MAX);
            continue;
        }
        backoff_ms = CONTROLLER_BACKOFF_MS_MIN;
        leaderless_since = None;
        cluster.note_followed();
        store.keep(&mut follower).await;
        // Publish nothing until the follower has caught up with the state of the cluster at this broker's start.
        if follower.is_caught_up() {
            let is_start = cluster.published_end.get().0 == 0;
            if is_start && follower.committed().1.iter().any(|voter| voter.id == node) {
                return cluster.fail(id_of_controller(node));
            }
            if let Some((image, delta)) = follower.publish() {
                if publication::is_first(&shard)
                    && let Err(StartError(why)) = forget_clean_stop(&shard).await
                {
                    return cluster.fail(why);
                }
                let catalog = publication::next_catalog(&shard, image, &delta).await;
                cluster.access.replace(catalog.access.controllers.clone());
                publication::publish(&shard, catalog, Arc::new(delta)).await;
            }
            cluster.note_published(follower.applied_end());
        }
    }
}

fn id_of_controller(node: NodeId) -> String {
    format!(
        "node.id={node} is the id of a controller of this cluster; give this broker an id that no other node has, and format \
         its data directory again"
    )
}

async fn connect<S: ShardSys>(
    sys: &S,
    (host, port): &Address,
    client_id: &KafkaString,
    access: &NodeAccess,
) -> io::Result<Channel<S>> {
    let open = async {
        let mut channel = Channel::open(sys, host, *port, client_id.clone(), access).await?;
        channel.negotiate().await?;
        if !channel.versions().contains_key(&(ApiKey::BrokerHeartbeat as i16)) {
            return Err(io::Error::other(
                "this is the listener of a broker, not of a controller; correct controller.quorum.bootstrap.servers or \
                 controller.quorum.voters",
            ));
        }
        Ok(channel)
    };
    within(sys, METADATA_FETCH_TIMEOUT_MS, open).await
}

async fn fetch<S: ShardSys>(
    sys: &S,
    channel: &mut Channel<S>,
    follower: &mut MetadataFollower,
) -> io::Result<Followed> {
    let timeout_ms = METADATA_FETCH_TIMEOUT_MS + u64::from(METADATA_FETCH_WAIT_MS.unsigned_abs());
    Ok(match follower.request() {
        MetadataRequest::Fetch(request) => follower.fetched(within(sys, timeout_ms, channel.call(&request)).await?),
        MetadataRequest::FetchSnapshot(request) => {
            follower.fetched_snapshot(within(sys, timeout_ms, channel.call(&request)).await?)
        }
    })
}
