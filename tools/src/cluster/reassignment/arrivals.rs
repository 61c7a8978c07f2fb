//! Tells brokers the disks of the replicas that a command sends to them, as the controller does for its own plans.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use corelane_control::planner::Cause;
use corelane_control::planner::arrivals::{Place, place, reserve, rooms};
use corelane_core::base::NodeId;
use corelane_core::compact::CompactSort;

use super::directories::name_directory;
use super::plan::Survey;
use crate::support::admin::{Admin, TopicPartition};
use crate::support::failure::Failure;

/// A new replica that does not fit on every disk of its broker.
pub(crate) struct Arrival<'a> {
    at: &'a TopicPartition,
    broker: NodeId,
    path: &'a str,
}

impl Arrival<'_> {
    /// Must precede the reassignment.
    pub(crate) fn announce(&self, admin: &mut Admin) -> Result<(), Failure> {
        name_directory(admin, self.at, self.broker.0, self.path)
    }
}

impl Survey {
    /// `targets` are the new replicas of partitions whose copies begin together.
    pub(crate) fn arrivals(&self, targets: &[(&TopicPartition, &[i32])]) -> Result<Vec<Arrival<'_>>, Failure> {
        let mut incoming = BTreeMap::<NodeId, Vec<usize>>::new();
        for (at, replicas) in targets {
            let Ok(index) = self.names.binary_search(at) else { continue };
            for id in replicas.iter().copied().map(NodeId).filter(|id| !self.partitions[index].replicas.contains(id)) {
                incoming.entry(id).or_default().push(index);
            }
        }
        let mut arrivals = Vec::new();
        for (broker, mut indexes) in incoming {
            let Some(directories) = self.disks.directories.get(&broker) else { continue };
            let floor = self.floors.get(&broker).map(String::as_str);
            let disks = Vec::from_iter(directories.iter().map(|it| it.disk(floor)));
            let mut left = Vec::from_iter(rooms(&disks));
            let mut later_bytes: u64 = indexes.iter().map(|index| self.partitions[*index].bytes).sum();
            indexes.compact_sort_by_key(|index| Reverse(self.partitions[*index].bytes));
            for index in indexes {
                let at = &self.names[index];
                let bytes = self.partitions[index].bytes;
                later_bytes -= bytes;
                match place(&left, bytes, later_bytes) {
                    Place::Any => break,
                    Place::On(disk) => {
                        reserve(&mut left, Some(disk), bytes);
                        arrivals.push(Arrival { at, broker, path: &directories[disk].path });
                    }
                    Place::Nowhere => {
                        return Err(Failure::new(format!("{at} {}", Cause::NoRoom)).remedy(Cause::NoRoom.remedy()));
                    }
                }
            }
        }
        Ok(arrivals)
    }
}
