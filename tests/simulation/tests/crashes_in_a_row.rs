//! Sequences of kills, clean stops and losses of power. `chosen` has the variables that select runs.

use corelane_simulation::cluster::ClusterCase;
use corelane_simulation::cluster::incidents::{COMPACTED_LEDGER, Cause, End, ROLLING_LEDGER};
use corelane_simulation::disk::{Crash, LogStep};
use corelane_simulation::promises::Durability;

use crate::chosen::base_seed;
use crate::cluster::{assert_good, run_drawn};

/// Seeds of the default tier.
const SEEDS: u64 = 3;
const IDLE_STOP: End = End { cause: Cause::Stop { after_ms: 0 }, is_idle: true, then_loses_power: true };

fn busy(cause: Cause) -> End {
    End { cause, is_idle: false, then_loses_power: false }
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn sequences_drawn_from_seeds() {
    let outcome = run_drawn(SEEDS, ClusterCase::drawn_sequences);
    assert_good(&outcome);
    assert_eq!(outcome.may_have_lost, 0, "the rules would have excused a loss");
}

fn withstands(case: &ClusterCase) {
    let report = case.run();
    assert!(report.violations.is_empty(), "{report}");
    assert_eq!(report.may_have_lost, 0, "the rules would have excused a loss");
}

/// The second process never writes to the transaction indexes that the first one has left dirty.
#[test]
fn aborted_records_stay_aborted_after_a_kill_a_clean_stop_and_a_loss_of_power() {
    for durability in [Durability::Plain, Durability::Strict] {
        let mut case = ClusterCase::for_sequences(base_seed(), durability);
        let kill = End { is_idle: true, ..busy(Cause::Crash { crash: Crash::Kill, after_ms: 100 }) };
        case.add_sequence(0, true, &[kill, IDLE_STOP]);
        withstands(&case);
    }
}

#[test]
fn a_clean_stop_syncs_the_files_of_a_roll_that_a_kill_has_interrupted() {
    let kill = busy(Cause::CrashAfter { step: LogStep::Roll, topic: ROLLING_LEDGER, crash: Crash::Kill, points: 0 });
    // Only in about half of the seeds does no other step sync the producer snapshot.
    for seed in base_seed()..base_seed() + 8 {
        let mut case = ClusterCase::for_sequences(seed, Durability::Plain);
        case.add_sequence(0, false, &[kill, IDLE_STOP]);
        withstands(&case);
    }
}

/// The name of the new segment may survive without the records of the old one, which looks like compaction.
#[test]
#[ignore = "slow: tests/run --wide"]
fn a_loss_of_power_at_a_roll_leaves_no_hole_in_a_compacted_log() {
    let mut case = ClusterCase::for_sequences(base_seed(), Durability::Plain);
    let loss = |points| {
        busy(Cause::CrashAfter { step: LogStep::Roll, topic: COMPACTED_LEDGER, crash: Crash::PowerLoss, points })
    };
    for broker in 0..case.brokers {
        case.add_sequence(broker, false, &[0, 3, 6].map(loss));
    }
    withstands(&case);
}
