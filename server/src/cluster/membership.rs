//! The state of a broker's membership in its cluster.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;

use corelane_core::base::{BrokerEpoch, NodeId, Offset, Uuid};
use corelane_core::config::ClusterConfig;
use corelane_core::limits::{CONTROLLER_TIMEOUT_MS, METADATA_WARNINGS_MAX};
use corelane_core::protocol::KafkaString;
use corelane_core::protocol::messages::{AlterPartitionRequest, AlterPartitionResponse, BrokerHeartbeatResponse};

use super::controllers::{ControllerChannel, QuorumLeader};
use super::isr_changes::IsrChanges;
use super::topic_creation::TopicCreations;
use crate::inter_node::access::NodeAccess;
use crate::shard::errors::{ChangeError, Changed};
use crate::storage::files::log_directories::LogDirectories;
use crate::sys::Sys;
use crate::task_sync::Signal;

/// The membership state and the channels to the controllers, on shard 0.
pub(crate) struct Cluster<S: Sys> {
    pub(super) config: ClusterConfig,
    pub(super) leader: Rc<QuorumLeader>,
    /// The certificates and the login for new connections to the controllers.
    pub(crate) access: Rc<RefCell<NodeAccess>>,
    /// Epoch of this broker's registration; −1 before there is one.
    pub(super) broker_epoch: Cell<BrokerEpoch>,
    /// First offset of the metadata log that not every shard has applied.
    pub(super) published_end: Cell<Offset>,
    /// Raised when `published_end` moves.
    pub(super) published: Signal,
    pub(super) lifecycle: Lifecycle,
    /// Failed data directories. The controllers elect no leader in them.
    pub(super) offline: RefCell<BTreeSet<Uuid>>,
    /// For forwarded requests, and for this broker's requests that have no channel of their own.
    pub(super) requests: ControllerChannel<S>,
    /// For changes of in-sync replicas, which producers wait for.
    alter_partition: ControllerChannel<S>,
    isr_changes: IsrChanges,
    /// For blocks of producer ids, which new producers wait for.
    pub(super) producer_ids: ControllerChannel<S>,
    pub(super) creations: TopicCreations,
    /// The reasons that were logged since the metadata log was last followed.
    warned: RefCell<BTreeSet<String>>,
    fault: RefCell<Option<String>>,
    failed: Signal,
}

impl<S: Sys> Cluster<S> {
    pub(crate) fn new(sys: &S, node: NodeId, config: ClusterConfig, access: &NodeAccess) -> Rc<Self> {
        let (leader, access) = (Rc::default(), Rc::new(RefCell::new(access.clone())));
        Rc::new(Self {
            config,
            broker_epoch: Cell::new(BrokerEpoch(-1)),
            published_end: Cell::new(Offset(0)),
            published: Signal::default(),
            lifecycle: Lifecycle::default(),
            offline: RefCell::default(),
            requests: ControllerChannel::new(sys, node, &leader, &access),
            alter_partition: ControllerChannel::new(sys, node, &leader, &access),
            isr_changes: IsrChanges::default(),
            producer_ids: ControllerChannel::new(sys, node, &leader, &access),
            creations: TopicCreations::default(),
            warned: RefCell::default(),
            fault: RefCell::default(),
            failed: Signal::default(),
            leader,
            access,
        })
    }

    /// Sends ISR changes to the controllers.
    pub(crate) async fn alter_partition(&self, request: AlterPartitionRequest) -> Changed<AlterPartitionResponse> {
        let send = async |request: &AlterPartitionRequest| {
            let answered = self.alter_partition.call(request, CONTROLLER_TIMEOUT_MS, |response| response.error_code);
            answered.await.map_err(|error| ChangeError::Unanswered(error.into()))
        };
        self.isr_changes.call(request, send).await
    }

    /// Triggers an immediate heartbeat when a data directory has failed or recovered.
    pub(crate) fn check_directories(&self, directories: &LogDirectories) {
        let failing: BTreeSet<Uuid> = directories.failing().map(|directory| directory.id).collect();
        if *self.offline.borrow() == failing {
            return;
        }
        for directory in directories.failing().filter(|directory| !self.offline.borrow().contains(&directory.id)) {
            let path = directory.path.display();
            tracing::error!(%path, "this data directory takes no records; other brokers lead its partitions until it does");
        }
        *self.offline.borrow_mut() = failing;
        self.lifecycle.changed.raise();
    }

    /// Epoch of this broker's registration.
    pub(crate) fn broker_epoch(&self) -> BrokerEpoch {
        self.broker_epoch.get()
    }

    pub(super) fn bootstrap_address(&self, nth: usize) -> (KafkaString, u16) {
        let servers = &self.config.bootstrap_servers;
        let (host, port) = &servers[nth % servers.len()];
        (KafkaString::copied(host), *port)
    }

    /// Ends the membership after an error that needs an operator.
    pub(crate) fn fail(&self, why: String) {
        tracing::error!(%why, "this broker leaves the cluster");
        *self.fault.borrow_mut() = Some(why);
        self.failed.raise();
    }

    /// Resolves with the reason once [`fail`](Self::fail) was called.
    pub(crate) async fn failure(&self) -> String {
        loop {
            let failed = self.failed.next();
            if let Some(why) = self.fault.borrow().clone() {
                return why;
            }
            failed.await;
        }
    }

    /// Warns that the metadata log cannot be followed, once for each reason.
    pub(super) fn note_not_followed(&self, what: &str, why: String) {
        let mut warned = self.warned.borrow_mut();
        if warned.len() < METADATA_WARNINGS_MAX && warned.insert(why.clone()) {
            tracing::warn!(error = %why, "{what}; trying again");
        }
        self.leader.trouble.replace(Some(why));
    }

    pub(super) fn note_followed(&self) {
        if self.leader.trouble.take().is_some() {
            self.warned.borrow_mut().clear();
            tracing::info!("the controllers can be reached");
        }
    }

    pub(super) fn note_published(&self, end: Offset) {
        if self.published_end.replace(end) != end {
            self.published.raise();
        }
    }

    /// Resolves when every shard knows the metadata up to that offset.
    pub(super) async fn published_beyond(&self, offset: Offset) {
        loop {
            let published = self.published.next();
            if self.published_end.get() > offset {
                return;
            }
            published.await;
        }
    }
}

/// The state that a broker requests in its heartbeats.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum DesiredState {
    /// The broker is starting.
    #[default]
    Fenced,
    /// The broker is ready to lead partitions.
    Unfenced,
    /// The broker requests a controlled shutdown.
    ShutDown,
}

/// The desired state of this broker, and whether the controllers have granted it.
#[derive(Default)]
pub(super) struct Lifecycle {
    pub(super) desired: Cell<DesiredState>,
    pub(super) is_granted: Cell<bool>,
    /// Raised when the desired state has changed or was granted.
    pub(super) changed: Signal,
}

impl Lifecycle {
    /// Sets the desired state, and triggers an immediate heartbeat.
    pub(super) fn request(&self, desired: DesiredState) {
        self.desired.set(desired);
        self.is_granted.set(false);
        self.changed.raise();
    }

    /// Resolves when the controllers have granted the desired state.
    pub(super) async fn granted(&self) {
        loop {
            let changed = self.changed.next();
            if self.is_granted.get() {
                return;
            }
            changed.await;
        }
    }

    pub(super) fn on_heartbeat_response(&self, requested: DesiredState, response: &BrokerHeartbeatResponse) {
        let is_granted = match requested {
            DesiredState::Fenced => true,
            DesiredState::Unfenced => !response.is_fenced,
            DesiredState::ShutDown => response.should_shut_down,
        };
        if requested == self.desired.get() && is_granted && !self.is_granted.replace(true) {
            self.changed.raise();
        }
    }
}
