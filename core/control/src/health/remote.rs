//! The state of tiered storage on one node, and its findings.

use std::collections::BTreeMap;

use corelane_core::base::NodeId;
use corelane_core::limits::{
    REMOTE_METADATA_WARNING_MS, REMOTE_SEGMENTS_MAX, REMOTE_SEGMENTS_WARNING, REMOTE_STORE_WARNING_MS,
    REPORT_TEXT_BYTES_MAX,
};
use corelane_core::remote::METADATA_TOPIC;

use super::finding::{counted, named};
use super::json::json_struct;
use super::{Affected, Broker, Finding, Kind};

json_struct! {
    /// Only a broker with tiered storage has it.
    Remote {
        reads: Option<Outage>,
        writes: Option<Outage>,
        deletions: Option<Outage>,
        /// The store answers, and is not the cluster's.
        foreign: Option<Outage>,
        /// Of the topic that lists the remote segments.
        metadata: Option<Outage>,
        /// That topic has compaction or a finite retention on this broker.
        is_metadata_expiring: bool,
        /// The remote segments that the broker holds in memory.
        listed_segments: u64,
        /// A needed object is absent or corrupt.
        missing: Affected,
        /// One of those objects.
        missing_object: String,
        /// A segment has waited too long for its upload.
        behind: Affected,
        /// An unclean election has left remote segments aside.
        diverged: Affected,
        /// Tiering has ended, and the replica lacks the oldest records.
        short: Affected,
    }
}

json_struct! {
    /// Attempts that have all failed.
    Outage {
        duration_ms: u64,
        /// That of the latest. It is empty if the reader may not see it.
        cause: String,
    }
}

impl Outage {
    #[must_use]
    pub fn new(duration_ms: u64, cause: &str) -> Self {
        Self { duration_ms, cause: bounded(cause) }
    }
}

/// A store words its own errors. JSON would write six bytes for a control character.
fn bounded(text: &str) -> String {
    text[..text.floor_char_boundary(REPORT_TEXT_BYTES_MAX)].replace(char::is_control, " ")
}

impl Remote {
    pub fn add_missing(&mut self, topic: &str, object: &str) {
        self.missing.add(topic);
        if self.missing_object.is_empty() {
            self.missing_object = bounded(object);
        }
    }

    /// Adds that of another shard.
    pub(super) fn merge(&mut self, other: &Self) {
        let others = [&other.reads, &other.writes, &other.deletions, &other.foreign, &other.metadata];
        for (own, other) in self.outages().into_iter().zip(others) {
            if other.as_ref().map(|it| it.duration_ms) > own.as_ref().map(|it| it.duration_ms) {
                own.clone_from(other);
            }
        }
        self.is_metadata_expiring |= other.is_metadata_expiring;
        self.listed_segments = self.listed_segments.max(other.listed_segments);
        self.missing.merge(&other.missing);
        self.behind.merge(&other.behind);
        self.diverged.merge(&other.diverged);
        self.short.merge(&other.short);
        if self.missing_object.is_empty() {
            self.missing_object.clone_from(&other.missing_object);
        }
    }

    fn outages(&mut self) -> [&mut Option<Outage>; 5] {
        [&mut self.reads, &mut self.writes, &mut self.deletions, &mut self.foreign, &mut self.metadata]
    }

    /// Removes the topics that a reader may not see. The texts of errors can name any topic.
    pub fn redact(&mut self, shows_topic: &dyn Fn(&str) -> bool, shows_errors: bool) {
        for affected in [&mut self.missing, &mut self.behind, &mut self.diverged, &mut self.short] {
            affected.names.retain(|name| shows_topic(name));
        }
        if !shows_errors {
            self.missing_object.clear();
            for outage in self.outages().into_iter().flatten() {
                outage.cause.clear();
            }
        }
    }

    /// Each upload begins with a read, so an unreachable store shows only in failing reads.
    fn has_stalled_uploads(&self) -> bool {
        self.behind.partitions > 0
            || self.foreign.is_some()
            || lasting(&self.reads, REMOTE_STORE_WARNING_MS).is_some()
            || lasting(&self.writes, REMOTE_STORE_WARNING_MS).is_some()
            || lasting(&self.metadata, REMOTE_METADATA_WARNING_MS).is_some()
    }
}

fn lasting(outage: &Option<Outage>, ms: u64) -> Option<&Outage> {
    outage.as_ref().filter(|it| it.duration_ms >= ms)
}

pub(super) fn of(node: &Broker) -> Option<&Remote> {
    node.report.as_ref()?.usage.remote.as_ref()
}

/// The brokers whose state has a property, and what `select` finds in the first of them.
fn having<'a, T>(
    nodes: &BTreeMap<NodeId, &'a Broker>,
    select: &dyn Fn(&'a Remote) -> Option<T>,
) -> Option<(Vec<NodeId>, T)> {
    let mut all = nodes.iter().filter_map(|(id, node)| Some((*id, select(of(node)?)?)));
    let (id, first) = all.next()?;
    Some(([id].into_iter().chain(all.map(|(id, _)| id)).collect(), first))
}

/// The brokers that cannot upload. Their followers keep the same segments.
pub(super) fn stalled_uploaders(nodes: &BTreeMap<NodeId, &Broker>) -> Vec<NodeId> {
    having(nodes, &|it| it.has_stalled_uploads().then_some(())).map(|(ids, ())| ids).unwrap_or_default()
}

/// The last sentence of a cause.
fn error(text: &str) -> String {
    if text.is_empty() { String::new() } else { format!(" The error is: {}.", text.trim_end_matches('.')) }
}

pub(super) fn add_findings(nodes: &BTreeMap<NodeId, &Broker>, found: &mut Vec<Finding>) {
    let mut add_outage = |calls: &str, effect: &str, failing: Option<(Vec<NodeId>, &Outage)>| {
        let Some((ids, outage)) = failing else { return };
        found.push(Finding::new(
            Kind::RemoteStoreFailing,
            &ids,
            &format!("{calls} the remote store fail on {}", named("broker", &ids)),
            &format!("They have failed for {} s. {effect}{}", outage.duration_ms / 1_000, error(&outage.cause)),
            "Check the store, the network and the credentials. On that broker, this tests its settings:",
            "check --config FILE",
        ));
    };
    let effect = "Segments stay on the local disks, which fill.";
    add_outage("Writes to", effect, having(nodes, &|it| lasting(&it.writes, REMOTE_STORE_WARNING_MS)));
    let effect = "Consumers of old records and new replicas wait. So do uploads, and the local disks fill.";
    add_outage("Reads from", effect, having(nodes, &|it| lasting(&it.reads, REMOTE_STORE_WARNING_MS)));
    let effect = "Expired and deleted records stay in the store.";
    add_outage("Deletions from", effect, having(nodes, &|it| lasting(&it.deletions, REMOTE_STORE_WARNING_MS)));
    if let Some((ids, outage)) = having(nodes, &|it| it.foreign.as_ref()) {
        found.push(Finding::new(
            Kind::RemoteStoreFailing,
            &ids,
            &format!("The remote store of {} is not this cluster's", named("broker", &ids)),
            &format!("Uploads and consumers of old records wait. The records may be intact.{}", error(&outage.cause)),
            "Check the mount, the bucket and the key prefix. The manual's page on tiered storage has the steps for a \
             store that is lost for good. On that broker, this tests its settings:",
            "check --config FILE",
        ));
    }
    add_metadata(nodes, found);
    add_partitions(nodes, found);
    add_short_replicas(nodes, found);
}

fn add_short_replicas(nodes: &BTreeMap<NodeId, &Broker>, found: &mut Vec<Finding>) {
    let Some((ids, sum)) = affected(nodes, |it| &it.short) else { return };
    let count = counted(usize::try_from(sum.partitions).unwrap_or(usize::MAX), "replica");
    found.push(Finding::new(
        Kind::RemoteRefetchPending,
        &ids,
        &format!("{count} without the oldest records of the log"),
        &format!(
            "After tiering is turned off, a replica fetches the records that it lacks from another. That has not ended \
             on {}{}.",
            named("broker", &ids),
            sum.place("topic")
        ),
        "Keep the other replicas and the store until then. If it lasts, the broker's log has the cause, such as a disk \
         without room or a missing ACL. This shows the first offset of each replica:",
        "offsets TOPIC --time earliest-local --replicas",
    ));
}

/// The brokers that have affected partitions, and the sum of those.
fn affected(nodes: &BTreeMap<NodeId, &Broker>, select: fn(&Remote) -> &Affected) -> Option<(Vec<NodeId>, Affected)> {
    let (ids, ()) = having(nodes, &|it| (select(it).partitions > 0).then_some(()))?;
    let mut sum = Affected::default();
    nodes.values().filter_map(|node| of(node)).for_each(|it| sum.merge(select(it)));
    Some((ids, sum))
}

fn add_metadata(nodes: &BTreeMap<NodeId, &Broker>, found: &mut Vec<Finding>) {
    if let Some((ids, outage)) = having(nodes, &|it| lasting(&it.metadata, REMOTE_METADATA_WARNING_MS)) {
        found.push(Finding::new(
            Kind::RemoteMetadataUnavailable,
            &ids,
            &format!("The list of remote segments is unavailable on {}", named("broker", &ids)),
            &format!("Uploads stop, and consumers of old records may wait.{}", error(&outage.cause)),
            "Its topic needs leaders, enough replicas in sync, and ACLs for the brokers. This shows it:",
            &format!("topics describe {METADATA_TOPIC}"),
        ));
    }
    let is_long = |count: &u64| *count >= REMOTE_SEGMENTS_WARNING as u64;
    if let Some((ids, count)) = having(nodes, &|it| Some(it.listed_segments).filter(is_long)) {
        found.push(Finding::new(
            Kind::RemoteMetadataUnavailable,
            &ids,
            &format!("The list of remote segments is nearly full on {}", named("broker", &ids)),
            &format!("It has {count} segments. At {REMOTE_SEGMENTS_MAX}, uploads stop."),
            "Raise segment.bytes, segment.ms and local.retention.ms of the tiered topics, so that they make fewer \
             segments. This counts them:",
            "tiered verify --config FILE",
        ));
    }
    if let Some((ids, ())) = having(nodes, &|it| it.is_metadata_expiring.then_some(())) {
        found.push(Finding::new(
            Kind::RemoteMetadataUnavailable,
            &ids,
            "The list of remote segments has compaction or a finite retention",
            &format!("Kafka and older releases apply that to {METADATA_TOPIC}, and then miss remote segments."),
            "This keeps all its records:",
            &format!(
                "configs alter --topic {METADATA_TOPIC} --add-config \
                 cleanup.policy=delete,retention.ms=-1,retention.bytes=-1"
            ),
        ));
    }
}

fn add_partitions(nodes: &BTreeMap<NodeId, &Broker>, found: &mut Vec<Finding>) {
    let mut add = |kind, select: fn(&Remote) -> &Affected, state: &str, cause: &str, remedy: &str, arguments: &str| {
        let Some((ids, sum)) = affected(nodes, select) else { return };
        let count = counted(usize::try_from(sum.partitions).unwrap_or(usize::MAX), "partition");
        let cause = format!("{cause} That happens on {}{}.", named("broker", &ids), sum.place("topic"));
        found.push(Finding::new(kind, &ids, &format!("{count} {state}"), &cause, remedy, arguments));
    };
    let object = having(nodes, &|it| Some(&it.missing_object).filter(|text| !text.is_empty()));
    // A broker with another store may have uploaded the segment there.
    let remedy = match having(nodes, &|it| it.foreign.as_ref()) {
        Some(_) => "First give all brokers the cluster's store. Then this lists the gaps:",
        None => {
            "Make sure that the mount or the bucket is not an old copy of the store. Then run `corelane tiered \
             rebuild`, or restore its objects. Only if neither helps, delete the records up to its end. That deletes \
             all earlier records too, so consume those first. This lists the gaps:"
        }
    };
    add(
        Kind::RemoteSegmentMissing,
        |it| &it.missing,
        "with a missing or corrupt remote segment",
        &format!("Consumers wait at its first offset.{}", error(object.map_or("", |(_, text)| text))),
        remedy,
        "tiered verify --config FILE",
    );
    add(
        Kind::RemoteCopyBehind,
        |it| &it.behind,
        "with overdue uploads",
        "Segments stay on the local disks until they are uploaded.",
        "Check the store and remote.log.manager.copy.max.bytes.per.second. This shows the local sizes:",
        "cluster log-dirs",
    );
    add(
        Kind::RemoteHistoryDiverged,
        |it| &it.diverged,
        "with remote segments that an unclean election has left aside",
        "No consumer gets their records. They may be the last copy, and retention.ms deletes them.",
        "If you need those records, copy their objects out of the store. This lists the segments:",
        "tiered verify --config FILE",
    );
}
