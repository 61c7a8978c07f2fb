//! Turns the targets for one partition into a record. Every change of a leader, an ISR or an assignment comes here.
//!
//! The steps and their order are Kafka's: end a reassignment that is complete, update the eligible leader replicas
//! (ELR), elect, and write the fields that differ. The leader epoch is not a field. Applying a record raises it
//! whenever the record names a leader.

use corelane_core::base::{NodeId, PartitionIndex, TopicId, Uuid};
use corelane_core::compact::CompactSort;
use corelane_core::metadata::{MetadataImage, Partition, directory};
use corelane_core::protocol::records::PartitionChangeRecord;

use super::changes::Cause;
use super::directories::is_online;
use super::diverged::holds_back;
use super::log_reports::are_compared;
use super::maintenance::avoids_leading;

/// The recovery states of a leader. It is recovering after an unclean election, until it says otherwise (KIP-704).
pub(super) const RECOVERED: i8 = 0;
pub(super) const RECOVERING: i8 = 1;

/// The leader of a record that leaves the leader and its epoch alone.
pub(super) const LEADER_UNCHANGED: NodeId = NodeId(-2);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Election {
    /// The leader stays if it can.
    Clean,
    /// The first replica leads if it can.
    Preferred,
    /// As `Clean`, but any replica is better than none.
    Unclean,
}

/// The targets for a partition.
pub(super) struct PartitionChange<'a> {
    topic_id: TopicId,
    index: PartitionIndex,
    before: &'a Partition,
    /// The size below which the ISR's former members stay eligible; `None` if the cluster has no ELR.
    min_isr: Option<usize>,
    elr: Vec<NodeId>,
    pub(super) isr: Vec<NodeId>,
    pub(super) replicas: Vec<NodeId>,
    pub(super) removing: Vec<NodeId>,
    pub(super) adding: Vec<NodeId>,
    pub(super) recovery_state: i8,
    /// The new directories of some replicas.
    pub(super) directories: Vec<(NodeId, Uuid)>,
    pub(super) election: Election,
    pub(super) cause: Option<Cause>,
    /// The winner of a [comparison](super::best_copy) of the logs, or the [replica with room](super::floor).
    pub(super) best_copy: Option<NodeId>,
    /// Replicas that no longer have the log by which they were in sync, eligible or the last known leader.
    pub(super) lost: Vec<NodeId>,
}

impl<'a> PartitionChange<'a> {
    pub(super) fn new(topic_id: TopicId, index: PartitionIndex, before: &'a Partition, min_isr: Option<usize>) -> Self {
        Self {
            topic_id,
            index,
            before,
            min_isr,
            elr: before.eligible_leader_replicas.clone(),
            isr: before.isr.clone(),
            replicas: before.replicas.clone(),
            removing: before.removing_replicas.clone(),
            adding: before.adding_replicas.clone(),
            recovery_state: before.leader_recovery_state,
            directories: Vec::new(),
            election: Election::Clean,
            cause: None,
            best_copy: None,
            lost: Vec::new(),
        }
    }

    /// Returns `None` if nothing changes.
    pub(super) fn into_record(mut self, image: &MetadataImage) -> Option<PartitionChangeRecord> {
        let unchanged =
            PartitionChangeRecord { topic_id: self.topic_id, partition_id: self.index, ..Default::default() };
        let (mut record, before) = (unchanged.clone(), self.before);
        // Kafka's rule could elect nobody without the last member of the ISR or the last known leader.
        let forgets_lost = !self.lost.is_empty() && are_compared(image, &self.replicas);
        if forgets_lost {
            self.isr = without(&self.isr, &self.lost);
        }
        if !holds_back(image, (self.topic_id, self.index), before) {
            self.complete_reassignment();
        }
        self.update_elr();
        self.elr.retain(|id| !self.lost.contains(id));
        self.set_leader(image, &mut record);

        let has_elr = self.min_isr.is_some();
        let is_unclean = record.isr.is_some();
        if is_unclean || !has_elr {
            self.elr.clear();
        }
        if has_elr {
            record.last_known_elr = self.last_known_leader(record.leader);
        } else if self.loses_last_in_sync(image) {
            self.recovery_state = RECOVERING;
        }
        if forgets_lost {
            self.replace_lost_leader(&mut record);
        }
        self.assert_invariants(&record);
        if self.recovery_state != before.leader_recovery_state {
            record.leader_recovery_state = self.recovery_state;
        }
        let directories = self.replicas.iter().map(|id| self.target_directory(image, *id)).collect();
        record.directories = if_changed(directories, &before.directories);
        // Without an ELR, the last member stays in the ISR. Nothing else would tell which replica has all records.
        if !is_unclean && (has_elr || forgets_lost || !self.isr.is_empty()) {
            record.isr = if_changed(self.isr, &before.isr);
        }
        record.eligible_leader_replicas = if_changed(self.elr, &before.eligible_leader_replicas);
        record.replicas = if_changed(self.replicas, &before.replicas);
        record.removing_replicas = if_changed(self.removing, &before.removing_replicas);
        record.adding_replicas = if_changed(self.adding, &before.adding_replicas);
        (record != unchanged).then_some(record)
    }

    /// These hold for any earlier state and any targets, so neither a request nor Kafka's records can break them.
    fn assert_invariants(&self, record: &PartitionChangeRecord) {
        let isr = record.isr.as_ref().unwrap_or(&self.isr);
        let is_named = record.leader != LEADER_UNCHANGED;
        let leader = if is_named { Some(record.leader).filter(|id| id.0 >= 0) } else { self.before.leader };
        if let Some(elected) = leader.filter(|_| leader != self.before.leader) {
            assert!(isr.contains(&elected), "a new leader is in its ISR");
            assert!(self.before.replicas.contains(&elected), "a new leader was a replica before");
            assert!(self.best_copy.is_none_or(|best| best == elected), "the best copy wins");
        }
        assert!(!self.elr.iter().any(|id| isr.contains(id)), "the ELR lies outside of the ISR");
        let was_complete = |id| self.before.isr.contains(id) || self.before.eligible_leader_replicas.contains(id);
        assert!(self.elr.iter().all(|id| was_complete(id) && !self.lost.contains(id)), "the ELR is complete");
        assert!(self.elr.is_empty() || record.isr.is_none(), "an unclean election ends the ELR");
        let keeps_replicas = self.before.replicas.iter().all(|id| self.replicas.contains(id));
        assert!(is_named || keeps_replicas, "the leader epoch rises when a replica is removed");
        if let Some(Cause::Leaves(id) | Cause::StoppedUncleanly(id)) = self.cause {
            assert_ne!(leader, Some(id), "a broker that leaves does not lead");
        }
        if let Some(Cause::StoppedUncleanly(id)) = self.cause {
            assert!(!self.elr.contains(&id), "a broker that may have lost records is not eligible");
        }
    }

    /// Whether the ISR is [in doubt](is_isr_in_doubt) from now on.
    fn loses_last_in_sync(&self, image: &MetadataImage) -> bool {
        matches!(self.cause, Some(Cause::StoppedUncleanly(id)) if self.before.isr == [id] && self.lost.is_empty())
            && are_compared(image, &self.replicas)
    }

    /// An eligible replica takes the place of a last known leader that has lost its log. Without one it stays empty.
    fn replace_lost_leader(&self, record: &mut PartitionChangeRecord) {
        let before = &self.before.last_known_elr;
        if record.last_known_elr.as_ref().unwrap_or(before).iter().any(|id| self.lost.contains(id)) {
            let eligible = self.elr.iter().copied().find(|id| self.replicas.contains(id));
            record.last_known_elr = if_changed(Vec::from_iter(eligible), before);
        }
    }

    fn complete_reassignment(&mut self) {
        if self.removing.is_empty() && self.adding.is_empty() {
            return;
        }
        let (isr, replicas) = (without(&self.isr, &self.removing), without(&self.replicas, &self.removing));
        // With fewer replicas than before, the ISR would shrink needlessly unless all that stay are in it.
        let awaited = if self.adding.len() < self.removing.len() { replicas.as_slice() } else { &[] };
        if isr.is_empty() || replicas.is_empty() || !self.adding.iter().chain(awaited).all(|id| isr.contains(id)) {
            return;
        }
        (self.isr, self.replicas) = (isr, replicas);
        self.removing.clear();
        self.adding.clear();
    }

    /// The high watermark stands still while the ISR is below its minimum, so replicas that leave the ISR then have
    /// every committed record.
    fn update_elr(&mut self) {
        let Some(min_isr) = self.min_isr else { return };
        if self.isr.len() >= min_isr {
            self.elr.clear();
            return;
        }
        self.elr.extend(&self.before.isr);
        self.elr.compact_sort();
        self.elr.dedup();
        // A reassignment can leave a removed replica in the ELR. If another one adds it again, its log is empty.
        let is_new = |id: &NodeId| self.replicas.contains(id) && !self.before.replicas.contains(id);
        self.elr.retain(|id| !self.isr.contains(id) && self.cause != Some(Cause::StoppedUncleanly(*id)) && !is_new(id));
    }

    /// Sets the leader, and after an unclean election also the ISR.
    fn set_leader(&mut self, image: &MetadataImage, record: &mut PartitionChangeRecord) {
        let clean = self.clean_leader(image);
        let leader = clean.or_else(|| self.unclean_leader(image));
        if leader == self.before.leader {
            // A new leader epoch stops the fetches of a removed replica.
            if !self.before.replicas.iter().all(|id| self.replicas.contains(id)) {
                record.leader = leader.unwrap_or(NodeId::NONE);
            }
            return;
        }
        record.leader = leader.unwrap_or(NodeId::NONE);
        let Some(leader) = leader else { return };
        if self.elr.contains(&leader) {
            self.isr = vec![leader];
            self.elr.retain(|id| *id != leader);
        }
        if clean.is_none() {
            record.isr = Some(vec![leader]);
            if self.before.leader_recovery_state != RECOVERING {
                record.leader_recovery_state = RECOVERING;
            }
        }
    }

    fn clean_leader(&self, image: &MetadataImage) -> Option<NodeId> {
        if is_isr_in_doubt(self.before) && are_compared(image, &self.replicas) {
            return None;
        }
        let complete = if self.isr.is_empty() { &self.elr } else { &self.isr };
        let preferred = self.replicas.first().filter(|_| self.election == Election::Preferred);
        let candidates = preferred.into_iter().chain(&self.before.leader).chain(&self.replicas).copied();
        let mut able = candidates.filter(|id| {
            complete.contains(id) && self.best_copy.is_none_or(|best| best == *id) && self.can_lead(image, *id)
        });
        let stays = |id: NodeId| self.before.leader == Some(id) && self.election != Election::Preferred;
        able.clone().find(|id| stays(*id) || !avoids_leading(image, *id)).or_else(|| able.next())
    }

    /// Where logs are not compared, the last known leader needs no permission once no replica is known to be complete.
    /// Kafka also waits for members of the ELR that a reassignment has removed, which can never lead.
    fn unclean_leader(&self, image: &MetadataImage) -> Option<NodeId> {
        if are_compared(image, &self.replicas) {
            return self.best_copy.filter(|id| self.can_lead(image, *id));
        }
        if let [last] = *self.before.last_known_elr.as_slice()
            && self.min_isr.is_some()
            && self.isr.is_empty()
            && !self.elr.iter().any(|id| self.replicas.contains(id))
            && self.can_lead(image, last)
        {
            return Some(last);
        }
        self.replicas.iter().copied().find(|id| self.election == Election::Unclean && self.can_lead(image, *id))
    }

    fn can_lead(&self, image: &MetadataImage, id: NodeId) -> bool {
        // In a record, a negative id names no leader.
        let Some(broker) = image.broker(id).filter(|_| id.0 >= 0) else { return false };
        let is_active = match self.cause {
            Some(Cause::Leaves(other) | Cause::StoppedUncleanly(other)) if other == id => false,
            Some(Cause::Returns(other)) if other == id => true,
            _ => !broker.fenced && !broker.in_controlled_shutdown,
        };
        is_active && self.directory_before(id).is_some_and(|directory| is_online(broker, directory))
    }

    /// The new value of `last_known_elr`, in which Kafka keeps the last leader of a partition that has none.
    fn last_known_leader(&self, recorded_leader: NodeId) -> Option<Vec<NodeId>> {
        match (recorded_leader, self.before.last_known_elr.is_empty()) {
            (NodeId::NONE, true) => Some(vec![self.before.leader.unwrap_or(NodeId::NONE)]),
            (NodeId(0..), false) => Some(Vec::new()),
            _ => None,
        }
    }

    fn directory_before(&self, id: NodeId) -> Option<Uuid> {
        let position = self.before.replicas.iter().position(|replica| *replica == id)?;
        self.before.directories.get(position).copied()
    }

    /// A broker with several directories chooses one for a new replica, unless the plan has, and tells it later.
    fn target_directory(&self, image: &MetadataImage, id: NodeId) -> Uuid {
        let assigned = self.directories.iter().find(|(replica, _)| *replica == id).map(|(_, directory)| *directory);
        assigned.or_else(|| self.directory_before(id)).unwrap_or_else(|| {
            match image.broker(id).map(|broker| broker.log_dirs.as_slice()) {
                Some([]) => directory::MIGRATING,
                Some([only]) => *only,
                _ => directory::UNASSIGNED,
            }
        })
    }
}

/// Without an ELR, the last member stays in the ISR even after an unclean stop. The recovery state then marks that it
/// may lack records. Controllers that do not know this mark elect that member.
pub(super) fn is_isr_in_doubt(partition: &Partition) -> bool {
    partition.leader.is_none() && !partition.isr.is_empty() && partition.leader_recovery_state == RECOVERING
}

/// Whether a record elects a replica that may lack acknowledged records.
pub(super) fn is_unclean(before: &Partition, change: &PartitionChangeRecord) -> bool {
    let is_from_elr = before.eligible_leader_replicas.contains(&change.leader);
    let is_from_isr = before.isr.contains(&change.leader) && !is_isr_in_doubt(before);
    // The change that completes a reassignment may bring the next leader into the ISR.
    let is_handed_over = before
        .leader
        .zip(change.replicas.as_ref())
        .is_some_and(|(leader, replicas)| before.removing_replicas.contains(&leader) && !replicas.contains(&leader));
    change.leader.0 >= 0
        && (change.leader_recovery_state == RECOVERING || !(is_from_elr || is_from_isr || is_handed_over))
}

fn if_changed<T: PartialEq>(target: Vec<T>, before: &[T]) -> Option<Vec<T>> {
    (target != before).then_some(target)
}

pub(super) fn without(ids: &[NodeId], others: &[NodeId]) -> Vec<NodeId> {
    ids.iter().copied().filter(|id| !others.contains(id)).collect()
}
