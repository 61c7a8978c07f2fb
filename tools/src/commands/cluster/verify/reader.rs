//! Reads one replica as a sequence of hashed records. Compaction rewrites batches, so their bytes cannot be compared.

use std::collections::VecDeque;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Instant;

use corelane_client::Aborted;
use corelane_core::base::{NodeId, Offset};
use corelane_core::protocol::messages::fetch_response::PartitionData;
use corelane_core::record::{Batch, BatchError, Batches, PayloadError, Record, RecordStream};

use super::report::{Finding, Kind};
use super::source::Source;

/// A response is larger only if its one batch is.
const FETCH_BYTES: i32 = 4 << 20;
/// A compressed batch with more records is opened several times.
const HASHED_RECORDS_MAX: usize = 1 << 17;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct HashedRecord {
    pub(super) offset: Offset,
    pub(super) key: Option<u64>,
    /// Covers the key, the value and the headers.
    pub(super) content: u64,
    pub(super) has_value: bool,
    pub(super) is_aborted: bool,
}

impl HashedRecord {
    fn new(offset: Offset, record: Record<'_>, is_aborted: bool) -> Self {
        let mut hasher = DefaultHasher::new();
        record.key.hash(&mut hasher);
        let key = record.key.map(|_| hasher.finish());
        record.value.hash(&mut hasher);
        for header in record.headers {
            (header.key, header.value).hash(&mut hasher);
        }
        Self { offset, key, content: hasher.finish(), has_value: record.value.is_some(), is_aborted }
    }
}

pub(super) struct Reader {
    pub(super) broker: NodeId,
    /// The highest log start offset that the replica has reported.
    pub(super) start: Offset,
    /// The first offset that is not hashed yet.
    next: Offset,
    /// The rest of the last response, and whether each batch is aborted.
    batches: VecDeque<(Batch, bool)>,
    records: VecDeque<HashedRecord>,
}

impl Reader {
    pub(super) fn new(broker: NodeId, from: Offset) -> Self {
        Self { broker, start: Offset(0), next: from, batches: VecDeque::new(), records: VecDeque::new() }
    }

    /// The offset of the next record below `end`.
    pub(super) fn peek(&mut self, source: &mut Source<'_>, end: Offset) -> Result<Option<Offset>, Finding> {
        while self.records.is_empty() && self.next < end {
            match self.batches.pop_front() {
                None => self.fetch(source)?,
                Some((batch, is_aborted)) => self.open(&batch, is_aborted).map_err(|error| {
                    Finding::unverified(self.broker, &format!("offset {} cannot be read: {error}", self.next))
                })?,
            }
        }
        Ok(self.records.front().map(|record| record.offset).filter(|offset| *offset < end))
    }

    /// Takes the next record, if it has this offset.
    pub(super) fn take(&mut self, offset: Offset) -> Option<HashedRecord> {
        self.records.front().filter(|record| record.offset == offset)?;
        self.records.pop_front()
    }

    /// Gets further batches, or skips offsets that the replica does not have.
    fn fetch(&mut self, source: &mut Source<'_>) -> Result<(), Finding> {
        let since = Instant::now();
        let from = self.next;
        let mut known_end = from;
        loop {
            match source.fetch(self.broker, from, FETCH_BYTES)? {
                None => {
                    self.start = self.start.max(source.bounds(self.broker)?.start);
                    self.next = from.max(self.start);
                }
                Some(data) => {
                    self.start = self.start.max(data.log_start_offset);
                    self.split(&data)?;
                    // A replica also answers without records while it waits for the remote store.
                    if self.batches.is_empty() && !source.is_tiered {
                        // The log ends with a gap. Only offsets that were stable before this fetch count.
                        self.next = from.max(known_end.min(data.last_stable_offset));
                        known_end = data.last_stable_offset;
                    }
                }
            }
            if self.next > from || !self.batches.is_empty() {
                return Ok(());
            }
            if !source.back_off(since) {
                return Err(Finding::unverified(self.broker, &format!("it serves nothing from offset {from} on")));
            }
        }
    }

    fn split(&mut self, data: &PartitionData) -> Result<(), Finding> {
        let mut aborted = Aborted::new(data);
        let mut next = self.next;
        for batch in Batches::stored(data.records.clone().unwrap_or_default()) {
            let batch = match batch {
                // Kafka ends a response within a batch.
                Err(BatchError::Incomplete { .. }) if !self.batches.is_empty() => break,
                other => other.ok().filter(|batch| batch.verify().is_ok() && batch.header().last_offset() >= next),
            };
            let Some(batch) = batch.and_then(|batch| batch.upgraded().ok()) else {
                return Err(Finding::at(self.broker, Kind::Corrupt, next));
            };
            next = batch.header().last_offset().plus(1);
            let is_aborted = !aborted.admits(&batch);
            self.batches.push_back((batch, is_aborted));
        }
        Ok(())
    }

    /// Markers are left out: they expire on each replica at another time, and show in the records that they decide.
    fn open(&mut self, batch: &Batch, is_aborted: bool) -> Result<(), PayloadError> {
        let header = batch.header();
        if !header.attributes().is_control() && header.record_count() > 0 {
            let mut records = RecordStream::new(batch)?;
            while let Some(record) = records.next_record().transpose()? {
                let offset = header.base_offset().plus(record.offset_delta.into());
                if self.records.len() == HASHED_RECORDS_MAX {
                    self.batches.push_front((batch.clone(), is_aborted));
                    return Ok(());
                } else if offset >= self.next {
                    self.records.push_back(HashedRecord::new(offset, record, is_aborted));
                    self.next = offset.plus(1);
                }
            }
        }
        self.next = self.next.max(header.last_offset().plus(1));
        Ok(())
    }
}
