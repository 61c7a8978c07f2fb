//! The four compression codecs, with a bound on what they may produce.
//!
//! The sizes that a stream declares are untrusted, and serve only to reject it early. Output grows as it is produced,
//! and stops at the caller's limit.
//!
//! Each thread keeps some state of the codecs between payloads. No result depends on it.

use std::io::{self, Read, Write};

mod gzip;
mod lz4_frame;
mod small;
mod snappy;
mod xxhash;
mod zstd_encoder;
pub(super) mod zstd_window;

pub(super) use small::{decompress_small, with_quick};
pub(super) use xxhash::xxh32;
use zstd_encoder::ZstdEncoder;

/// Codec of a batch's payload, bits 0–2 of its attributes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Codec {
    /// Not compressed.
    #[default]
    None,
    /// RFC 1952; several members may follow each other.
    Gzip,
    /// The framed stream of snappy-java; one raw block is accepted as well.
    Snappy,
    /// LZ4 frame format.
    Lz4,
    /// RFC 8878; several frames may follow each other (KIP-110).
    Zstd,
}

/// A codec and its compression level.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Compression {
    pub codec: Codec,
    /// Level in the codec's own scale; `None` is the codec's default. Snappy has none.
    pub level: Option<i32>,
}

/// Why a payload could not be decompressed or compressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CodecError {
    /// The attributes name a codec that does not exist.
    #[error("unknown compression codec")]
    UnknownCodec,
    /// The stream is broken, or ends early.
    #[error("the compressed data are corrupt")]
    Corrupt,
    /// The stream holds more than the caller allows.
    #[error("the compressed data hold more than {limit_bytes} bytes")]
    TooLarge { limit_bytes: usize },
}

impl CodecError {
    /// Extracts our own error from an I/O error of a codec stream. Any error of a library means corrupt input.
    pub(crate) fn of_stream(error: &io::Error) -> Self {
        error.get_ref().and_then(|inner| inner.downcast_ref::<Self>()).copied().unwrap_or(Self::Corrupt)
    }
}

impl Codec {
    /// The codec with this number in the attributes.
    #[must_use]
    pub const fn from_id(id: i16) -> Option<Self> {
        match id {
            0 => Some(Self::None),
            1 => Some(Self::Gzip),
            2 => Some(Self::Snappy),
            3 => Some(Self::Lz4),
            4 => Some(Self::Zstd),
            _ => None,
        }
    }

    /// Its number in the attributes.
    #[must_use]
    pub const fn id(self) -> i16 {
        match self {
            Self::None => 0,
            Self::Gzip => 1,
            Self::Snappy => 2,
            Self::Lz4 => 3,
            Self::Zstd => 4,
        }
    }

    /// Its name in configurations and on command lines.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Gzip => "gzip",
            Self::Snappy => "snappy",
            Self::Lz4 => "lz4",
            Self::Zstd => "zstd",
        }
    }
}

/// Decompresses at most `limit_bytes`.
///
/// # Errors
/// The stream is broken or holds more.
pub fn decompress(codec: Codec, compressed: &[u8], limit_bytes: usize) -> Result<Vec<u8>, CodecError> {
    match codec {
        Codec::None if compressed.len() > limit_bytes => Err(CodecError::TooLarge { limit_bytes }),
        Codec::None => Ok(compressed.to_vec()),
        Codec::Snappy => snappy::decompress(compressed, limit_bytes),
        Codec::Gzip | Codec::Lz4 | Codec::Zstd => match decompress_small(codec, compressed) {
            Some(plain) if plain.len() > limit_bytes => Err(CodecError::TooLarge { limit_bytes }),
            Some(plain) => Ok(plain),
            None => read_bounded(reader(codec, compressed)?, limit_bytes),
        },
    }
}

/// Why some client could not read a payload, even if [`portable_reader`] finds no fault in it.
pub(super) fn portability_fault(codec: Codec, compressed: &[u8]) -> Option<&'static str> {
    match codec {
        Codec::Lz4 if lz4_frame::Frame::parse(compressed).is_none() => {
            Some("the compressed data are not one whole LZ4 frame with independent blocks")
        }
        Codec::Snappy if snappy::repeats_head(compressed) => Some("the compressed data are several snappy streams"),
        _ => None,
    }
}

/// As [`reader`], but a second gzip member is an error, because librdkafka reads only the first.
pub(super) fn portable_reader(codec: Codec, compressed: &[u8]) -> Result<Box<dyn Read + '_>, CodecError> {
    if codec == Codec::Gzip {
        return Ok(Box::new(gzip::SoleMember::new(compressed)));
    }
    reader(codec, compressed)
}

/// A streaming decompressor, for payloads that should not be in memory whole. [`CodecError::of_stream`] translates its
/// errors.
///
/// A reader holds the codec's own window: at most 128 MiB for zstd, one block for the others. A snappy payload without
/// frames is a single block.
///
/// # Errors
/// The codec refuses the stream at once.
pub(crate) fn reader(codec: Codec, compressed: &[u8]) -> Result<Box<dyn Read + '_>, CodecError> {
    Ok(match codec {
        Codec::None => Box::new(compressed),
        Codec::Gzip => Box::new(gzip::Members::new(compressed)),
        Codec::Snappy => Box::new(snappy::Reader::new(compressed)),
        Codec::Lz4 => Box::new(lz4_flex::frame::FrameDecoder::new(compressed)),
        Codec::Zstd => {
            let mut decoder = zstd::stream::read::Decoder::with_buffer(compressed).map_err(|_| CodecError::Corrupt)?;
            decoder.window_log_max(ZSTD_WINDOW_LOG_MAX).map_err(|_| CodecError::Corrupt)?;
            Box::new(decoder)
        }
    })
}

/// Compresses `plain`.
///
/// # Errors
/// [`CodecError::Corrupt`] if the codec refuses its level or input, which none does for the levels that
/// configurations allow.
pub fn compress(compression: Compression, plain: &[u8]) -> Result<Vec<u8>, CodecError> {
    if compression.codec == Codec::None {
        return Ok(plain.to_vec());
    }
    let mut compressor = Compressor::new(compression, Vec::new(), usize::MAX)?;
    compressor.write_all(plain).map_err(|error| CodecError::of_stream(&error))?;
    compressor.finish()
}

/// Frees the state that this thread keeps between payloads. For threads that only help out with codecs.
pub fn release_thread_state() {
    small::release();
    zstd_encoder::release();
}

/// A streaming compressor.
pub(crate) struct Compressor(Encoder);

enum Encoder {
    None(Output),
    Gzip(Box<flate2::write::GzEncoder<Output>>),
    Snappy(Box<snappy::Writer<Output>>),
    Lz4(lz4::Encoder<Output>),
    Zstd(zstd::stream::zio::Writer<Output, ZstdEncoder>),
}

impl Compressor {
    /// Puts the compressed bytes behind those of `into`, which may become `limit_bytes` long.
    ///
    /// # Errors
    /// As [`compress`].
    pub(crate) fn new(compression: Compression, into: Vec<u8>, limit_bytes: usize) -> Result<Self, CodecError> {
        let corrupt = |_| CodecError::Corrupt;
        let output = Output { bytes: into, limit_bytes };
        Ok(Self(match compression.codec {
            Codec::None => Encoder::None(output),
            Codec::Gzip => {
                let level = compression.level.and_then(|level| u32::try_from(level).ok()).filter(|level| *level <= 9);
                let level = level.map_or_else(flate2::Compression::default, flate2::Compression::new);
                Encoder::Gzip(Box::new(flate2::write::GzEncoder::new(output, level)))
            }
            Codec::Snappy => Encoder::Snappy(Box::new(snappy::Writer::new(output).map_err(corrupt)?)),
            // Kafka's reader takes independent blocks only, and allocates by the block size.
            Codec::Lz4 => Encoder::Lz4(
                lz4::EncoderBuilder::new()
                    .level(lz4_effort(compression.level))
                    .block_mode(lz4::BlockMode::Independent)
                    .block_size(lz4::BlockSize::Max64KB)
                    .block_checksum(lz4::liblz4::BlockChecksum::NoBlockChecksum)
                    .checksum(lz4::ContentChecksum::NoChecksum)
                    .build(output)
                    .map_err(corrupt)?,
            ),
            Codec::Zstd => {
                let encoder = ZstdEncoder::new(compression.level.unwrap_or(0)).map_err(corrupt)?;
                Encoder::Zstd(zstd::stream::zio::Writer::new(output, encoder))
            }
        }))
    }

    /// Ends the stream.
    ///
    /// # Errors
    /// [`CodecError::TooLarge`] if the limit was passed.
    pub(crate) fn finish(self) -> Result<Vec<u8>, CodecError> {
        let output = match self.0 {
            Encoder::None(output) => Ok(output),
            Encoder::Gzip(encoder) => encoder.finish(),
            Encoder::Snappy(writer) => writer.finish(),
            Encoder::Lz4(encoder) => {
                let (output, finished) = encoder.finish();
                finished.map(|()| output)
            }
            Encoder::Zstd(mut writer) => writer.finish().map(|()| {
                let (output, encoder) = writer.into_inner();
                encoder.keep();
                output
            }),
        };
        output.map(|output| output.bytes).map_err(|error| CodecError::of_stream(&error))
    }
}

impl Write for Compressor {
    fn write(&mut self, plain: &[u8]) -> io::Result<usize> {
        match &mut self.0 {
            Encoder::None(output) => output.write(plain),
            Encoder::Gzip(encoder) => encoder.write(plain),
            Encoder::Snappy(writer) => writer.write(plain),
            Encoder::Lz4(encoder) => encoder.write(plain),
            Encoder::Zstd(encoder) => encoder.write(plain),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Bytes that stop growing at a limit.
struct Output {
    bytes: Vec<u8>,
    limit_bytes: usize,
}

impl Write for Output {
    fn write(&mut self, compressed: &[u8]) -> io::Result<usize> {
        if compressed.len() > self.limit_bytes.saturating_sub(self.bytes.len()) {
            return Err(io::Error::other(CodecError::TooLarge { limit_bytes: self.limit_bytes }));
        }
        self.bytes.extend_from_slice(compressed);
        Ok(compressed.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Maps a configured level to the library's. Kafka uses the fast compressor for its default level and the
/// high-compression one for all others (KIP-390), so the default gives larger batches than level 1.
const fn lz4_effort(level: Option<i32>) -> u32 {
    const KAFKAS_DEFAULT: i32 = 9;
    const FAST: u32 = 0;
    /// The library's range; other levels are clamped to it.
    const SEARCHING_MIN: u32 = 3;
    const SEARCHING_MAX: u32 = 12;
    match level {
        None | Some(KAFKAS_DEFAULT) => FAST,
        Some(level) if level < SEARCHING_MIN.cast_signed() => SEARCHING_MIN,
        Some(level) if level > SEARCHING_MAX.cast_signed() => SEARCHING_MAX,
        Some(level) => level.cast_unsigned(),
    }
}

/// Largest window that a zstd stream may ask for, as a power of two: 128 MiB, which level 22 needs. It is address
/// space; memory follows what is really decoded.
const ZSTD_WINDOW_LOG_MAX: u32 = 27;

fn read_bounded(stream: impl Read, limit_bytes: usize) -> Result<Vec<u8>, CodecError> {
    let over = u64::try_from(limit_bytes).unwrap_or(u64::MAX).saturating_add(1);
    let mut plain = Vec::new();
    match stream.take(over).read_to_end(&mut plain) {
        Ok(_) if plain.len() > limit_bytes => Err(CodecError::TooLarge { limit_bytes }),
        Ok(_) => Ok(plain),
        Err(error) => {
            crate::test_assert!(error.kind() != io::ErrorKind::Interrupted);
            Err(CodecError::Corrupt)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::{CODECS, Random};

    fn with(codec: Codec, level: Option<i32>, plain: &[u8]) -> Vec<u8> {
        compress(Compression { codec, level }, plain).unwrap()
    }

    #[test]
    fn each_codec_gives_back_what_it_took() {
        let mut random = Random::new(1);
        for codec in CODECS {
            for size in [0, 1, 100, 32 * 1024, 32 * 1024 + 1, 300_000] {
                let plain = random.bytes(size);
                for level in [None, Some(1), Some(9)] {
                    let compressed = with(codec, level, &plain);
                    assert_eq!(decompress(codec, &compressed, plain.len()).as_ref(), Ok(&plain));
                }
            }
        }
        for level in [-131_072, -1, 22] {
            let compressed = with(Codec::Zstd, Some(level), b"abcabcabc");
            assert_eq!(decompress(Codec::Zstd, &compressed, 9), Ok(b"abcabcabc".to_vec()));
        }
    }

    #[test]
    fn every_level_of_lz4_acts_and_the_default_is_the_fast_one() {
        let mut random = Random::new(2);
        let words: Vec<_> = (0..200).map(|_| random.bytes(7)).collect();
        let plain: Vec<u8> = (0..20_000).flat_map(|_| random.pick(&words).clone()).collect();
        let bytes = |level| {
            let compressed = with(Codec::Lz4, level, &plain);
            assert_eq!(decompress(Codec::Lz4, &compressed, plain.len()).as_ref(), Ok(&plain));
            compressed.len()
        };
        assert_eq!(bytes(None), bytes(Some(9)), "9 is Kafka's default");
        assert!(bytes(Some(1)) < bytes(Some(9)), "and its fast compressor");
        assert!(bytes(Some(4)) < bytes(Some(1)));
        assert!(bytes(Some(12)) < bytes(Some(4)));
        assert_eq!(bytes(Some(12)), bytes(Some(17)));
    }

    #[test]
    fn output_stops_at_the_limit_however_small_the_input() {
        let plain = vec![0; 4 << 20];
        for codec in CODECS {
            let compressed = with(codec, None, &plain);
            for limit_bytes in [0, 1, plain.len() - 1] {
                assert_eq!(
                    decompress(codec, &compressed, limit_bytes),
                    Err(CodecError::TooLarge { limit_bytes }),
                    "{codec:?}"
                );
            }
            assert!(decompress(codec, &compressed, plain.len()).is_ok());
        }
    }

    #[test]
    fn a_truncated_or_changed_stream_is_refused_or_opened_but_never_more() {
        let mut random = Random::new(2);
        let plain = random.bytes(5_000);
        for codec in [Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
            let compressed = with(codec, None, &plain);
            for length in 1..compressed.len() {
                if let Ok(opened) = decompress(codec, &compressed[..length], 10_000) {
                    assert!(plain.starts_with(&opened), "{codec:?} cut at {length}");
                }
            }
            for _ in 0..2_000 {
                let mut damaged = compressed.clone();
                random.mutate(&mut damaged);
                if let Ok(opened) = decompress(codec, &damaged, 10_000) {
                    assert!(opened.len() <= 10_000);
                }
            }
        }
    }

    #[test]
    fn streams_may_follow_each_other_where_readers_of_java_take_that() {
        for codec in [Codec::Gzip, Codec::Snappy, Codec::Zstd] {
            let two = [with(codec, None, b"one "), with(codec, None, b"two")].concat();
            assert_eq!(decompress(codec, &two, 100), Ok(b"one two".to_vec()), "{codec:?}");
        }
    }

    #[test]
    fn stray_bytes_behind_a_stored_stream_are_ignored_as_in_java() {
        for codec in [Codec::Gzip, Codec::Lz4] {
            for stray in [&b"\0"[..], b"\x1f\x8b", &[7; 100]] {
                let payload = [&with(codec, None, b"one")[..], stray].concat();
                assert_eq!(decompress(codec, &payload, 100), Ok(b"one".to_vec()), "{codec:?}");
            }
        }
        let member = with(Codec::Gzip, None, b"one");
        let cut = [&member[..], &member[..member.len() - 1]].concat();
        assert_eq!(decompress(Codec::Gzip, &cut, 100), Err(CodecError::Corrupt));
        let mut with_reserved_flag = member.repeat(2);
        with_reserved_flag[member.len() + 3] = 0x20;
        assert_eq!(decompress(Codec::Gzip, &with_reserved_flag, 100), Err(CodecError::Corrupt));
        let with_stray = [&member[..], b"\0"].concat();
        assert!(read_bounded(portable_reader(Codec::Gzip, &with_stray).unwrap(), 100).is_err());
    }

    #[test]
    fn a_second_stream_of_gzip_or_snappy_is_not_portable() {
        for codec in [Codec::Gzip, Codec::Snappy] {
            let is_portable = |payload: &[u8]| {
                portability_fault(codec, payload).is_none()
                    && read_bounded(portable_reader(codec, payload).unwrap(), 100).is_ok()
            };
            let one = with(codec, None, b"one");
            assert!(is_portable(&one), "{codec:?}");
            assert!(!is_portable(&one.repeat(2)), "{codec:?}");
            assert!(!is_portable(&[with(codec, None, b""), one].concat()), "{codec:?}");
        }
    }

    #[test]
    fn raw_snappy_is_taken_and_a_lying_length_costs_nothing() {
        let raw = snap::raw::Encoder::new().compress_vec(b"abcabcabcabc").unwrap();
        assert_eq!(decompress(Codec::Snappy, &raw, 100), Ok(b"abcabcabcabc".to_vec()));
        // The block declares four gigabytes, but has five bytes.
        let liar = [0xff, 0xff, 0xff, 0xff, 0x0f];
        assert_eq!(decompress(Codec::Snappy, &liar, usize::MAX), Err(CodecError::Corrupt));
        let zeros = snap::raw::Encoder::new().compress_vec(&vec![0; 1 << 20]).unwrap();
        assert_eq!(decompress(Codec::Snappy, &zeros, 1 << 20).map(|plain| plain.len()), Ok(1 << 20));
    }
}
