//! Decompresses a small payload in one call, with the decoders and the buffer that the thread keeps.
//!
//! A streaming decoder allocates and clears its tables and window, which can cost more than a small payload does.
//!
//! This path refuses nothing. It takes only payloads for which the streaming decoder gives the same bytes, and leaves
//! all others to that decoder. Each payload begins with an empty window, so none can refer to an earlier one.

use std::cell::RefCell;

use flate2::{Crc, Decompress, FlushDecompress, Status};
use zstd::zstd_safe::{DCtx, find_frame_compressed_size};

use super::{Codec, ZSTD_WINDOW_LOG_MAX, gzip, lz4_frame, snappy};
use crate::limits::{QUICK_GZIP_BLOCKS_BYTES_MAX, SMALL_PAYLOAD_BYTES_MAX};

#[derive(Default)]
struct Decoders {
    output: Vec<u8>,
    gzip: Option<Decompress>,
    zstd: Option<DCtx<'static>>,
}

thread_local! {
    static DECODERS: RefCell<Decoders> = RefCell::default();
}

/// The content of a payload; `None` if it is large, unusual or damaged.
pub(in crate::record) fn decompress_small(codec: Codec, compressed: &[u8]) -> Option<Vec<u8>> {
    with_small(codec, compressed, <[u8]>::to_vec)
}

/// Lends the content of a small payload to `read`, if decompressing it is certain to be quick. `read` must not
/// decompress anything.
pub(in crate::record) fn with_quick<T>(codec: Codec, compressed: &[u8], read: impl FnOnce(&[u8]) -> T) -> Option<T> {
    const LAST_BLOCK: u8 = 1;
    let is_one_block = || compressed.get(gzip::HEADER_BYTES).is_some_and(|first| first & LAST_BLOCK != 0);
    if codec == Codec::Gzip && compressed.len() > QUICK_GZIP_BLOCKS_BYTES_MAX && !is_one_block() {
        return None;
    }
    with_small(codec, compressed, read)
}

fn with_small<T>(codec: Codec, compressed: &[u8], read: impl FnOnce(&[u8]) -> T) -> Option<T> {
    if codec == Codec::None || compressed.len() > SMALL_PAYLOAD_BYTES_MAX {
        return None;
    }
    DECODERS.with_borrow_mut(|Decoders { output, gzip, zstd }| {
        output.resize(SMALL_PAYLOAD_BYTES_MAX, 0);
        let length = match codec {
            Codec::None => None,
            Codec::Gzip => gzip_member(gzip.get_or_insert_with(|| Decompress::new(false)), compressed, output),
            Codec::Snappy => snappy::decompress_into(compressed, output),
            Codec::Lz4 => lz4_frame::Frame::parse(compressed)?.decompress_into(output),
            Codec::Zstd => zstd_frame(zstd.get_or_insert_with(DCtx::create), compressed, output),
        };
        output.get(..length?).map(read)
    })
}

pub(super) fn release() {
    DECODERS.take();
}

/// One member without optional fields.
fn gzip_member(decoder: &mut Decompress, member: &[u8], output: &mut [u8]) -> Option<usize> {
    let ([0x1f, 0x8b, 8, 0, ..], rest) = member.split_first_chunk::<{ gzip::HEADER_BYTES }>()? else { return None };
    let (rest, length) = rest.split_last_chunk()?;
    let (deflated, checksum) = rest.split_last_chunk()?;
    let output = output.get_mut(..u32::from_le_bytes(*length) as usize)?;
    decoder.reset(false);
    let status = decoder.decompress(deflated, output, FlushDecompress::Finish).ok()?;
    let is_whole = decoder.total_in() == deflated.len() as u64 && decoder.total_out() == output.len() as u64;
    let mut crc = Crc::new();
    crc.update(output);
    (status == Status::StreamEnd && is_whole && crc.sum().to_le_bytes() == *checksum).then_some(output.len())
}

/// One frame of one block, which an empty last block may follow (RFC 8878, section 3.1.1).
fn zstd_frame(decoder: &mut DCtx<'_>, frame: &[u8], output: &mut [u8]) -> Option<usize> {
    const SINGLE_SEGMENT: u8 = 0x20;
    const DICTIONARY: u8 = 0x03;
    const BLOCK_BYTES_MAX: usize = 128 * 1024;
    /// The header of an empty block, and a checksum.
    const END_BYTES_MAX: usize = 3 + 4;

    let (&flags, rest) = frame.strip_prefix(&[0x28, 0xb5, 0x2f, 0xfd])?.split_first()?;
    let size_field_bytes = 1 << (flags >> 6);
    // Only the streaming decoder holds a frame to its window. The window of a single segment is its content.
    let (window_bytes, blocks) = if flags & SINGLE_SEGMENT == 0 {
        let (window, rest) = rest.split_first()?;
        let window_log = Some(10 + u32::from(window >> 3)).filter(|log| *log < ZSTD_WINDOW_LOG_MAX)?;
        (1 << window_log, if flags >> 6 == 0 { rest } else { rest.get(size_field_bytes..)? })
    } else {
        (BLOCK_BYTES_MAX, rest.get(size_field_bytes..)?)
    };
    let (&[low, middle, high], rest) = blocks.split_first_chunk()?;
    let block_bytes = (u32::from_le_bytes([low, middle, high, 0]) >> 3) as usize;
    let is_one_block = rest.len() <= block_bytes + END_BYTES_MAX;
    if flags & DICTIONARY != 0 || !is_one_block || find_frame_compressed_size(frame) != Ok(frame.len()) {
        return None;
    }
    let length = decoder.decompress(output, frame).ok()?;
    (1..=window_bytes.min(BLOCK_BYTES_MAX)).contains(&length).then_some(length)
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use lz4_flex::frame::{BlockSize, FrameEncoder, FrameInfo};

    use super::*;
    use crate::record::codec::{Compression, compress, read_bounded, reader, xxh32};
    use crate::test_support::{Random, seeds};

    /// A payload with the options in which clients differ.
    fn payload(random: &mut Random, codec: Codec, plain: &[u8]) -> Vec<u8> {
        let size = random.once_in(2).then_some(plain.len() as u64);
        match codec {
            Codec::Lz4 => {
                let info = FrameInfo::new()
                    .content_size(size)
                    .content_checksum(random.once_in(2))
                    .block_size(*random.pick(&[BlockSize::Max64KB, BlockSize::Max256KB]));
                let mut encoder = FrameEncoder::with_frame_info(info, Vec::new());
                encoder.write_all(plain).unwrap();
                encoder.finish().unwrap()
            }
            Codec::Zstd => {
                let mut encoder = zstd::Encoder::new(Vec::new(), 1).unwrap();
                encoder.set_pledged_src_size(size).unwrap();
                encoder.include_checksum(random.once_in(2)).unwrap();
                encoder.write_all(plain).unwrap();
                if random.once_in(2) {
                    encoder.flush().unwrap();
                }
                encoder.finish().unwrap()
            }
            _ => compress(Compression { codec, level: None }, plain).unwrap(),
        }
    }

    fn compare_with_a_new_decoder(codec: Codec, compressed: &[u8]) {
        if let Some(plain) = decompress_small(codec, compressed) {
            let streamed = read_bounded(reader(codec, compressed).unwrap(), usize::MAX);
            assert!(streamed == Ok(plain), "{codec:?}: {compressed:02x?}");
        }
    }

    #[test]
    fn reused_decoders_agree_with_new_ones_on_damage_and_after_it() {
        for seed in seeds(80) {
            let mut random = Random::new(seed);
            for codec in [Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
                let bytes_max = *random.pick(&[30, 300, 4_000]);
                let plain = [vec![1], random.bytes(bytes_max)].concat();
                let intact = payload(&mut random, codec, &plain);
                for _ in 0..50 {
                    let mut damaged = intact.clone();
                    let near_edge = random.below(intact.len().min(12));
                    match random.below(3) {
                        0 => damaged[near_edge] ^= 1 << random.below(8),
                        1 => damaged[intact.len() - 1 - near_edge] ^= 1 << random.below(8),
                        _ => random.mutate(&mut damaged),
                    }
                    compare_with_a_new_decoder(codec, &damaged);
                    assert_eq!(decompress_small(codec, &intact).as_ref(), Some(&plain), "{codec:?}, seed {seed}");
                }
            }
        }
    }

    #[test]
    fn a_small_payload_may_have_several_blocks() {
        for codec in [Codec::Snappy, Codec::Lz4] {
            for (length, is_small) in [(SMALL_PAYLOAD_BYTES_MAX, true), (SMALL_PAYLOAD_BYTES_MAX + 1, false)] {
                let plain: Vec<u8> = (0..251).cycle().take(length).collect();
                let compressed = compress(Compression { codec, level: None }, &plain).unwrap();
                assert!(decompress_small(codec, &compressed) == is_small.then_some(plain), "{codec:?}, {length}");
            }
        }
    }

    #[test]
    fn many_blocks_of_gzip_are_not_quick() {
        for (flushes, is_quick) in [(0, true), (1, true), (QUICK_GZIP_BLOCKS_BYTES_MAX, false)] {
            let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
            for _ in 0..flushes {
                encoder.write_all(b"a").unwrap();
                encoder.flush().unwrap();
            }
            let compressed = encoder.finish().unwrap();
            assert_eq!(with_quick(Codec::Gzip, &compressed, <[u8]>::len), is_quick.then_some(flushes));
        }
    }

    #[test]
    fn a_zstd_frame_is_held_to_its_window() {
        let mut random = Random::new(1);
        let incompressible = (0..6_000).map(|_| random.next_u64() as u8).collect();
        for plain in [b"abc".repeat(2_000), incompressible] {
            let mut frame = compress(Compression { codec: Codec::Zstd, level: None }, &plain).unwrap();
            for window in 0..=u8::MAX {
                frame[5] = window;
                compare_with_a_new_decoder(Codec::Zstd, &frame);
            }
        }
    }

    #[test]
    fn an_lz4_frame_is_held_to_its_descriptor() {
        for length in [100, 65_537] {
            let block = lz4_flex::block::compress(&vec![7; length]);
            let blocks = [&(block.len() as u32).to_le_bytes()[..], &block, &[0; 4]].concat();
            for fields in (0..=u8::MAX).flat_map(|byte| [[byte, 0x40], [0x60, byte]]) {
                for size in [&[][..], &99_u64.to_le_bytes()] {
                    let descriptor = [&fields, size].concat();
                    let checksum = [(xxh32(&descriptor) >> 8) as u8];
                    let frame = [&[0x04, 0x22, 0x4d, 0x18][..], &descriptor, &checksum, &blocks].concat();
                    compare_with_a_new_decoder(Codec::Lz4, &frame);
                }
            }
        }
    }
}
