//! Finding a record inside a batch by its timestamp, for ListOffsets.
//!
//! The answer is a record's offset, never a batch's (KIP-79), so a compressed batch is opened.

use crate::base::{Offset, Timestamp};
use crate::record::batch::Batch;
use crate::record::header::{BatchHeader, TimestampType};
use crate::record::stream::{PayloadError, RecordStream};

/// A record found by its timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FoundRecord {
    /// Offset of the record.
    pub offset: Offset,
    /// Timestamp of the record.
    pub timestamp: Timestamp,
}

/// The first record of `batch`, from offset `from` on, whose timestamp is at or after `target`. The header's maximum
/// timestamp is not trusted.
///
/// # Errors
/// A compressed payload is damaged.
pub fn first_at_or_after(batch: &Batch, target: Timestamp, from: Offset) -> Result<Option<FoundRecord>, PayloadError> {
    if batch.header().last_offset() < from {
        return Ok(None);
    }
    let mut records = Times::new(batch)?;
    while let Some(found) = records.next()? {
        if found.offset >= from && found.timestamp >= target {
            return Ok(Some(found));
        }
    }
    Ok(None)
}

/// The first record of `batch` that has the largest timestamp of its records; `None` if none is left.
///
/// # Errors
/// A compressed payload is damaged.
pub fn max_timestamp_record(batch: &Batch) -> Result<Option<FoundRecord>, PayloadError> {
    let mut records = Times::new(batch)?;
    let mut largest: Option<FoundRecord> = None;
    while let Some(found) = records.next()? {
        if largest.is_none_or(|largest| found.timestamp > largest.timestamp) {
            largest = Some(found);
        }
    }
    Ok(largest)
}

/// Offsets and timestamps of a batch's records.
struct Times<'a> {
    header: &'a BatchHeader,
    records: RecordStream<'a>,
}

impl<'a> Times<'a> {
    fn new(batch: &'a Batch) -> Result<Self, PayloadError> {
        Ok(Self { header: batch.header(), records: RecordStream::new(batch)? })
    }

    fn next(&mut self) -> Result<Option<FoundRecord>, PayloadError> {
        let Some(record) = self.records.next_head().transpose()? else { return Ok(None) };
        let timestamp = match self.header.attributes().timestamp_type() {
            TimestampType::LogAppendTime => self.header.max_timestamp(),
            TimestampType::CreateTime => {
                Timestamp(self.header.base_timestamp().0.wrapping_add(record.timestamp_delta_ms))
            }
        };
        let offset = self.header.base_offset().plus(i64::from(record.offset_delta));
        Ok(Some(FoundRecord { offset, timestamp }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::LeaderEpoch;
    use crate::record::{BatchBuilder, BatchOptions, Compression};
    use crate::test_support::CODECS;

    fn batch(codec: crate::record::Codec, append_time: Option<i64>) -> Batch {
        let compression = Compression { codec, level: None };
        let mut builder = BatchBuilder::new(BatchOptions { compression, ..BatchOptions::default() });
        for timestamp in [10, 30, 20, 30, 5] {
            builder.append(Timestamp(timestamp), None, Some(b"value"), &[]);
        }
        if let Some(at) = append_time {
            builder = builder.log_append_time(Timestamp(at));
        }
        builder.build().unwrap().stamped(Offset(100), LeaderEpoch(0))
    }

    #[test]
    fn the_record_is_found_inside_the_batch() {
        for codec in CODECS {
            let batch = batch(codec, None);
            for (target, from, expected) in [
                (0, 0, Some((100, 10))),
                (10, 0, Some((100, 10))),
                (11, 0, Some((101, 30))),
                (20, 102, Some((102, 20))),
                (21, 102, Some((103, 30))),
                (30, 104, None),
                (0, 104, Some((104, 5))),
                (0, 105, None),
                (31, 0, None),
            ] {
                let found = first_at_or_after(&batch, Timestamp(target), Offset(from)).unwrap();
                assert_eq!(found.map(|found| (found.offset.0, found.timestamp.0)), expected, "{target} from {from}");
            }
            let largest = max_timestamp_record(&batch).unwrap().unwrap();
            assert_eq!((largest.offset, largest.timestamp), (Offset(101), Timestamp(30)));
        }
    }

    #[test]
    fn the_append_time_is_that_of_every_record() {
        for codec in CODECS {
            let batch = batch(codec, Some(70));
            let expected = |offset| Some(FoundRecord { offset: Offset(offset), timestamp: Timestamp(70) });
            assert_eq!(first_at_or_after(&batch, Timestamp(40), Offset(0)), Ok(expected(100)));
            assert_eq!(first_at_or_after(&batch, Timestamp(70), Offset(102)), Ok(expected(102)));
            assert_eq!(first_at_or_after(&batch, Timestamp(71), Offset(0)), Ok(None));
            assert_eq!(max_timestamp_record(&batch), Ok(expected(100)));
        }
    }
}
