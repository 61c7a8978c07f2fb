//! Apache Kafka's own Raft client as a node of a simulated quorum. It runs in a Java process on the virtual clock.
//!
//! Its messages cross the simulated network, so they meet the same faults and checks as Corelane's. The node also fails
//! on an exception in Kafka's code, and on an error code such as INVALID_REQUEST in either direction. Its committed
//! batches and its snapshots are copied to the simulated disk, where the last checks compare them with the history.
//!
//! | file | job |
//! | --- | --- |
//! | `judge` | the Java process and its line protocol |
//! | `driver` | hands messages and time to a node, and carries out its effects |
//! | `connections` | the node's listener and its connections to other nodes |

mod connections;
mod driver;
mod judge;

use std::cell::RefCell;
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;

use corelane_core::metadata::Voter;
use corelane_core::protocol::messages::FetchResponse;

use super::files::{DIRECTORY, LOG_DIRECTORY};
use super::{Launch, Membership, Node, Quorum, Software};
use crate::machine::Process;
use crate::sys::wall_at;
use driver::Driver;
use judge::Judge;

/// A planted bug, which changes each Fetch response before Kafka reads it.
pub type Corruption = fn(&mut FetchResponse);

/// The software of all Kafka nodes of one run.
#[derive(Clone)]
pub struct Kafka {
    judge: Rc<RefCell<Judge>>,
    corruption: Option<Corruption>,
}

impl Kafka {
    /// # Panics
    /// If the Java side cannot be compiled or started.
    #[must_use]
    pub fn new(corruption: Option<Corruption>) -> Self {
        Self { judge: Rc::new(RefCell::new(Judge::new())), corruption }
    }
}

/// A voter as `controller.quorum.voters` names it.
fn entry_of(voter: &Voter) -> String {
    format!("{}@{}:{}", voter.id, voter.endpoints[0].host, voter.endpoints[0].port)
}

fn list<T>(items: &[T], text: impl Fn(&T) -> String) -> String {
    items.iter().map(text).collect::<Vec<_>>().join(",")
}

impl Software for Kafka {
    fn format(&self, node: &Node, membership: &Membership) {
        ["/data", DIRECTORY, LOG_DIRECTORY].into_iter().for_each(|directory| node.machine.make_directory(directory));
        let voters = match membership {
            Membership::Initial(voters) => list(voters, |voter| format!("{}:{}", entry_of(voter), voter.directory_id)),
            Membership::Static(_) | Membership::Joining => String::new(),
        };
        let now = wall_at(node.machine.0.executor.now());
        self.judge.borrow_mut().prepare(format_args!("format {} {} {voters}", node.id, now.0));
    }

    fn start(&self, node: &Node, launch: Launch) -> Process {
        let peers = match &launch.membership {
            Membership::Static(voters) => {
                format!("controller.quorum.voters={}", list(voters, entry_of))
            }
            _ => {
                format!("controller.quorum.bootstrap.servers={}", list(&launch.bootstrap_servers, |it| it.to_string()))
            }
        };
        let settings: String = launch.settings.iter().map(|(name, value)| format!(" {name}={value}")).collect();
        let seed = node.machine.0.random.borrow_mut().bits();
        let arguments = format!("{seed} {} {} {peers}{settings}", node.directory_id(), node.address());
        node.machine.start(1, |sys| {
            let (driver, fail) = (Driver::new(self.clone(), sys, node), Rc::clone(&launch.fail));
            let running = driver.run(arguments.clone(), launch.stop.clone());
            async move {
                if let Err(why) = running.await {
                    fail(why);
                }
            }
        })
    }

    fn propose(&self, quorum: &Quorum, node: &Node, change: u64) -> Pin<Box<dyn Future<Output = bool>>> {
        Box::pin(quorum.clone().alter_configs(node.id, change))
    }

    fn is_controller(&self) -> bool {
        false
    }
}
