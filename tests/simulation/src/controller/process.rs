//! The controller's directory and its processes.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use corelane_core::base::{NodeId, ShardId, Uuid};
use corelane_core::log::MetaProperties;
use corelane_core::metadata::{
    ELR_VERSION, MetadataRecord, Voter, VoterEndpoint, bootstrap_checkpoint, bootstrap_records, voters_snapshot,
};
use corelane_server::settings::Settings;
use corelane_server::sys::Sys as _;

use super::{Controller, LISTENER, PORT};
use crate::case::CrashAt;
use crate::machine::{Machine, Process};
use crate::signal::Signal;
use crate::sys::wall_at;
use crate::{broker, case, export};

pub(super) const NODE_ID: NodeId = NodeId(3000);
const DIRECTORY: &str = "/data/corelane";
const LOG_DIRECTORY: &str = "/data/corelane/__cluster_metadata-0";

/// Settings that a case may override.
const SETTINGS: [(&str, &str); 2] = [
    // Scripts choose the leaders.
    ("auto.leader.rebalance.enable", "false"),
    // Every node writes each idle record, which would take much of the time of a run.
    ("metadata.max.idle.interval.ms", "2000"),
];

impl Controller {
    /// Formats the directory, like `kafka-storage format --standalone`.
    pub(super) fn format(&self) {
        let machine = self.machine();
        ["/data", DIRECTORY].into_iter().for_each(|directory| machine.make_directory(directory));
        self.put_bootstrap_checkpoint(machine);
        self.format_dynamic_voter(NODE_ID);
    }

    /// Gives a voter its identity and the first voters, as `--initial-controllers` does.
    pub(crate) fn format_dynamic_voter(&self, node_id: NodeId) {
        let directory_id = |id: NodeId| Uuid([100 + u8::try_from(id.0 % 100).expect("is small"); 16]);
        let machine = &self.0.voters[&node_id];
        let cluster_id = self.0.cluster_id.clone();
        let meta = MetaProperties { cluster_id, node_id, directory_id: Some(directory_id(node_id)) };
        machine.put(format!("{DIRECTORY}/meta.properties"), Some(meta.to_text().into()));
        let voter = |(&id, machine): (&NodeId, &Machine)| {
            let host = machine.address().to_string();
            let endpoints = vec![VoterEndpoint { listener: LISTENER.to_owned(), host, port: PORT }];
            Voter { id, directory_id: directory_id(id), endpoints, kraft_version_min: 0, kraft_version_max: 1 }
        };
        let voters = Vec::from_iter(self.0.voters.iter().map(voter));
        let snapshot = voters_snapshot(&voters, wall_at(self.executor().now())).expect("is small");
        machine.make_directory(LOG_DIRECTORY);
        machine.put(format!("{LOG_DIRECTORY}/00000000000000000000-0000000000.checkpoint"), Some(snapshot));
    }

    /// The setting by which a node finds the voters. A separate controller is always a dynamic voter.
    pub(crate) fn quorum_setting(&self, is_dynamic: bool) -> (&'static str, String) {
        let is_static = self.is_combined() && !is_dynamic;
        let entry = |(id, machine): (&NodeId, &Machine)| {
            let address = SocketAddr::new(machine.address(), PORT);
            if is_static { format!("{id}@{address}") } else { address.to_string() }
        };
        let name = if is_static { "controller.quorum.voters" } else { "controller.quorum.bootstrap.servers" };
        (name, Vec::from_iter(self.0.voters.iter().map(entry)).join(","))
    }

    pub(crate) fn put_bootstrap_checkpoint(&self, machine: &Machine) {
        let features = [bootstrap_records(), vec![MetadataRecord::feature_level(ELR_VERSION, 1)]].concat();
        let bootstrap = bootstrap_checkpoint(&features, wall_at(self.executor().now())).expect("is small");
        machine.put(format!("{DIRECTORY}/bootstrap.checkpoint"), Some(bootstrap));
    }

    /// The settings of a combined node whose broker listens at `address`, and has the settings `further`.
    pub(crate) fn combined_settings(&self, id: NodeId, address: SocketAddr, further: &[(&str, &str)]) -> Settings {
        let own_address = SocketAddr::new(address.ip(), PORT);
        let (node_id, listeners) = (id.to_string(), format!("PLAINTEXT://{address},{LISTENER}://{own_address}"));
        let own = [
            ("process.roles", "broker,controller"),
            ("node.id", node_id.as_str()),
            ("listeners", listeners.as_str()),
            ("controller.listener.names", LISTENER),
        ];
        let all = BTreeMap::from_iter([&own[..], &SETTINGS, &self.0.settings, further].concat());
        let settings = case::settings(&self.0.voters[&id], address, &Vec::from_iter(all));
        Settings { addresses: vec![vec![address], vec![own_address]], ..settings }
    }

    /// Starts the controller, and restarts it whenever it ends. A failure ends that.
    pub(super) async fn run(self) {
        let (machine, has_failed) = (self.machine(), Signal::default());
        while !has_failed.is_raised() {
            if let Some(CrashAt { point, crash }) = self.0.crashes.borrow_mut().pop_front() {
                machine.crash_at(machine.points() + point, crash);
            }
            self.0.stop.replace(Signal::default());
            self.start_process(&has_failed).ended().await;
            self.executor().sleep_ms(self.0.down_ms.take().max(1)).await;
        }
    }

    fn start_process(&self, has_failed: &Signal) -> Process {
        let (id, address) = (NODE_ID.to_string(), self.address().to_string());
        let listeners = format!("{LISTENER}://{address}");
        let own = [
            ("process.roles", "controller"),
            ("node.id", id.as_str()),
            ("listeners", listeners.as_str()),
            ("controller.listener.names", LISTENER),
            ("controller.quorum.bootstrap.servers", address.as_str()),
        ];
        let is_kept = |(name, _): &(&str, &str)| self.0.settings.iter().all(|(other, _)| other != name);
        let all: Vec<_> = own.into_iter().chain(SETTINGS).filter(is_kept).chain(self.0.settings.clone()).collect();
        let settings = Arc::new(case::settings(self.machine(), self.address(), &all));
        self.machine().start_node(1, |sys| {
            let (leads, stop) = (sys.shard() == ShardId(0), self.0.stop.borrow().clone());
            let running = broker::run(sys, Arc::clone(&settings), stop, Signal::default());
            let (controller, has_failed) = (self.clone(), has_failed.clone());
            async move {
                if let Err(error) = running.await
                    && leads
                {
                    controller.fault(format!("the controller ended: {error}"));
                    has_failed.raise();
                }
            }
        })
    }

    /// Writes the data directory to the real file system, if the environment asks for that.
    pub fn export(&self, seed: u64) {
        export::data_directory(self.machine(), DIRECTORY, seed, self.executor());
    }
}
