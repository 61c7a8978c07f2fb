//! Serves a fetch of an ordered group from cached records.
//!
//! Such a fetch takes a few records out of each batch. A *filtered batch* is the source as compaction would leave it:
//! the same header and offsets, only the acquired records, and no compression.

use bytes::Bytes;
use corelane_core::base::{Monotonic, Offset};
use corelane_core::limits::SHARE_WHOLE_BATCH_BYTES_MIN;
use corelane_core::record::header::HEADER_BYTES;
use corelane_core::record::{BatchHeader, Codec, continued_checksum};

use super::acquire::Selection;
use super::delivery::Kind;
use super::{AcquireLimits, AcquiredRange, Holder, SharePartition};
use crate::share::opening::Body;

/// The result of [`SharePartition::acquire_filtered`].
#[derive(Debug)]
pub enum Filtered {
    Nothing,
    /// These offsets are locked, and the batches have exactly their records.
    Batches(Vec<AcquiredRange>, Bytes),
    /// Nothing is locked. So many records should be acquired and sent from their file.
    FromFile(i64),
}

type Chosen<'a> = (&'a BatchHeader, &'a [u8]);

fn put_batch(into: &mut Vec<u8>, records: &[Chosen<'_>]) {
    let Some(&(&(mut header), _)) = records.first() else { return };
    let start = into.len();
    into.extend_from_slice(header.bytes());
    records.iter().for_each(|(_, record)| into.extend_from_slice(record));
    let (target, payload) = into.split_at_mut(start).1.split_at_mut(HEADER_BYTES);
    header.set_attributes(header.attributes().with_codec(Codec::None));
    header.set_retained_count(i32::try_from(records.len()).expect("a window has fewer records"));
    assert!(header.set_payload_bytes(payload.len()), "a response is smaller");
    header.set_crc(continued_checksum(header.covered_crc(), payload));
    target.copy_from_slice(header.bytes());
}

impl SharePartition {
    /// The fair share of one of so many sessions. librdkafka would otherwise take all ready records.
    ///
    /// A session that fetches ahead, as franz-go does, holds two rations. Both must fit into its share of the locks.
    /// Otherwise half the sessions take all locks, and each gets its own back with the fetch that acknowledges them.
    #[must_use]
    pub fn ration(&self, sessions: i64, fetches_ahead: bool) -> i64 {
        let locks = if fetches_ahead { self.settings.locks_max / 2 } else { self.settings.locks_max };
        let records = self.window.count(Kind::Available) + self.window.count(Kind::Locked);
        (records.min(locks) / sessions.max(1)).max(1)
    }

    /// Acquires the first ready records, as far as they are cached and fit into `bytes_max`.
    pub fn acquire_filtered(
        &mut self,
        holder: &Holder,
        limits: AcquireLimits,
        bytes_max: usize,
        now: Monotonic,
    ) -> Filtered {
        let Some(order) = &self.order else { return Filtered::Nothing };
        let mut selection = Selection::new(self, limits);
        let mut chosen = Vec::<Chosen<'_>>::new();
        let mut bytes = 0;
        'ready: for (offsets, delivery) in self.ready() {
            for offset in (offsets.start.0..offsets.end.0).map(Offset) {
                let (header, record) = match order.records.get(&offset).map(|record| &record.body) {
                    Some(Body::Cached(header, record)) if bytes + HEADER_BYTES + record.len() <= bytes_max => {
                        (header, record)
                    }
                    Some(Body::Cached(..) | Body::Large) if chosen.is_empty() && limits.is_first => {
                        return Filtered::FromFile(1);
                    }
                    _ => break 'ready,
                };
                if !selection.add(offset..offset.plus(1), delivery, false) {
                    break 'ready;
                }
                chosen.push((header, record));
                bytes += HEADER_BYTES + record.len();
            }
        }
        let (Some((first, _)), Some((last, _))) = (chosen.first(), chosen.last()) else { return Filtered::Nothing };
        if let [only] = selection.ranges.as_slice()
            && only.offsets == (first.base_offset()..last.last_offset().plus(1))
            && bytes >= SHARE_WHOLE_BATCH_BYTES_MIN
        {
            return Filtered::FromFile(only.length());
        }
        // A client takes a missing offset for a gap, and so finishes it.
        let acquired: i64 = selection.ranges.iter().map(AcquiredRange::length).sum();
        assert_eq!(usize::try_from(acquired), Ok(chosen.len()), "each acquired offset has its record");
        let mut batches = Vec::with_capacity(bytes);
        for records in chosen.chunk_by(|a, b| is_same_batch(a.0, b.0)) {
            put_batch(&mut batches, records);
        }
        self.lock(&selection.ranges, holder, now);
        Filtered::Batches(selection.ranges, batches.into())
    }
}

/// Records count from both values. Compaction changes the timestamp when it sets a delete horizon.
fn is_same_batch(a: &BatchHeader, b: &BatchHeader) -> bool {
    a.base_offset() == b.base_offset() && a.base_timestamp() == b.base_timestamp()
}
