//! A group of the consumer protocol on a broker that is killed. Acknowledged members remain members, and no partition
//! is read by two.
//! `chosen` has the variables that select runs.

use corelane_simulation::case::{Case, run_all};
use corelane_simulation::disk::Crash;
use corelane_simulation::plans::{life_of_members, long_life_of_members};

use crate::chosen::{crash_at_every_point, seeds};

const SEED: u64 = 1;
const SEEDS: u64 = 10;

#[test]
#[ignore = "slow: tests/run --wide"]
fn a_kill_at_every_point() {
    let life = life_of_members(SEED);
    let report = life.run();
    assert!(report.violations.is_empty(), "{report}");
    assert!(report.points > 100, "{} points", report.points);
    let outcome = run_all(&crash_at_every_point(&life, Crash::Kill));
    assert!(outcome.failures.is_empty(), "{}", outcome.summary());
}

#[test]
fn longer_lives() {
    let lives: Vec<Case> = seeds(SEEDS).map(long_life_of_members).collect();
    let outcome = run_all(&lives);
    assert!(outcome.failures.is_empty(), "{}", outcome.summary());
    assert!(outcome.crashes as usize >= lives.len() / 2, "{} kills were reached", outcome.crashes);
}
