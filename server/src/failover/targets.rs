//! Chooses the nodes to watch, and the listener of each.
//!
//! A voter is watched at its controller listener, which waits for no shard and no disk. Any other broker is watched at
//! its inter-broker listener, and only for a closed connection. Its heartbeats show whether it is silent.

use std::collections::BTreeMap;

use corelane_control::quorum::Address;
use corelane_core::base::{BrokerEpoch, NodeId};
use corelane_core::compact::CompactCollect;
use corelane_core::config::BrokerConfig;
use corelane_core::failover::{is_fast_broker, is_fast_controller, takes_write_reports};
use corelane_core::metadata::{BrokerRegistration, Endpoint};

use crate::quorum::Quorum;
use crate::shard::{Shard, ShardSys};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Target {
    pub(super) broker_epoch: BrokerEpoch,
    /// `None` if this node has no settings for any of its listeners.
    pub(super) route: Option<(Address, Login)>,
    pub(super) is_voter: bool,
    /// It takes part in fast failover.
    pub(super) is_fast: bool,
    /// It is a voter that gets this broker's reports of writes.
    pub(super) gets_reports: bool,
}

/// The security settings for a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Login {
    AsToControllers,
    AsToBrokers,
}

pub(super) fn all<S: ShardSys>(shard: &Shard<S>, quorum: &Quorum<S>) -> BTreeMap<NodeId, Target> {
    let (config, image) = (&shard.settings.config, quorum.committed());
    let brokers = image.brokers.iter().map(|(id, broker)| {
        let route = route_to_broker(config, broker);
        let is_fast = is_fast_broker(&image, *id);
        (*id, Target { broker_epoch: broker.broker_epoch, route, is_voter: false, is_fast, gets_reports: false })
    });
    let mut targets = brokers.collect_map();
    targets.extend(quorum.voter_addresses().into_iter().map(|(id, address)| {
        let broker_epoch = image.broker(id).map_or(BrokerEpoch::NONE, |broker| broker.broker_epoch);
        let route = Some((address, Login::AsToControllers));
        let gets_reports = config.is_broker && takes_write_reports(&image, id);
        (id, Target { broker_epoch, route, is_voter: true, is_fast: is_fast_controller(&image, id), gets_reports })
    }));
    targets.remove(&config.node_id);
    targets
}

fn route_to_broker(config: &BrokerConfig, broker: &BrokerRegistration) -> Option<(Address, Login)> {
    let cluster = &config.cluster;
    let route = |endpoint: &Endpoint, login| (Address { host: endpoint.host.to_string(), port: endpoint.port }, login);
    // A controller without a broker has no such listener, but its settings often name it.
    let name = match config.is_broker {
        true => Some(config.listeners.get(cluster.inter_broker_listener)?.name.as_str()),
        false => config.value("inter.broker.listener.name"),
    };
    let named = broker.end_points.iter().find(|it| name.is_some_and(|name| it.name.eq_ignore_ascii_case(name)));
    if config.is_broker {
        return named.map(|endpoint| route(endpoint, Login::AsToBrokers));
    }
    let logins = [(&cluster.brokers, Login::AsToBrokers), (&cluster.controllers, Login::AsToControllers)];
    named.into_iter().chain(&broker.end_points).find_map(|endpoint| {
        let fitting = logins.iter().find(|(access, _)| access.security.protocol.number() == endpoint.security_protocol);
        fitting.map(|(_, login)| route(endpoint, *login))
    })
}
