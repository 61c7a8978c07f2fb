//! The records of `__remote_log_metadata`, and the partition that each goes to.
//!
//! A value begins like that of a KRaft record, with a frame version, a type and the type's version. One value that
//! Kafka cannot parse ends its consumer of the topic, so we write only the two types that its brokers write.

#![deny(clippy::indexing_slicing, clippy::unwrap_used, clippy::cast_possible_truncation)]

use bytes::Bytes;

use super::segment::{RemoteSegment, SegmentChange, SegmentState, SegmentUpdate};
use crate::base::{LeaderEpoch, NodeId, Offset, PartitionIndex, Timestamp, Uuid};
use crate::compact::CompactSort;
use crate::limits::REMOTE_METADATA_BATCH_BYTES;
use crate::log::epochs::EpochEntry;
use crate::partition_key::PartitionKey;
use crate::protocol::wire::{DecodeError, EncodeError, Reader, Writer};
use crate::record::key_hash::murmur2;
use crate::record::{BatchBuilder, BatchOptions};

const FRAME_VERSION: u32 = 1;
const RECORD_VERSION: u32 = 0;

const SEGMENT: u32 = 0;
const SEGMENT_UPDATE: u32 = 1;
const PARTITION_DELETION: u32 = 2;
const SEGMENT_SNAPSHOT: u32 = 3;

const TXN_INDEX_EMPTY_TAG: u32 = 0;
const NO_TAGS: u32 = 0;
const FLEXIBLE: bool = true;
/// An epoch, an offset and the count of tagged fields.
const EPOCH_ENTRY_BYTES: usize = 13;

/// A change of one partition's remote segments.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoteRecord {
    pub topic: String,
    pub partition: PartitionKey,
    pub change: SegmentChange,
}

/// The reason why a record's value cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidRecord(pub String);

impl From<DecodeError> for InvalidRecord {
    fn from(error: DecodeError) -> Self {
        Self(error.to_string())
    }
}

impl RemoteRecord {
    /// The record's value. Its key is null. A new segment must have passed [`check_segment`].
    ///
    /// # Panics
    /// The topic's name has more than 32,767 bytes, which neither the controller nor [`Self::decode`] accepts.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut writer = Writer::new();
        self.write(&mut writer).expect("a topic's name fits into a string");
        writer.into_bytes()
    }

    /// Reads a value. `None` is a valid record of a type that brokers do not act on. The result shares no memory with
    /// `value`.
    ///
    /// # Errors
    /// The value is malformed.
    pub fn decode(value: &Bytes) -> Result<Option<Self>, InvalidRecord> {
        let mut reader = Reader::new(value.clone());
        let frame = reader.unsigned_varint()?;
        let kind = reader.unsigned_varint()?;
        let version = reader.unsigned_varint()?;
        match (frame, kind, version) {
            (FRAME_VERSION, SEGMENT | SEGMENT_UPDATE, RECORD_VERSION) => {}
            (FRAME_VERSION, PARTITION_DELETION | SEGMENT_SNAPSHOT, RECORD_VERSION) => return Ok(None),
            _ => return Err(InvalidRecord(format!("unknown record: frame {frame}, type {kind}, version {version}"))),
        }
        let topic = reader.field("topic").string(FLEXIBLE)?.as_str().to_owned();
        if topic.len() > usize::from(i16::MAX.unsigned_abs()) {
            // The replacements of invalid UTF-8 are longer than the bytes were.
            return Err(InvalidRecord("the topic's name is too long".to_owned()));
        }
        let partition = PartitionKey { topic: reader.uuid()?, index: PartitionIndex(reader.i32()?) };
        reader.skip_tagged_fields()?;
        let id = reader.field("segment").uuid()?;
        reader.skip_tagged_fields()?;
        let change = match kind {
            SEGMENT => SegmentChange::Add(read_segment(&mut reader, id)?),
            _ => SegmentChange::Update(read_update(&mut reader, id)?),
        };
        reader.finish()?;
        Ok(Some(Self { topic, partition, change }))
    }

    fn write(&self, writer: &mut Writer) -> Result<(), EncodeError> {
        let (kind, id) = match &self.change {
            SegmentChange::Add(segment) => (SEGMENT, segment.id),
            SegmentChange::Update(update) => (SEGMENT_UPDATE, update.id),
        };
        writer.unsigned_varint(FRAME_VERSION);
        writer.unsigned_varint(kind);
        writer.unsigned_varint(RECORD_VERSION);
        writer.string(&self.topic, FLEXIBLE)?;
        writer.uuid(self.partition.topic);
        writer.i32(self.partition.index.0);
        writer.unsigned_varint(NO_TAGS);
        writer.uuid(id);
        writer.unsigned_varint(NO_TAGS);
        match &self.change {
            SegmentChange::Add(segment) => write_segment(writer, segment),
            SegmentChange::Update(update) => write_update(writer, update),
        }
    }
}

/// Builds a batch of the first records, and removes them.
///
/// # Errors
/// A record could not be read again.
pub fn take_batch(records: &mut &[RemoteRecord], now: Timestamp) -> Result<Bytes, InvalidRecord> {
    let mut batch = BatchBuilder::new(BatchOptions::default());
    while batch.size_bytes() < REMOTE_METADATA_BATCH_BYTES
        && let Some(record) = records.split_off_first()
    {
        let value = record.encode();
        // One unreadable record would stop every replay of its partition, also Kafka's.
        RemoteRecord::decode(&value).map_err(|error| InvalidRecord(format!("a record is invalid: {error}")))?;
        batch.append(now, None, Some(&value), &[]);
    }
    batch.build().map(|batch| batch.bytes().clone()).map_err(|error| InvalidRecord(error.to_string()))
}

/// Checks that Kafka would accept the record of this segment.
///
/// # Errors
/// It has no offsets or no leader epoch, or its size does not fit into the record.
pub fn check_segment(segment: &RemoteSegment) -> Result<(), InvalidRecord> {
    let fault = if segment.start.0 < 0 || segment.end <= segment.start {
        "has no offsets"
    } else if segment.epochs.is_empty() {
        "has no leader epoch"
    } else if i32::try_from(segment.bytes).is_err() {
        "has a size outside 0 to 2 GiB"
    } else {
        return Ok(());
    };
    Err(InvalidRecord(format!("the segment at offset {} {fault}", segment.start)))
}

fn write_segment(writer: &mut Writer, segment: &RemoteSegment) -> Result<(), EncodeError> {
    writer.i64(segment.start.0);
    writer.i64(segment.end.plus(-1).0);
    writer.i32(segment.broker.0);
    writer.i64(segment.max_timestamp.0);
    writer.i64(segment.event_time.0);
    writer.array(&segment.epochs, FLEXIBLE, |writer, entry| {
        writer.i32(entry.epoch.0);
        writer.i64(entry.start_offset.0);
        writer.unsigned_varint(NO_TAGS);
        Ok(())
    })?;
    writer.i32(i32::try_from(segment.bytes).unwrap_or(i32::MAX));
    writer.nullable_bytes(segment.custom_metadata.as_ref(), FLEXIBLE)?;
    writer.i8(segment.state as i8);
    writer.unsigned_varint(u32::from(segment.has_no_aborts));
    if segment.has_no_aborts {
        writer.tagged_field(TXN_INDEX_EMPTY_TAG, &|writer| {
            writer.bool(true);
            Ok(())
        })?;
    }
    Ok(())
}

fn read_segment(reader: &mut Reader, id: Uuid) -> Result<RemoteSegment, InvalidRecord> {
    let mut segment = RemoteSegment {
        id,
        start: Offset(reader.i64()?),
        end: Offset(reader.i64()?).plus(1),
        broker: NodeId(reader.i32()?),
        max_timestamp: Timestamp(reader.i64()?),
        event_time: Timestamp(reader.i64()?),
        epochs: read_epochs(reader)?,
        bytes: u64::try_from(reader.i32()?).unwrap_or(u64::MAX),
        custom_metadata: read_custom_metadata(reader)?,
        state: read_state(reader)?,
        has_no_aborts: false,
    };
    reader.tagged_fields(&mut |tag, reader| {
        if tag == TXN_INDEX_EMPTY_TAG {
            segment.has_no_aborts = reader.bool()?;
        }
        Ok(tag == TXN_INDEX_EMPTY_TAG)
    })?;
    check_segment(&segment)?;
    Ok(segment)
}

/// Kafka reads the entries into a sorted map, so their order is free and the last of an epoch counts.
fn read_epochs(reader: &mut Reader) -> Result<Vec<EpochEntry>, DecodeError> {
    let mut epochs = reader.field("epochs").array(FLEXIBLE, EPOCH_ENTRY_BYTES, |reader| {
        let entry = EpochEntry { epoch: LeaderEpoch(reader.i32()?), start_offset: Offset(reader.i64()?) };
        reader.skip_tagged_fields()?;
        Ok(entry)
    })?;
    epochs.reverse();
    epochs.compact_sort_by_key(|entry| entry.epoch);
    epochs.dedup_by_key(|entry| entry.epoch);
    Ok(epochs)
}

fn write_update(writer: &mut Writer, update: &SegmentUpdate) -> Result<(), EncodeError> {
    writer.i32(update.broker.0);
    writer.i64(update.event_time.0);
    writer.nullable_bytes(update.custom_metadata.as_ref(), FLEXIBLE)?;
    writer.i8(update.state as i8);
    writer.unsigned_varint(NO_TAGS);
    Ok(())
}

fn read_update(reader: &mut Reader, id: Uuid) -> Result<SegmentUpdate, InvalidRecord> {
    let update = SegmentUpdate {
        id,
        broker: NodeId(reader.i32()?),
        event_time: Timestamp(reader.i64()?),
        custom_metadata: read_custom_metadata(reader)?,
        state: read_state(reader)?,
    };
    reader.skip_tagged_fields()?;
    Ok(update)
}

/// Copies the bytes, because a range would keep the whole fetch response for as long as the segment lives.
fn read_custom_metadata(reader: &mut Reader) -> Result<Option<Bytes>, DecodeError> {
    Ok(reader.field("custom metadata").nullable_bytes(FLEXIBLE)?.map(|bytes| Bytes::copy_from_slice(&bytes)))
}

fn read_state(reader: &mut Reader) -> Result<SegmentState, InvalidRecord> {
    match reader.field("state").i8()? {
        0 => Ok(SegmentState::CopyStarted),
        1 => Ok(SegmentState::CopyFinished),
        2 => Ok(SegmentState::DeletionStarted),
        3 => Ok(SegmentState::DeletionFinished),
        other => Err(InvalidRecord(format!("unknown segment state {other}"))),
    }
}

/// The partition of the metadata topic that has the records of `partition`.
#[must_use]
pub fn metadata_partition(partition: PartitionKey, partitions: usize) -> PartitionIndex {
    // Java's `Objects.hash` of the id's low half, its high half and the index. A `long` counts as the XOR of its
    // halves.
    let [a, b, c, d, e, f, g, h, i, j, k, l, m, n, o, p] = partition.topic.0;
    let high = i32::from_be_bytes([a, b, c, d]) ^ i32::from_be_bytes([e, f, g, h]);
    let low = i32::from_be_bytes([i, j, k, l]) ^ i32::from_be_bytes([m, n, o, p]);
    let hash = [low, high, partition.index.0].into_iter().fold(1_i32, |hash, x| hash.wrapping_mul(31).wrapping_add(x));
    let positive = (murmur2(&hash.to_be_bytes()) & 0x7fff_ffff).cast_signed();
    PartitionIndex(positive.checked_rem(i32::try_from(partitions).unwrap_or(i32::MAX)).unwrap_or(0))
}
