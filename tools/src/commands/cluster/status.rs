//! `corelane cluster status`: prints the quorum, the brokers, and the findings of the health report.
//!
//! Scripts parse its tables, the lines on the quorum, and the standard error. Only the findings may be reworded.

use std::io::IsTerminal;
use std::process::ExitCode;

use clap::Args;
use corelane_control::health::{self, BrokerState, Facts, Finding, Kind, Severity, size};
use corelane_core::base::NodeId;

use crate::cluster::status::{Broker, Controller, Lacking, Quorum, Replica, Status, describe_brokers, examine, state};
use crate::support::arguments::ClusterArguments;
use crate::support::failure::Failure;
use crate::support::output::{escaped, line, note, print_json, table};

/// Exit statuses of `--check`. Every command uses 1 for a failure and 2 for wrong arguments.
const DEGRADED: u8 = 3;
const UNAVAILABLE: u8 = 4;
const WARNINGS: u8 = 5;

/// Fewer partitions are not worth the advice to elect their preferred leaders.
const DISPLACED_LEADERS_MIN: usize = 10;

/// Arguments of `corelane cluster status`.
#[derive(Args, Debug)]
pub(crate) struct StatusArguments {
    /// Report the health in the exit status: 0 if all works, 3 if a broker, voter, disk or replica is missing, 4 if a
    /// partition has no leader or is below min.insync.replicas, or a listener's certificate has expired, and 1 if the
    /// brokers or controllers do not answer.
    #[arg(long)]
    check: bool,
    /// Let --check end with 5 if there are only warnings, such as low disk space or a certificate that expires soon.
    #[arg(long, requires = "check")]
    fail_on_warnings: bool,
    /// List each offline or under-replicated partition, also on a terminal. Other output always does.
    #[arg(long)]
    partitions: bool,
}

/// Prints the cluster's health. If no controller responds, it prints the brokers' view and then fails.
pub(crate) fn status(cluster: &ClusterArguments, arguments: &StatusArguments, json: bool) -> Result<ExitCode, Failure> {
    let admin = &mut cluster.admin()?;
    let mut status = describe_brokers(admin)?;
    let (found, quorum_result) = examine(admin, &mut status, arguments.check);
    let lists_partitions = arguments.partitions || !std::io::stdout().is_terminal();
    match if json { print_json([&status]) } else { print(&status, &found, lists_partitions, &cluster.naming_flags()) } {
        // A closed pipe must not make the cluster look healthy.
        Err(Failure::OutputClosed) if arguments.check => {}
        printed => printed?,
    }
    quorum_result?;
    Ok(if arguments.check { check(&status, &found, arguments.fail_on_warnings) } else { ExitCode::SUCCESS })
}

/// The exit status of `--check`. Its reasons go to the standard error.
fn check(status: &Status, found: &[Finding], fails_on_warnings: bool) -> ExitCode {
    let faults = found.iter().filter(|finding| fails_on_warnings || finding.severity > Severity::Warning);
    let Some(worst) = faults.clone().map(|finding| finding.severity).max() else { return ExitCode::SUCCESS };
    let (mut unreachable, mut directories) = (0, 0);
    for (id, broker) in &status.facts.brokers {
        if broker.state == BrokerState::Silent {
            let address = &broker.address;
            note(format!("corelane: broker {id} does not answer at {address}; check that this is its address"));
            unreachable += 1;
        }
        directories += note_directories(*id, broker);
    }
    let voters = status.quorum.iter().flat_map(|quorum| &quorum.voters);
    let severe = |kind| {
        found.iter().filter(|it| it.kind == kind && it.severity > Severity::Warning).map(|it| it.brokers.len()).sum()
    };
    let counts = [
        ("partitions without a leader", status.leaderless()),
        ("under-replicated partitions", status.lacking.len() - status.leaderless()),
        ("unreachable brokers", unreachable),
        ("failed or full data directories", directories),
        ("fenced brokers", status.brokers.iter().filter(|broker| broker.fenced).count()),
        ("voters away", voters.filter(|voter| voter.away).count()),
        ("leaders below min.insync.replicas", severe(Kind::PartitionsBelowMinIsr)),
        ("leaders with offline logs", severe(Kind::LogsOffline)),
        ("expired certificates", severe(Kind::CertificateExpires)),
        ("warnings", faults.filter(|finding| finding.severity == Severity::Warning).count()),
    ];
    let clauses: Vec<String> =
        counts.iter().filter(|(_, count)| *count > 0).map(|(fault, count)| format!("{fault}: {count}")).collect();
    note(format!("corelane: the cluster is not healthy ({})", clauses.join(", ")));
    ExitCode::from(match worst {
        Severity::Warning => WARNINGS,
        Severity::Degraded => DEGRADED,
        Severity::Unavailable => UNAVAILABLE,
    })
}

/// Names the failed and the full directories of a broker, and counts them.
fn note_directories(id: NodeId, broker: &health::Broker) -> usize {
    if broker.has_silent_disks {
        note(format!("corelane: broker {id} does not describe its data directories; check its disks"));
        return 1;
    }
    let mut count = 0;
    for disk in &broker.disks {
        let state = if disk.is_full() {
            "is full; delete topics, lower their retention, or enlarge the disk; for a tiered topic, check the store instead"
        } else if disk.has_failed() {
            "has failed; the broker's log names the cause"
        } else {
            continue;
        };
        note(format!("corelane: the data directory {} of broker {id} {state}", escaped(&disk.path)));
        count += 1;
    }
    count
}

fn print(status: &Status, found: &[Finding], lists_partitions: bool, flags: &str) -> Result<(), Failure> {
    line(format!("Cluster {}\n", status.cluster_id))?;
    if let Some(quorum) = &status.quorum {
        print_quorum(quorum, &status.controllers)?;
    }
    let header = "BROKER ADDRESS RACK STATE LEADS REPLICAS DISK IN/S OUT/S BUSIEST CERT VERSION";
    print_table(&Vec::from_iter(header.split(' ')), status.brokers.iter().map(|each| row(each, &status.facts)))?;
    for Finding { severity, title, cause, remedy, command, .. } in found {
        let (severity, title, cause) = (severity.name().to_uppercase(), escaped(title), escaped(cause));
        let command = health::with_connection(command, flags);
        // Every second part of a remedy is a command.
        let mut parts: Vec<String> = remedy.split('`').map(str::to_owned).collect();
        for part in parts.iter_mut().skip(1).step_by(2) {
            *part = health::with_connection(part, flags);
        }
        let remedy = parts.join("`");
        line(format!("\n{severity}: {title}\n  {cause}\n  {remedy}\n    {command}"))?;
    }
    if are_leaders_uneven(status) {
        let command = health::with_connection("corelane cluster elect", flags);
        let count = status.displaced_leaders;
        line(format!(
            "\n{count} partitions are not led by their preferred replica. This evens them out:\n    {command}"
        ))?;
    }
    if status.lacking.is_empty() {
        return line("\nAll replicas are in sync.");
    }
    if lists_partitions {
        print_partitions(&status.lacking)?;
    }
    let leaderless = status.leaderless();
    if leaderless > 0 {
        note(format!(
            "\nPartitions without a leader: {leaderless}. Start their brokers. If those are gone for good, run \
             `corelane cluster elect --unclean` before you replace them."
        ));
    }
    Ok(())
}

/// The restart of one node displaces less than half of the leaders, and one in maintenance is meant to lead nothing.
fn are_leaders_uneven(status: &Status) -> bool {
    let led: usize = status.brokers.iter().map(|broker| broker.leads).sum();
    let are_all_up = status.facts.brokers.keys().all(|id| state(&status.facts, *id) == "up");
    are_all_up && status.displaced_leaders >= DISPLACED_LEADERS_MIN.max(led.div_ceil(2))
}

/// The figures have no spaces, so that scripts can count the columns.
fn row(broker: &Broker, facts: &Facts) -> Vec<String> {
    let id = NodeId(broker.id);
    let node = &facts.brokers[&id];
    let report = node.report.as_ref();
    let disk = node.fullest_disk().and_then(|disk| match disk.used_percent() {
        _ if disk.has_failed() => Some("failed".to_owned()),
        _ if disk.is_full() => Some("full".to_owned()),
        percent => Some(format!("{}%", percent?)),
    });
    let days = report.and_then(|report| report.certificates.iter().map(|it| it.days_left(facts.now)).min());
    let cells = [
        Some(id.to_string()),
        Some(node.address.clone()),
        broker.rack.clone(),
        Some(state(facts, id).to_owned()),
        Some(broker.leads.to_string()),
        Some(broker.replicas.to_string()),
        disk,
        report.map(|it| size(it.bytes_in_per_second).replace(' ', "")),
        report.map(|it| size(it.bytes_out_per_second).replace(' ', "")),
        report.map(|it| format!("{}:{}%", it.busiest_shard, it.busiest_shard_percent)),
        days.map(|days| if days < 0 { "expired".to_owned() } else { format!("{days}d") }),
        node.version().map(str::to_owned),
    ];
    cells.into_iter().map(|cell| cell.unwrap_or_else(|| "-".to_owned())).collect()
}

fn print_partitions(lacking: &[Lacking]) -> Result<(), Failure> {
    line("")?;
    let ids = |ids: &[i32]| ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
    let lacking = lacking.iter().map(|each| {
        vec![
            each.topic.clone(),
            each.partition.to_string(),
            each.leader.map_or_else(|| "none".to_owned(), |leader| leader.to_string()),
            ids(&each.replicas),
            ids(&each.in_sync),
        ]
    });
    print_table(&["TOPIC", "PARTITION", "LEADER", "REPLICAS", "IN SYNC"], lacking)
}

fn print_quorum(quorum: &Quorum, controllers: &[Controller]) -> Result<(), Failure> {
    let state = |replica: &Replica| if replica.away { "away" } else { "follows" };
    let voters = controllers.iter().zip(&quorum.voters).map(|(each, voter)| {
        vec![each.id.to_string(), if each.leads { "leads" } else { state(voter) }.to_owned(), each.lag.to_string()]
    });
    print_table(&["CONTROLLER", "STATE", "LAG"], voters)?;
    let present = quorum.voters.iter().filter(|voter| !voter.away).count();
    let (Quorum { leader, epoch, .. }, all) = (quorum, quorum.voters.len());
    line(format!("\nQuorum: leader {leader}, epoch {epoch}, {present} of {all} voters present."))?;
    for Replica { id, silence_ms, .. } in quorum.voters.iter().filter(|voter| voter.away) {
        line(match silence_ms {
            Some(ms) => format!("Voter {id} is away: it last fetched {} s ago.", ms / 1000),
            None => format!("Voter {id} is away: it has not fetched in this epoch."),
        })?;
    }
    if present < all && 2 * present <= all + 2 {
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
