//! The consumer's options, errors and fetched batches.

use std::sync::Arc;

use bytes::Bytes;

use super::request::RequestError;
use corelane_core::base::{Offset, PartitionIndex, Timestamp};
use corelane_core::limits::OPENED_BYTES_MAX;
use corelane_core::protocol::ErrorCode;
use corelane_core::record::{Batch, BatchError, CodecError, Record, RecordError, TimestampType};

/// Which records a consumer sees.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum IsolationLevel {
    #[default]
    ReadUncommitted,
    /// Hides the records of aborted and open transactions.
    ReadCommitted,
}

#[derive(Clone, Copy, Debug)]
pub struct ConsumerOptions {
    pub isolation: IsolationLevel,
    /// Milliseconds that the broker waits for records (`fetch.max.wait.ms`).
    pub wait_ms_max: i32,
    /// Bytes for which the broker waits (`fetch.min.bytes`).
    pub bytes_min: i32,
    /// Bytes of one response (`fetch.max.bytes`).
    pub bytes_max: i32,
    /// Bytes of one partition in a response (`max.partition.fetch.bytes`).
    pub partition_bytes_max: i32,
    /// Where to continue when the offset is out of range (`auto.offset.reset`). With `None`, the partition fails.
    pub reset: Option<StartOffset>,
    /// Verifies the checksum of each batch (`check.crcs`).
    pub check_crc: bool,
}

impl Default for ConsumerOptions {
    /// The defaults of Kafka's Java consumer.
    fn default() -> Self {
        Self {
            isolation: IsolationLevel::ReadUncommitted,
            wait_ms_max: 500,
            bytes_min: 1,
            bytes_max: 52_428_800,
            partition_bytes_max: 1_048_576,
            reset: Some(StartOffset::Latest),
            check_crc: true,
        }
    }
}

/// Where to begin in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartOffset {
    Earliest,
    Latest,
    At(Offset),
    /// This many records before the end, or at the first record.
    BeforeEnd(i64),
    /// At the first record with this timestamp or a later one, or at the end if there is none.
    Time(Timestamp),
}

/// Why a partition is no longer consumed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConsumerError {
    /// The broker returned this error code.
    #[error("{0}")]
    Refused(ErrorCode),
    /// A request failed with a non-retriable error.
    #[error(transparent)]
    Request(RequestError),
    #[error("the topic has {count} partitions, numbered from 0")]
    NoSuchPartition { count: i32 },
    /// The fetched records are malformed, or a checksum is wrong.
    #[error("the records at offset {offset} are corrupt: {reason}")]
    Corrupt {
        /// The offset at which reading stopped.
        offset: Offset,
        #[source]
        reason: CorruptBatch,
    },
}

/// Why a fetched batch cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CorruptBatch {
    #[error(transparent)]
    Header(#[from] BatchError),
    #[error("the checksum is wrong")]
    Checksum,
    /// The payload cannot be decompressed, or exceeds the limit.
    #[error(transparent)]
    Codec(#[from] CodecError),
    #[error(transparent)]
    Record(#[from] RecordError),
}

/// A fetched batch with its decompressed records.
#[derive(Clone, Debug)]
pub struct FetchedBatch {
    pub topic: Arc<str>,
    pub partition: PartitionIndex,
    /// The batch as the broker stores it.
    pub batch: Batch,
    /// The fetch offset. Records before it are skipped.
    pub from: Offset,
    opened: Bytes,
}

impl FetchedBatch {
    /// Decompresses a batch and checks that its records are well-formed.
    pub(crate) fn open(
        topic: Arc<str>,
        partition: PartitionIndex,
        batch: Batch,
        from: Offset,
    ) -> Result<Self, CorruptBatch> {
        Self::open_within(topic, partition, batch, from, OPENED_BYTES_MAX)
    }

    /// Decompresses a batch to at most `bytes_max`, and checks that its records are well-formed.
    ///
    /// # Errors
    /// The batch is damaged or too large.
    pub fn open_within(
        topic: Arc<str>,
        partition: PartitionIndex,
        batch: Batch,
        from: Offset,
        bytes_max: usize,
    ) -> Result<Self, CorruptBatch> {
        let opened = batch.open(bytes_max)?;
        match batch.records(&opened).find_map(Result::err) {
            None => Ok(Self { topic, partition, batch, from, opened }),
            Some(error) => Err(error.into()),
        }
    }

    /// The size of all its records, after decompression.
    pub(crate) fn records_bytes(&self) -> usize {
        self.opened.len()
    }

    /// The records from the fetch offset on, with their offsets and timestamps.
    pub fn records(&self) -> impl Iterator<Item = (Offset, Timestamp, Record<'_>)> {
        let header = *self.batch.header();
        let append_time = match header.attributes().timestamp_type() {
            TimestampType::LogAppendTime => Some(header.max_timestamp()),
            TimestampType::CreateTime => None,
        };
        // `open` has walked the records once, so none is malformed.
        self.batch.records(&self.opened).filter_map(Result::ok).filter_map(move |record| {
            let offset = header.base_offset().plus(record.offset_delta.into());
            let timestamp = append_time.unwrap_or(header.base_timestamp() + record.timestamp_delta_ms);
            (offset >= self.from).then_some((offset, timestamp, record))
        })
    }
}
