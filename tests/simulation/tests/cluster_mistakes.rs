//! The checks of cluster cases find the costliest mistakes of replication when the toy broker makes them.
//!
//! Each mistake needs its own faults to do harm. `core/src/replication/tests` finds others in the state machines alone.

use corelane_simulation::cluster::faults::{Fault, Planned};
use corelane_simulation::cluster::{ClusterCase, Software, run_all};
use corelane_simulation::toy::Mistake;

/// Seeds among which a mistake has to show itself.
const SEEDS: u64 = 2;

/// Faults among which a mistake does harm. Each broker leads one of the partitions.
fn provoke(mistake: Mistake) -> Vec<Planned> {
    match mistake {
        // The fetch response is lost, and the leader dies before the follower can fetch again.
        Mistake::CountsWhatWasSent => (0..3)
            .flat_map(|broker| {
                let cut = Fault::CutFromBrokers { broker, ms: 20_000 };
                [(30_000, cut), (700, Fault::Kill { broker, down_ms: 15_000 })]
            })
            .collect(),
        Mistake::ClaimsCleanStop => vec![(5000, Fault::LosePower { broker: 0, down_ms: 100 })],
        // A follower copies the whole log in a later epoch.
        Mistake::StampsFetchedBatches => vec![
            (5000, Fault::Restart { broker: 0, down_ms: 100 }),
            (5000, Fault::LoseDisk { broker: 1, down_ms: 100 }),
        ],
        // Others show without any fault.
        _ => Vec::new(),
    }
}

/// The violations in a cluster of toy brokers, under the faults that provoke a mistake.
fn accusations(provoked: Mistake, made: Mistake) -> Vec<String> {
    let case = |seed| {
        let mut case = ClusterCase::quiet(seed, Software::Toy(made));
        case.faults = provoke(provoked);
        case
    };
    run_all(&(0..SEEDS).map(case).collect::<Vec<_>>()).failures.into_values().collect()
}

/// Defines a test for each mistake: the checks find it, and find nothing without it.
macro_rules! found {
    ($($test:ident: $mistake:ident;)*) => {
        $(#[test]
        #[ignore = "slow: tests/run --full"]
        fn $test() {
            let found = accusations(Mistake::$mistake, Mistake::$mistake);
            assert!(!found.is_empty(), "nobody notices");
            let accused = accusations(Mistake::$mistake, Mistake::None);
            assert!(accused.is_empty(), "an honest broker is accused: {}", accused[0]);
        })*
    };
}

found! {
    progress_that_is_counted_when_records_are_sent: CountsWhatWasSent;
    a_clean_stop_that_was_none: ClaimsCleanStop;
    batches_that_a_follower_stamps: StampsFetchedBatches;
    a_heartbeat_with_an_offset_that_is_not_applied: ReportsEndOffset;
    followers_that_get_no_more_than_consumers: LimitsFollowersToHighWatermark;
}
