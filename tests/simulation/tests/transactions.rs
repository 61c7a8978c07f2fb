//! Transactions of a broker that is killed. Committed records are read once, others never, and nothing stays open.
//! `chosen` has the variables that select runs.

use corelane_simulation::case::{Case, run_all};
use corelane_simulation::disk::Crash;
use corelane_simulation::plans::{long_transactional_life, transactional_life};

use crate::chosen::{crash_at_every_point, seeds};

const SEED: u64 = 1;
const SEEDS: u64 = 8;

fn old(mut life: Case) -> Case {
    life.plan.transactions_are_new = false;
    life
}

fn a_kill_at_every_point_of(life: &Case) {
    let report = life.run();
    assert!(report.violations.is_empty(), "{report}");
    assert!(report.points > 100, "{} points", report.points);
    let outcome = run_all(&crash_at_every_point(life, Crash::Kill));
    assert!(outcome.failures.is_empty(), "{}", outcome.summary());
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn a_kill_at_every_point_with_clients_of_today() {
    a_kill_at_every_point_of(&transactional_life(SEED));
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn a_kill_at_every_point_with_clients_that_say_what_they_write_to() {
    a_kill_at_every_point_of(&old(transactional_life(SEED)));
}

#[test]
fn longer_lives() {
    let lives: Vec<Case> = seeds(SEEDS).map(long_transactional_life).collect();
    let outcome = run_all(&lives);
    assert!(outcome.failures.is_empty(), "{}", outcome.summary());
    assert!(outcome.crashes as usize >= lives.len() / 2, "{} kills were reached", outcome.crashes);
}
