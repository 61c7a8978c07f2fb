//! The states of nodes, and the operations that the controller carries out.
//!
//! They are settings of all brokers, so Kafka keeps them unread, and any other broker shows them.

use std::collections::BTreeSet;
use std::ops::Bound;

use super::image::{ConfigOverrides, ConfigResource, ConfigResourceKind, MetadataImage, SupportedFeature};
use super::records::MetadataRecord;
use crate::base::{NodeId, Uuid};
use crate::compact::CompactCollect;
use crate::limits::MOVE_BYTES_PER_SECOND;
use crate::protocol::records::RegisterControllerRecord;

pub const PREFIX: &str = "corelane.operation.";
/// The id of the running balance. Deleting it cancels the balance.
pub const BALANCE: &str = "corelane.operation.balance";
/// The id of the last balance that has reached its goal.
pub const BALANCED: &str = "corelane.operation.balanced";
/// The topics that the running balance leaves alone, separated by commas.
pub const EXCLUDED: &str = "corelane.operation.excluded.topics";
/// Set for [`BalanceOutcome::LackedRoom`].
pub const LACKED_ROOM: &str = "corelane.operation.lacked.room";
/// Set for [`BalanceOutcome::SparedDisks`].
const SPARED_DISKS: &str = "corelane.operation.spared.disks";
/// Bytes a second at which each broker receives the copies of a balance or a removal.
pub const RATE: &str = "corelane.operation.rate";
/// Why a balance or a removal waits, and the remedy. This sentence is only displayed.
pub const STALL: &str = "corelane.operation.stall";
/// The field of a node that holds its [`NodeState`].
pub const STATE: &str = "state";
/// With a node id: the directories and processes of removed nodes that had this id.
pub const REMOVED_PREFIX: &str = "corelane.operation.removed.";
const NODE_PREFIX: &str = "corelane.operation.node.";

/// A node with this feature in its registration acts on these settings. No level is ever finalized.
pub const FEATURE: &str = "corelane.operations";
/// A node with a lower version of the feature counts as one without it.
const VERSION: i16 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeState {
    Active,
    Maintenance,
    Leaving,
}

impl NodeState {
    /// The value of its setting. An active node has no setting.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Active => "active",
            Self::Maintenance => "maintenance",
            Self::Leaving => "leaving",
        }
    }
}

/// How a balance has ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum BalanceOutcome {
    #[default]
    Even,
    /// It would have moved more, had all brokers had room.
    LackedRoom,
    /// The copies would have fitted, but would have left some disk fuller than a balance allows.
    SparedDisks,
}

impl BalanceOutcome {
    /// The records that store it.
    #[must_use]
    pub fn records(self) -> [MetadataRecord; 2] {
        let flag = |name: &str, outcome: Self| record(name, (self == outcome).then_some("true"));
        [flag(LACKED_ROOM, Self::LackedRoom), flag(SPARED_DISKS, Self::SparedDisks)]
    }
}

/// The name of a setting that ends with the node's registration.
#[must_use]
pub fn node_key(id: NodeId, field: &str) -> String {
    format!("{NODE_PREFIX}{id}.{field}")
}

#[must_use]
pub fn parse_node_key(name: &str) -> Option<(NodeId, &str)> {
    let (text, field) = name.strip_prefix(NODE_PREFIX)?.split_once('.')?;
    let id = text.parse::<i32>().ok().filter(|id| *id >= 0 && id.to_string() == text)?;
    Some((NodeId(id), field))
}

#[must_use]
pub fn removed_key(id: NodeId) -> String {
    format!("{REMOVED_PREFIX}{id}")
}

/// The record that sets or deletes one of these settings.
#[must_use]
pub fn record(name: &str, value: Option<&str>) -> MetadataRecord {
    MetadataRecord::config(&all_brokers(), name, value)
}

#[must_use]
pub fn feature() -> SupportedFeature {
    SupportedFeature { name: FEATURE.into(), min_supported_version: 0, max_supported_version: VERSION }
}

fn all_brokers() -> ConfigResource {
    ConfigResource { kind: ConfigResourceKind::BROKER, name: String::new() }
}

/// Reads the operations from the settings of all brokers.
#[derive(Clone, Copy, Debug)]
pub struct Operations<'a>(pub &'a ConfigOverrides);

impl<'a> Operations<'a> {
    #[must_use]
    pub fn get(self, name: &str) -> Option<&'a str> {
        self.0.get(name).map(String::as_str)
    }

    #[must_use]
    pub fn state(self, id: NodeId) -> NodeState {
        let stored = self.get(&node_key(id, STATE));
        let mut states = [NodeState::Maintenance, NodeState::Leaving].into_iter();
        states.find(|state| stored == Some(state.name())).unwrap_or(NodeState::Active)
    }

    /// The settings of single nodes, each as node, field and value.
    pub fn of_nodes(self) -> impl Iterator<Item = (NodeId, &'a str, &'a str)> {
        let from_first = self.0.range::<str, _>((Bound::Included(NODE_PREFIX), Bound::Unbounded));
        let settings = from_first.take_while(|(name, _)| name.starts_with(NODE_PREFIX));
        settings.filter_map(|(name, value)| parse_node_key(name).map(|(id, field)| (id, field, value.as_str())))
    }

    /// Active nodes are not stored, so none is listed.
    #[must_use]
    pub fn nodes_in(self, state: NodeState) -> Vec<NodeId> {
        let found = self.of_nodes().filter(|(_, field, value)| *field == STATE && *value == state.name());
        found.map(|(id, ..)| id).collect()
    }

    #[must_use]
    pub fn is_balancing(self) -> bool {
        self.0.contains_key(BALANCE)
    }

    /// The outcome of the balance that [`BALANCED`] names.
    #[must_use]
    pub fn balance_outcome(self) -> BalanceOutcome {
        match (self.get(LACKED_ROOM), self.get(SPARED_DISKS)) {
            (Some(_), _) => BalanceOutcome::LackedRoom,
            (None, Some(_)) => BalanceOutcome::SparedDisks,
            (None, None) => BalanceOutcome::Even,
        }
    }

    #[must_use]
    pub fn excluded_topics(self) -> BTreeSet<&'a str> {
        self.get(EXCLUDED).unwrap_or_default().split(',').map(str::trim).filter(|name| !name.is_empty()).collect_set()
    }

    /// Whether a balance or a removal runs.
    #[must_use]
    pub fn is_moving(self) -> bool {
        self.is_balancing() || !self.nodes_in(NodeState::Leaving).is_empty()
    }

    /// The throttle of new replicas. It ends with the last operation.
    #[must_use]
    pub fn rate(self) -> Option<u64> {
        self.is_moving().then(|| self.get(RATE).and_then(|text| text.parse().ok()).unwrap_or(MOVE_BYTES_PER_SECOND))
    }

    /// Whether one of these directories or processes was removed with node `id`. A new node may take that id.
    #[must_use]
    pub fn is_removed(self, id: NodeId, parts: &[Uuid]) -> bool {
        let removed = self.get(&removed_key(id));
        removed.is_some_and(|removed| parts.iter().any(|part| removed.contains(&part.to_string())))
    }
}

impl MetadataImage {
    #[must_use]
    pub fn operations(&self) -> Operations<'_> {
        static NONE: ConfigOverrides = ConfigOverrides::new();
        Operations(self.config(&all_brokers()).map_or(&NONE, |settings| &**settings))
    }

    #[must_use]
    pub fn controller(&self, id: NodeId) -> Option<&RegisterControllerRecord> {
        self.controllers.get(&id).map(|controller| &**controller)
    }

    /// Whether that node has registered [`FEATURE`].
    #[must_use]
    pub fn knows_operations(&self, id: NodeId) -> bool {
        self.operations_version(id) >= Some(VERSION)
    }

    /// Whether that node can take part in a balance.
    #[must_use]
    pub fn can_balance(&self, id: NodeId) -> bool {
        self.knows_operations(id) || self.is_single_with_disks(id)
    }

    /// A single node registers no controller and no feature, but it balances its disks.
    fn is_single_with_disks(&self, id: NodeId) -> bool {
        self.controllers().next().is_none() && self.broker(id).is_some_and(|broker| broker.log_dirs.len() > 1)
    }

    fn operations_version(&self, id: NodeId) -> Option<i16> {
        Some(match self.broker(id) {
            Some(broker) => broker.features.iter().find(|it| it.name == FEATURE)?.max_supported_version,
            None => self.controller(id)?.features.iter().find(|it| it.name == FEATURE)?.max_supported_version,
        })
    }

    /// Kafka 4.3 has no record that unregisters a controller, so that of a removed node stays in the image.
    #[must_use]
    pub fn is_controller_removed(&self, id: NodeId) -> bool {
        self.controller(id).is_some_and(|it| self.operations().is_removed(id, &[it.incarnation_id]))
    }

    /// The number of registered brokers that are not leaving.
    #[must_use]
    pub fn staying_brokers(&self) -> usize {
        let leaving = self.operations().nodes_in(NodeState::Leaving);
        self.brokers.keys().filter(|id| !leaving.contains(id)).count()
    }
}
