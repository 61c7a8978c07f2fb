//! Decides which records of a batch survive compaction.

use std::collections::BTreeMap;
use std::io::Write;

use crate::base::{Offset, ProducerEpoch, ProducerId, Timestamp};
use crate::log::compaction::key_map::HashedRecord;
use crate::log::compaction::transactions::Transactions;
use crate::log::compaction::{Expiry, KeyMap};
use crate::record::builder::{RecordDeltas, put_record_start};
use crate::record::{
    Batch, BatchError, BatchHeader, BatchWriter, Codec, CodecError, Compression, KeyedRecord, Opened, PayloadError,
    RecordError, TimestampType, WrongChecksum,
};

/// For each producer that the partition remembers: its epoch, and the last offset of its last data batch, if known.
pub type LastBatches = BTreeMap<ProducerId, (ProducerEpoch, Option<Offset>)>;

/// Why a log cannot be cleaned.
#[derive(Debug, thiserror::Error)]
pub enum CleaningError {
    /// The bytes are not a batch.
    #[error("no batch: {0}")]
    Batch(#[source] BatchError),
    #[error(transparent)]
    Checksum(#[from] WrongChecksum),
    /// A payload cannot be decompressed or recompressed.
    #[error("payload of the batch at offset {0}: {1}")]
    Payload(Offset, #[source] CodecError),
    /// A payload does not contain the records that its header announces.
    #[error("records of the batch at offset {0}: {1}")]
    Records(Offset, #[source] RecordError),
}

impl CleaningError {
    /// Attributes a payload error to the batch at `base`.
    pub(super) fn of_payload(base: Offset, error: PayloadError) -> Self {
        match error {
            PayloadError::Codec(error) => Self::Payload(base, error),
            PayloadError::Record(error) => Self::Records(base, error),
        }
    }
}

/// The part of a batch that survives.
#[derive(Debug)]
pub(super) enum Kept {
    Whole,
    Nothing,
    Less(Batch),
}

/// The state that decides which batches and records survive.
#[derive(Debug)]
pub(super) struct Filter {
    pub(super) map: KeyMap,
    pub(super) transactions: Transactions,
    pub(super) last_batches: LastBatches,
    pub(super) expiry: Expiry,
    /// The delete horizon for batches that have none yet.
    pub(super) new_horizon: Timestamp,
}

impl Filter {
    /// Decides on the next batch of the walk.
    pub(super) fn keep(&mut self, batch: &Batch) -> Result<Kept, CleaningError> {
        let header = batch.header();
        let is_control = header.attributes().is_control();
        let is_spent = self.transactions.is_spent(batch);
        let horizon = header.attributes().has_delete_horizon().then(|| header.base_timestamp());
        let is_expired = horizon.is_some_and(|horizon| self.expiry.covers(header.last_offset(), horizon));
        let goes = is_spent && (!is_control || is_expired);
        let damaged = |error| CleaningError::of_payload(header.base_offset(), error);
        let stays = |record: &HashedRecord| is_control || self.is_current(header, record, is_expired);
        let opened = if goes { None } else { Some(Opened::new(batch).map_err(|error| damaged(error.into()))?) };
        let left = match &opened {
            None => Left::default(),
            Some(opened) => Left::count(&self.map, opened, header.record_count(), stays).map_err(damaged)?,
        };
        let Some(opened) = opened.filter(|_| left.records > 0) else {
            // The last batch of the pass stays, even if empty. No record may follow for a long time, and a consumer
            // must still be able to reach that offset.
            let is_last = header.last_offset().plus(1) == self.map.end();
            return Ok(match is_last || self.is_last_of_producer(header) {
                false => Kept::Nothing,
                true if header.record_count() == 0 => Kept::Whole,
                true => Kept::Less(empty(header)),
            });
        };
        let will_go = if is_control { is_spent } else { left.has_tombstones };
        let new_horizon = (will_go && horizon.is_none()).then_some(self.new_horizon);
        if new_horizon.is_none() && left.records == header.record_count() {
            return Ok(Kept::Whole);
        }
        let stays = |record: &KeyedRecord<'_>| stays(&self.map.hashed(record));
        rebuild(header, &opened, stays, left.records, new_horizon).map(Kept::Less).map_err(damaged)
    }

    fn is_current(&self, header: &BatchHeader, record: &HashedRecord, is_expired: bool) -> bool {
        let offset = header.base_offset().plus(record.offset_delta.into());
        if offset >= self.map.end() {
            return true;
        }
        // A record without a key predates compaction of the topic, and nothing could ever supersede it.
        let Some(key) = record.key else { return false };
        let is_last = self.map.get(key).is_none_or(|last| offset >= last);
        is_last && (record.has_value || !is_expired)
    }

    /// Whether a restart would restore the producer's sequence or epoch from this batch.
    fn is_last_of_producer(&self, header: &BatchHeader) -> bool {
        header.has_producer()
            && self.last_batches.get(&header.producer_id()).is_some_and(|(epoch, last)| match last {
                Some(offset) => *offset == header.last_offset(),
                None => header.attributes().is_control() && *epoch == header.producer_epoch(),
            })
    }
}

/// The records of a batch that stay.
#[derive(Default)]
struct Left {
    records: i32,
    has_tombstones: bool,
}

impl Left {
    fn count(
        map: &KeyMap,
        opened: &Opened<'_>,
        count: i32,
        stays: impl Fn(&HashedRecord) -> bool,
    ) -> Result<Self, PayloadError> {
        let mut left = Self::default();
        let mut records = opened.records(count)?;
        let mut group = Vec::new();
        while map.read_group(&mut records, &mut group)? {
            for record in group.iter().filter(|record| stays(record)) {
                left.records = left.records.saturating_add(1);
                left.has_tombstones |= !record.has_value;
            }
        }
        Ok(left)
    }
}

/// The batch without its records.
fn empty(header: &BatchHeader) -> Batch {
    let mut header = *header;
    header.set_attributes(header.attributes().with_codec(Codec::None).with_delete_horizon(false));
    header.set_timestamps(Timestamp::NONE, header.max_timestamp());
    header.set_retained_count(0);
    let fits = header.set_payload_bytes(0);
    crate::test_assert!(fits, "nothing fits");
    header.set_crc(header.covered_crc());
    Batch::assemble(header, &[])
}

/// Rebuilds a batch from its `count` surviving records, at their offsets. `horizon` is a new delete horizon.
fn rebuild(
    before: &BatchHeader,
    opened: &Opened<'_>,
    stays: impl Fn(&KeyedRecord<'_>) -> bool,
    count: i32,
    horizon: Option<Timestamp>,
) -> Result<Batch, PayloadError> {
    let mut header = *before;
    let base = horizon.unwrap_or(before.base_timestamp());
    let codec = before.attributes().codec().ok_or(CodecError::UnknownCodec)?;
    let limit_bytes = usize::try_from(i32::MAX).unwrap_or(usize::MAX);
    let mut writer = BatchWriter::new(Compression { codec, level: None }, limit_bytes)?;
    let mut start = Vec::new();
    let mut largest = Timestamp::NONE;
    let mut records = opened.records(before.record_count())?;
    while let Some(record) = records.next_keyed() {
        let record = record?;
        if !stays(&record) {
            continue;
        }
        let timestamp = before.base_timestamp().0.wrapping_add(record.timestamp_delta_ms);
        largest = largest.max(Timestamp(timestamp));
        let deltas = RecordDeltas { offset: record.offset_delta, timestamp_ms: timestamp.wrapping_sub(base.0) };
        start.clear();
        if !put_record_start(&mut start, deltas, records.unread_bytes()) {
            return Err(CodecError::TooLarge { limit_bytes }.into());
        }
        writer.write_all(&start).map_err(|error| CodecError::of_stream(&error))?;
        records.copy_unread(&mut writer)?;
    }

    let max = match before.attributes().timestamp_type() {
        TimestampType::LogAppendTime => before.max_timestamp(),
        TimestampType::CreateTime => largest,
    };
    header.set_timestamps(base, max);
    header.set_retained_count(count);
    if horizon.is_some() {
        header.set_attributes(header.attributes().with_delete_horizon(true));
    }
    Ok(writer.finish(header)?)
}
