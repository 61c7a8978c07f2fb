//! The state of a broker's membership in its cluster.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::atomic::Ordering;

use corelane_core::base::{BrokerEpoch, Uuid};
use corelane_core::compact::CompactCollect;
use corelane_core::limits::CONTROLLER_TIMEOUT_MS;
use corelane_core::metadata::ConfigResourceKind;
use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use corelane_core::protocol::messages::{
    AlterPartitionRequest, AlterPartitionResponse, BrokerHeartbeatResponse, IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
};

use super::controllers::ControllerChannel;
use super::drains::Departures;
use super::forwarding::Forwarding;
use super::isr_changes::IsrChanges;
use super::topic_creation::TopicCreations;
use crate::catalog::Catalog;
use crate::failover::Failover;
use crate::quorum::Quorum;
use crate::shard::errors::Changed;
use crate::shard::{Shard, ShardSys};
use crate::storage::{LogDirectories, PartitionKey};
use crate::task_sync::{GroupCommit, Signal};

/// The membership state and the channels to the controllers, on the control thread.
pub(crate) struct Cluster<S: ShardSys> {
    pub(super) quorum: Rc<Quorum<S>>,
    pub(super) failover: Rc<Failover<S>>,
    /// Epoch of this broker's registration; −1 before there is one.
    pub(super) broker_epoch: Cell<BrokerEpoch>,
    pub(super) lifecycle: Lifecycle,
    /// Failed data directories. The controllers elect no leader in them.
    pub(super) offline: RefCell<BTreeSet<Uuid>>,
    /// The number of data directories below their floor, at the last check.
    below_floor: Cell<usize>,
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
    departures: Departures,
    /// For blocks of producer ids, which new producers wait for.
    pub(super) producer_ids: ControllerChannel<S>,
    /// For the high watermark of the metadata log, which consumers wait for.
    pub(super) high_watermarks: ControllerChannel<S>,
    pub(super) catch_up_rounds: GroupCommit,
    /// The outcome of the last of those rounds.
    pub(super) has_caught_up: Cell<bool>,
    pub(super) creations: TopicCreations,
}

impl<S: ShardSys> Cluster<S> {
    pub(crate) fn new(shard: &Shard<S>, quorum: &Rc<Quorum<S>>, failover: &Rc<Failover<S>>) -> Rc<Self> {
        let channel = || {
            ControllerChannel::new(
                &shard.sys,
                shard.settings.config.node_id,
                &quorum.leader,
                &shard.settings.access.controllers,
            )
        };
        Rc::new(Self {
            quorum: Rc::clone(quorum),
            failover: Rc::clone(failover),
            broker_epoch: Cell::new(BrokerEpoch::NONE),
            lifecycle: Lifecycle::default(),
            offline: RefCell::default(),
            below_floor: Cell::new(0),
            leaderless: RefCell::default(),
            forwarding: Forwarding::new(&shard.sys, channel),
            requests: channel(),
            heartbeats: channel(),
            alter_partition: channel(),
            isr_changes: IsrChanges::default(),
            departures: Departures::default(),
            producer_ids: channel(),
            high_watermarks: channel(),
            catch_up_rounds: GroupCommit::default(),
            has_caught_up: Cell::new(false),
            creations: TopicCreations::default(),
        })
    }

    /// Sends ISR changes to the controllers.
    pub(crate) async fn alter_partition(
        &self,
        shard: &Shard<S>,
        mut request: AlterPartitionRequest,
    ) -> Changed<AlterPartitionResponse> {
        self.departures.withhold(shard, &mut request).await;
        if request.topics.is_empty() {
            return Ok(AlterPartitionResponse::default());
        }
        let send = async |request: &AlterPartitionRequest| {
            self.alter_partition.decide(shard, request, CONTROLLER_TIMEOUT_MS, |response| response.error_code).await
        };
        self.isr_changes.call(request, send).await
    }

    /// Applies `cordoned.log.dirs`, and triggers an immediate heartbeat if it has changed.
    pub(crate) fn apply_cordons(&self, shard: &Shard<S>, catalog: &Catalog) {
        for (_, directory) in shard.directories().of_partitions().filter(|_| catalog.broker.is_broker) {
            let mut cordons = shard.settings.log_directories.iter().zip(catalog.broker.cordons());
            let is_cordoned = cordons.any(|(path, is_cordoned)| is_cordoned && *path == directory.path);
            if directory.shared.is_cordoned.swap(is_cordoned, Ordering::Relaxed) != is_cordoned {
                tracing::info!(path = %directory.path.display(), is_cordoned, "cordon of a data directory changed");
                self.lifecycle.changed.raise();
            }
        }
    }

    /// Sets one setting of all brokers, and logs a failure. Returns whether it is stored.
    pub(crate) async fn store_setting(&self, name: &str, value: &str) -> bool {
        let value = Some(value.to_owned().into());
        let configs = vec![AlterableConfig { name: name.to_owned().into(), value, ..Default::default() }];
        let all = AlterConfigsResource { resource_type: ConfigResourceKind::BROKER.0, configs, ..Default::default() };
        let request = IncrementalAlterConfigsRequest { resources: vec![all], validate_only: false };
        let error_of =
            |it: &IncrementalAlterConfigsResponse| it.responses.first().map_or(ErrorCode::NONE, |it| it.error_code);
        let error = match self.requests.call(&request, CONTROLLER_TIMEOUT_MS, error_of).await {
            Ok(response) if error_of(&response).is_none() => return true,
            Ok(response) => error_of(&response).to_string(),
            Err(error) => error.to_string(),
        };
        tracing::warn!(setting = name, error, "the controller has not stored a setting");
        false
    }

    /// Triggers an immediate heartbeat when a data directory has failed, reached its floor or recovered.
    pub(crate) fn check_directories(&self, directories: &LogDirectories) {
        let below_floor = directories.all().iter().filter(|directory| directory.is_below_floor()).count();
        if self.below_floor.replace(below_floor) != below_floor {
            self.lifecycle.changed.raise();
        }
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
