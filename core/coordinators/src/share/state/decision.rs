//! Decides one operation on one share partition: its answer, and the record that must be stored first.
//!
//! The checks, their order and their messages are those of Kafka 4.4.

use std::cmp::Ordering;

use corelane_core::base::{LeaderEpoch, NodeId, PartitionIndex, Timestamp};
use corelane_core::config::queues::is_aware;
use corelane_core::limits::{SHARE_STATE_BATCHES_MAX, SHARE_STATE_BYTES_MAX, SHARE_STATE_GROWN_BYTES_MAX};
use corelane_core::metadata::MetadataImage;
use corelane_core::protocol::records::{ShareSnapshotValue, ShareUpdateValue, share_update_value};
use corelane_core::protocol::{ApiError, ErrorCode};

use super::entry::{Entry, NO_START};
use super::handover::{HANDOVER_EPOCH, Handover};
use super::log_record::StateRecord;
use super::merge::normalize;
use super::message::{Initialize, Operation, Outcome, StateEpoch, StoredState, Summary, Write, refusal, state_batches};

/// Follows Kafka's message, which reaches consumers and names no remedy.
const LOST_STATE: &str = "If this lasts, stop the group's members and run `corelane groups reset-offsets`.";

/// A record, and the state that it gives.
pub(super) struct Change {
    pub(super) record: StateRecord,
    pub(super) entry: Option<Entry>,
}

impl Change {
    pub(super) const DELETION: Self = Self { record: StateRecord::Tombstone, entry: None };

    fn snapshot(before: Option<&Entry>, snapshot: ShareSnapshotValue, is_epoch_exact: bool) -> Self {
        let entry = Some(Entry::of_snapshot(before, &snapshot, is_epoch_exact));
        Self { entry, record: StateRecord::Snapshot(snapshot) }
    }

    pub(super) fn snapshot_of(entry: &Entry, created: Timestamp, written: Timestamp) -> Self {
        let change = Self::snapshot(Some(entry), entry.next_snapshot(created, written), entry.is_epoch_exact);
        Self { entry: change.entry.map(|next| Entry { handover: entry.handover.clone(), ..next }), ..change }
    }
}

type Decision = Result<(Outcome, Option<Change>), ApiError>;

/// Everything that a decision depends on.
pub(super) struct Facts<'a> {
    pub(super) index: PartitionIndex,
    /// The leader epoch of the partition, if the metadata has it.
    pub(super) current_epoch: Option<LeaderEpoch>,
    pub(super) leader: Option<NodeId>,
    pub(super) metadata: &'a MetadataImage,
    pub(super) entry: Option<&'a Entry>,
    /// The log may have state that the coordinator lacks.
    pub(super) has_failed_appends: bool,
    pub(super) state_bytes: usize,
    pub(super) updates_per_snapshot: u64,
    pub(super) now: Timestamp,
}

impl Facts<'_> {
    pub(super) fn decide(&self, operation: &Operation) -> Decision {
        not_negative("partition id", self.index.0)?;
        match operation {
            Operation::Initialize(initialize) => self.initialize(*initialize),
            Operation::Read(leader_epoch) => self.read(*leader_epoch),
            Operation::Write(write) if write.leader_epoch.0 == HANDOVER_EPOCH => self.hand_over(write),
            Operation::Write(write) => self.write(write),
            Operation::Delete => {
                self.check_exists()?;
                Ok((Outcome::Done, (self.entry.is_some() || self.has_failed_appends).then_some(Change::DELETION)))
            }
            Operation::Summarize { asks_if_exact } => {
                self.check_exists()?;
                let absent = Entry { start: NO_START, delivery_complete_count: -1, ..Entry::default() };
                let Entry { state_epoch, leader_epoch, start, delivery_complete_count, .. } =
                    *self.entry.unwrap_or(&absent);
                let is_epoch_exact = *asks_if_exact && self.entry.is_some_and(|entry| entry.is_epoch_exact);
                let summary = Summary { state_epoch, leader_epoch, is_epoch_exact, start, delivery_complete_count };
                Ok((Outcome::Summary(summary), None))
            }
        }
    }

    fn initialize(&self, Initialize { state_epoch, start }: Initialize) -> Decision {
        not_negative("state epoch", state_epoch.0)?;
        self.check_state_epoch(state_epoch)?;
        self.check_exists()?;
        // A repeated request that arrives late must not erase acknowledgements. Kafka lets it.
        if let Some(entry) = self.entry.filter(|entry| entry.state_epoch == state_epoch && start == NO_START) {
            return Ok((Outcome::Done, Some(Change::snapshot_of(entry, self.now, self.now))));
        }
        if self.entry.is_none() && self.state_bytes >= SHARE_STATE_BYTES_MAX {
            return Err(full());
        }
        // Kafka stores epoch 0. A leader would then take a reset for the state of records that the log has lost.
        let is_reset = start.0 > 0 || (start != NO_START && self.entry.is_some());
        let snapshot = ShareSnapshotValue {
            snapshot_epoch: self.entry.map_or(0, |entry| entry.snapshot_epoch.wrapping_add(1)),
            state_epoch: state_epoch.0,
            leader_epoch: self.current_epoch.filter(|_| is_reset).map_or(0, |epoch| epoch.0),
            start_offset: start.0,
            delivery_complete_count: if start == NO_START { -1 } else { 0 },
            create_timestamp: self.now.0,
            write_timestamp: self.now.0,
            state_batches: Vec::new(),
        };
        let is_epoch_exact = self.stays_exact(LeaderEpoch(snapshot.leader_epoch));
        Ok((Outcome::Done, Some(Change::snapshot(self.entry, snapshot, is_epoch_exact))))
    }

    fn read(&self, leader_epoch: LeaderEpoch) -> Decision {
        not_negative("leader epoch", leader_epoch.0)?;
        let entry = self.entry_for_leader("Read", leader_epoch)?;
        self.check_exists()?;
        let update = ShareUpdateValue {
            snapshot_epoch: entry.snapshot_epoch,
            leader_epoch: leader_epoch.0,
            start_offset: entry.start.0,
            delivery_complete_count: entry.delivery_complete_count,
            state_batches: Vec::new(),
        };
        let needs_record = leader_epoch != entry.leader_epoch
            || entry.needs_snapshot
            || (!entry.is_epoch_exact && self.stays_exact(leader_epoch));
        let change = needs_record.then(|| self.change(entry, update, leader_epoch));
        let handover = change.as_ref().and_then(|it| it.entry.as_ref()).unwrap_or(entry).handover.clone();
        let state = StoredState {
            state_epoch: entry.state_epoch,
            start: entry.start,
            batches: entry.batches.to_vec(),
            handover,
        };
        Ok((Outcome::State(state), change))
    }

    fn write(&self, write: &Write) -> Decision {
        not_negative("leader epoch", write.leader_epoch.0)?;
        not_negative("state epoch", write.state_epoch.0)?;
        let entry = self.entry_for_leader("Write", write.leader_epoch)?;
        self.check_state_epoch(write.state_epoch)?;
        self.check_exists()?;
        if write.batches.iter().any(|batch| batch.first > batch.last) {
            return Err(ApiError::new(ErrorCode::INVALID_REQUEST, "A state batch ends before its first offset."));
        }
        let start = write.start.max(entry.start);
        let batches = normalize(&write.batches, start);
        let update = ShareUpdateValue {
            snapshot_epoch: entry.snapshot_epoch,
            leader_epoch: entry.leader_epoch.0,
            start_offset: start.0,
            // A count belongs to its start offset, and only grows while that stays.
            delivery_complete_count: match write.start.cmp(&entry.start) {
                Ordering::Less => entry.delivery_complete_count,
                Ordering::Equal => entry.delivery_complete_count.max(write.delivery_complete_count),
                Ordering::Greater => write.delivery_complete_count,
            },
            state_batches: state_batches!(for share_update_value, batches),
        };
        let change = self.change(entry, update, write.leader_epoch);
        let count = change.entry.as_ref().map_or(0, |entry| entry.batches.len());
        if count.max(batches.len()) > SHARE_STATE_BATCHES_MAX.max(entry.batches.len()) {
            let message = format!("A share partition may have at most {SHARE_STATE_BATCHES_MAX} state batches.");
            return Err(ApiError::new(ErrorCode::INVALID_REQUEST, message));
        }
        if count > entry.batches.len() && self.state_bytes >= SHARE_STATE_GROWN_BYTES_MAX {
            return Err(full());
        }
        Ok((Outcome::Done, Some(change)))
    }

    /// The next leader may have fenced the sender already. That does not make its statement wrong.
    fn hand_over(&self, write: &Write) -> Decision {
        let (entry, handover) =
            self.entry.zip(Handover::of_write(write)).ok_or_else(|| refusal(ErrorCode::INVALID_REQUEST))?;
        self.check_exists()?;
        if self.state_bytes >= SHARE_STATE_GROWN_BYTES_MAX {
            return Err(full());
        }
        let is_newest =
            entry.handover.as_ref().is_none_or(|it| (it.epoch, it.run.0) <= (handover.epoch, handover.run.0));
        let entry = Entry { handover: Some(handover), ..entry.clone() };
        Ok((Outcome::Done, is_newest.then(|| Change::snapshot_of(&entry, self.now, self.now))))
    }

    /// Stores an update as it is, or as a snapshot if one is due.
    fn change(&self, entry: &Entry, update: ShareUpdateValue, sent_in: LeaderEpoch) -> Change {
        let updated = entry.updated(&update);
        let is_epoch_exact = sent_in == updated.leader_epoch && (updated.is_epoch_exact || self.stays_exact(sent_in));
        let is_due = entry.needs_snapshot || entry.updates >= self.updates_per_snapshot;
        if is_due || is_epoch_exact != updated.is_epoch_exact {
            return Change::snapshot_of(&Entry { is_epoch_exact, ..updated }, self.now, self.now);
        }
        Change { record: StateRecord::Update(update), entry: Some(updated) }
    }

    /// Whether no later epoch exists, and the leader will register one before it delivers its records. Kafka does not.
    fn stays_exact(&self, epoch: LeaderEpoch) -> bool {
        self.current_epoch == Some(epoch) && self.leader.is_some_and(|leader| is_aware(self.metadata, leader))
    }

    fn entry_for_leader(&self, operation: &str, leader_epoch: LeaderEpoch) -> Result<&Entry, ApiError> {
        let entry = self.entry.ok_or_else(|| {
            let message = format!("{operation} operation on uninitialized share partition not allowed. {LOST_STATE}");
            ApiError::new(ErrorCode::INVALID_REQUEST, message)
        })?;
        require(leader_epoch >= entry.fencing_epoch, ErrorCode::FENCED_LEADER_EPOCH).map(|()| entry)
    }

    fn check_state_epoch(&self, epoch: StateEpoch) -> Result<(), ApiError> {
        require(self.entry.is_none_or(|entry| epoch >= entry.state_epoch), ErrorCode::FENCED_STATE_EPOCH)
    }

    fn check_exists(&self) -> Result<(), ApiError> {
        require(self.current_epoch.is_some(), ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
    }
}

fn require(holds: bool, code: ErrorCode) -> Result<(), ApiError> {
    if holds { Ok(()) } else { Err(refusal(code)) }
}

fn not_negative(name: &str, number: i32) -> Result<(), ApiError> {
    if number < 0 {
        return Err(ApiError::new(ErrorCode::INVALID_REQUEST, format!("The {name} cannot be a negative number.")));
    }
    Ok(())
}

fn full() -> ApiError {
    ApiError::new(
        ErrorCode::UNKNOWN_SERVER_ERROR,
        "The share coordinator has reached its memory limit. Delete share groups that are not used.",
    )
}
