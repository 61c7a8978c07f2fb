//! The producer state of a partition: each idempotent producer's last batches, so that a retry is stored once (KIP-98).
//!
//! A batch is checked and recorded before it is written, because batches are appended in groups and each is checked
//! against those before it. If the write fails, the partition is fenced and this state is discarded, so nothing is ever
//! rolled back. Only `forgetting` removes a producer.

use std::collections::{BTreeMap, BTreeSet};

use self::forgetting::History;
use super::aborted::AbortedTransaction;
use crate::base::{Offset, ProducerEpoch, ProducerId, Sequence, Timestamp};
use crate::limits::{PARTITION_PRODUCERS_MAX, PRODUCER_BATCHES_MAX, PRODUCER_EARLIER_RECORDS_MAX};
use crate::protocol::ErrorCode;
use crate::record::{BatchHeader, EndMarker};

mod forgetting;
pub mod in_flight;
mod recent_batches;
mod snapshot;
#[cfg(test)]
mod tests;

/// The sequence of a coordinator's batch. It needs none, because it is the only writer of its records.
const NO_SEQUENCE: Sequence = Sequence(-1);

pub use forgetting::ProducerRound;
pub use recent_batches::RECENT_BATCHES_FILE;
pub use snapshot::{SnapshotBuilder, SnapshotError};

/// The result of checking a batch against the producer state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProducerVerdict {
    /// It is the next one, or its producer has no sequence here.
    Append,
    /// It is stored already. Answered like the original, once the original is durable.
    Duplicate {
        /// First offset of the original.
        base_offset: Offset,
        /// Last offset of the original.
        last_offset: Offset,
        /// Largest timestamp of the original as stored.
        timestamp: Timestamp,
    },
    /// Its sequences are stored, but their offsets are no longer remembered.
    OldDuplicate {
        /// The original lies below this offset.
        end: Offset,
    },
    /// It is refused.
    Reject(ProducerRejection),
}

/// Why a batch is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProducerRejection {
    /// A batch before this one is missing, or this one is not known to be stored.
    #[error("sequence {found} where {expected} is next")]
    OutOfOrderSequence {
        /// Sequence that would have been accepted.
        expected: Sequence,
        /// Sequence of the batch.
        found: Sequence,
    },
    /// A newer epoch of the producer has written here.
    #[error("producer epoch {found} after epoch {current}")]
    InvalidProducerEpoch {
        /// Epoch that wrote last.
        current: ProducerEpoch,
        /// Epoch of the batch.
        found: ProducerEpoch,
    },
    /// A batch outside a transaction while the producer has one open here.
    #[error("the producer has a transaction open in this partition")]
    InvalidTransactionState,
    /// As many producers as a partition remembers have a transaction open here.
    #[error("too many producers have a transaction open in this partition")]
    TooManyProducers,
    /// The marker comes from a fenced coordinator: a newer one has written here.
    #[error("transaction coordinator of epoch {found} after one of epoch {current}")]
    CoordinatorFenced {
        /// Epoch of the coordinator that wrote last.
        current: i32,
        /// Coordinator epoch of the marker.
        found: i32,
    },
}

impl ProducerRejection {
    /// Kafka's error code.
    #[must_use]
    pub const fn code(self) -> i16 {
        match self {
            Self::OutOfOrderSequence { .. } => 45,
            Self::InvalidProducerEpoch { .. } => 47,
            Self::InvalidTransactionState => 48,
            Self::CoordinatorFenced { .. } => 52,
            // Kafka knows no such limit. All clients retry NOT_ENOUGH_REPLICAS with the same sequence.
            Self::TooManyProducers => 19,
        }
    }
}

/// A stored batch of a producer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct StoredBatch {
    last_sequence: Sequence,
    last_offset: Offset,
    offset_delta: i32,
    timestamp: Timestamp,
}

impl StoredBatch {
    fn base_offset(&self) -> Offset {
        self.last_offset.plus(-i64::from(self.offset_delta))
    }

    fn base_sequence(&self) -> Sequence {
        // Back across the wrap from the largest sequence to 0.
        Sequence(self.last_sequence.0.wrapping_sub(self.offset_delta) & i32::MAX)
    }

    /// The sequences from `sequence` up to its first one, across the wrap.
    fn distance_from(&self, sequence: Sequence) -> i32 {
        self.base_sequence().0.wrapping_sub(sequence.0) & i32::MAX
    }
}

/// A transaction that has ended in this partition, by its marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EndedTransaction {
    pub producer: ProducerId,
    /// Offset of its first record.
    pub first_offset: Offset,
    /// Offset of its marker.
    pub last_offset: Offset,
    pub committed: bool,
    /// No transaction below this offset is still open.
    pub last_stable_offset: Offset,
}

impl EndedTransaction {
    /// Its `.txnindex` entry, if it was aborted.
    #[must_use]
    pub fn aborted(&self) -> Option<AbortedTransaction> {
        let Self { producer, first_offset, last_offset, committed, last_stable_offset } = *self;
        (!committed).then_some(AbortedTransaction { producer, first_offset, last_offset, last_stable_offset })
    }
}

/// The state of one producer in a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProducerEntry {
    pub epoch: ProducerEpoch,
    /// Epoch of the coordinator that ended its last transaction here; −1 is none.
    pub coordinator_epoch: i32,
    /// Largest timestamp of its last batch, or that of its last marker. Decides when it expires.
    pub last_timestamp: Timestamp,
    /// First offset of its open transaction.
    pub transaction_start: Option<Offset>,
    /// The round of its last batch or marker.
    round: u32,
    /// So many sequences directly before `batches` are known to be stored. An unknown producer may begin with any
    /// sequence, so a lower one alone proves nothing.
    earlier_records: i32,
    /// Its last batches of this epoch, oldest first.
    batches: Vec<StoredBatch>,
}

impl ProducerEntry {
    fn new(epoch: ProducerEpoch) -> Self {
        Self {
            epoch,
            coordinator_epoch: -1,
            last_timestamp: Timestamp::NONE,
            transaction_start: None,
            round: 0,
            earlier_records: 0,
            batches: Vec::new(),
        }
    }

    /// Sequence of the last record of its last batch; −1 if it has none in this epoch.
    #[must_use]
    pub fn last_sequence(&self) -> Sequence {
        self.batches.last().map_or(Sequence(-1), |batch| batch.last_sequence)
    }

    /// Last offset of its last batch of this epoch, if that is remembered.
    #[must_use]
    pub fn last_data_offset(&self) -> Option<Offset> {
        self.batches.last().map(|batch| batch.last_offset)
    }

    /// Whether no batch of its epoch is remembered.
    fn is_blank(&self) -> bool {
        self.batches.is_empty()
    }

    fn set_epoch(&mut self, epoch: ProducerEpoch) {
        if self.epoch != epoch {
            self.epoch = epoch;
            self.batches.clear();
            self.earlier_records = 0;
        }
    }

    fn remember(&mut self, batch: StoredBatch) {
        match self.batches.len() {
            // A short-lived producer often writes only once.
            0 => self.batches.reserve_exact(1),
            1 => self.batches.reserve_exact(PRODUCER_BATCHES_MAX - 1),
            PRODUCER_BATCHES_MAX.. => self.forget_oldest_batch(),
            _ => {}
        }
        self.batches.push(batch);
    }

    fn forget_oldest_batch(&mut self) {
        let oldest = self.batches.remove(0);
        // A gap remains where a leader had forgotten the producer, or where a recovery missed a batch.
        let is_continued = self.batches.first().is_some_and(|next| next.distance_from(oldest.last_sequence) == 1);
        if is_continued {
            self.add_earlier(oldest);
        } else {
            self.earlier_records = 0;
        }
    }

    fn add_earlier(&mut self, batch: StoredBatch) {
        let records = self.earlier_records.saturating_add(batch.offset_delta).saturating_add(1);
        self.earlier_records = records.min(PRODUCER_EARLIER_RECORDS_MAX);
    }

    /// Inserts an older batch in offset order, and keeps the last five.
    fn restore(&mut self, batch: StoredBatch) {
        let index = self.batches.partition_point(|known| known.last_offset < batch.last_offset);
        if index == self.batches.len() || self.batches.iter().any(|known| known.last_offset == batch.last_offset) {
            return;
        }
        if self.batches.len() < PRODUCER_BATCHES_MAX {
            self.batches.insert(index, batch);
        } else if index > 0 {
            self.batches.insert(index, batch);
            self.forget_oldest_batch();
        } else if self.batches.first().map(|it| it.distance_from(batch.last_sequence)) == Some(self.earlier_records + 1)
        {
            self.add_earlier(batch);
        }
    }

    /// The verdict on a batch that is stored already.
    fn find(&self, header: &BatchHeader) -> Option<ProducerVerdict> {
        if self.epoch != header.producer_epoch() {
            return None;
        }
        let wanted = (header.base_sequence(), header.last_sequence());
        if let Some(original) = self.batches.iter().find(|it| (it.base_sequence(), it.last_sequence) == wanted) {
            let StoredBatch { last_offset, timestamp, .. } = *original;
            return Some(ProducerVerdict::Duplicate { base_offset: original.base_offset(), last_offset, timestamp });
        }
        let oldest = self.batches.first().filter(|_| header.base_sequence() >= Sequence(0))?;
        let distance = oldest.distance_from(header.base_sequence());
        let is_earlier = header.last_offset_delta() < distance && distance <= self.earlier_records;
        is_earlier.then(|| ProducerVerdict::OldDuplicate { end: oldest.base_offset() })
    }
}

/// The producers of one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProducerStates {
    entries: BTreeMap<ProducerId, ProducerEntry>,
    /// Open transactions by their first offset.
    open: BTreeSet<(Offset, ProducerId)>,
    /// A snapshot already covers the batches below this offset.
    known_to: Offset,
    /// Pending and completed verifications. Each is kept until its transaction begins here or a marker ends it. They
    /// are not persisted, and are repeated after a restart.
    verifications: BTreeMap<ProducerId, Verification>,
    /// The producers that it may have beyond [`PARTITION_PRODUCERS_MAX`].
    extra: usize,
    /// The rounds that have begun since the log was opened.
    round: u32,
    history: Option<Box<History>>,
}

/// Ties a coordinator's answer to the transaction that it was asked about. The marker that ends the transaction removes
/// the guard, so an answer that arrives after the marker does not count. A partition takes its guards in ascending
/// order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct VerificationGuard(pub u64);

/// Whether the transaction of a producer may begin here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Verification {
    epoch: ProducerEpoch,
    guard: Option<VerificationGuard>,
    /// The coordinator has confirmed the transaction.
    is_verified: bool,
    /// The client relies on its first batch to add the partition (KIP-890). Its sequences start at 0 in each epoch.
    adds: bool,
    /// The lowest sequence that awaited verification. The transaction must not begin with a higher one.
    lowest: Sequence,
}

impl Verification {
    /// Whether a marker of this epoch may end the transaction that is being verified, and not only an earlier one.
    ///
    /// With KIP-890 an end raises the epoch. The next transaction has the marker's epoch, and its first batch often
    /// arrives before that marker.
    fn is_ended_by(&self, marker_epoch: ProducerEpoch) -> bool {
        if self.adds { marker_epoch > self.epoch } else { marker_epoch >= self.epoch }
    }
}

impl ProducerStates {
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the limit on silent producers and on open transactions, which is never below the default.
    pub fn set_limit(&mut self, producers_max: usize) {
        self.extra = producers_max.saturating_sub(PARTITION_PRODUCERS_MAX);
    }

    #[must_use]
    pub fn limit(&self) -> usize {
        PARTITION_PRODUCERS_MAX + self.extra
    }

    #[must_use]
    pub fn contains(&self, producer: ProducerId) -> bool {
        self.entries.contains_key(&producer)
    }

    /// Producers remembered.
    #[must_use]
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether none is remembered.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Whether batches of the producer may be missing before this one.
    #[must_use]
    pub fn may_lack_predecessor(&self, batch: &BatchHeader) -> bool {
        !self.contains(batch.producer_id())
            || matches!(self.check(batch), ProducerVerdict::Reject(ProducerRejection::OutOfOrderSequence { .. }))
    }

    pub fn iter(&self) -> impl Iterator<Item = (ProducerId, &ProducerEntry)> {
        self.entries.iter().map(|(id, entry)| (*id, entry))
    }

    /// First offset of the oldest open transaction.
    #[must_use]
    pub fn first_open_transaction(&self) -> Option<Offset> {
        self.open.first().map(|(offset, _)| *offset)
    }

    /// Judges a batch that passed [`validate_produce`](crate::record::validate_produce). [`append`](Self::append)
    /// must follow at once if the verdict is to append.
    #[must_use]
    pub fn check(&self, batch: &BatchHeader) -> ProducerVerdict {
        if !batch.has_producer() {
            return ProducerVerdict::Append;
        }
        let Some(entry) = self.entries.get(&batch.producer_id()) else {
            if let Err(rejection) = self.check_beginning(batch, true) {
                return ProducerVerdict::Reject(rejection);
            }
            // Forgotten, or all its data are deleted: Kafka then takes any sequence (KIP-360).
            return if self.open.len() >= self.limit() {
                ProducerVerdict::Reject(ProducerRejection::TooManyProducers)
            } else {
                ProducerVerdict::Append
            };
        };
        if let Some(duplicate) = entry.find(batch) {
            return duplicate;
        }
        match self.check_beginning(batch, entry.is_blank()).and_then(|()| check_order(entry, batch)) {
            Ok(()) if entry.transaction_start.is_some() && !batch.attributes().is_transactional() => {
                ProducerVerdict::Reject(ProducerRejection::InvalidTransactionState)
            }
            Ok(()) => ProducerVerdict::Append,
            Err(rejection) => ProducerVerdict::Reject(rejection),
        }
    }

    /// Whether this batch is new, and the later ones of its producer would be refused without it.
    #[must_use]
    pub fn enforces_order(&self, batch: &BatchHeader) -> bool {
        let entry = self.entries.get(&batch.producer_id());
        entry.is_some_and(|it| it.epoch == batch.producer_epoch() && !it.batches.is_empty() && it.find(batch).is_none())
    }

    /// Whether a transaction begins here with this batch: then it must be [`verified`](Self::verify) before.
    #[must_use]
    pub fn begins_transaction(&self, batch: &BatchHeader) -> bool {
        batch.attributes().is_transactional()
            && self.entries.get(&batch.producer_id()).is_none_or(|entry| {
                let is_open = entry.transaction_start.is_some() && entry.epoch == batch.producer_epoch();
                !is_open && entry.find(batch).is_none()
            })
    }

    /// Whether this producer epoch has neither an open nor a verified transaction here.
    #[must_use]
    pub fn may_begin_transaction(&self, producer: ProducerId, epoch: ProducerEpoch) -> bool {
        let is_open = |entry: &ProducerEntry| entry.transaction_start.is_some() && entry.epoch == epoch;
        !self.entries.get(&producer).is_some_and(is_open) && !self.has_said_so(producer, epoch)
    }

    /// Returns the transaction's guard, installing `fresh` if it has none. Call this before contacting the coordinator.
    /// `None` if a later epoch of the producer is being verified, or too many producers are.
    pub fn guard_verification(
        &mut self,
        producer: ProducerId,
        epoch: ProducerEpoch,
        adds: bool,
        fresh: VerificationGuard,
    ) -> Option<VerificationGuard> {
        let verification = self.verification(producer, epoch)?;
        verification.adds |= adds;
        Some(*verification.guard.get_or_insert(fresh))
    }

    /// The guard of the transaction that is being verified for this producer epoch.
    #[must_use]
    pub fn guard(&self, producer: ProducerId, epoch: ProducerEpoch) -> Option<VerificationGuard> {
        self.verifications.get(&producer).filter(|verification| verification.epoch == epoch)?.guard
    }

    /// Checks that the guard which was taken before the coordinator was asked is still in place.
    ///
    /// # Errors
    /// The transaction has ended meanwhile, or the producer has a later epoch.
    pub fn check_guard(
        &self,
        producer: ProducerId,
        epoch: ProducerEpoch,
        guard: Option<VerificationGuard>,
    ) -> Result<(), ErrorCode> {
        if guard.is_some() && self.guard(producer, epoch) == guard {
            return Ok(());
        }
        let written = self.entries.get(&producer).map(|entry| entry.epoch);
        let latest = written.max(self.verifications.get(&producer).map(|verification| verification.epoch));
        Err(if latest > Some(epoch) { ErrorCode::INVALID_PRODUCER_EPOCH } else { ErrorCode::INVALID_TXN_STATE })
    }

    /// Records that this batch waits for the coordinator to verify its transaction.
    pub fn await_verification(&mut self, batch: &BatchHeader, adds: bool) {
        if batch.base_sequence() < Sequence(0) {
            return;
        }
        if let Some(verification) = self.verification(batch.producer_id(), batch.producer_epoch()) {
            verification.adds |= adds;
            verification.lowest = verification.lowest.min(batch.base_sequence());
        }
    }

    /// Lets the transaction of a producer begin here. A coordinator's answer must pass
    /// [`check_guard`](Self::check_guard) first.
    pub fn verify(&mut self, producer: ProducerId, epoch: ProducerEpoch) {
        if let Some(verification) = self.verification(producer, epoch) {
            verification.is_verified = true;
        }
    }

    /// Finds or creates the verification of this producer epoch. `None` if a later epoch has one, or there are too
    /// many.
    fn verification(&mut self, producer: ProducerId, epoch: ProducerEpoch) -> Option<&mut Verification> {
        let fresh = Verification { epoch, guard: None, is_verified: false, adds: false, lowest: Sequence(i32::MAX) };
        let known = self.verifications.get(&producer).map(|known| known.epoch);
        if known.is_some_and(|known| known > epoch) {
            return None;
        }
        if known != Some(epoch) {
            if self.verifications.len() >= self.limit() {
                // Refused producers may never come again. Recent ones may still wait for their answers.
                let newest = self.verifications.values().filter_map(|known| known.guard).max().unwrap_or_default();
                let recent = VerificationGuard(newest.0.saturating_sub(self.limit() as u64 / 2));
                self.verifications.retain(|_, known| known.is_verified || known.guard > Some(recent));
            }
            if self.verifications.len() >= self.limit() {
                return None;
            }
            self.verifications.insert(producer, fresh);
        }
        self.verifications.get_mut(&producer)
    }

    /// Whether the coordinator has confirmed the batch's transaction.
    #[must_use]
    pub fn is_verified(&self, batch: &BatchHeader) -> bool {
        self.has_said_so(batch.producer_id(), batch.producer_epoch())
    }

    fn has_said_so(&self, producer: ProducerId, epoch: ProducerEpoch) -> bool {
        self.verifications.get(&producer).is_some_and(|known| known.is_verified && known.epoch == epoch)
    }

    /// Checks that a transaction begins with its first batch, and not with one that overtook it while the earlier ones
    /// were rejected and retried. `is_new` means that no batch of the producer is remembered.
    fn check_beginning(&self, batch: &BatchHeader, is_new: bool) -> Result<(), ProducerRejection> {
        let found = batch.base_sequence();
        let verification = self
            .verifications
            .get(&batch.producer_id())
            .filter(|verification| verification.epoch == batch.producer_epoch());
        match verification {
            _ if !batch.attributes().is_transactional() || found == NO_SEQUENCE => Ok(()),
            Some(verification) if verification.adds && is_new && found != Sequence(0) => {
                Err(ProducerRejection::OutOfOrderSequence { expected: Sequence(0), found })
            }
            Some(verification) if found > verification.lowest => {
                Err(ProducerRejection::OutOfOrderSequence { expected: verification.lowest, found })
            }
            _ => Ok(()),
        }
    }

    /// Checks a marker. With `raises_epoch`, ending the transaction bumped the epoch (KIP-890), so the marker's epoch
    /// must exceed that of the records, unless the marker is a retry.
    ///
    /// # Errors
    /// The producer epoch or the coordinator epoch is fenced.
    pub fn check_marker(
        &self,
        batch: &BatchHeader,
        marker: EndMarker,
        raises_epoch: bool,
    ) -> Result<(), ProducerRejection> {
        let Some(entry) = self.entries.get(&batch.producer_id()) else { return Ok(()) };
        let (current, found) = (entry.epoch, batch.producer_epoch());
        if found < current || (raises_epoch && found == current && entry.transaction_start.is_some()) {
            return Err(ProducerRejection::InvalidProducerEpoch { current, found });
        }
        let (current, found) = (entry.coordinator_epoch, marker.coordinator_epoch);
        if found < current { Err(ProducerRejection::CoordinatorFenced { current, found }) } else { Ok(()) }
    }

    /// Records a batch that will be stored at `base_offset`. `timestamp` is its largest timestamp.
    pub fn append(&mut self, batch: &BatchHeader, base_offset: Offset, timestamp: Timestamp) {
        if !batch.has_producer() {
            return;
        }
        let offset_delta = batch.last_offset_delta();
        let last_offset = base_offset.plus(i64::from(offset_delta));
        if batch.attributes().is_transactional() {
            self.verifications.remove(&batch.producer_id());
        }
        self.update(batch.producer_id(), batch.producer_epoch(), |entry| {
            entry.set_epoch(batch.producer_epoch());
            if batch.base_sequence() != NO_SEQUENCE {
                let last_sequence = batch.last_sequence();
                entry.remember(StoredBatch { last_sequence, last_offset, offset_delta, timestamp });
            }
            entry.last_timestamp = timestamp;
            if batch.attributes().is_transactional() {
                entry.transaction_start.get_or_insert(base_offset);
            }
        });
    }

    /// Forgets the verification of a transaction that a marker with this epoch ends.
    pub fn end_verification(&mut self, producer: ProducerId, epoch: ProducerEpoch) {
        if self.verifications.get(&producer).is_some_and(|verification| verification.is_ended_by(epoch)) {
            self.verifications.remove(&producer);
        }
    }

    /// Records a marker that will be stored at `offset`. Returns the transaction that it ends, if that has records
    /// here.
    pub fn end_transaction(
        &mut self,
        batch: &BatchHeader,
        marker: EndMarker,
        offset: Offset,
        timestamp: Timestamp,
    ) -> Option<EndedTransaction> {
        let producer = batch.producer_id();
        let first_offset = self.entries.get(&producer).and_then(|entry| entry.transaction_start);
        self.end_verification(producer, batch.producer_epoch());
        self.update(producer, batch.producer_epoch(), |entry| {
            entry.set_epoch(batch.producer_epoch());
            entry.coordinator_epoch = marker.coordinator_epoch;
            entry.last_timestamp = timestamp;
            entry.transaction_start = None;
        });
        let last_stable_offset = self.first_open_transaction().unwrap_or(offset.plus(1));
        let committed = marker.committed;
        first_offset.map(|first_offset| EndedTransaction {
            producer,
            first_offset,
            last_offset: offset,
            committed,
            last_stable_offset,
        })
    }

    /// Replays a stored batch without checking it. `marker` is the content of a control batch. Batches that the
    /// snapshot covers are skipped, so a scan may start before it.
    ///
    /// Returns the transaction that a marker ends.
    pub fn replay(&mut self, stored: &BatchHeader, marker: Option<EndMarker>) -> Option<EndedTransaction> {
        self.forget_in_history(stored);
        if !stored.has_producer() || stored.base_offset() < self.known_to {
            return None;
        }
        match marker {
            Some(marker) => self.end_transaction(stored, marker, stored.last_offset(), stored.max_timestamp()),
            None if stored.attributes().is_control() => None,
            None => {
                self.append(stored, stored.base_offset(), stored.max_timestamp());
                None
            }
        }
    }

    /// The offset up to which a snapshot covered the log; 0 without one.
    #[must_use]
    pub fn known_to(&self) -> Offset {
        self.known_to
    }

    /// Whether batches at or behind `from` may be missing here, because the snapshot had only the last one of their
    /// producer.
    #[must_use]
    pub fn lacks_batches_from(&self, from: Offset) -> bool {
        self.entries.values().any(|entry| {
            // A producer's epoch begins with sequence 0. In a log of 2^31 records, it may have wrapped instead.
            let first = (entry.batches.first())
                .filter(|first| first.base_sequence() != Sequence(0) || first.base_offset().0 > i64::from(i32::MAX));
            entry.batches.len() < PRODUCER_BATCHES_MAX && first.is_some_and(|first| first.base_offset() > from)
        })
    }

    /// Restores a batch that the snapshot covers but does not list. This affects only duplicate detection. Batches of
    /// other epochs or of unknown producers are skipped. Batches may come in any order.
    pub fn restore(&mut self, stored: &BatchHeader) {
        if !stored.has_producer() || stored.attributes().is_control() || stored.base_offset() >= self.known_to {
            return;
        }
        let Some(entry) = self.entries.get_mut(&stored.producer_id()) else { return };
        if entry.epoch == stored.producer_epoch() {
            entry.restore(StoredBatch {
                last_sequence: stored.last_sequence(),
                last_offset: stored.last_offset(),
                offset_delta: stored.last_offset_delta(),
                timestamp: stored.max_timestamp(),
            });
        }
    }

    fn update(&mut self, id: ProducerId, epoch: ProducerEpoch, change: impl FnOnce(&mut ProducerEntry)) {
        let entry = self.entries.entry(id).or_insert_with(|| ProducerEntry::new(epoch));
        let start = entry.transaction_start;
        entry.round = self.round;
        change(entry);
        if entry.transaction_start != start {
            if let Some(start) = start {
                self.open.remove(&(start, id));
            }
            self.open.extend(entry.transaction_start.map(|start| (start, id)));
        }
    }
}

/// Checks the epoch and the sequence of a batch that is not a duplicate.
fn check_order(entry: &ProducerEntry, batch: &BatchHeader) -> Result<(), ProducerRejection> {
    let (current, found) = (entry.epoch, batch.producer_epoch());
    if found < current {
        return Err(ProducerRejection::InvalidProducerEpoch { current, found });
    }
    if batch.base_sequence() == NO_SEQUENCE {
        return Ok(());
    }
    let expected = match entry.last_sequence() {
        _ if found > current => Sequence(0),
        Sequence(-1) => Sequence(0),
        last => last.plus(1),
    };
    if batch.base_sequence() == expected || current == ProducerEpoch(-1) {
        Ok(())
    } else {
        Err(ProducerRejection::OutOfOrderSequence { expected, found: batch.base_sequence() })
    }
}
