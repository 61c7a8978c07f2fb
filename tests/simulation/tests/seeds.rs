//! Longer runs of the broker, each drawn from a seed: several crashes, a failing or full disk, quiet minutes.
//! `chosen` has the variables that select them.

use corelane_simulation::case::{Case, run_all};
use corelane_simulation::plans::long_life;

use crate::chosen::seeds;

/// Seeds of the default tier.
const SEEDS: u64 = 10;

#[test]
fn lives_drawn_from_seeds() {
    let cases: Vec<Case> = seeds(SEEDS).map(long_life).collect();
    let outcome = run_all(&cases);
    assert!(outcome.failures.is_empty(), "{}", outcome.summary());
    // A run in which nothing happens proves nothing.
    let (records, crashes) = (outcome.records, outcome.crashes);
    let has_substance = records > 1000 && crashes as usize > cases.len() / 2 && outcome.journal.frames > 0;
    assert!(cases.len() == 1 || has_substance, "{records} records, {crashes} crashes, {:?}", outcome.journal);
}
