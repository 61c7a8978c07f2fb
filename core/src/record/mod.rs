//! Record batches of message format v2: their header, their records, and what a broker accepts from a client.
//!
//! The bytes that a client sends are the bytes on disk and the bytes that a reader gets. A payload is rebuilt only if
//! the topic demands another codec, or the client an old format. A batch is a reference-counted range of the received
//! frame, with a 61-byte header.

#![deny(clippy::indexing_slicing, clippy::unwrap_used, clippy::cast_possible_truncation)]
#![cfg_attr(test, allow(clippy::indexing_slicing, clippy::unwrap_used, clippy::cast_possible_truncation))]

pub mod batch;
mod batch_writer;
pub mod builder;
mod checksum;
pub mod codec;
pub mod control;
pub mod fuzz;
pub mod header;
pub mod key_hash;
pub mod legacy;
mod opened;
pub mod records;
pub mod search;
pub mod stream;
pub mod validate;

pub use batch::{Batch, BatchError, Batches, WrongChecksum};
pub(crate) use batch_writer::BatchWriter;
pub use builder::{BatchBuilder, BatchOptions};
pub use checksum::{checksum, continued_checksum};
pub use codec::{Codec, CodecError, Compression};
pub use control::{ControlType, EndMarker};
pub use header::{Attributes, BatchHeader, TimestampType};
pub use opened::Opened;
pub use records::{Header, Headers, Record, RecordError, RecordHead, Records};
pub use stream::{KeyedRecord, PayloadError, RecordStream};
pub use validate::{
    AppendError, AppendRules, CompressionRule, ProducedRecords, StampedBatch, ValidBatch, validate_produce,
};
