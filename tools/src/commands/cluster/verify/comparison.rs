//! Walks through the replicas of a partition in step, and tells damage from compaction and retention.
//!
//! | a replica lacks a record that another has | damage |
//! | --- | --- |
//! | it is aborted | no |
//! | it is below the replica's log start offset, with `cleanup.policy=delete` | no |
//! | the topic is compacted, and the record has no key, or a later record has its key | no |
//! | the topic is compacted, and it is a tombstone | only if the replica still has a value for the key |
//! | otherwise | yes |
//!
//! So a missing record of a compacted topic is only a *suspect* at first. A second walk confirms the suspects that no
//! later record has cleared. That walk finds the values below missing tombstones. It also drops suspects that have been
//! compacted meanwhile, because their successors may have gone before the first walk came to them.

use std::collections::BTreeMap;
use std::ops::Range;

use corelane_core::base::{NodeId, Offset};

use super::reader::{HashedRecord, Reader};
use super::report::{Finding, Kind};
use super::source::Source;

/// One bit for each compared replica.
type ReplicaSet = u64;
pub(super) const REPLICAS_MAX: usize = ReplicaSet::BITS as usize;
/// The memory of a suspect, in a B-tree whose nodes are half empty.
pub(super) const SUSPECT_BYTES: u64 = 80;

#[derive(Clone, Copy)]
pub(super) struct Rules {
    pub(super) compacts: bool,
    pub(super) deletes: bool,
    pub(super) is_tiered: bool,
    pub(super) suspects_max: usize,
}

struct Suspect {
    offset: Offset,
    lacking: ReplicaSet,
    /// The replicas whose last earlier record of the key has a value.
    with_value: ReplicaSet,
}

struct Comparison<'a, 'b> {
    source: &'a mut Source<'b>,
    rules: Rules,
    readers: Vec<Reader>,
    /// Each replica's record at the current offset.
    row: Vec<Option<HashedRecord>>,
    /// By the hash of the key.
    suspects: BTreeMap<u64, Suspect>,
    findings: Vec<Finding>,
}

/// Returns the differences. An error names a replica that cannot be read, and says nothing about the others.
pub(super) fn compare(
    source: &mut Source<'_>,
    brokers: &[NodeId],
    offsets: Range<Offset>,
    rules: Rules,
) -> Result<Vec<Finding>, Finding> {
    let readers = brokers.iter().map(|broker| Reader::new(*broker, offsets.start)).collect();
    let mut comparison =
        Comparison { source, rules, readers, row: Vec::new(), suspects: BTreeMap::new(), findings: Vec::new() };
    let mut from = offsets.start;
    while from < offsets.end {
        from = comparison.collect(from..offsets.end)?;
        if !comparison.suspects.is_empty() {
            comparison.clear_superseded()?;
            comparison.confirm(offsets.start)?;
        }
    }
    Ok(comparison.findings)
}

impl Comparison<'_, '_> {
    /// Compares offsets until there is no room for further suspects. Returns the first offset that is left.
    fn collect(&mut self, offsets: Range<Offset>) -> Result<Offset, Finding> {
        self.seek(offsets.start);
        while let Some(record) = self.next_committed(offsets.end)? {
            self.check_agreement(record);
            let lacking = self.lacking(record.offset);
            match record.key {
                _ if !self.rules.compacts => self.note(lacking, Kind::Missing, record.offset),
                Some(key) if lacking == 0 => _ = self.suspects.remove(&key),
                Some(key) => _ = self.suspects.insert(key, Suspect { offset: record.offset, lacking, with_value: 0 }),
                None => {}
            }
            if self.suspects.len() >= self.rules.suspects_max {
                return Ok(record.offset.plus(1));
            }
        }
        Ok(offsets.end)
    }

    /// Reads on to the present end, because a cleaner may have used records that came during the walk.
    fn clear_superseded(&mut self) -> Result<(), Finding> {
        let mut end = Offset(0);
        for reader in &self.readers {
            end = end.max(self.source.bounds(reader.broker)?.last_stable);
        }
        while !self.suspects.is_empty()
            && let Some(record) = self.next_committed(end)?
        {
            if let Some(key) = record.key {
                self.suspects.remove(&key);
            }
        }
        Ok(())
    }

    fn confirm(&mut self, start: Offset) -> Result<(), Finding> {
        let mut suspects = std::mem::take(&mut self.suspects);
        let end = suspects.values().map(|suspect| suspect.offset.plus(1)).max().unwrap_or(start);
        self.seek(start);
        while let Some(record) = self.next_committed(end)? {
            let Some(suspect) = record.key.and_then(|key| suspects.get_mut(&key)) else { continue };
            let holders = self.replicas(&|_, held| held.is_some_and(|held| !held.is_aborted));
            if record.offset == suspect.offset {
                let affected = if record.has_value { ReplicaSet::MAX } else { suspect.with_value };
                self.note(suspect.lacking & self.lacking(record.offset) & affected, Kind::Missing, record.offset);
            } else if record.has_value {
                suspect.with_value |= holders;
            } else {
                suspect.with_value &= !holders;
            }
        }
        Ok(())
    }

    fn seek(&mut self, offset: Offset) {
        for reader in &mut self.readers {
            *reader = Reader::new(reader.broker, offset);
        }
    }

    /// Advances to the next offset below `end` at which any replica has a committed record.
    fn next_committed(&mut self, end: Offset) -> Result<Option<HashedRecord>, Finding> {
        loop {
            let mut offset = end;
            for reader in &mut self.readers {
                offset = offset.min(reader.peek(self.source, end)?.unwrap_or(end));
            }
            if offset == end {
                return Ok(None);
            }
            self.row.clear();
            self.row.extend(self.readers.iter_mut().map(|reader| reader.take(offset)));
            if let Some(record) = self.row.iter().flatten().find(|record| !record.is_aborted) {
                return Ok(Some(*record));
            }
        }
    }

    /// Notes the replicas whose record is not that of a majority.
    fn check_agreement(&mut self, record: HashedRecord) {
        let all = || self.row.iter().flatten();
        if all().all(|other| *other == record) {
            return;
        }
        let kind = if all().all(|other| other.content == record.content) { Kind::Outcome } else { Kind::Different };
        let is_outvoted = |held| all().filter(|other| **other == held).count() * 2 <= all().count();
        let outvoted = self.replicas(&|_, held| held.is_some_and(is_outvoted));
        self.note(outvoted, kind, record.offset);
    }

    fn lacking(&self, offset: Offset) -> ReplicaSet {
        self.replicas(&|reader, held| held.is_none() && (offset >= reader.start || !self.rules.deletes))
    }

    fn replicas(&self, selects: &dyn Fn(&Reader, Option<HashedRecord>) -> bool) -> ReplicaSet {
        let replicas = self.readers.iter().zip(&self.row).enumerate();
        replicas.map(|(index, (reader, held))| ReplicaSet::from(selects(reader, *held)) << index).sum()
    }

    fn note(&mut self, replicas: ReplicaSet, kind: Kind, offset: Offset) {
        for (_, reader) in self.readers.iter().enumerate().filter(|(index, _)| replicas & (1 << index) != 0) {
            match self.findings.iter_mut().find(|known| known.broker == reader.broker && known.kind == kind) {
                Some(known) => known.add(offset),
                None => self.findings.push(Finding::at(reader.broker, kind, offset)),
            }
        }
    }
}
