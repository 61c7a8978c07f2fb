//! The sizes of replicas and the free space of brokers, from DescribeLogDirs.

use std::collections::BTreeMap;

use corelane_client::{Destination, ErrorCode, admin};
use corelane_control::planner::disks::Disk;
use corelane_control::planner::{Room, Space};
use corelane_core::base::NodeId;
use corelane_core::config::floor_bytes;
use corelane_core::protocol::messages::describe_log_dirs_response::DescribeLogDirsResult;

use crate::support::admin::{Admin, TopicPartition};
use crate::support::failure::Failure;

#[derive(Clone, Debug)]
pub(crate) struct StoredReplica {
    pub(crate) log_dir: String,
    pub(crate) bytes: u64,
}

pub(crate) struct Directory {
    pub(super) path: String,
    /// The total and the usable bytes, if the broker knows them.
    space: Option<(u64, u64)>,
    works: bool,
    is_cordoned: bool,
    /// As in [`Disk`]. DescribeLogDirs does not tell it.
    pub(super) file_system: u64,
}

impl Directory {
    pub(super) fn is_open(&self) -> bool {
        self.works && !self.is_cordoned
    }

    /// The error with which its broker would refuse moves of so many bytes.
    pub(super) fn answer_to_moves(&self, bytes: u64, floor: Option<&str>) -> ErrorCode {
        let (total, usable) = self.space.unwrap_or((0, u64::MAX));
        if self.is_cordoned {
            ErrorCode::INVALID_REPLICA_ASSIGNMENT
        } else if !self.works || usable.saturating_sub(floor.map_or(0, |value| floor_bytes(value, total))) < bytes {
            ErrorCode::KAFKA_STORAGE_ERROR
        } else {
            ErrorCode::NONE
        }
    }

    /// `floor` is the broker's setting, which Kafka lacks.
    pub(super) fn disk(&self, floor: Option<&str>) -> Disk {
        let (total, usable) = self.space.unwrap_or((0, u64::MAX));
        let mut room = Room::default();
        room.add_disk(total, usable, floor.map_or(0, |value| floor_bytes(value, total)));
        Disk { room: self.works.then_some(room), is_cordoned: self.is_cordoned, file_system: self.file_system }
    }
}

#[derive(Default)]
pub(crate) struct Disks {
    /// The future replicas of moves between the disks of a broker.
    pub(crate) copies: BTreeMap<(TopicPartition, i32), StoredReplica>,
    /// By partition and broker id.
    pub(crate) replicas: BTreeMap<(TopicPartition, i32), StoredReplica>,
    /// For each broker that has answered.
    pub(crate) directories: BTreeMap<NodeId, Vec<Directory>>,
}

impl Disks {
    /// Leaves out a broker that cannot be reached. The controller may not have fenced it yet.
    pub(crate) fn read(admin: &mut Admin) -> Result<Self, Failure> {
        let brokers = admin.brokers()?;
        Self::read_from(admin, brokers)
    }

    /// The same for some of the brokers.
    pub(crate) fn read_from(admin: &mut Admin, brokers: Vec<NodeId>) -> Result<Self, Failure> {
        let mut disks = Self::default();
        for node in brokers {
            match admin.run(admin::describe_log_dirs(Destination::Node(node), None)) {
                Ok(response) if response.error_code.is_none() => disks.add(node, &response.results),
                Ok(response) => {
                    let code = response.error_code;
                    let failure = Failure::new(format!("the disks of broker {node}: {}", code.message()));
                    return Err(failure.refused(code, ""));
                }
                Err(error) if error.is_retriable() => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(disks)
    }

    fn add(&mut self, node: NodeId, directories: &[DescribeLogDirsResult]) {
        for directory in directories {
            for topic in &directory.topics {
                for each in &topic.partitions {
                    let at = TopicPartition::new(&topic.name, each.partition_index.0);
                    let bytes = u64::try_from(each.partition_size).unwrap_or_default();
                    let listed = if each.is_future_key { &mut self.copies } else { &mut self.replicas };
                    listed.insert((at, node.0), StoredReplica { log_dir: directory.log_dir.to_string(), bytes });
                }
            }
        }
        let described = directories.iter().map(|it| Directory {
            path: it.log_dir.to_string(),
            space: it.total_bytes.try_into().ok().zip(it.usable_bytes.try_into().ok()),
            works: it.error_code.is_none(),
            is_cordoned: it.is_cordoned,
            file_system: 0,
        });
        self.directories.insert(node, described.collect());
    }

    /// The directories of a broker that have failed so that it lists none of their logs.
    pub(crate) fn unlisted(&self, broker: i32) -> impl Iterator<Item = &str> {
        let is_listed = move |path: &str| self.replicas.iter().any(|((_, id), it)| *id == broker && it.log_dir == path);
        let all = self.directories.get(&NodeId(broker)).into_iter().flatten();
        all.filter(move |it| !it.works && !is_listed(&it.path)).map(|it| it.path.as_str())
    }

    /// For a broker that does not tell its room. Its size stays unknown, because directories may share a disk.
    pub(super) fn room(&self, node: NodeId, floor: Option<&str>) -> Option<Room> {
        let mut room = Room::default();
        for directory in self.directories.get(&node)?.iter().filter(|it| it.is_open()) {
            room.include(directory.disk(floor).room?);
        }
        Some(Room { space: Space::default(), ..room })
    }

    /// The size of the partition's largest replica on these brokers.
    pub(crate) fn largest(&self, at: &TopicPartition, on: &[i32]) -> u64 {
        let found = on.iter().filter_map(|id| self.replicas.get(&(at.clone(), *id)));
        found.map(|replica| replica.bytes).max().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_raised_floor_takes_room() {
        let directory = DescribeLogDirsResult { total_bytes: 10 << 30, usable_bytes: 5 << 30, ..Default::default() };
        let mut disks = Disks::default();
        disks.add(NodeId(1), &[directory]);
        for (floor, bytes) in [(None, 4 << 30), (Some("-1"), 4 << 30), (Some("6000000000"), 0)] {
            assert_eq!(disks.room(NodeId(1), floor), Some(Room::of_one_disk(bytes)));
        }
    }
}
