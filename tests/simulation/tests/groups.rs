//! Share groups and streams groups on brokers that crash. `src/groups` lists their promises, and `chosen` has the
//! variables that select runs.

use corelane_simulation::case::{Case, run_all};
use corelane_simulation::disk::Crash;
use corelane_simulation::groups::cases::{long_life, run_in_cluster, short_life};
use corelane_simulation::groups::{Kind, changing_topics};

use crate::chosen::{crash_at_every_nth_point, seeds, step};

/// About one seed in ten crashes while a task is being revoked.
const SEEDS: u64 = 8;
const CLUSTER_SEEDS: u64 = 1;
/// Most seeds of any tier.
const SEEDS_MAX: usize = 30;

fn withstands(cases: &[Case]) {
    let outcome = run_all(cases);
    assert!(outcome.failures.is_empty(), "{}", outcome.summary());
    assert!(outcome.crashes as usize > cases.len() / 2, "{} crashes were reached", outcome.crashes);
}

fn withstands_a_kill_at_every_point(kind: Kind) {
    withstands(&crash_at_every_nth_point(&short_life(kind, 1), Crash::Kill, step(199, 1) as u64));
}

fn withstands_drawn_crashes(kind: Kind) {
    withstands(&seeds(SEEDS).take(SEEDS_MAX).map(|seed| long_life(kind, seed)).collect::<Vec<_>>());
}

fn withstands_in_a_cluster(kind: Kind) {
    for seed in seeds(CLUSTER_SEEDS).take(SEEDS_MAX) {
        let report = run_in_cluster(kind, seed, step(5_000, 15_000) as u64);
        assert!(report.violations.is_empty(), "seed {seed}:\n{report}");
    }
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn share_groups_with_a_kill_at_every_point() {
    withstands_a_kill_at_every_point(Kind::Share);
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn share_groups_with_drawn_crashes() {
    withstands_drawn_crashes(Kind::Share);
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn share_groups_in_a_cluster() {
    withstands_in_a_cluster(Kind::Share);
}

#[test]
fn streams_groups_with_a_kill_at_every_point() {
    withstands_a_kill_at_every_point(Kind::Streams);
}

#[test]
fn streams_groups_with_drawn_crashes() {
    withstands_drawn_crashes(Kind::Streams);
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn streams_groups_in_a_cluster() {
    withstands_in_a_cluster(Kind::Streams);
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn topics_change_while_catalogs_lag() {
    for seed in seeds(3).take(SEEDS_MAX) {
        let report = changing_topics::run(seed, 8);
        assert!(report.violations.is_empty(), "seed {seed}:\n{report}");
    }
}

#[test]
fn groups_without_a_controller_skip_no_record() {
    let report = changing_topics::run_without_controller(0);
    assert!(report.violations.is_empty(), "{report}");
}
