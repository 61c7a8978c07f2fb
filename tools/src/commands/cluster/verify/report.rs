//! The findings of one partition, and their remedy.

use corelane_core::base::{NodeId, Offset};
use serde::Serialize;
use serde_json::json;

use crate::support::admin::{TopicPartition, numbers};
use crate::support::failure::Failure;
use crate::support::output::{counted, line, print_json};

const MANUAL: &str = "docs/operate/verify.md";

#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Kind {
    Missing,
    Different,
    /// Records are committed on one replica, and aborted on another.
    Outcome,
    OpenTransaction,
    Corrupt,
    Unverified,
}

pub(super) struct Finding {
    pub(super) broker: NodeId,
    pub(super) kind: Kind,
    /// The first and the last affected offset.
    offsets: Option<(Offset, Offset)>,
    count: usize,
    reason: String,
}

impl Finding {
    pub(super) fn at(broker: NodeId, kind: Kind, offset: Offset) -> Self {
        Self { broker, kind, offsets: Some((offset, offset)), count: 1, reason: String::new() }
    }

    pub(super) fn unverified(broker: NodeId, reason: &str) -> Self {
        Self { broker, kind: Kind::Unverified, offsets: None, count: 0, reason: reason.replace('\n', " ") }
    }

    /// Offsets must ascend.
    pub(super) fn add(&mut self, offset: Offset) {
        self.offsets = self.offsets.map(|(first, _)| (first, offset));
        self.count += 1;
    }

    fn message(&self) -> String {
        let (first, last) = self.offsets.unwrap_or((Offset(-1), Offset(-1)));
        let records = format!("{} at offsets {first} to {last}", counted(self.count, "record"));
        match self.kind {
            Kind::Missing => format!("lacks {records}"),
            Kind::Different => format!("differs from another replica in {records}"),
            Kind::Outcome => format!("disagrees with another replica on the commit or abort of {records}"),
            Kind::OpenTransaction => format!("lacks the end of the transaction that begins at offset {first}"),
            Kind::Corrupt => format!("has a corrupt batch at offset {first}"),
            Kind::Unverified => format!("was not verified: {}", self.reason),
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Verdict {
    Consistent,
    Damaged,
    Unverified,
    SingleReplica,
}

pub(super) struct Report {
    pub(super) partition: TopicPartition,
    pub(super) leader: NodeId,
    pub(super) replicas: Vec<NodeId>,
    pub(super) is_compacted: bool,
    pub(super) findings: Vec<Finding>,
}

impl Report {
    pub(super) fn verdict(&self) -> Verdict {
        if self.findings.iter().any(|finding| finding.kind != Kind::Unverified) {
            Verdict::Damaged
        } else if !self.findings.is_empty() {
            Verdict::Unverified
        } else if self.replicas.len() > 1 {
            Verdict::Consistent
        } else {
            Verdict::SingleReplica
        }
    }

    pub(super) fn print(&self) -> Result<(), Failure> {
        for finding in &self.findings {
            let role = if finding.broker == self.leader { " (leader)" } else { "" };
            line(format!("{}: broker {}{role} {}", self.partition, finding.broker, finding.message()))?;
        }
        self.remedy().map_or(Ok(()), |remedy| line(format!("  {remedy}")))
    }

    pub(super) fn print_json(&self) -> Result<(), Failure> {
        let findings = Vec::from_iter(self.findings.iter().map(|finding| {
            json!({
                "broker": finding.broker.0,
                "kind": finding.kind,
                "count": finding.count,
                "first_offset": finding.offsets.map(|(first, _)| first.0),
                "last_offset": finding.offsets.map(|(_, last)| last.0),
                "message": finding.message(),
            })
        }));
        print_json([json!({
            "topic": self.partition.topic,
            "partition": self.partition.partition,
            "leader": self.leader.0,
            "replicas": numbers(&self.replicas),
            "result": self.verdict(),
            "findings": findings,
            "remedy": self.remedy(),
        })])
    }

    fn has(&self, kind: Kind) -> bool {
        self.findings.iter().any(|finding| finding.kind == kind)
    }

    fn remedy(&self) -> Option<String> {
        if self.verdict() != Verdict::Damaged {
            return None;
        }
        if self.has(Kind::Unverified) {
            return Some("Repeat the command when all replicas can be verified. It then names the repair.".to_owned());
        }
        let (damaged, intact): (Vec<NodeId>, Vec<NodeId>) =
            self.replicas.iter().partition(|broker| self.findings.iter().any(|finding| finding.broker == **broker));
        let choose = format!("Remove nothing before you have chosen the replica to keep: {MANUAL}#choose-a-replica");
        if intact.is_empty() || self.has(Kind::Different) || self.has(Kind::Outcome) {
            return Some(format!("The comparison cannot tell which replica is right. {choose}"));
        }
        let sources = brokers(&intact, " or ");
        if self.is_compacted && self.has(Kind::Missing) && intact.len() <= damaged.len() {
            return Some(format!("Or those records were deleted or aborted, and {sources} has missed that. {choose}"));
        }
        Some(format!(
            "Repair {}: stop it cleanly, check that {sources} leads, move the folder {} out of the data directory, and \
             start it. See {MANUAL}#repair-a-replica",
            brokers(&damaged, ", then "),
            self.partition
        ))
    }
}

fn brokers(ids: &[NodeId], separator: &str) -> String {
    format!("broker {}", Vec::from_iter(ids.iter().map(ToString::to_string)).join(separator))
}
