//! Tests of replicas, request by request. The simulator has the random histories.

mod confused;
mod elections;
mod follower;
mod histories;
mod leader;
mod nodes;
mod voter_changes;

use corelane_core::base::{Timestamp, Uuid};
use corelane_core::config::QuorumConfig;
use corelane_core::metadata::{MetadataRecord, Voter, VoterEndpoint};

use super::*;

const ATOMIC: Proposal = Proposal { is_atomic: true, may_use_reserve: false };
const WALL: Timestamp = Timestamp(1_000);

fn topic(number: u8) -> MetadataRecord {
    MetadataRecord::topic(&format!("t{number}"), Uuid([number; 16]))
}

/// Controller `id` has the host `c<id>`, and a directory id of that byte.
fn controller(id: u8) -> ReplicaConfig {
    let endpoint = |listener: &str, port| VoterEndpoint { listener: listener.into(), host: format!("c{id}"), port };
    ReplicaConfig {
        node: NodeIdentity { id: NodeId(id.into()), directory_id: Uuid([id; 16]), cluster_id: "cluster".into() },
        is_controller: true,
        endpoints: vec![endpoint("FIRST", 1), endpoint("SECOND", 2)],
        listener: "FIRST".into(),
        static_voters: Vec::new(),
        bootstrap_servers: vec![Address { host: "c1".into(), port: 1 }],
        quorum: QuorumConfig::default(),
    }
}

fn broker(id: u8) -> ReplicaConfig {
    ReplicaConfig { is_controller: false, endpoints: Vec::new(), listener: "SECOND".into(), ..controller(id) }
}

fn static_voters(count: u8) -> Vec<Voter> {
    (1..=count).map(|id| Voter { directory_id: Uuid::ZERO, ..controller(id).own_voter() }).collect()
}
