//! The two ways to read gzip: as Java does, and strictly for the batches that are stored as a producer has sent them.

use std::io::{self, Read};

use flate2::bufread::GzDecoder;

use super::CodecError;

/// Without the optional fields.
pub(super) const HEADER_BYTES: usize = 10;

/// Reads all members. Like Java's `GZIPInputStream`, it ends at bytes that begin no further one, so Kafka may have
/// stored those.
pub(super) struct Members<'a>(GzDecoder<&'a [u8]>);

impl<'a> Members<'a> {
    pub(super) fn new(compressed: &'a [u8]) -> Self {
        Self(GzDecoder::new(compressed))
    }
}

impl Read for Members<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        loop {
            let count = self.0.read(into)?;
            let rest = *self.0.get_ref();
            // A header that only our decoder refuses must be an error, because Java reads its member.
            let has_next = matches!(rest.first_chunk::<HEADER_BYTES>(), Some([0x1f, 0x8b, 8, ..]));
            if count > 0 || into.is_empty() || !has_next {
                return Ok(count);
            }
            self.0.reset(rest);
        }
    }
}

/// Reads one member, and fails if anything follows it.
pub(super) struct SoleMember<'a>(GzDecoder<&'a [u8]>);

impl<'a> SoleMember<'a> {
    pub(super) fn new(compressed: &'a [u8]) -> Self {
        Self(GzDecoder::new(compressed))
    }
}

impl Read for SoleMember<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let count = self.0.read(into)?;
        let has_ended = count == 0 && !into.is_empty();
        if has_ended && !self.0.get_ref().is_empty() {
            return Err(io::Error::other(CodecError::Corrupt));
        }
        Ok(count)
    }
}
