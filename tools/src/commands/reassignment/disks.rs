//! The sizes of replicas and the free space of brokers, from DescribeLogDirs.

use std::collections::BTreeMap;

use corelane_client::Destination;
use corelane_core::base::NodeId;
use corelane_core::planner::{Role, room_bytes};
use corelane_core::protocol::messages::DescribeLogDirsRequest;
use corelane_core::protocol::messages::describe_log_dirs_response::DescribeLogDirsResult;

use crate::support::admin::{Admin, TopicPartition};
use crate::support::failure::Failure;

#[derive(Clone, Debug)]
pub(crate) struct StoredReplica {
    pub(crate) log_dir: String,
    pub(crate) bytes: u64,
}

#[derive(Default)]
pub(crate) struct Disks {
    /// By partition and broker id.
    pub(crate) replicas: BTreeMap<(TopicPartition, i32), StoredReplica>,
    /// The role and the room of each broker that has answered.
    pub(crate) brokers: BTreeMap<NodeId, (Role, Option<u64>)>,
    /// The most room on any one disk of each broker.
    pub(crate) largest_rooms: BTreeMap<NodeId, u64>,
}

impl Disks {
    /// Leaves out a broker that cannot be reached. The controller may not have fenced it yet.
    pub(crate) fn read(admin: &mut Admin) -> Result<Self, Failure> {
        let mut disks = Self::default();
        for node in admin.brokers()? {
            match admin.call(Destination::Node(node), DescribeLogDirsRequest { topics: None }) {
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
                    self.replicas.insert((at, node.0), StoredReplica { log_dir: directory.log_dir.to_string(), bytes });
                }
            }
        }
        let mut open = directories.iter().filter(|it| it.error_code.is_none() && !it.is_cordoned).peekable();
        let role = if open.peek().is_some() { Role::Active } else { Role::Cordoned };
        let rooms = open.map(|it| Some(room_bytes(it.total_bytes.try_into().ok()?, it.usable_bytes.try_into().ok()?)));
        self.largest_rooms.extend(rooms.clone().flatten().max().map(|bytes| (node, bytes)));
        self.brokers.insert(node, (role, rooms.sum()));
    }

    /// The size of the partition's largest replica on these brokers.
    pub(crate) fn largest(&self, at: &TopicPartition, on: &[i32]) -> u64 {
        let found = on.iter().filter_map(|id| self.replicas.get(&(at.clone(), *id)));
        found.map(|replica| replica.bytes).max().unwrap_or_default()
    }
}
