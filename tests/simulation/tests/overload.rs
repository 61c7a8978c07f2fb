//! Clusters whose pools are full.

use corelane_simulation::cluster::{ClusterCase, Script};

use crate::chosen::seeds;

fn withstands(script: impl AsyncFnOnce(Script) + Copy + 'static) {
    for seed in seeds(1) {
        let report = ClusterCase::drawn_tight(seed).run_script(script);
        assert!(report.violations.is_empty(), "seed {seed}: {report}");
    }
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn a_burst_of_producers_does_not_stop_replication() {
    withstands(async |cluster| cluster.burst().await);
}

#[test]
#[ignore = "slow: tests/run --wide"]
fn readers_of_old_records_leave_descriptors() {
    withstands(async |cluster| cluster.replay().await);
}

/// The followers' pool has room for one fetch, so its long poll would keep the other follower waiting.
#[test]
#[ignore = "slow: tests/run --wide"]
fn followers_take_turns_in_their_pool() {
    let report = ClusterCase::drawn_tight(9).run_script(async |cluster| cluster.burst().await);
    assert!(report.violations.is_empty(), "{report}");
}
