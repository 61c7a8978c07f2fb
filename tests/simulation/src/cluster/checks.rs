//! Checks of the brokers' disks: invariants at any time, and convergence at the end.

use std::collections::BTreeMap;

use bytes::Bytes;
use corelane_core::base::Monotonic;
use corelane_core::metadata::{MetadataImage, Partition as PartitionImage};

use super::logs::{self, Cleanup, ReplicaLog};
use super::nodes::DIRECTORIES;
use super::tiers::copies;
use super::{Cluster, broker_of};
use crate::machine::Machine;
use crate::promises::Partition;
use crate::random::Random;

/// Time for everything to be in sync once all faults are over.
const RECOVERY_MS: u64 = 5 * 60_000;
/// Interval between two checks of the replicas.
const LOOK_MS: u64 = 500;

/// The only topic that these runs delete.
pub(super) const BALLAST_TOPIC: &str = "ballast";

/// The value at each offset of each partition.
pub(super) type Left = BTreeMap<Partition, Vec<Option<Bytes>>>;

impl Cluster {
    /// Waits until all is in sync and every producer has its answers. Returns the values of each partition.
    pub(super) async fn recover(&self) -> Left {
        let give_up = self.executor().now().plus_ms(RECOVERY_MS);
        let missing = loop {
            let missing = self.missing();
            self.compare_logs();
            if missing.is_none() || self.executor().now() >= give_up {
                break missing;
            }
            self.executor().sleep_ms(LOOK_MS).await;
        };
        let mut left = Left::new();
        let mut final_logs = Vec::new();
        let partitions = self.clients.history.borrow().partitions(&self.clients.controller.image());
        for partition in partitions.into_iter().filter(|(topic, _)| !topic.starts_with("__")) {
            let machine = self.nodes[self.clients.first_replica(partition)].machine();
            let log = copies::both_tiers(machine, partition);
            if let Some(what) = logs::batch_behind_its_marker(&log)
                && self.clients.history.borrow().keeps_transactions(partition)
            {
                self.clients.violation(format!("{partition:?}: {what}"));
            }
            self.clients.history.borrow_mut().check_transactions(partition, &logs::transactions(&log));
            let mut values = logs::values(&log);
            if self.is_tiered(partition) {
                // Retention may have taken all records.
                let start = usize::try_from(copies::local_start(machine, partition)).unwrap_or(0);
                values.resize(values.len().max(start), None);
                self.check_copies_are_kept(partition, &log);
            }
            left.insert(partition, values);
            final_logs.push((partition, log));
        }
        let missing = match missing {
            Some(missing) => Some(missing),
            None => self.hidden(&left, give_up).await,
        };
        if let Some(missing) = missing {
            self.clients.violation(format!("after the last fault: {missing}"));
            return left;
        }
        for (partition, log) in final_logs {
            self.compare_served(partition, &log, give_up).await;
            self.compare_committed(partition, &log, give_up).await;
        }
        left
    }

    /// Describes records that every replica has, but consumers cannot read.
    async fn hidden(&self, left: &Left, give_up: Monotonic) -> Option<String> {
        let mut random = Random::new(0, "last reader");
        for (partition, values) in left {
            let end = i64::try_from(values.len()).unwrap_or(i64::MAX);
            loop {
                let seen = self.clients.high_watermark(&mut random, *partition, end).await;
                if seen == Some(end) {
                    break;
                }
                if self.executor().now() >= give_up {
                    return Some(format!("{partition:?} ends at {end}, and consumers are told of {seen:?}"));
                }
                self.executor().sleep_ms(LOOK_MS).await;
            }
        }
        None
    }

    /// Describes the first condition of the final state that does not hold yet.
    fn missing(&self) -> Option<String> {
        if self.clients.running.get() > 0 {
            return Some(format!("{} producers have no answer", self.clients.running.get()));
        }
        let image = self.clients.controller.image();
        if let Some(lacking) = out_of_sync(&image) {
            return Some(lacking);
        }
        if let Some(name) = self.nodes.iter().find_map(|node| left_by_move(node.machine())) {
            return Some(format!("a move between disks has left {name}"));
        }
        if let Some(pending) = self.pending_tiering() {
            return Some(pending);
        }
        partitions(&image).find_map(|((name, index), is)| {
            let cleanup = Cleanup::of(&image, name);
            let from = self.clients.history.borrow().deleted_below((name, index));
            let mut replicas =
                is.replicas.iter().map(|id| copies::both_tiers(self.nodes[broker_of(*id)].machine(), (name, index)));
            let first = replicas.next()?;
            replicas.find_map(|other| {
                let difference = logs::difference(&first, &other, from, cleanup)?;
                Some(format!("the replicas of {name}-{index} differ: {difference}"))
            })
        })
    }

    /// Checks that each leader epoch has had one leader so far, that no device holds a batch which its replica has
    /// replaced, that no recovery point is ahead of its device, and that no partition was set aside as stray.
    pub(super) fn compare_logs(&self) {
        let image = self.clients.controller.image();
        for (partition, _) in partitions(&image).filter(|((topic, _), _)| *topic != BALLAST_TOPIC) {
            let logs: Vec<ReplicaLog> = self.nodes.iter().map(|node| logs::read(node.machine(), partition)).collect();
            for (at, one) in logs.iter().enumerate() {
                let machine = self.nodes[at].machine();
                let stale = logs::stale_on_device(machine, partition, one);
                if let Some(what) = stale.or_else(|| logs::recovery_point_ahead(machine, partition, one)) {
                    self.clients.violation(format!("{partition:?} on broker {}: {what}", at + 1));
                }
                for other in &logs[at + 1..] {
                    if let Some(what) = logs::contradiction(one, other, Cleanup::of(&image, partition.0)) {
                        self.clients.violation(format!("{partition:?}: {what}"));
                    }
                }
            }
        }
        // No replica leaves its broker in these runs, so every other folder is in use.
        for (at, node) in self.nodes.iter().enumerate() {
            for name in strays(node.machine(), node.has_ever_crashed()) {
                self.clients.violation(format!("broker {} has put a live partition aside: {name}", at + 1));
            }
        }
    }
}

/// Whether a folder is the copy or the retired source of a move between disks.
fn is_of_move(name: &str) -> bool {
    let id = name.rsplit_once(".move").and_then(|(_, rest)| rest.split_once('-'));
    matches!(id, Some((digits, "future" | "stray")) if digits.len() == 28)
}

fn left_by_move(machine: &Machine) -> Option<String> {
    DIRECTORIES.into_iter().flat_map(|it| machine.names(it)).find(|name| is_of_move(name))
}

/// The folders that were wrongly put aside. A crash can leave one without segments, which is no log.
fn strays(machine: &Machine, has_crashed: bool) -> Vec<String> {
    let mut found = Vec::new();
    for directory in DIRECTORIES {
        for name in machine.names(directory).into_iter().filter(|name| name.ends_with("-stray") && !is_of_move(name)) {
            let has_segments = machine.names(format!("{directory}/{name}")).iter().any(|file| file.ends_with(".log"));
            if !name.starts_with(BALLAST_TOPIC) && (has_segments || !has_crashed) {
                found.push(name);
            }
        }
    }
    found
}

/// Describes a partition that lacks a leader, or a replica in its ISR.
pub(super) fn out_of_sync(image: &MetadataImage) -> Option<String> {
    let ((name, index), is) =
        partitions(image).find(|(_, is)| is.leader.is_none() || is.isr.len() < is.replicas.len())?;
    Some(format!("{name}-{index} has the leader {:?} and the ISR {:?}", is.leader, is.isr))
}

fn partitions(image: &MetadataImage) -> impl Iterator<Item = ((&str, i32), &PartitionImage)> {
    image.topics().flat_map(|topic| topic.partitions().map(|(index, is)| ((&*topic.name, index.0), is.as_ref())))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::Simulation;

    #[test]
    fn a_crash_excuses_only_a_stray_without_segments() {
        let simulation = Simulation::new(0);
        let machine = simulation.machine("broker");
        let folder = "/data/corelane/orders-0.1-stray";
        for directory in ["/data", "/data/corelane", folder] {
            machine.make_directory(directory);
        }
        assert_eq!(strays(&machine, true).len(), 0);
        assert_eq!(strays(&machine, false).len(), 1);
        machine.put(format!("{folder}/00000000000000000000.log"), Some(Bytes::new()));
        assert_eq!(strays(&machine, true).len(), 1);
    }

    #[test]
    fn a_move_excuses_only_its_own_folder_and_not_at_the_end() {
        let simulation = Simulation::new(0);
        let machine = simulation.machine("broker");
        machine.make_directory("/data");
        machine.make_directory("/data/corelane");
        let digits = "a".repeat(28);
        machine.make_directory(format!("/data/corelane/orders-0.aaaa{digits}-stray"));
        machine.make_directory(format!("/data/corelane/orders.moved-0.aaaa{digits}-stray"));
        machine.make_directory("/data/corelane/orders-0.move-stray");
        assert_eq!(strays(&machine, false).len(), 3);
        assert_eq!(left_by_move(&machine), None);
        let retired = format!("orders-0.move{digits}-stray");
        machine.make_directory(format!("/data/corelane/{retired}"));
        assert_eq!(strays(&machine, false).len(), 3);
        assert_eq!(left_by_move(&machine), Some(retired));
    }
}
