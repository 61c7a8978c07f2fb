//! Selects the runs of a test. Environment variables override the defaults.
//!
//! | variable | runs |
//! | --- | --- |
//! | `CORELANE_SIMULATION_BASE_SEED=b` | seeds from b on instead of from 0, and other crash points |
//! | `CORELANE_SIMULATION_SEEDS=n` | n seeds wherever runs are drawn from seeds, and all crash points instead of a sample |
//! | `CORELANE_SIMULATION_SEED=s` | only the seed that a failure named |
//! | `CORELANE_SIMULATION_POINT=n` | only the crash point that a failure named |
//! | `CORELANE_SIMULATION_INCIDENTS=Outage,Emptied` | Bad days draw only incidents or damage with these names. |
//! | `CORELANE_SIMULATION_WITHOUT=Pause,0` | Drawn clusters omit the faults with these names, or at these places in their plan. |
//! | `CORELANE_SIMULATION_SETTINGS="a=1 b=2"` | Every node gets these settings too. |
//! | `CORELANE_SIMULATION_TRACE=file` | The trace of the last run is written to that file, with the nodes' logs. |
//! | `CORELANE_SIMULATION_CONTROLLERS=folder` | Each run of a cluster or a quorum writes the directory of its active controller there. |

use std::ops::Range;

use corelane_simulation::case::{Case, CrashAt};
use corelane_simulation::cluster::ClusterCase;
use corelane_simulation::cluster::incidents::Incident;
use corelane_simulation::disk::Crash;

fn number(variable: &str) -> Option<u64> {
    std::env::var(variable).ok().map(|text| text.parse().unwrap_or_else(|_| panic!("{variable} is not a number")))
}

/// The number that all seeds and samples start from. A test that fails shows it.
pub(crate) fn base_seed() -> u64 {
    #[expect(clippy::print_stdout, reason = "a failure cannot be repeated without it")]
    fn announce() -> u64 {
        let base = number("CORELANE_SIMULATION_BASE_SEED").unwrap_or(0);
        println!("CORELANE_SIMULATION_BASE_SEED={base}");
        base
    }
    thread_local!(static BASE: u64 = announce());
    BASE.with(|base| *base)
}

/// Whether only one seed runs, which is too few for statistics.
pub(crate) fn is_single_seed() -> bool {
    number("CORELANE_SIMULATION_SEED").is_some()
}

/// Whether one of the names in a list is a word in the `Debug` form of a fault.
fn is_named(list: &str, fault: &impl std::fmt::Debug) -> bool {
    let text = format!("{fault:?}");
    let mut words = text.split(|letter: char| !letter.is_alphabetic()).filter(|word| !word.is_empty());
    words.any(|word| list.split(',').any(|name| name == word))
}

pub(crate) fn wants_incident(incident: &Incident) -> bool {
    std::env::var("CORELANE_SIMULATION_INCIDENTS").ok().is_none_or(|list| is_named(&list, incident))
}

pub(crate) fn without_omitted_faults(mut case: ClusterCase) -> ClusterCase {
    let list = std::env::var("CORELANE_SIMULATION_WITHOUT").unwrap_or_default();
    let places: Vec<usize> = list.split(',').filter_map(|place| place.parse().ok()).collect();
    let kept = case.faults.iter().enumerate().filter(|(at, fault)| !places.contains(at) && !is_named(&list, fault));
    case.faults = kept.map(|(_, fault)| *fault).collect();
    case
}

/// The seeds to draw runs from.
pub(crate) fn seeds(by_default: u64) -> Range<u64> {
    let count = number("CORELANE_SIMULATION_SEEDS").unwrap_or(by_default);
    number("CORELANE_SIMULATION_SEED").map_or(base_seed()..base_seed() + count, |seed| seed..seed + 1)
}

pub(crate) fn is_exhaustive() -> bool {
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

pub(crate) fn every_nth_point(count: u64, step: u64) -> impl Iterator<Item = u64> {
    let only = number("CORELANE_SIMULATION_POINT");
    (0..count).filter(move |point| only.map_or(point % step == base_seed() % step, |only| only == *point))
}

pub(crate) fn crash_at_every_nth_point(life: &Case, crash: Crash, step: u64) -> Vec<Case> {
    let points = every_nth_point(life.run().points, step);
    points.map(|point| Case { crashes: vec![CrashAt { point, crash }], ..life.clone() }).collect()
}

/// The step between crash points: `by_default` in the default tier, and `exhaustive` in the full one.
pub(crate) fn step(by_default: usize, exhaustive: usize) -> usize {
    if is_exhaustive() { exhaustive } else { by_default }
}

/// Items at the distance of that [`step`]. The base seed chooses the first.
pub(crate) fn sample<I: IntoIterator>(all: I, by_default: usize, exhaustive: usize) -> impl Iterator<Item = I::Item> {
    let all = Vec::from_iter(all);
    let step = step(by_default, exhaustive);
    let first = base_seed() % all.len().clamp(1, step) as u64;
    all.into_iter().skip(usize::try_from(first).expect("is small")).step_by(step)
}

/// A fifth of many similar cases in the default tier, and all of them in the full one.
pub(crate) fn some(cases: Vec<Case>) -> Vec<Case> {
    sample(cases, 5, 1).collect()
}
