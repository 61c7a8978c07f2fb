//! Each script leads a cluster into one situation, and asserts that it has occurred. The run ends with the checks of
//! all cluster cases. Times are virtual, so a bound on them holds on any machine.
//!
//! Scripts name brokers by their index, from 0. Reports name them by their node id, from 1.

mod bulk_topics;
mod clocks;
mod deletions;
mod directories;
mod elections;
mod idle_followers;
mod late_requests;
mod owners;
mod stale_settings;
mod starts;
mod transactions;

use corelane_simulation::cluster::{ClusterCase, Script};

use crate::chosen::seeds;

/// Seeds of the default tier. Odd seeds give each broker two shards.
const SEEDS: u64 = 2;
/// Most seeds of any tier: a script leaves little to chance.
const SEEDS_MAX: usize = 10;

/// Runs a script on three brokers that have no topics and no clients.
fn withstands(settings: &[(&'static str, &'static str)], script: impl AsyncFnOnce(Script) + Copy + 'static) {
    withstands_in(|case| case, settings, script);
}

/// The same for a script in which a lost or paused broker must keep its session.
pub(crate) fn withstands_with_sessions(
    settings: &[(&'static str, &'static str)],
    script: impl AsyncFnOnce(Script) + Copy + 'static,
) {
    withstands_in(ClusterCase::without_fast_failover, settings, script);
}

pub(crate) fn withstands_in(
    adapt: fn(ClusterCase) -> ClusterCase,
    settings: &[(&'static str, &'static str)],
    script: impl AsyncFnOnce(Script) + Copy + 'static,
) {
    for seed in seeds(SEEDS).take(SEEDS_MAX) {
        let case = ClusterCase {
            shards: if seed.is_multiple_of(2) { 1 } else { 2 },
            topics: Vec::new(),
            settings: settings.to_vec(),
            rest_ms: 0,
            ..ClusterCase::quiet(seed)
        };
        let report = adapt(case).run_script(script);
        assert!(report.violations.is_empty(), "seed {seed}:\n{report}");
    }
}
