//! The history of the responses that clients got, and its comparison with the surviving data.
//!
//! A record that was acknowledged with acks=all, or returned to a consumer, keeps its offset. `losses` has the one
//! exception.
//!
//! A record may also go once a client has asked to delete it, or once a compacted topic has a later one with its key.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use corelane_core::base::{BrokerEpoch, Monotonic, NodeId};
use corelane_core::metadata::{MetadataImage, Partition as PartitionImage};

use super::logs::{Cleanup, key_of};
use super::losses::{Loss, Losses, Records};
use super::transactions::TRANSACTION_TOPIC;
use crate::promises::{Durability, Partition};

/// A producer's knowledge of how its transaction ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// No commit was requested.
    Aborted,
    /// A commit was requested, but not confirmed.
    InDoubt,
    /// The commit was confirmed.
    Committed,
}

/// The guarantees of a partition that a permitted loss has voided.
#[derive(Clone, Copy, Debug)]
struct Void {
    /// Requests sent up to this time are void.
    at: Monotonic,
    /// Responses from leaders of this epoch and earlier ones are void.
    leader_epoch: i32,
}

/// Everything that clients have sent and observed.
#[derive(Default)]
pub struct History {
    topics: BTreeMap<&'static str, Durability>,
    records: BTreeMap<(Partition, i64), Bytes>,
    /// The highest high watermark that consumers have seen.
    high_watermarks: BTreeMap<Partition, i64>,
    /// In the order in which each producer has sent them.
    sent: BTreeMap<Partition, BTreeMap<String, Vec<Bytes>>>,
    /// Acknowledged values whose offset is unknown.
    acknowledged: BTreeSet<(Partition, Bytes)>,
    /// Offset of the last record that was acknowledged.
    last_acknowledged: BTreeMap<Partition, i64>,
    /// Highest offset below which a client has asked to delete the records.
    deleted_below: BTreeMap<Partition, i64>,
    /// The expected outcome of each transactional record.
    outcomes: BTreeMap<(Partition, Bytes), Outcome>,
    void: BTreeMap<Partition, Void>,
    losses: Losses,
    /// The records of each partition at risk that some device lacks. The next election decides on them.
    at_risk: BTreeMap<Partition, Records>,
    /// The partitions that have lost records by the rules.
    excused: BTreeSet<Partition>,
    /// The registrations that are neither fenced nor in a controlled shutdown.
    serving: BTreeSet<(NodeId, BrokerEpoch)>,
    live_fencings: usize,
    violations: Vec<String>,
}

impl History {
    pub(super) fn new(losses: Losses) -> Self {
        Self { losses, ..Self::default() }
    }

    /// Number of partitions that have lost records by the rules.
    pub(super) fn excused(&self) -> usize {
        self.excused.len()
    }

    pub fn created(&mut self, name: &'static str, durability: Durability) {
        self.topics.insert(name, durability);
    }

    pub fn violation(&mut self, what: String) {
        if !self.violations.contains(&what) {
            self.violations.push(what);
        }
    }

    /// The violations that were noted so far.
    #[must_use]
    pub fn violations(&self) -> &[String] {
        &self.violations
    }

    /// The partitions of the topics that were made.
    #[must_use]
    pub fn partitions(&self, image: &MetadataImage) -> Vec<Partition> {
        let of_topic = |name: &'static str| {
            let count = image.topic(name).map_or(0, |topic| topic.partition_count());
            (0..).take(count).map(move |index| (name, index))
        };
        self.topics.keys().copied().flat_map(of_topic).collect()
    }

    /// A client is about to ask that the records below an offset be deleted.
    pub fn may_delete(&mut self, partition: Partition, before: i64) {
        self.deleted_below.insert(partition, before.max(self.deleted_below(partition)));
    }

    /// The offset below which records may have been deleted.
    #[must_use]
    pub fn deleted_below(&self, partition: (&str, i32)) -> i64 {
        self.deleted_below.iter().find(|(of, _)| **of == partition).map_or(0, |(_, before)| *before)
    }

    /// The values that producers have sent to a partition.
    pub(super) fn sent_to(&self, partition: Partition) -> impl Iterator<Item = &Bytes> {
        self.sent.get(&partition).into_iter().flat_map(BTreeMap::values).flatten()
    }

    /// Voids all responses about a partition, because any election may lose its records.
    pub(super) fn allow_unclean_elections(&mut self, partition: Partition) {
        self.void.insert(partition, Void { at: Monotonic(u64::MAX), leader_epoch: i32::MAX });
    }

    /// Drops all promises about a partition whose topic is about to be deleted.
    pub(super) fn forget(&mut self, partition: Partition) {
        self.topics.remove(partition.0);
        self.records.retain(|(of, _), _| *of != partition);
        self.high_watermarks.remove(&partition);
        self.allow_unclean_elections(partition);
    }

    /// The expected outcome of the transaction of a record.
    pub(super) fn outcome(&self, partition: Partition, value: &Bytes) -> Option<Outcome> {
        self.outcomes.get(&(partition, value.clone())).copied()
    }

    /// Offset of the last record that was acknowledged; 0 before the first.
    #[must_use]
    pub fn last_acknowledged(&self, partition: Partition) -> i64 {
        self.last_acknowledged.get(&partition).copied().unwrap_or(0)
    }

    /// Sets the expected outcome of the transaction of a record.
    pub fn expect(&mut self, partition: Partition, value: Bytes, outcome: Outcome) {
        self.outcomes.insert((partition, value), outcome);
    }

    /// Number of records whose commit was confirmed.
    #[must_use]
    pub fn committed(&self) -> usize {
        self.outcomes.values().filter(|outcome| **outcome == Outcome::Committed).count()
    }

    /// Whether the transactions in a partition must be right: neither it nor a coordinator may have lost records.
    #[must_use]
    pub fn keeps_transactions(&self, partition: Partition) -> bool {
        !self.void.keys().any(|lost| *lost == partition || lost.0 == TRANSACTION_TOPIC)
    }

    /// Checks the outcomes of a partition's transactions. `found` says whether each record is committed; `None` if its
    /// transaction is open.
    pub fn check_transactions(&mut self, partition: Partition, found: &BTreeMap<Bytes, Option<bool>>) {
        if !self.keeps_transactions(partition) {
            return;
        }
        for ((_, value), outcome) in self.outcomes.iter().filter(|((of, _), _)| *of == partition) {
            let wrong = match (outcome, found.get(value)) {
                (_, Some(None)) => "has no marker behind it, so readers of committed records stop there",
                (Outcome::Aborted, Some(Some(true))) => "was aborted, and is read as committed",
                (Outcome::Committed, Some(Some(false)) | None) => "was committed, and is not read",
                _ => continue,
            };
            self.violations.push(format!("{partition:?}: {} {wrong}", text(value)));
        }
    }

    /// A producer is about to send these values.
    pub fn sent(&mut self, partition: Partition, producer: &str, values: &[Bytes]) {
        let of_partition = self.sent.entry(partition).or_default();
        of_partition.entry(producer.to_owned()).or_default().extend(values.iter().cloned());
    }

    /// Notes a record that a consumer received. It is ignored once the partition may have lost records, because a
    /// replica that does not know of the loss may still return them.
    pub fn shown(
        &mut self,
        partition: Partition,
        offset: i64,
        value: Bytes,
        sent_at: Monotonic,
        image: &MetadataImage,
    ) {
        if !self.may_have_lost(partition) {
            self.remember(partition, offset, value, sent_at, image);
        }
    }

    /// Notes a record that was acknowledged with its offset. Its request was sent at `sent_at`.
    pub fn acknowledged_at(
        &mut self,
        partition: Partition,
        offset: i64,
        value: Bytes,
        sent_at: Monotonic,
        image: &MetadataImage,
    ) {
        self.last_acknowledged.insert(partition, offset);
        self.remember(partition, offset, value, sent_at, image);
    }

    fn remember(&mut self, partition: Partition, offset: i64, value: Bytes, sent_at: Monotonic, image: &MetadataImage) {
        if self.is_void(partition, sent_at, image) {
            return;
        }
        if let Some(before) = self.records.get(&(partition, offset)).filter(|before| **before != value) {
            let what = format!("{partition:?} offset {offset}: first {}, then {}", text(before), text(&value));
            self.violations.push(what);
        }
        self.records.insert((partition, offset), value);
    }

    /// Notes a batch that was acknowledged without its offset.
    pub fn acknowledged(&mut self, partition: Partition, values: &[Bytes], sent_at: Monotonic, image: &MetadataImage) {
        if !self.is_void(partition, sent_at, image) {
            self.acknowledged.extend(values.iter().map(|value| (partition, value.clone())));
        }
    }

    pub fn saw_high_watermark(&mut self, partition: Partition, offset: i64, sent_at: Monotonic, image: &MetadataImage) {
        if !self.may_have_lost(partition) && !self.is_void(partition, sent_at, image) {
            let seen = self.high_watermarks.entry(partition).or_insert(offset);
            *seen = offset.max(*seen);
        }
    }

    fn is_void(&self, partition: Partition, sent_at: Monotonic, image: &MetadataImage) -> bool {
        self.void.get(&partition).is_some_and(|void| {
            sent_at <= void.at
                || partition_of(image, partition).is_none_or(|now| now.leader_epoch.0 <= void.leader_epoch)
        })
    }

    /// Whether records of a partition may have been lost so far.
    #[must_use]
    pub fn may_have_lost(&self, partition: Partition) -> bool {
        self.void.contains_key(&partition)
    }

    /// Counts the live brokers that a new image fences.
    pub fn note_fencings(&mut self, image: &MetadataImage) {
        for broker in image.brokers.values() {
            let (id, epoch) = (broker.broker_id, broker.broker_epoch);
            if !broker.fenced && !broker.in_controlled_shutdown {
                self.serving.insert((id, epoch));
            } else if self.serving.remove(&(id, epoch)) && !broker.in_controlled_shutdown {
                self.live_fencings += usize::from(!self.losses.has_crashed(id, image));
            }
        }
    }

    /// Notes that a broker was asked to stop. Without partitions to hand over, it is fenced at once.
    pub fn stopping(&mut self, broker: NodeId) {
        self.serving.retain(|(id, _)| *id != broker);
    }

    /// How often a broker was fenced that had neither crashed nor begun to stop.
    #[must_use]
    pub fn live_fencings(&self) -> usize {
        self.live_fencings
    }

    /// Notes a broker's crash, or damage to its data.
    pub(super) fn stopped(&mut self, broker: NodeId, loss: Loss, now: Monotonic, image: &MetadataImage) {
        self.losses.note(broker, loss, &self.partitions(image), image);
        for partition in Vec::from_iter(self.at_risk.keys().copied()) {
            self.put_at_risk(partition, image);
        }
        self.review(now, image);
    }

    /// Determines which partitions may lose records now. That also changes with the metadata: the last complete replica
    /// can leave the ISR while the controller still counts on replicas that are dead.
    pub fn review(&mut self, now: Monotonic, image: &MetadataImage) {
        for partition in self.partitions(image) {
            let Some(is) = partition_of(image, partition) else { continue };
            self.losses.note_repairs(partition, is, image);
            let was_at_risk = self.at_risk.contains_key(&partition);
            if self.losses.is_at_risk(partition, self.topics[partition.0], is, image) {
                let void = self.void.entry(partition).or_insert(Void { at: now, leader_epoch: is.leader_epoch.0 });
                void.at = void.at.max(now);
                void.leader_epoch = void.leader_epoch.max(is.leader_epoch.0);
                if !was_at_risk {
                    self.put_at_risk(partition, image);
                }
            } else if was_at_risk && let Some(copies) = self.losses.electable_copies(partition, is, image) {
                self.end_risk(partition, &copies);
            }
        }
    }

    /// Sets the records aside that some replica has not synced.
    fn put_at_risk(&mut self, partition: Partition, image: &MetadataImage) {
        let Some(is) = partition_of(image, partition) else { return };
        let copies = self.losses.synced_copies(partition, is);
        let unsynced = self.records.extract_if(.., |(of, offset), value| {
            *of == partition && copies.iter().any(|copy| copy.get(offset) != Some(value))
        });
        self.at_risk.entry(partition).or_default().extend(unsynced.map(|((_, offset), value)| (offset, value)));
        self.acknowledged.retain(|(of, _)| *of != partition);
        self.high_watermarks.remove(&partition);
    }

    /// Demands those records again that one of the copies has.
    fn end_risk(&mut self, partition: Partition, copies: &[Records]) {
        for (offset, value) in self.at_risk.remove(&partition).unwrap_or_default() {
            if copies.iter().any(|copy| copy.get(&offset) == Some(&value)) {
                self.records.insert((partition, offset), value);
            } else if copies.iter().all(|copy| copy.range(offset..).next().is_none()) {
                // Neither a deletion nor compaction takes the end of a log.
                self.excused.insert(partition);
            }
        }
    }

    /// Returns all violations. `left` has the values of each partition from offset 0 on, with `None` for gaps and
    /// control records.
    #[must_use]
    pub fn check(&self, left: &BTreeMap<Partition, Vec<Option<Bytes>>>, image: &MetadataImage) -> Vec<String> {
        let mut violations = self.violations.clone();
        let nothing = Vec::new();
        for ((partition, offset), value) in &self.records {
            let values = left.get(partition).unwrap_or(&nothing);
            let from_there = usize::try_from(*offset).ok().and_then(|offset| values.get(offset..)).unwrap_or_default();
            let found = from_there.first().cloned().flatten();
            let is_superseded = || {
                Cleanup::of(image, partition.0) == Cleanup::Compact
                    && from_there.iter().flatten().any(|later| key_of(later) == key_of(value))
            };
            let may_be_gone = *offset < self.deleted_below(*partition) || found.is_none() && is_superseded();
            if found.as_ref() != Some(value) && !may_be_gone {
                let found = found.as_ref().map_or("nothing".into(), text);
                violations
                    .push(format!("{partition:?} offset {offset}: {} was told, and {found} is left", text(value)));
            }
        }
        for (partition, seen) in &self.high_watermarks {
            let end = left.get(partition).map_or(0, |values| i64::try_from(values.len()).unwrap_or(i64::MAX));
            if end < *seen {
                violations
                    .push(format!("{partition:?}: consumers saw the high watermark {seen}, and {end} is the end"));
            }
        }
        for (partition, values) in left {
            self.check_values(*partition, values, Cleanup::of(image, partition.0), &mut violations);
        }
        violations
    }

    /// Checks that every value was sent, none is duplicated, and each producer's values are in order.
    fn check_values(
        &self,
        partition: Partition,
        values: &[Option<Bytes>],
        cleanup: Cleanup,
        violations: &mut Vec<String>,
    ) {
        let deleted = usize::try_from(self.deleted_below(partition)).unwrap_or(0);
        let mut offsets = BTreeMap::new();
        for (offset, value) in values.iter().enumerate().skip(deleted) {
            let Some(value) = value else { continue };
            if let Some(before) = offsets.insert(value, offset) {
                violations.push(format!("{partition:?}: {} is at offset {before} and again at {offset}", text(value)));
            }
        }
        for (of, value) in self.acknowledged.iter().filter(|_| deleted == 0 && cleanup == Cleanup::Delete) {
            if *of == partition && !offsets.contains_key(value) {
                violations.push(format!("{partition:?}: {} was acknowledged and is gone", text(value)));
            }
        }
        let mut known = 0;
        for sent in self.sent.get(&partition).into_iter().flat_map(BTreeMap::values) {
            let found: Vec<(usize, &Bytes)> =
                sent.iter().filter_map(|value| offsets.get(value).map(|position| (*position, value))).collect();
            known += found.len();
            for pair in found.windows(2) {
                let [(earlier, first), (later, second)] = pair else { continue };
                if earlier > later {
                    violations.push(format!(
                        "{partition:?}: {} at offset {earlier} was sent before {} at {later}",
                        text(first),
                        text(second)
                    ));
                }
            }
        }
        if known != offsets.len() {
            violations.push(format!("{partition:?}: {} values were never sent", offsets.len() - known));
        }
    }
}

fn partition_of(image: &MetadataImage, (topic, index): Partition) -> Option<&PartitionImage> {
    image.topic(topic)?.partition(corelane_core::base::PartitionIndex(index))
}

/// The beginning of a value, which names its producer, batch and record.
fn text(value: &Bytes) -> String {
    let beginning = String::from_utf8_lossy(&value[..value.len().min(24)]).into_owned();
    beginning.split("  ").next().unwrap_or_default().to_owned()
}
