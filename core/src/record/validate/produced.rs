//! The records that a client sent for one partition.

use bytes::Bytes;

use crate::limits::{PRODUCE_RECORD_ERRORS_FREE, RECORD_ERROR_BYTES, RECORD_ERRORS_MAX};
use crate::record::batch::{Batch, BatchError};
use crate::record::codec::{Codec, zstd_window};
use crate::record::header::{BatchHeader, MAGIC};

/// Produced records with their first header, which is parsed only once. The handler uses it to decide which checks to
/// run inline, and validation reuses it, possibly on another thread.
#[derive(Clone, Debug)]
pub struct ProducedRecords {
    header: Option<BatchHeader>,
    bytes: Bytes,
    /// The batches of its request.
    batch_count: u16,
}

impl From<Bytes> for ProducedRecords {
    fn from(bytes: Bytes) -> Self {
        Self { header: BatchHeader::parse(&bytes), bytes, batch_count: 1 }
    }
}

impl ProducedRecords {
    /// Notes how many batches its request has.
    #[must_use]
    pub fn among(self, batch_count: usize) -> Self {
        Self { batch_count: u16::try_from(batch_count).unwrap_or(u16::MAX), ..self }
    }

    /// The invalid records that its error may list. A hundred compressed bytes can hold thousands.
    pub(super) fn record_errors_max(&self) -> usize {
        let free = PRODUCE_RECORD_ERRORS_FREE.checked_div(self.batch_count.into()).unwrap_or(0);
        free.saturating_add(self.bytes.len() / RECORD_ERROR_BYTES).min(RECORD_ERRORS_MAX)
    }

    /// The first 61 bytes read as a header, whatever they are; `None` if there are fewer.
    #[must_use]
    pub fn header(&self) -> Option<&BatchHeader> {
        self.header.as_ref()
    }

    /// The header, if it is that of a batch: the older formats have other fields in its place.
    #[must_use]
    pub fn batch_header(&self) -> Option<&BatchHeader> {
        self.header().filter(|header| header.magic() == MAGIC)
    }

    /// Whether the header is that of a compressed batch.
    #[must_use]
    pub fn is_compressed(&self) -> bool {
        self.batch_header().is_some_and(|header| header.attributes().codec() != Some(Codec::None))
    }

    /// Whether validation may take much memory. It walks the headers of all blocks, so a shard must not call it.
    #[must_use]
    pub fn has_wide_window(&self) -> bool {
        self.batch_header().is_some_and(|header| header.attributes().codec() == Some(Codec::Zstd))
            && self.split().is_ok_and(|(batch, _)| zstd_window::is_wide(batch.payload_slice()))
    }

    /// All that was sent.
    #[must_use]
    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// The first batch, and what comes after it.
    pub(super) fn split(&self) -> Result<(Batch, Bytes), BatchError> {
        let mut rest = self.bytes.clone();
        Batch::split_with(self.header, &mut rest).map(|batch| (batch, rest))
    }
}
