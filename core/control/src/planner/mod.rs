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

use corelane_core::base::NodeId;
use corelane_core::limits::{MOVE_MARGIN_BYTES, PLAN_FREE_DISK_PARTS, PLAN_PASSES_MAX};

use self::layout::Layout;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    pub id: NodeId,
    pub rack: Option<String>,
    pub role: Role,
    /// A leaving node that runs waits for the others of its rack. A dead one cannot, because they may be gone too.
    pub is_running: bool,
    /// `None` sets no limit.
    pub room: Option<Room>,
}

impl Node {
    /// A node that has replicas, but is not registered.
    #[must_use]
    pub fn unknown(id: NodeId) -> Self {
        Self { id, rack: None, role: Role::Down, is_running: false, room: None }
    }
}

/// The bytes that copies may take on a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Room {
    pub sum_bytes: u64,
    /// The most on any one disk.
    pub disk_bytes: u64,
}

impl Room {
    #[must_use]
    pub const fn of_one_disk(bytes: u64) -> Self {
        Self { sum_bytes: bytes, disk_bytes: bytes }
    }

    /// A disk that is nearly full still gives half of its free space, but stays above its floor.
    pub fn add_disk(&mut self, total_bytes: u64, usable_bytes: u64, floor_bytes: u64) {
        let spare_bytes = (total_bytes / PLAN_FREE_DISK_PARTS).min(usable_bytes / 2);
        let bytes = usable_bytes.saturating_sub(spare_bytes.max(floor_bytes.saturating_add(MOVE_MARGIN_BYTES)));
        self.sum_bytes = self.sum_bytes.saturating_add(bytes);
        self.disk_bytes = self.disk_bytes.max(bytes);
    }

    /// Whether one more replica of this size fits.
    #[must_use]
    pub fn fits(self, bytes: u64) -> bool {
        bytes <= self.sum_bytes.min(self.disk_bytes)
    }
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
    /// Moves those replicas of leaving nodes that have a place to go, and changes nothing else.
    Heal,
    /// Applies all rules.
    Balance,
    /// Like `Drain`, and adds replicas until each partition has this many.
    Grow(usize),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// An index into the planned partitions.
    pub partition: usize,
    /// The preferred leader first. Only their order may be new.
    pub replicas: Vec<NodeId>,
}

/// A partition that cannot leave its node, or cannot grow.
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
    RackIsAway { source: NodeId, absent: NodeId },
}

impl Cause {
    #[must_use]
    pub fn remedy(self) -> &'static str {
        match self {
            Self::TooFewNodes => "Start or join another broker, end a cordon, or give the topic fewer replicas.",
            Self::NoRoom => "Add a disk or a broker, or free some space.",
            Self::RackIsAway { .. } => "Bring the absent broker back, or remove it first.",
        }
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TooFewNodes => f.write_str("has no other broker to go to"),
            Self::NoRoom => f.write_str("does not fit into the free space of any disk that may take it"),
            Self::RackIsAway { source, absent } => {
                write!(f, "on broker {source} would leave its rack while {absent} is away")
            }
        }
    }
}

/// Lists the copies first, beginning with the fullest source.
///
/// # Errors
/// A leaving node cannot be emptied, or a partition cannot grow.
pub fn plan(nodes: &[Node], partitions: &[Partition], goal: Goal) -> Result<Vec<Change>, Refusal> {
    let mut layout = Layout::new(nodes, partitions, goal);
    if goal == Goal::Heal {
        spread::heal(&mut layout);
        return Ok(layout.changes());
    }
    spread::drain(&mut layout)?;
    match goal {
        Goal::Drain | Goal::Heal => {}
        Goal::Balance => {
            spread::over_racks(&mut layout);
            spread::each_topic(&mut layout);
        }
        Goal::Grow(replicas) => spread::grow(&mut layout, replicas)?,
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
