//! The `.rsm-manifest` of a remote segment, which describes its other two objects.
//!
//! It is the JSON of Aiven's plugin, which refuses a member that it does not know. So we add none.

#![deny(clippy::indexing_slicing, clippy::unwrap_used, clippy::cast_possible_truncation)]

use std::ops::Range;

use bytes::Bytes;
use serde_json::Value;

use super::chunks::Chunks;
use super::records::check_segment;
use super::segment::{RemoteSegment, SegmentState};
use crate::base::{LeaderEpoch, NodeId, Offset, Timestamp, Uuid};
use crate::compact::CompactSort;
use crate::limits::{REMOTE_CHUNK_BYTES, REMOTE_INDEXES_BYTES_MAX};
use crate::log::epochs::EpochEntry;
use crate::partition_key::PartitionKey;

/// The small files of a segment in Kafka's formats, and one list of our own.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SegmentIndexes {
    pub offsets: Bytes,
    pub times: Bytes,
    /// As of the segment's end.
    pub producer_snapshot: Bytes,
    /// All epochs of the log up to the segment's end.
    pub leader_epochs: Bytes,
    pub transactions: Option<Bytes>,
    /// The producers whose transactions span the segment's end and were [committed](super::outcomes). It precedes the
    /// indexes in their object, where the plugin does not look.
    pub later_commits: Bytes,
}

/// The reason why a manifest, or an object that it describes, cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidObject(pub String);

/// A part of the `.log` object that can be decoded alone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredRange {
    /// Its bytes in the object.
    pub stored: Range<u64>,
    /// The bytes of the segment that it decodes to.
    pub original: Range<u64>,
}

/// A parsed manifest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Manifest {
    log_bytes: u64,
    /// Only a compressed segment needs its chunks.
    chunks: Option<Chunks>,
    /// The places in the `.indexes` object, in the order of [`INDEX_NAMES`]. Only the last can be absent.
    indexes: [Option<Range<u64>>; 5],
}

const INDEX_NAMES: [&str; 5] = ["offset", "timestamp", "producerSnapshot", "leaderEpoch", "transaction"];

impl Manifest {
    /// The `.indexes` and `.rsm-manifest` objects for an uncompressed upload.
    ///
    /// Kafka skips the transaction index of a segment with `has_no_aborts`, so that must be false if there is one.
    #[must_use]
    pub fn build(
        topic: &str,
        partition: PartitionKey,
        segment: &RemoteSegment,
        indexes: &SegmentIndexes,
    ) -> (Bytes, Bytes) {
        let SegmentIndexes { offsets, times, producer_snapshot, leader_epochs, transactions, later_commits } = indexes;
        let files = [Some(offsets), Some(times), Some(producer_snapshot), Some(leader_epochs), transactions.as_ref()];
        let mut object = later_commits.to_vec();
        object.reserve_exact(files.iter().flatten().map(|file| file.len()).sum());
        let mut places = Vec::new();
        for (name, file) in INDEX_NAMES.into_iter().zip(files) {
            let Some(file) = file else {
                places.push(format!(r#""{name}":null"#));
                continue;
            };
            places.push(format!(r#""{name}":{{"position":{},"size":{}}}"#, object.len(), file.len()));
            object.extend_from_slice(file);
        }
        let manifest = format!(
            concat!(
                r#"{{"version":"1","chunkIndex":{{"type":"fixed","originalChunkSize":{chunk},"originalFileSize":{bytes},"#,
                r#""transformedChunkSize":{chunk},"finalTransformedChunkSize":{last_chunk}}},"#,
                r#""segmentIndexes":{{{places}}},"compression":false,"remoteLogSegmentMetadata":{description}}}"#,
            ),
            chunk = REMOTE_CHUNK_BYTES,
            bytes = segment.bytes,
            // The last chunk of an exact multiple is full, not empty.
            last_chunk = segment.bytes.checked_sub(1).map_or(0, |last| last % REMOTE_CHUNK_BYTES + 1),
            places = places.join(","),
            description = describe(topic, partition, segment),
        );
        (object.into(), manifest.into())
    }

    /// # Errors
    /// It is malformed, or describes an encrypted segment.
    pub fn parse(json: &[u8]) -> Result<Self, InvalidObject> {
        let manifest: Value = serde_json::from_slice(json)
            .map_err(|error| InvalidObject(format!("the manifest is not JSON: {error}")))?;
        if member(&manifest, "version") != "1" {
            return Err(InvalidObject("the manifest does not have version 1".to_owned()));
        }
        if !member(&manifest, "encryption").is_null() {
            return Err(InvalidObject(
                "the segment was uploaded with rsm.config.encryption.enabled=true, and Corelane cannot decrypt it. \
                 Keep the partition on Kafka until its encrypted segments have expired"
                    .to_owned(),
            ));
        }
        let chunk_index = member(&manifest, "chunkIndex");
        let log_bytes = size(chunk_index, "originalFileSize")?;
        let chunk_bytes = size(chunk_index, "originalChunkSize")?;
        let chunks = match (member(&manifest, "compression").as_bool(), member(chunk_index, "type").as_str()) {
            (Some(false), Some("fixed")) if size(chunk_index, "transformedChunkSize")? == chunk_bytes => None,
            (Some(true), Some("variable")) if chunk_bytes > 0 => {
                let table = member(chunk_index, "transformedChunks").as_str().unwrap_or_default();
                Some(Chunks::parse(log_bytes, chunk_bytes, table)?)
            }
            _ => return Err(InvalidObject("the manifest's chunkIndex does not fit its compression".to_owned())),
        };
        Ok(Self { log_bytes, chunks, indexes: index_places(member(&manifest, "segmentIndexes"))? })
    }

    /// The segment as its first record described it. `json` is the text that this manifest was parsed from.
    ///
    /// # Errors
    /// The description is absent or malformed.
    pub fn segment(&self, json: &[u8]) -> Result<RemoteSegment, InvalidObject> {
        let manifest: Value = serde_json::from_slice(json).unwrap_or_default();
        let segment = self.read_description(member(&manifest, "remoteLogSegmentMetadata"));
        let valid = segment.filter(|segment| check_segment(segment).is_ok());
        valid.ok_or_else(|| InvalidObject("the manifest lacks a valid remoteLogSegmentMetadata".to_owned()))
    }

    fn read_description(&self, description: &Value) -> Option<RemoteSegment> {
        let number = |name| member(description, name).as_i64();
        let mut epochs = Vec::new();
        for (epoch, start) in member(description, "segmentLeaderEpochs").as_object()? {
            epochs.push(EpochEntry { epoch: LeaderEpoch(epoch.parse().ok()?), start_offset: Offset(start.as_i64()?) });
        }
        epochs.compact_sort_by_key(|entry| entry.epoch);
        let [.., transactions] = &self.indexes;
        Some(RemoteSegment {
            id: Uuid::parse(member(member(description, "remoteLogSegmentId"), "id").as_str()?)?,
            start: Offset(number("startOffset")?),
            end: Offset(number("endOffset")?).plus(1),
            max_timestamp: Timestamp(number("maxTimestampMs")?),
            broker: NodeId(number("brokerId")?.try_into().ok()?),
            event_time: Timestamp(number("eventTimestampMs")?),
            epochs,
            bytes: self.log_bytes,
            custom_metadata: None,
            state: SegmentState::CopyStarted,
            has_no_aborts: transactions.is_none(),
        })
    }

    /// Size of the segment.
    #[must_use]
    pub fn log_bytes(&self) -> u64 {
        self.log_bytes
    }

    /// Size of the `.log` object.
    #[must_use]
    pub fn stored_log_bytes(&self) -> u64 {
        self.chunks.as_ref().map_or(self.log_bytes, Chunks::stored_bytes)
    }

    /// Size of the `.indexes` object.
    #[must_use]
    pub fn indexes_bytes(&self) -> u64 {
        self.indexes.iter().flatten().map(|place| place.end).max().unwrap_or(0)
    }

    /// The memory that this value takes.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        size_of::<Self>() + self.chunks.as_ref().map_or(0, Chunks::memory_bytes)
    }

    #[must_use]
    pub fn is_compressed(&self) -> bool {
        self.chunks.is_some()
    }

    /// Where these bytes of the segment are, as far as it has them. In a compressed one, that covers whole chunks.
    #[must_use]
    pub fn locate(&self, wanted: Range<u64>) -> StoredRange {
        let end = wanted.end.min(self.log_bytes);
        let wanted = wanted.start.min(end)..end;
        match &self.chunks {
            Some(chunks) => chunks.locate(&wanted),
            None => StoredRange { stored: wanted.clone(), original: wanted },
        }
    }

    /// Turns the downloaded bytes of `range`, a result of [`Self::locate`], into those of the segment.
    ///
    /// # Errors
    /// They have another length, or cannot be decompressed.
    pub fn decode(&self, range: &StoredRange, stored: Bytes) -> Result<Bytes, InvalidObject> {
        let Range { start, end } = range.stored;
        if *range != self.locate(range.original.clone()) || stored.len() as u64 != end - start {
            return Err(InvalidObject(format!("{} bytes are not those from {start} to {end}", stored.len())));
        }
        match &self.chunks {
            Some(chunks) => chunks.decompress(range, &stored),
            None => Ok(stored),
        }
    }

    /// The place of the offset index in the `.indexes` object.
    #[must_use]
    pub fn offset_index(&self) -> Range<u64> {
        let [place, ..] = &self.indexes;
        place.clone().unwrap_or_default()
    }

    /// The place of the time index in the `.indexes` object.
    #[must_use]
    pub fn time_index(&self) -> Range<u64> {
        let [_, place, ..] = &self.indexes;
        place.clone().unwrap_or_default()
    }

    /// The place of the transaction index in the `.indexes` object.
    #[must_use]
    pub fn transaction_index(&self) -> Range<u64> {
        let [.., place] = &self.indexes;
        place.clone().unwrap_or_default()
    }

    /// Takes the whole `.indexes` object apart.
    ///
    /// # Errors
    /// It is too short.
    pub fn split_indexes(&self, object: &Bytes) -> Result<SegmentIndexes, InvalidObject> {
        let expected = self.indexes_bytes();
        if (object.len() as u64) < expected {
            return Err(InvalidObject(format!("the indexes have {} bytes instead of {expected}", object.len())));
        }
        let [offsets, times, producer_snapshot, leader_epochs, transactions] = self.indexes.each_ref().map(|place| {
            let place = place.as_ref()?;
            Some(object.slice(usize::try_from(place.start).ok()?..usize::try_from(place.end).ok()?))
        });
        let first = self.indexes.iter().flatten().map(|place| place.start).min();
        Ok(SegmentIndexes {
            later_commits: object.slice(..first.and_then(|first| usize::try_from(first).ok()).unwrap_or(0)),
            offsets: offsets.unwrap_or_default(),
            times: times.unwrap_or_default(),
            producer_snapshot: producer_snapshot.unwrap_or_default(),
            leader_epochs: leader_epochs.unwrap_or_default(),
            transactions,
        })
    }
}

/// The plugin writes this member too, and never reads it. A rebuild of the list does.
fn describe(topic: &str, partition: PartitionKey, segment: &RemoteSegment) -> String {
    let epochs: Vec<_> = segment.epochs.iter().map(|it| format!(r#""{}":{}"#, it.epoch, it.start_offset)).collect();
    format!(
        concat!(
            r#"{{"remoteLogSegmentId":{{"topicIdPartition":{{"topicId":"{topic_id}","#,
            r#""topicPartition":{{"topic":{topic},"partition":{index}}}}},"id":"{id}"}},"#,
            r#""startOffset":{start},"endOffset":{last},"maxTimestampMs":{max_timestamp},"brokerId":{broker},"#,
            r#""eventTimestampMs":{event_time},"segmentLeaderEpochs":{{{epochs}}},"txnIdxEmpty":{has_no_aborts}}}"#,
        ),
        topic_id = partition.topic,
        topic = Value::from(topic),
        index = partition.index,
        id = segment.id,
        start = segment.start,
        last = segment.end.plus(-1),
        max_timestamp = segment.max_timestamp,
        broker = segment.broker,
        event_time = segment.event_time,
        epochs = epochs.join(","),
        has_no_aborts = segment.has_no_aborts,
    )
}

fn index_places(indexes: &Value) -> Result<[Option<Range<u64>>; 5], InvalidObject> {
    let mut places = [const { None }; 5];
    for (name, place) in INDEX_NAMES.into_iter().zip(&mut places) {
        // Only an explicit null says that nothing was aborted.
        if name == "transaction" && indexes.get(name).is_some_and(Value::is_null) {
            continue;
        }
        let index = indexes.get(name).ok_or_else(|| InvalidObject(format!("the manifest lacks the {name} index")))?;
        let start = size(index, "position")?;
        let end = start + size(index, "size")?;
        if end > REMOTE_INDEXES_BYTES_MAX {
            return Err(InvalidObject(format!("the indexes have more than {REMOTE_INDEXES_BYTES_MAX} bytes")));
        }
        *place = Some(start..end);
    }
    Ok(places)
}

/// An absent member is null.
fn member<'a>(object: &'a Value, name: &str) -> &'a Value {
    object.get(name).unwrap_or(&Value::Null)
}

/// All sizes and positions are Java's `int`.
fn size(object: &Value, name: &str) -> Result<u64, InvalidObject> {
    let size = member(object, name).as_u64().filter(|size| i32::try_from(*size).is_ok());
    size.ok_or_else(|| InvalidObject(format!("the manifest lacks a valid {name}")))
}
