//! The settings that turn self-healing on, and those in which the controller keeps its state.
//!
//! All are settings of all brokers, as the other [operations](super::operations) are.

use super::image::{MetadataImage, SupportedFeature};
use super::operations::{Operations, node_key};
use crate::base::NodeId;
use crate::limits::MOVE_BYTES_PER_SECOND;

/// The operator's settings begin so.
pub const PREFIX: &str = "corelane.self.healing.";
/// The absence after which a node's replicas are rebuilt. Self-healing is off without it.
pub const AFTER_MS: &str = "corelane.self.healing.after.ms";
/// Bytes a second at which each broker receives these copies.
pub const THROTTLE: &str = "corelane.self.healing.throttled.rate";

/// Set while some replica only needs a broker with room, or its turn.
pub const PLANNING: &str = "corelane.operation.healing.planning";
/// The node whose replicas are being rebuilt. Brokers throttle their copies meanwhile.
pub const REBUILDING: &str = "corelane.operation.healing.rebuilding";
/// The ids of the voters, which the image lacks otherwise.
pub const VOTERS: &str = "corelane.operation.healing.voters";
/// The partitions of which an absent replica may have the only copy of some records.
pub const DIVERGED: &str = "corelane.operation.healing.diverged";
/// The stage that self-healing has reached, for operators.
pub const STATUS: &str = "corelane.operation.healing.status";
/// Why some replicas are not rebuilt, and the remedy.
pub const OBSTACLE: &str = "corelane.operation.healing.obstacle";

/// The field of an absent node that holds [`DUE`] or [`DONE`].
pub const STAGE: &str = "healing";
/// It has been away for long enough.
pub const DUE: &str = "due";
/// It has no replica left that could be rebuilt, so it no longer counts as away.
pub const DONE: &str = "done";

/// A node with this feature in its registration takes part. No level is ever finalized.
pub const FEATURE: &str = "corelane.healing";

/// The explanation for [`MetadataImage::ignores_healing`].
pub const IGNORED: &str =
    "A voter runs Kafka or an older Corelane, and ignores corelane.self.healing.after.ms. Upgrade all voters.";

#[must_use]
pub fn feature() -> SupportedFeature {
    SupportedFeature { name: FEATURE.into(), min_supported_version: 0, max_supported_version: 1 }
}

impl Operations<'_> {
    /// `None` while self-healing is off.
    #[must_use]
    pub fn healing_after_ms(self) -> Option<u64> {
        self.get(AFTER_MS)?.trim().parse().ok()
    }

    #[must_use]
    pub fn rebuilding(self) -> Option<NodeId> {
        self.get(REBUILDING)?.parse().ok().map(NodeId)
    }

    /// Whether brokers must report their sizes and their room for self-healing.
    #[must_use]
    pub fn healing_needs_sizes(self) -> bool {
        self.get(PLANNING).is_some() || self.rebuilding().is_some()
    }

    #[must_use]
    pub fn is_healed(self, id: NodeId) -> bool {
        self.get(&node_key(id, STAGE)) == Some(DONE)
    }

    /// The throttle of new replicas, while some are being rebuilt.
    #[must_use]
    pub fn healing_rate(self) -> Option<u64> {
        let set = self.get(THROTTLE).and_then(|text| text.trim().parse().ok()).filter(|rate| *rate > 0);
        self.rebuilding().map(|_| set.unwrap_or(MOVE_BYTES_PER_SECOND))
    }
}

impl MetadataImage {
    /// Whether that controller has registered [`FEATURE`].
    #[must_use]
    pub fn controller_heals(&self, id: NodeId) -> bool {
        self.controller(id).is_some_and(|it| it.features.iter().any(|it| it.name == FEATURE))
    }

    /// Whether self-healing is on, and a controller that does not know it may be active.
    #[must_use]
    pub fn ignores_healing(&self) -> bool {
        let operations = self.operations();
        let heals = |id: &str| id.parse().is_ok_and(|id| self.controller_heals(NodeId(id)));
        operations.healing_after_ms().is_some() && !operations.get(VOTERS).is_some_and(|ids| ids.split(',').all(heals))
    }
}
