//! Streams the records of a payload, with only a part of it in memory.
//!
//! A compressed batch of a megabyte can expand to gigabytes. Even a legitimate one can exceed the memory that a broker
//! should spend per helper thread.

use std::borrow::Cow;
use std::fmt;
use std::io::{self, Read};
use std::ops::Range;

use crate::limits::{OPENED_BYTES_MAX, OPENED_PIECE_BYTES, OPENED_RECORD_BYTES_MAX};
use crate::record::batch::Batch;
use crate::record::codec::{self, Codec, CodecError};
use crate::record::records::{Record, RecordError, RecordHead, record_length};

mod checked;
mod keyed;

pub use keyed::KeyedRecord;

/// Bytes that the length in front of a record may take.
const LENGTH_BYTES_MAX: usize = 5;

/// Why a payload cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PayloadError {
    /// It cannot be decompressed.
    #[error(transparent)]
    Codec(#[from] CodecError),
    /// Its records are malformed.
    #[error(transparent)]
    Record(#[from] RecordError),
}

/// Reads records in place, or from a compressed stream. Callers must stop at the first error.
pub struct RecordStream<'a> {
    /// The rest of a compressed payload.
    source: Option<Box<dyn Read + 'a>>,
    /// The decompressed bytes at hand; the whole payload if it is not compressed.
    window: Cow<'a, [u8]>,
    /// Position in the window of the next record, or of the unread rest of the last one.
    position: usize,
    /// Bytes of the last record that were not looked at.
    unread: usize,
    opened_bytes: u64,
    index: i32,
    count: i32,
}

impl fmt::Debug for RecordStream<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RecordStream").field("index", &self.index).field("count", &self.count).finish_non_exhaustive()
    }
}

impl<'a> RecordStream<'a> {
    /// The records of a batch.
    ///
    /// # Errors
    /// The codec is unknown, or refuses the stream at once.
    pub fn new(batch: &'a Batch) -> Result<Self, CodecError> {
        Self::with_reader(batch, codec::reader)
    }

    /// The same for a produced batch, which every client must be able to decompress.
    pub(super) fn portable(batch: &'a Batch) -> Result<Self, CodecError> {
        Self::with_reader(batch, codec::portable_reader)
    }

    fn with_reader(
        batch: &'a Batch,
        reader: impl FnOnce(Codec, &'a [u8]) -> Result<Box<dyn Read + 'a>, CodecError>,
    ) -> Result<Self, CodecError> {
        let count = batch.header().record_count();
        match batch.header().attributes().codec().ok_or(CodecError::UnknownCodec)? {
            Codec::None => Ok(Self::plain(batch.payload_slice(), count)),
            codec => Ok(match codec::decompress_small(codec, batch.payload_slice()) {
                Some(plain) if plain.len() < OPENED_PIECE_BYTES => {
                    Self { window: plain.into(), ..Self::plain(&[], count) }
                }
                // The error for an overlong record depends on whether the last piece was read.
                Some(plain) => Self::compressed(Box::new(io::Cursor::new(plain)), count),
                None => Self::compressed(reader(codec, batch.payload_slice())?, count),
            }),
        }
    }

    /// The `count` records of a payload that is not compressed.
    pub(super) fn plain(payload: &'a [u8], count: i32) -> Self {
        let window = Cow::Borrowed(payload);
        Self { source: None, window, position: 0, unread: 0, opened_bytes: 0, index: 0, count }
    }

    /// The `count` records of a decompressing reader.
    pub(super) fn compressed(source: Box<dyn Read + 'a>, count: i32) -> Self {
        Self { source: Some(source), ..Self::plain(&[], count) }
    }

    pub fn next_record(&mut self) -> Option<Result<Record<'_>, PayloadError>> {
        let index = self.index;
        match self.next_body() {
            Ok(None) => None,
            Ok(Some(body)) => {
                let record = Record::parse(self.window.get(body).unwrap_or_default());
                Some(record.ok_or(RecordError::Malformed { index }.into()))
            }
            Err(error) => Some(Err(error)),
        }
    }

    /// The first fields of the next record, which may be of any size. The rest is skipped.
    pub fn next_head(&mut self) -> Option<Result<RecordHead, PayloadError>> {
        self.read_head().transpose()
    }

    /// Moves behind the next record, and returns where in the window it is.
    fn next_body(&mut self) -> Result<Option<Range<usize>>, PayloadError> {
        let Some((length, prefix)) = self.next_length()? else { return Ok(None) };
        let index = self.index;
        if length > OPENED_RECORD_BYTES_MAX && self.source.is_some() {
            return Err(RecordError::TooLarge { index, limit_bytes: OPENED_RECORD_BYTES_MAX }.into());
        }
        self.take_body(length, prefix).map(Some)
    }

    /// The same, for a record whose length is known.
    fn take_body(&mut self, length: usize, prefix: usize) -> Result<Range<usize>, PayloadError> {
        let index = self.index;
        let whole = prefix.saturating_add(length);
        if self.fill(whole)?.len() < whole {
            return Err(RecordError::TooFew { found: index }.into());
        }
        let start = self.position.saturating_add(prefix);
        self.position = self.position.saturating_add(whole);
        self.index = index.saturating_add(1);
        Ok(start..self.position)
    }

    fn read_head(&mut self) -> Result<Option<RecordHead>, PayloadError> {
        let Some((length, prefix)) = self.next_length()? else { return Ok(None) };
        let index = self.index;
        let end = prefix.saturating_add(length.min(RecordHead::BYTES_MAX));
        let start = self.fill(end)?;
        let head = RecordHead::parse(start.get(prefix..end.min(start.len())).unwrap_or_default());
        let whole = prefix.saturating_add(length) as u64;
        if self.skip(whole)? < whole {
            return Err(RecordError::TooFew { found: index }.into());
        }
        self.index = index.saturating_add(1);
        head.map(Some).ok_or(RecordError::Malformed { index }.into())
    }

    /// Length of the next record, and the size of that length field; `None` at the end.
    fn next_length(&mut self) -> Result<Option<(usize, usize)>, PayloadError> {
        self.skip_unread()?;
        let (index, count) = (self.index, self.count);
        let start = self.fill(LENGTH_BYTES_MAX)?;
        match start {
            [] if index >= count => Ok(None),
            [] => Err(RecordError::TooFew { found: index }.into()),
            _ if index >= count => {
                let bytes = usize::try_from(self.skip(u64::MAX)?).unwrap_or(usize::MAX);
                Err(RecordError::Trailing { bytes }.into())
            }
            start => record_length(start).map(Some).ok_or(RecordError::Malformed { index }.into()),
        }
    }

    /// Fills the window to at least `needed` unread bytes, unless the payload ends first, and returns them.
    fn fill(&mut self, needed: usize) -> Result<&[u8], CodecError> {
        let available = self.window.len().saturating_sub(self.position);
        if available < needed
            && let Some(source) = &mut self.source
        {
            let window = self.window.to_mut();
            window.drain(..self.position.min(window.len()));
            self.position = 0;
            let wanted = needed.saturating_sub(available).max(OPENED_PIECE_BYTES) as u64;
            let read = source.by_ref().take(wanted).read_to_end(window);
            let read = read.map_err(|error| CodecError::of_stream(&error))? as u64;
            if read < wanted {
                self.source = None;
            }
            self.count_opened(read)?;
        }
        Ok(self.window.get(self.position..).unwrap_or_default())
    }

    /// Passes over so many bytes, or as many as there are, and returns how many.
    fn skip(&mut self, bytes: u64) -> Result<u64, CodecError> {
        let available = self.window.len().saturating_sub(self.position) as u64;
        let Some(beyond) = bytes.checked_sub(available).filter(|beyond| *beyond > 0) else {
            self.position = self.position.saturating_add(usize::try_from(bytes).unwrap_or(usize::MAX));
            return Ok(bytes);
        };
        self.position = self.window.len();
        let Some(source) = &mut self.source else { return Ok(available) };
        let most = beyond.min((OPENED_BYTES_MAX as u64).saturating_sub(self.opened_bytes).saturating_add(1));
        let passed = io::copy(&mut source.by_ref().take(most), &mut io::sink());
        let passed = passed.map_err(|error| CodecError::of_stream(&error))?;
        self.count_opened(passed)?;
        Ok(available.saturating_add(passed))
    }

    fn count_opened(&mut self, bytes: u64) -> Result<(), CodecError> {
        self.opened_bytes = self.opened_bytes.saturating_add(bytes);
        if self.opened_bytes > OPENED_BYTES_MAX as u64 {
            return Err(CodecError::TooLarge { limit_bytes: OPENED_BYTES_MAX });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::Timestamp;
    use crate::limits::OPENED_KEPT_BYTES_MAX;
    use crate::record::{BatchBuilder, BatchOptions, Compression, Opened};
    use crate::test_support::{CODECS, Random};

    fn batch(codec: Codec, values: &[Vec<u8>]) -> Batch {
        let compression = Compression { codec, level: None };
        let mut builder = BatchBuilder::new(BatchOptions { compression, ..BatchOptions::default() });
        for (at, value) in (0i64..).zip(values) {
            builder.append(Timestamp(at * 3), (at % 2 == 0).then_some(b"key"), Some(value), &[]);
        }
        builder.build().unwrap()
    }

    #[test]
    fn records_come_out_as_they_went_in_whatever_their_size() {
        let mut random = Random::new(5);
        let mut values: Vec<Vec<u8>> = (0..300).map(|_| random.bytes(500)).collect();
        values.insert(100, vec![7; OPENED_KEPT_BYTES_MAX]);
        for codec in CODECS {
            let batch = batch(codec, &values);
            let opened = Opened::new(&batch).unwrap();
            for mut records in [RecordStream::new(&batch).unwrap(), opened.records(301).unwrap()] {
                for (at, value) in (0i32..).zip(&values) {
                    let record = records.next_record().unwrap().unwrap();
                    assert_eq!((record.offset_delta, record.value), (at, Some(&value[..])), "{codec:?}");
                }
                assert!(records.next_record().is_none());
            }
            let mut records = RecordStream::new(&batch).unwrap();
            for at in 0..301 {
                let expected =
                    RecordHead { offset_delta: at, timestamp_delta_ms: i64::from(at) * 3, has_key: at % 2 == 0 };
                assert_eq!(records.next_head(), Some(Ok(expected)), "{codec:?}");
            }
            assert_eq!(records.next_head(), None);
        }
    }

    #[test]
    fn memory_stays_a_small_part_of_what_a_batch_opens_to() {
        let values = vec![vec![0; 100_000]; 50];
        for codec in [Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
            let batch = batch(codec, &values);
            let mut records = RecordStream::new(&batch).unwrap();
            while let Some(record) = records.next_record() {
                record.unwrap();
                assert!(records.window.len() < 300_000, "{codec:?}");
            }
            assert_eq!(records.index, 50);
        }
    }

    #[test]
    fn a_record_that_is_too_large_is_passed_over_or_named() {
        let batch = batch(Codec::Zstd, &[vec![], vec![0; OPENED_RECORD_BYTES_MAX], vec![1]]);
        let mut records = RecordStream::new(&batch).unwrap();
        assert!(records.next_record().unwrap().is_ok());
        let too_large = RecordError::TooLarge { index: 1, limit_bytes: OPENED_RECORD_BYTES_MAX };
        assert_eq!(records.next_record(), Some(Err(too_large.into())));
        let mut records = RecordStream::new(&batch).unwrap();
        for index in 0..3 {
            assert_eq!(records.next_head().unwrap().unwrap().offset_delta, index);
        }
        assert_eq!(records.next_head(), None);
    }

    #[test]
    fn what_is_wrong_is_what_the_records_in_memory_say() {
        let mut random = Random::new(6);
        for _ in 0..5_000 {
            let mut payload = batch(Codec::None, &[b"a".to_vec(), b"bc".to_vec(), vec![]]).payload().to_vec();
            random.mutate(&mut payload);
            let expected = crate::record::Records::new(&payload, 3).find_map(Result::err);
            let mut records = RecordStream::plain(&payload, 3);
            let mut found = None;
            while let Some(record) = records.next_record() {
                if let Err(error) = record {
                    found = Some(error);
                    break;
                }
            }
            assert_eq!(found, expected.map(PayloadError::Record), "{payload:?}");
        }
    }
}
