//! Workloads of share groups and streams groups. They know only addresses, so they run on a single node and in a
//! cluster alike.
//!
//! Each workload has a restless phase, in which members come and go and responses are lost. Then it must come to rest.
//! A broken promise is a panic, which the report of the run shows.

pub mod cases;
pub mod changing_topics;
mod client;
pub mod ordered;
mod share;
mod share_consumer;
mod streams;

use std::net::SocketAddr;

use self::client::{Client, Environment};
use crate::disk::Crash;
use crate::executor::Executor;
use crate::machine::Machine;
use crate::network::Network;
use crate::random::Random;

/// Time after the restless phase in which a workload must end. It is longer than two sessions.
const SETTLING_MS_MAX: u64 = 120_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Share,
    Streams,
}

#[derive(Clone, Copy, Debug)]
pub struct GroupsPlan {
    pub kind: Kind,
    /// Members of each group.
    pub members: usize,
    /// Partitions of the topic that the groups read.
    pub partitions: i32,
    pub restless_ms: u64,
    /// A single node crashes in this way throughout the restless phase.
    pub crash: Option<Crash>,
}

impl GroupsPlan {
    /// Draws the crashes by time. Drawn disk points would nearly all fall into the starts of the node.
    pub(crate) async fn keep_crashing(self, executor: Executor, machine: Machine, seed: u64) {
        let Some(crash) = self.crash else { return };
        let (mut random, end) = (Random::new(seed, "crashes of groups"), executor.now().plus_ms(self.restless_ms));
        loop {
            executor.sleep_ms(random.between(100, 1_500)).await;
            if executor.now() >= end {
                return machine.let_be();
            }
            machine.crash_at(machine.points() + random.below(4), crash);
        }
    }

    pub(crate) async fn run(self, network: Network, brokers: Vec<SocketAddr>, seed: u64) {
        let calm_at = network.executor().now().plus_ms(self.restless_ms);
        let environment = Environment { network, brokers, seed, calm_at, give_up_at: calm_at.plus_ms(SETTLING_MS_MAX) };
        let client = Client::new(environment, "administrator");
        match self.kind {
            Kind::Share => share::run(client, self).await,
            Kind::Streams => streams::run(client, self).await,
        }
    }
}
