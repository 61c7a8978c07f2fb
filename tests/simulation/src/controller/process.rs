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
const DIRECTORY_ID: Uuid = Uuid([100; 16]);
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
        let (machine, now) = (self.machine(), wall_at(self.executor().now()));
        ["/data", DIRECTORY, LOG_DIRECTORY].into_iter().for_each(|directory| machine.make_directory(directory));
        let cluster_id = self.0.cluster_id.clone();
        let meta = MetaProperties { cluster_id, node_id: NODE_ID, directory_id: Some(DIRECTORY_ID) };
        machine.put(format!("{DIRECTORY}/meta.properties"), Some(meta.to_text().into()));
        self.put_bootstrap_checkpoint(machine);
        let endpoint = VoterEndpoint { listener: LISTENER.to_owned(), host: machine.address().to_string(), port: PORT };
        let voter = Voter {
            id: NODE_ID,
            directory_id: DIRECTORY_ID,
            endpoints: vec![endpoint],
            kraft_version_min: 0,
            kraft_version_max: 1,
        };
        let snapshot = voters_snapshot(&[voter], now).expect("is small");
        machine.put(format!("{LOG_DIRECTORY}/00000000000000000000-0000000000.checkpoint"), Some(snapshot));
    }

    pub(crate) fn put_bootstrap_checkpoint(&self, machine: &Machine) {
        let features = [bootstrap_records(), vec![MetadataRecord::feature_level(ELR_VERSION, 1)]].concat();
        let bootstrap = bootstrap_checkpoint(&features, wall_at(self.executor().now())).expect("is small");
        machine.put(format!("{DIRECTORY}/bootstrap.checkpoint"), Some(bootstrap));
    }

    /// The settings of a combined node whose broker listens at `address`, and has the settings `further`.
    pub(crate) fn combined_settings(&self, id: NodeId, address: SocketAddr, further: &[(&str, &str)]) -> Settings {
        let voters = self.0.voters.iter().map(|(id, machine)| format!("{id}@{}:{PORT}", machine.address()));
        let (voters, own_address) = (voters.collect::<Vec<_>>().join(","), SocketAddr::new(address.ip(), PORT));
        let (node_id, listeners) = (id.to_string(), format!("PLAINTEXT://{address},{LISTENER}://{own_address}"));
        let own = [
            ("process.roles", "broker,controller"),
            ("node.id", node_id.as_str()),
            ("listeners", listeners.as_str()),
            ("controller.listener.names", LISTENER),
            ("controller.quorum.voters", voters.as_str()),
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
