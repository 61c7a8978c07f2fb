//! The producer's queue for one partition. It collects records into batches, closes a batch when it is full or has
//! lingered, sends batches in order, and keeps them until the broker responds.

use std::collections::VecDeque;

use super::delivery::{RecordId, RecordToSend};
use super::metrics::ProducerMetrics;
use corelane_core::base::{Monotonic, NodeId, ProducerEpoch, ProducerId, Sequence};
use corelane_core::record::header::HEADER_BYTES;
use corelane_core::record::{Batch, BatchBuilder, BatchOptions, CodecError, Compression, Header};

/// The maximum size of a record besides its key, value and headers: lengths, attributes, deltas and counts.
const RECORD_OVERHEAD_BYTES_MAX: usize = 36;
/// The maximum size of a header besides its key and value.
const HEADER_OVERHEAD_BYTES_MAX: usize = 10;

/// The most memory that a new batch preallocates. A larger batch grows as it fills.
const RESERVED_BATCH_BYTES_MAX: usize = 1024 * 1024;

/// The producer id and epoch to which sequence numbers belong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ProducerIdentity {
    pub(crate) id: ProducerId,
    pub(crate) epoch: ProducerEpoch,
}

/// A batch that waits to be sent or acknowledged.
#[derive(Debug)]
pub(crate) struct OutgoingBatch {
    content: Content,
    pub(crate) records: Vec<RecordId>,
    /// Its share of the producer's buffer memory.
    pub(crate) reserved_bytes: usize,
    /// The largest share of one record in that.
    largest_record_bytes: usize,
    created: Monotonic,
    /// It has reached the batch size, so it does not linger.
    is_full: bool,
    /// The end of the retry backoff.
    not_before: Monotonic,
    /// The batch was sent, and no response has ruled out that the broker stored it.
    may_be_stored: bool,
}

#[derive(Debug)]
enum Content {
    /// Accepts records, and has no sequence number yet.
    Open(BatchBuilder),
    /// The bytes as first sent. A retry must be identical, so that the broker detects the duplicate.
    Sealed(Batch),
    /// Sealing is in progress, or has failed.
    Spent,
}

impl OutgoingBatch {
    fn new(compression: Compression, batch_bytes_max: usize, now: Monotonic) -> Self {
        let options = BatchOptions { compression, ..BatchOptions::default() };
        Self {
            content: Content::Open(BatchBuilder::with_capacity(options, batch_bytes_max.min(RESERVED_BATCH_BYTES_MAX))),
            records: Vec::new(),
            reserved_bytes: 0,
            largest_record_bytes: 0,
            created: now,
            is_full: false,
            not_before: now,
            may_be_stored: false,
        }
    }

    fn has_capacity(&self, batch_bytes_max: usize, record: &RecordToSend<'_>) -> bool {
        matches!(self.content, Content::Open(_)) && self.size_bytes() + size_bytes_max(record) <= batch_bytes_max
    }

    fn size_bytes(&self) -> usize {
        match &self.content {
            Content::Open(builder) => builder.size_bytes(),
            Content::Sealed(batch) => batch.bytes().len(),
            Content::Spent => 0,
        }
    }
}

/// An upper bound on the bytes that `record` adds to a batch.
pub(crate) fn size_bytes_max(record: &RecordToSend<'_>) -> usize {
    let header_bytes =
        |header: &Header<'_>| HEADER_OVERHEAD_BYTES_MAX + header.key.len() + header.value.map_or(0, <[u8]>::len);
    RECORD_OVERHEAD_BYTES_MAX
        + record.key.map_or(0, <[u8]>::len)
        + record.value.map_or(0, <[u8]>::len)
        + record.headers.iter().map(header_bytes).sum::<usize>()
}

#[derive(Debug, Default)]
pub(crate) struct BatchQueue {
    /// In record order. The last batch may still accept records.
    waiting: VecDeque<OutgoingBatch>,
    /// In the order sent.
    in_flight: VecDeque<OutgoingBatch>,
    /// The broker that has got them.
    pub(crate) sent_to: Option<NodeId>,
    /// Batches that got a retriable error. To keep the order, they are resent first, once nothing is in flight.
    failed: Vec<OutgoingBatch>,
    next_sequence: Sequence,
    /// The producer id of the last acknowledged batch.
    acknowledged_id: Option<ProducerId>,
}

impl BatchQueue {
    /// Whether a record can be appended without closing a batch.
    pub(crate) fn has_capacity(&self, batch_bytes_max: usize, record: &RecordToSend<'_>) -> bool {
        self.waiting.back().is_none_or(|batch| batch.has_capacity(batch_bytes_max, record))
    }

    /// Adds a record, to the last batch if it still fits.
    pub(crate) fn append(
        &mut self,
        now: Monotonic,
        compression: Compression,
        batch_bytes_max: usize,
        id: RecordId,
        record: &RecordToSend<'_>,
    ) {
        if !self.waiting.back().is_some_and(|batch| batch.has_capacity(batch_bytes_max, record)) {
            self.waiting.push_back(OutgoingBatch::new(compression, batch_bytes_max, now));
        }
        if let Some(batch) = self.waiting.back_mut() {
            if let Content::Open(builder) = &mut batch.content {
                builder.append(record.timestamp, record.key, record.value, record.headers);
            }
            batch.records.push(id);
            batch.is_full |= batch.size_bytes() >= batch_bytes_max;
            let record_bytes = size_bytes_max(record);
            batch.reserved_bytes += record_bytes;
            batch.largest_record_bytes = batch.largest_record_bytes.max(record_bytes);
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty() && self.in_flight.is_empty() && self.failed.is_empty()
    }

    /// Ends the linger time of the last batch, because a record did not fit and went to another partition.
    pub(crate) fn mark_full(&mut self) {
        if let Some(batch) = self.waiting.back_mut() {
            batch.is_full = true;
        }
    }

    pub(crate) fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Whether another batch may be in flight. The first batch of a producer id goes alone: Kafka takes any sequence
    /// number from an id that it does not know. If it refused the first batch and took the second, the retry of the
    /// first would be out of order for good.
    pub(crate) fn has_room(&self, in_flight_max: usize, identity: Option<ProducerIdentity>) -> bool {
        let is_first = identity.is_some_and(|identity| self.acknowledged_id != Some(identity.id));
        self.in_flight.len() < if is_first { 1 } else { in_flight_max }
    }

    /// Notes that the broker has stored this batch.
    pub(crate) fn acknowledge(&mut self, batch: &OutgoingBatch) {
        if let Content::Sealed(sealed) = &batch.content {
            self.acknowledged_id = Some(sealed.header().producer_id());
        }
    }

    /// Responses are matched to batches by their order, so a new leader gets none while the old one may still answer.
    pub(crate) fn may_go_to(&self, node: NodeId) -> bool {
        self.in_flight.is_empty() || self.sent_to == Some(node)
    }

    /// When the first batch may be sent. An open batch waits for the linger time, a full or resent one does not. `None`
    /// if the queue is empty or failed batches must go first.
    pub(crate) fn ready_at(&self, linger_ms: u64) -> Option<Monotonic> {
        let first = self.waiting.front().filter(|_| self.failed.is_empty())?;
        let is_complete = self.waiting.len() > 1 || first.is_full || matches!(first.content, Content::Sealed(_));
        Some(if is_complete { first.not_before } else { first.not_before.max(first.created.plus_ms(linger_ms)) })
    }

    /// Bytes that the first batch takes in a request, before compression.
    pub(crate) fn first_size_bytes(&self) -> usize {
        self.waiting.front().map_or(HEADER_BYTES, OutgoingBatch::size_bytes)
    }

    /// The creation time of the oldest waiting batch. `None` while an older batch is in flight or has failed.
    pub(crate) fn oldest_waiting(&self) -> Option<Monotonic> {
        if !self.in_flight.is_empty() || !self.failed.is_empty() {
            return None;
        }
        self.waiting.front().map(|batch| batch.created)
    }

    /// Seals the first batch and moves it in flight. With an identity, it gets the partition's next sequence number.
    pub(crate) fn take(
        &mut self,
        now: Monotonic,
        identity: Option<ProducerIdentity>,
        is_transactional: bool,
        metrics: &mut ProducerMetrics,
    ) -> Option<Result<Batch, (OutgoingBatch, CodecError)>> {
        let mut batch = self.waiting.pop_front()?;
        let sealed = match std::mem::replace(&mut batch.content, Content::Spent) {
            Content::Sealed(sealed) => {
                metrics.retried_records += batch.records.len() as u64;
                sealed
            }
            Content::Spent => return None,
            Content::Open(mut builder) => {
                let count = builder.record_count();
                let plain_bytes = builder.size_bytes() - HEADER_BYTES;
                if let Some(identity) = identity {
                    builder.set_producer(identity.id, identity.epoch, self.next_sequence);
                    builder.set_transactional(is_transactional);
                }
                match builder.build() {
                    Ok(sealed) => {
                        self.next_sequence = self.next_sequence.plus(count);
                        let compressed_bytes = sealed.bytes().len() - HEADER_BYTES;
                        metrics.compression_rate.record(compressed_bytes as f64 / plain_bytes as f64);
                        sealed
                    }
                    Err(error) => return Some(Err((batch, error))),
                }
            }
        };
        metrics.batch_bytes.record(sealed.bytes().len() as f64);
        metrics.record_bytes.record((HEADER_BYTES + batch.largest_record_bytes) as f64);
        metrics.queue_ms.record_time(batch.created, now);
        batch.content = Content::Sealed(sealed.clone());
        self.in_flight.push_back(batch);
        Some(Ok(sealed))
    }

    /// Removes the oldest batch in flight, whose response has arrived.
    pub(crate) fn answered(&mut self) -> Option<OutgoingBatch> {
        self.in_flight.pop_front()
    }

    /// Whether the broker may have stored the oldest unacknowledged batch. It must then be resent unchanged, or the
    /// broker would store it twice. Only the oldest batch matters: sequences have no gaps, so if it is not stored, no
    /// later one is.
    pub(crate) fn is_in_doubt(&self) -> bool {
        self.failed.first().or(self.waiting.front()).is_some_and(|batch| batch.may_be_stored)
    }

    /// Whether a failed batch waits for those in flight, which may fail because of it.
    pub(crate) fn has_failed(&self) -> bool {
        !self.failed.is_empty()
    }

    /// Schedules a retry of a batch, no earlier than `at`.
    pub(crate) fn repeat(&mut self, mut batch: OutgoingBatch, at: Monotonic, may_be_stored: bool) {
        batch.not_before = at;
        batch.may_be_stored = may_be_stored;
        self.failed.push(batch);
    }

    /// Puts failed batches back in front once nothing is in flight.
    pub(crate) fn settle(&mut self) {
        if self.in_flight.is_empty() {
            while let Some(batch) = self.failed.pop() {
                self.waiting.push_front(batch);
            }
        }
    }

    /// Renumbers the waiting batches from sequence 0, under a new identity.
    pub(crate) fn renumber(&mut self, identity: ProducerIdentity) {
        self.next_sequence = Sequence(0);
        for batch in &mut self.waiting {
            if let Content::Sealed(sealed) = &batch.content {
                let count = sealed.header().record_count();
                batch.content = Content::Sealed(sealed.renumbered(identity.id, identity.epoch, self.next_sequence));
                self.next_sequence = self.next_sequence.plus(count);
            }
        }
    }

    /// Removes the waiting batches that were created by `since`. Removes none while an older batch is in flight or has
    /// failed.
    pub(crate) fn take_expired(&mut self, since: Monotonic) -> Vec<OutgoingBatch> {
        if self.oldest_waiting().is_none() {
            return Vec::new();
        }
        let count = self.waiting.iter().take_while(|batch| batch.created <= since).count();
        self.waiting.drain(..count).collect()
    }
}
