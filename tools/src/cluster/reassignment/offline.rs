//! The replicas that running brokers have on a failed disk, or have refused.

use corelane_control::planner::Change;
use corelane_core::base::NodeId;

use super::plan::Survey;
use crate::support::failure::Failure;
use crate::support::output::counted;

impl Survey {
    /// The offline replicas that stay after these changes, each with the index of its partition.
    pub(crate) fn offline_after(&self, changes: &[Change]) -> Vec<(usize, NodeId)> {
        let mut planned = Vec::from_iter(self.partitions.iter().map(|partition| &partition.replicas));
        for change in changes {
            planned[change.partition] = &change.replicas;
        }
        let mut left = Vec::new();
        for (index, partition) in self.partitions.iter().enumerate() {
            left.extend(partition.offline.iter().filter(|id| planned[index].contains(id)).map(|id| (index, *id)));
        }
        left
    }

    /// Fails if a change has nothing to copy from.
    pub(crate) fn check_sources(&self, changes: &[Change]) -> Result<(), Failure> {
        let stuck = changes.iter().find(|change| self.awaiting_repair.contains(&self.names[change.partition]));
        stuck.map_or(Ok(()), |change| Err(self.lacks_source(change.partition)))
    }

    /// Fails if these changes do not replace all offline replicas.
    pub(crate) fn check_rebuilt(&self, changes: &[Change]) -> Result<(), Failure> {
        let left = self.offline_after(changes);
        let awaits_repair = |index: usize| self.awaiting_repair.contains(&self.names[index]);
        // A last copy matters most.
        let Some(&(index, id)) = left.iter().min_by_key(|it| !awaits_repair(it.0)) else { return Ok(()) };
        let failure = if awaits_repair(index) {
            self.lacks_source(index)
        } else {
            Failure::new(format!("no other broker can take the replica of {} on broker {id}", self.names[index]))
                .remedy("Add a broker or free some space. Or repair the disk, and start that broker again.")
        };
        Err(failure.during(&format!("{} cannot be rebuilt", counted(left.len(), "offline replica"))))
    }

    fn lacks_source(&self, index: usize) -> Failure {
        Failure::new(format!("{} has no leader, and its offline replica may be the last copy", self.names[index]))
            .remedy("Keep that disk. Its broker's log names the cause. Repair it, and start the broker again.")
    }
}
