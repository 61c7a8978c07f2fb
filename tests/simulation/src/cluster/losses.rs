//! The records that a partition may lose.
//!
//! A partition is at risk once all replicas that the controller takes for complete have crashed, and one of them has
//! lost data: by a loss of power for a plain topic, or of the disk for a strict one. The controller cannot tell a kill
//! from a loss of power, so both count as a crash. Even then, two kinds of records must stay:
//!
//! - those that every replica has on its device;
//! - those that any replica has which runs at the next election, because the best copy wins.

use std::collections::BTreeMap;

use bytes::Bytes;
use corelane_core::base::{BrokerEpoch, NodeId};
use corelane_core::metadata::{MetadataImage, Partition as PartitionImage};

use super::logs;
use super::tiers::copies;
use crate::machine::Machine;
use crate::promises::{Durability, Partition};

/// The data that a broker has lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Loss {
    /// Nothing: its process was killed.
    Nothing,
    /// Unsynced data.
    PageCache,
    /// Synced data too.
    Disk,
}

/// Values by their offset.
pub(super) type Records = BTreeMap<i64, Bytes>;

#[derive(Default)]
pub(super) struct Losses {
    machines: BTreeMap<NodeId, Machine>,
    /// The broker epoch of each broker's last crash.
    crashes: BTreeMap<NodeId, BrokerEpoch>,
    /// The worst loss of each replica since it was last in sync.
    unrepaired: BTreeMap<(Partition, NodeId), Loss>,
}

impl Losses {
    pub(super) fn new(machines: BTreeMap<NodeId, Machine>) -> Self {
        Self { machines, ..Self::default() }
    }

    pub(super) fn note(&mut self, broker: NodeId, loss: Loss, partitions: &[Partition], image: &MetadataImage) {
        self.crashes.extend(image.broker(broker).map(|registration| (broker, registration.broker_epoch)));
        for partition in partitions {
            let worst = self.unrepaired.entry((*partition, broker)).or_insert(loss);
            *worst = loss.max(*worst);
        }
    }

    /// Whether the process of a broker's present registration has crashed.
    pub(super) fn has_crashed(&self, broker: NodeId, image: &MetadataImage) -> bool {
        image.broker(broker).is_some_and(|registration| self.crashes.get(&broker) == Some(&registration.broker_epoch))
    }

    /// Forgets the losses of replicas that are in sync again.
    pub(super) fn note_repairs(&mut self, partition: Partition, is: &PartitionImage, image: &MetadataImage) {
        for id in &is.isr {
            if !self.has_crashed(*id, image) {
                self.unrepaired.remove(&(partition, *id));
            }
        }
    }

    pub(super) fn is_at_risk(
        &self,
        partition: Partition,
        durability: Durability,
        is: &PartitionImage,
        image: &MetadataImage,
    ) -> bool {
        let harmful = if durability == Durability::Strict { Loss::Disk } else { Loss::PageCache };
        let trusted = || is.isr.iter().chain(&is.eligible_leader_replicas);
        // Without a last known leader, any replica may have been the last complete one.
        let last = if is.isr.is_empty() && is.last_known_elr.is_empty() { &is.replicas } else { &is.last_known_elr };
        trusted().all(|id| self.has_crashed(*id, image))
            && trusted().chain(last).any(|id| self.unrepaired.get(&(partition, *id)) >= Some(&harmful))
    }

    /// The records that each replica has on its device.
    pub(super) fn synced_copies(&self, partition: Partition, is: &PartitionImage) -> Vec<Records> {
        let synced = |id| {
            let mut log = copies::remote_part(&self.machines[id], partition);
            log.extend(logs::synced_prefix(&self.machines[id], partition));
            logs::records(&log).collect()
        };
        is.replicas.iter().map(synced).collect()
    }

    /// The records of each replica that the controller could have elected; `None` until a live broker leads
    /// and the logs are recovered.
    pub(super) fn electable_copies(
        &self,
        partition: Partition,
        is: &PartitionImage,
        image: &MetadataImage,
    ) -> Option<Vec<Records>> {
        let leader = is.leader.filter(|id| !self.has_crashed(*id, image))?;
        let can_lead = |id: NodeId| {
            image.broker(id).is_some_and(|broker| !broker.fenced && !broker.in_controlled_shutdown)
                && !self.has_crashed(id, image)
                && !self.machines[&id].has_failed_directory()
        };
        let electable = is.replicas.iter().filter(|id| **id == leader || can_lead(**id));
        // A start opens its logs late, and only then truncates one at the gap that a loss of power has left.
        let has_gap = |id| logs::has_gap(&logs::read(&self.machines[id], partition));
        if logs::Cleanup::of(image, partition.0) == logs::Cleanup::Delete && electable.clone().any(has_gap) {
            return None;
        }
        Some(electable.map(|id| logs::records(&copies::both_tiers(&self.machines[id], partition)).collect()).collect())
    }
}
