//! The metadata log is truncated again and again, with a crash at each disk point. A segment holds one or two changes,
//! so the snapshot after every few changes deletes several. Only the newest snapshot is kept. `seeds.rs` has longer
//! runs of this kind.

use corelane_simulation::case::{Case, run_all};
use corelane_simulation::disk::Crash;
use corelane_simulation::plans::{RESTLESS_METADATA, short_life};
use corelane_simulation::promises::Durability;
use corelane_simulation::workload::{Plan, TopicPlan, Way};

use crate::chosen::crash_at_every_point;

const SEED: u64 = 1;

const TOPICS: [&str; 5] = ["a", "b", "c", "d", "e"];

/// A run that mostly creates topics.
fn life() -> Case {
    let topic = |name| TopicPlan { name, partitions: 2, durability: Durability::Strict, configs: Vec::new() };
    let case = short_life(SEED);
    let plan = Plan {
        topics: TOPICS.map(topic).to_vec(),
        producers: vec![(("e", 0), Way::Idempotent)],
        batches: 2,
        ..case.plan.clone()
    };
    Case { plan, settings: RESTLESS_METADATA.to_vec(), ..case }
}

fn check(crash: Crash) {
    let outcome = run_all(&crash_at_every_point(&life(), crash));
    assert!(outcome.failures.is_empty(), "{}", outcome.summary());
}

#[test]
fn the_log_goes_on_from_its_newest_snapshot() {
    let report = life().run();
    assert!(report.violations.is_empty(), "{report}");
    let named = |extension: &str| report.metadata_files.iter().filter(|name| name.ends_with(extension)).count();
    let files = report.metadata_files.join("\n");
    assert_eq!(named(".checkpoint"), 1, "only the newest snapshot is kept:\n{files}");
    assert!(!files.contains("00000000000000000000.log"), "what lies below it is gone:\n{files}");
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn a_kill_at_every_point() {
    check(Crash::Kill);
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn a_loss_of_power_at_every_point() {
    check(Crash::PowerLoss);
}
