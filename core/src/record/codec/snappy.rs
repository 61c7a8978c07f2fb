//! Snappy as Java clients frame it: 16 bytes of head, then blocks with their length in front. A payload without the
//! head is one raw block, which librdkafka and franz-go send.

use crate::limits::SNAPPY_BLOCK_BYTES_MAX;
use std::io::{self, Read, Write};

use super::CodecError;

/// Magic, then version 1 and least compatible version 1.
const HEAD: [u8; 16] = [0x82, b'S', b'N', b'A', b'P', b'P', b'Y', 0, 0, 0, 0, 1, 0, 0, 0, 1];
const MAGIC_BYTES: usize = 8;
const BLOCK_BYTES: usize = 32 * 1024;
/// No element of the format makes more than 64 bytes out of two, so a larger claim is a lie.
const EXPANSION_MAX: usize = 32;

pub(super) fn decompress(compressed: &[u8], limit_bytes: usize) -> Result<Vec<u8>, CodecError> {
    let mut plain = Vec::new();
    let mut blocks = Blocks::new(compressed);
    while let Some(block) = blocks.next()? {
        append_block(&mut plain, block, limit_bytes)?;
    }
    Ok(plain)
}

/// Returns the length of the content; `None` if it does not fit or is corrupt.
pub(super) fn decompress_into(compressed: &[u8], output: &mut [u8]) -> Option<usize> {
    let mut blocks = Blocks::new(compressed);
    let sizes = std::iter::from_fn(|| snap::raw::decompress_len(blocks.next().ok()??).ok());
    if sizes.fold(0, usize::saturating_add) > output.len() {
        return None;
    }
    let mut blocks = Blocks::new(compressed);
    let mut length = 0;
    while let Some(block) = blocks.next().ok()? {
        length += snap::raw::Decoder::new().decompress(block, output.get_mut(length..)?).ok()?;
    }
    Some(length)
}

/// Whether a second stream follows the first. librdkafka takes its head for the length of a block.
pub(super) fn repeats_head(compressed: &[u8]) -> bool {
    if !compressed.starts_with(magic()) {
        return false;
    }
    let mut blocks = Blocks { rest: compressed.get(HEAD.len()..).unwrap_or_default(), is_framed: true };
    while !blocks.rest.starts_with(magic()) {
        if !matches!(blocks.next(), Ok(Some(_))) {
            return false;
        }
    }
    true
}

/// The compressed blocks of a payload.
struct Blocks<'a> {
    rest: &'a [u8],
    is_framed: bool,
}

impl<'a> Blocks<'a> {
    fn new(compressed: &'a [u8]) -> Self {
        Self { rest: compressed, is_framed: compressed.starts_with(magic()) }
    }

    fn next(&mut self) -> Result<Option<&'a [u8]>, CodecError> {
        if !self.is_framed {
            // An empty payload is a block too, and a broken one.
            self.is_framed = true;
            return Ok(Some(std::mem::take(&mut self.rest)));
        }
        // Streams that were concatenated repeat the head; Java's reader skips it, whatever its versions.
        while self.rest.starts_with(magic()) {
            self.rest = self.rest.get(HEAD.len()..).ok_or(CodecError::Corrupt)?;
        }
        if self.rest.is_empty() {
            return Ok(None);
        }
        let (length, after) = self.rest.split_first_chunk().ok_or(CodecError::Corrupt)?;
        let length = usize::try_from(i32::from_be_bytes(*length)).map_err(|_| CodecError::Corrupt)?;
        let (block, after) = after.split_at_checked(length).ok_or(CodecError::Corrupt)?;
        self.rest = after;
        Ok(Some(block))
    }
}

fn magic() -> &'static [u8] {
    HEAD.get(..MAGIC_BYTES).unwrap_or_default()
}

fn append_block(plain: &mut Vec<u8>, block: &[u8], limit_bytes: usize) -> Result<(), CodecError> {
    let claimed = snap::raw::decompress_len(block).map_err(|_| CodecError::Corrupt)?;
    if claimed > block.len().saturating_mul(EXPANSION_MAX) {
        return Err(CodecError::Corrupt);
    }
    if claimed > limit_bytes.saturating_sub(plain.len()) {
        return Err(CodecError::TooLarge { limit_bytes });
    }
    let start = plain.len();
    plain.resize(start.saturating_add(claimed), 0);
    let output = plain.get_mut(start..).unwrap_or_default();
    let made = snap::raw::Decoder::new().decompress(block, output).map_err(|_| CodecError::Corrupt)?;
    if made == claimed { Ok(()) } else { Err(CodecError::Corrupt) }
}

/// Opens a payload block by block.
pub(super) struct Reader<'a> {
    blocks: Blocks<'a>,
    opened: Vec<u8>,
    position: usize,
}

impl<'a> Reader<'a> {
    pub(super) fn new(compressed: &'a [u8]) -> Self {
        Self { blocks: Blocks::new(compressed), opened: Vec::new(), position: 0 }
    }
}

impl Read for Reader<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while self.position >= self.opened.len() {
            let Some(block) = self.blocks.next().map_err(io::Error::other)? else { return Ok(0) };
            self.opened.clear();
            self.position = 0;
            append_block(&mut self.opened, block, SNAPPY_BLOCK_BYTES_MAX).map_err(io::Error::other)?;
        }
        let count = self.opened.get(self.position..).unwrap_or_default().read(into)?;
        self.position = self.position.saturating_add(count);
        Ok(count)
    }
}

/// A streaming compressor that writes the framed format.
pub(super) struct Writer<W> {
    output: W,
    encoder: snap::raw::Encoder,
    /// Less than a block.
    block: Vec<u8>,
}

impl<W: Write> Writer<W> {
    pub(super) fn new(mut output: W) -> io::Result<Self> {
        output.write_all(&HEAD)?;
        Ok(Self { output, encoder: snap::raw::Encoder::new(), block: Vec::new() })
    }

    pub(super) fn finish(mut self) -> io::Result<W> {
        if !self.block.is_empty() {
            put_block(&mut self.output, &mut self.encoder, &self.block)?;
        }
        Ok(self.output)
    }
}

impl<W: Write> Write for Writer<W> {
    fn write(&mut self, plain: &[u8]) -> io::Result<usize> {
        if self.block.is_empty()
            && let Some(block) = plain.get(..BLOCK_BYTES)
        {
            put_block(&mut self.output, &mut self.encoder, block)?;
            return Ok(BLOCK_BYTES);
        }
        let taken = plain.len().min(BLOCK_BYTES.saturating_sub(self.block.len()));
        self.block.extend_from_slice(plain.get(..taken).unwrap_or_default());
        if self.block.len() >= BLOCK_BYTES {
            put_block(&mut self.output, &mut self.encoder, &self.block)?;
            self.block.clear();
        }
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn put_block(output: &mut impl Write, encoder: &mut snap::raw::Encoder, plain: &[u8]) -> io::Result<()> {
    let block = encoder.compress_vec(plain).map_err(io::Error::other)?;
    output.write_all(&i32::try_from(block.len()).map_err(io::Error::other)?.to_be_bytes())?;
    output.write_all(&block)
}
