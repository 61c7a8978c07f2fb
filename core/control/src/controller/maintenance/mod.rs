//! Takes one node at a time out of service, for maintenance or a restart, and brings its leaders back.
//!
//! Every stage is in the node's [operation settings](corelane_core::metadata::operations), so the next controller goes
//! on:
//!
//! | state | other field | stage |
//! | --- | --- | --- |
//! | active | `request` | It waits until it can be spared. |
//! | maintenance | `request` | Other replicas take its leaderships. Maintenance stays here until the request is deleted. |
//! | maintenance | `process` | That process checks the installed program, and restarts or writes `failure`. |
//! | maintenance | none | It catches up and gets its leaderships back. Then the next node may go. |

mod plan;
mod spare;

use corelane_core::base::NodeId;
use corelane_core::compact::CompactSort;
use corelane_core::limits::{CONFIG_TEXT_BYTES_MAX, PERIODIC_ELECTIONS_MAX};
use corelane_core::metadata::operations::{NodeState, Operations, STATE, node_key, record};
use corelane_core::metadata::{MetadataImage, MetadataRecord, Partition};

pub use self::plan::{Plan, Takeover, Turn};
pub use self::spare::{Obstacles, Presence};
use super::Context;
use super::changes::Changes;
use super::operation_error::OperationError;
use super::partition_change::Election;

/// The setting with the [`Plan`] of a rolling restart. By it the command tells a finished one from one that a broker
/// has not heard of yet.
pub const RUN: &str = "corelane.operation.restart";
/// The field with an administrator's [`Request`].
pub const REQUEST: &str = "request";
/// The field with the incarnation id of the process that is to restart.
pub const PROCESS: &str = "process";
/// The field in which the controller says why the present stage lasts.
pub const WAIT: &str = "wait";
/// The field in which a node says why it does not restart. It ends the rolling restart.
pub const FAILURE: &str = "failure";
/// The field with the listeners that the node had before its restart.
pub const LISTENERS: &str = "listeners";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Request {
    /// Otherwise it asks for maintenance.
    pub is_restart: bool,
    /// [Permanent obstacles](Obstacles::permanent) do not count.
    pub is_forced: bool,
}

impl Request {
    #[must_use]
    pub fn text(self) -> &'static str {
        match (self.is_restart, self.is_forced) {
            (false, false) => "maintenance",
            (false, true) => "forced-maintenance",
            (true, false) => "restart",
            (true, true) => "forced-restart",
        }
    }

    fn parse(text: &str) -> Option<Self> {
        let request = Self { is_restart: text.ends_with("restart"), is_forced: text.starts_with("forced-") };
        (request.text() == text).then_some(request)
    }

    #[must_use]
    pub fn of(operations: Operations<'_>, id: NodeId) -> Option<Self> {
        Self::parse(operations.get(&node_key(id, REQUEST))?)
    }
}

/// The nodes that have this field, in order.
#[must_use]
pub fn nodes_with(operations: Operations<'_>, field: &str) -> Vec<NodeId> {
    let mut ids = Vec::from_iter(operations.of_nodes().filter(|(_, it, _)| *it == field).map(|(id, ..)| id));
    ids.compact_sort();
    ids
}

/// The nodes whose restart has not begun.
#[must_use]
pub fn awaiting_restart(operations: Operations<'_>) -> Vec<NodeId> {
    let mut ids = requested_restarts(operations);
    ids.extend(plan::unfinished(operations).unwrap_or_default().nodes().into_iter().skip(1));
    ids
}

/// The nodes that restart as soon as they can be spared.
#[must_use]
pub fn requested_restarts(operations: Operations<'_>) -> Vec<NodeId> {
    let mut ids = nodes_with(operations, REQUEST);
    ids.retain(|id| Request::of(operations, *id).is_some_and(|it| it.is_restart));
    ids
}

/// Whether a [`step`] may have anything to do.
#[must_use]
pub fn is_pending(operations: Operations<'_>) -> bool {
    [REQUEST, PROCESS, WAIT, LISTENERS].iter().any(|field| !nodes_with(operations, field).is_empty())
        || plan::unfinished(operations).is_some()
        || !operations.nodes_in(NodeState::Maintenance).is_empty()
}

/// Whether a node leads only where no other replica can.
pub(super) fn avoids_leading(image: &MetadataImage, id: NodeId) -> bool {
    let operations = image.operations();
    operations.state(id) == NodeState::Maintenance
        && [REQUEST, PROCESS].iter().any(|field| operations.get(&node_key(id, field)).is_some())
}

/// Checks a client's new value of [`RUN`].
pub(super) fn check_run(image: &MetadataImage, text: &str) -> Result<(), OperationError> {
    let operations = image.operations();
    let new = Plan::parse(text);
    match Plan::of(operations).filter(|old| old.id == new.id) {
        Some(old) if old == new || new.version == 0 => Err(OperationError::RestartBegun),
        Some(old) if old.version == new.version - 1 => Ok(()),
        _ if new.version > 0 => Err(OperationError::OutdatedPlan),
        _ if awaiting_restart(operations).is_empty() => Ok(()),
        _ => Err(OperationError::OtherRestart),
    }
}

/// Checks a node's [`FAILURE`]. A late one must not end the next restart.
pub(super) fn check_failure(image: &MetadataImage, id: NodeId) -> Result<(), OperationError> {
    image.operations().get(&node_key(id, PROCESS)).map(drop).ok_or(OperationError::NotRestarting(id))
}

/// Checks a client's new value of [`REQUEST`].
pub(super) fn check_request(image: &MetadataImage, id: NodeId, value: &str) -> Result<(), OperationError> {
    let request = Request::parse(value).ok_or(OperationError::UnknownRequest)?;
    let operations = image.operations();
    match Request::of(operations, id) {
        _ if process(image, id).is_none() => Err(OperationError::Unregistered(id)),
        _ if operations.state(id) == NodeState::Leaving => Err(OperationError::Leaving(id)),
        _ if request.is_restart && !image.knows_operations(id) => Err(OperationError::OlderNode(id)),
        _ if !request.is_restart && awaiting_restart(operations).contains(&id) => {
            Err(OperationError::AwaitsRestart(id))
        }
        Some(other) if !other.is_restart && request.is_restart => Err(OperationError::InMaintenance(id)),
        _ => Ok(()),
    }
}

/// The incarnation id of the node's broker, or else of its controller.
fn process(image: &MetadataImage, id: NodeId) -> Option<String> {
    let controller = || image.controller(id).filter(|_| !image.is_controller_removed(id)).map(|it| it.incarnation_id);
    image.broker(id).map(|it| it.incarnation_id).or_else(controller).map(|it| it.to_string())
}

/// The next records of the active controller. If the last of them are lost, a node may restart twice.
#[must_use]
pub fn step(context: &Context<'_>, presence: &Presence) -> Vec<MetadataRecord> {
    let operations = context.image.operations();
    let mut step = Step { context: *context, operations, presence, changes: Changes::new(context) };
    step.drop_void_fields();
    if step.changes.record_count() == 0 {
        let out = operations.nodes_in(NodeState::Maintenance).first().copied();
        if let Some(id) = out {
            let wait = step.advance(id);
            step.set(id, WAIT, wait.as_deref());
        }
        step.grant(out);
    }
    step.changes.into_records()
}

const HANDS_OVER: &str = "it hands its partitions over";
const CHECKS: &str = "it checks the installed program, and stops";
const IS_DOWN: &str = "it is down";
const CATCHES_UP: &str = "its replicas catch up";
const HAS_OFFLINE: &str = "it has offline replicas, whose cause its log names; repair them, or rebuild them elsewhere \
                           with `corelane cluster move --offline`";

struct Step<'a> {
    context: Context<'a>,
    operations: Operations<'a>,
    presence: &'a Presence,
    changes: Changes<'a>,
}

impl Step<'_> {
    fn set(&mut self, id: NodeId, field: &str, value: Option<&str>) {
        let name = node_key(id, field);
        if self.operations.get(&name) != value {
            self.changes.push(record(&name, value));
        }
    }

    /// Whether a plan goes on after this node.
    fn has_successor(&self, id: NodeId) -> bool {
        plan::unfinished(self.operations).is_some_and(|plan| plan.current() == Some(id))
    }

    /// A failure ends all restarts, and a removal replaces everything else.
    fn drop_void_fields(&mut self) {
        let operations = self.operations;
        let failed = nodes_with(operations, FAILURE);
        for (id, field, _) in operations.of_nodes() {
            let state = operations.state(id);
            let request = Request::of(operations, id);
            let is_void = match field {
                REQUEST => state == NodeState::Leaving || request.is_none_or(|it| it.is_restart && !failed.is_empty()),
                PROCESS => state != NodeState::Maintenance || failed.contains(&id),
                WAIT => state != NodeState::Maintenance && request.is_none(),
                LISTENERS => !self.has_successor(id),
                _ => false,
            };
            if is_void {
                self.set(id, field, None);
            }
        }
    }

    /// Takes the first node out that can be spared, unless one is `out` already.
    fn grant(&mut self, out: Option<NodeId>) {
        let mut ids = nodes_with(self.operations, REQUEST);
        ids.retain(|id| Some(*id) != out);
        // The active controller restarts last, so that there is only one election.
        ids.compact_sort_by_key(|id| (*id == self.context.config.node_id, *id));
        // One restart is considered at a time, because each costs a look at all partitions.
        let mut may_restart = out.is_none();
        for id in ids {
            let Some(request) = Request::of(self.operations, id) else { continue };
            if request.is_restart && !std::mem::take(&mut may_restart) {
                self.set(id, WAIT, None);
                continue;
            }
            let other = out.map(|other| format!("node {other} is in maintenance"));
            let wait = other.or_else(|| self.obstacle(id, request));
            self.set(id, WAIT, Some(wait.as_deref().unwrap_or(HANDS_OVER)));
            if wait.is_none() {
                return self.set(id, STATE, Some(NodeState::Maintenance.name()));
            }
        }
    }

    fn obstacle(&self, id: NodeId, request: Request) -> Option<String> {
        if request.is_restart && !self.presence.live.contains(&id) {
            return Some(IS_DOWN.to_owned());
        }
        Obstacles::of(&self.context, id, self.presence).reason(request.is_forced)
    }

    /// Advances the node that is out. Returns why it has not reached its goal.
    fn advance(&mut self, id: NodeId) -> Option<String> {
        let is_live = self.presence.live.contains(&id);
        let registered = process(self.context.image, id);
        if let Some(stopping) = self.operations.get(&node_key(id, PROCESS)) {
            if registered.as_deref() != Some(stopping) {
                self.set(id, PROCESS, None);
            } else if is_live {
                let obstacle = Obstacles::of(&self.context, id, self.presence).reason(true);
                return obstacle.or_else(|| Some(CHECKS.to_owned()));
            }
            return Some(IS_DOWN.to_owned());
        }
        let Some(request) = Request::of(self.operations, id) else {
            return if is_live { self.bring_back(id) } else { Some(IS_DOWN.to_owned()) };
        };
        if self.elect(&|partition| partition.leader == Some(id)) > 0 {
            return Some(HANDS_OVER.to_owned());
        }
        // Another node may have failed since the grant.
        let obstacle = self.obstacle(id, request);
        if obstacle.is_some() || !request.is_restart {
            return obstacle;
        }
        let listeners = plan::listeners(self.context.image, id);
        if self.has_successor(id) && listeners.len() <= CONFIG_TEXT_BYTES_MAX {
            self.set(id, LISTENERS, Some(&listeners));
        }
        self.set(id, PROCESS, registered.as_deref());
        self.set(id, REQUEST, None);
        Some(CHECKS.to_owned())
    }

    fn bring_back(&mut self, id: NodeId) -> Option<String> {
        // A node may have failed after its turn, so the end of a rolling restart returns all leaderships.
        let is_last = self.operations.get(RUN).is_some() && awaiting_restart(self.operations).is_empty();
        let elected = self.elect(&|it| {
            let both = it.replicas.first().copied().zip(it.leader);
            both.is_some_and(|(preferred, leader)| preferred != leader && (is_last || preferred == id))
        });
        // A throttled copy to this node may take hours, and nothing relies on it yet.
        let lags = |it: &Partition| {
            it.leader.is_some()
                && it.replicas.contains(&id)
                && !it.isr.contains(&id)
                && !it.adding_replicas.contains(&id)
        };
        // This does not wait until the node leads, because one with a full disk hands over again.
        let has_more = elected >= PERIODIC_ELECTIONS_MAX;
        let image = self.context.image;
        let mut lagging = image.topics().flat_map(|topic| topic.partitions()).filter(|(_, it)| lags(it)).peekable();
        if has_more || lagging.peek().is_some() {
            // The restart may have caused that, so the next node must not follow.
            let is_offline = lagging.any(|(_, it)| super::directories::has_failed(image, it, id));
            return Some(if is_offline { HAS_OFFLINE } else { CATCHES_UP }.to_owned());
        }
        self.set(id, STATE, None);
        None
    }

    /// Holds preferred elections, and returns the number of changed partitions.
    fn elect(&mut self, is_wanted: &dyn Fn(&Partition) -> bool) -> usize {
        let mut elected = 0;
        for topic in self.context.image.topics() {
            for (index, partition) in topic.partitions().filter(|(_, partition)| is_wanted(partition)) {
                let mut change = self.changes.begin(topic, index, partition);
                change.election = Election::Preferred;
                elected += usize::from(self.changes.finish(change).is_some());
                if elected >= PERIODIC_ELECTIONS_MAX {
                    return elected;
                }
            }
        }
        elected
    }
}
