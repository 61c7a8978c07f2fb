//! A short run of the broker, interrupted at every disk point by a kill and by a loss of power.
//! `chosen` has the variables that select one of them.

use corelane_simulation::case::{Case, CrashAt, run_all};
use corelane_simulation::disk::{Crash, Planted};
use corelane_simulation::machine::Machine;
use corelane_simulation::plans::{
    DIRECT, INLINE, changing_life, compacted_life, life_in_blocks, short_life, wide_life,
};

use crate::chosen::{base_seed, crash_at_every_nth_point, crash_at_every_point};

const SEED: u64 = 1;
/// The number of seeds that are searched for a rare event.
const SEEDS_TRIED: u64 = 10;

fn check(life: &Case, crash: Crash) {
    check_exactly(&Case { seed: life.seed + base_seed(), ..life.clone() }, crash);
}

fn check_exactly(life: &Case, crash: Crash) {
    let outcome = run_all(&crash_at_every_point(life, crash));
    assert!(outcome.failures.is_empty(), "{}", outcome.summary());
}

#[test]
fn without_a_crash_everything_is_left() {
    let report = short_life(SEED).run();
    assert!(report.violations.is_empty(), "{report}");
    assert!(report.records >= 15, "every producer has its batches in: {} records", report.records);
    assert!(report.points > 300, "{} points", report.points);
    assert_eq!(report.processes, 1);
}

#[test]
fn a_kill_at_every_point() {
    check(&short_life(SEED), Crash::Kill);
}

#[test]
fn a_loss_of_power_at_every_point() {
    check(&short_life(SEED), Crash::PowerLoss);
}

#[test]
fn direct_appends_with_a_crash_at_every_point() {
    let life = short_life(SEED).with(DIRECT);
    assert_eq!(life.run().journal.frames, 0);
    check(&life, Crash::Kill);
    check(&life, Crash::PowerLoss);
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn appends_into_the_page_cache_with_a_kill_at_every_point() {
    let life = short_life(SEED).with(INLINE);
    let report = life.run();
    assert!(report.violations.is_empty(), "{report}");
    assert_ne!(report.trace, short_life(SEED).run().trace, "nothing went another way");
    check(&life, Crash::Kill);
}

#[test]
fn appends_into_a_block_that_is_there_after_a_kill_at_every_point() {
    check(&life_in_blocks(SEED), Crash::Kill);
}

#[test]
fn appends_into_the_page_cache_with_a_loss_of_power_at_every_point() {
    check(&short_life(SEED).with(INLINE), Crash::PowerLoss);
}

fn segments_of(machine: &Machine, folder: &str) -> usize {
    machine.names(format!("/data/corelane/{folder}")).iter().filter(|name| name.ends_with(".log")).count()
}

/// Each topic got four batches, and each batch began a segment.
fn has_put_segments_together(machine: &Machine) {
    for folder in ["compacted-0", "compacted-strict-0"] {
        let segments = segments_of(machine, folder);
        assert!((2..4).contains(&segments), "{segments} segments in {folder}");
    }
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn logs_that_are_cleaned_with_a_kill_at_every_point() {
    // The seed sets the disk's speed, and so whether the cleaner reaches both topics before the stop.
    let is_cleaned = |seed: &u64| {
        let life = Case { tamper: Some(has_put_segments_together), ..compacted_life(*seed) };
        life.run().violations.is_empty()
    };
    let seed = (SEED..SEED + SEEDS_TRIED).find(is_cleaned).expect("a life in which both topics are cleaned");
    check_exactly(&compacted_life(seed), Crash::Kill);
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn logs_that_are_cleaned_with_a_loss_of_power_at_every_point() {
    check(&compacted_life(SEED), Crash::PowerLoss);
}

/// Folders that are created together share one sync of their parent directory.
#[test]
#[ignore = "slow: tests/run --wide"]
fn partitions_that_are_made_together_with_a_loss_of_power_at_every_point() {
    check(&wide_life(SEED), Crash::PowerLoss);
}

/// A topic is created, grown, deleted and created again, with acks=0 records and fetch sessions.
#[test]
#[ignore = "slow: tests/run --wide"]
fn changes_of_topics_with_a_kill_at_every_point() {
    let report = changing_life(SEED).run();
    assert!(report.violations.is_empty(), "{report}");
    // The checks do not miss records with acks=0. Without a crash, they must be there all the same.
    let unanswered = report.records_of.get("strict").copied().unwrap_or_default();
    assert!(unanswered >= changing_life(SEED).plan.batches, "{unanswered} records without acknowledgement");
    check(&changing_life(SEED), Crash::Kill);
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn changes_of_topics_with_a_loss_of_power_at_every_point() {
    check(&changing_life(SEED), Crash::PowerLoss);
}

#[test]
fn one_seed_is_one_course() {
    let trace = |seed| {
        let crashes = vec![CrashAt { point: 200, crash: Crash::PowerLoss }];
        Case { crashes, ..short_life(seed) }.run().trace
    };
    assert_eq!(trace(5), trace(5));
    assert_ne!(trace(5).0, trace(6).0);
}

/// Runs a broken broker. The checks must catch it at some crash point.
fn is_found(planted: Planted, crash: Crash) {
    let accused = |case: Case| {
        let report = Case { planted, ..case }.run();
        report.violations.iter().any(|violation| violation.contains("was Acknowledged"))
    };
    // Begin at the end, where most records are acknowledged. Several seeds are needed, because most runs damage the
    // metadata log, and then no broker starts that could serve the records.
    let mut cases = (SEED..SEED + 8)
        .flat_map(|seed| crash_at_every_nth_point(&short_life(seed), crash, 5).into_iter().rev().step_by(3));
    assert!(cases.any(accused), "an early acknowledgement was not found");
}

#[test]
fn a_broker_that_acknowledges_before_the_sync_is_found() {
    is_found(Planted::SyncDoesNothing, Crash::PowerLoss);
}

#[test]
fn a_broker_that_acknowledges_before_the_write_is_found() {
    is_found(Planted::WriteStaysInProcess, Crash::Kill);
}
