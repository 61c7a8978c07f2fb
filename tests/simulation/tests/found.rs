//! Regression tests for faults that seeds have found. Each also tries similar cases.
//!
//! A seed changes its meaning whenever the generator of plans changes, and these tests do not.

use corelane_simulation::case::{Case, CrashAt, run_all};
use corelane_simulation::disk::Crash;
use corelane_simulation::plans::{engine_of, rolling, short_life};
use corelane_simulation::promises::Durability;
use corelane_simulation::workload::Way;

use crate::chosen;

fn all_go_well(cases: &[Case]) {
    let outcome = run_all(cases);
    assert!(outcome.failures.is_empty(), "{}", outcome.summary());
    assert!(outcome.crashes as usize >= cases.len() / 2, "{} of {} cases crash", outcome.crashes, cases.len());
}

/// An idempotent producer has five batches in flight, and each segment holds one or two. The producer snapshot then
/// knows only one of the five that may be repeated. The fault: the others were rejected as out of order.
#[test]
#[ignore = "slow: tests/run --wide"]
fn a_batch_that_is_repeated_after_a_kill_is_known_however_often_its_log_has_rolled() {
    for (durability, name) in [(Durability::Plain, "rolling"), (Durability::Strict, "rolling-strict")] {
        let mut cases = Vec::new();
        for (seed, segment_ms) in (0..12).flat_map(|seed| [(seed, "5"), (seed, "15")]) {
            let mut case = short_life(seed).with(engine_of(seed));
            case.plan.topics = vec![rolling(durability, segment_ms)];
            case.plan.producers = vec![((name, 0), Way::Idempotent)];
            case.plan.batches = 20;
            let points = case.run().points;
            cases.extend(chosen::sample(150..points, 163, 40).map(|point| {
                let crashes = vec![CrashAt { point, crash: Crash::Kill }];
                Case { crashes, ..case.clone() }
            }));
        }
        all_go_well(&cases);
    }
}

/// The fault: the run file named this boot before recovery had ended. The next start then trusted the whole page cache,
/// including data that had not been checked.
#[test]
#[ignore = "slow: tests/run --wide"]
fn a_kill_while_a_start_recovers_from_a_loss_of_power() {
    let mut cases = Vec::new();
    for seed in 0..20 {
        let mut case = short_life(seed).with(engine_of(seed));
        case.plan.topics.push(rolling(Durability::Plain, "15"));
        case.plan.producers.push((("rolling", 0), Way::Leader));
        case.plan.batches = 8;
        let lost = CrashAt { point: 500 + seed * 10, crash: Crash::PowerLoss };
        cases.extend(chosen::sample(0..120, 36, 12).map(|point| {
            let crashes = vec![lost, CrashAt { point, crash: Crash::Kill }];
            Case { crashes, ..case.clone() }
        }));
    }
    all_go_well(&cases);
}

/// A first start fails at a sync, and the data stays in the page cache, where the next start finds it intact. The syncs
/// of that start succeed, but the device still lacks the data.
#[test]
#[ignore = "slow: tests/run --wide"]
fn a_loss_of_power_after_a_start_that_follows_a_failed_sync() {
    let mut cases = Vec::new();
    for failing in 0..16 {
        let mut case = short_life(failing);
        case.plan.disk_fails = true;
        case.faults.failing_sync = Some(failing);
        cases.extend((200..500).step_by(20).map(|point| {
            let crashes = vec![CrashAt { point, crash: Crash::PowerLoss }];
            Case { crashes, ..case.clone() }
        }));
    }
    all_go_well(&cases);
}
