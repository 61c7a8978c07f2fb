//! The state of a broker's membership in its cluster.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;

use corelane_core::base::{BrokerEpoch, Uuid};
use corelane_core::compact::CompactCollect;
use corelane_core::limits::CONTROLLER_TIMEOUT_MS;
use corelane_core::protocol::messages::{AlterPartitionRequest, AlterPartitionResponse, BrokerHeartbeatResponse};

use super::controllers::ControllerChannel;
use super::forwarding::Forwarding;
use super::isr_changes::IsrChanges;
use super::topic_creation::TopicCreations;
use crate::failover::Failover;
use crate::quorum::Quorum;
use crate::shard::errors::Changed;
use crate::shard::{Shard, ShardSys};
use crate::storage::PartitionKey;
use crate::storage::files::log_directories::LogDirectories;
use crate::task_sync::Signal;

/// The membership state and the channels to the controllers, on the control thread.
pub(crate) struct Cluster<S: ShardSys> {
    pub(super) quorum: Rc<Quorum<S>>,
    pub(super) failover: Rc<Failover<S>>,
    /// Epoch of this broker's registration; −1 before there is one.
    pub(super) broker_epoch: Cell<BrokerEpoch>,
    pub(super) lifecycle: Lifecycle,
    /// Failed data directories. The controllers elect no leader in them.
    pub(super) offline: RefCell<BTreeSet<Uuid>>,
    /// The replicated partitions of this broker that have no leader.
    pub(super) leaderless: RefCell<BTreeSet<PartitionKey>>,
    pub(super) forwarding: Forwarding<S>,
    /// For this broker's requests that have no channel of their own.
    pub(super) requests: ControllerChannel<S>,
    /// For heartbeats, which nothing else may delay.
    pub(super) heartbeats: ControllerChannel<S>,
    /// For changes of in-sync replicas, which producers wait for.
    alter_partition: ControllerChannel<S>,
    isr_changes: IsrChanges,
    /// For blocks of producer ids, which new producers wait for.
    pub(super) producer_ids: ControllerChannel<S>,
    pub(super) creations: TopicCreations,
}

impl<S: ShardSys> Cluster<S> {
    pub(crate) fn new(shard: &Shard<S>, quorum: &Rc<Quorum<S>>, failover: &Rc<Failover<S>>) -> Rc<Self> {
        let channel =
            || ControllerChannel::new(&shard.sys, shard.settings.config.node_id, &quorum.leader, &quorum.access);
        Rc::new(Self {
            quorum: Rc::clone(quorum),
            failover: Rc::clone(failover),
            broker_epoch: Cell::new(BrokerEpoch::NONE),
            lifecycle: Lifecycle::default(),
            offline: RefCell::default(),
            leaderless: RefCell::default(),
            forwarding: Forwarding::new(&shard.sys, channel),
            requests: channel(),
            heartbeats: channel(),
            alter_partition: channel(),
            isr_changes: IsrChanges::default(),
            producer_ids: channel(),
            creations: TopicCreations::default(),
        })
    }

    /// Sends ISR changes to the controllers.
    pub(crate) async fn alter_partition(
        &self,
        shard: &Shard<S>,
        request: AlterPartitionRequest,
    ) -> Changed<AlterPartitionResponse> {
        let send = async |request: &AlterPartitionRequest| {
            self.alter_partition.decide(shard, request, CONTROLLER_TIMEOUT_MS, |response| response.error_code).await
        };
        self.isr_changes.call(request, send).await
    }

    /// Triggers an immediate heartbeat when a data directory has failed or recovered.
    pub(crate) fn check_directories(&self, directories: &LogDirectories) {
        let failing = directories.failing().map(|directory| directory.id).collect_set();
        if *self.offline.borrow() == failing {
            return;
        }
        for directory in directories.failing().filter(|directory| !self.offline.borrow().contains(&directory.id)) {
            let path = directory.path.display();
            tracing::error!(%path, "this data directory takes no records; other brokers lead its partitions until it does. Its disk is full, has failed or hangs");
        }
        *self.offline.borrow_mut() = failing;
        self.lifecycle.changed.raise();
    }

    /// Epoch of this broker's registration.
    pub(crate) fn broker_epoch(&self) -> BrokerEpoch {
        self.broker_epoch.get()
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
        if is_granted {
            self.grant(requested);
        }
    }

    /// Whether the start waits for the controllers to unfence this broker.
    pub(super) fn awaits_unfencing(&self) -> bool {
        self.desired.get() == DesiredState::Unfenced && !self.is_granted.get()
    }

    pub(super) fn grant(&self, requested: DesiredState) {
        if requested == self.desired.get() && !self.is_granted.replace(true) {
            self.changed.raise();
        }
    }
}
