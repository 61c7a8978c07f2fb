//! Plans the moves of replicas, for the controller and for the command line.
//!
//! The rules have a fixed rank, and none undoes a higher one: racks, free space, traffic, each topic spread evenly,
//! bytes, the number of replicas, leaders. A node's share of replicas follows the size of its disks. Each rule makes a
//! few passes over the partitions, so the time grows with partitions times nodes. The result is good, but not the best
//! possible.
//!
//! No two measurements of traffic agree, and unequal disks give shares that are no whole replicas. In both cases a
//! *trial* with stricter thresholds comes first, and a balance is planned only if the trial changes something. The
//! distance between the thresholds keeps a second balance from moving anything.

pub mod arrivals;
pub mod disks;
mod gauge;
mod layout;
mod leaders;
mod room;
mod sizes;
mod spread;
mod traffic;

use std::fmt;

use corelane_core::base::NodeId;
use corelane_core::limits::{PLAN_PASSES_MAX, PLAN_ROUNDS_MAX};

pub use self::gauge::Traffic;
use self::layout::Layout;
pub use self::leaders::may_elect_first;
pub use self::room::{Room, Space};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    pub id: NodeId,
    pub rack: Option<String>,
    pub role: Role,
    /// A leaving node that runs waits for the others of its rack. A dead one cannot, because they may be gone too.
    pub is_running: bool,
    /// It takes no replica of a tiered topic.
    pub lacks_tiering: bool,
    /// `None` sets no limit.
    pub room: Option<Room>,
}

impl Node {
    /// A node that has replicas, but is not registered.
    #[must_use]
    pub fn unknown(id: NodeId) -> Self {
        Self { id, rack: None, role: Role::Down, is_running: false, lacks_tiering: false, room: None }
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

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Partition {
    /// Any number that the partitions of one topic share.
    pub topic: usize,
    /// The preferred leader first. During a reassignment, its target.
    pub replicas: Vec<NodeId>,
    /// Those of them that are offline, as on a failed disk. They neither lead nor weigh on their node, and only
    /// [`Goal::Heal`], [`Goal::Rebuild`] or the removal of that node replaces them.
    pub offline: Vec<NodeId>,
    pub bytes: u64,
    pub traffic: Traffic,
    /// It counts, but the plan does not change it.
    pub is_fixed: bool,
    pub is_tiered: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Goal {
    /// Moves only the replicas of leaving nodes, and evens out the leaders.
    Drain,
    /// Replaces those offline replicas that have a place to go, and changes nothing else.
    Heal,
    /// Like `Heal`, but it gives up a rack or fills a disk where `Drain` would.
    Rebuild,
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
    NoTiering(NodeId),
    RackIsAway { source: NodeId, absent: NodeId },
}

impl Cause {
    #[must_use]
    pub fn remedy(self) -> &'static str {
        match self {
            Self::TooFewNodes => "Start or join another broker, end a cordon, or give the topic fewer replicas.",
            Self::NoRoom => "Add a disk or a broker, or free some space.",
            Self::NoTiering(_) => "Start this release there with remote.log.storage.system.enable=true.",
            Self::RackIsAway { .. } => "Bring the absent broker back, or remove it first.",
        }
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TooFewNodes => f.write_str("has no other broker to go to"),
            Self::NoRoom => f.write_str("does not fit into the free space of any disk that may take it"),
            Self::NoTiering(id) => write!(f, "is tiered, and cannot go to broker {id}, which has no tiered storage"),
            Self::RackIsAway { source, absent } => {
                write!(f, "on broker {source} would leave its rack while {absent} is away")
            }
        }
    }
}

/// A node that would take replicas out of their racks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("broker {0} has no rack, while others have one; set broker.rack on it, and restart it")]
pub struct MissingRack(pub NodeId);

/// The condition of a balance.
///
/// # Errors
/// Some of the nodes that stay have a rack, and one that takes replicas has none.
pub fn check_racks(nodes: &[Node]) -> Result<(), MissingRack> {
    let has_racks = nodes.iter().any(|node| node.rack.is_some() && node.role != Role::Leaving);
    let lacking = nodes.iter().find(|node| has_racks && node.rack.is_none() && node.role == Role::Active);
    lacking.map_or(Ok(()), |node| Err(MissingRack(node.id)))
}

/// Lists the changes of leaders first, and then the copies, beginning with the fullest source.
///
/// # Errors
/// A leaving node cannot be emptied, or a partition cannot grow.
pub fn plan(nodes: &[Node], partitions: &[Partition], goal: Goal) -> Result<Vec<Change>, Refusal> {
    let mut layout = Layout::new(nodes, partitions, goal);
    if matches!(goal, Goal::Heal | Goal::Rebuild) {
        spread::heal(&mut layout);
        return Ok(layout.changes());
    }
    if !layout.has_unequal_disks() && partitions.iter().all(|partition| partition.traffic.sum() == 0) {
        return apply_rules(layout, 1);
    }
    if goal == Goal::Balance {
        let mut trial = Layout::new(nodes, partitions, goal);
        trial.is_trial = true;
        if apply_rules(trial, 1)?.is_empty() {
            return Ok(Vec::new());
        }
        layout.follows_trial = true;
    }
    apply_rules(layout, PLAN_ROUNDS_MAX)
}

fn apply_rules(mut layout: Layout<'_>, rounds: usize) -> Result<Vec<Change>, Refusal> {
    spread::drain(&mut layout)?;
    for _ in 0..rounds {
        let steps_before = layout.steps;
        match layout.goal {
            Goal::Drain | Goal::Heal | Goal::Rebuild => {}
            Goal::Balance => {
                spread::over_racks(&mut layout);
                spread::relieve(&mut layout);
                spread::each_topic(&mut layout);
            }
            Goal::Grow(replicas) => spread::grow(&mut layout, replicas)?,
        }
        sizes::even_bytes(&mut layout);
        sizes::even_counts(&mut layout);
        leaders::even(&mut layout);
        // It comes last, because the other rules mostly even out the traffic on their way.
        traffic::even(&mut layout);
        if layout.steps == steps_before {
            break;
        }
    }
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
