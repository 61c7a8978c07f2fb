//! The history of a partition against a naive model, and the decisions of its leader.

use proptest::prelude::*;

use super::expiry::{Expiry, TieredLog};
use super::history::{Lineage, Readable, RemoteHistory};
use super::log_start::RecordedStart;
use super::segment::SegmentState::{self, CopyFinished, CopyStarted, DeletionFinished, DeletionStarted};
use super::segment::{RemoteSegment, SegmentChange};
use crate::base::{LeaderEpoch, NodeId, Offset, Timestamp, Uuid};
use crate::limits::REMOTE_UNFINISHED_COPY_MS_MAX;
use crate::log::epochs::{EpochEntry, LeaderEpochs};
use crate::log::retention::{LogEnds, RetainedSegment, RetentionRules};

fn epochs(entries: &[(i32, i64)]) -> LeaderEpochs {
    let mut epochs = LeaderEpochs::default();
    for (epoch, start) in entries {
        epochs.assign(LeaderEpoch(*epoch), Offset(*start));
    }
    epochs
}

/// Each record has 10 bytes, and its offset as its timestamp.
fn segment(id: u8, start: i64, end: i64, epochs: &[(i32, i64)]) -> RemoteSegment {
    let entry = |(epoch, start): &(i32, i64)| EpochEntry { epoch: LeaderEpoch(*epoch), start_offset: Offset(*start) };
    RemoteSegment {
        id: Uuid([id; 16]),
        start: Offset(start),
        end: Offset(end),
        max_timestamp: Timestamp(end - 1),
        broker: NodeId(1),
        event_time: Timestamp(0),
        epochs: epochs.iter().map(entry).collect(),
        bytes: (end - start).unsigned_abs() * 10,
        custom_metadata: None,
        state: CopyStarted,
        has_no_aborts: true,
    }
}

fn add(history: &mut RemoteHistory, segment: &RemoteSegment, states: &[SegmentState]) {
    assert!(history.apply(SegmentChange::Add(segment.clone())));
    for state in states {
        assert!(history.apply(segment.update(*state, NodeId(1), Timestamp(0))));
    }
}

/// Finished copies of epoch 0, whose ids are their numbers.
fn finished(ranges: &[(i64, i64)]) -> RemoteHistory {
    let mut history = RemoteHistory::default();
    for (id, (start, end)) in (0..).zip(ranges) {
        add(&mut history, &segment(id, *start, *end, &[(0, *start)]), &[CopyFinished]);
    }
    history
}

/// The log ends at 50, and its local segments have ten records each.
fn log(local_start: i64, bytes_max: Option<u64>, age_max_ms: Option<i64>) -> TieredLog {
    let local =
        |base| RetainedSegment { base_offset: Offset(base), bytes: 100, largest_timestamp: Timestamp(base + 9) };
    TieredLog {
        leader_epoch: LeaderEpoch(0),
        epochs: epochs(&[(0, 0)]),
        ends: LogEnds { log_start: Offset(0), high_watermark: Offset(50), log_end: Offset(50) },
        local_start: Offset(local_start),
        segments: (local_start..50).step_by(10).map(local).collect(),
        retention: RetentionRules { deletes: true, bytes_max, age_max_ms },
    }
}

fn outcome(expiry: &Expiry) -> (i64, Vec<u8>) {
    (expiry.log_start.0, expiry.deletions.iter().map(|segment| segment.id.0[0]).collect())
}

#[test]
fn invalid_steps_are_dropped() {
    let mut history = RemoteHistory::default();
    let first = segment(1, 0, 10, &[(0, 0)]);
    let update = |state| first.update(state, NodeId(1), Timestamp(0));
    assert!(!history.apply(update(CopyFinished)));
    add(&mut history, &first, &[CopyFinished, CopyFinished]);
    assert!(!history.apply(SegmentChange::Add(first.clone())) && !history.apply(update(DeletionFinished)));
    assert!(history.apply(update(DeletionStarted)) && !history.apply(update(CopyFinished)));
    assert!(history.apply(update(DeletionFinished)) && history.is_empty());
}

#[test]
fn bytes_that_are_in_both_tiers_or_in_two_copies_count_once() {
    let history = finished(&[(0, 10), (10, 20), (15, 30), (30, 40)]);
    assert_eq!(outcome(&log(10, Some(401), None).expiry(&history, Timestamp(0))), (0, vec![]));
    assert_eq!(outcome(&log(10, Some(400), None).expiry(&history, Timestamp(0))), (10, vec![0]));
}

#[test]
fn records_without_a_copy_expire_too() {
    let history = finished(&[(0, 10)]);
    assert_eq!(outcome(&log(10, None, Some(100)).expiry(&history, Timestamp(130))), (30, vec![0]));
    assert_eq!(outcome(&log(10, None, Some(100)).expiry(&history, Timestamp(500))), (50, vec![0]));
}

#[test]
fn only_a_recorded_deletion_raises_the_start_over_a_gap() {
    let mut history = finished(&[(10, 20)]);
    let expiry = log(20, None, None).expiry(&history, Timestamp(0));
    assert_eq!((outcome(&expiry), expiry.gap), ((0, vec![]), Some((Offset(0), Offset(10)))));
    add(&mut history, &segment(9, 0, 10, &[(0, 0)]), &[CopyFinished, DeletionStarted, DeletionFinished]);
    let expiry = log(20, None, None).expiry(&history, Timestamp(0));
    assert_eq!((outcome(&expiry), expiry.gap), ((10, vec![]), None));
}

#[test]
fn segments_of_a_lost_election_stay_until_they_expire() {
    let mut history = finished(&[(0, 10)]);
    add(&mut history, &segment(7, 10, 90, &[(1, 10)]), &[CopyFinished]);
    let mut log =
        TieredLog { leader_epoch: LeaderEpoch(2), epochs: epochs(&[(0, 0), (2, 10)]), ..log(10, None, Some(100)) };
    log.segments.iter_mut().for_each(|segment| segment.largest_timestamp = Timestamp(1_000));
    let expiry = log.expiry(&history, Timestamp(189));
    assert_eq!((outcome(&expiry), expiry.diverged_segments), ((10, vec![0]), 1));
    assert_eq!(outcome(&log.expiry(&history, Timestamp(190))), (10, vec![0, 7]));
}

#[test]
fn a_deposed_leader_deletes_nothing() {
    let mut history = finished(&[(0, 10)]);
    add(&mut history, &segment(7, 50, 60, &[(1, 50)]), &[]);
    assert_eq!(outcome(&log(10, Some(0), Some(0)).expiry(&history, Timestamp(500))), (0, vec![]));
    assert_eq!(outcome(&Expiry::of_all(&history, LeaderEpoch(0), Offset(10))), (10, vec![]));
    assert_eq!(outcome(&Expiry::of_all(&history, LeaderEpoch(1), Offset(10))), (10, vec![0, 7]));
}

#[test]
fn an_unfinished_copy_goes_once_it_is_old_and_replaced() {
    let mut history = finished(&[(0, 10)]);
    add(&mut history, &segment(7, 0, 10, &[(0, 0)]), &[]);
    add(&mut history, &segment(8, 10, 20, &[(0, 10)]), &[]);
    let at = |ms| outcome(&log(10, None, None).expiry(&history, Timestamp(ms)));
    assert_eq!(at(REMOTE_UNFINISHED_COPY_MS_MAX), (0, vec![]));
    assert_eq!(at(REMOTE_UNFINISHED_COPY_MS_MAX + 1), (0, vec![7]));
}

proptest! {
    /// The other log shares ours up to `fork`. The model compares the epochs record by record.
    #[test]
    fn a_copy_is_found_exactly_for_the_records_that_it_shares(
        starts in prop::collection::btree_set(1i64..60, 0..5),
        fork in 0i64..70,
        copies in prop::collection::vec((0i64..60, 1i64..25, any::<bool>(), any::<bool>()), 0..10),
    ) {
        let entries: Vec<(i32, i64)> = (0..).zip([0].into_iter().chain(starts)).collect();
        let ours = epochs(&entries);
        let mut theirs = ours.clone();
        theirs.assign(LeaderEpoch(50), Offset(fork));
        let mut history = RemoteHistory::default();
        let mut copied = [false; 90];
        for (id, (start, count, is_ours, is_finished)) in (0..).zip(copies) {
            let source = if is_ours { &ours } else { &theirs };
            let epochs = source.within(Offset(start), Offset(start + count));
            let states = [CopyFinished];
            add(&mut history, &RemoteSegment { epochs, ..segment(id, start, start + count, &[]) }, &states[..usize::from(is_finished)]);
            for offset in (start..start + count).filter(|offset| is_finished && *offset < 60 && (is_ours || *offset < fork)) {
                copied[usize::try_from(offset).unwrap()] = true;
            }
        }
        let lineage = Lineage { epochs: &ours, end: Offset(60) };
        for (offset, is_copied) in (0..).zip(copied) {
            let rest = || (0..).zip(copied).skip_while(move |(other, _)| *other < offset);
            prop_assert_eq!(history.find(Offset(offset), lineage).is_some(), is_copied);
            prop_assert_eq!(Some(history.copied_to(Offset(offset), lineage).0), rest().find(|it| !it.1).map(|it| it.0));
            prop_assert_eq!(history.first_copied(Offset(offset), lineage).map(|it| it.0), rest().find(|it| it.1).map(|it| it.0));
        }
    }
}

#[test]
fn a_recorded_start_outlives_its_segment_and_hides_no_record_of_a_later_leader() {
    let mut history = finished(&[(0, 10)]);
    let start = |history: &RemoteHistory, id| {
        let segment = history.segments().find(|segment| segment.id == Uuid([id; 16])).unwrap().clone();
        history.start_behind(&Readable { end: segment.end, segment }).0
    };
    let record = |history: &mut RemoteHistory, id, epoch, offset| {
        let start = RecordedStart { epoch: LeaderEpoch(epoch), offset: Offset(offset) };
        assert!(history.apply(start.update(history.get(Uuid([id; 16])).unwrap(), NodeId(1), Timestamp(0)).unwrap()));
    };
    record(&mut history, 0, 1, 15);
    // A retry of an earlier deletion.
    record(&mut history, 0, 1, 12);
    add(&mut history, &segment(1, 10, 20, &[(0, 10), (1, 18)]), &[CopyFinished]);
    for state in [DeletionStarted, DeletionFinished] {
        assert!(history.apply(segment(0, 0, 10, &[(0, 0)]).update(state, NodeId(1), Timestamp(0))));
    }
    assert_eq!(start(&history, 1), 15);

    // An unclean winner uses the offsets from 11 on again.
    add(&mut history, &segment(2, 10, 14, &[(0, 10), (2, 11)]), &[CopyFinished]);
    assert_eq!(start(&history, 2), 10);
    record(&mut history, 2, 2, 13);
    assert_eq!(start(&history, 2), 13);
}
