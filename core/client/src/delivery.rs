//! The producer's options, records, errors and delivery reports.

use std::sync::Arc;

use super::request::RequestError;
use corelane_core::base::{Offset, PartitionIndex, Timestamp};
use corelane_core::protocol::ErrorCode;
use corelane_core::record::{Codec, Compression, Header};

/// Identifies a record within one producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RecordId(pub u64);

/// The acknowledgement that a producer waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acks {
    /// A record counts as delivered when it is written to the socket.
    None,
    /// The leader acknowledges.
    Leader,
    /// All in-sync replicas acknowledge.
    All,
}

impl Acks {
    pub(crate) fn number(self) -> i16 {
        match self {
            Self::None => 0,
            Self::Leader => 1,
            Self::All => -1,
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub struct ProducerOptions {
    pub acks: Acks,
    /// Lets the broker detect duplicate batches. Requires [`Acks::All`].
    pub is_idempotent: bool,
    /// Without idempotence, a partition still has several batches in flight, as in Java. A retry changes their order.
    pub may_reorder: bool,
    pub compression: Compression,
    /// Milliseconds that a batch waits for more records (`linger.ms`).
    pub linger_ms: u64,
    /// Bytes at which a batch is full, before compression (`batch.size`).
    pub batch_bytes_max: usize,
    /// Bytes of one request (`max.request.size`).
    pub request_bytes_max: usize,
    /// Bytes of all unacknowledged records (`buffer.memory`).
    pub buffer_bytes_max: usize,
    /// The limit on batches in flight for one partition, and on requests in flight to one broker.
    pub in_flight_max: usize,
    /// Milliseconds that the broker may wait for the replicas (`request.timeout.ms`).
    pub request_timeout_ms: i32,
    /// Milliseconds after which an undelivered record fails (`delivery.timeout.ms`).
    pub delivery_timeout_ms: u64,
}

impl Default for ProducerOptions {
    /// The defaults of Kafka's Java producer, except that order always holds.
    fn default() -> Self {
        Self {
            acks: Acks::All,
            is_idempotent: true,
            may_reorder: false,
            compression: Compression { codec: Codec::None, level: None },
            linger_ms: 5,
            batch_bytes_max: 16_384,
            request_bytes_max: 1_048_576,
            buffer_bytes_max: 33_554_432,
            in_flight_max: 5,
            request_timeout_ms: 30_000,
            delivery_timeout_ms: 120_000,
        }
    }
}

/// A record before it is sent. Null keys and values are `None`.
#[derive(Clone, Copy, Debug)]
pub struct RecordToSend<'a> {
    pub timestamp: Timestamp,
    /// Determines the partition, unless one is given.
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    pub headers: &'a [Header<'a>],
}

/// Why the producer did not accept a record.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AppendError {
    /// The topic has no metadata yet. Try again after the next response.
    #[error("nothing is known of the topic yet")]
    TopicUnknown,
    /// The metadata has this error for the topic. It may be retriable.
    #[error("{0}")]
    Topic(ErrorCode),
    #[error("the topic has {count} partitions, numbered from 0")]
    NoSuchPartition { count: i32 },
    /// The buffer is full of unacknowledged records. Try again after the next response.
    #[error("too many records are not acknowledged")]
    BufferFull,
    /// The record is larger than a request may be.
    #[error("the record takes {size_bytes} bytes, a request has at most {size_bytes_max}")]
    TooLarge { size_bytes: usize, size_bytes_max: usize },
}

/// Why the records of a batch were not delivered.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DeliveryError {
    /// The broker refused the batch.
    #[error("{code}{}{message}", if .message.is_empty() { "" } else { ": " })]
    Refused {
        code: ErrorCode,
        /// The broker's error message, which may be empty.
        message: String,
    },
    /// The request failed with a non-retriable error.
    #[error(transparent)]
    Request(RequestError),
    /// The delivery timeout has passed. Holds the last error, if any.
    #[error("not acknowledged in time{}", .0.as_ref().map(|last| format!("; last error: {last}")).unwrap_or_default())]
    TimedOut(Option<String>),
    /// The batch could not be compressed.
    #[error("the codec refuses the records")]
    Compression,
}

/// The outcome of one batch.
#[derive(Clone, Debug)]
pub struct Delivery {
    pub topic: Arc<str>,
    pub partition: PartitionIndex,
    /// The records, in the order of their offsets.
    pub records: Vec<RecordId>,
    /// The offset of the first record, or −1 with acks=0.
    pub result: Result<Offset, DeliveryError>,
}
