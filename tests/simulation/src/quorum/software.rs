//! The program that a node of a simulated quorum runs.

use std::future::Future;
use std::net::SocketAddr;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;

use corelane_core::base::{ShardId, Timestamp};
use corelane_core::log::MetaProperties;
use corelane_core::metadata::{Voter, bootstrap_checkpoint, bootstrap_records, voters_snapshot};
use corelane_server::sys::Sys as _;

use super::files::{DIRECTORY, LOG_DIRECTORY};
use super::{CLUSTER_ID, Node, Quorum};
use crate::controller::LISTENER;
use crate::machine::Process;
use crate::signal::Signal;
use crate::{broker, case};

/// The way in which a node learns the first voters.
#[derive(Clone, Debug)]
pub enum Membership {
    /// They are in `controller.quorum.voters`, without directory ids.
    Static(Vec<Voter>),
    /// It is formatted with `--initial-controllers`.
    Initial(Vec<Voter>),
    /// It is formatted with `--no-initial-controllers`, and observes until it is added.
    Joining,
}

/// The inputs of one start of a node.
pub struct Launch {
    pub membership: Membership,
    /// The controller listeners of all nodes.
    pub bootstrap_servers: Vec<SocketAddr>,
    /// The settings of the [plan](super::Plan).
    pub settings: Vec<(&'static str, &'static str)>,
    /// Raised for a clean stop, after which the process must end.
    pub stop: Signal,
    /// Takes the reason if the process ends with an error. The node is then not started again.
    pub fail: Rc<dyn Fn(String)>,
}

/// A program that takes part in the quorum. It uses the network of its machine, and a crash of the machine ends it.
pub trait Software {
    /// Prepares an empty disk. This is called again after a disk was replaced.
    fn format(&self, node: &Node, membership: &Membership);

    /// Starts a process on the node's machine, which listens at [`Node::address`].
    fn start(&self, node: &Node, launch: Launch) -> Process;

    /// Asks the node to commit a change, and resolves with true once it is acknowledged. The future may be dropped.
    ///
    /// The change is a batch with a ConfigRecord for each of [`CHANGED_SETTINGS`](super::CHANGED_SETTINGS), which sets
    /// the default of all brokers to the number `change`.
    fn propose(&self, quorum: &Quorum, node: &Node, change: u64) -> Pin<Box<dyn Future<Output = bool>>>;

    /// Whether it is a whole controller. Such a node keeps Kafka's files on the simulated disk, and answers
    /// DescribeConfigs and UpdateFeatures. Any other is judged by its messages alone.
    fn is_controller(&self) -> bool;
}

/// The product, with `process.roles=controller`.
pub struct Corelane;

impl Software for Corelane {
    fn format(&self, node: &Node, membership: &Membership) {
        let machine = &node.machine;
        ["/data", DIRECTORY].into_iter().for_each(|directory| machine.make_directory(directory));
        let directory_id = Some(node.directory_id());
        let meta = MetaProperties { cluster_id: CLUSTER_ID.to_owned(), node_id: node.id, directory_id };
        machine.put(format!("{DIRECTORY}/meta.properties"), Some(meta.to_text().into()));
        let bootstrap = bootstrap_checkpoint(&bootstrap_records(), Timestamp(0)).expect("is small");
        machine.put(format!("{DIRECTORY}/bootstrap.checkpoint"), Some(bootstrap));
        if let Membership::Initial(voters) = membership {
            machine.make_directory(LOG_DIRECTORY);
            let snapshot = voters_snapshot(voters, Timestamp(0)).expect("is small");
            machine.put(format!("{LOG_DIRECTORY}/00000000000000000000-0000000000.checkpoint"), Some(snapshot));
        }
    }

    fn start(&self, node: &Node, launch: Launch) -> Process {
        let (finding, peers): (_, Vec<String>) = match &launch.membership {
            Membership::Static(voters) => {
                let entry = |it: &Voter| format!("{}@{}:{}", it.id, it.endpoints[0].host, it.endpoints[0].port);
                ("controller.quorum.voters", voters.iter().map(entry).collect())
            }
            _ => (
                "controller.quorum.bootstrap.servers",
                launch.bootstrap_servers.iter().map(ToString::to_string).collect(),
            ),
        };
        let (id, peers, listeners) = (node.id.to_string(), peers.join(","), format!("{LISTENER}://{}", node.address()));
        let own = [
            ("process.roles", "controller"),
            ("node.id", id.as_str()),
            ("listeners", listeners.as_str()),
            ("controller.listener.names", LISTENER),
            (finding, peers.as_str()),
            // Every node writes each idle record, which would take much of the time of a run.
            ("metadata.max.idle.interval.ms", "2000"),
        ];
        let all: Vec<_> = own.into_iter().chain(launch.settings.iter().copied()).collect();
        let settings = Arc::new(case::settings(&node.machine, node.address(), &all));
        node.machine.start_node(1, |sys| {
            let (reports, fail) = (sys.shard() == ShardId(0), Rc::clone(&launch.fail));
            let running = broker::run(sys, Arc::clone(&settings), launch.stop.clone(), Signal::default());
            async move {
                if let Err(error) = running.await
                    && reports
                {
                    fail(error.to_string());
                }
            }
        })
    }

    fn propose(&self, quorum: &Quorum, node: &Node, change: u64) -> Pin<Box<dyn Future<Output = bool>>> {
        Box::pin(quorum.clone().alter_configs(node.id, change))
    }

    fn is_controller(&self) -> bool {
        true
    }
}
