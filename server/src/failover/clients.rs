//! Helps the clients of one shard to find the successors of a lost broker.
//!
//! Each wait of a request ends after `FAILOVER_HOLD_MS_MAX`.
//!
//! | measure | when | why |
//! | --- | --- | --- |
//! | check: Metadata waits for a ping of the leaders that it names | always | A killed process closes its sockets one by one, so a client often notices first. |
//! | hold: Metadata and FindCoordinator wait | from a suspicion until the new leaders are known | After a stale answer, librdkafka waits up to 1 s and franz-go 5 s. |
//! | keep listing the fenced broker for librdkafka | after a leader's closed connection | It can forget a new leader if the same answer drops the old one. |
//! | forced refresh: one NOT_LEADER_OR_FOLLOWER on each connection | after any other loss of a leader | Clients wait on a dead socket, and would ask for no metadata. |

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use corelane_core::base::{BrokerEpoch, Monotonic, NodeId};
use corelane_core::compact::CompactCollect;
use corelane_core::failover::{Evidence, Suspicion};
use corelane_core::limits::{
    CUT_OFF_MS_MAX, FAILOVER_HOLD_MS_MAX, FAILOVER_SETTLE_MS, FORCED_REFRESH_MS_MAX, KILLED_BROKER_LISTED_MS,
};
use corelane_core::metadata::{BrokerRegistration, MetadataDelta, MetadataImage};

use super::forced_refresh;
use super::leader_check::LeaderCheck;
use super::own_pause::PauseGate;
use crate::request::Request;
use crate::request::peer::Peer;
use crate::shard::{Shard, ShardSys};
use crate::storage::{Acks, Incoming};
use crate::task_sync::{Signal, first_of};

/// A broker that is suspected, and not fenced yet.
struct Suspect {
    broker_epoch: BrokerEpoch,
    has_closed: bool,
}

/// See the module. Each map has one entry for a registered broker at most.
pub(crate) struct ClientFailover<S: ShardSys> {
    shard: Rc<Shard<S>>,
    /// The active controller takes part in fast failover.
    pub(crate) is_on: Cell<bool>,
    suspects: RefCell<BTreeMap<NodeId, Suspect>>,
    held_until: RefCell<BTreeMap<NodeId, Monotonic>>,
    /// Raised when a hold has become shorter.
    released: Signal,
    listed_until: RefCell<BTreeMap<NodeId, Monotonic>>,
    /// The time of the last loss that clients cannot notice by themselves.
    silent_loss_at: Cell<Monotonic>,
    /// Until then this broker may be the one that is cut off.
    doubtful_until: Cell<Monotonic>,
    pub(crate) pause: PauseGate,
    pub(crate) check: Rc<LeaderCheck>,
}

fn serves(image: &MetadataImage, id: NodeId, epoch: BrokerEpoch) -> bool {
    image.broker(id).is_some_and(|broker| !broker.fenced && broker.broker_epoch == epoch)
}

impl<S: ShardSys> ClientFailover<S> {
    pub(crate) fn new(shard: &Rc<Shard<S>>) -> Self {
        Self {
            shard: Rc::clone(shard),
            is_on: Cell::default(),
            suspects: RefCell::default(),
            held_until: RefCell::default(),
            released: Signal::default(),
            listed_until: RefCell::default(),
            silent_loss_at: Cell::default(),
            doubtful_until: Cell::default(),
            pause: PauseGate::default(),
            check: Rc::default(),
        }
    }

    /// Takes the control thread's opinion of a node.
    pub(crate) fn note(&self, Suspicion { node, broker_epoch, evidence }: Suspicion) {
        // A broker that has learnt of the other's fencing is not the one that is cut off.
        let is_fenced = self.shard.catalog().image.broker(node).is_some_and(|broker| broker.fenced);
        if self.is_on.get() && evidence == Some(Evidence::Silent) && !is_fenced {
            self.doubtful_until.set(self.shard.sys.now().plus_ms(CUT_OFF_MS_MAX));
        }
        let mut suspects = self.suspects.borrow_mut();
        match evidence {
            Some(evidence) if self.is_on.get() && serves(&self.shard.catalog().image, node, broker_epoch) => {
                let suspect = Suspect { broker_epoch, has_closed: evidence != Evidence::Silent };
                if suspects.insert(node, suspect).is_none() {
                    self.held_until.borrow_mut().insert(node, self.shard.sys.now().plus_ms(FAILOVER_HOLD_MS_MAX));
                }
            }
            None if suspects.remove(&node).is_some() => self.release(node),
            _ => {}
        }
    }

    fn release(&self, node: NodeId) {
        if let Some(until) = self.held_until.borrow_mut().get_mut(&node) {
            *until = self.shard.sys.now().plus_ms(FAILOVER_SETTLE_MS).min(*until);
            self.released.raise();
        }
    }

    /// Looks for lost brokers, once this shard's logs have their roles. Returns whether there are any.
    pub(crate) fn metadata_changed(
        &self,
        before: &MetadataImage,
        after: &MetadataImage,
        delta: &MetadataDelta,
    ) -> bool {
        let now = self.shard.sys.now();
        let mut is_any_lost = false;
        self.held_until.borrow_mut().retain(|_, until| now < *until);
        self.listed_until.borrow_mut().retain(|_, until| now < *until);
        let deposed = deposed_leaders(after, delta, &self.suspects.borrow());
        let is_lost = |id, it: &BrokerRegistration| !serves(after, id, it.broker_epoch) || deposed.contains(&id);
        for (id, broker) in before.brokers.iter().filter(|(id, it)| !it.fenced && is_lost(**id, it)) {
            let suspect = self.suspects.borrow_mut().remove(id).filter(|it| it.broker_epoch == broker.broker_epoch);
            self.release(*id);
            // After a controlled shutdown, the broker itself has sent its clients away.
            let has_stopped = after.broker(*id).is_some_and(|it| it.in_controlled_shutdown);
            let is_own = *id == self.shard.settings.config.node_id;
            let was_leader = has_led(delta, *id);
            if !self.is_on.get() || has_stopped || is_own || (suspect.is_none() && !was_leader) {
                continue;
            }
            is_any_lost = true;
            self.doubtful_until.take();
            // No client waits for a broker that led nothing. It also stops without a controlled shutdown.
            if !was_leader {
                continue;
            }
            if suspect.is_some_and(|it| it.has_closed) {
                self.listed_until.borrow_mut().insert(*id, now.plus_ms(KILLED_BROKER_LISTED_MS));
            } else {
                self.silent_loss_at.set(now);
            }
        }
        is_any_lost
    }

    /// Waits for the outcome of the suspicions against those brokers that an answer depends on.
    pub(crate) async fn hold(&self, depends_on: impl Fn(NodeId) -> bool) {
        let sys = &self.shard.sys;
        let latest = sys.now().plus_ms(FAILOVER_HOLD_MS_MAX);
        loop {
            let now = sys.now();
            let is_held = |(id, until): &(&NodeId, &Monotonic)| now < latest.min(**until) && depends_on(**id);
            let Some(until) = self.held_until.borrow().iter().find(is_held).map(|(_, until)| *until) else { return };
            first_of(self.released.next(), sys.sleep_until(until.min(latest))).await;
        }
    }

    /// Whether others may have taken this broker's partitions early, without its knowledge.
    pub(crate) fn may_be_replaced(&self) -> bool {
        self.shard.sys.now() < self.doubtful_until.get()
    }

    /// Whether Metadata lists a broker although it is fenced. Java's Admin would ask it for groups and transactions
    /// until its timeout.
    pub(crate) fn is_still_listed(&self, broker: NodeId, peer: &Peer) -> bool {
        self.listed_until.borrow().get(&broker).is_some_and(|until| self.shard.sys.now() < *until)
            && forced_refresh::is_librdkafka(&peer.software())
    }

    /// Whether a client may still wait for a broker that has vanished.
    pub(crate) fn is_refresh_due(&self, peer: &Peer) -> bool {
        let lost_at = self.silent_loss_at.get();
        peer.informed_at.get() < lost_at && self.shard.sys.now() < lost_at.plus_ms(FORCED_REFRESH_MS_MAX)
    }

    /// Whether this batch gets the connection's forced refresh. Only an idempotent producer is sure to send it again,
    /// and in order.
    pub(crate) fn takes_forced_refresh(&self, request: &Request, acks: Acks, batch: &Incoming) -> bool {
        let is_forced = self.is_refresh_due(&request.peer)
            && forced_refresh::suits_producer(&request.peer.software(), request.version)
            && matches!(acks, Acks::All)
            && batch.header().is_some_and(|header| header.base_sequence().0 > 0);
        if is_forced {
            self.note_informed(&request.peer);
        }
        is_forced
    }

    /// A client has got metadata, or a reason to ask for it.
    pub(crate) fn note_informed(&self, peer: &Peer) {
        peer.informed_at.set(self.shard.sys.now());
    }
}

/// The brokers that seem to have lost a lead for their silence, although they are not fenced. Only the active
/// controller notices the silence of a broker that is no voter. The others see it leave the lead and the ISR together.
fn deposed_leaders(
    after: &MetadataImage,
    delta: &MetadataDelta,
    suspects: &BTreeMap<NodeId, Suspect>,
) -> BTreeSet<NodeId> {
    let changes = delta.topics.iter().flat_map(|change| change.partitions.iter().map(move |index| (change, *index)));
    let deposed = changes.filter_map(|(change, index)| {
        let id = change.before.as_ref()?.partition(index)?.leader?;
        let now = change.after.as_ref()?.partition(index).filter(|it| it.leader.is_some_and(|next| next != id))?;
        let has_left = now.replicas.contains(&id) && !now.isr.contains(&id);
        let is_silent = suspects.get(&id).map_or(has_left, |suspect| !suspect.has_closed);
        (is_silent && !after.broker(id)?.in_controlled_shutdown).then_some(id)
    });
    deposed.collect_set()
}

/// Whether a broker led one of the partitions that have changed.
fn has_led(delta: &MetadataDelta, broker: NodeId) -> bool {
    delta.topics.iter().any(|change| {
        let mut before = change.partitions.iter().filter_map(|index| change.before.as_ref()?.partition(*index));
        before.any(|partition| partition.leader == Some(broker))
    })
}
