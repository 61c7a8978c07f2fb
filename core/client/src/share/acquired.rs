//! Finds the acquired records in a ShareFetch response, which holds whole batches.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use corelane_core::base::{NodeId, Offset};
use corelane_core::compact::CompactCollect;
use corelane_core::protocol::messages::share_fetch_response::PartitionData;
use corelane_core::record::{BatchError, Batches};

use super::{Partition, ShareOptions};
use crate::fetched::{CorruptBatch, FetchedBatch};

pub(super) type Offsets = RangeInclusive<Offset>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AcknowledgeType {
    /// The offset has no record, or a transaction marker.
    Gap = 0,
    Accept = 1,
    /// The record is to be delivered again.
    Release = 2,
    /// The record cannot be processed.
    Reject = 3,
}

/// A batch of which this member has acquired some records.
#[derive(Debug)]
pub struct AcquiredBatch {
    pub fetched: FetchedBatch,
    /// The acquired records. All others belong to other members, or are done.
    pub delivery_counts: BTreeMap<Offset, i16>,
    pub(super) leader: NodeId,
    pub(super) partition: Partition,
}

/// Returns the batches with acquired records, and the acquired offsets that have no record.
pub(super) fn read(
    options: &ShareOptions,
    leader: NodeId,
    partition: Partition,
    part: PartitionData,
) -> Result<(Vec<AcquiredBatch>, Vec<Offsets>), CorruptBatch> {
    // The last offset and the delivery count, by first offset. Each record is cut out of its range, so gaps remain.
    let mut ranges: BTreeMap<Offset, (Offset, i16)> = (part.acquired_records.iter())
        .map(|range| (Offset(range.first_offset), (Offset(range.last_offset), range.delivery_count)))
        .collect_map();
    let mut batches = Vec::new();
    for batch in Batches::readable(part.records) {
        let batch = match batch {
            Err(BatchError::Incomplete { .. }) => break,
            batch => batch?,
        };
        if options.fetching.check_crc && !batch.is_crc_valid() {
            return Err(CorruptBatch::Checksum);
        }
        if batch.header().attributes().is_control() {
            continue;
        }
        let fetched = FetchedBatch::open(options.topic.clone(), partition.1, batch, Offset(0))?;
        let delivery_counts =
            fetched.records().filter_map(|(offset, ..)| Some((offset, cut_out(&mut ranges, offset)?))).collect_map();
        if !delivery_counts.is_empty() {
            batches.push(AcquiredBatch { fetched, delivery_counts, leader, partition });
        }
    }
    Ok((batches, ranges.into_iter().map(|(first, (last, _))| first..=last).collect()))
}

/// Removes an offset from its range, and returns its delivery count.
fn cut_out(ranges: &mut BTreeMap<Offset, (Offset, i16)>, offset: Offset) -> Option<i16> {
    let (&first, &(last, count)) = ranges.range(..=offset).next_back().filter(|(_, (last, _))| offset <= *last)?;
    ranges.remove(&first);
    if first < offset {
        ranges.insert(first, (Offset(offset.0 - 1), count));
    }
    if offset < last {
        ranges.insert(offset.plus(1), (last, count));
    }
    Some(count)
}
