//! Logs that are written behind lose no acknowledged record at a kill, and get back none that was removed.
//! `plant.py behind` makes the mistakes that these tests are for.

mod faults;
mod replicas;
mod starts;
mod tails;

use corelane_core::base::ShardId;
use corelane_core::log::journal::TailJournalId;
use corelane_simulation::case::CrashAt;
use corelane_simulation::disk::Crash;
use corelane_simulation::machine::Simulation;
use corelane_simulation::plans::BEHIND;
use corelane_simulation::promises::Partition;

use super::node::ROOT;
use super::{LIMIT_MS, Node, SMALL_BYTES, STEP, Scenario, Setting};
use crate::chosen::{base_seed, every_nth_point, sample};

/// So many small records take the ring of the simulated nodes round twice.
const MANY: usize = 130;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outage {
    Kill,
    KillAndReboot,
    PowerLoss,
}

/// Runs a scenario to its end, and then has each outage.
fn survives(settings: &[Setting], scenario: impl Scenario) -> u64 {
    run(settings, scenario, Outage::PowerLoss, None);
    run(settings, scenario, Outage::KillAndReboot, None);
    run(settings, scenario, Outage::Kill, None)
}

/// The same, and then with outages at its crash points. The full tier tries each kind at each point.
fn survives_crashes(settings: &[Setting], scenario: impl Scenario) {
    let outages = [Outage::Kill, Outage::KillAndReboot, Outage::PowerLoss];
    let all = every_nth_point(survives(settings, scenario), 1).flat_map(|point| outages.map(|outage| (point, outage)));
    let all = Vec::from_iter(all);
    // A single point was named by a failure.
    let step = if all.len() == outages.len() { 1 } else { STEP };
    for (point, outage) in sample(all, step, 1) {
        run(settings, scenario, outage, Some(point));
    }
}

fn run(settings: &[Setting], scenario: impl Scenario, outage: Outage, point: Option<u64>) -> u64 {
    let simulation = Simulation::new(base_seed());
    let crash = if outage == Outage::PowerLoss { Crash::PowerLoss } else { Crash::Kill };
    let node = Node::new(&simulation, &[&[BEHIND], settings].concat(), point.map(|point| CrashAt { point, crash }));
    node.promises_plain_records.set(true);
    let course = async move {
        node.start().await;
        let points = node.until_interrupted(scenario(&node)).await;
        node.end(Some(crash)).await;
        node.machine.free_disk();
        match outage {
            Outage::Kill => {}
            Outage::KillAndReboot => node.machine.reboot(),
            Outage::PowerLoss => node.forget_promises(),
        }
        node.start().await;
        node.check().await;
        node.restart(Crash::Kill).await;
        points
    };
    let outcome = simulation.run(LIMIT_MS, course);
    outcome.unwrap_or_else(|stuck| panic!("{}\n{outage:?} at {point:?}\n{}", stuck.reason, stuck.tail))
}

fn journal_path() -> String {
    format!("{ROOT}/{}/{}", TailJournalId::new(ShardId(0)).folder(), TailJournalId::FILE)
}

impl Node {
    /// Produces until so many records in a row were acknowledged that their segment lacks.
    pub(super) async fn buffer(&self, partition: Partition, records: usize) {
        let mut left = records;
        for _ in 0..MANY {
            self.produce(partition, 1, SMALL_BYTES).await;
            left = if self.has_last_record(partition) { records } else { left - 1 };
            if left == 0 {
                return;
            }
        }
        panic!("{partition:?} is not written behind");
    }

    /// Whether the active segment's file ends with the last record that was sent.
    fn has_last_record(&self, partition: Partition) -> bool {
        let end = [&(self.records_sent.get() - 1).to_be_bytes()[..], &[0]].concat();
        self.machine.file(self.active_segment(partition)).unwrap().ends_with(&end)
    }

    pub(super) async fn create_buffered(&self, partition: Partition, configs: &[Setting]) {
        self.create(partition, configs).await;
        self.buffer(partition, 3).await;
    }

    pub(super) fn forget_promises(&self) {
        self.expected.borrow_mut().values_mut().for_each(|expected| expected.promised.clear());
    }

    /// The names of the tail journals' folders and guards.
    fn tail_files(&self) -> Vec<String> {
        self.machine.names(ROOT).into_iter().filter(|name| TailJournalId::of_name(name).is_some()).collect()
    }
}
