//! The segments that a replica builds from the batches that it lacks.

use std::ops::Range;

use super::super::{Refetch, RefetchFault, RefetchStep, ReplicaOffsets};
use super::follower_log::{batch, run};
use crate::base::{LeaderEpoch, Offset, Timestamp};
use crate::log::LeaderEpochs;
use crate::partition::tests::settings;

/// The base offset of each segment and its number of batches, of which two fit. Each response has one batch.
fn segments(offsets: Range<i64>, bases: &[i64], epoch: i32) -> Result<Vec<(i64, u64)>, RefetchFault> {
    let batch_bytes = batch(0, 0).bytes().len() as u64;
    let mut settings = settings(i64::MAX);
    settings.roll.segment_bytes = 2 * batch_bytes;
    let mut epochs = LeaderEpochs::default();
    epochs.assign(LeaderEpoch(5), Offset(offsets.start));
    let mut refetch = Refetch::new(Offset(offsets.start)..Offset(offsets.end), epochs, settings, Timestamp(0));
    let mut ended = Vec::new();
    let mut written = 0;
    for base in bases {
        for step in refetch.take(run(&[batch(*base, epoch)]))? {
            match step {
                RefetchStep::Append { position, batches, .. } => {
                    assert_eq!(position.0, written);
                    written += batches.len() as u64;
                }
                RefetchStep::End(it) => {
                    assert_eq!(it.segment.bytes, std::mem::take(&mut written));
                    ended.push((it.segment.base.0, it.segment.bytes / batch_bytes));
                }
            }
        }
    }
    assert_eq!(refetch.next_offset(), None);
    Ok(ended)
}

#[test]
fn segments_reach_the_first_local_one_and_only_empty_ones_end_in_a_gap() {
    assert_eq!(segments(10..16, &[10, 12, 14], 5), Ok(vec![(10, 2), (14, 1)]));
    assert_eq!(segments(11..14, &[10, 12], 5), Ok(vec![(10, 2)]));
    assert_eq!(segments(10..30, &[12, 16, 20, 40], 5), Ok(vec![(10, 2), (18, 0), (20, 1), (22, 0)]));
    assert_eq!(segments(10..30, &[30], 5), Ok(vec![(10, 0)]));
}

#[test]
fn batches_of_another_history_are_refused() {
    assert_eq!(segments(10..14, &[10], 4), Err(RefetchFault::Foreign(Offset(10))));
    assert_eq!(segments(10..13, &[10, 12], 5), Err(RefetchFault::Foreign(Offset(12))));
    assert_eq!(segments(10..20, &[10, 11], 5), Err(RefetchFault::Foreign(Offset(11))));
}

#[test]
fn a_source_has_the_records_up_to_the_first_local_one() {
    for (local_start, end, first) in [(0, 90, Some(10)), (30, 50, Some(30)), (50, 90, None), (0, 49, None)] {
        let source = ReplicaOffsets { log_start: Offset(0), local_start: Offset(local_start), end: Offset(end) };
        assert_eq!(source.first_of(&(Offset(10)..Offset(50))), first.map(Offset));
    }
}
