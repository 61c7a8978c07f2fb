//! The report in which a node describes itself.

use std::ops::Bound;

use corelane_core::base::{NodeId, Timestamp};
use corelane_core::limits::{
    NODE_REPORT_BYTES_MAX, REPORT_REMOVED_NODES_MAX, REPORT_TEXT_BYTES_MAX, RESUME_FREE_BYTES,
};
use corelane_core::metadata::operations::{NodeState, REMOVED_PREFIX, STALL};
use corelane_core::metadata::{MetadataImage, healing};
use corelane_core::protocol::messages::DescribeConfigsResponse;
use serde_json::Value;

use super::json::{Json, json_struct};
use super::{PlanProgress, Usage, old_keys};
use crate::controller::maintenance::{FAILURE, Plan, awaiting_restart};

/// DescribeConfigs returns the report as this setting of the node, if the request names it.
pub const REPORT_KEY: &str = "corelane.node.report";
/// DescribeConfigs returns a node's last warnings and errors under this key, if it is asked for by name.
pub const LOG_KEY: &str = "corelane.node.log";

const DAY_SECONDS: i64 = 86_400;

json_struct! {
    /// The state of one node. Its rates cover the last seconds, and leave out replication.
    NodeReport {
        node_id: NodeId,
        /// With the commit, as `--version` prints it.
        version: String,
        /// Empty if they did not fit into the response.
        disks: Vec<Disk>,
        certificates: Vec<Certificate>,
        bytes_in_per_second: u64,
        bytes_out_per_second: u64,
        busiest_shard: u64,
        busiest_shard_percent: u64,
        operations: Operations,
        /// The brokers that ignore the order, back-off or delay of a share group.
        ignoring_queue_settings: Vec<NodeId>,
        usage: Usage,
        /// Its clock, from the Unix epoch.
        clock_ms: Option<i64>,
    }
}

json_struct! {
    /// A data directory and its file system.
    Disk {
        path: String,
        total_bytes: Option<u64>,
        usable_bytes: Option<u64>,
        floor_bytes: u64,
        /// Producers are refused.
        is_below_floor: bool,
        /// It takes no records, possibly for lack of space.
        is_failing: bool,
        is_cordoned: bool,
    }
}

json_struct! {
    /// A certificate in use. Its times count from the Unix epoch.
    Certificate {
        /// The listener, or `https`.
        name: String,
        expires_seconds: i64,
        authority_expires_seconds: Option<i64>,
        /// Its files have changed, and cannot be used.
        is_renewal_refused: bool,
    }
}

json_struct! {
    /// The operations of the whole cluster, so that they are known for a dead node too.
    Operations {
        maintenance: Vec<NodeId>,
        leaving: Vec<NodeId>,
        /// No new node has taken these ids.
        removed: Vec<NodeId>,
        failed_restart: Option<FailedRestart>,
        awaiting_restart: Vec<NodeId>,
        is_balancing: bool,
        /// The throttle of a running balance or removal.
        move_bytes_per_second: Option<u64>,
        progress: Option<PlanProgress>,
        /// The controller's explanation of why its moves make no progress.
        stall: Option<String>,
        /// The stage that self-healing has reached.
        healing: Option<String>,
        /// Why self-healing leaves replicas missing.
        healing_obstacle: Option<String>,
        /// Why keys that should be retired still open the cluster.
        old_keys: Option<String>,
    }
}

json_struct! {
    /// A rolling restart that has ended early.
    FailedRestart {
        node: NodeId,
        /// The error of its check. Without one, it has restarted and failed its probes.
        error: Option<String>,
        /// That node, and those that have not restarted.
        left: Vec<NodeId>,
    }
}

impl NodeReport {
    /// Reads the answer to [`request`](super::request). Kafka gives no report.
    #[must_use]
    pub fn of(response: &DescribeConfigsResponse) -> Option<Self> {
        let row = response.results.first()?.configs.iter().rfind(|row| *row.name == *REPORT_KEY)?;
        Self::read(&serde_json::from_str(row.value.as_deref()?).ok()?)
    }

    #[must_use]
    pub fn to_json(&self) -> Value {
        self.write()
    }

    /// The value of [`REPORT_KEY`]. A report that is too long loses its disks, which DescribeLogDirs lists too.
    #[must_use]
    pub fn into_text(self) -> Option<String> {
        let fitting = |it: &Self| Some(it.write().to_string()).filter(|text| text.len() <= NODE_REPORT_BYTES_MAX);
        fitting(&self).or_else(|| fitting(&Self { disks: Vec::new(), ..self }))
    }
}

impl Disk {
    #[must_use]
    pub fn to_json(&self) -> Value {
        self.write()
    }

    /// The share of the file system that the node cannot use, rounded down.
    #[must_use]
    pub fn used_percent(&self) -> Option<u64> {
        let total = self.total_bytes?;
        let used = u128::from(total.saturating_sub(self.usable_bytes?));
        (used * 100).checked_div(total.into())?.try_into().ok()
    }

    /// Whether producers are refused for lack of space.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.usable_bytes.is_some_and(|bytes| bytes < RESUME_FREE_BYTES) || (self.is_below_floor && !self.is_failing)
    }

    #[must_use]
    pub fn has_failed(&self) -> bool {
        self.is_failing && !self.is_full()
    }
}

impl Certificate {
    /// Whole days until it or its authority expires. They are negative from then on.
    #[must_use]
    pub fn days_left(&self, now: Timestamp) -> i64 {
        let end = self.expires_seconds.min(self.authority_expires_seconds.unwrap_or(i64::MAX));
        end.saturating_sub(now.0 / 1_000).div_euclid(DAY_SECONDS)
    }
}

impl FailedRestart {
    fn of(image: &MetadataImage) -> Option<Self> {
        let operations = image.operations();
        let plan = Plan::of(operations).unwrap_or_default();
        let failure = operations.of_nodes().find(|(_, field, _)| *field == FAILURE);
        let node = failure.map(|(id, ..)| id).or(plan.current().filter(|_| plan.is_stopped))?;
        let line = failure.map(|(.., why)| why.lines().next().unwrap_or_default());
        let error = line.map(|line| line[..line.floor_char_boundary(REPORT_TEXT_BYTES_MAX)].to_owned());
        let mut left = plan.nodes();
        left.retain(|id| is_member(image, *id));
        is_member(image, node).then_some(Self { node, error, left })
    }
}

fn is_member(image: &MetadataImage, id: NodeId) -> bool {
    image.broker(id).is_some() || (image.controller(id).is_some() && !image.is_controller_removed(id))
}

fn removed_nodes(image: &MetadataImage) -> Vec<NodeId> {
    let from_first = image.operations().0.range::<str, _>((Bound::Included(REMOVED_PREFIX), Bound::Unbounded));
    let ids = from_first.map_while(|(name, _)| name.strip_prefix(REMOVED_PREFIX)).take(REPORT_REMOVED_NODES_MAX);
    ids.filter_map(|id| id.parse().ok().map(NodeId)).filter(|id| !is_member(image, *id)).collect()
}

impl Operations {
    #[must_use]
    pub fn of(image: &MetadataImage) -> Self {
        let operations = image.operations();
        let removed = removed_nodes(image);
        let ignored = image.ignores_healing().then_some(healing::IGNORED);
        Self {
            maintenance: operations.nodes_in(NodeState::Maintenance),
            leaving: operations.nodes_in(NodeState::Leaving),
            old_keys: old_keys::cause(image, &removed),
            removed,
            failed_restart: FailedRestart::of(image),
            awaiting_restart: awaiting_restart(operations),
            is_balancing: operations.is_balancing(),
            move_bytes_per_second: operations.rate(),
            progress: None,
            stall: operations.get(STALL).map(str::to_owned),
            healing: operations.get(healing::STATUS).filter(|_| ignored.is_none()).map(str::to_owned),
            healing_obstacle: ignored.or(operations.get(healing::OBSTACLE)).map(str::to_owned),
        }
    }
}
