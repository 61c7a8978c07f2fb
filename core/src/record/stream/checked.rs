//! Checks every field of records of any size, and holds none of a large one in memory.

use super::{PayloadError, RecordStream};
use crate::limits::OPENED_PIECE_BYTES;
use crate::record::records::{Cursor, Record, RecordError, RecordHead};

/// Bytes that a number in a record may take.
const NUMBER_BYTES_MAX: usize = 10;

impl RecordStream<'_> {
    /// The first fields of the next record, if all of it is well-formed. Its key may have `key_bytes_max`, which is at
    /// least a piece.
    pub(in crate::record) fn next_checked(&mut self, key_bytes_max: usize) -> Option<Result<RecordHead, PayloadError>> {
        self.read_checked(key_bytes_max).transpose()
    }

    fn read_checked(&mut self, key_bytes_max: usize) -> Result<Option<RecordHead>, PayloadError> {
        let Some((length, prefix)) = self.next_length()? else { return Ok(None) };
        let index = self.index;
        if length <= OPENED_PIECE_BYTES {
            let body = self.take_body(length, prefix)?;
            let record = Record::parse(self.window.get(body).unwrap_or_default());
            return Ok(Some(record.ok_or(RecordError::Malformed { index })?.head()));
        }
        self.position = self.position.saturating_add(prefix);
        let head = Fields { stream: self, left: length }.check(key_bytes_max)?;
        self.index = index.saturating_add(1);
        Ok(Some(head))
    }
}

/// Walks the fields of one record, by the rules of [`Record::parse`].
struct Fields<'a, 'b> {
    stream: &'a mut RecordStream<'b>,
    /// Unread bytes of the record.
    left: usize,
}

impl Fields<'_, '_> {
    fn check(mut self, key_bytes_max: usize) -> Result<RecordHead, PayloadError> {
        // The attributes are unused.
        self.skip(1)?;
        let timestamp_delta_ms = self.number(|cursor| cursor.varlong())?;
        let offset_delta = self.number(|cursor| cursor.varint())?;
        let key_bytes = self.skip_nullable()?;
        if key_bytes > Some(key_bytes_max) {
            return Err(RecordError::KeyTooLarge { index: self.stream.index, limit_bytes: key_bytes_max }.into());
        }
        self.skip_nullable()?;
        for _ in 0..self.number(|cursor| u32::try_from(cursor.varint()?).ok())? {
            self.skip_nullable()?.ok_or(self.malformed())?;
            self.skip_nullable()?;
        }
        if self.left > 0 {
            return Err(self.malformed());
        }
        Ok(RecordHead { offset_delta, timestamp_delta_ms, has_key: key_bytes.is_some() })
    }

    fn number<T>(&mut self, read: impl FnOnce(&mut Cursor<'_>) -> Option<T>) -> Result<T, PayloadError> {
        let wanted = self.left.min(NUMBER_BYTES_MAX);
        let Some(ahead) = self.stream.fill(wanted)?.get(..wanted) else { return Err(self.cut()) };
        let mut cursor = Cursor(ahead);
        let number = read(&mut cursor);
        let taken = wanted.saturating_sub(cursor.0.len());
        self.skip(taken)?;
        number.ok_or(self.malformed())
    }

    /// Passes over a length and so many bytes. Returns the length, or `None` for null.
    fn skip_nullable(&mut self) -> Result<Option<usize>, PayloadError> {
        let length = self.number(|cursor| match cursor.varint()? {
            -1 => Some(None),
            length => usize::try_from(length).ok().map(Some),
        })?;
        self.skip(length.unwrap_or(0))?;
        Ok(length)
    }

    fn skip(&mut self, bytes: usize) -> Result<(), PayloadError> {
        self.left = self.left.checked_sub(bytes).ok_or(self.malformed())?;
        if self.stream.skip(bytes as u64)? < bytes as u64 { Err(self.cut()) } else { Ok(()) }
    }

    fn malformed(&self) -> PayloadError {
        RecordError::Malformed { index: self.stream.index }.into()
    }

    fn cut(&self) -> PayloadError {
        RecordError::TooFew { found: self.stream.index }.into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::Timestamp;
    use crate::record::{BatchBuilder, BatchOptions, Codec, Compression, Header, Records};
    use crate::test_support::Random;

    const HEADERS: [Header<'static>; 2] = [Header { key: b"h", value: Some(b"v") }, Header { key: b"", value: None }];

    #[test]
    fn a_large_record_is_judged_as_one_in_memory() {
        let mut builder = BatchBuilder::new(BatchOptions::default());
        builder.append(Timestamp(5), Some(b"key"), Some(&vec![9; OPENED_PIECE_BYTES + 100]), &HEADERS);
        builder.append(Timestamp(7), None, None, &[]);
        let intact = builder.build().unwrap().payload().to_vec();
        let mut random = Random::new(9);
        let mut refused = 0;
        for _ in 0..1_000 {
            let mut payload = intact.clone();
            let near_edge = random.below(20);
            match random.below(3) {
                0 => payload[near_edge] ^= 1 << random.below(8),
                1 => payload[intact.len() - 1 - near_edge] ^= 1 << random.below(8),
                _ => payload.truncate(intact.len() - near_edge),
            }
            let expected: Result<Vec<_>, _> = Records::new(&payload, 2).map(|it| it.map(|it| it.head())).collect();
            let mut stream = RecordStream::compressed(Box::new(&payload[..]), 2);
            let found: Result<Vec<_>, _> = std::iter::from_fn(|| stream.next_checked(usize::MAX)).collect();
            refused += usize::from(found.is_err());
            assert_eq!(found.ok(), expected.ok());
        }
        assert!((500..950).contains(&refused), "{refused}");
    }

    #[test]
    fn neither_key_nor_value_nor_header_is_held() {
        let large = vec![0; 1 << 20];
        let compression = Compression { codec: Codec::Zstd, level: None };
        let mut builder = BatchBuilder::new(BatchOptions { compression, ..BatchOptions::default() });
        builder.append(Timestamp(0), Some(&large), Some(&large), &[Header { key: &large, value: Some(&large) }]);
        let batch = builder.build().unwrap();
        let mut stream = RecordStream::new(&batch).unwrap();
        assert!(stream.next_checked(large.len()).unwrap().unwrap().has_key);
        assert_eq!(stream.next_checked(large.len()), None);
        assert!(stream.window.into_owned().capacity() <= 4 * OPENED_PIECE_BYTES);
    }
}
