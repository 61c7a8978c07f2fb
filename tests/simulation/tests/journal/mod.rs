//! The journal of strict topics loses no acknowledged record, and brings back none that was removed.
//!
//! A scenario leads one node into a situation. Then the machine loses all unsynced data, and a new process must serve
//! every acknowledged record. Further runs interrupt the scenario at its disk points, with torn and reordered writes.
//! `plant.py journal` makes the mistakes that these tests are for.

mod behind;
mod entries;
mod faults;
mod moves;
mod node;
mod records;
mod replicas;
mod starts;
mod workloads;

use corelane_simulation::case::CrashAt;
use corelane_simulation::disk::Crash;
use corelane_simulation::disk::journals::JournalUse;
use corelane_simulation::machine::Simulation;
use corelane_simulation::promises::Partition;

use self::node::Node;
use crate::chosen::{base_seed, every_nth_point, sample};

const ORDERS: Partition = ("orders", 0);
const PAYMENTS: Partition = ("payments", 0);
const STRICT: (&str, &str) = ("flush.messages", "1");
/// The size of most values. A frame with one of them has several sectors.
const SMALL_BYTES: usize = 1500;
const LIMIT_MS: u64 = 600_000;
/// One of this many crashes is tried, except in the full tier. The kinds of crash take turns.
const STEP: usize = 19;

type Setting = (&'static str, &'static str);

trait Scenario: AsyncFnOnce(&Node) + Copy + 'static {}

impl<T: AsyncFnOnce(&Node) + Copy + 'static> Scenario for T {}

/// Runs a scenario to its end, where the power fails. Returns the number of its crash points.
fn survives(settings: &[Setting], scenario: impl Scenario) -> u64 {
    let (points, journal) = run(settings, scenario, None, true);
    assert!(journal.frames > 0, "the journal was not used");
    points
}

/// The same, and then with crashes. The full tier tries each kind at each point.
fn survives_crashes(settings: &[Setting], scenario: impl Scenario) {
    let kinds = [(Crash::PowerLoss, false), (Crash::PowerLoss, true), (Crash::Kill, true)];
    let all = every_nth_point(survives(settings, scenario), 1).flat_map(|point| kinds.map(|kind| (point, kind)));
    let all = Vec::from_iter(all);
    // A single point was named by a failure.
    let step = if all.len() == kinds.len() { 1 } else { STEP };
    for (point, (crash, loses_all)) in sample(all, step, 1) {
        run(settings, scenario, Some(CrashAt { point, crash }), loses_all);
    }
}

/// The same with a loss of power at each point, in any tier.
fn survives_every_loss_of_power(settings: &[Setting], scenario: impl Scenario) {
    for point in every_nth_point(survives(settings, scenario), 1) {
        run(settings, scenario, Some(CrashAt { point, crash: Crash::PowerLoss }), false);
    }
}

fn run(settings: &[Setting], scenario: impl Scenario, crash: Option<CrashAt>, loses_all: bool) -> (u64, JournalUse) {
    let simulation = Simulation::new(base_seed());
    let node = Node::new(&simulation, settings, crash);
    if loses_all {
        node.machine.lose_all_unsynced();
    }
    let course = async move {
        node.start().await;
        let points = node.until_interrupted(scenario(&node)).await;
        node.machine.free_disk();
        if crash.is_some_and(|at| at.crash == Crash::Kill) {
            node.restart(Crash::Kill).await;
        }
        node.restart(Crash::PowerLoss).await;
        (points, node.machine.journal_use())
    };
    let outcome = simulation.run(LIMIT_MS, course);
    outcome.unwrap_or_else(|stuck| panic!("{}\n{crash:?}, loses all: {loses_all}\n{}", stuck.reason, stuck.tail))
}
