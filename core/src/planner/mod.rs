//! Plans the moves of replicas, for the controller and for the command line.
//!
//! The rules have a fixed order, and none undoes an earlier one: racks, free space, each topic spread evenly, bytes,
//! the number of replicas, leaders. Each rule makes a few passes over the partitions, so the time grows with partitions
//! times nodes. The result is good, but not the best possible.

mod layout;
mod leaders;
mod sizes;
mod spread;

use std::fmt;

use self::layout::Layout;
use crate::base::NodeId;
use crate::limits::{PLAN_FREE_DISK_PARTS, PLAN_PASSES_MAX};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    pub id: NodeId,
    pub rack: Option<String>,
    pub role: Role,
    /// The sum of [`room_bytes`] over its disks. `None` sets no limit.
    pub room_bytes: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Gives and takes replicas.
    Active,
    /// Gives replicas and leads partitions, but takes no replica.
    Cordoned,
    /// Keeps its replicas. A node that is not listed has this role.
    Down,
    /// Gives all its replicas. It may be dead.
    Leaving,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Partition {
    /// Any number that the partitions of one topic share.
    pub topic: usize,
    /// The preferred leader first. During a reassignment, its target.
    pub replicas: Vec<NodeId>,
    pub bytes: u64,
    /// It counts, but the plan does not change it.
    pub is_fixed: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Goal {
    /// Moves only the replicas of leaving nodes, and evens out the leaders.
    Drain,
    /// Applies all rules.
    Balance,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// An index into the planned partitions.
    pub partition: usize,
    /// The preferred leader first. Only their order may be new.
    pub replicas: Vec<NodeId>,
}

/// A partition that cannot leave its node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Refusal {
    pub partition: usize,
    pub cause: Cause,
}

/// Its text follows the name of the partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    TooFewNodes,
    NoRoom,
}

impl Cause {
    #[must_use]
    pub fn remedy(self) -> &'static str {
        match self {
            Self::TooFewNodes => "Start or join another broker, end a cordon, or give the topic fewer replicas.",
            Self::NoRoom => "Add a disk or a broker, or free some space.",
        }
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::TooFewNodes => "has no other broker to go to",
            Self::NoRoom => "does not fit into the free space of any broker that may take it",
        })
    }
}

/// The bytes that moves may take of a disk. A disk that is nearly full still gives half of its free space.
#[must_use]
pub fn room_bytes(total_bytes: u64, usable_bytes: u64) -> u64 {
    usable_bytes - (total_bytes / PLAN_FREE_DISK_PARTS).min(usable_bytes / 2)
}

/// Lists the copies first, beginning with the fullest source.
///
/// # Errors
/// A leaving node cannot be emptied.
pub fn plan(nodes: &[Node], partitions: &[Partition], goal: Goal) -> Result<Vec<Change>, Refusal> {
    let mut layout = Layout::new(nodes, partitions, goal);
    spread::drain(&mut layout)?;
    if goal == Goal::Balance {
        spread::over_racks(&mut layout);
        spread::each_topic(&mut layout);
    }
    sizes::even_bytes(&mut layout);
    sizes::even_counts(&mut layout);
    leaders::even(&mut layout);
    Ok(layout.changes())
}

/// Calls `step` for each item, and again for all while any call has changed something.
fn sweep(items: &[usize], mut step: impl FnMut(usize) -> bool) {
    for _ in 0..PLAN_PASSES_MAX {
        if items.iter().filter(|item| step(**item)).count() == 0 {
            return;
        }
    }
}

#[cfg(test)]
mod tests;
