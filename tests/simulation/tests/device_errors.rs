//! A device fails briefly during a read or a directory sync, with crashes before and after.

use corelane_simulation::case::{Case, CrashAt, run_all};
use corelane_simulation::disk::{Crash, Faults};
use corelane_simulation::plans::{DIRECT, changing_life, engine_of, short_life};
use corelane_simulation::workload::Way;

use crate::chosen;

const SEED: u64 = 1;

fn check(cases: &[Case]) {
    let outcome = run_all(cases);
    assert!(outcome.failures.is_empty(), "{}", outcome.summary());
    assert!(outcome.crashes as usize >= cases.len() / 2, "{} of {} cases crash", outcome.crashes, cases.len());
}

/// A few reads fail in the process that starts after a crash. It must not take an unreadable log for one that has
/// ended. Neither must the next process, if this one stops before it could read the log.
#[test]
#[ignore = "slow: tests/run --wide"]
fn a_start_that_cannot_read_a_log_loses_nothing_of_it() {
    let mut cases = Vec::new();
    for (seed, crash) in (SEED..SEED + 4).flat_map(|seed| [(seed, Crash::Kill), (seed, Crash::PowerLoss)]) {
        let case = short_life(seed).with(engine_of(seed));
        let points = case.run().points;
        for part in [75, 99] {
            let crashes = vec![CrashAt { point: points * part / 100, crash }];
            let case = Case { crashes, ..case.clone() };
            let reads = case.run().reads;
            for failing in (reads[0]..reads[1].min(reads[0] + READS)).step_by(3) {
                let mut case = case.clone();
                case.plan.disk_fails = true;
                case.faults = Faults { failing_read: Some(failing), failing_reads: 40, ..Faults::default() };
                cases.push(case);
            }
        }
    }
    check(&chosen::some(cases));
}

/// The approximate number of reads with which a start recovers its few partitions.
const READS: u64 = 36;

/// A write to a strict topic fails while a sync of earlier writes is in flight. The reopened log must not report a
/// lower end than readers have already seen.
#[test]
#[ignore = "slow: tests/run --wide"]
fn what_readers_see_of_a_log_does_not_shrink_when_it_is_opened_again() {
    let mut cases = Vec::new();
    for seed in SEED..SEED + 40 {
        for failing in WRITES_BEFORE..WRITES_BEFORE + WRITES {
            let mut case = short_life(seed).with(engine_of(seed));
            case.plan.topics.retain(|topic| topic.name == "strict");
            case.plan.producers = vec![(("strict", 0), Way::Idempotent); 3];
            case.plan.batches = 8;
            case.plan.fetch_sessions = true;
            case.plan.disk_fails = true;
            case.faults = Faults { failing_write: Some(failing), ..Faults::default() };
            cases.push(case);
        }
    }
    let outcome = run_all(&cases);
    assert!(outcome.failures.is_empty(), "{}", outcome.summary());
}

/// The approximate number of writes before the producers begin. Each case fails one of the next `WRITES`.
const WRITES_BEFORE: u64 = 34;
const WRITES: u64 = 6;

/// If the sync of a directory fails, a loss of power may remove its entries. Nothing that depends on them may be
/// acknowledged: the folder of a new or deleted topic, or the segments of a log.
#[test]
#[ignore = "slow: tests/run --wide"]
fn what_a_failed_sync_of_a_directory_left_open_is_not_promised() {
    let mut cases = Vec::new();
    for life in [short_life(SEED), changing_life(SEED), changing_life(SEED + 1).with(DIRECT)] {
        for failing in 0.. {
            let mut case = life.clone();
            case.plan.disk_fails = true;
            case.faults = Faults { failing_directory_sync: Some(failing), ..Faults::default() };
            let Some(failed_at) = case.run().failed_at else { break };
            cases.extend(chosen::sample(failed_at + 1..failed_at + POWER_POINTS, 89, 29).map(|point| {
                let crashes = vec![CrashAt { point, crash: Crash::PowerLoss }];
                Case { crashes, ..case.clone() }
            }));
        }
    }
    assert!(cases.len() > 150, "{} cases", cases.len());
    check(&chosen::some(cases));
}

/// Power is lost within this many disk points after the failure.
const POWER_POINTS: u64 = 180;
