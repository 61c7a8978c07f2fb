//! The moves between the disks of each broker, as a balance would plan them now.

use std::collections::BTreeSet;

use corelane_control::planner::disks::{self, Log};
use corelane_control::planner::{Change, Role};
use corelane_core::compact::CompactCollect;

use super::plan::{Step, Survey};
use crate::support::failure::Failure;

impl Survey {
    /// It leaves out the replicas that `changes` take off a broker, and cannot know the disks of those that arrive.
    pub(crate) fn disk_moves(&self, changes: &[Change], excluded: &BTreeSet<&str>) -> Result<Vec<Step<'_>>, Failure> {
        let planned = changes.iter().map(|change| (change.partition, &change.replicas)).collect_map();
        let mut steps = Vec::new();
        for id in self.nodes.iter().filter(|node| node.role == Role::Active).map(|node| node.id) {
            let directories = self.disks.directories.get(&id).filter(|all| all.len() > 1);
            let Some((directories, floor)) = directories.zip(self.floors.get(&id)) else { continue };
            let mut disks = Vec::from_iter(directories.iter().map(|it| it.disk(Some(floor))));
            let mut names = Vec::new();
            let mut logs = Vec::new();
            for (place, at) in self.names.iter().enumerate() {
                let Some(stored) = self.disks.replicas.get(&(at.clone(), id.0)) else { continue };
                let Some(disk) = directories.iter().position(|it| it.path == stored.log_dir) else { continue };
                if planned.get(&place).is_none_or(|replicas| replicas.contains(&id)) {
                    names.push(at);
                    logs.push(Log { disk, bytes: stored.bytes, is_fixed: excluded.contains(at.topic.as_str()) });
                } else if let Some(room) = &mut disks[disk].room {
                    room.sum_bytes = room.sum_bytes.saturating_add(stored.bytes);
                    room.disk_bytes = room.sum_bytes;
                    room.space.used_bytes = room.space.used_bytes.saturating_sub(stored.bytes);
                }
            }
            let plan = disks::plan(&disks, &logs);
            if plan.lacks_room {
                let failure =
                    Failure::new(format!("the replicas on the cordoned disks of broker {id} fit nowhere else"));
                return Err(failure.remedy("Add a disk or a broker, free some space, or end the cordon."));
            }
            steps.extend(plan.moves.into_iter().map(|(log, target)| Step {
                topic: &names[log].topic,
                partition: names[log].partition,
                from: id.0,
                to: id.0,
                bytes: logs[log].bytes,
                to_log_dir: Some(&directories[target].path),
            }));
        }
        Ok(steps)
    }
}
