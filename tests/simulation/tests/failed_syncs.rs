//! A sync fails, the broker is killed and started again on the same boot, and then the machine loses power.
//!
//! After the failure, the page cache holds bytes that never reached the device but count as clean, so the next sync
//! skips them. Metadata and strict records that the second process serves must be on the device all the same, and so
//! must the plain records that it has synced.

use corelane_simulation::case::{Case, CrashAt, run_all};
use corelane_simulation::disk::{Crash, Faults};
use corelane_simulation::plans::{DIRECT, SMALL_JOURNAL, rolling, short_life};
use corelane_simulation::promises::Durability;
use corelane_simulation::workload::Way;

use crate::chosen;

const SEED: u64 = 1;
/// Each case fails one of this many syncs.
const SYNCS: u64 = 48;
/// When the broker is killed, in percent of its run, so that the failure tends to come first.
const KILLS: [u64; 2] = [80, 99];
/// Power is lost within this many disk points of the second process.
const POWER_POINTS_MAX: u64 = 300;

/// A short run with strict topics only.
fn life(sync: u64) -> Case {
    let mut case = short_life(SEED);
    case.plan.topics.retain(|topic| topic.durability == Durability::Strict);
    case.plan.producers.retain(|((topic, _), _)| *topic != "plain");
    case.plan.disk_fails = true;
    case.faults = Faults { failing_sync: Some(sync), ..Faults::default() };
    case
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn what_a_failed_sync_left_in_the_cache_alone_is_written_again_before_it_is_shown() {
    let mut cases = Vec::new();
    for life in
        chosen::sample(0..SYNCS, 3, 1).flat_map(|sync| [DIRECT, SMALL_JOURNAL].map(|engine| life(sync).with(engine)))
    {
        let points = life.run().points;
        for kill in KILLS {
            for power in chosen::sample(0..POWER_POINTS_MAX, 141, 47) {
                let killed = CrashAt { point: points * kill / 100, crash: Crash::Kill };
                let lost = CrashAt { point: power, crash: Crash::PowerLoss };
                cases.push(Case { crashes: vec![killed, lost], ..life.clone() });
            }
        }
    }
    let cases = chosen::some(cases);
    let outcome = run_all(&cases);
    assert!(outcome.failures.is_empty(), "{}", outcome.summary());
    assert!(outcome.crashes as usize > cases.len() * 3 / 2, "{} crashes in {} cases", outcome.crashes, cases.len());
}

/// The first start learns of the failure from the kernel if the kill comes at once, and otherwise from a file. The run
/// ends with a clean stop and a loss of power.
#[test]
fn a_plain_log_has_no_hole_behind_a_failed_sync_and_a_kill() {
    let mut cases = Vec::new();
    for sync in chosen::sample(0..SYNCS, 3, 1) {
        let mut life = life(sync);
        life.plan.topics = vec![rolling(Durability::Plain, "15")];
        life.plan.producers = vec![(("rolling", 0), Way::Idempotent)];
        life.plan.batches = 12;
        life.last_crashes = vec![CrashAt { point: 0, crash: Crash::PowerLoss }];
        let report = life.run();
        let Some(failed_at) = report.failed_at else { continue };
        for (point, hides_writeback_errors) in [(failed_at, false), (report.points - 1, true)] {
            let faults = Faults { hides_writeback_errors, ..life.faults };
            cases.push(Case { crashes: vec![CrashAt { point, crash: Crash::Kill }], faults, ..life.clone() });
        }
    }
    let outcome = run_all(&cases);
    assert!(outcome.failures.is_empty(), "{}", outcome.summary());
    assert!(outcome.crashes >= 10, "{} crashes in {} cases", outcome.crashes, cases.len());
}
