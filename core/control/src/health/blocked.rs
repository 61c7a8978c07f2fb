//! The partitions that have a leader, and still refuse producers or hold up a queue. Only that leader knows them.

use std::collections::BTreeMap;

use corelane_core::base::NodeId;
use corelane_core::limits::{FINDING_NAMES_MAX, REPORT_TEXT_BYTES_MAX};

use super::finding::{counted, named};
use super::json::json_struct;
use super::{Broker, Finding, Kind};

json_struct! {
    /// Those that one node leads, by cause.
    Blocked {
        below_min_isr: Affected,
        /// Their logs are refused or not open, although their disks work.
        offline_logs: Affected,
        /// Its names are those of share groups.
        full_windows: Affected,
    }
}

json_struct! {
    /// Partitions, and some of the names that the reader may see.
    Affected {
        partitions: u64,
        names: Vec<String>,
    }
}

impl Affected {
    pub fn add(&mut self, name: &str) {
        self.partitions += 1;
        self.add_name(name);
    }

    fn add_name(&mut self, name: &str) {
        let fits = self.names.len() < FINDING_NAMES_MAX && name.len() <= REPORT_TEXT_BYTES_MAX;
        if fits && self.names.iter().all(|known| known != name) {
            self.names.push(name.to_owned());
        }
    }

    /// The end of a sentence, as in ", in topics a, b".
    pub(super) fn place(&self, noun: &str) -> String {
        match self.names.len() {
            0 => String::new(),
            FINDING_NAMES_MAX => format!(", at least in {}", named(noun, &self.names)),
            _ => format!(", in {}", named(noun, &self.names)),
        }
    }

    pub(super) fn merge(&mut self, other: &Self) {
        self.partitions = self.partitions.saturating_add(other.partitions);
        for name in &other.names {
            self.add_name(name);
        }
    }
}

impl Blocked {
    pub(super) fn with(mut self, other: &Self) -> Self {
        self.below_min_isr.merge(&other.below_min_isr);
        self.offline_logs.merge(&other.offline_logs);
        self.full_windows.merge(&other.full_windows);
        self
    }
}

struct Rule {
    kind: Kind,
    select: fn(&Blocked) -> &Affected,
    /// It follows "2 partitions".
    state: &'static str,
    cause: &'static str,
    noun: &'static str,
    remedy: &'static str,
    arguments: &'static str,
}

const RULES: [Rule; 3] = [
    Rule {
        kind: Kind::PartitionsBelowMinIsr,
        select: |it| &it.below_min_isr,
        state: "below min.insync.replicas",
        cause: "Producers with acks=all are refused with NOT_ENOUGH_REPLICAS, and consumers get no new records.",
        noun: "topic",
        remedy: "Bring the missing replicas back in sync. This lists them:",
        arguments: "cluster status --partitions",
    },
    Rule {
        kind: Kind::LogsOffline,
        select: |it| &it.offline_logs,
        state: "whose leader cannot use its log",
        cause: "Producers and consumers are refused. A log may be corrupt, or the broker may lack file descriptors.",
        noun: "topic",
        remedy: "The broker logs the cause. This collects its last warnings and errors:",
        arguments: "bundle",
    },
    Rule {
        kind: Kind::QueueWindowFull,
        select: |it| &it.full_windows,
        state: "in which the window of a queue is full",
        cause: "Unfinished records hold back all later ones.",
        noun: "share group",
        remedy: "Have the workers finish or reject the blocking record. This names it:",
        arguments: "groups describe GROUP",
    },
];

pub(super) fn add_findings(nodes: &BTreeMap<NodeId, &Broker>, found: &mut Vec<Finding>) {
    for rule in &RULES {
        let mut sum = Affected::default();
        let mut leaders = Vec::new();
        for report in nodes.values().filter_map(|node| node.report.as_ref()) {
            let affected = (rule.select)(&report.usage.blocked);
            if affected.partitions > 0 {
                sum.merge(affected);
                leaders.push(report.node_id);
            }
        }
        if leaders.is_empty() {
            continue;
        }
        let count = counted(usize::try_from(sum.partitions).unwrap_or(usize::MAX), "partition");
        let names = sum.place(rule.noun);
        let cause = format!("{} That happens on {}{names}.", rule.cause, named("broker", &leaders));
        let title = format!("{count} {}", rule.state);
        found.push(Finding::new(rule.kind, &leaders, &title, &cause, rule.remedy, rule.arguments));
    }
}
