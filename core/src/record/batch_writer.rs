//! Writing a batch whose uncompressed records are never in memory together.

use std::io::{self, BufWriter, Write};

use crate::limits::COMPRESSED_PIECE_BYTES;
use crate::record::batch::Batch;
use crate::record::codec::{CodecError, Compression, Compressor};
use crate::record::continued_checksum;
use crate::record::header::{BatchHeader, HEADER_BYTES};

/// Compresses records in pieces, after space reserved for the header.
pub(crate) struct BatchWriter(BufWriter<Compressor>);

impl BatchWriter {
    /// A batch that may become `limit_bytes` long.
    ///
    /// # Errors
    /// The codec refuses its level.
    pub(crate) fn new(compression: Compression, limit_bytes: usize) -> Result<Self, CodecError> {
        let compressor = Compressor::new(compression, vec![0; HEADER_BYTES], limit_bytes)?;
        Ok(Self(BufWriter::with_capacity(COMPRESSED_PIECE_BYTES, compressor)))
    }

    /// The batch. Length and checksum of `header` are set here.
    ///
    /// # Errors
    /// [`CodecError::TooLarge`] if the limit was passed.
    pub(crate) fn finish(self, mut header: BatchHeader) -> Result<Batch, CodecError> {
        let compressor = self.0.into_inner().map_err(|error| CodecError::of_stream(error.error()))?;
        let bytes = compressor.finish()?;
        let payload = bytes.get(HEADER_BYTES..).unwrap_or_default();
        if !header.set_payload_bytes(payload.len()) {
            return Err(CodecError::TooLarge { limit_bytes: usize::try_from(i32::MAX).unwrap_or(usize::MAX) });
        }
        header.set_crc(continued_checksum(header.covered_crc(), payload));
        Ok(Batch::complete(header, bytes))
    }
}

impl Write for BatchWriter {
    fn write(&mut self, records: &[u8]) -> io::Result<usize> {
        self.0.write(records)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}
