//! A log of real record batches. It remembers the records that it has lost.

use bytes::Bytes;
use corelane_core::base::{ProducerEpoch, ProducerId, Sequence};
use corelane_core::record::builder::{RecordDeltas, put_record};
use corelane_core::record::codec::compress;
use corelane_core::record::legacy::Message;
use corelane_core::record::{Attributes, Batch, BatchHeader, Batches, Codec, Compression, Header, continued_checksum};

use super::*;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Form {
    Current,
    /// With its magic byte.
    Legacy(u8),
    Aborted,
    Marker,
}

#[derive(Default)]
pub(super) struct LogRecord {
    pub(super) key: Option<Vec<u8>>,
    pub(super) value: Option<Vec<u8>>,
    pub(super) timestamp: Timestamp,
    pub(super) is_compacted: bool,
}

pub(super) struct StoredBatch {
    pub(super) offsets: Range<Offset>,
    pub(super) form: Form,
    pub(super) max_timestamp: Timestamp,
    codec: Codec,
    bytes: Bytes,
}

impl StoredBatch {
    pub(super) fn is_hidden(&self, committed_only: bool) -> bool {
        self.form == Form::Marker || (self.form == Form::Aborted && committed_only)
    }
}

#[derive(Default)]
pub(super) struct Log {
    pub(super) start: Offset,
    pub(super) records: Vec<LogRecord>,
    /// The batch with this offset is read with a wrong bit.
    pub(super) damaged: Option<Offset>,
    batches: Vec<StoredBatch>,
}

impl Log {
    pub(super) fn end(&self) -> Offset {
        Offset(self.records.len() as i64)
    }

    pub(super) fn has(&self, offset: usize) -> bool {
        offset >= self.start.0 as usize && !self.records[offset].is_compacted
    }

    fn index_of(&self, offset: usize) -> usize {
        self.batches.partition_point(|batch| batch.offsets.end.0 as usize <= offset)
    }

    pub(super) fn batch_of(&self, offset: usize) -> &StoredBatch {
        &self.batches[self.index_of(offset)]
    }

    pub(super) fn append(&mut self, form: Form, codec: Codec, records: Vec<LogRecord>) {
        let (start, base_timestamp) = (self.end(), records[0].timestamp);
        let max_timestamp = records.iter().map(|record| record.timestamp).max().unwrap();
        self.records.extend(records);
        let batch = StoredBatch { offsets: start..self.end(), form, max_timestamp, codec, bytes: Bytes::new() };
        let bytes = match form {
            Form::Legacy(magic) => self.encode_legacy(&batch, magic),
            _ => self.encode(&batch, &Vec::from_iter(indexes(&batch.offsets)), codec, base_timestamp),
        };
        self.batches.push(StoredBatch { bytes, ..batch });
    }

    /// Removes some records of a batch. It also changes the base timestamp, as a delete horizon does.
    pub(super) fn compact(&mut self, offset: usize, random: &mut Random) {
        let index = self.index_of(offset);
        let batch = &self.batches[index];
        if matches!(batch.form, Form::Aborted | Form::Marker) || batch.bytes.is_empty() {
            return;
        }
        let vanishes = batch.form != Form::Current || random.once_in(4);
        indexes(&batch.offsets).for_each(|at| self.records[at].is_compacted |= vanishes || random.once_in(3));
        if vanishes {
            self.batches[index].bytes.clear();
        } else {
            self.rewrite(offset, Timestamp(random.below(2) as i64));
        }
    }

    /// Writes a batch again without its compacted records.
    pub(super) fn rewrite(&mut self, offset: usize, base_timestamp: Timestamp) {
        let (index, batch) = (self.index_of(offset), self.batch_of(offset));
        let kept: Vec<_> = indexes(&batch.offsets).filter(|at| !self.records[*at].is_compacted).collect();
        self.batches[index].bytes = self.encode(batch, &kept, batch.codec, base_timestamp);
    }

    fn encode(&self, batch: &StoredBatch, offsets: &[usize], codec: Codec, base_timestamp: Timestamp) -> Bytes {
        let (all, is_current) = (indexes(&batch.offsets), !matches!(batch.form, Form::Legacy(_)));
        let mut plain = Vec::new();
        for &offset in offsets {
            let LogRecord { key, value, timestamp, .. } = &self.records[offset];
            let deltas =
                RecordDeltas { offset: (offset - all.start) as i32, timestamp_ms: timestamp.0 - base_timestamp.0 };
            let header = (is_current && offset % 3 == 0).then_some(Header { key: b"name", value: key.as_deref() });
            put_record(&mut plain, deltas, key.as_deref(), value.as_deref(), header.into_iter());
        }
        let payload = compress(Compression { codec, level: None }, &plain).unwrap();
        let mut header = BatchHeader::empty();
        header.set_position(batch.offsets.start, if is_current { LeaderEpoch(3) } else { LeaderEpoch::NONE });
        if is_current {
            header.set_producer(ProducerId(7), ProducerEpoch(1), Sequence(all.start as i32));
        }
        let attributes = Attributes::default().with_codec(codec).with_control(batch.form == Form::Marker);
        header.set_attributes(attributes.with_transactional(batch.is_hidden(true)));
        header.set_timestamps(base_timestamp, batch.max_timestamp);
        header.set_record_count(all.len() as i32);
        header.set_retained_count(offsets.len() as i32);
        assert!(header.set_payload_bytes(payload.len()));
        header.set_crc(continued_checksum(header.covered_crc(), &payload));
        Batch::assemble(header, &payload).bytes().clone()
    }

    fn encode_legacy(&self, batch: &StoredBatch, magic: u8) -> Bytes {
        let (mut set, mut wrapper, codec) = (Vec::new(), Vec::new(), batch.codec);
        let base = if magic == 1 && codec != Codec::None { batch.offsets.start.0 } else { 0 };
        for at in indexes(&batch.offsets) {
            let (record, offset) = (&self.records[at], Offset(at as i64 - base));
            let (key, value, timestamp) = (record.key.as_deref(), record.value.as_deref(), record.timestamp);
            assert!(Message { offset, magic, attributes: 0, timestamp, key, value }.write_to(&mut set));
        }
        if codec == Codec::None {
            return set.into();
        }
        let value = compress(Compression { codec, level: None }, &set).unwrap();
        let (offset, attributes, timestamp) = (batch.offsets.end.plus(-1), codec.id() as u8, batch.max_timestamp);
        assert!(
            Message { offset, magic, attributes, timestamp, key: None, value: Some(&value) }.write_to(&mut wrapper)
        );
        wrapper.into()
    }

    /// Lists batches as the server does, and returns their bytes too.
    pub(super) fn read(
        &self,
        offsets: &Range<Offset>,
        committed_only: bool,
        bytes_max: usize,
    ) -> (Vec<LogBatch>, Bytes) {
        let (mut listed, mut stored, mut end) = (Vec::new(), Vec::new(), offsets.start);
        if end < self.start {
            return Default::default();
        }
        for batch in self.batches[self.index_of(end.0 as usize)..].iter().filter(|batch| !batch.bytes.is_empty()) {
            if end < batch.offsets.start && !matches!(batch.form, Form::Legacy(_)) {
                listed.push(log_batch(end..batch.offsets.start, Content::Removed));
                end = batch.offsets.start;
            }
            if !stored.is_empty() && stored.len() + batch.bytes.len() > bytes_max {
                break;
            }
            let content = match indexes(&batch.offsets).filter(|at| !self.records[*at].is_compacted).count() {
                _ if batch.is_hidden(committed_only) => Content::Hidden,
                0 => Content::Removed,
                count if count < indexes(&batch.offsets).len() => Content::Sparse,
                _ => Content::Records,
            };
            let (bytes, timestamp) = (batch.bytes.len() as u64, batch.max_timestamp);
            listed.push(LogBatch { offsets: end..batch.offsets.end, content, bytes, timestamp });
            stored.extend_from_slice(&batch.bytes);
            let damaged_at = stored.len() - 2;
            stored[damaged_at] ^= u8::from(self.damaged.is_some_and(|offset| batch.offsets.contains(&offset)));
            end = batch.offsets.end;
            if end >= offsets.end {
                break;
            }
        }
        if listed.is_empty() && end < self.end() {
            listed.push(log_batch(end..self.end(), Content::Removed));
        }
        (listed, stored.into())
    }

    /// Filtered batches have exactly the acquired records, in the bytes that compaction would leave.
    pub(super) fn check_filtered(&self, ranges: &[AcquiredRange], filtered: Bytes) {
        let mut acquired = ranges.iter().flat_map(|range| indexes(&range.offsets));
        for batch in Batches::new(filtered).map(Result::unwrap) {
            let offsets: Vec<_> = acquired.by_ref().take(batch.header().record_count() as usize).collect();
            let source = self.batch_of(offsets[0]);
            assert!(offsets.iter().all(|offset| indexes(&source.offsets).contains(offset)));
            assert_eq!(*batch.bytes(), self.encode(source, &offsets, Codec::None, batch.header().base_timestamp()));
        }
        assert_eq!(acquired.next(), None, "an acquired record is not sent");
    }
}
