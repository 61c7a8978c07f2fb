//! The observer's task that fetches the metadata log from its leader.
//!
//! Only one request is in flight: two that begin at the same offset would return the same records twice.

use std::cell::RefMut;
use std::io;
use std::rc::Rc;

use corelane_core::base::NodeId;
use corelane_core::limits::{
    CONTROLLER_BACKOFF_MS_MAX, CONTROLLER_BACKOFF_MS_MIN, LEADERLESS_WARNING_MS, METADATA_FETCH_TIMEOUT_MS,
    METADATA_FETCH_WAIT_MS,
};
use corelane_core::protocol::{ApiKey, KafkaString};
use corelane_core::quorum::{Followed, MetadataRequest, Observer};

use super::{ActiveController, Quorum, Role};
use crate::inter_node::access::{NodeAccess, RIGHTS};
use crate::inter_node::channel::{Channel, within};
use crate::shard::ShardSys;

/// Host and port.
type Address = (KafkaString, u16);

const UNREACHABLE: &str = "no controller can be reached";
const NOT_FOLLOWED: &str = "the metadata log of the cluster cannot be followed";

/// Follows the log until the node stops or a fatal error occurs.
pub(super) async fn follow<S: ShardSys>(quorum: Rc<Quorum<S>>) {
    let shard = &quorum.shard;
    let node = shard.settings.config.node_id;
    let mut leaderless_since = None;
    let mut channel = None;
    let mut next_bootstrap = 0;
    let mut backoff_ms = CONTROLLER_BACKOFF_MS_MIN;
    while !shard.stopping.get() {
        let address = quorum.next_address(next_bootstrap);
        let followed = quorum.fetch_from(&address, &mut channel).await;
        if quorum.has_id_of_controller() {
            return quorum.fail(id_of_controller(node));
        }
        let warn =
            |what, why: &str| quorum.leader.note_not_followed(what, format!("{}:{}: {why}", address.0, address.1));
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
            Ok(Followed::Broken(why)) => return quorum.fail(why),
            Err(error) => {
                warn(UNREACHABLE, &error.to_string());
                quorum.observer().forget_leader();
            }
        }
        let active =
            quorum.observer().leader().map(|(id, host, port)| ActiveController { id, host: host.clone(), port });
        quorum.leader.set(active);
        if pauses {
            next_bootstrap += 1;
            shard.sys.sleep_until(shard.sys.now().plus_ms(backoff_ms)).await;
            backoff_ms = (backoff_ms * 2).min(CONTROLLER_BACKOFF_MS_MAX);
        } else {
            backoff_ms = CONTROLLER_BACKOFF_MS_MIN;
            leaderless_since = None;
            quorum.leader.note_followed();
            quorum.keep_fetched().await;
        }
    }
}

impl<S: ShardSys> Quorum<S> {
    /// The state machine. No `await` may come while it is borrowed.
    fn observer(&self) -> RefMut<'_, Observer> {
        RefMut::map(self.role.borrow_mut(), |role| match role {
            Role::Observer(observer) => &mut **observer,
            Role::Unopened | Role::Leader(_) => panic!("only an observer fetches"),
        })
    }

    /// The leader's address if it is known, else that of the `nth` bootstrap server.
    fn next_address(&self, nth: usize) -> Address {
        let known = self.observer().leader().map(|(_, host, port)| (host.clone(), port));
        known.unwrap_or_else(|| {
            let servers = &self.shard.settings.config.cluster.bootstrap_servers;
            let (host, port) = &servers[nth % servers.len()];
            (KafkaString::copied(host), *port)
        })
    }

    /// A controller would register a broker that has its id. The voters count only before the first publication.
    fn has_id_of_controller(&self) -> bool {
        let (node, observer) = (self.shard.settings.config.node_id, self.observer());
        let is_start = observer.is_caught_up() && self.published_end().0 == 0;
        observer.leader().is_some_and(|(id, ..)| id == node)
            || (is_start && observer.voters().iter().any(|voter| voter.id == node))
    }

    /// Sends the next request, and keeps the connection in `channel` unless it fails.
    async fn fetch_from(&self, address: &Address, channel: &mut Option<(Address, Channel<S>)>) -> io::Result<Followed> {
        let sys = &self.shard.sys;
        let mut open = if let Some((_, open)) = channel.take().filter(|(to, _)| to == address) {
            open
        } else {
            let client_id = format!("raft-client-{}", self.shard.settings.config.node_id).into();
            let access = self.access.borrow().clone();
            connect(sys, address, &client_id, &access).await?
        };
        let timeout_ms = METADATA_FETCH_TIMEOUT_MS + u64::from(METADATA_FETCH_WAIT_MS.unsigned_abs());
        let request = self.observer().request();
        let followed = match request {
            MetadataRequest::Fetch(request) => {
                let response = within(sys, timeout_ms, open.call(&request)).await?;
                self.observer().fetched(response)
            }
            MetadataRequest::FetchSnapshot(request) => {
                let response = within(sys, timeout_ms, open.call(&request)).await?;
                self.observer().fetched_snapshot(response)
            }
        };
        *channel = Some((address.clone(), open));
        Ok(followed)
    }

    /// Stores the fetched records, writes a snapshot if one is due, and wakes the publisher.
    async fn keep_fetched(&self) {
        let changes = self.observer().take_changes();
        if let Some(store) = self.store.get()
            && store.copy(changes).await
        {
            self.tend_store();
        }
        self.advanced.raise();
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
