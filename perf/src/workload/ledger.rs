//! Checks that every group read every acknowledged record, in memory that does not grow with the records.
//!
//! The numbers of one producer rise within a partition. So a consumer can tell a new record from a repeated one, and a
//! count and a checksum for each partition stand for the set of its records.

use std::sync::{Mutex, MutexGuard, PoisonError};

use corelane_core::base::{Offset, PartitionIndex};

use super::Workload;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct RecordSet {
    count: u64,
    checksum: u64,
}

impl RecordSet {
    pub(super) fn insert(&mut self, number: u64) {
        let mixed = number.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        self.count += 1;
        self.checksum = self.checksum.wrapping_add(mixed ^ (mixed >> 29));
    }
}

/// The progress of one group in one partition. It outlives a rebalance.
#[derive(Debug, Default)]
pub(super) struct Reading {
    records: RecordSet,
    next_offset: i64,
    /// For each producer of the topic, the lowest number that is new.
    next_numbers: Vec<u64>,
    duplicated: u64,
    /// Offsets that the log did not have any more.
    pub(super) skipped: u64,
}

impl Reading {
    /// Returns whether the record is new to the group.
    pub(super) fn read(&mut self, offset: Offset, producer: usize, number: u64) -> bool {
        if self.next_numbers.len() <= producer {
            self.next_numbers.resize(producer + 1, 0);
        }
        let is_new = number >= self.next_numbers[producer];
        if is_new {
            self.next_numbers[producer] = number.saturating_add(1);
            self.records.insert(number);
        } else if offset.0 >= self.next_offset {
            // An old offset is only read again, after a rebalance.
            self.duplicated += 1;
        }
        self.skipped += u64::try_from(offset.0.saturating_sub(self.next_offset)).unwrap_or(0);
        self.next_offset = self.next_offset.max(offset.0.saturating_add(1));
        is_new
    }
}

/// Counts of records. In each partition, the group that fared worst counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Audit {
    pub acknowledged: u64,
    pub lost: u64,
    /// Stored twice, or after a later record of their producer.
    pub duplicated: u64,
    /// They may be in the log, but a group stopped before them.
    pub unread: u64,
    /// Retention or compaction removed them before a group read them.
    pub expired: u64,
}

/// The effects that the run's own settings allow.
#[derive(Clone, Copy, Debug, Default)]
pub struct Allowed {
    /// The topics have a retention limit, or are compacted.
    pub expiry: bool,
    /// Without idempotence, a retried record can follow a later one. It then looks like a duplicate.
    pub reordering: bool,
}

impl Audit {
    pub fn add(&mut self, other: &Self) {
        self.acknowledged += other.acknowledged;
        self.lost += other.lost;
        self.duplicated += other.duplicated;
        self.unread += other.unread;
        self.expired += other.expired;
    }
}

pub struct Ledger {
    partitions: usize,
    groups: usize,
    acknowledged: Vec<Mutex<RecordSet>>,
    readings: Vec<Mutex<Reading>>,
}

impl Ledger {
    #[must_use]
    pub fn new(workload: &Workload) -> Self {
        let Workload { topics, partitions, groups, .. } = *workload;
        Self {
            partitions,
            groups,
            acknowledged: (0..topics * partitions).map(|_| Mutex::default()).collect(),
            readings: (0..topics * partitions * groups).map(|_| Mutex::default()).collect(),
        }
    }

    /// `None` if the topic was created without this partition.
    fn index(&self, topic: usize, partition: PartitionIndex) -> Option<usize> {
        let partition = usize::try_from(partition.0).ok().filter(|index| *index < self.partitions)?;
        Some(topic * self.partitions + partition)
    }

    pub(super) fn acknowledged(&self, topic: usize, partition: PartitionIndex) -> Option<MutexGuard<'_, RecordSet>> {
        Some(lock(&self.acknowledged[self.index(topic, partition)?]))
    }

    pub(super) fn reading(&self, topic: usize, at: PartitionIndex, group: usize) -> Option<MutexGuard<'_, Reading>> {
        Some(lock(&self.readings[self.index(topic, at)? * self.groups + group]))
    }

    /// Compares the acknowledged records with those read, and with the end offsets of all partitions in their order.
    #[must_use]
    pub fn audit(&self, ends: &[Offset], allowed: Allowed) -> Audit {
        assert_eq!(ends.len(), self.acknowledged.len());
        let mut sum = Audit::default();
        for (index, end) in ends.iter().enumerate() {
            let sent = *lock(&self.acknowledged[index]);
            let stored = u64::try_from(end.0).unwrap_or(0);
            // The topic was new. A short log shows a loss even if the consumers had read the records before it.
            let mut worst = Audit {
                acknowledged: sent.count,
                lost: sent.count.saturating_sub(stored),
                duplicated: stored.saturating_sub(sent.count),
                ..Audit::default()
            };
            for reading in self.readings[index * self.groups..][..self.groups].iter().map(lock) {
                let missing = sent.count.saturating_sub(reading.records.count).max(u64::from(sent != reading.records));
                let missing = missing.saturating_sub(if allowed.reordering { reading.duplicated } else { 0 });
                let expired = missing.min(if allowed.expiry { reading.skipped } else { 0 });
                let missing = missing - expired;
                worst.expired = worst.expired.max(expired);
                let unread = missing.min(stored.saturating_sub(reading.next_offset.unsigned_abs()));
                worst.lost = worst.lost.max(missing - unread);
                worst.unread = worst.unread.max(unread);
                worst.duplicated = worst.duplicated.max(reading.duplicated);
            }
            sum.add(&worst);
        }
        sum
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Records 10, 20 and 30 were acknowledged. Returns the lost, duplicated and unread ones.
    fn audit(offsets_and_numbers: &[(i64, u64)], end: i64) -> (u64, u64, u64) {
        audit_with(Allowed::default(), offsets_and_numbers, end)
    }

    fn audit_with(allowed: Allowed, offsets_and_numbers: &[(i64, u64)], end: i64) -> (u64, u64, u64) {
        let ledger = Ledger::new(&Workload { partitions: 1, ..Workload::built_in("keys").unwrap().0 });
        for number in [10, 20, 30] {
            ledger.acknowledged(0, PartitionIndex(0)).unwrap().insert(number);
        }
        for (offset, number) in offsets_and_numbers {
            ledger.reading(0, PartitionIndex(0), 0).unwrap().read(Offset(*offset), 2, *number);
        }
        let audit = ledger.audit(&[Offset(end)], allowed);
        (audit.lost, audit.duplicated, audit.unread)
    }

    #[test]
    fn an_allowed_effect_excuses_nothing_else() {
        let expiry = Allowed { expiry: true, reordering: false };
        assert_eq!(audit_with(expiry, &[(2, 30)], 3), (0, 0, 0));
        assert_eq!(audit_with(expiry, &[(1, 30)], 2), (1, 0, 0));
        let reordering = Allowed { expiry: false, reordering: true };
        assert_eq!(audit_with(reordering, &[(0, 10), (1, 30), (2, 20)], 3), (0, 1, 0));
        assert_eq!(audit_with(reordering, &[(1, 30), (2, 20)], 3), (1, 1, 0));
    }

    #[test]
    fn each_fault_of_a_broker_is_found() {
        assert_eq!(audit(&[(0, 10), (1, 20), (2, 30)], 3), (0, 0, 0));
        assert_eq!(audit(&[(0, 10), (1, 20), (0, 10), (1, 20), (2, 30)], 3), (0, 0, 0), "a rebalance");
        assert_eq!(audit(&[(0, 10), (2, 30)], 3), (1, 0, 0), "a gap");
        assert_eq!(audit(&[(0, 10), (1, 10), (2, 30)], 3), (1, 1, 0), "a duplicate hides no loss");
        assert_eq!(audit(&[(0, 10), (1, 21), (2, 30)], 3), (1, 0, 0), "another record");
        assert_eq!(audit(&[(0, 10), (1, 20), (2, 30)], 2), (1, 0, 0), "cut off after it was read");
        assert_eq!(audit(&[(0, 10), (1, 20), (2, 30)], 4), (0, 1, 0), "a duplicate at the end");
        assert_eq!(audit(&[(0, 10)], 3), (0, 0, 2), "the consumer is stuck");
    }
}
