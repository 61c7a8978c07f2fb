//! Follows the cluster's metadata log, and hands each new state to every shard.
//!
//! One request is in progress at a time: two that begin at the same offset would bring the same records twice.

use std::io;
use std::rc::Rc;
use std::sync::Arc;

use corelane_core::limits::{
    CONTROLLER_BACKOFF_MS_MAX, CONTROLLER_BACKOFF_MS_MIN, METADATA_FETCH_TIMEOUT_MS, METADATA_FETCH_WAIT_MS,
};
use corelane_core::metadata::{Followed, MetadataFollower, MetadataRequest};
use corelane_core::protocol::KafkaString;

use super::access::{NodeAccess, RIGHTS};
use super::channel::{Channel, within};
use super::controllers::ActiveController;
use super::membership::Cluster;
use super::metadata_store::MetadataStore;
use crate::shard::{Shard, ShardSys};

/// Where a connection leads to.
type Address = (KafkaString, u16);

/// Follows the log until the node stops, or until nothing can go on.
pub(super) async fn follow<S: ShardSys>(
    shard: Rc<Shard<S>>,
    cluster: Rc<Cluster<S>>,
    mut follower: MetadataFollower,
    store: Rc<MetadataStore<S>>,
) {
    let client_id: KafkaString = format!("raft-client-{}", shard.settings.config.node_id).into();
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
                ask(&shard.sys, &mut open, &mut follower).await.inspect(|_| channel = Some((address, open)))
            }
            Err(error) => Err(error),
        };
        let pauses = match followed {
            Ok(Followed::Next) => false,
            Ok(Followed::AskLeader(why)) => {
                if let Some(why) = why {
                    tracing::info!(%why, "metadata of the cluster: asking again");
                }
                // The one that was asked may be the one to ask again.
                true
            }
            Ok(Followed::Refused(error)) => {
                let why = format!("the controllers do not let this broker follow them ({}); {RIGHTS}", error.name());
                cluster.note_unreachable(&io::Error::new(io::ErrorKind::PermissionDenied, why));
                true
            }
            Ok(Followed::Broken(why)) => return cluster.fail(why),
            Err(error) => {
                cluster.note_unreachable(&error);
                follower.forget_leader();
                channel = None;
                true
            }
        };
        *cluster.leader.borrow_mut() =
            follower.leader().map(|(id, host, port)| ActiveController { id, host: host.clone(), port });
        if pauses {
            next_bootstrap += 1;
            shard.sys.sleep_until(shard.sys.now().plus_ms(backoff_ms)).await;
            backoff_ms = (backoff_ms * 2).min(CONTROLLER_BACKOFF_MS_MAX);
            continue;
        }
        backoff_ms = CONTROLLER_BACKOFF_MS_MIN;
        cluster.note_reachable();
        store.keep(&mut follower).await;
        // Nothing is shown before everything is known that the cluster knew when this broker came.
        if follower.is_caught_up() {
            if let Some((image, delta)) = follower.publish() {
                shard.publish(image, Arc::new(delta)).await;
            }
            cluster.note_published(follower.applied_end());
        }
    }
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
        Ok(channel)
    };
    let opened = within(sys, METADATA_FETCH_TIMEOUT_MS, open).await;
    opened.map_err(|error| io::Error::new(error.kind(), format!("{host}:{port}: {error}")))
}

async fn ask<S: ShardSys>(sys: &S, channel: &mut Channel<S>, follower: &mut MetadataFollower) -> io::Result<Followed> {
    let timeout_ms = METADATA_FETCH_TIMEOUT_MS + u64::from(METADATA_FETCH_WAIT_MS.unsigned_abs());
    Ok(match follower.request() {
        MetadataRequest::Fetch(request) => follower.fetched(within(sys, timeout_ms, channel.ask(&request)).await?),
        MetadataRequest::FetchSnapshot(request) => {
            follower.fetched_snapshot(within(sys, timeout_ms, channel.ask(&request)).await?)
        }
    })
}
