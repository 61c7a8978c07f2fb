//! A whole batch as reference-counted bytes, and the splitting of a run of bytes into batches.
//!
//! The run is the records field of a Produce request or a chunk of a segment file. Only the structure is checked
//! here: that a header is there, that its magic is 2 and that the whole batch fits what is left.
//!
//! A log may also hold messages of formats 0 and 1. [`Batch::split_stored`] takes them as they are, for copying.
//! [`Batch::split_readable`] converts them, for reading their records.

use std::fmt;

use bytes::Bytes;

use crate::base::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence};
use crate::record::codec::{self, Codec, CodecError};
use crate::record::header::{BatchHeader, CHECKSUM_START, HEADER_BYTES, LENGTH_MIN, LENGTH_PREFIX_BYTES, MAGIC};
use crate::record::legacy::stored;
use crate::record::records::Records;
use crate::record::{checksum, continued_checksum};

/// Bytes up to and including the magic, at the same place in every message format.
const MAGIC_END: usize = 17;
/// Least length field of a message of format 0, the smallest there is.
const LEGACY_LENGTH_MIN: i32 = 14;

/// A batch whose length field is the number of bytes that are there. Its magic is 2, unless it comes from
/// [`split_stored`](Self::split_stored).
#[derive(Clone)]
pub struct Batch {
    header: BatchHeader,
    bytes: Bytes,
}

/// Why the bytes at hand do not begin with a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BatchError {
    /// They end before the batch does. In a chunk of a file the rest may follow in the next one.
    #[error("batch of {needed} bytes, of which {available} are there")]
    Incomplete {
        /// Bytes of the whole batch; those of a header if not even the length is there.
        needed: usize,
        /// Bytes at hand.
        available: usize,
    },
    /// The length field is less than any batch of that format has.
    #[error("length field {0} is less than a batch has")]
    LengthTooSmall(i32),
    /// A message of format 0 or 1.
    #[error("message format {0}")]
    LegacyMagic(i8),
    /// No format has this magic.
    #[error("unknown message format {0}")]
    UnknownMagic(i8),
    /// The message of format 0 or 1 at this offset cannot be converted.
    #[error("the message of format 0 or 1 at offset {0} is corrupt")]
    DamagedMessage(Offset),
}

/// A stored batch has changed since it was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the batch at offset {0} has a wrong checksum; replace this replica, or remove the batch as \
     docs/operate/damaged-and-cut-records.md describes"
)]
pub struct WrongChecksum(pub Offset);

impl Batch {
    /// The batch at the start of `run`, which is moved past it; on an error it stays where it was.
    ///
    /// # Errors
    /// The run does not start with a whole batch of format 2.
    pub fn split_from(run: &mut Bytes) -> Result<Self, BatchError> {
        Self::split_with(BatchHeader::parse(run), run)
    }

    /// As [`split_from`](Self::split_from), but also takes a message of format 0 or 1, with the header that
    /// [stands for it](BatchHeader::parse_stored). Only [`upgraded`](Self::upgraded) reaches the records of such a
    /// message.
    ///
    /// # Errors
    /// The run does not start with a whole batch or message.
    pub fn split_stored(run: &mut Bytes) -> Result<Self, BatchError> {
        match Self::split_from(run) {
            Err(BatchError::LegacyMagic(_)) => {}
            other => return other,
        }
        let available = run.len();
        let header = BatchHeader::parse_stored(run);
        let header = header.ok_or(BatchError::Incomplete { needed: stored::MESSAGE_BYTES_MIN, available })?;
        let needed = header.stored_bytes().ok_or(BatchError::LengthTooSmall(header.length()))?;
        if needed > available {
            return Err(BatchError::Incomplete { needed, available });
        }
        Ok(Self { header, bytes: run.split_to(needed) })
    }

    /// As [`split_from`](Self::split_from), but converts a message of format 0 or 1 to a batch.
    ///
    /// # Errors
    /// The run does not start with a whole batch or message. It is advanced past a message that cannot be converted.
    pub fn split_readable(run: &mut Bytes) -> Result<Self, BatchError> {
        Self::split_stored(run)?.upgraded()
    }

    /// The same records in format 2. A wrapper is opened and compressed again.
    ///
    /// # Errors
    /// This is a message of format 0 or 1, and it is damaged.
    pub fn upgraded(self) -> Result<Self, BatchError> {
        if !self.header.is_legacy() {
            return Ok(self);
        }
        stored::upgrade(&self.bytes).ok_or(BatchError::DamagedMessage(self.header.last_offset()))
    }

    /// As [`split_from`](Self::split_from), for a caller that has parsed the header at the start of `run`.
    pub(crate) fn split_with(header: Option<BatchHeader>, run: &mut Bytes) -> Result<Self, BatchError> {
        let size = batch_bytes(run)?;
        let Some(header) = header else {
            return Err(BatchError::Incomplete { needed: HEADER_BYTES, available: run.len() });
        };
        Ok(Self { header, bytes: run.split_to(size) })
    }

    /// Header and payload put together; the header's length must be the payload's.
    pub fn assemble(header: BatchHeader, payload: &[u8]) -> Self {
        let mut bytes = Vec::with_capacity(HEADER_BYTES.saturating_add(payload.len()));
        bytes.resize(HEADER_BYTES, 0);
        bytes.extend_from_slice(payload);
        Self::complete(header, bytes)
    }

    /// Writes `header` into the space reserved at the start of `bytes`. Its length field must match the payload.
    pub(crate) fn complete(header: BatchHeader, mut bytes: Vec<u8>) -> Self {
        if let Some(target) = bytes.first_chunk_mut() {
            *target = *header.bytes();
        }
        assert_eq!(header.batch_bytes(), Some(bytes.len()), "length of a batch of our own making");
        Self { header, bytes: bytes.into() }
    }

    #[must_use]
    pub fn header(&self) -> &BatchHeader {
        &self.header
    }

    /// The whole batch.
    #[must_use]
    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// The records as they came, compressed or not.
    #[must_use]
    pub fn payload(&self) -> Bytes {
        self.bytes.slice(HEADER_BYTES.min(self.bytes.len())..)
    }

    /// The records as they came, borrowed.
    pub fn payload_slice(&self) -> &[u8] {
        self.bytes.get(HEADER_BYTES..).unwrap_or_default()
    }

    /// Whether the checksum in the header is that of the bytes.
    #[must_use]
    pub fn is_crc_valid(&self) -> bool {
        if self.header.is_legacy() {
            return stored::is_crc_valid(&self.bytes);
        }
        self.bytes.get(CHECKSUM_START..).is_some_and(|covered| checksum(covered) == self.header.crc())
    }

    /// Checks a stored batch before its records get a new checksum or supersede others. Either would hide damage.
    ///
    /// # Errors
    /// The checksum is not that of the bytes.
    pub fn verify(&self) -> Result<(), WrongChecksum> {
        if self.is_crc_valid() { Ok(()) } else { Err(WrongChecksum(self.header.base_offset())) }
    }

    /// The decompressed payload. An uncompressed one is not copied.
    ///
    /// # Errors
    /// The codec is unknown, the stream is broken, or it holds more than `limit_bytes`.
    pub fn open(&self, limit_bytes: usize) -> Result<Bytes, CodecError> {
        let codec = self.header.attributes().codec().ok_or(CodecError::UnknownCodec)?;
        if codec == Codec::None {
            return Ok(self.payload());
        }
        codec::decompress(codec, &self.payload(), limit_bytes).map(Bytes::from)
    }

    /// The records in `opened`, which is what [`open`](Self::open) returned.
    #[must_use]
    pub fn records<'a>(&self, opened: &'a [u8]) -> Records<'a> {
        Records::new(opened, self.header.record_count())
    }

    /// A copy of the batch with other producer fields and an updated checksum.
    #[must_use]
    pub fn renumbered(&self, id: ProducerId, epoch: ProducerEpoch, base_sequence: Sequence) -> Self {
        let payload = self.payload();
        let mut header = self.header;
        header.set_producer(id, epoch, base_sequence);
        header.set_crc(continued_checksum(header.covered_crc(), &payload));
        Self::assemble(header, &payload)
    }

    /// A copy of the batch with another base offset and leader epoch.
    #[must_use]
    pub fn stamped(&self, base_offset: Offset, leader_epoch: LeaderEpoch) -> Self {
        let mut header = self.header;
        header.set_position(base_offset, leader_epoch);
        Self::assemble(header, &self.payload())
    }
}

impl fmt::Debug for Batch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.header.fmt(f)
    }
}

/// Bytes of the batch at the start of `run`, all of which are there.
fn batch_bytes(run: &[u8]) -> Result<usize, BatchError> {
    let available = run.len();
    let incomplete = |needed| Err(BatchError::Incomplete { needed, available });
    let Some(length) = run.get(8..LENGTH_PREFIX_BYTES).and_then(|field| field.first_chunk()) else {
        return incomplete(HEADER_BYTES);
    };
    let length = i32::from_be_bytes(*length);
    if length < LEGACY_LENGTH_MIN {
        return Err(BatchError::LengthTooSmall(length));
    }
    let Some(&magic) = run.get(MAGIC_END - 1) else {
        return incomplete(HEADER_BYTES);
    };
    match i8::from_be_bytes([magic]) {
        MAGIC => {}
        legacy @ (0 | 1) => return Err(BatchError::LegacyMagic(legacy)),
        unknown => return Err(BatchError::UnknownMagic(unknown)),
    }
    if length < LENGTH_MIN {
        return Err(BatchError::LengthTooSmall(length));
    }
    let Some(size) = usize::try_from(length).ok().and_then(|length| length.checked_add(LENGTH_PREFIX_BYTES)) else {
        return Err(BatchError::LengthTooSmall(length));
    };
    if size > available { incomplete(size) } else { Ok(size) }
}

/// The batches of a run of bytes, in order. Ends after the first error, and leaves the remainder in
/// [`rest`](Self::rest).
#[derive(Clone, Debug)]
pub struct Batches {
    rest: Bytes,
    split: fn(&mut Bytes) -> Result<Batch, BatchError>,
    failed: bool,
}

impl Batches {
    /// Begins at the start of `run`.
    #[must_use]
    pub fn new(run: Bytes) -> Self {
        Self { rest: run, split: Batch::split_from, failed: false }
    }

    /// Also takes messages of formats 0 and 1, [as they are](Batch::split_stored).
    #[must_use]
    pub fn stored(run: Bytes) -> Self {
        Self { split: Batch::split_stored, ..Self::new(run) }
    }

    /// Also takes messages of formats 0 and 1, [converted](Batch::split_readable).
    #[must_use]
    pub fn readable(run: Bytes) -> Self {
        Self { split: Batch::split_readable, ..Self::new(run) }
    }

    /// Bytes from the first batch not returned on.
    #[must_use]
    pub fn rest(&self) -> &Bytes {
        &self.rest
    }
}

impl Iterator for Batches {
    type Item = Result<Batch, BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.failed || self.rest.is_empty() {
            return None;
        }
        let batch = (self.split)(&mut self.rest);
        self.failed = batch.is_err();
        Some(batch)
    }
}
