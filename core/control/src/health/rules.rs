//! The rules that turn facts into findings.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use corelane_core::base::{NodeId, Timestamp};
use corelane_core::compact::CompactSort;
use corelane_core::limits::{CERTIFICATE_WARNING_DAYS, DISK_WARNING_PERCENT};

use super::finding::{counted, named, size};
use super::{
    Broker, BrokerState, Certificate, Disk, Facts, FailedRestart, Finding, Kind, Operations, Quorum, Severity, absence,
    blocked, clocks, old_keys, partitions, remote,
};

/// The smallest quorum that survives the loss of a voter.
const VOTERS: usize = 3;

/// Judges the facts. The worst findings come first.
#[must_use]
pub fn findings(facts: &Facts) -> Vec<Finding> {
    let (nodes, mut found) = (facts.nodes(), Vec::new());
    let stalled = remote::stalled_uploaders(&nodes);
    for (&id, node) in &nodes {
        let stalled = if remote::of(node).is_some() { &stalled[..] } else { &[] };
        found.extend(of_broker(facts, id, node));
        found.extend(node.disks.iter().filter_map(|disk| of_disk(id, disk, stalled)));
        found.extend(of_cordons(id, node));
        for certificate in node.report.iter().flat_map(|report| &report.certificates) {
            add_certificate(id, certificate, facts.now, &mut found);
        }
        if let Some(report) = &node.report {
            report.usage.add_findings(id, &mut found);
        }
    }
    clocks::add_findings(&nodes, &mut found);
    blocked::add_findings(&nodes, &mut found);
    remote::add_findings(&nodes, &mut found);
    let unlisted = facts.partitions.lacked().into_iter().filter(|id| !facts.brokers.contains_key(id));
    found.extend(unlisted.map(|id| of_down_broker(facts, id)));
    let brokers = nodes.values().filter(|node| !node.is_unregistered).count();
    add_quorum(facts, brokers, &mut found);
    partitions::add_findings(facts, &mut found);
    found.extend(of_single_replicas(facts, brokers));
    found.extend(of_transactions(facts));
    found.extend(of_versions(&nodes));
    found.extend(of_queue_settings(&nodes));
    found.extend(of_throttles(facts, &nodes));
    if let Some(operations) = facts.operations() {
        add_operations(operations, &mut found);
    }
    found.compact_sort_by_key(|finding| (Reverse(finding.severity), finding.kind));
    found
}

fn of_broker(facts: &Facts, id: NodeId, broker: &Broker) -> Option<Finding> {
    Some(match broker.state {
        BrokerState::Fenced => of_down_broker(facts, id),
        BrokerState::Silent => {
            let (address, leads) = (&broker.address, facts.partitions.led_by(id));
            let (why, remedy) = match &broker.rejection {
                Some(why) => (
                    format!(" TLS or the login fails: {why}"),
                    "Its certificate needs the host that it advertises, which --host sets. This lists the addresses:",
                ),
                None => (
                    String::new(),
                    "Check that it runs, and that advertised.listeners has its address. This lists the addresses:",
                ),
            };
            let finding = Finding::new(
                Kind::BrokerSilent,
                &[id],
                &format!("Broker {id} does not answer"),
                &format!("It is registered at {address}. It still leads {}.{why}", counted(leads, "partition")),
                remedy,
                "cluster describe",
            );
            Finding { severity: if leads > 0 { Severity::Unavailable } else { finding.severity }, ..finding }
        }
        BrokerState::Up if broker.has_silent_disks => Finding::new(
            Kind::DiskFailed,
            &[id],
            &format!("Broker {id} does not describe its data directories"),
            "A disk or a shard may hang.",
            "Read the broker's log, and check its disks. This waits longer:",
            &format!("cluster log-dirs --broker-list {id}"),
        ),
        BrokerState::Up => return None,
    })
}

fn of_down_broker(facts: &Facts, id: NodeId) -> Finding {
    let replicas = counted(facts.partitions.replicas_on(id), "replica");
    let cause = format!("It has stopped, is starting, or does not reach the controllers. It has {replicas}.");
    let (remedy, command) = absence::advice(facts, id);
    Finding::new(Kind::BrokerDown, &[id], &format!("Broker {id} is down"), &cause, &remedy, &command)
}

/// `stalled` are the brokers whose uploads do not free this disk.
fn of_disk(id: NodeId, disk: &Disk, stalled: &[NodeId]) -> Option<Finding> {
    let finding = |kind, state: &str, cause: &str, remedy: &str| {
        let title = format!("The data directory {} of broker {id} {state}", disk.path);
        Some(Finding::new(kind, &[id], &title, cause, remedy, &format!("cluster log-dirs --broker-list {id}")))
    };
    if disk.has_failed() {
        let cause = "Its disk fails or hangs, or the start has refused its files. The broker's log names the error.";
        let remedy = "Correct that error, and start the broker again. `corelane cluster move --offline` \
                      rebuilds its replicas on other brokers meanwhile. This shows its directories:";
        return finding(Kind::DiskFailed, "has failed", cause, remedy);
    }
    let free = format!("{} of {} are free", size(disk.usable_bytes?), size(disk.total_bytes?));
    let remedy = "Delete topics, lower their retention, or enlarge the disk. For a tiered topic, check the store \
                  instead: its retention deletes the remote records first. This shows the size of each partition:";
    let finding = |kind, state: &str, cause: &str, remedy: &str| {
        if stalled.is_empty() {
            return finding(kind, state, cause, remedy);
        }
        let brokers = named("broker", stalled);
        let cause = format!("{cause} Uploads have stalled on {brokers}, so tiered topics keep their local segments.");
        finding(kind, state, &cause, &format!("Repair the uploads first. If that is not enough: {remedy}"))
    };
    if disk.is_full() {
        let cause =
            format!("{free}, so it refuses producers. Its minimum free disk space is {}.", size(disk.floor_bytes));
        return finding(Kind::DiskFull, "is full", &cause, remedy);
    }
    // With a high floor, producers are refused long before the disk looks full.
    let is_near_floor = disk.usable_bytes? / 2 < disk.floor_bytes;
    let percent = disk.used_percent().filter(|percent| is_near_floor || *percent >= DISK_WARNING_PERCENT)?;
    let cause = match disk.floor_bytes {
        0 => format!("{free}."),
        floor => format!("{free}. It refuses producers below {}.", size(floor)),
    };
    finding(Kind::DiskLow, &format!("is {percent} % full"), &cause, remedy)
}

fn of_cordons(id: NodeId, broker: &Broker) -> Option<Finding> {
    broker.is_cordoned().then(|| {
        Finding::new(
            Kind::BrokerCordoned,
            &[id],
            &format!("All data directories of broker {id} are cordoned"),
            "They are in its cordoned.log.dirs. New topics avoid it, and are refused if too few brokers are left.",
            "If the broker starts with that setting, remove it there and restart it. This ends any other cordon:",
            &format!("configs alter --broker {id} --delete-config cordoned.log.dirs"),
        )
    })
}

fn add_certificate(id: NodeId, certificate: &Certificate, now: Timestamp, found: &mut Vec<Finding>) {
    let mut add = |kind, severity, subject: &str, state: &str, cause: &str| {
        let title = format!("The {subject} for {} of broker {id} {state}", certificate.name);
        let remedy = "Replace the files of its stores, and the node reads them by itself. Its settings name them:";
        let command = format!("configs describe --broker {id} --all");
        found.push(Finding { severity, ..Finding::new(kind, &[id], &title, cause, remedy, &command) });
    };
    if certificate.is_renewal_refused {
        let cause = "The files have changed and cannot be used, so the next start may fail. The log says why.";
        add(Kind::CertificateRefused, Severity::Warning, "new certificate", "is refused", cause);
    }
    let state = match certificate.days_left(now) {
        ..0 => "has expired".to_owned(),
        0 => "expires within a day".to_owned(),
        days @ 1..CERTIFICATE_WARNING_DAYS => format!("expires within {} days", days + 1),
        _ => return,
    };
    let is_authority = certificate.authority_expires_seconds.is_some_and(|end| end < certificate.expires_seconds);
    let subject = if is_authority { "authority of the certificate" } else { "certificate" };
    let severity = if certificate.expires_seconds >= now.0 / 1_000 {
        // The trust store of a healthy node may keep an expired authority beside its renewal.
        Severity::Warning
    } else if certificate.name == "https" {
        Severity::Degraded
    } else {
        Severity::Unavailable
    };
    add(
        Kind::CertificateExpires,
        severity,
        subject,
        &state,
        "Clients and other nodes do not connect after the expiry.",
    );
}

fn add_quorum(facts: &Facts, brokers: usize, found: &mut Vec<Finding>) {
    if facts.quorum == Quorum::Lost {
        let cause = "Most of the voters are down, cut off, or cannot write. No partition gets a new leader.";
        let remedy = "Check that most of the voters run, and that the brokers reach them. Then this names the leader:";
        found.push(Finding::new(Kind::NoController, &[], "No controller answers", cause, remedy, "cluster quorum"));
    }
    let Quorum::Led { voters, ref away } = facts.quorum else { return };
    let needed = voters / 2 + 1;
    let risk = if voters <= needed + away.len() { " It stops if one more voter fails." } else { "" };
    for id in away {
        let (remedy, command) = absence::advice(facts, *id);
        found.push(Finding::new(
            Kind::VoterAway,
            &[*id],
            &format!("Voter {id} is away"),
            &format!("It does not fetch the metadata log. The quorum needs {needed} of its {voters} voters.{risk}"),
            &remedy,
            &command,
        ));
    }
    // A single node is meant to have one voter.
    if voters < VOTERS && voters.max(brokers) > 1 {
        found.push(Finding::new(
            Kind::FewVoters,
            &[],
            &format!("The quorum has only {}", counted(voters, "voter")),
            "If a voter fails, no partition gets a new leader.",
            "Run three nodes with a controller. If one of them stays an observer, give it a vote:",
            "cluster quorum add-controller --id ID",
        ));
    }
}

fn of_single_replicas(facts: &Facts, brokers: usize) -> Option<Finding> {
    let topics = &facts.partitions.unreplicated;
    (brokers > 1 && !topics.is_empty()).then(|| {
        Finding::new(
            Kind::SingleReplica,
            &[],
            &format!("{} with one replica", counted(topics.len(), "topic")),
            &format!("The loss of one disk can lose records of {}.", named("topic", &Vec::from_iter(topics))),
            "With three brokers or more, this gives every partition three replicas:",
            "cluster grow",
        )
    })
}

fn of_transactions(facts: &Facts) -> Option<Finding> {
    let hanging = facts.hanging_transactions.iter();
    let places: Vec<String> =
        hanging.map(|it| format!("{}:{} at offset {}", it.topic, it.partition, it.start)).collect();
    (!places.is_empty()).then(|| {
        Finding::new(
            Kind::TransactionsHanging,
            &[],
            &format!("{} that no coordinator will end", counted(places.len(), "open transaction")),
            &format!("Consumers with read_committed stop in {}.", named("partition", &places)),
            "They may have been committed, and an abort discards their records. Save those with `corelane consume \
             TOPIC --partition PARTITION --offset OFFSET --exit --json`, and then abort each:",
            "transactions abort TOPIC:PARTITION --start-offset OFFSET",
        )
    })
}

fn of_versions(nodes: &BTreeMap<NodeId, &Broker>) -> Option<Finding> {
    let mut versions = BTreeMap::<&str, Vec<NodeId>>::new();
    for (id, node) in nodes.iter().filter(|(_, node)| node.is_described) {
        versions.entry(node.version().unwrap_or("Kafka or an older Corelane")).or_default().push(*id);
    }
    let each: Vec<String> =
        versions.iter().map(|(it, ids)| format!("{it} runs on {}.", named("broker", ids))).collect();
    (each.len() > 1).then(|| {
        let (title, remedy) = ("The brokers run different versions", "Install one version on all nodes, and then:");
        Finding::new(Kind::MixedVersions, &[], title, &each.join(" "), remedy, "cluster restart")
    })
}

fn of_queue_settings(nodes: &BTreeMap<NodeId, &Broker>) -> Option<Finding> {
    let reports = nodes.values().filter_map(|node| node.report.as_ref());
    let ids = reports.map(|report| &report.ignoring_queue_settings).find(|ids| !ids.is_empty())?;
    Some(Finding::new(
        Kind::QueueSettingsIgnored,
        ids,
        &format!("Settings of share groups are ignored by {}", named("broker", ids)),
        "Kafka delivers without order by key, back-off and delay.",
        "Upgrade all brokers and voters, or delete the corelane.share settings. An upgraded broker lists them:",
        "configs describe --entity-type groups",
    ))
}

fn of_throttles(facts: &Facts, nodes: &BTreeMap<NodeId, &Broker>) -> Option<Finding> {
    let throttled = nodes.iter().filter(|(_, node)| node.is_throttled && node.state == BrokerState::Up);
    let ids: Vec<NodeId> = throttled.map(|(id, _)| *id).collect();
    (facts.is_moving == Some(false) && !ids.is_empty()).then(|| {
        Finding::new(
            Kind::LeftoverThrottle,
            &ids,
            &format!("A replication throttle is left on {}", named("broker", &ids)),
            "Nothing is being moved, but a replica that falls behind may catch up slowly, or never.",
            "This removes the throttles:",
            "cluster moves --wait",
        )
    })
}

fn of_failed_restart(FailedRestart { node, error, left }: &FailedRestart) -> Finding {
    let cause = match error {
        Some(error) => format!("It did not stop, because the check of its next start failed: {error}."),
        None => "It has restarted, and then was unreachable, started once more, or had less protection.".to_owned(),
    };
    let ids = Vec::from_iter(left.iter().map(NodeId::to_string)).join(",");
    Finding::new(
        Kind::RestartFailed,
        &[*node],
        &format!("A rolling restart has failed at node {node}"),
        &cause,
        "To give up, run `corelane cluster restart --cancel`. Otherwise correct that node, and go on:",
        &if left.is_empty() { "cluster restart".to_owned() } else { format!("cluster restart --node {ids}") },
    )
}

fn add_operations(operations: &Operations, found: &mut Vec<Finding>) {
    let watch = "This shows the progress, and with --cancel it stops the operation:";
    for &id in &operations.maintenance {
        let (title, command) = (format!("Node {id} is in maintenance"), format!("cluster maintenance {id} --end"));
        let cause = "An operator or a restart has taken it out. No other node can enter maintenance meanwhile.";
        let remedy = "A restart ends that by itself. Otherwise, when the work is done:";
        found.push(Finding::new(Kind::Maintenance, &[id], &title, cause, remedy, &command));
    }
    let progress = operations.progress.as_ref().map(|it| format!(" {it}")).unwrap_or_default();
    for &id in &operations.leaving {
        let (title, command) = (format!("Node {id} is leaving"), format!("cluster remove {id}"));
        let cause = &format!("An operator has asked for its removal.{progress}");
        found.push(Finding::new(Kind::Leaving, &[id], &title, cause, watch, &command));
    }
    found.extend(operations.old_keys.as_deref().map(old_keys::finding));
    found.extend(operations.failed_restart.as_ref().map(of_failed_restart));
    if let ids @ [_, ..] = &operations.awaiting_restart[..] {
        let cause =
            format!("It goes on with {} as soon as that is safe. That may need the command.", named("node", ids));
        let title = "The cluster is being restarted";
        found.push(Finding::new(Kind::Restarting, ids, title, &cause, watch, "cluster restart"));
    }
    if operations.is_balancing {
        let title = "The cluster is being balanced";
        let cause = &format!("An operator has asked for it.{progress}");
        found.push(Finding::new(Kind::Balancing, &[], title, cause, watch, "cluster balance"));
    }
    for (kind, title, cause) in [
        (Kind::Healing, "Self-healing has noticed an absent node", &operations.healing),
        (Kind::HealingBlocked, "Self-healing is blocked", &operations.healing_obstacle),
    ] {
        let remedy = "This lists the copies that have begun:";
        found.extend(cause.as_ref().map(|cause| Finding::new(kind, &[], title, cause, remedy, "cluster moves")));
    }
    if let Some(cause) = &operations.stall {
        let (title, remedy) = ("A balance or removal makes no progress", "This lists the moves that have begun:");
        found.push(Finding::new(Kind::MovesStalled, &[], title, cause, remedy, "cluster moves"));
    }
}
