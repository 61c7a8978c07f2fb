//! The facts about a cluster, from responses or from a node's own metadata.

use std::collections::BTreeMap;

use corelane_core::base::{NodeId, Offset, Timestamp};
use corelane_core::compact::CompactCollect;
use corelane_core::config::ConfigSource;
use corelane_core::metadata::{ConfigResource, ConfigResourceKind, MetadataImage};
use corelane_core::protocol::KafkaString;
use corelane_core::protocol::messages::describe_configs_request::DescribeConfigsResource;
use corelane_core::protocol::messages::{DescribeConfigsRequest, DescribeConfigsResponse, DescribeLogDirsResponse};

use super::{ClockOffset, Disk, NodeReport, Operations, Partitions, REPORT_KEY};

/// Tools set these on each broker for the time of a move. A default for all brokers is meant to stay.
const THROTTLES: [&str; 2] = ["leader.replication.throttled.rate", "follower.replication.throttled.rate"];

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Facts {
    pub now: Timestamp,
    pub brokers: BTreeMap<NodeId, Broker>,
    pub quorum: Quorum,
    /// The voters, if `controller.quorum.voters` fixes them.
    pub static_voters: Vec<NodeId>,
    pub partitions: Partitions,
    /// Whether any partition is being reassigned.
    pub is_moving: Option<bool>,
    pub hanging_transactions: Vec<HangingTransaction>,
}

/// A transaction that is open in a partition, and that no coordinator will end.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct HangingTransaction {
    pub topic: String,
    pub partition: i32,
    pub start: Offset,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Quorum {
    #[default]
    Unknown,
    /// No controller answers.
    Lost,
    Led {
        voters: usize,
        away: Vec<NodeId>,
    },
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum BrokerState {
    #[default]
    Up,
    /// The controllers take it for healthy, but it does not answer the reader.
    Silent,
    Fenced,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Broker {
    pub state: BrokerState,
    pub address: String,
    /// The failure of TLS or of the login, if that is why it is silent.
    pub rejection: Option<String>,
    pub report: Option<NodeReport>,
    pub clock: Option<ClockOffset>,
    pub disks: Vec<Disk>,
    /// It has answered [`request`], with or without a report.
    pub is_described: bool,
    /// It answers, but not when it is asked for its disks.
    pub has_silent_disks: bool,
    pub is_throttled: bool,
    /// It is no registered broker, but the node that collects the facts.
    pub is_unregistered: bool,
}

/// Asks a node for its report and its throttles. It must go to that node.
#[must_use]
pub fn request(node: NodeId) -> DescribeConfigsRequest {
    let resource = DescribeConfigsResource {
        resource_type: ConfigResourceKind::BROKER.0,
        resource_name: node.to_string().into(),
        configuration_keys: Some([REPORT_KEY, THROTTLES[0], THROTTLES[1]].map(KafkaString::from_static).to_vec()),
    };
    DescribeConfigsRequest { resources: vec![resource], ..Default::default() }
}

impl Broker {
    /// Takes the answer to [`request`].
    pub fn take_settings(&mut self, response: &DescribeConfigsResponse) {
        let Some(result) = response.results.first().filter(|result| result.error_code.is_none()) else { return };
        self.is_described = true;
        // Some releases of Kafka hide the values.
        let mut own = result.configs.iter().filter(|row| row.config_source == ConfigSource::DynamicBroker as i8);
        self.is_throttled = own.any(|row| THROTTLES.contains(&&*row.name));
        if let Some(report) = NodeReport::of(response) {
            self.take_report(report);
        }
    }

    fn take_report(&mut self, report: NodeReport) {
        if !report.disks.is_empty() {
            self.disks.clone_from(&report.disks);
        }
        self.report = Some(report);
    }

    /// Takes the disks from DescribeLogDirs, unless a report has them.
    pub fn take_directories(&mut self, response: &DescribeLogDirsResponse) {
        if !self.disks.is_empty() {
            return;
        }
        self.disks.extend(response.results.iter().map(|result| Disk {
            path: result.log_dir.to_string(),
            total_bytes: result.total_bytes.try_into().ok(),
            usable_bytes: result.usable_bytes.try_into().ok(),
            is_failing: !result.error_code.is_none(),
            is_cordoned: result.is_cordoned,
            ..Disk::default()
        }));
    }

    #[must_use]
    pub fn version(&self) -> Option<&str> {
        self.report.as_ref().map(|report| report.version.as_str())
    }

    /// Whether it knows that a node has been removed. The quorum's leader lists that one for some more minutes.
    #[must_use]
    pub fn knows_removal_of(&self, id: NodeId) -> bool {
        self.report.as_ref().is_some_and(|report| report.operations.removed.contains(&id))
    }

    pub(super) fn is_cordoned(&self) -> bool {
        !self.disks.is_empty() && self.disks.iter().all(|disk| disk.is_cordoned)
    }

    /// A disk that takes no records counts as fuller than any other.
    #[must_use]
    pub fn fullest_disk(&self) -> Option<&Disk> {
        self.disks.iter().max_by_key(|disk| (disk.has_failed(), disk.is_full(), disk.used_percent()))
    }
}

impl Facts {
    /// The facts that a node has without asking another.
    #[must_use]
    pub fn of_node(image: &MetadataImage, own: NodeReport, quorum: Quorum, now: Timestamp) -> Self {
        let mut facts = Self { now, quorum, is_moving: Some(false), ..Self::default() };
        for (id, registration) in &*image.brokers {
            let settings = image.config(&ConfigResource { kind: ConfigResourceKind::BROKER, name: id.to_string() });
            let broker = Broker {
                state: if registration.fenced { BrokerState::Fenced } else { BrokerState::Up },
                is_throttled: settings.is_some_and(|it| THROTTLES.iter().any(|name| it.contains_key(*name))),
                ..Broker::default()
            };
            facts.brokers.insert(*id, broker);
            facts.partitions.set_rack(*id, registration.rack.as_deref());
        }
        let unregistered = Broker { is_unregistered: true, ..Broker::default() };
        facts.brokers.entry(own.node_id).or_insert(unregistered).take_report(own);
        for topic in image.topics() {
            for (_, it) in topic.partitions() {
                let lacks =
                    |id: &NodeId| it.leader.is_none() || !(it.isr.contains(id) || it.adding_replicas.contains(id));
                let lacking: Vec<NodeId> = it.replicas.iter().copied().filter(lacks).collect();
                facts.partitions.add(&topic.name, it.leader.unwrap_or(NodeId::NONE), &it.replicas, &lacking);
                if !(it.adding_replicas.is_empty() && it.removing_replicas.is_empty()) {
                    facts.is_moving = Some(true);
                }
            }
        }
        facts
    }

    /// The operations as the first node with a report knows them.
    #[must_use]
    pub fn operations(&self) -> Option<&Operations> {
        self.brokers.values().find_map(|broker| Some(&broker.report.as_ref()?.operations))
    }

    /// Whether a finding depends on [`Self::is_moving`].
    #[must_use]
    pub fn needs_moves(&self) -> bool {
        self.partitions.has_shared_racks()
            || self.brokers.values().any(|broker| broker.is_throttled || broker.state == BrokerState::Fenced)
    }

    pub(super) fn is_leaving(&self, id: NodeId) -> bool {
        self.operations().is_some_and(|it| it.leaving.contains(&id))
    }

    /// Kafka's brokers prevent a balance and a removal.
    pub(super) fn has_older_broker(&self) -> bool {
        self.brokers.values().any(|broker| broker.is_described && broker.report.is_none())
    }

    /// Each node once, although a core-direct listener shows its shards as brokers.
    pub(super) fn nodes(&self) -> BTreeMap<NodeId, &Broker> {
        self.brokers.iter().map(|(id, it)| (it.report.as_ref().map_or(*id, |report| report.node_id), it)).collect_map()
    }
}
