//! Plans the moves between the disks of one broker, as if each disk were a node, and each log its own topic.

use corelane_core::base::NodeId;

use super::{Goal, Node, Partition, Role, Room};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Disk {
    /// `None` if it has failed, or is not for partitions.
    pub room: Option<Room>,
    pub is_cordoned: bool,
    /// Any number that the directories on one file system share, or 0 if that is unknown.
    pub file_system: u64,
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
    let nodes = Vec::from_iter(disks.iter().enumerate().map(|(index, disk)| {
        let room = disk.room.filter(|_| representative(disks, index) == index);
        let role = room.map_or(Role::Down, |_| if disk.is_cordoned { Role::Leaving } else { Role::Active });
        Node { role, room, ..Node::unknown(NodeId(index as i32)) }
    }));
    let partitions = Vec::from_iter(logs.iter().enumerate().map(|(topic, &Log { disk, bytes, is_fixed })| Partition {
        topic,
        replicas: vec![NodeId(representative(disks, disk) as i32)],
        bytes,
        is_fixed,
        ..Partition::default()
    }));
    let changes = super::plan(&nodes, &partitions, Goal::Balance);
    let moves = changes.iter().flatten().map(|change| (change.partition, change.replicas[0].0 as usize)).collect();
    DiskPlan { moves, lacks_room: changes.is_err() }
}

/// One open directory stands for all on its file system, because a copy between them would gain nothing.
pub(super) fn representative(disks: &[Disk], index: usize) -> usize {
    let Some(own) = disks.get(index).filter(|it| it.is_open() && it.file_system != 0) else { return index };
    let takes_logs = |disk: &Disk| !disk.is_cordoned && disk.room.is_some_and(|room| room.fits(1));
    disks.iter().position(|disk| disk.file_system == own.file_system && takes_logs(disk)).unwrap_or(index)
}
