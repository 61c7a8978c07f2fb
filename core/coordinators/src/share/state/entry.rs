//! The state of one share partition, and the table of all that a coordinator has.

use std::collections::BTreeMap;
use std::sync::Arc;

use corelane_core::base::{LeaderEpoch, Offset, Timestamp};
use corelane_core::protocol::records::{ShareSnapshotValue, ShareUpdateValue, share_snapshot_value};

use super::handover::Handover;
use super::merge::normalize;
use super::message::{StateBatch, StateEpoch, StateKey, state_batches};
use super::ranges::Ranges;

/// A start offset that is not chosen yet, or that an update leaves as it is.
pub(super) const NO_START: Offset = Offset(-1);

#[derive(Clone, Debug, Default)]
pub(super) struct Entry {
    pub(super) snapshot_epoch: i32,
    pub(super) state_epoch: StateEpoch,
    pub(super) leader_epoch: LeaderEpoch,
    /// The state knows no record of a later epoch than `leader_epoch`. Only a snapshot can set this.
    pub(super) is_epoch_exact: bool,
    /// Only a snapshot stores it.
    pub(super) handover: Option<Arc<Handover>>,
    /// The highest leader epoch so far. An initialization resets only `leader_epoch`.
    pub(super) fencing_epoch: LeaderEpoch,
    pub(super) start: Offset,
    pub(super) delivery_complete_count: i32,
    pub(super) batches: Ranges,
    /// The time of the last snapshot that was not a cold one.
    pub(super) created: Timestamp,
    /// The first record that a load needs. `None` until the snapshot is appended.
    pub(super) snapshot_offset: Option<Offset>,
    /// Update records since the snapshot.
    pub(super) updates: u64,
    /// A failed append may have left a record in the log. An update would build on it, but a snapshot replaces it.
    pub(super) needs_snapshot: bool,
}

impl Entry {
    pub(super) fn of_snapshot(before: Option<&Self>, snapshot: &ShareSnapshotValue, is_epoch_exact: bool) -> Self {
        let (start, leader_epoch) = (Offset(snapshot.start_offset), LeaderEpoch(snapshot.leader_epoch));
        Self {
            snapshot_epoch: snapshot.snapshot_epoch,
            state_epoch: StateEpoch(snapshot.state_epoch),
            leader_epoch,
            is_epoch_exact,
            fencing_epoch: before.map_or(leader_epoch, |before| before.fencing_epoch.max(leader_epoch)),
            start,
            delivery_complete_count: snapshot.delivery_complete_count,
            batches: Ranges::new(normalize(&state_batches!(from snapshot.state_batches), start)),
            created: Timestamp(snapshot.create_timestamp),
            ..Self::default()
        }
    }

    pub(super) fn updated(&self, update: &ShareUpdateValue) -> Self {
        let start = Some(Offset(update.start_offset)).filter(|it| *it != NO_START).unwrap_or(self.start);
        let leader_epoch = if update.leader_epoch < 0 { self.leader_epoch } else { LeaderEpoch(update.leader_epoch) };
        Self {
            leader_epoch,
            is_epoch_exact: self.is_epoch_exact && leader_epoch == self.leader_epoch,
            handover: self.handover.clone().map(|it| it.updated(self.fencing_epoch, leader_epoch, start)),
            fencing_epoch: self.fencing_epoch.max(leader_epoch),
            start,
            delivery_complete_count: update.delivery_complete_count,
            batches: self.batches.updated(&normalize(&state_batches!(from update.state_batches), start), start),
            updates: self.updates + 1,
            ..*self
        }
    }

    /// These hold for any record, because its batches were normalized.
    fn assert_invariants(&self) {
        assert!(self.batches.iter().next().is_none_or(|it| self.start <= it.first), "no batch is obsolete");
        assert!(self.fencing_epoch >= self.leader_epoch, "earlier leaders are fenced");
    }

    /// Checks the result of a request. A loaded log may have any order of epochs.
    pub(super) fn assert_follows(&self, before: &Self) {
        assert!(self.state_epoch >= before.state_epoch, "the state epoch never falls");
        assert!(self.fencing_epoch >= before.fencing_epoch, "a fenced leader stays fenced");
    }

    pub(super) fn next_snapshot(&self, created: Timestamp, written: Timestamp) -> ShareSnapshotValue {
        ShareSnapshotValue {
            snapshot_epoch: self.snapshot_epoch.wrapping_add(1),
            state_epoch: self.state_epoch.0,
            leader_epoch: self.leader_epoch.0,
            start_offset: self.start.0,
            delivery_complete_count: self.delivery_complete_count,
            create_timestamp: created.0,
            write_timestamp: written.0,
            state_batches: state_batches!(for share_snapshot_value, self.batches),
        }
    }
}

/// The state that the acknowledged records of the log give.
#[derive(Debug, Default)]
pub(super) struct Entries {
    by_key: BTreeMap<StateKey, Entry>,
    bytes: usize,
    /// The offset after the last record.
    pub(super) end: Offset,
    /// The offset after the last record that is not a cold snapshot.
    pub(super) changes_end: Offset,
}

impl Entries {
    pub(super) fn get(&self, key: &StateKey) -> Option<&Entry> {
        self.by_key.get(key)
    }

    pub(super) fn iter(&self) -> impl ExactSizeIterator<Item = (&StateKey, &Entry)> {
        self.by_key.iter()
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Stores or removes an entry. A new snapshot of it lies at `offset` or later.
    pub(super) fn set(&mut self, key: StateKey, entry: Option<Entry>, offset: Offset) {
        let fixed_bytes = size_of::<(StateKey, Entry)>() + key.group.len();
        let bytes = |entry: &Entry| {
            let handover_bytes = entry.handover.as_ref().map_or(0, |it| size_of::<Handover>() + size_of_val(&*it.held));
            fixed_bytes + entry.batches.len() * size_of::<StateBatch>() + handover_bytes
        };
        let before = match entry {
            Some(mut entry) => {
                entry.assert_invariants();
                entry.snapshot_offset.get_or_insert(offset);
                self.bytes += bytes(&entry);
                self.by_key.insert(key, entry)
            }
            None => self.by_key.remove(&key),
        };
        self.bytes -= before.as_ref().map_or(0, bytes);
    }

    pub(super) fn demand_snapshot(&mut self, key: &StateKey) {
        if let Some(entry) = self.by_key.get_mut(key) {
            entry.needs_snapshot = true;
        }
    }

    /// The offset from which a load gives the same state.
    pub(super) fn first_needed(&self) -> Offset {
        self.by_key.values().filter_map(|entry| entry.snapshot_offset).min().unwrap_or(self.end)
    }
}
