//! Appends to a follower's log, and its truncation.

use bytes::{Bytes, BytesMut};

use super::super::{Checksums, FollowerLog, LeaderOffsets, RecordsFault, split_records, truncation_point};
use crate::base::{LeaderEpoch, Offset, Timestamp};
use crate::log::epochs::{EpochEnd, LeaderEpochs};
use crate::record::{Batch, BatchBuilder, BatchOptions};
use crate::test_support::Random;

const EPOCH: LeaderEpoch = LeaderEpoch(5);
const LEADER: LeaderOffsets = LeaderOffsets { high_watermark: Offset(200), log_start: Offset(51) };

/// A batch of two records.
pub(super) fn batch(base: i64, epoch: i32) -> Batch {
    let options =
        BatchOptions { base_offset: Offset(base), leader_epoch: LeaderEpoch(epoch), ..BatchOptions::default() };
    let mut builder = BatchBuilder::new(options);
    builder.append(Timestamp(0), None, Some(b"one"), &[]);
    builder.append(Timestamp(0), None, Some(b"two"), &[]);
    builder.build().unwrap()
}

pub(super) fn run(batches: &[Batch]) -> Bytes {
    let mut run = BytesMut::new();
    batches.iter().for_each(|batch| run.extend_from_slice(batch.bytes()));
    run.freeze()
}

fn log(start: i64, end: i64) -> FollowerLog {
    FollowerLog { start: Offset(start), end: Offset(end), last_epoch: EPOCH }
}

/// Base offsets of the appended batches, and the new log start after a full truncation.
fn split(records: Bytes, log: FollowerLog) -> Result<(Vec<i64>, Option<i64>), RecordsFault> {
    let replicated = split_records(records, 0, LEADER, log, EPOCH)?;
    let bases = replicated.clone().into_batches().map(|batch| batch.header().base_offset().0);
    Ok((bases.collect(), replicated.restart_at.map(|start| start.0)))
}

#[test]
fn records_are_taken_as_far_as_they_follow_the_log() {
    let whole = run(&[batch(100, 4), batch(102, 5), batch(110, 5)]);
    assert_eq!(split(whole.clone(), log(0, 100)), Ok((vec![100, 102, 110], None)), "compaction leaves gaps");
    assert_eq!(split(whole.slice(..whole.len() - 1), log(0, 100)), Ok((vec![100, 102], None)), "the last is cut off");
    let newer = run(&[batch(100, 5), batch(102, 6), batch(104, 6)]);
    assert_eq!(split(newer, log(0, 100)), Ok((vec![100], None)), "the leader has changed while it read");
    assert_eq!(
        split(run(&[batch(100, 5)]), log(101, 101)),
        Ok((vec![100], Some(100))),
        "our start is inside of a batch"
    );
    assert_eq!(split(run(&[batch(50, 5)]), log(0, 51)), Ok((vec![50], Some(50))), "the leader's is");
    let expected =
        |expected, found| Err(RecordsFault::UnexpectedOffset { expected: Offset(expected), found: Offset(found) });
    assert_eq!(split(run(&[batch(100, 5)]), log(0, 101)), expected(101, 100));
    assert_eq!(split(run(&[batch(100, 5), batch(101, 5)]), log(0, 100)), expected(102, 101));
}

#[test]
fn damaged_records_are_refused_and_never_appended() {
    let whole = run(&[batch(100, 5), batch(102, 5)]);
    let mut random = Random::new(1);
    for _ in 0..2_000 {
        let mut damaged = whole.to_vec();
        random.mutate(&mut damaged);
        if let Ok(replicated) = split_records(damaged.into(), 0, LEADER, log(0, 100), EPOCH) {
            assert!(replicated.into_batches().all(|batch| batch.is_crc_valid()));
        }
    }
    let mut damaged = whole.to_vec();
    damaged[70] ^= 1;
    assert_eq!(split(damaged.into(), log(0, 100)), Err(RecordsFault::Checksum(Offset(100))));
}

#[test]
fn checksums_in_steps_find_damage_anywhere_in_a_large_batch() {
    let mut builder = BatchBuilder::new(BatchOptions { base_offset: Offset(102), ..BatchOptions::default() });
    builder.append(Timestamp(0), None, Some(&vec![7; 300_000]), &[]);
    let whole = run(&[batch(100, 5), builder.build().unwrap(), batch(103, 5)]);
    let valid_batches = |records: &Bytes| {
        let mut checksums = Checksums::of_large(records).unwrap();
        assert_eq!([checksums.step(), checksums.step()], [None, None]);
        checksums.step().unwrap()
    };
    assert_eq!(valid_batches(&whole), 3);
    assert_eq!(valid_batches(&whole.slice(..whole.len() - 1)), 2);
    let in_header = batch(100, 5).bytes().len() + 30;
    for (position, offset) in [(in_header, 102), (1_000, 102), (200_000, 102), (300_000, 102), (whole.len() - 1, 103)] {
        let mut damaged = whole.to_vec();
        damaged[position] ^= 1;
        let damaged = Bytes::from(damaged);
        let split = split_records(damaged.clone(), valid_batches(&damaged), LEADER, log(0, 100), EPOCH);
        assert_eq!(split.err(), Some(RecordsFault::Checksum(Offset(offset))));
    }
}

#[test]
fn the_high_watermark_follows_the_leader_within_the_log() {
    for ((high_watermark, log_start), expected) in [
        ((150, 20), (100, 20)),
        ((80, 20), (80, 20)),
        ((5, 0), (10, 10)),
        ((150, 120), (100, 10)),
        ((-1, -1), (10, 10)),
    ] {
        let answered = LeaderOffsets { high_watermark: Offset(high_watermark), log_start: Offset(log_start) };
        let taken = answered.applied(log(10, 100));
        assert_eq!((taken.high_watermark.0, taken.log_start.0), expected, "{answered:?}");
    }
}

#[test]
fn a_log_is_truncated_where_the_epochs_diverge() {
    let mut epochs = LeaderEpochs::default();
    for (epoch, start) in [(2, 10), (4, 20), (7, 35)] {
        epochs.assign(LeaderEpoch(epoch), Offset(start));
    }
    for ((epoch, end), expected) in [
        // The leader's epoch ends before ours,
        ((4, 30), 30),
        // after ours,
        ((4, 40), 35),
        // or is unknown here: then what we have of older epochs stays.
        ((5, 40), 35),
        ((3, 15), 15),
        ((3, 40), 20),
        ((1, 40), 10),
        // The newest one ends with the log.
        ((7, 60), 50),
        // After an unclean election only the end is known.
        ((-1, 45), 45),
    ] {
        let leader = EpochEnd { epoch: LeaderEpoch(epoch), end_offset: Offset(end) };
        assert_eq!(truncation_point(&epochs, Offset(50), leader), Offset(expected), "{leader:?}");
    }
    let leader = EpochEnd { epoch: LeaderEpoch(3), end_offset: Offset(40) };
    assert_eq!(truncation_point(&LeaderEpochs::default(), Offset(50), leader), Offset(40), "a log without epochs");
}
