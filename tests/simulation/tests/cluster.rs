//! Clusters of brokers with clients and faults. `chosen` has the variables that select runs.

use corelane_simulation::cluster::{ClusterCase, Outcome, Software, run_all};
use corelane_simulation::toy::Mistake;

use crate::chosen::seeds;

/// Seeds of the default tier.
const SEEDS: u64 = 2;
/// Seeds of the default tier for busy clusters.
const BUSY_SEEDS: u64 = 1;

pub(crate) fn assert_good(outcome: &Outcome) {
    let summaries: Vec<&str> = outcome.failures.values().flat_map(|failure| failure.lines().take(2)).collect();
    let first = outcome.failures.values().next().map_or("", String::as_str);
    assert!(
        outcome.failures.is_empty(),
        "{} seeds fail:\n{}\nthe first:\n{first}",
        outcome.failures.len(),
        summaries.join("\n")
    );
    assert!(outcome.acknowledged > 100, "only {} records were acknowledged", outcome.acknowledged);
}

#[test]
fn toys_that_make_no_mistake_are_not_accused() {
    assert_good(&run_all(&[ClusterCase::quiet(1, Software::Toy(Mistake::None))]));
}

#[test]
fn one_seed_is_one_run() {
    let case = ClusterCase::drawn(3, Software::Toy(Mistake::None));
    assert_eq!(case.run().trace, case.run().trace);
}

#[test]
fn brokers_without_faults() {
    assert_good(&run_all(&[ClusterCase::quiet(1, Software::Corelane)]));
}

#[test]
fn brokers_with_faults_drawn_from_seeds() {
    assert_good(&run_all(&seeds(SEEDS).map(|seed| ClusterCase::drawn(seed, Software::Corelane)).collect::<Vec<_>>()));
}

#[test]
fn busy_brokers_with_faults_drawn_from_seeds() {
    let outcome = run_all(&seeds(BUSY_SEEDS).map(ClusterCase::drawn_busy).collect::<Vec<_>>());
    assert_good(&outcome);
    assert!(outcome.committed > 0 && outcome.deletions > 0, "the clients got nothing done: {outcome:?}");
}

/// A leader is restarted while its followers are gone, so its last batches are not acknowledged. Their producer repeats
/// all of them.
#[test]
fn batches_that_are_repeated_after_a_clean_stop_are_known() {
    assert_good(&run_all(&[ClusterCase::drawn(9, Software::Corelane)]));
}
