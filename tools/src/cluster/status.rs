//! Collects the cluster's health from its brokers and controllers. Scripts parse the JSON and the standard error.

use corelane_client::{Destination, ErrorCode, admin};
use corelane_control::health::{self, BrokerState, Disk, Facts, Finding, NodeReport, findings};
use corelane_core::base::{NodeId, Uuid};
use corelane_core::compact::CompactSort;
use corelane_core::limits::DIRECTORY_PROBE_MS_MAX;
use corelane_core::protocol::messages::describe_cluster_response::DescribeClusterBroker;
use corelane_core::protocol::messages::describe_quorum_response::{PartitionData, ReplicaState};
use corelane_perf::report::wall_clock;
use serde::Serialize;
use serde_json::Value;

use super::describe_registered_brokers;
use super::hanging::hanging_transactions;
use super::quorum::{describe_quorum, is_away, lag, silence_ms};
use super::reassignment::moving;
use crate::support::admin::{Admin, numbers};
use crate::support::failure::Failure;
use crate::support::output::note;

/// The timeout for DescribeQuorum. A broker would keep looking for a controller for longer.
const QUORUM_TIMEOUT_MS: u64 = 10_000;
/// The time in which a broker must answer. With a hanging disk, it does so after its probe has given up.
const BROKER_TIMEOUT_MS: u64 = DIRECTORY_PROBE_MS_MAX + 1_000;
/// Only `--check` waits for more brokers that do not answer.
const SILENT_BROKERS_MAX: usize = 3;

#[derive(Default, Serialize)]
pub(crate) struct Status {
    pub(crate) cluster_id: String,
    pub(crate) controllers: Vec<Controller>,
    pub(crate) brokers: Vec<Broker>,
    /// Partitions that are under-replicated or have no leader.
    pub(crate) lacking: Vec<Lacking>,
    /// `None` if no controller answers.
    pub(crate) quorum: Option<Quorum>,
    /// The state and the disks of each broker, and its report if it gives one.
    nodes: Vec<Value>,
    findings: Vec<Value>,
    /// Partitions whose preferred replica is in sync, and does not lead.
    #[serde(skip)]
    pub(crate) displaced_leaders: usize,
    #[serde(skip)]
    pub(crate) facts: Facts,
}

#[derive(Serialize)]
pub(crate) struct Quorum {
    pub(crate) leader: i32,
    pub(crate) epoch: i32,
    high_watermark: i64,
    pub(crate) voters: Vec<Replica>,
    pub(crate) observers: Vec<Replica>,
}

/// A replica of the metadata log. Its lag and its silence are unknown until it has fetched from the present leader.
#[derive(Serialize)]
pub(crate) struct Replica {
    pub(crate) id: i32,
    directory_id: String,
    pub(crate) away: bool,
    pub(crate) lag: Option<i64>,
    pub(crate) silence_ms: Option<i64>,
}

#[derive(Serialize)]
pub(crate) struct Controller {
    pub(crate) id: i32,
    pub(crate) leads: bool,
    /// In records of the metadata log.
    pub(crate) lag: i64,
}

#[derive(Serialize)]
pub(crate) struct Broker {
    pub(crate) id: i32,
    host: String,
    port: i32,
    pub(crate) rack: Option<String>,
    pub(crate) fenced: bool,
    pub(crate) leads: usize,
    pub(crate) replicas: usize,
}

#[derive(Serialize)]
pub(crate) struct Lacking {
    pub(crate) topic: String,
    pub(crate) partition: i32,
    pub(crate) leader: Option<i32>,
    pub(crate) replicas: Vec<i32>,
    pub(crate) in_sync: Vec<i32>,
}

/// The output of `--json`. A missing quorum is one of its findings.
pub(crate) fn report(admin: &mut Admin) -> Result<serde_json::Value, Failure> {
    let mut status = describe_brokers(admin)?;
    drop(examine(admin, &mut status, false));
    Ok(serde_json::json!(status))
}

/// Completes the status. Returns the findings, and the outcome of asking the controllers.
pub(crate) fn examine(admin: &mut Admin, status: &mut Status, asks_all: bool) -> (Vec<Finding>, Result<(), Failure>) {
    ask_brokers(admin, &mut status.facts, asks_all);
    ask_coordinators(admin, &mut status.facts);
    // This goes last, because an unanswered request blocks its connection.
    let quorum_result = ask_controllers(admin, status);
    let found = findings(&status.facts);
    status.findings = found.iter().map(Finding::to_json).collect();
    status.nodes = status.facts.brokers.keys().map(|id| node_json(&status.facts, *id)).collect();
    (found, quorum_result)
}

fn ask_brokers(admin: &mut Admin, facts: &mut Facts, asks_all: bool) {
    let (mut silent, mut undescribed) = (0, Vec::new());
    for (&id, broker) in facts.brokers.iter_mut().filter(|(_, broker)| broker.state == BrokerState::Up) {
        if silent == SILENT_BROKERS_MAX && !asks_all {
            note(format!("corelane: {silent} brokers do not answer, so those from {id} on are asked only by --check"));
            break;
        }
        admin.within(BROKER_TIMEOUT_MS, |admin| ask_broker(admin, id, broker));
        if broker.state == BrokerState::Silent {
            silent += 1;
        } else if !broker.is_described && !broker.has_silent_disks {
            undescribed.push(id.to_string());
        }
    }
    if !undescribed.is_empty() {
        note(format!(
            "corelane: the versions, certificates and throttles of these brokers are not checked: {}. \
             They did not answer, or you lack the right DescribeConfigs on the cluster.",
            undescribed.join(", ")
        ));
    }
}

fn ask_broker(admin: &mut Admin, id: NodeId, broker: &mut health::Broker) {
    // A broker with a wrong address still reaches the controllers, so they take it for healthy.
    if let Err(failure) = admin.probe(id) {
        broker.rejection = failure.is_rejection().then(|| failure.to_string());
        broker.state = BrokerState::Silent;
        return;
    }
    let sent = wall_clock();
    if let Ok(response) = admin.call(Destination::Node(id), health::request(id)) {
        broker.take_settings(&response);
        broker.compare_clock(sent, wall_clock());
    }
    if broker.disks.is_empty() {
        match admin.run(admin::describe_log_dirs(Destination::Node(id), Some(Vec::new()))) {
            Ok(response) if response.error_code.is_none() => broker.take_directories(&response),
            Ok(response) => {
                note(format!("corelane: the disks of broker {id} are not checked: {}", response.error_code))
            }
            Err(_) => broker.has_silent_disks = true,
        }
    }
}

/// Leaves the transactions out if a broker would let the requests time out.
fn ask_coordinators(admin: &mut Admin, facts: &mut Facts) {
    if facts.brokers.values().any(|broker| broker.state == BrokerState::Silent || broker.has_silent_disks) {
        return;
    }
    match admin.within(BROKER_TIMEOUT_MS, hanging_transactions) {
        Ok(found) => facts.hanging_transactions = found,
        Err(failure) => note(format!("corelane: the open transactions are not checked: {failure}")),
    }
}

/// The state as the controllers see it. A broker that does not answer this command has a finding instead.
pub(crate) fn state(facts: &Facts, id: NodeId) -> &'static str {
    match (facts.brokers[&id].state, facts.operations()) {
        (BrokerState::Fenced, _) => "fenced",
        (_, Some(operations)) if operations.leaving.contains(&id) => "leaving",
        (_, Some(operations)) if operations.maintenance.contains(&id) => "maintenance",
        _ => "up",
    }
}

fn node_json(facts: &Facts, id: NodeId) -> Value {
    let broker = &facts.brokers[&id];
    let mut node = broker.report.as_ref().map(NodeReport::to_json).unwrap_or_default();
    node["id"] = id.0.into();
    node["state"] = state(facts, id).into();
    node["disks"] = broker.disks.iter().map(Disk::to_json).collect();
    node
}

fn ask_controllers(admin: &mut Admin, status: &mut Status) -> Result<(), Failure> {
    let facts = &mut status.facts;
    let (mut quorum, _) = admin.within(QUORUM_TIMEOUT_MS, describe_quorum).map_err(|failure| match failure.code() {
        // A broker has just responded, so the timeout is the controllers' fault.
        None | Some(ErrorCode::REQUEST_TIMED_OUT | ErrorCode::NOT_CONTROLLER | ErrorCode::NOT_LEADER_OR_FOLLOWER) => {
            facts.quorum = health::Quorum::Lost;
            Failure::new("no controller answers").remedy(
                "Check that most of the controllers run, and that the brokers reach them. \
                 Until then, leaders and in-sync replicas are what the brokers heard last.",
            )
        }
        Some(_) => failure.during("the controllers cannot be listed"),
    })?;
    let away = quorum.current_voters.iter().filter(|voter| is_away(&quorum, voter)).map(|voter| voter.replica_id);
    facts.quorum = health::Quorum::Led { voters: quorum.current_voters.len(), away: away.collect() };
    let fixed = quorum.current_voters.iter().filter(|voter| voter.replica_directory_id == Uuid::ZERO);
    facts.static_voters = fixed.map(|voter| voter.replica_id).collect();
    quorum.observers.retain(|it| !facts.brokers.values().any(|broker| broker.knows_removal_of(it.replica_id)));
    if facts.needs_moves() {
        match admin.within(QUORUM_TIMEOUT_MS, moving) {
            Ok(moves) => facts.is_moving = Some(!moves.is_empty()),
            Err(failure) if facts.brokers.values().any(|broker| broker.is_throttled) => {
                note(format!("corelane: the throttles are not checked: {failure}"))
            }
            Err(failure) => note(format!("corelane: the moves and the racks are not checked: {failure}")),
        }
    }
    status.controllers = controllers(&quorum);
    status.quorum = Some(Quorum::of(&quorum));
    Ok(())
}

impl Status {
    pub(crate) fn leaderless(&self) -> usize {
        self.lacking.iter().filter(|each| each.leader.is_none()).count()
    }
}

impl Quorum {
    fn of(quorum: &PartitionData) -> Self {
        let replica = |replica: &ReplicaState| Replica {
            id: replica.replica_id.0,
            directory_id: replica.replica_directory_id.to_string(),
            away: is_away(quorum, replica),
            lag: lag(quorum, replica),
            silence_ms: silence_ms(quorum, replica),
        };
        // The leader lists an earlier directory of a voter for some minutes.
        let is_replaced = |observer: &ReplicaState| {
            is_away(quorum, observer) && quorum.current_voters.iter().any(|it| it.replica_id == observer.replica_id)
        };
        Self {
            leader: quorum.leader_id.0,
            epoch: quorum.leader_epoch.0,
            high_watermark: quorum.high_watermark.0,
            voters: quorum.current_voters.iter().map(replica).collect(),
            observers: quorum.observers.iter().filter(|it| !is_replaced(it)).map(replica).collect(),
        }
    }
}

fn controllers(quorum: &PartitionData) -> Vec<Controller> {
    let end = quorum.current_voters.iter().map(|voter| voter.log_end_offset).max().unwrap_or_default();
    let controllers = quorum.current_voters.iter().map(|voter| Controller {
        id: voter.replica_id.0,
        leads: voter.replica_id == quorum.leader_id,
        lag: end - voter.log_end_offset,
    });
    controllers.collect()
}

pub(crate) fn describe_brokers(admin: &mut Admin) -> Result<Status, Failure> {
    let cluster = describe_registered_brokers(admin)?;
    let mut facts = Facts { now: wall_clock(), ..Facts::default() };
    for broker in &cluster.brokers {
        facts.partitions.set_rack(broker.broker_id, broker.rack.as_deref());
    }
    let mut lacking = Vec::new();
    let mut displaced_leaders = 0;
    for topic in admin.topics(None)? {
        let name = topic.name.as_deref().unwrap_or_default();
        for partition in &topic.partitions {
            let is_offline = partition.leader_id < NodeId(0);
            let is_missing = |id: &NodeId| is_offline || !partition.isr_nodes.contains(id);
            let missing: Vec<NodeId> = partition.replica_nodes.iter().copied().filter(is_missing).collect();
            facts.partitions.add(name, partition.leader_id, &partition.replica_nodes, &missing);
            if partition.replica_nodes.first().is_some_and(|id| *id != partition.leader_id && !is_missing(id)) {
                displaced_leaders += 1;
            }
            if is_offline || !missing.is_empty() {
                lacking.push(Lacking {
                    topic: name.to_owned(),
                    partition: partition.partition_index.0,
                    leader: (partition.leader_id >= NodeId(0)).then_some(partition.leader_id.0),
                    replicas: numbers(&partition.replica_nodes),
                    in_sync: numbers(&partition.isr_nodes),
                });
            }
        }
    }
    lacking.compact_sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
    for broker in &cluster.brokers {
        let state = if broker.is_fenced { BrokerState::Fenced } else { BrokerState::Up };
        let address = format!("{}:{}", broker.host, broker.port);
        facts.brokers.insert(broker.broker_id, health::Broker { state, address, ..health::Broker::default() });
    }
    let broker = |broker: &DescribeClusterBroker| Broker {
        id: broker.broker_id.0,
        host: broker.host.to_string(),
        port: broker.port,
        rack: broker.rack.as_ref().map(ToString::to_string),
        fenced: broker.is_fenced,
        leads: facts.partitions.led_by(broker.broker_id),
        replicas: facts.partitions.replicas_on(broker.broker_id),
    };
    let mut brokers: Vec<Broker> = cluster.brokers.iter().map(broker).collect();
    brokers.compact_sort_by_key(|broker| broker.id);
    Ok(Status {
        cluster_id: cluster.cluster_id.to_string(),
        brokers,
        lacking,
        displaced_leaders,
        facts,
        ..Status::default()
    })
}
