//! Plans the moves between the disks of one broker, as if each disk were a node, and each log its own topic.

use corelane_core::base::NodeId;

use super::{Goal, Node, Partition, Role, Room};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Disk {
    /// `None` if it has failed, or is not for partitions.
    pub room: Option<Room>,
    pub is_cordoned: bool,
}

impl Disk {
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.room.is_some() && !self.is_cordoned
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Log {
    /// An index into the disks.
    pub disk: usize,
    pub bytes: u64,
    pub is_fixed: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DiskPlan {
    /// The index of a log, and that of its new disk.
    pub moves: Vec<(usize, usize)>,
    /// The logs of cordoned disks do not fit on the others. Nothing moves then.
    pub lacks_room: bool,
}

/// Empties the cordoned disks, and fills the others to the same share. Without an open disk, all logs stay.
#[must_use]
pub fn plan(disks: &[Disk], logs: &[Log]) -> DiskPlan {
    if disks.len() < 2 || !disks.iter().any(Disk::is_open) {
        return DiskPlan::default();
    }
    let nodes = Vec::from_iter(disks.iter().zip(0..).map(|(disk, index)| {
        let role = disk.room.map_or(Role::Down, |_| if disk.is_cordoned { Role::Leaving } else { Role::Active });
        Node { role, room: disk.room, ..Node::unknown(NodeId(index)) }
    }));
    let partitions = Vec::from_iter(logs.iter().enumerate().map(|(topic, &Log { disk, bytes, is_fixed })| Partition {
        topic,
        replicas: vec![NodeId(disk as i32)],
        bytes,
        is_fixed,
        ..Partition::default()
    }));
    let changes = super::plan(&nodes, &partitions, Goal::Balance);
    let moves = changes.iter().flatten().map(|change| (change.partition, change.replicas[0].0 as usize)).collect();
    DiskPlan { moves, lacks_room: changes.is_err() }
}
