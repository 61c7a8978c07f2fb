//! The cases that short random histories miss: the limits at their real sizes, and rare coincidences.

use corelane_core::base::BrokerEpoch;
use corelane_core::limits::{HANDOVER_RECORDS_MAX, SHARE_FILTERED_BYTES_MAX, SHARE_OPENED_BYTES_MAX};
use corelane_core::record::Codec;

use super::leader::{Fetch, Leader, holder};
use super::log::{Form, LogRecord};
use super::*;

const ORDERED: DeliverySettings = DeliverySettings { is_ordered: true, ..PLAIN };
const BACKING_OFF: DeliverySettings = DeliverySettings { backoff_ms: 1_000, ..PLAIN };

fn record(key: usize) -> LogRecord {
    LogRecord { key: Some(key.to_be_bytes().into()), ..LogRecord::default() }
}

fn filled(settings: DeliverySettings, records: usize, key_of: fn(usize) -> usize) -> Leader {
    let mut leader = Leader::new(settings, records, 0);
    for first in (0..records).step_by(700) {
        let offsets = first..records.min(first + 700);
        leader.log.append(Form::Current, Codec::None, offsets.map(key_of).map(record).collect());
    }
    leader
}

/// Works until nothing is ready, and returns the delivered offsets.
fn work(leader: &mut Leader, fails: fn(usize) -> bool) -> Vec<usize> {
    let limits = AcquireLimits { records_max: 500, range_length: 500, is_strict: false, is_first: true };
    let (fetch, mut delivered) =
        (Fetch { holder: holder("a"), limits, bytes_max: SHARE_FILTERED_BYTES_MAX }, Vec::new());
    // An ordered record is stuck in its lock, and another in its pause.
    let failure = if leader.machine.settings.is_ordered { AcknowledgeType::Renew } else { AcknowledgeType::Release };
    while let Some(promised) = leader.next_offset() {
        let opened = leader.begin_fetch(&fetch);
        let ranges = leader.end_fetch(&fetch, opened);
        assert_ne!(leader.next_offset(), Some(promised), "the server spins");
        assert!(leader.machine.window.count(Kind::Open) <= 10_000);
        for offset in ranges.iter().flat_map(|range| indexes(&range.offsets)) {
            leader.acknowledge("a", offset, if fails(offset) { failure } else { AcknowledgeType::Accept });
            delivered.push(offset);
        }
        leader.coordinator.write(&leader.machine.begin_write(LeaderEpoch(0)));
        leader.machine.end_write(true);
    }
    delivered
}

#[test]
fn thirty_thousand_records_pass_a_stuck_one() {
    for settings in [ORDERED, BACKING_OFF] {
        let mut leader = filled(settings, 30_001, |offset| if offset == 0 { 0 } else { 1 + offset % 900 });
        assert_eq!(work(&mut leader, |offset| offset == 0).len(), 30_001);
        assert!(leader.coordinator.range_count() <= 2 && leader.machine.weight() < 10);
        leader.load(None);
        leader.pass_time(1_200);
        assert_eq!(work(&mut leader, |_| false), [0]);
        assert_eq!(leader.coordinator.read().start, leader.log.end());
    }
}

#[test]
fn ten_thousand_records_of_a_stuck_key_stop_the_partition_until_it_goes_on() {
    let mut leader = filled(ORDERED, 10_010, |offset| offset.saturating_sub(9_999));
    assert_eq!(work(&mut leader, |_| true), [0]);
    let waits = leader.machine.waits(leader.log.end());
    assert_eq!((waits.is_full, waits.open, waits.behind_key), (true, 10_000, 9_999));
    let Blocker { cause, offset, holder, behind, .. } = waits.blocker.unwrap();
    assert_eq!((cause, offset, holder, behind), (WaitCause::Lock, Offset(0), Some("a".into()), 10_009));
    leader.pass_time(PLAIN.lock_ms);
    assert_eq!(work(&mut leader, |offset| offset == 1), Vec::from_iter((0..2).chain(10_000..10_010)));
}

#[test]
fn after_a_load_a_key_does_not_wait_for_the_backlog_of_another() {
    let mut leader = filled(ORDERED, 3_502, |offset| offset / 3_500);
    assert_eq!(work(&mut leader, |offset| offset != 3_500), [0, 3_500, 3_501]);
    leader.load(None);
    let delivered = work(&mut leader, |_| false);
    assert!(delivered[..5].contains(&3_501), "{:?}", delivered.iter().position(|offset| *offset == 3_501));
}

#[test]
fn pauses_between_finished_records_store_at_most_twenty_thousand_ranges() {
    let mut leader = filled(BACKING_OFF, 21_000, |_| 0);
    assert_eq!(work(&mut leader, |offset| offset % 2 == 0).len(), 19_999);
    assert_eq!(leader.coordinator.range_count(), 19_999);
    leader.load(None);
    leader.pass_time(999);
    assert_eq!(leader.next_offset(), None);
    leader.pass_time(201);
    assert!(work(&mut leader, |_| false).into_iter().eq((0..19_999).step_by(2).chain(19_999..21_000)));
}

#[test]
fn a_batch_of_too_many_records_or_bytes_is_opened_in_parts() {
    for (count, value_bytes) in [(10_500, 0), (24, 500_000)] {
        let mut leader = Leader::new(ORDERED, count, 0);
        let records = (0..count).map(|key| LogRecord { value: Some(vec![0; value_bytes]), ..record(key) });
        leader.log.append(Form::Current, Codec::Zstd, records.collect());
        let opening = leader.machine.next_opening(1).unwrap();
        let (listed, stored) = leader.log.read(&opening.needed, true, 1);
        let opened = opening.open(&listed, stored);
        assert!(opened.records.len() <= 10_000);
        leader.machine.learn(opened);
        assert!(leader.machine.cached_bytes() <= SHARE_OPENED_BYTES_MAX + SHARE_FILTERED_BYTES_MAX as u64);
        assert!(work(&mut leader, |_| false).into_iter().eq(0..count));
    }
}

#[test]
fn a_ration_is_a_share_of_the_ready_and_locked_records() {
    let mut leader = filled(ORDERED, 500, |offset| offset % 100);
    work(&mut leader, |_| true);
    assert_eq!([0, 1, 10, 200].map(|sessions| leader.machine.ration(sessions, true)), [100, 100, 10, 1]);
    leader.machine.settings.locks_max = 100;
    assert_eq!([false, true].map(|fetches_ahead| leader.machine.ration(10, fetches_ahead)), [10, 5]);
}

#[test]
fn records_from_before_and_after_a_delete_horizon_keep_their_timestamps() {
    let mut leader = filled(ORDERED, 3, |offset| offset);
    work(&mut leader, |_| true);
    leader.log.rewrite(0, Timestamp(5_000));
    leader.machine.shed(1);
    // The first round reads the last record again, and the second sends all three together.
    for _ in 0..2 {
        leader.pass_time(PLAIN.lock_ms);
        assert_eq!(work(&mut leader, |_| true), [0, 1, 2]);
    }
}

#[test]
fn a_takeover_holds_all_keys_only_if_compaction_has_removed_one_of_its_records() {
    for (is_compacted, during, after) in [(false, &[3][..], [0, 1, 2]), (true, &[], [1, 2, 3])] {
        let mut leader = filled(ORDERED, 4, |offset| if offset == 2 { 0 } else { offset });
        leader.log.records[0].is_compacted = is_compacted;
        leader.log.rewrite(0, Timestamp(0));
        leader.load(Some(Takeover { since: leader.now, end: Offset(2) }));
        leader.pass_time(PLAIN.takeover_ms - 1);
        assert_eq!(work(&mut leader, |_| false), during);
        leader.pass_time(1);
        assert_eq!(work(&mut leader, |_| false), after);
    }
}

#[test]
fn records_behind_a_removed_one_wait_until_its_end_is_stored() {
    for is_compacted in [false, true] {
        let mut leader = filled(ORDERED, 2, |_| 0);
        // This write is too early to store the removal.
        leader.machine.begin_write(LeaderEpoch(0));
        leader.log.records[0].is_compacted = is_compacted;
        leader.log.rewrite(0, Timestamp(0));
        leader.log.start = Offset((!is_compacted).into());
        leader.follow_log();
        let limits = AcquireLimits { records_max: 2, range_length: 2, is_strict: false, is_first: true };
        let fetch = Fetch { holder: holder("a"), limits, bytes_max: SHARE_FILTERED_BYTES_MAX };
        let opened = leader.begin_fetch(&fetch);
        assert_eq!(leader.end_fetch(&fetch, opened), []);
        for is_stored in [true, false] {
            leader.machine.end_write(is_stored);
            assert_eq!(leader.next_offset(), None);
            assert!(leader.machine.has_changes());
            assert_eq!(leader.machine.begin_write(LeaderEpoch(0)).start, Offset(1));
            assert_eq!(leader.next_offset(), None);
        }
        leader.machine.end_write(true);
        assert_eq!(work(&mut leader, |_| false), [1]);
    }
}

#[test]
fn a_change_to_read_committed_during_a_read_hides_its_aborted_records() {
    let mut leader = Leader::new(DeliverySettings { committed_only: false, ..ORDERED }, 2, 0);
    leader.log.append(Form::Aborted, Codec::None, vec![record(0)]);
    leader.log.append(Form::Current, Codec::None, vec![record(0)]);
    let opening = leader.machine.next_opening(1).unwrap();
    let (listed, stored) = leader.log.read(&opening.needed, false, usize::MAX);
    leader.machine.set_settings(ORDERED, leader.now);
    leader.machine.learn(opening.open(&listed, stored));
    assert_eq!(work(&mut leader, |_| false), [1]);
}

fn inherit(leader: &mut Leader, outstanding: &Outstanding) {
    let whole = Takeover { since: leader.now, end: leader.log.end() };
    let handover = outstanding.handover(LeaderEpoch(1), BrokerEpoch::NONE, leader.now);
    leader.machine.inherit(&handover, whole, None, leader.now);
    leader.follow_log();
}

fn hand_over(leader: &mut Leader) -> Outstanding {
    let outstanding = leader.machine.outstanding(leader.now).unwrap();
    leader.load(Some(Takeover { since: leader.now, end: leader.log.end() }));
    inherit(leader, &outstanding);
    outstanding
}

/// A worker holds offset 0. Offset 1 has its key, and offset 2 has another.
fn with_slow_worker() -> Leader {
    let mut leader = filled(ORDERED, 3, |offset| offset / 2);
    let limits = AcquireLimits { records_max: 1, range_length: 1, is_strict: true, is_first: true };
    let fetch = Fetch { holder: holder("slow"), limits, bytes_max: SHARE_FILTERED_BYTES_MAX };
    let opened = leader.begin_fetch(&fetch);
    assert_eq!(leader.end_fetch(&fetch, opened).len(), 1);
    leader
}

#[test]
fn handovers_hold_only_locked_keys_and_neither_lengthen_their_wait_nor_count_a_delivery() {
    let mut leader = with_slow_worker();
    leader.machine.settings.delivery_count_max = 1;
    hand_over(&mut leader);
    assert_eq!(work(&mut leader, |_| false), [2]);
    assert_eq!(leader.machine.waits(leader.log.end()).blocker.unwrap().cause, WaitCause::Takeover);
    leader.pass_time(PLAIN.takeover_ms - 1);
    hand_over(&mut leader);
    assert!(work(&mut leader, |_| false).is_empty());
    leader.pass_time(1);
    assert_eq!(work(&mut leader, |_| false), [0, 1]);
}

#[test]
fn a_late_acknowledgement_of_the_holder_frees_its_key() {
    let mut leader = with_slow_worker();
    let mut outstanding = hand_over(&mut leader);
    let batch =
        |kind: AcknowledgeType| [AcknowledgementBatch { first: Offset(0), last: Offset(0), types: vec![kind as i8] }];
    assert!(!outstanding.acknowledge("other", &batch(AcknowledgeType::Accept)));
    assert!(!outstanding.acknowledge("slow", &batch(AcknowledgeType::Renew)));
    assert!(outstanding.acknowledge("slow", &batch(AcknowledgeType::Accept)));
    inherit(&mut leader, &outstanding);
    assert_eq!(work(&mut leader, |_| false), [0, 2, 1]);
}

#[test]
fn an_inherited_record_that_the_log_has_lost_holds_all_keys() {
    for is_compacted in [false, true] {
        let mut leader = with_slow_worker();
        leader.log.records[0].is_compacted = is_compacted;
        leader.log.rewrite(0, Timestamp(0));
        leader.log.start = Offset((!is_compacted).into());
        hand_over(&mut leader);
        assert!(work(&mut leader, |_| false).is_empty());
        leader.pass_time(PLAIN.takeover_ms);
        leader.follow_log();
        leader.coordinator.write(&leader.machine.begin_write(LeaderEpoch(0)));
        leader.machine.end_write(true);
        assert_eq!(work(&mut leader, |_| false), [1, 2]);
    }
}

#[test]
fn too_many_locks_become_a_takeover_and_the_next_handover_passes_its_rest_on() {
    let mut leader = filled(ORDERED, HANDOVER_RECORDS_MAX + 1, |offset| offset);
    work(&mut leader, |_| true);
    hand_over(&mut leader);
    leader.pass_time(PLAIN.takeover_ms - 1);
    hand_over(&mut leader);
    assert!(work(&mut leader, |_| false).is_empty());
    leader.pass_time(1);
    assert_eq!(work(&mut leader, |_| false).len(), HANDOVER_RECORDS_MAX + 1);
}
