//! Streams records of any size for the cleaner: the key is held in memory, and the rest is only passed through.

use std::io::Write;

use super::{PayloadError, RecordStream};
use crate::limits::OPENED_KEY_BYTES_MAX;
use crate::record::codec::CodecError;
use crate::record::records::{Cursor, RecordError, RecordHead};

/// Bytes that the length of a value may take.
const LENGTH_BYTES_MAX: usize = 5;

/// A record without its value and headers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyedRecord<'a> {
    /// Distance to the batch's base offset, in records.
    pub offset_delta: i32,
    /// Distance to the batch's base timestamp, in milliseconds.
    pub timestamp_delta_ms: i64,
    /// Key; `None` is null.
    pub key: Option<&'a [u8]>,
    /// Whether the value is not null. Null is a tombstone where the topic is compacted.
    pub has_value: bool,
}

impl RecordStream<'_> {
    /// The next record up to its value, which may be of any size.
    pub fn next_keyed(&mut self) -> Option<Result<KeyedRecord<'_>, PayloadError>> {
        self.read_keyed().transpose()
    }

    fn read_keyed(&mut self) -> Result<Option<KeyedRecord<'_>>, PayloadError> {
        let Some((length, prefix)) = self.next_length()? else { return Ok(None) };
        let index = self.index;
        let (malformed, too_few) = (RecordError::Malformed { index }, RecordError::TooFew { found: index });

        let head_end = prefix.saturating_add(length.min(RecordHead::BYTES_MAX));
        let start = self.fill(head_end)?;
        if start.len() < head_end {
            return Err(too_few.into());
        }
        let key_end = KeyEnd::parse(start.get(prefix..).unwrap_or_default()).ok_or(malformed)?;
        if key_end.key_bytes > OPENED_KEY_BYTES_MAX && self.source.is_some() {
            return Err(RecordError::KeyTooLarge { index, limit_bytes: OPENED_KEY_BYTES_MAX }.into());
        }
        let needed = key_end.position.saturating_add(LENGTH_BYTES_MAX).min(length).saturating_add(prefix);
        if self.fill(needed)?.len() < needed {
            return Err(too_few.into());
        }

        let body_start = self.position.saturating_add(prefix);
        let body = self.window.get(body_start..self.position.saturating_add(needed)).unwrap_or_default();
        let (record, before_key) = parse(body, length).ok_or(malformed)?;
        self.position = body_start.saturating_add(before_key);
        self.unread = length.saturating_sub(before_key);
        self.index = index.saturating_add(1);
        Ok(Some(record))
    }

    /// Bytes of the record that [`next_keyed`](Self::next_keyed) returned, from the length of its key on.
    pub fn unread_bytes(&self) -> usize {
        self.unread
    }

    /// Writes these bytes as they are.
    pub fn copy_unread(&mut self, into: &mut impl Write) -> Result<(), PayloadError> {
        while self.unread > 0 {
            let unread = self.unread;
            let ahead = self.fill(1)?;
            let piece = ahead.get(..unread.min(ahead.len())).unwrap_or_default();
            into.write_all(piece).map_err(|error| CodecError::of_stream(&error))?;
            let written = piece.len();
            if written == 0 {
                return Err(RecordError::TooFew { found: self.index.saturating_sub(1) }.into());
            }
            self.position = self.position.saturating_add(written);
            self.unread = unread.saturating_sub(written);
        }
        Ok(())
    }

    /// Skips the rest of a record that was not copied.
    pub(super) fn skip_unread(&mut self) -> Result<(), PayloadError> {
        let unread = std::mem::take(&mut self.unread) as u64;
        if self.skip(unread)? < unread {
            return Err(RecordError::TooFew { found: self.index.saturating_sub(1) }.into());
        }
        Ok(())
    }
}

/// Where the key of a record ends.
struct KeyEnd {
    key_bytes: usize,
    position: usize,
}

impl KeyEnd {
    /// Reads the fields up to the key's length. `None` if they are not all there.
    fn parse(start: &[u8]) -> Option<Self> {
        let mut cursor = Cursor(start);
        skip_deltas(&mut cursor)?;
        // A negative length is null, or refused when all fields are parsed.
        let key_bytes = usize::try_from(cursor.varint()?).unwrap_or(0);
        let position = start.len().saturating_sub(cursor.0.len()).saturating_add(key_bytes);
        Some(Self { key_bytes, position })
    }
}

/// Attributes, timestamp and offset.
fn skip_deltas(cursor: &mut Cursor<'_>) -> Option<(i64, i32)> {
    let _attributes = cursor.take(1)?;
    Some((cursor.varlong()?, cursor.varint()?))
}

/// The record of `length` bytes that begins with `body`, and the bytes in front of the length of its key.
fn parse(body: &[u8], length: usize) -> Option<(KeyedRecord<'_>, usize)> {
    let mut cursor = Cursor(body);
    let (timestamp_delta_ms, offset_delta) = skip_deltas(&mut cursor)?;
    let before_key = body.len().saturating_sub(cursor.0.len());
    let key = cursor.nullable_bytes()?;
    let has_value = match cursor.varint()? {
        -1 => false,
        value_bytes => {
            let after = length.checked_sub(body.len().saturating_sub(cursor.0.len()))?;
            if usize::try_from(value_bytes).ok()? > after {
                return None;
            }
            true
        }
    };
    Some((KeyedRecord { offset_delta, timestamp_delta_ms, key, has_value }, before_key))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::Timestamp;
    use crate::limits::OPENED_RECORD_BYTES_MAX;
    use crate::record::{Batch, BatchBuilder, BatchOptions, Codec, Compression};
    use crate::test_support::{CODECS, Random};

    type Content<'a> = (Option<&'a [u8]>, Option<&'a [u8]>);

    fn batch(codec: Codec, records: &[Content<'_>]) -> Batch {
        let compression = Compression { codec, level: None };
        let mut builder = BatchBuilder::new(BatchOptions { compression, ..BatchOptions::default() });
        for (at, (key, value)) in (0i64..).zip(records) {
            builder.append(Timestamp(at * 3), *key, *value, &[]);
        }
        builder.build().unwrap()
    }

    #[test]
    fn keys_are_read_and_the_rest_is_copied_or_passed_over() {
        let mut random = Random::new(7);
        let (large, key) = (random.bytes(300_000), random.bytes(100_000));
        let records: [Content<'_>; 5] =
            [(Some(b"a"), None), (None, Some(&large)), (Some(&key), Some(b"v")), (Some(b""), Some(b"")), (None, None)];
        for codec in CODECS {
            let batch = batch(codec, &records);
            let mut stream = RecordStream::new(&batch).unwrap();
            for (at, (key, value)) in (0i32..).zip(&records) {
                let record = stream.next_keyed().unwrap().unwrap();
                assert_eq!((record.offset_delta, record.timestamp_delta_ms), (at, i64::from(at) * 3));
                assert_eq!((record.key, record.has_value), (*key, value.is_some()), "{codec:?}");
                if at % 2 == 1 {
                    let (mut copied, unread) = (Vec::new(), stream.unread_bytes());
                    stream.copy_unread(&mut copied).unwrap();
                    assert_eq!(copied.len(), unread);
                    // The headers, of which there are none, take one byte.
                    assert!(copied[..unread - 1].ends_with(value.unwrap_or_default()));
                }
            }
            assert!(stream.next_keyed().is_none());
        }
    }

    #[test]
    fn a_record_larger_than_memory_allows_has_a_key_and_a_large_key_is_refused() {
        let large = vec![0; OPENED_RECORD_BYTES_MAX + 1];
        let batch = batch(Codec::Zstd, &[(Some(b"k"), Some(&large)), (Some(&large), None)]);
        let mut stream = RecordStream::new(&batch).unwrap();
        assert_eq!(stream.next_keyed().unwrap().unwrap().key, Some(&b"k"[..]));
        assert!(stream.window.len() < 1 << 20);
        let too_large = RecordError::KeyTooLarge { index: 1, limit_bytes: OPENED_KEY_BYTES_MAX };
        assert_eq!(stream.next_keyed(), Some(Err(too_large.into())));
    }

    #[test]
    fn what_is_broken_in_front_of_the_value_is_noticed() {
        let mut random = Random::new(8);
        for _ in 0..5_000 {
            let mut payload = batch(Codec::None, &[(Some(b"k"), Some(b"v")), (None, Some(b"bc"))]).payload().to_vec();
            random.mutate(&mut payload);
            let mut whole = RecordStream::plain(&payload, 2);
            let mut keyed = RecordStream::plain(&payload, 2);
            // Wherever the whole record can be parsed, so can its beginning, with the same result.
            while let Some(Ok(record)) = whole.next_record() {
                let head = keyed.next_keyed().unwrap().unwrap();
                assert_eq!(
                    (head.offset_delta, head.timestamp_delta_ms, head.key, head.has_value),
                    (record.offset_delta, record.timestamp_delta_ms, record.key, record.value.is_some())
                );
            }
        }
    }
}
