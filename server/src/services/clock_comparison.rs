//! Asks other brokers for their clocks, and sets the node's [`RetentionClock`].
//!
//! | the other brokers | records expire by |
//! | --- | --- |
//! | none is registered | the own clock |
//! | tell their time | the median, if that is earlier |
//! | have told it before | the same; the median advances by itself |
//! | answer without a time, as Kafka does | the own clock |
//! | have not answered since the start | nothing at first, and then the own clock, so that the disk does not fill up |

use std::io;
use std::rc::Rc;
use std::sync::Arc;

use corelane_core::base::NodeId;
use corelane_core::limits::{
    CLOCK_PEERS_MAX, CLOCK_QUERY_INTERVAL_MS, CLOCK_QUERY_MS_MAX, CLOCK_RETRY_MS, UNCONFIRMED_CLOCK_MS_MAX,
};
use corelane_core::log::retention_clock::{ClockReading, RetentionClock};

use crate::inter_node::channel::{Channel, within};
use crate::metrics::peer_format::{PeerQuery, record_times};
use crate::shard::{Shard, ShardSys};
use crate::task_sync::all_of;

/// Every broker of a KRaft cluster has this version.
const DESCRIBE_CONFIGS_VERSION: i16 = 4;

/// Runs on shard 0 of a node in a cluster, until it stops.
pub(crate) async fn run<S: ShardSys>(shard: Rc<Shard<S>>) {
    let sys = &shard.sys;
    let shared = Arc::clone(&shard.node().storage.retention_clock);
    let give_up_at = sys.now().plus_ms(UNCONFIRMED_CLOCK_MS_MAX);
    let mut retry_ms = CLOCK_RETRY_MS;
    while !shard.stopping.get() {
        let Some(peers) = peers(&shard) else {
            shared.set(RetentionClock::Own);
            sys.sleep_until(sys.now().plus_ms(CLOCK_RETRY_MS)).await;
            continue;
        };
        let asked = peers.iter().map(|peer| within(sys, CLOCK_QUERY_MS_MAX, ask(&shard, *peer)));
        let answers = Vec::from_iter(all_of(asked.collect()).await.into_iter().flatten());
        let readings = Vec::from_iter(answers.iter().copied().flatten());
        if !readings.is_empty() {
            shared.set(RetentionClock::median(ClockReading { wall: sys.wall(), at: sys.now() }, &readings));
        } else if shared.get() == RetentionClock::Unconfirmed && (!answers.is_empty() || sys.now() >= give_up_at) {
            shared.set(RetentionClock::Own);
        }
        let pause_ms = if answers.is_empty() { retry_ms } else { CLOCK_QUERY_INTERVAL_MS };
        if !peers.is_empty() {
            retry_ms = (retry_ms * 2).min(CLOCK_QUERY_INTERVAL_MS);
        }
        sys.sleep_until(sys.now().plus_ms(pause_ms)).await;
    }
}

/// The live brokers that follow this one by id, so that each is asked equally often. `None` if no other one is
/// registered.
fn peers<S: ShardSys>(shard: &Shard<S>) -> Option<Vec<NodeId>> {
    let catalog = shard.catalog();
    let own = shard.settings.config.node_id;
    let later = catalog.image.brokers.iter().filter(|(id, _)| **id > own);
    let mut others = later.chain(catalog.image.brokers.iter().filter(|(id, _)| **id < own)).peekable();
    others.peek()?;
    Some(others.filter(|(_, broker)| !broker.fenced).map(|(id, _)| *id).take(CLOCK_PEERS_MAX).collect())
}

/// `None` if the broker does not know the query.
async fn ask<S: ShardSys>(shard: &Shard<S>, peer: NodeId) -> io::Result<Option<ClockReading>> {
    let (host, port) = shard.inter_broker_address(peer)?;
    let access = shard.settings.access.brokers.clone();
    let client_id = format!("broker-{}-clock", shard.settings.config.node_id).into();
    let mut channel = Channel::open(&shard.sys, &host, port, client_id, &access).await?;
    let response = channel.call_with_version(DESCRIBE_CONFIGS_VERSION, &PeerQuery::Clock.request(peer)).await?;
    Ok(record_times(&response).pop().flatten().map(|wall| ClockReading { wall, at: shard.sys.now() }))
}
