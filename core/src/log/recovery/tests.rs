//! The decision table by rows, and scans of segments damaged in every place.

use super::*;
use crate::base::{FilePosition, LeaderEpoch, Timestamp};
use crate::log::ProducerStates;
use crate::log::index::IndexOptions;
use crate::record::legacy::Message;
use crate::record::{Batch, BatchBuilder, BatchHeader, BatchOptions, EndMarker};
use crate::test_support::{Random, random_batch, random_options, with_producer};

const MIN: Offset = Offset(i64::MIN);
const MAX: Offset = Offset(i64::MAX);
const BASE: Offset = Offset(1_000);
const OPTIONS: IndexOptions = IndexOptions { interval_bytes: 400, file_bytes_max: 1 << 20 };

fn segments(bases: &[i64]) -> Vec<SegmentFacts> {
    bases.iter().map(|base| SegmentFacts { base_offset: Offset(*base), has_indexes: true }).collect()
}

fn scan_plan(from: i64, checksums_from: i64) -> SegmentPlan {
    SegmentPlan::Scan { from: Offset(from), checksums_from: Offset(checksums_from) }
}

#[test]
fn a_gap_before_the_last_batch_is_believed_on_any_evidence() {
    use PreviousRun::{OtherBoot, SameBoot, Stopped};
    let position = FilePosition(0);
    let damage =
        Damage { kind: DamageKind::Gap, position, bytes: 0, next_offset: Offset(10), has_indexed_successor: false };
    let gap = LastGap { damage, end: Offset(22), end_without_gap: Offset(12) };
    // The last run, the recovery point, the log start and the cleaner's checkpoint.
    for (previous, recovery_point, log_start, cleaned_to, expected) in [
        (Stopped, 12, 0, None, Gaps::Impossible),
        (OtherBoot, 12, 0, None, Gaps::Impossible),
        (Stopped, 0, 0, None, Gaps::Possible),
        (SameBoot, 22, 0, None, Gaps::Possible),
        (SameBoot, 0, 0, Some(Offset(22)), Gaps::Possible),
        (SameBoot, 10, 0, None, Gaps::Unlikely),
        (SameBoot, 12, 12, None, Gaps::Unlikely),
    ] {
        let scope = CrashScope::new(previous, Offset(recovery_point), Offset(log_start), None);
        let scope = scope.with_cleaned_to(cleaned_to).with_gaps(Gaps::Unlikely);
        assert_eq!(scope.judge_gap(&gap), expected, "{scope:?}");
    }
}

#[test]
fn each_row_of_the_table() {
    use SegmentPlan::{Replay, Trust};
    let bases = segments(&[0, 100, 200, 300]);
    let plan = |previous, recovery_point, snapshots: &[i64]| {
        let snapshots: Vec<_> = snapshots.iter().map(|offset| Offset(*offset)).collect();
        LogPlan::new(previous, Offset(recovery_point), &bases, &snapshots)
    };
    for (name, plan, snapshot, expected) in [
        (
            "a clean stop",
            plan(PreviousRun::Stopped, 350, &[200, 300, 350]),
            Some(350),
            [Trust, Trust, Trust, scan_plan(350, i64::MAX)],
        ),
        (
            "a clean stop, last snapshot lost",
            plan(PreviousRun::Stopped, 350, &[200]),
            Some(200),
            [Trust, Trust, Replay { from: Offset(200) }, scan_plan(200, i64::MAX)],
        ),
        (
            "killed",
            plan(PreviousRun::SameBoot, 50, &[200, 330]),
            Some(330),
            [Trust, Trust, scan_plan(330, i64::MIN), scan_plan(330, i64::MIN)],
        ),
        (
            "machine lost",
            plan(PreviousRun::OtherBoot, 220, &[200, 330]),
            Some(200),
            [Trust, Trust, scan_plan(200, 220), scan_plan(200, 220)],
        ),
        (
            "machine lost, recovery point between segments",
            plan(PreviousRun::OtherBoot, 200, &[200]),
            Some(200),
            [Trust, scan_plan(200, 200), scan_plan(200, 200), scan_plan(200, 200)],
        ),
        (
            "machine lost, recovery point behind the end",
            plan(PreviousRun::OtherBoot, 999, &[300]),
            Some(300),
            [Trust, Trust, Trust, scan_plan(300, 999)],
        ),
        (
            "machine lost, snapshot far below the recovery point",
            plan(PreviousRun::OtherBoot, 320, &[100]),
            Some(100),
            [Trust, Replay { from: Offset(100) }, Replay { from: Offset(100) }, scan_plan(100, 320)],
        ),
        (
            "machine lost, no snapshot below the recovery point",
            plan(PreviousRun::OtherBoot, 220, &[330]),
            None,
            [Replay { from: MIN }, Replay { from: MIN }, scan_plan(i64::MIN, 220), scan_plan(i64::MIN, 220)],
        ),
    ] {
        assert_eq!(plan.producer_snapshot, snapshot.map(Offset), "{name}");
        assert_eq!(plan.segments, expected, "{name}");
    }
}

#[test]
fn a_segment_without_indexes_is_walked_from_its_start() {
    let mut bases = segments(&[0, 100, 200]);
    bases[1].has_indexes = false;
    let plan = LogPlan::new(PreviousRun::Stopped, Offset(250), &bases, &[Offset(100), Offset(250)]);
    assert_eq!(plan.segments, [SegmentPlan::Trust, scan_plan(i64::MIN, i64::MAX), scan_plan(100, i64::MAX)]);
    assert_eq!(plan.producer_snapshot, Some(Offset(100)), "its aborts are replayed");
}

#[test]
fn a_snapshot_below_the_first_segment_is_not_used() {
    for (newer, chosen) in [(101, None), (100, Some(Offset(100)))] {
        let plan = LogPlan::new(PreviousRun::OtherBoot, Offset(60), &segments(&[100]), &[Offset(50), Offset(newer)]);
        assert_eq!(plan.producer_snapshot, chosen);
    }
}

/// A segment of random batches; also the batches.
fn segment(random: &mut Random, count: i32) -> (Vec<u8>, Vec<Batch>) {
    let (mut log, mut batches, mut next) = (Vec::new(), Vec::new(), BASE);
    for sequence in 0..count {
        let options = with_producer(random_options(random, next), 7, 0, sequence * 10);
        let batch = if random.once_in(6) {
            let marker = EndMarker { committed: true, coordinator_epoch: sequence };
            marker.batch(options, Timestamp(5_000)).unwrap()
        } else {
            random_batch(random, options, 4, Timestamp(5_000))
        };
        let batch = batch.stamped(next, LeaderEpoch(sequence / 3));
        log.extend_from_slice(batch.bytes());
        next = batch.header().last_offset().plus(1);
        batches.push(batch);
    }
    (log, batches)
}

/// Scans, a chunk of `chunk_bytes` at a time.
fn run(
    log: &[u8],
    depth: (Offset, Offset),
    indexes: (&[u8], &[u8]),
    chunk_bytes: usize,
) -> (ScanEnd, SegmentScan, Vec<(BatchHeader, Option<EndMarker>)>) {
    let size = FilePosition(log.len() as u64);
    let depth = ScanDepth { from: depth.0, checksums_from: depth.1 };
    let files = IndexFiles { offsets: indexes.0, times: indexes.1 };
    let mut scan = SegmentScan::new(BASE, size, depth, OPTIONS, files);
    let mut seen = Vec::new();
    loop {
        match scan.step() {
            ScanStep::Done(end) => return (end, scan, seen),
            ScanStep::Read { position, bytes_min } => {
                let rest = &log[position.0 as usize..];
                let chunk = &rest[..rest.len().min(chunk_bytes.max(bytes_min))];
                scan.feed(chunk, |header, marker| seen.push((*header, marker)));
            }
        }
    }
}

#[test]
fn a_whole_segment_is_kept_in_whatever_pieces_it_comes() {
    for seed in 0..50 {
        let mut random = Random::new(seed);
        let (log, batches) = segment(&mut random, 12);
        let mut entries = None;
        for chunk_bytes in [1, 61, 100, 1_000, log.len()] {
            for checksums_from in [MIN, MAX, BASE.plus(7)] {
                let (end, scan, seen) = run(&log, (MIN, checksums_from), (&[], &[]), chunk_bytes);
                assert_eq!(end, ScanEnd::Whole);
                assert_eq!(scan.good_end().0, log.len() as u64);
                assert_eq!(scan.next_offset(), batches.last().unwrap().header().last_offset().plus(1));
                assert_eq!(seen.len(), batches.len());
                for ((header, marker), batch) in seen.iter().zip(&batches) {
                    assert_eq!(header, batch.header());
                    assert_eq!(marker.is_some(), batch.header().attributes().is_control());
                }
                let index = scan.into_index();
                let bytes = (index.offsets().bytes().to_vec(), index.times().bytes().to_vec());
                assert_eq!(*entries.get_or_insert(bytes.clone()), bytes);
            }
        }
    }
}

#[test]
fn a_file_truncated_anywhere_keeps_its_whole_batches() {
    let (log, batches) = segment(&mut Random::new(1), 6);
    let mut ends = vec![0];
    ends.extend(batches.iter().scan(0, |end, batch| {
        *end += batch.bytes().len();
        Some(*end)
    }));
    for boundary in 0..=log.len() {
        let good = *ends.iter().rfind(|end| **end <= boundary).unwrap();
        let expected = if good == boundary { ScanEnd::Whole } else { ScanEnd::Damaged(DamageKind::Torn) };
        let (end, scan, _) = run(&log[..boundary], (MIN, MIN), (&[], &[]), 256);
        assert_eq!((end, scan.good_end().0), (expected, good as u64), "cut at {boundary}");
        let mut padded = log[..boundary].to_vec();
        padded.resize(boundary + 200, 0);
        let (end, scan, _) = run(&padded, (MIN, MIN), (&[], &[]), 256);
        assert!(matches!(end, ScanEnd::Damaged(_)));
        // The last bytes of a batch may be zeros themselves.
        let good = *ends.iter().rfind(|end| log.get(..**end) == padded.get(..**end)).unwrap();
        assert_eq!(scan.good_end().0, good as u64, "zeros from {boundary}");
    }
}

#[test]
fn a_changed_byte_ends_the_good_part_where_checksums_are_due() {
    let (log, batches) = segment(&mut Random::new(2), 5);
    let mut start = 0;
    for (number, batch) in batches.iter().enumerate() {
        for at in 0..batch.bytes().len() {
            let mut damaged = log.clone();
            damaged[start + at] ^= 0x40;
            let (end, scan, seen) = run(&damaged, (MIN, MIN), (&[], &[]), 256);
            // The leader epoch is outside the checksum, and so is the base offset, which may grow.
            let is_uncovered = (0..8).contains(&at) || (12..16).contains(&at);
            if !is_uncovered {
                assert!(matches!(end, ScanEnd::Damaged(_)), "byte {at} of batch {number}");
                assert_eq!((scan.good_end().0, seen.len()), (start as u64, number), "byte {at} of batch {number}");
            }
        }
        start += batch.bytes().len();
    }
}

#[test]
fn checksums_are_looked_at_from_the_recovery_point_on() {
    let (log, batches) = segment(&mut Random::new(3), 6);
    let third: usize = batches[..3].iter().map(|batch| batch.bytes().len()).sum();
    let mut damaged = log.clone();
    damaged[third - 1] ^= 1;
    let after = batches[3].header().base_offset();
    assert_eq!(run(&damaged, (MIN, after), (&[], &[]), 256).0, ScanEnd::Whole);
    assert_eq!(run(&damaged, (MIN, after.plus(-1)), (&[], &[]), 256).0, ScanEnd::Damaged(DamageKind::Checksum));
}

#[test]
fn offsets_that_go_back_end_the_log_though_their_checksums_are_right() {
    let (mut log, batches) = segment(&mut Random::new(4), 3);
    let good = log.len() as u64;
    // A recycled disk block could hold an older, valid batch.
    log.extend_from_slice(batches[1].bytes());
    let (end, scan, _) = run(&log, (MIN, MIN), (&[], &[]), 256);
    assert_eq!((end, scan.good_end().0), (ScanEnd::Damaged(DamageKind::OffsetOrder), good));
}

#[test]
fn the_batch_behind_a_raised_offset_points_to_it() {
    let (log, batches) = segment(&mut Random::new(4), 4);
    let next_base = batches[3].header().last_offset().plus(1);
    assert_eq!(run(&log, (MIN, MAX), (&[], &[]), 256).1.overlap(next_base), None);
    let mut start = 0;
    for (number, batch) in batches.iter().enumerate() {
        let expected = (FilePosition(start as u64), batch.header().base_offset());
        // A byte of the base offset, and one of the last offset's delta.
        for (at, checksums_from) in [(5, MIN), (24, MAX)] {
            let mut damaged = log.clone();
            damaged[start + at] ^= 1;
            let scan = run(&damaged, (MIN, checksums_from), (&[], &[]), 256).1;
            let raised = scan.raised_batch(scan.damage().or(scan.overlap(next_base)).unwrap()).unwrap();
            assert_eq!((raised.position, raised.next_offset), expected, "byte {at} of batch {number}");
            assert!(!raised.begins_intact(&damaged[start..]) && raised.begins_intact(&log[start..]));
        }
        start += batch.bytes().len();
    }
}

#[test]
fn a_gap_before_a_torn_or_an_older_batch_is_no_raised_offset() {
    let (_, batches) = segment(&mut Random::new(4), 2);
    let far = batches[1].stamped(BASE.plus(5_000), LeaderEpoch(0));
    for tail in [&[0; 100], &batches[1].bytes()[..70], &batches[0].bytes()[..]] {
        let log = [&batches[0].bytes()[..], far.bytes(), tail].concat();
        let (_, scan, _) = run(&log, (MIN, MIN), (&[], &[]), 256);
        assert_eq!(scan.raised_batch(scan.damage().unwrap()), None);
    }
}

#[test]
fn only_the_first_batch_may_be_too_far_ahead_for_the_index() {
    let (_, batches) = segment(&mut Random::new(4), 2);
    let far = batches[1].stamped(BASE.plus(i64::from(i32::MAX) + 1), LeaderEpoch(0));
    assert_eq!(run(far.bytes(), (MIN, MIN), (&[], &[]), 256).0, ScanEnd::Whole);
    let log = [&batches[0].bytes()[..], far.bytes()].concat();
    assert_eq!(run(&log, (MIN, MIN), (&[], &[]), 256).0, ScanEnd::Damaged(DamageKind::OffsetOrder));
}

#[test]
fn messages_of_old_formats_are_walked_and_always_checked() {
    let mut log = Vec::new();
    for (offset, magic, value) in [(0, 0, None), (1, 1, Some(&[7; 300][..])), (5, 1, None), (6, 0, None)] {
        let timestamp = Timestamp(if magic == 0 { -1 } else { 5_000 - offset });
        let message = Message { offset: BASE.plus(offset), magic, attributes: 0, timestamp, key: None, value };
        assert!(message.write_to(&mut log));
    }
    for chunk_bytes in [1, 30, 100, log.len()] {
        let (end, scan, seen) = run(&log, (MIN, MAX), (&[], &[]), chunk_bytes);
        assert_eq!((end, scan.next_offset(), seen.len()), (ScanEnd::Whole, BASE.plus(7), 4));
        assert_eq!(scan.into_index().largest().timestamp, Timestamp(4_999));
    }
    assert_eq!(run(&log[..log.len() - 1], (MIN, MAX), (&[], &[]), 64).0, ScanEnd::Damaged(DamageKind::Torn));
    log[200] ^= 1;
    assert_eq!(run(&log, (MIN, MAX), (&[], &[]), 64).0, ScanEnd::Damaged(DamageKind::Checksum));
}

/// Four batches of one record and 2000 bytes each.
fn even_segment() -> Vec<u8> {
    let batch = |number| {
        let mut builder = BatchBuilder::new(BatchOptions { base_offset: BASE.plus(number), ..BatchOptions::default() });
        builder.append(Timestamp(5_000), None, Some(&[7; 1_930]), &[]);
        builder.build().unwrap().bytes().to_vec()
    };
    let log: Vec<u8> = (0..4).flat_map(batch).collect();
    assert_eq!(log.len(), 8_000);
    log
}

fn why_not_torn(scope: CrashScope, log: &[u8], offset_index: &[u8], is_last: bool) -> Option<NotTorn> {
    let damage = run(log, (MIN, MIN), (offset_index, &[]), 256).1.damage().expect("the log is damaged");
    let examined = &log[damage.position.0 as usize..][..damage.examined_bytes()];
    scope.why_not_torn(&damage, is_last, examined)
}

#[test]
fn only_what_the_crash_can_have_torn_is_truncated() {
    use PreviousRun::{OtherBoot, SameBoot, Stopped};
    let changed = |change: fn(&mut Vec<u8>)| {
        let mut log = even_segment();
        change(&mut log);
        log
    };
    // Each damage is in the third batch, which begins at byte 4000.
    for (name, log, is_left_by_a_kill) in [
        ("the file ends in the payload", changed(|log| log.truncate(5_000)), true),
        ("the file ends in the header", changed(|log| log.truncate(4_020)), true),
        ("zeros ahead", changed(|log| log[4_000..].fill(0)), true),
        ("the first sector was not written", changed(|log| log[4_000..4_096].fill(0)), true),
        ("a later sector was not written", changed(|log| log[4_608..5_120].fill(0)), true),
        ("a bit of the payload", changed(|log| log[5_000] ^= 1), false),
        ("an unknown magic", changed(|log| log[4_016] = 3), false),
        ("the magic of an old format", changed(|log| log[4_016] = 0), false),
        ("a length beyond the file", changed(|log| log[4_009] ^= 1), false),
        ("an offset that goes back", changed(|log| log[4_006] = 0), false),
    ] {
        let verdict = |previous, synced: i64, is_last| {
            why_not_torn(CrashScope::new(previous, BASE.plus(synced), Offset(0), None), &log, &[], is_last)
        };
        assert_eq!(verdict(Stopped, 2, true), Some(NotTorn::CleanStop), "{name}");
        assert_eq!(verdict(SameBoot, 2, true), (!is_left_by_a_kill).then_some(NotTorn::Written), "{name}");
        assert_eq!(verdict(SameBoot, 2, false), Some(NotTorn::Written), "{name}");
        assert_eq!((verdict(OtherBoot, 2, true), verdict(OtherBoot, 2, false)), (None, None), "{name}");
        for previous in [SameBoot, OtherBoot] {
            assert_eq!(verdict(previous, 3, true), Some(NotTorn::Synced(BASE.plus(3))), "{name}");
        }
    }
}

#[test]
fn a_write_was_finished_if_the_index_lists_a_later_batch() {
    let mut log = even_segment();
    let index = run(&log, (MIN, MIN), (&[], &[]), 256).1.into_index();
    log[4_608..5_120].fill(0);
    let scope = CrashScope::new(PreviousRun::SameBoot, Offset(0), Offset(0), None);
    assert_eq!(why_not_torn(scope, &log, index.offsets().bytes(), true), Some(NotTorn::Written));
}

#[test]
fn a_loss_of_power_may_damage_deleted_records_and_those_that_a_follower_truncates() {
    let log = &even_segment()[..5_000];
    let scope =
        |log_start, high_watermark| CrashScope::new(PreviousRun::OtherBoot, BASE.plus(4), log_start, high_watermark);
    assert_eq!(why_not_torn(scope(BASE.plus(4), None), log, &[], true), None);
    assert_eq!(why_not_torn(scope(BASE, Some(BASE.plus(2))), log, &[], true), None);
    assert_eq!(why_not_torn(scope(BASE, Some(BASE.plus(3))), log, &[], true), Some(NotTorn::Synced(BASE.plus(3))));
}

#[test]
fn a_gap_between_segments_is_a_loss_only_after_a_loss_of_power() {
    let is_lost = |previous, end, next_base| {
        let scope = CrashScope::new(previous, Offset(50), Offset(0), None);
        scope.has_lost_batches(Offset(10), Offset(end), Offset(next_base))
    };
    assert!(is_lost(PreviousRun::OtherBoot, 60, 70));
    assert!(is_lost(PreviousRun::OtherBoot, 10, 70));
    assert!(is_lost(PreviousRun::OtherBoot, 60, 3_000_000_000));
    assert!(!is_lost(PreviousRun::OtherBoot, 70, 70));
    assert!(!is_lost(PreviousRun::OtherBoot, 40, 50), "below the recovery point");
    assert!(!is_lost(PreviousRun::OtherBoot, 10, 3_000_000_000), "a replica has skipped the offsets");
    assert!(!is_lost(PreviousRun::SameBoot, 60, 70) && !is_lost(PreviousRun::Stopped, 60, 70));
}

#[test]
fn compaction_explains_no_gap_of_a_replica_above_its_checkpoints() {
    let scope =
        |point, high_watermark| CrashScope::new(PreviousRun::OtherBoot, Offset(point), Offset(5), high_watermark);
    let replica = scope(50, Some(Offset(50)));
    assert!(replica.may_be_compacted(Offset(50)) && !replica.may_be_compacted(Offset(51)));
    assert!(replica.with_cleaned_to(Some(Offset(51))).may_be_compacted(Offset(51)));
    assert!(scope(5, Some(Offset(50))).may_be_compacted(Offset(51)), "the recovery point may have been lost");
    assert!(scope(50, None).may_be_compacted(Offset(51)), "no other replica has the records behind the gap");
}

#[test]
fn a_scan_from_an_index_entry_gives_what_a_whole_one_does() {
    for seed in 0..50 {
        let mut random = Random::new(seed);
        let (log, batches) = segment(&mut random, 15);
        let (_, whole, _) = run(&log, (MIN, MIN), (&[], &[]), 256);
        let next_offset = whole.next_offset();
        let whole = whole.into_index();
        let mut index = whole.clone();
        index.finish();
        let (offsets, times) = (index.offsets().bytes().to_vec(), index.times().bytes().to_vec());
        let from = batches[random.below(batches.len())].header().base_offset();
        for from in [from, MAX] {
            let (end, part, seen) = run(&log, (from, MIN), (&offsets, &times), 256);
            assert_eq!(end, ScanEnd::Whole);
            assert_eq!(part.next_offset(), next_offset);
            assert!(seen.len() <= batches.len() && seen.first().unwrap().0.base_offset() <= from);
            let part = part.into_index();
            assert_eq!(part.offsets().bytes(), whole.offsets().bytes());
            assert_eq!(part.times().bytes(), whole.times().bytes());
            assert_eq!(part.largest(), whole.largest());
        }
    }
}

#[test]
fn a_wrong_index_entry_is_found_out() {
    let (log, _) = segment(&mut Random::new(5), 15);
    let (_, whole, _) = run(&log, (MIN, MIN), (&[], &[]), 256);
    let index = whole.into_index();
    let mut offsets = index.offsets().bytes().to_vec();
    let last = offsets.len() - 1;
    offsets[last] ^= 1;
    assert_eq!(run(&log, (MAX, MIN), (&offsets, index.times().bytes()), 256).0, ScanEnd::WrongIndex);
    offsets[last] ^= 1;
    offsets[last - 4] ^= 1;
    assert_eq!(run(&log, (MAX, MIN), (&offsets, index.times().bytes()), 256).0, ScanEnd::WrongIndex);
}

#[test]
fn producers_come_back_from_a_snapshot_and_the_batches_behind_it() {
    for seed in 0..50 {
        let mut random = Random::new(seed);
        let (log, batches) = segment(&mut random, 12);
        let mut whole = ProducerStates::new();
        let boundary = batches[random.below(batches.len())].header().base_offset();
        let mut snapshot = whole.to_snapshot();
        for (header, marker) in run(&log, (MIN, MIN), (&[], &[]), 256).2 {
            if header.base_offset() == boundary {
                snapshot = whole.to_snapshot();
            }
            whole.replay(&header, marker);
        }
        let mut resumed = ProducerStates::from_snapshot(&snapshot, boundary).unwrap();
        let mut only_behind = resumed.clone();
        for (header, marker) in run(&log, (MIN, MIN), (&[], &[]), 256).2 {
            resumed.replay(&header, marker);
            if header.base_offset() >= boundary {
                only_behind.replay(&header, marker);
            }
        }
        assert_eq!(resumed, only_behind, "batches that the snapshot knows are passed over");
        assert_eq!(resumed.to_snapshot(), whole.to_snapshot());
    }
}
