//! The figures and the findings at the top of the first page. The rules are those of [`corelane_control::health`].

use axum::http::StatusCode;
use corelane_control::health::{self as rules, BrokerState, Facts, Kind, Severity};
use corelane_core::base::{NodeId, Timestamp};

use super::roster::State;
use super::{Health, Part};
use crate::format::{Count, UNKNOWN, counted};
use crate::limits::health::{ALIKE_FINDINGS_MAX, NAMED_BROKERS_MAX};
use crate::pages::reassignments::{self, Reassignment, Reassignments};
use crate::text::Text;

/// Stands for a value that the next refresh brings.
const PENDING: &str = "…";
const OFFLINE_PAGE: &str = "/partitions?state=offline";
const BEHIND_PAGE: &str = "/partitions?state=under-replicated";

pub(super) struct Figure {
    pub(super) name: &'static str,
    pub(super) href: &'static str,
    pub(super) value: String,
    pub(super) class: &'static str,
}

#[derive(Default)]
pub(super) struct Finding {
    pub(super) is_severe: bool,
    pub(super) title: Text,
    pub(super) href: String,
    pub(super) cause: Text,
    pub(super) remedy: Text,
    pub(super) command: Text,
    /// The brokers that a reassignment waits for.
    pub(super) awaited: Vec<NodeId>,
}

#[derive(Default)]
pub(super) struct Summary {
    pub(super) figures: Vec<Figure>,
    pub(super) findings: Vec<Finding>,
    /// Collected along with the figures.
    facts: Facts,
}

impl Summary {
    pub(super) fn new(health: &Health) -> Self {
        let facts = Facts { now: Timestamp(jiff::Timestamp::now().as_millisecond()), ..Facts::default() };
        let mut summary = Self { facts, ..Self::default() };
        summary.add_brokers(health);
        summary.add_quorum(health);
        summary.figure("Topics", "/topics", (number(health.topics.len()), ""));
        let partitions = health.topics.iter().map(|topic| topic.partitions.len()).sum();
        summary.figure("Partitions", "/topics?sort=partitions", (number(partitions), ""));
        summary.add_partitions(health);
        let moves = summary.add_reassignments(health);
        let found = rules::findings(&summary.facts);
        summary.add_free_space(health, &found);
        for alike in found.chunk_by(|a, b| a.kind == b.kind) {
            summary.findings.extend(alike.iter().take(ALIKE_FINDINGS_MAX).map(|found| Finding::new(health, found)));
            summary.findings.extend(alike.get(ALIKE_FINDINGS_MAX).map(|next| Finding {
                is_severe: next.severity > Severity::Warning,
                title: Text::new(&format!(
                    "{} of this kind",
                    counted(alike.len() - ALIKE_FINDINGS_MAX, "more finding")
                )),
                href: "#brokers".to_owned(),
                command: Text::new("corelane cluster status"),
                ..Finding::default()
            }));
        }
        summary.findings.extend(moves);
        let options = health.roster.bootstrap_option().unwrap_or_default();
        for finding in &mut summary.findings {
            finding.command = Text::new(&rules::with_connection(finding.command.raw(), &options));
        }
        summary
    }

    fn figure(&mut self, name: &'static str, href: &'static str, (value, class): (String, &'static str)) {
        self.figures.push(Figure { name, href, value, class });
    }

    fn add_brokers(&mut self, health: &Health) {
        let brokers = &health.roster.brokers;
        let up = brokers.values().filter(|broker| matches!(broker.state, State::Up)).count();
        let failed = brokers.values().filter(|broker| broker.state.has_failed()).count();
        let is_complete = up + failed == brokers.len();
        let class = match failed {
            0 if is_complete => "good",
            0 => "caution",
            _ => "bad",
        };
        let up = if is_complete { number(up) } else { PENDING.to_owned() };
        self.figure("Brokers up", "#brokers", (format!("{up} of {}", brokers.len()), class));
        for (id, broker) in brokers {
            let state = match broker.state {
                State::Up | State::Pending => BrokerState::Up,
                State::Silent(_) => BrokerState::Silent,
                State::Down => BrokerState::Fenced,
            };
            let address = Some(broker.address.raw()).filter(|it| *it != UNKNOWN).unwrap_or_default().to_owned();
            self.facts.brokers.insert(*id, rules::Broker { state, address, ..broker.facts.clone() });
            self.facts.partitions.set_rack(*id, Some(broker.rack.raw()).filter(|it| *it != UNKNOWN));
        }
    }

    fn add_quorum(&mut self, health: &Health) {
        let value = match &health.quorum {
            Some(Ok(quorum)) => {
                let away = quorum.replicas.iter().take(quorum.voters).filter(|voter| voter.is_away);
                let away = away.map(|voter| NodeId(voter.id)).collect();
                self.facts.quorum = rules::Quorum::Led { voters: quorum.voters, away };
                self.facts.static_voters.clone_from(&quorum.static_voters);
                let class = if quorum.voters_present == quorum.voters { "good" } else { "caution" };
                (format!("{} of {}", quorum.voters_present, quorum.voters), class)
            }
            _ if is_quorum_lost(health) => {
                self.facts.quorum = rules::Quorum::Lost;
                ("no leader".to_owned(), "bad")
            }
            other => unknown(other),
        };
        self.figure("Quorum", "#quorum", value);
    }

    fn add_partitions(&mut self, health: &Health) {
        let none = Reassignments::default();
        let reassignments = health.reassignments.as_ref().and_then(|it| it.as_ref().ok()).unwrap_or(&none);
        let (mut offline, mut behind) = (0, 0);
        for topic in &health.topics {
            for partition in topic.partitions.values() {
                let (count, lacked) = match partition.leader_id {
                    NodeId(0..) => (&mut behind, reassignments.out_of_sync(topic, partition)),
                    _ => (&mut offline, partition.replica_nodes.clone()),
                };
                *count += usize::from(!lacked.is_empty());
                self.facts.partitions.add(topic.name.raw(), partition.leader_id, &partition.replica_nodes, &lacked);
            }
        }
        // The metadata shows the loss of a broker only after a controller has fenced it.
        let is_current = !is_quorum_lost(health)
            && health.roster.brokers.values().all(|broker| matches!(broker.state, State::Up | State::Down));
        let value = |count, class| match count {
            0 if is_current => (number(0), "good"),
            0 => (UNKNOWN.to_owned(), "hint"),
            _ => (number(count), class),
        };
        self.figure("Offline", OFFLINE_PAGE, value(offline, "bad"));
        self.figure("Under-replicated", BEHIND_PAGE, value(behind, "caution"));
    }

    /// Returns the line that shows their progress.
    fn add_reassignments(&mut self, health: &Health) -> Option<Finding> {
        let (value, moving) = match &health.reassignments {
            Some(Ok(reassignments)) => {
                self.facts.is_moving = Some(!reassignments.is_empty());
                let moving = reassignments.among(&health.topics);
                ((number(moving.len()), if moving.is_empty() { "" } else { "caution" }), moving)
            }
            other => (unknown(other), Vec::new()),
        };
        self.figure("Reassignments", "/reassignments", value);
        let is_of_plan = self.facts.operations().is_some_and(|it| it.is_balancing || !it.leaving.is_empty());
        (!moving.is_empty()).then(|| Finding::of_moves(health, &moving, is_of_plan))
    }

    /// Shows the fullest disk, because a sum would hide it.
    fn add_free_space(&mut self, health: &Health, found: &[rules::Finding]) {
        let class = found.iter().find_map(|finding| match finding.kind {
            Kind::DiskFull => Some("bad"),
            Kind::DiskLow => Some("caution"),
            _ => None,
        });
        let brokers = health.roster.brokers.values().filter(|broker| broker.used_percent().is_some());
        let value = match brokers.max_by_key(|broker| broker.used_percent()) {
            Some(fullest) => (fullest.free().to_string(), class.unwrap_or_default()),
            None => (UNKNOWN.to_owned(), "hint"),
        };
        self.figure("Free space", "#brokers", value);
    }
}

impl Finding {
    /// The parts of the remedy. Every second one is a command.
    pub(super) fn remedy_parts(&self) -> Vec<Text> {
        self.remedy.raw().split('`').map(Text::new).collect()
    }

    fn new(health: &Health, found: &rules::Finding) -> Self {
        let href = match (&found.kind, found.brokers.as_slice()) {
            (Kind::NoController | Kind::VoterAway | Kind::FewVoters, _) => "#quorum".to_owned(),
            (Kind::PartitionsOffline, _) => OFFLINE_PAGE.to_owned(),
            (Kind::PartitionsOutOfSync | Kind::PartitionsBelowMinIsr, _) => BEHIND_PAGE.to_owned(),
            (Kind::SingleReplica | Kind::ReplicasShareRack, _) => "/topics".to_owned(),
            (Kind::QueueWindowFull, _) => "/groups".to_owned(),
            (Kind::Balancing | Kind::Leaving | Kind::MovesStalled, _) => "/reassignments".to_owned(),
            (_, [id]) if health.roster.brokers.contains_key(id) => format!("/broker?id={id}"),
            _ => "#brokers".to_owned(),
        };
        Self {
            is_severe: found.severity > Severity::Warning,
            title: Text::new(&found.title),
            href,
            cause: Text::new(&found.cause),
            remedy: Text::new(&found.remedy),
            command: Text::new(&found.command),
            awaited: Vec::new(),
        }
    }

    fn of_moves(health: &Health, moving: &[Reassignment<'_>], is_of_plan: bool) -> Self {
        let (progress, mut awaited) = reassignments::summarize(moving, &health.directories);
        // The sizes of a sound broker may only be late.
        awaited.retain(|id| health.roster.state(*id).has_failed() || health.directories.contains_key(id));
        let cause = match (awaited.len(), progress) {
            (0, _) if is_of_plan => "A balance or a removal copies a few partitions at a time.".to_owned(),
            (0, Some(it)) => format!("{} % copied, {} left.", it.percent(), it.left()),
            (0, None) => "The new replicas are not all in sync yet.".to_owned(),
            (1..=NAMED_BROKERS_MAX, _) => "Waiting for".to_owned(),
            (count, _) => format!("Waiting for {count} brokers, such as"),
        };
        Self {
            title: Text::new(&format!("{} being reassigned", counted(moving.len(), "partition"))),
            href: "/reassignments".to_owned(),
            cause: Text::new(&cause),
            command: Text::new("corelane cluster moves"),
            awaited: awaited.into_iter().take(NAMED_BROKERS_MAX).collect(),
            ..Self::default()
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
