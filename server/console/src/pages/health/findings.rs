//! The figures and the list of faults at the top of the first page.

use std::collections::BTreeSet;

use axum::http::StatusCode;
use corelane_core::base::NodeId;
use corelane_core::compact::CompactSort;

use super::roster::State;
use super::{Health, Part};
use crate::format::{Count, UNKNOWN, counted};
use crate::limits::health::NAMED_BROKERS_MAX;
use crate::pages::reassignments::{self, Reassignment, Reassignments};

/// Stands for a value that the next refresh brings.
const PENDING: &str = "…";

pub(super) struct Figure {
    pub(super) name: &'static str,
    pub(super) href: &'static str,
    pub(super) value: String,
    pub(super) class: &'static str,
}

pub(super) struct Finding {
    pub(super) is_severe: bool,
    pub(super) title: String,
    pub(super) href: String,
    pub(super) detail: String,
    /// The brokers that cause it.
    pub(super) brokers: Vec<NodeId>,
}

#[derive(Default)]
pub(super) struct Summary {
    pub(super) figures: Vec<Figure>,
    pub(super) findings: Vec<Finding>,
}

/// Partitions with the same fault, and the brokers that they lack.
#[derive(Default)]
struct Faulty {
    count: usize,
    brokers: BTreeSet<NodeId>,
}

impl Summary {
    pub(super) fn new(health: &Health) -> Self {
        let mut summary = Self::default();
        summary.add_brokers(health);
        summary.add_quorum(health);
        summary.figure("Topics", "/topics", (number(health.topics.len()), ""));
        let partitions = health.topics.iter().map(|topic| topic.partitions.len()).sum();
        summary.figure("Partitions", "/topics?sort=partitions", (number(partitions), ""));
        summary.add_partitions(health);
        summary.add_reassignments(health);
        summary.findings.compact_sort_by_key(|finding| !finding.is_severe);
        summary
    }

    fn figure(&mut self, name: &'static str, href: &'static str, (value, class): (String, &'static str)) {
        self.figures.push(Figure { name, href, value, class });
    }

    fn add_brokers(&mut self, health: &Health) {
        let brokers = &health.roster.brokers;
        let up = brokers.values().filter(|broker| matches!(broker.state, State::Up)).count();
        let failed: Vec<_> = brokers.iter().filter(|(_, broker)| broker.state.has_failed()).collect();
        let is_complete = up + failed.len() == brokers.len();
        let class = match failed.len() {
            0 if is_complete => "good",
            0 => "caution",
            _ => "bad",
        };
        let up = if is_complete { number(up) } else { PENDING.to_owned() };
        self.figure("Brokers up", "#brokers", (format!("{up} of {}", brokers.len()), class));
        if failed.len() > NAMED_BROKERS_MAX {
            let title = format!("{} brokers are down or do not answer", failed.len());
            return self.findings.push(Finding::new(title, "#brokers", ""));
        }
        for (id, broker) in failed {
            let (fault, detail) = match broker.state {
                State::Down => ("is down", format!("It has {}.", counted(broker.replicas, "replica"))),
                _ => ("does not answer", format!("It still leads {}.", counted(broker.leaders, "partition"))),
            };
            self.findings.push(Finding::new(format!("Broker {id} {fault}"), &format!("/broker?id={id}"), &detail));
        }
    }

    fn add_quorum(&mut self, health: &Health) {
        let value = match &health.quorum {
            Some(Ok(quorum)) => {
                for voter in quorum.replicas.iter().take(quorum.voters).filter(|voter| voter.is_away) {
                    let detail = format!("The quorum needs {} of its {} voters.", quorum.voters / 2 + 1, quorum.voters);
                    let finding = Finding::new(format!("Voter {} is away", voter.id), "#quorum", &detail);
                    self.findings.push(Finding { is_severe: quorum.voters_present <= quorum.voters / 2, ..finding });
                }
                let class = if quorum.voters_present == quorum.voters { "good" } else { "caution" };
                (format!("{} of {}", quorum.voters_present, quorum.voters), class)
            }
            _ if is_quorum_lost(health) => {
                let detail = "Check that most of the voters run. Until they do, no partition gets a new leader.";
                self.findings.insert(0, Finding::new("No controller answers".to_owned(), "#quorum", detail));
                ("no leader".to_owned(), "bad")
            }
            other => unknown(other),
        };
        self.figure("Quorum", "#quorum", value);
    }

    fn add_partitions(&mut self, health: &Health) {
        let none = Reassignments::default();
        let reassignments = health.reassignments.as_ref().and_then(|it| it.as_ref().ok()).unwrap_or(&none);
        let (mut offline, mut behind) = (Faulty::default(), Faulty::default());
        for topic in &health.topics {
            for partition in topic.partitions.values() {
                let (faulty, lacked) = match partition.leader_id {
                    NodeId(0..) => (&mut behind, reassignments.out_of_sync(topic, partition)),
                    _ if partition.offline_replicas.is_empty() => (&mut offline, partition.replica_nodes.clone()),
                    _ => (&mut offline, partition.offline_replicas.clone()),
                };
                faulty.count += usize::from(!lacked.is_empty());
                faulty.brokers.extend(lacked);
            }
        }
        // The metadata shows the loss of a broker only after a controller has fenced it.
        let is_current = !is_quorum_lost(health)
            && health.roster.brokers.values().all(|broker| matches!(broker.state, State::Up | State::Down));
        for (faulty, is_severe, name, href, fault) in [
            (offline, true, "Offline", "/partitions?state=offline", "without a leader"),
            (behind, false, "Under-replicated", "/partitions?state=under-replicated", "out of sync"),
        ] {
            if faulty.count == 0 {
                self.figure(name, href, if is_current { (number(0), "good") } else { (UNKNOWN.to_owned(), "hint") });
                continue;
            }
            self.figure(name, href, (number(faulty.count), if is_severe { "bad" } else { "caution" }));
            let title = format!("{} {fault}", counted(faulty.count, "partition"));
            self.findings.push(Finding { is_severe, ..Finding::waiting(title, href, faulty.brokers) });
        }
    }

    fn add_reassignments(&mut self, health: &Health) {
        let value = match &health.reassignments {
            Some(Ok(reassignments)) => {
                let moving = reassignments.among(&health.topics);
                if !moving.is_empty() {
                    self.findings.push(Finding { is_severe: false, ..Finding::of_moves(health, &moving) });
                }
                (number(moving.len()), if moving.is_empty() { "" } else { "caution" })
            }
            other => unknown(other),
        };
        self.figure("Reassignments", "/reassignments", value);
    }
}

impl Finding {
    fn new(title: String, href: &str, detail: &str) -> Self {
        Self { is_severe: true, title, href: href.to_owned(), detail: detail.to_owned(), brokers: Vec::new() }
    }

    fn waiting(title: String, href: &str, brokers: BTreeSet<NodeId>) -> Self {
        let detail = match brokers.len() {
            ..=NAMED_BROKERS_MAX => "Waiting for".to_owned(),
            count => format!("Waiting for {count} brokers, such as"),
        };
        Self { brokers: brokers.into_iter().take(NAMED_BROKERS_MAX).collect(), ..Self::new(title, href, &detail) }
    }

    fn of_moves(health: &Health, moving: &[Reassignment<'_>]) -> Self {
        let (title, href) = (format!("{} being reassigned", counted(moving.len(), "partition")), "/reassignments");
        let (progress, mut awaited) = reassignments::summarize(moving, &health.directories);
        // The sizes of a sound broker may only be late.
        awaited.retain(|id| health.roster.state(*id).has_failed() || health.directories.contains_key(id));
        match progress {
            _ if !awaited.is_empty() => Self::waiting(title, href, awaited),
            Some(it) => Self::new(title, href, &format!("{} % copied, {} left.", it.percent(), it.left())),
            None => Self::new(title, href, "The new replicas are not all in sync yet."),
        }
    }
}

fn is_quorum_lost(health: &Health) -> bool {
    // The controller also lists the reassignments, even in a cluster that does not describe its quorum.
    !matches!(health.reassignments, Some(Ok(_)))
        && matches!(&health.quorum, Some(Err(failure)) if failure.status == StatusCode::SERVICE_UNAVAILABLE)
}

fn unknown<T>(part: &Part<T>) -> (String, &'static str) {
    (if part.is_none() { PENDING } else { UNKNOWN }.to_owned(), "hint")
}

fn number(count: usize) -> String {
    Count(i64::try_from(count).ok()).to_string()
}
