//! The failure detector of one node. It turns pings, heartbeats and closed connections into suspicions.
//!
//! The caller's clock must stand still while the caller cannot hear anything.

use std::collections::BTreeMap;

use crate::base::{BrokerEpoch, Monotonic, NodeId};
use crate::limits::{
    HEARTBEAT_OVERDUE_MS, LATE_HEARTBEAT_MS_MAX, LIVENESS_INTERVAL_MS, SILENCE_MS_MIN, SILENCE_RECOVERY_MS,
    SILENCES_PER_SESSION,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Evidence {
    /// The node has closed its connection, and a probe is under way. This moves no leader.
    Disconnected,
    /// The probe has failed too. If only its heartbeats were frequent, the next one is overdue.
    Closed,
    /// Nothing has arrived from a node that sends all the time.
    Silent,
}

/// The present opinion about one process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Suspicion {
    pub node: NodeId,
    /// The registration of its broker; −1 if it has none.
    pub broker_epoch: BrokerEpoch,
    /// `None` if the node is trusted again.
    pub evidence: Option<Evidence>,
}

#[derive(Debug)]
struct Peer {
    broker_epoch: BrokerEpoch,
    evidence: Option<Evidence>,
    /// The evidence that the caller has last been told.
    reported: Option<Evidence>,
    /// The time of evidence that may still fence the broker. Each piece does so once at most.
    unused_since: Option<Monotonic>,
    /// The last answer to a ping, if pings are frequent.
    pinged_at: Option<Monotonic>,
    /// The last arrival of a frequent heartbeat, or the last answer to one.
    heartbeat_at: Option<Monotonic>,
    /// Heartbeats whose answers wait for a commit. The broker sends no other meanwhile.
    unanswered: u32,
    /// When a connection was closed, unless heartbeats have gone on since.
    closed_at: Option<Monotonic>,
    has_failed_probe: bool,
    limit_ms: u64,
    limit_changed_at: Monotonic,
}

impl Peer {
    /// The last sign of life, if another one is expected.
    fn quiet_since(&self) -> Option<Monotonic> {
        self.pinged_at.max(self.heartbeat_at).filter(|_| self.unanswered == 0)
    }

    fn silent_at(&self) -> Option<Monotonic> {
        self.quiet_since().filter(|_| self.evidence.is_none()).map(|since| since.plus_ms(self.limit_ms))
    }

    /// When a failed probe counts. A proxy or a connection limit at a broker's listener may have caused it, so a broker
    /// is alive while its heartbeats arrive.
    fn closing_at(&self) -> Option<Monotonic> {
        let closed_at =
            self.closed_at.filter(|_| self.has_failed_probe && self.evidence == Some(Evidence::Disconnected))?;
        match (self.pinged_at, self.heartbeat_at) {
            (None, Some(_)) => self.quiet_since().map(|since| since.plus_ms(HEARTBEAT_OVERDUE_MS)),
            _ => Some(closed_at),
        }
    }

    fn close_if_due(&mut self, now: Monotonic) {
        if self.closing_at().is_some_and(|at| now >= at) {
            (self.evidence, self.unused_since) = (Some(Evidence::Closed), Some(now));
            (self.pinged_at, self.heartbeat_at) = (None, None);
        }
    }

    fn trust(&mut self, session_ms: u64, now: Monotonic) {
        // After a whole session, Kafka's rule would have fenced the broker too.
        let is_early = self.quiet_since().is_some_and(|since| now < since.plus_ms(session_ms));
        if self.evidence == Some(Evidence::Silent) && is_early {
            (self.limit_ms, self.limit_changed_at) = ((self.limit_ms * 2).min(session_ms), now);
        }
        (self.evidence, self.unused_since) = (None, None);
    }
}

/// See the module. It has one entry for each registered broker and each voter.
#[derive(Debug)]
pub struct Detector {
    session_ms: u64,
    peers: BTreeMap<NodeId, Peer>,
    /// Since when this node is the active controller, which gets the heartbeats.
    active_since: Option<Monotonic>,
}

impl Detector {
    #[must_use]
    pub fn new(session_ms: u64) -> Self {
        Self { session_ms, peers: BTreeMap::new(), active_since: None }
    }

    /// The silence that counts as evidence against a node which was never suspected in error.
    #[must_use]
    pub fn silence_ms(&self) -> u64 {
        (self.session_ms / SILENCES_PER_SESSION).max(SILENCE_MS_MIN)
    }

    /// The silence that now counts as evidence against this node.
    #[must_use]
    pub fn silence_ms_of(&self, node: NodeId) -> u64 {
        self.peers.get(&node).map_or(self.silence_ms(), |peer| peer.limit_ms)
    }

    /// Sets the other nodes. A new broker epoch means a new process, which inherits no evidence.
    pub fn set_peers(&mut self, peers: &BTreeMap<NodeId, BrokerEpoch>) {
        let limit_ms = self.silence_ms();
        self.peers.retain(|id, peer| peers.get(id) == Some(&peer.broker_epoch));
        for (id, broker_epoch) in peers {
            self.peers.entry(*id).or_insert(Peer {
                broker_epoch: *broker_epoch,
                evidence: None,
                reported: None,
                unused_since: None,
                pinged_at: None,
                heartbeat_at: None,
                unanswered: 0,
                closed_at: None,
                has_failed_probe: false,
                limit_ms,
                limit_changed_at: Monotonic(0),
            });
        }
    }

    /// This node has become the active controller, or is it no longer. A broker owes it heartbeats from its first on.
    pub fn set_active_since(&mut self, since: Option<Monotonic>) {
        self.active_since = since;
        for peer in self.peers.values_mut() {
            peer.heartbeat_at = None;
            if peer.pinged_at.is_none() && peer.evidence == Some(Evidence::Silent) {
                (peer.evidence, peer.unused_since) = (None, None);
            }
        }
    }

    /// A node has answered a ping. `is_frequent` says that silence from now on is evidence.
    pub fn answered(&mut self, node: NodeId, is_frequent: bool, now: Monotonic) {
        let Some(peer) = self.peers.get_mut(&node) else { return };
        // A rare ping does not make up for missing heartbeats.
        if is_frequent || peer.heartbeat_at.is_none() || peer.evidence != Some(Evidence::Silent) {
            peer.trust(self.session_ms, now);
        }
        peer.pinged_at = is_frequent.then_some(now);
    }

    /// A node has closed a connection on which it had answered.
    pub fn disconnected(&mut self, node: NodeId, now: Monotonic) {
        if let Some(peer) = self.peers.get_mut(&node) {
            (peer.evidence, peer.closed_at, peer.unused_since) = (Some(Evidence::Disconnected), Some(now), None);
            peer.has_failed_probe = false;
        }
    }

    /// That node does not answer on a new connection.
    pub fn probe_failed(&mut self, node: NodeId, now: Monotonic) {
        if let Some(peer) = self.peers.get_mut(&node) {
            peer.has_failed_probe = true;
            peer.close_if_due(now);
        }
    }

    /// A heartbeat has arrived. [`heartbeat_answered`](Self::heartbeat_answered) must follow.
    pub fn heartbeat_arrived(&mut self, node: NodeId, epoch: BrokerEpoch, is_frequent: bool, now: Monotonic) {
        let Some(peer) = self.peers.get_mut(&node).filter(|peer| peer.broker_epoch == epoch) else { return };
        peer.closed_at.take_if(|at| now >= at.plus_ms(LATE_HEARTBEAT_MS_MAX));
        if peer.closed_at.is_none() || peer.evidence.is_none() {
            peer.trust(self.session_ms, now);
            peer.heartbeat_at = (is_frequent && self.active_since.is_some()).then_some(now);
        }
        peer.unanswered += 1;
    }

    pub fn heartbeat_answered(&mut self, node: NodeId, epoch: BrokerEpoch, now: Monotonic) {
        if let Some(peer) = self.peers.get_mut(&node).filter(|peer| peer.broker_epoch == epoch) {
            peer.unanswered = peer.unanswered.saturating_sub(1);
            peer.heartbeat_at = peer.heartbeat_at.map(|_| now);
        }
    }

    /// Finds the nodes that have fallen silent, and returns the time of the next check.
    pub fn check(&mut self, now: Monotonic) -> Monotonic {
        let (least_ms, session_ms) = (self.silence_ms(), self.session_ms);
        // If several brokers are quiet, the network or this node is the likelier cause. Their sessions then decide.
        let is_quiet = |since: &Monotonic| (since.plus_ms(least_ms / 2)..since.plus_ms(session_ms)).contains(&now);
        let brokers = self.peers.values().filter(|peer| peer.broker_epoch != BrokerEpoch::NONE);
        let quiet = brokers.filter_map(Peer::quiet_since).filter(is_quiet).count();
        for peer in self.peers.values_mut() {
            peer.close_if_due(now);
            peer.closed_at.take_if(|at| peer.evidence.is_none() && now >= at.plus_ms(session_ms));
            if peer.silent_at().is_some_and(|at| now >= at) {
                (peer.evidence, peer.unused_since) = (Some(Evidence::Silent), (quiet == 1).then_some(now));
            } else if now >= peer.limit_changed_at.plus_ms(SILENCE_RECOVERY_MS) {
                (peer.limit_ms, peer.limit_changed_at) = ((peer.limit_ms / 2).max(least_ms), now);
            }
        }
        let due = self.peers.values().filter_map(|peer| peer.silent_at().or(peer.closing_at()));
        due.fold(now.plus_ms(LIVENESS_INTERVAL_MS), Ord::min)
    }

    /// The opinions that have changed since the last call.
    pub fn take_changes(&mut self) -> Vec<Suspicion> {
        let changed = self.peers.iter_mut().filter(|(_, peer)| peer.reported != peer.evidence);
        Vec::from_iter(changed.map(|(node, peer)| {
            peer.reported = peer.evidence;
            Suspicion { node: *node, broker_epoch: peer.broker_epoch, evidence: peer.evidence }
        }))
    }

    /// A broker that the active controller should fence. The evidence may be older than its election.
    pub fn take_lost(&mut self, now: Monotonic) -> Option<Suspicion> {
        self.peers.iter_mut().find_map(|(node, peer)| {
            peer.unused_since.take().filter(|since| now < since.plus_ms(self.session_ms))?;
            Some(Suspicion { node: *node, broker_epoch: peer.broker_epoch, evidence: peer.evidence })
        })
    }

    /// Whether the process of a registration seems to have ended, so that its successor need not wait.
    #[must_use]
    pub fn has_ended(&self, node: NodeId, epoch: BrokerEpoch, is_frequent: bool, now: Monotonic) -> bool {
        self.peers.get(&node).filter(|peer| peer.broker_epoch == epoch).is_some_and(|peer| {
            // Pings say nothing here, because the successor answers them.
            let heard_at = peer.heartbeat_at.or(self.active_since).filter(|_| is_frequent && peer.unanswered == 0);
            peer.closed_at.is_some() || heard_at.is_some_and(|at| now >= at.plus_ms(peer.limit_ms))
        })
    }
}
