//! Snapshots of groups and their committed offsets, for monitoring.

use std::collections::BTreeMap;

use corelane_core::base::{Offset, PartitionIndex};
use corelane_core::limits::percent;
use corelane_core::protocol::KafkaString;

use super::coordinator::GroupCoordinator;
use crate::share::state::StatePartition;

/// The state and committed offsets of one group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupProgress {
    pub group: KafkaString,
    /// Kafka's name of its type.
    pub kind: &'static str,
    /// Kafka's name of its state.
    pub state: &'static str,
    pub members: usize,
    /// For each topic, its partitions with the offset of the next record to read.
    pub committed: Vec<(KafkaString, Vec<(PartitionIndex, Offset)>)>,
    /// The partitions of a share group. The caller asks the share coordinators for their start offsets, and puts these
    /// into `committed`.
    pub share_partitions: Vec<StatePartition>,
    /// The number of records from each start offset on that are already acknowledged or archived.
    pub completed: BTreeMap<StatePartition, i32>,
}

impl GroupCoordinator {
    /// The share that it takes of its nearest limit.
    #[must_use]
    pub fn used_percent(&self) -> u64 {
        percent(self.bytes, self.settings.state_bytes_max)
            .max(percent(self.groups.len(), self.settings.groups_max))
            .max(percent(self.offset_count, self.settings.offsets_max))
    }

    /// Returns the group that follows `after` in id order, or the first. There may be many, so callers take one at a
    /// time.
    #[must_use]
    pub fn progress_after(&self, after: Option<&KafkaString>) -> Option<GroupProgress> {
        use std::ops::Bound::{Excluded, Unbounded};
        let range = (after.map_or(Unbounded, |after| Excluded(after.clone())), Unbounded);
        let (id, group) = self.groups.range::<KafkaString, _>(range).next()?;
        let (state, members) = (group.kind.state_name(), group.kind.member_count());
        let committed = group.offsets.committed().filter_map(|(topic, partitions)| {
            let namesake = self.known_topics.namesake(topic);
            let valid = partitions.iter().filter(|(_, stored)| !namesake.outdates(stored.committed.topic_id));
            let offsets: Vec<_> = valid.map(|(index, stored)| (*index, stored.committed.offset)).collect();
            (!offsets.is_empty()).then(|| (topic.clone(), offsets))
        });
        Some(GroupProgress {
            group: id.clone(),
            kind: group.kind.type_name(),
            state,
            members,
            committed: committed.collect(),
            share_partitions: self.state_partitions(id),
            completed: BTreeMap::new(),
        })
    }
}
