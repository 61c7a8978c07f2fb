//! `corelane cluster status`: prints the quorum, the brokers and under-replicated partitions.

use std::collections::BTreeMap;
use std::process::ExitCode;

use corelane_client::{Destination, ErrorCode};
use corelane_core::base::NodeId;
use corelane_core::compact::CompactSort;
use corelane_core::protocol::messages::MetadataRequest;
use corelane_core::protocol::messages::describe_cluster_response::DescribeClusterBroker;
use corelane_core::protocol::messages::describe_quorum_response::{PartitionData, ReplicaState};
use serde::Serialize;

use super::describe_registered_brokers;
use super::failed_directories;
use super::quorum::{describe_quorum, is_away, lag, silence_ms};
use crate::support::admin::{Admin, numbers};
use crate::support::failure::Failure;
use crate::support::output::{line, note, print_json, table};

/// The timeout for DescribeQuorum. A broker would keep looking for a controller for longer.
const QUORUM_TIMEOUT_MS: u64 = 10_000;
/// The time in which each broker must answer `--check`.
const BROKER_TIMEOUT_MS: u64 = 5_000;
/// Exit statuses of `--check`. Every command uses 1 for a failure and 2 for wrong arguments.
const DEGRADED: u8 = 3;
const UNAVAILABLE: u8 = 4;

#[derive(Serialize)]
struct Status {
    cluster_id: String,
    controllers: Vec<Controller>,
    brokers: Vec<Broker>,
    /// Partitions that are under-replicated or have no leader.
    lacking: Vec<Lacking>,
    /// `None` if no controller answers.
    quorum: Option<Quorum>,
}

#[derive(Serialize)]
struct Quorum {
    leader: i32,
    epoch: i32,
    high_watermark: i64,
    voters: Vec<Replica>,
    observers: Vec<Replica>,
}

/// A replica of the metadata log. Its lag and its silence are unknown until it has fetched from the present leader.
#[derive(Serialize)]
struct Replica {
    id: i32,
    directory_id: String,
    away: bool,
    lag: Option<i64>,
    silence_ms: Option<i64>,
}

#[derive(Serialize)]
struct Controller {
    id: i32,
    leads: bool,
    /// In records of the metadata log.
    lag: i64,
}

#[derive(Serialize)]
struct Broker {
    id: i32,
    host: String,
    port: i32,
    rack: Option<String>,
    fenced: bool,
    leads: usize,
    replicas: usize,
}

#[derive(Serialize)]
struct Lacking {
    topic: String,
    partition: i32,
    leader: Option<i32>,
    replicas: Vec<i32>,
    in_sync: Vec<i32>,
}

/// Prints the cluster's health. If no controller responds, it prints the brokers' view and then fails.
pub(crate) fn status(admin: &mut Admin, json: bool, check: bool) -> Result<ExitCode, Failure> {
    let mut status = describe_brokers(admin)?;
    // This goes last, because an unanswered request blocks its connection.
    let quorum_result = ask_controllers(admin).map(|quorum| {
        status.controllers = controllers(&quorum);
        status.quorum = Some(Quorum::of(&quorum));
    });
    match if json { print_json([&status]) } else { print(&status) } {
        // A closed pipe must not make the cluster look healthy.
        Err(Failure::OutputClosed) if check => {}
        printed => printed?,
    }
    quorum_result?;
    if !check {
        return Ok(ExitCode::SUCCESS);
    }
    let unreachable = unreachable_brokers(admin, &status);
    let reachable = status.brokers.iter().filter(|it| !it.fenced && unreachable.iter().all(|other| other.id != it.id));
    let failed: usize = reachable.map(|broker| failed_directories::report(admin, broker.id)).sum();
    Ok(health(&status, &unreachable, failed))
}

/// A broker with a wrong address still reaches the controllers, so they take it for healthy.
fn unreachable_brokers<'a>(admin: &mut Admin, status: &'a Status) -> Vec<&'a Broker> {
    let is_unreachable = |Broker { id, host, port, .. }: &&Broker| {
        let request = MetadataRequest { topics: Some(Vec::new()), ..MetadataRequest::default() };
        let answer = admin.within(BROKER_TIMEOUT_MS, |admin| admin.call(Destination::Node(NodeId(*id)), request));
        if answer.is_err() {
            note(format!("corelane: broker {id} does not answer at {host}:{port}; check that this is its address"));
        }
        answer.is_err()
    };
    status.brokers.iter().filter(|broker| !broker.fenced).filter(is_unreachable).collect()
}

/// The exit status of `--check`. Its reasons go to the standard error.
fn health(status: &Status, unreachable: &[&Broker], failed_directories: usize) -> ExitCode {
    let leaderless = status.lacking.iter().filter(|each| each.leader.is_none()).count();
    let voters = status.quorum.iter().flat_map(|quorum| &quorum.voters);
    let counts = [
        ("partitions without a leader", leaderless),
        ("under-replicated partitions", status.lacking.len() - leaderless),
        ("unreachable brokers", unreachable.len()),
        ("failed or full data directories", failed_directories),
        ("fenced brokers", status.brokers.iter().filter(|broker| broker.fenced).count()),
        ("voters away", voters.filter(|voter| voter.away).count()),
    ];
    let faults: Vec<String> =
        counts.iter().filter(|(_, count)| *count > 0).map(|(fault, count)| format!("{fault}: {count}")).collect();
    if faults.is_empty() {
        return ExitCode::SUCCESS;
    }
    note(format!("corelane: the cluster is not healthy ({})", faults.join(", ")));
    let is_unavailable = leaderless > 0 || unreachable.iter().any(|broker| broker.leads > 0);
    ExitCode::from(if is_unavailable { UNAVAILABLE } else { DEGRADED })
}

fn print(status: &Status) -> Result<(), Failure> {
    line(format!("Cluster {}\n", status.cluster_id))?;
    if let Some(quorum) = &status.quorum {
        print_quorum(quorum, &status.controllers)?;
    }
    let brokers = status.brokers.iter().map(|each| {
        vec![
            each.id.to_string(),
            format!("{}:{}", each.host, each.port),
            each.rack.clone().unwrap_or_else(|| "-".to_owned()),
            if each.fenced { "fenced" } else { "up" }.to_owned(),
            each.leads.to_string(),
            each.replicas.to_string(),
        ]
    });
    print_table(&["BROKER", "ADDRESS", "RACK", "STATE", "LEADS", "REPLICAS"], brokers)?;
    line("")?;
    if status.lacking.is_empty() {
        return line("All replicas are in sync.");
    }
    let ids = |ids: &[i32]| ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
    let lacking = status.lacking.iter().map(|each| {
        vec![
            each.topic.clone(),
            each.partition.to_string(),
            each.leader.map_or_else(|| "none".to_owned(), |leader| leader.to_string()),
            ids(&each.replicas),
            ids(&each.in_sync),
        ]
    });
    print_table(&["TOPIC", "PARTITION", "LEADER", "REPLICAS", "IN SYNC"], lacking)?;
    let leaderless = status.lacking.iter().filter(|each| each.leader.is_none()).count();
    if leaderless > 0 {
        note(format!(
            "\nPartitions without a leader: {leaderless}. Start their brokers. If those are gone for good, run \
             `corelane cluster elect --unclean` before you replace them."
        ));
    }
    Ok(())
}

fn print_quorum(quorum: &Quorum, controllers: &[Controller]) -> Result<(), Failure> {
    let state = |replica: &Replica| if replica.away { "away" } else { "follows" };
    let voters = controllers.iter().zip(&quorum.voters).map(|(each, voter)| {
        vec![each.id.to_string(), if each.leads { "leads" } else { state(voter) }.to_owned(), each.lag.to_string()]
    });
    print_table(&["CONTROLLER", "STATE", "LAG"], voters)?;
    let away: Vec<&Replica> = quorum.voters.iter().filter(|voter| voter.away).collect();
    let (Quorum { leader, epoch, .. }, all) = (quorum, quorum.voters.len());
    line(format!("\nQuorum: leader {leader}, epoch {epoch}, {} of {all} voters present.", all - away.len()))?;
    for Replica { id, silence_ms, .. } in &away {
        line(match silence_ms {
            Some(ms) => format!("Voter {id} is away: it last fetched {} s ago.", ms / 1000),
            None => format!("Voter {id} is away: it has not fetched in this epoch."),
        })?;
    }
    if !away.is_empty() && 2 * (all - away.len()) <= all + 2 {
        line("The quorum stops if one more voter fails.")?;
    }
    line("")?;
    if quorum.observers.is_empty() {
        return Ok(());
    }
    let observers = quorum.observers.iter().map(|each| {
        let state = if each.away { "away" } else { "observes" };
        vec![each.id.to_string(), state.to_owned(), each.lag.map_or_else(|| "-".to_owned(), |lag| lag.to_string())]
    });
    print_table(&["OBSERVER", "STATE", "LAG"], observers)?;
    line("")
}

fn print_table(header: &[&str], rows: impl Iterator<Item = Vec<String>>) -> Result<(), Failure> {
    table(header, &[], &rows.collect::<Vec<_>>()).iter().try_for_each(line)
}

fn ask_controllers(admin: &mut Admin) -> Result<PartitionData, Failure> {
    let (quorum, _) = admin.within(QUORUM_TIMEOUT_MS, describe_quorum).map_err(|failure| match failure.code() {
        // A broker has just responded, so the timeout is the controllers' fault.
        None | Some(ErrorCode::REQUEST_TIMED_OUT | ErrorCode::NOT_CONTROLLER | ErrorCode::NOT_LEADER_OR_FOLLOWER) => {
            Failure::new("no controller answers").remedy(
                "Check that most of the controllers run, and that the brokers reach them. \
                 Until then, leaders and in-sync replicas are what the brokers heard last.",
            )
        }
        Some(_) => failure.during("the controllers cannot be listed"),
    })?;
    Ok(quorum)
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

fn describe_brokers(admin: &mut Admin) -> Result<Status, Failure> {
    let cluster = describe_registered_brokers(admin)?;
    let (mut leads, mut replicas) = (BTreeMap::new(), BTreeMap::new());
    let mut lacking = Vec::new();
    for topic in admin.topics(None)? {
        for partition in &topic.partitions {
            *leads.entry(partition.leader_id).or_insert(0) += 1;
            for replica in &partition.replica_nodes {
                *replicas.entry(*replica).or_insert(0) += 1;
            }
            if partition.leader_id < NodeId(0) || partition.isr_nodes.len() < partition.replica_nodes.len() {
                lacking.push(Lacking {
                    topic: topic.name.as_deref().unwrap_or_default().to_owned(),
                    partition: partition.partition_index.0,
                    leader: (partition.leader_id >= NodeId(0)).then_some(partition.leader_id.0),
                    replicas: numbers(&partition.replica_nodes),
                    in_sync: numbers(&partition.isr_nodes),
                });
            }
        }
    }
    lacking.compact_sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
    let count = |counts: &BTreeMap<NodeId, usize>, id: NodeId| counts.get(&id).copied().unwrap_or_default();
    let broker = |broker: &DescribeClusterBroker| Broker {
        id: broker.broker_id.0,
        host: broker.host.to_string(),
        port: broker.port,
        rack: broker.rack.as_ref().map(ToString::to_string),
        fenced: broker.is_fenced,
        leads: count(&leads, broker.broker_id),
        replicas: count(&replicas, broker.broker_id),
    };
    let mut brokers: Vec<Broker> = cluster.brokers.iter().map(broker).collect();
    brokers.compact_sort_by_key(|broker| broker.id);
    Ok(Status { cluster_id: cluster.cluster_id.to_string(), controllers: Vec::new(), brokers, lacking, quorum: None })
}
