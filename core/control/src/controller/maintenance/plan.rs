//! The plan of a rolling restart, in which one node is requested at a time.
//!
//! The command requests the next node once the last one has passed its probes. Without a command, the controller does
//! so after a delay. The plan is the value of [`RUN`].

use std::fmt;

use corelane_core::base::NodeId;
use corelane_core::limits::RESTART_TAKEOVER_MS;
use corelane_core::metadata::operations::{NodeState, Operations, node_key, record};
use corelane_core::metadata::{MetadataImage, MetadataRecord};

use super::{FAILURE, LISTENERS, Presence, REQUEST, RUN, Request, nodes_with, process, requested_restarts};
use crate::controller::Context;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    pub id: String,
    /// Each change adds one, so that the controller refuses the change of an outdated plan.
    pub version: u64,
    pub pause_ms: u64,
    pub is_forced: bool,
    pub allows_less_protection: bool,
    pub skips_probes: bool,
    /// Only a command may request the next node.
    pub is_held: bool,
    /// The current node has failed its probes, so no other one restarts.
    pub is_stopped: bool,
    /// The current node, and then those that wait.
    pub turns: Vec<Turn>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Turn {
    pub node: NodeId,
    /// The names of the probes that it passed before its restart. They have no spaces or commas.
    pub probes: Vec<String>,
}

impl Plan {
    #[must_use]
    pub fn of(operations: Operations<'_>) -> Option<Self> {
        operations.get(RUN).map(Self::parse)
    }

    /// Skips the words that it does not know.
    #[must_use]
    pub fn parse(text: &str) -> Self {
        let mut words = text.split(' ');
        let mut plan = Self { id: words.next().unwrap_or_default().to_owned(), ..Self::default() };
        for (name, value) in words.filter_map(|word| word.split_once('=')) {
            match name {
                "version" => plan.version = value.parse().unwrap_or_default(),
                "pause.ms" => plan.pause_ms = value.parse().unwrap_or_default(),
                "forced" => plan.is_forced = value == "true",
                "less.protection" => plan.allows_less_protection = value == "true",
                "skip.probes" => plan.skips_probes = value == "true",
                "held" => plan.is_held = value == "true",
                "stopped" => plan.is_stopped = value == "true",
                node => {
                    let probes = value.split_terminator(',').map(str::to_owned).collect();
                    plan.turns.extend(node.parse().map(|id| Turn { node: NodeId(id), probes }));
                }
            }
        }
        plan
    }

    #[must_use]
    pub fn current(&self) -> Option<NodeId> {
        self.turns.first().map(|turn| turn.node)
    }

    #[must_use]
    pub fn nodes(&self) -> Vec<NodeId> {
        self.turns.iter().map(|turn| turn.node).collect()
    }

    #[must_use]
    pub fn request(&self) -> Request {
        Request { is_restart: true, is_forced: self.is_forced }
    }

    /// The same plan in its next version.
    #[must_use]
    pub fn revised(&self) -> Self {
        Self { version: self.version.saturating_add(1), ..self.clone() }
    }

    /// The plan after the current node, without the nodes that are gone.
    #[must_use]
    pub fn advanced(&self, active_controller: NodeId, is_member: &dyn Fn(NodeId) -> bool) -> Self {
        let mut next = self.revised();
        next.turns.retain(|turn| Some(turn.node) != self.current() && is_member(turn.node));
        next.postpone(active_controller);
        next
    }

    /// The active controller restarts last, so that there is only one election.
    pub fn postpone(&mut self, active_controller: NodeId) {
        if self.current() == Some(active_controller) {
            self.turns.rotate_left(1);
        }
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} version={} pause.ms={} forced={}", self.id, self.version, self.pause_ms, self.is_forced)?;
        write!(f, " less.protection={} skip.probes={}", self.allows_less_protection, self.skips_probes)?;
        write!(f, " held={} stopped={}", self.is_held, self.is_stopped)?;
        self.turns.iter().try_for_each(|turn| write!(f, " {}={}", turn.node, turn.probes.join(",")))
    }
}

/// The plan, if further nodes are to be requested.
pub(super) fn unfinished(operations: Operations<'_>) -> Option<Plan> {
    Plan::of(operations).filter(|it| it.turns.len() > 1 && !it.is_stopped && nodes_with(operations, FAILURE).is_empty())
}

/// The registered listeners of a broker, separated by commas.
pub(super) fn listeners(image: &MetadataImage, id: NodeId) -> String {
    let all = image.broker(id).into_iter().flat_map(|broker| &broker.end_points);
    Vec::from_iter(all.map(|it| format!("{}://{}:{}/{}", it.name, it.host, it.port, it.security_protocol))).join(",")
}

/// The controller's request of the next node, for the case that no command makes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Takeover(Plan);

impl Takeover {
    /// The current node must be back. The controller cannot reach every advertised address, so it leaves a node with
    /// changed listeners to a command.
    #[must_use]
    pub fn possible(image: &MetadataImage, presence: &Presence) -> Option<Self> {
        let operations = image.operations();
        let plan = unfinished(operations).filter(|plan| !plan.is_held)?;
        let id = plan.current()?;
        let is_back = presence.live.contains(&id)
            && operations.state(id) != NodeState::Maintenance
            && requested_restarts(operations).is_empty();
        let now = listeners(image, id);
        let are_kept = |before: &str| before.split_terminator(',').all(|old| now.split(',').any(|new| new == old));
        let is_unchanged = operations.get(&node_key(id, LISTENERS)).is_some_and(are_kept);
        (is_back && (is_unchanged || plan.skips_probes)).then_some(Self(plan))
    }

    /// It must have been possible for this long.
    #[must_use]
    pub fn delay_ms(&self) -> u64 {
        self.0.pause_ms.saturating_add(RESTART_TAKEOVER_MS)
    }

    /// Empty if the plan has changed meanwhile.
    #[must_use]
    pub fn records(&self, context: &Context<'_>, presence: &Presence) -> Vec<MetadataRecord> {
        let image = context.image;
        if Self::possible(image, presence).as_ref() != Some(self) {
            return Vec::new();
        }
        let is_member = |id| process(image, id).is_some() && image.operations().state(id) != NodeState::Leaving;
        let next = self.0.advanced(context.config.node_id, &is_member);
        let request = next.current().map(|id| record(&node_key(id, REQUEST), Some(next.request().text())));
        request.into_iter().chain([record(RUN, Some(&next.to_string()))]).collect()
    }
}
