//! A zstd compressor that the thread keeps between small payloads, because a new one must clear its tables.

use std::cell::Cell;
use std::io;

use zstd::stream::raw::{InBuffer, Operation, OutBuffer};
use zstd::zstd_safe::{CCtx, CParameter, ErrorCode, WriteBuf, get_error_name};

use crate::limits::{KEPT_COMPRESSOR_BYTES_MAX, SMALL_PAYLOAD_BYTES_MAX};

thread_local! {
    static KEPT: Cell<Option<ZstdEncoder>> = const { Cell::new(None) };
}

pub(super) struct ZstdEncoder {
    context: CCtx<'static>,
    level: i32,
    plain_bytes: usize,
}

impl ZstdEncoder {
    pub(super) fn new(level: i32) -> io::Result<Self> {
        if let Some(kept) = KEPT.take().filter(|kept| kept.level == level) {
            return Ok(kept);
        }
        let mut context = CCtx::create();
        context.set_parameter(CParameter::CompressionLevel(level)).map_err(io_error)?;
        Ok(Self { context, level, plain_bytes: 0 })
    }

    /// Offers the compressor for the next payload. Its frame must be complete; after an error it is dropped instead.
    pub(super) fn keep(self) {
        if self.plain_bytes <= SMALL_PAYLOAD_BYTES_MAX && self.context.sizeof() <= KEPT_COMPRESSOR_BYTES_MAX {
            KEPT.set(Some(Self { plain_bytes: 0, ..self }));
        }
    }
}

impl Operation for ZstdEncoder {
    fn run<C: WriteBuf + ?Sized>(
        &mut self,
        input: &mut InBuffer<'_>,
        output: &mut OutBuffer<'_, C>,
    ) -> io::Result<usize> {
        let start = input.pos();
        let hint = self.context.compress_stream(output, input).map_err(io_error)?;
        self.plain_bytes = self.plain_bytes.saturating_add(input.pos() - start);
        Ok(hint)
    }

    fn finish<C: WriteBuf + ?Sized>(&mut self, output: &mut OutBuffer<'_, C>, _: bool) -> io::Result<usize> {
        self.context.end_stream(output).map_err(io_error)
    }
}

pub(super) fn release() {
    KEPT.take();
}

fn io_error(code: ErrorCode) -> io::Error {
    io::Error::other(get_error_name(code))
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;
    use crate::record::codec::{Codec, Compression, Compressor, compress};
    use crate::test_support::Random;

    fn at(level: i32) -> Compression {
        Compression { codec: Codec::Zstd, level: Some(level) }
    }

    #[test]
    fn a_kept_compressor_gives_the_bytes_of_a_new_one() {
        let mut random = Random::new(1);
        for round in 0..200 {
            let level = *random.pick(&[3, 3, 3, 3, 1]);
            let bytes_max = *random.pick(&[0, 100, 5_000, 20_000]);
            let plain = random.bytes(bytes_max);
            if random.once_in(5) {
                let mut failing = Compressor::new(at(level), Vec::new(), 1).unwrap();
                failing.write_all(&plain).unwrap();
                let is_abandoned = random.once_in(2);
                assert!(is_abandoned || failing.finish().is_err());
            }
            let mut new = zstd::Encoder::new(Vec::new(), level).unwrap();
            new.write_all(&plain).unwrap();
            assert!(compress(at(level), &plain).unwrap() == new.finish().unwrap(), "{round}");
        }
    }

    #[test]
    fn a_large_compressor_is_not_kept() {
        for (level, bytes, is_kept) in [(3, 100, true), (3, SMALL_PAYLOAD_BYTES_MAX + 1, false), (9, 100, false)] {
            compress(at(level), &vec![7; bytes]).unwrap();
            assert_eq!(KEPT.take().is_some(), is_kept, "level {level}, {bytes} bytes");
        }
    }
}
