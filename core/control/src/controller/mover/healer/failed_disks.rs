//! Times the running brokers that have offline replicas: those of a failed disk, and refused logs.

use std::collections::BTreeMap;

use corelane_core::base::{Monotonic, NodeId};
use corelane_core::metadata::MetadataImage;

use super::guards::{check_idle, check_moves, is_absent};
use super::obstacle::Obstacle;
use crate::controller::mover::partitions;

/// For each such broker, the number of these replicas, and the time since which it has not grown.
#[derive(Clone, Debug, Default)]
pub(super) struct FailedDisks(BTreeMap<NodeId, (usize, Monotonic)>);

impl FailedDisks {
    /// Follows `self`. A partition without another replica does not count.
    ///
    /// # Errors
    /// Something speaks against rebuilding the replicas.
    pub(super) fn next(&self, image: &MetadataImage, now: Monotonic) -> Result<Self, Obstacle> {
        let mut found = BTreeMap::new();
        for (_, _, partition) in partitions(image).filter(|(_, _, partition)| partition.replicas.len() > 1) {
            for id in image.offline_replicas(partition).into_iter().filter(|id| !is_absent(image, *id)) {
                found.entry(id).or_insert((0_usize, now)).0 += 1;
            }
        }
        for (id, (count, since)) in &mut found {
            check_idle(image)?;
            check_moves(image, *id)?;
            *since = self.0.get(id).filter(|before| before.0 >= *count).map_or(now, |before| before.1);
        }
        Ok(Self(found))
    }

    pub(super) fn first(&self) -> Option<NodeId> {
        self.0.keys().next().copied()
    }

    /// The brokers that have waited for long enough. The next controller goes on with one that was begun.
    pub(super) fn due(&self, image: &MetadataImage, now: Monotonic, after_ms: u64) -> Vec<NodeId> {
        let begun = image.operations().rebuilding();
        let due = self.0.iter().filter(|(id, (_, since))| now >= since.plus_ms(after_ms) || begun == Some(**id));
        due.map(|(id, _)| *id).collect()
    }
}
