//! Types shared by all kinds of coordinators, and the mapping of ids to coordinator partitions.

pub mod compression;
pub mod relocation;

use std::cell::Cell;
use std::collections::VecDeque;

use bytes::Bytes;
use corelane_core::base::{Monotonic, Offset, PartitionIndex, ProducerEpoch, ProducerId, Timestamp};
use corelane_core::limits::{COORDINATOR_BATCH_BYTES_MAX, COORDINATOR_WARNING_MS};
use corelane_core::protocol::wire::{EncodeError, Writer};
use corelane_core::protocol::{ErrorCode, KafkaString, Record};
use corelane_core::record::{Batch, BatchBuilder, BatchOptions, CodecError, RecordError};

/// The internal topic that holds the state of group coordinators.
pub const OFFSETS_TOPIC_NAME: &str = "__consumer_offsets";

/// Returns the partition, of `partitions` in all, whose leader coordinates a group or a transactional id.
///
/// Every broker and some tools compute it on their own, from the absolute value of Java's `hashCode`. `i32::MIN` has no
/// absolute value and counts as 0.
#[must_use]
pub fn coordinator_partition(id: &str, partitions: i32) -> PartitionIndex {
    partition_of_hash(extend_hash(0, id), partitions)
}

/// Continues Java's `hashCode` of a string with more text.
pub(crate) fn extend_hash(hash: i32, text: &str) -> i32 {
    text.encode_utf16().fold(hash, |hash, unit| hash.wrapping_mul(31).wrapping_add(i32::from(unit)))
}

pub(crate) fn partition_of_hash(hash: i32, partitions: i32) -> PartitionIndex {
    PartitionIndex(hash.checked_abs().unwrap_or(0).checked_rem(partitions).unwrap_or(0))
}

/// One instant on both clocks. Deadlines use monotonic time, and records use wall time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Now {
    /// For deadlines.
    pub monotonic: Monotonic,
    /// For commit timestamps and retention.
    pub wall: Timestamp,
}

/// Links a request to its answer. The caller chooses an id that is unique among its open requests.
///
/// Every request gets exactly one answer, some only after minutes: JoinGroup and SyncGroup wait for other members.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RequestId(pub u64);

/// Numbers the appends of a coordinator consecutively.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AppendId(pub u64);

/// A record of an internal topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogRecord {
    pub key: Bytes,
    /// `None` is a tombstone.
    pub value: Option<Bytes>,
}

impl LogRecord {
    /// An upper bound of the record's size in a batch, in bytes.
    #[must_use]
    pub fn size_bytes_max(&self) -> usize {
        // Length, attributes, two deltas, two lengths, header count: at most 33 bytes.
        self.key.len() + self.value.as_ref().map_or(0, Bytes::len) + 33
    }
}

/// The transaction that a batch or an offset commit belongs to. A partition checks with the coordinator of the
/// transactional id before it begins that transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionVerification {
    /// A copy that does not keep the request frame alive.
    pub transactional_id: KafkaString,
    pub producer: ProducerId,
    pub epoch: ProducerEpoch,
    /// If set, the coordinator adds the partition to the transaction (KIP-890). Otherwise the client must have added
    /// it.
    pub adds: bool,
}

/// Records that go to the log as one batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Append {
    pub id: AppendId,
    /// The timestamp of all its records.
    pub at: Timestamp,
    /// Never empty.
    pub records: Vec<LogRecord>,
    /// The producer whose transaction the records belong to.
    pub producer: Option<(ProducerId, ProducerEpoch)>,
}

impl Append {
    /// Builds the batch. Its offset and leader epoch are stamped later.
    ///
    /// # Errors
    /// None in practice: the coordinator bounds its appends.
    pub fn batch(&self) -> Result<Batch, CodecError> {
        let mut options = BatchOptions::default();
        if let Some((id, epoch)) = self.producer {
            // Kafka's coordinator appends without a sequence number too, because it is the only writer of this
            // partition.
            options.producer_id = id;
            options.producer_epoch = epoch;
            options.transactional = true;
        }
        let mut builder = BatchBuilder::new(options);
        for record in &self.records {
            builder.append(self.at, Some(&record.key), record.value.as_deref(), &[]);
        }
        builder.build()
    }
}

/// Maps an error of the log to the code that the client gets.
pub(crate) fn append_error(code: ErrorCode) -> ErrorCode {
    match code {
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION | ErrorCode::NOT_ENOUGH_REPLICAS | ErrorCode::REQUEST_TIMED_OUT => {
            ErrorCode::COORDINATOR_NOT_AVAILABLE
        }
        ErrorCode::NOT_LEADER_OR_FOLLOWER | ErrorCode::KAFKA_STORAGE_ERROR => ErrorCode::NOT_COORDINATOR,
        ErrorCode::MESSAGE_TOO_LARGE | ErrorCode::RECORD_LIST_TOO_LARGE | ErrorCode::INVALID_FETCH_SIZE => {
            ErrorCode::UNKNOWN_SERVER_ERROR
        }
        other => other,
    }
}

/// Tells the server when to log that a coordinator has refused to grow.
#[derive(Debug, Default)]
pub struct LimitWarning {
    is_raised: Cell<bool>,
    quiet_until: Option<Monotonic>,
}

impl LimitWarning {
    pub(crate) fn raise(&self) {
        self.is_raised.set(true);
    }

    /// Whether a warning is due.
    pub fn take(&mut self, now: Now) -> bool {
        let is_due = self.is_raised.take() && self.quiet_until.is_none_or(|until| until <= now.monotonic);
        if is_due {
            self.quiet_until = Some(now.monotonic.plus_ms(COORDINATOR_WARNING_MS));
        }
        is_due
    }
}

/// Tells the server when to log that a batch was too large, and for which group or transactional id.
#[derive(Debug, Default)]
pub struct SizeWarning {
    id: Option<KafkaString>,
    warning: LimitWarning,
}

impl SizeWarning {
    pub(crate) fn raise(&mut self, id: &str) {
        self.id = Some(KafkaString::copied(id));
        self.warning.raise();
    }

    /// The id, if a warning is due.
    pub fn take(&mut self, now: Now) -> Option<KafkaString> {
        self.id.take().filter(|_| self.warning.take(now))
    }
}

/// Appends in flight, each with the change that it makes. Their results apply in log order.
#[derive(Debug)]
pub(crate) struct Appends<T> {
    pending: VecDeque<(T, Option<Result<Offset, ErrorCode>>)>,
    next: AppendId,
}

impl<T> Default for Appends<T> {
    fn default() -> Self {
        Self { pending: VecDeque::new(), next: AppendId(1) }
    }
}

impl<T> Appends<T> {
    pub(crate) fn len(&self) -> usize {
        self.pending.len()
    }

    /// Registers a new append and returns its id.
    pub(crate) fn push(&mut self, change: T) -> AppendId {
        let id = self.next;
        self.next = AppendId(id.0 + 1);
        self.pending.push_back((change, None));
        id
    }

    /// The id of the oldest unsettled append, or of the next append if all have settled.
    pub(crate) fn first_open(&self) -> AppendId {
        AppendId(self.next.0 - self.pending.len() as u64)
    }

    /// The id of the latest append.
    pub(crate) fn last(&self) -> AppendId {
        AppendId(self.next.0 - 1)
    }

    fn index(&self, id: AppendId) -> Option<usize> {
        usize::try_from(id.0.checked_sub(self.first_open().0)?).ok()
    }

    /// Returns the change of an unsettled append.
    pub(crate) fn get_mut(&mut self, id: AppendId) -> Option<&mut T> {
        let index = self.index(id)?;
        self.pending.get_mut(index).map(|(change, _)| change)
    }

    /// Records an append's result. Results apply in log order; duplicates are ignored.
    pub(crate) fn record_result(&mut self, id: AppendId, result: Result<Offset, ErrorCode>) {
        if let Some((_, known)) = self.index(id).and_then(|index| self.pending.get_mut(index)) {
            known.get_or_insert(result);
        }
    }

    /// The changes that the result of `id` would settle.
    pub(crate) fn settled_by(&self, id: AppendId) -> impl Iterator<Item = &T> {
        let own = self.index(id);
        let pending = self.pending.iter().enumerate();
        pending.map_while(move |(index, (change, result))| (result.is_some() || own == Some(index)).then_some(change))
    }

    /// Removes the oldest append if its result is known.
    pub(crate) fn pop_settled(&mut self) -> Option<(T, Result<Offset, ErrorCode>)> {
        let result = self.pending.front()?.1?;
        self.pending.pop_front().map(|(change, _)| (change, result))
    }

    /// Returns the changes of all unsettled appends.
    pub(crate) fn into_changes(self) -> impl Iterator<Item = T> {
        self.pending.into_iter().map(|(change, _)| change)
    }

    /// Returns the changes of all unsettled appends, oldest first.
    pub(crate) fn changes_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.pending.iter_mut().map(|(change, _)| change)
    }

    #[cfg(test)]
    pub(crate) fn changes(&self) -> impl Iterator<Item = &T> {
        self.pending.iter().map(|(change, _)| change)
    }
}

/// Whether a string is too long for a record. Decoding invalid UTF-8 can make a string longer than it was on the wire.
pub(crate) fn is_too_long(text: &str) -> bool {
    i16::try_from(text.len()).is_err()
}

/// Encodes a key or a value. `prefix` is the type of a key or the version of a value.
pub(crate) fn record_bytes<R: Record>(record: &R, prefix: i16, version: i16) -> Result<Bytes, EncodeError> {
    let mut writer = Writer::new();
    writer.i16(prefix);
    record.encode(&mut writer, version)?;
    Ok(writer.into_bytes())
}

/// Why a partition of an internal topic cannot be loaded; `E` is the error of a single record. The partition is not
/// served at all then, because skipping a record would lose state.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LoadError<E> {
    /// The payload of the batch at this offset cannot be decompressed.
    #[error("batch at offset {0}: {1}")]
    Codec(Offset, #[source] CodecError),
    /// The payload of the batch at this offset does not decode into the records that its header announces.
    #[error("batch at offset {0}: {1}")]
    Records(Offset, #[source] RecordError),
    /// The record at this offset cannot be decoded.
    #[error("record at offset {0}: {1}")]
    Record(Offset, #[source] E),
    /// The state exceeds its memory limit at this offset. The text suggests a remedy.
    #[error("what this partition holds takes too much memory at offset {0}; {1}")]
    TooMuch(Offset, &'static str),
}

/// Returns the decompressed payload of a batch of an internal topic.
pub(crate) fn open<E>(batch: &Batch) -> Result<Bytes, LoadError<E>> {
    let base = batch.header().base_offset();
    batch.open(COORDINATOR_BATCH_BYTES_MAX).map_err(|error| LoadError::Codec(base, error))
}

/// Calls `handle` with the offset, key and value of each record of an opened batch.
pub(crate) fn each_record<E>(
    batch: &Batch,
    payload: &Bytes,
    mut handle: impl FnMut(Offset, Option<Bytes>, Option<Bytes>) -> Result<(), LoadError<E>>,
) -> Result<(), LoadError<E>> {
    let base = batch.header().base_offset();
    for record in batch.records(payload) {
        let record = record.map_err(|error| LoadError::Records(base, error))?;
        let slice = |bytes: &[u8]| payload.slice_ref(bytes);
        handle(base.plus(i64::from(record.offset_delta)), record.key.map(slice), record.value.map(slice))?;
    }
    Ok(())
}
