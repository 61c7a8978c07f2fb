//! Selects the runs of a test. Environment variables override the defaults.
//!
//! | variable | runs |
//! | --- | --- |
//! | `CORELANE_SIMULATION_SEEDS=n` | n seeds wherever runs are drawn from seeds, and all crash points instead of a sample |
//! | `CORELANE_SIMULATION_SEED=s` | only the seed that a failure named |
//! | `CORELANE_SIMULATION_POINT=n` | only the crash point that a failure named |
//! | `CORELANE_SIMULATION_SETTINGS="a=1 b=2"` | Every node gets these settings too. |
//! | `CORELANE_SIMULATION_TRACE=file` | The trace of the last run is written to that file. |
//! | `CORELANE_SIMULATION_CONTROLLERS=folder` | Each run of a cluster or a quorum writes the directory of its active controller there. |

use std::ops::Range;

use corelane_simulation::case::{Case, CrashAt};
use corelane_simulation::disk::Crash;

fn number(variable: &str) -> Option<u64> {
    std::env::var(variable).ok().map(|text| text.parse().unwrap_or_else(|_| panic!("{variable} is not a number")))
}

/// The seeds to draw runs from.
pub(crate) fn seeds(by_default: u64) -> Range<u64> {
    let count = number("CORELANE_SIMULATION_SEEDS").unwrap_or(by_default);
    number("CORELANE_SIMULATION_SEED").map_or(0..count, |seed| seed..seed + 1)
}

fn is_exhaustive() -> bool {
    number("CORELANE_SIMULATION_SEEDS").is_some()
}

/// The default tier crashes at every 29th point, since neighbouring points are nearly alike.
const DEFAULT_STEP: u64 = 29;

/// One case for each crash point of the disk that this tier uses.
pub(crate) fn crash_at_every_point(life: &Case, crash: Crash) -> Vec<Case> {
    crash_at_every_nth_point(life, crash, point_step())
}

/// The crash points below `count` that this tier uses.
pub(crate) fn points(count: u64) -> impl Iterator<Item = u64> {
    every_nth_point(count, point_step())
}

fn point_step() -> u64 {
    if is_exhaustive() { 1 } else { DEFAULT_STEP }
}

fn every_nth_point(count: u64, step: u64) -> impl Iterator<Item = u64> {
    let only = number("CORELANE_SIMULATION_POINT");
    (0..count).filter(move |point| only.map_or(point.is_multiple_of(step), |only| only == *point))
}

pub(crate) fn crash_at_every_nth_point(life: &Case, crash: Crash, step: u64) -> Vec<Case> {
    let points = every_nth_point(life.run().points, step);
    points.map(|point| Case { crashes: vec![CrashAt { point, crash }], ..life.clone() }).collect()
}

/// The step between crash points: `by_default` in the default tier, and `exhaustive` in the full one.
pub(crate) fn step(by_default: usize, exhaustive: usize) -> usize {
    if is_exhaustive() { exhaustive } else { by_default }
}
