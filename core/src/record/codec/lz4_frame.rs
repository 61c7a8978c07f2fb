//! The structure of an LZ4 frame that every Kafka client reads: independent blocks, an end mark, and nothing after it.
//!
//! The streaming decoder takes more, such as linked blocks and a frame without its end. It still reads stored batches,
//! but a consumer would stop at a new one of that kind.

use super::xxh32;

const MAGIC: [u8; 4] = [0x04, 0x22, 0x4d, 0x18];
/// Version 1, with independent blocks.
const REQUIRED_FLAGS: u8 = 0x60;
const BLOCK_CHECKSUMS: u8 = 0x10;
const CONTENT_SIZE: u8 = 0x08;
const CONTENT_CHECKSUM: u8 = 0x04;
const UNCOMPRESSED: u32 = 1 << 31;
const CHECKSUM_BYTES: usize = 4;

/// A frame whose descriptor and block headers are sound. Its blocks may still be corrupt.
pub(super) struct Frame<'a> {
    blocks: Blocks<'a>,
    block_count: usize,
    content_size: Option<u64>,
    content_checksum: Option<u32>,
}

#[derive(Clone, Copy)]
struct Blocks<'a> {
    rest: &'a [u8],
    bytes_max: usize,
    have_checksums: bool,
}

enum Block<'a> {
    Compressed(&'a [u8]),
    Uncompressed(&'a [u8]),
    EndMark,
}

impl<'a> Frame<'a> {
    pub(super) fn parse(payload: &'a [u8]) -> Option<Self> {
        let rest = payload.strip_prefix(&MAGIC)?;
        let &[flags, block_size @ (0x40 | 0x50 | 0x60 | 0x70), ..] = rest else { return None };
        if flags & !(BLOCK_CHECKSUMS | CONTENT_SIZE | CONTENT_CHECKSUM) != REQUIRED_FLAGS {
            return None;
        }
        let (descriptor, rest) = rest.split_at_checked(if flags & CONTENT_SIZE == 0 { 2 } else { 10 })?;
        let [_, descriptor_checksum, ..] = xxh32(descriptor).to_le_bytes();
        let blocks = Blocks {
            rest: rest.strip_prefix(&[descriptor_checksum])?,
            bytes_max: 256 << (2 * (block_size >> 4)),
            have_checksums: flags & BLOCK_CHECKSUMS != 0,
        };
        let (block_count, trailer) = blocks.count()?;
        let content_checksum = match flags & CONTENT_CHECKSUM {
            0 if trailer.is_empty() => None,
            0 => return None,
            _ => Some(u32::from_le_bytes(trailer.try_into().ok()?)),
        };
        let content_size = descriptor.last_chunk().copied().map(u64::from_le_bytes);
        Some(Self { blocks, block_count, content_size, content_checksum })
    }

    /// Returns the length of the content; `None` if it does not fit, is corrupt, or has block checksums.
    pub(super) fn decompress_into(&self, output: &mut [u8]) -> Option<usize> {
        let mut blocks = self.blocks;
        // Writers fill every block but the last.
        let likely_bytes_min = self.block_count.saturating_sub(1).saturating_mul(blocks.bytes_max);
        if blocks.have_checksums || likely_bytes_min >= output.len() {
            return None;
        }
        let mut length = 0;
        loop {
            let end = output.len().min(length + blocks.bytes_max);
            let room = output.get_mut(length..end)?;
            length += match blocks.next()? {
                Block::Compressed(block) => lz4_flex::block::decompress_into(block, room).ok()?,
                Block::Uncompressed(block) => {
                    room.get_mut(..block.len())?.copy_from_slice(block);
                    block.len()
                }
                Block::EndMark => break,
            };
        }
        let content = output.get(..length)?;
        let is_size_right = self.content_size.is_none_or(|size| size == length as u64);
        (is_size_right && self.content_checksum.is_none_or(|checksum| checksum == xxh32(content))).then_some(length)
    }
}

impl<'a> Blocks<'a> {
    fn next(&mut self) -> Option<Block<'a>> {
        let (header, rest) = self.rest.split_first_chunk()?;
        let header = u32::from_le_bytes(*header);
        if header == 0 {
            self.rest = rest;
            return Some(Block::EndMark);
        }
        let length = Some((header & !UNCOMPRESSED) as usize).filter(|length| *length <= self.bytes_max)?;
        let (block, rest) = rest.split_at_checked(length)?;
        self.rest = if self.have_checksums { rest.get(CHECKSUM_BYTES..)? } else { rest };
        Some(if header & UNCOMPRESSED == 0 { Block::Compressed(block) } else { Block::Uncompressed(block) })
    }

    /// The number of blocks, and the bytes after the end mark. Some readers stop at a block without content and others
    /// go on, so only the last one may be empty.
    fn count(mut self) -> Option<(usize, &'a [u8])> {
        let mut count = 0;
        let mut has_ended = false;
        loop {
            match self.next()? {
                Block::EndMark => return Some((count, self.rest)),
                _ if has_ended => return None,
                // A token without literals. Java's reader fails on it.
                Block::Compressed([_]) => return None,
                Block::Compressed(_) => {}
                Block::Uncompressed(block) => has_ended = block.is_empty(),
            }
            count += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(flags: u8, parts: &[&[u8]]) -> Vec<u8> {
        let descriptor = [flags, 0x40];
        [&MAGIC[..], &descriptor, &[(xxh32(&descriptor) >> 8) as u8], &parts.concat()].concat()
    }

    #[test]
    fn only_frames_that_every_client_reads_are_sound() {
        let block: &[u8] = &[2, 0, 0, 0x80, b'a', b'b'];
        let empty: &[u8] = &[0, 0, 0, 0x80];
        let end: &[u8] = &[0; 4];
        let whole = frame(0x60, &[block, end]);
        for (name, payload, is_sound) in [
            ("one block", whole.clone(), true),
            ("two blocks", frame(0x60, &[block, block, end]), true),
            ("block checksums", frame(0x70, &[block, &[7; 4], end]), true),
            ("content checksum", frame(0x64, &[block, end, &[7; 4]]), true),
            ("empty last block", frame(0x60, &[block, empty, end]), true),
            ("empty block in the middle", frame(0x60, &[block, empty, block, end]), false),
            ("empty compressed block", frame(0x60, &[block, &[1, 0, 0, 0, 0], end]), false),
            ("linked blocks", frame(0x40, &[block, end]), false),
            ("no end mark", frame(0x60, &[block]), false),
            ("no content checksum", frame(0x64, &[block, end]), false),
            ("bytes after the end", frame(0x60, &[block, end, &[0]]), false),
            ("two frames", whole.repeat(2), false),
            ("legacy format", [&[0x02, 0x21, 0x4c, 0x18], block].concat(), false),
        ] {
            assert_eq!(Frame::parse(&payload).is_some(), is_sound, "{name}");
        }
    }
}
