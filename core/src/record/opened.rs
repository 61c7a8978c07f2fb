//! A payload whose content may be read more than once.

use std::io::Read;

use bytes::Bytes;

use crate::limits::OPENED_KEPT_BYTES_MAX;
use crate::record::batch::Batch;
use crate::record::codec::{self, Codec, CodecError};
use crate::record::stream::RecordStream;

/// A payload that is ready for reading. A large one is not kept decompressed; each reader decompresses it again.
#[derive(Clone, Debug)]
pub struct Opened<'a> {
    codec: Codec,
    compressed: &'a [u8],
    /// The uncompressed payload, if it was compressed and is not large.
    kept: Option<Bytes>,
}

impl<'a> Opened<'a> {
    /// Opens the payload of a batch.
    ///
    /// # Errors
    /// The codec is unknown or the stream is broken. Damage in a large payload is found only by its readers.
    pub fn new(batch: &'a Batch) -> Result<Self, CodecError> {
        let codec = batch.header().attributes().codec().ok_or(CodecError::UnknownCodec)?;
        Self::of(codec, batch.payload_slice())
    }

    /// Opens bytes that `codec` has compressed.
    pub(super) fn of(codec: Codec, compressed: &'a [u8]) -> Result<Self, CodecError> {
        if codec == Codec::None {
            return Ok(Self { codec, compressed, kept: None });
        }
        match codec::decompress(codec, compressed, OPENED_KEPT_BYTES_MAX) {
            Ok(plain) => Ok(Self { codec, compressed, kept: Some(plain.into()) }),
            Err(CodecError::TooLarge { .. }) => Ok(Self { codec, compressed, kept: None }),
            Err(error) => Err(error),
        }
    }

    /// The `count` records of the payload, from the first one on.
    ///
    /// # Errors
    /// The payload cannot be decompressed.
    pub fn records(&self, count: i32) -> Result<RecordStream<'_>, CodecError> {
        match &self.kept {
            Some(plain) => Ok(RecordStream::plain(plain, count)),
            None if self.codec == Codec::None => Ok(RecordStream::plain(self.compressed, count)),
            None => Ok(RecordStream::compressed(self.reader()?, count)),
        }
    }

    /// The uncompressed payload as a stream of bytes.
    pub(crate) fn reader(&self) -> Result<Box<dyn Read + '_>, CodecError> {
        match &self.kept {
            Some(plain) => Ok(Box::new(&plain[..])),
            None => codec::reader(self.codec, self.compressed),
        }
    }
}
