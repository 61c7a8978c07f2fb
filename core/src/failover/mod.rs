//! Fast failover: the evidence that another node is lost, before its session or a fetch timeout ends.
//!
//! Evidence may be false. It only starts a pre-vote or fences a broker, which Kafka's timers may do to a live node too.
//! Epochs, votes and the in-sync replicas protect the data. Evidence never makes an unclean election happen earlier.

mod detector;
#[cfg(test)]
mod tests;
pub mod write_reports;

pub use detector::{Detector, Evidence, Suspicion};

use crate::base::NodeId;
use crate::config::BrokerConfig;
use crate::metadata::{MetadataImage, SupportedFeature};

/// A node with this feature in its registration takes part in fast failover. No level is ever finalized.
const FEATURE: &str = "corelane.fast.failover";
/// From this level of the feature on, a controller takes [reports of writes](write_reports).
const LEVEL_WITH_WRITE_REPORTS: i16 = 2;

/// The feature that this node adds to its registrations.
#[must_use]
pub fn announced_feature(config: &BrokerConfig) -> Option<SupportedFeature> {
    let feature = SupportedFeature {
        name: FEATURE.into(),
        min_supported_version: 0,
        max_supported_version: LEVEL_WITH_WRITE_REPORTS,
    };
    config.cluster.has_fast_failover.then_some(feature)
}

/// Whether a controller acts on evidence, and answers pings without a pause.
#[must_use]
pub fn is_fast_controller(image: &MetadataImage, id: NodeId) -> bool {
    image.controllers().any(|it| it.controller_id == id && it.features.iter().any(|feature| feature.name == FEATURE))
}

/// Whether a controller takes [reports of writes](write_reports).
#[must_use]
pub fn takes_write_reports(image: &MetadataImage, id: NodeId) -> bool {
    let mut features = image.controllers().filter(|it| it.controller_id == id).flat_map(|it| &it.features);
    features.any(|feature| feature.name == FEATURE && feature.max_supported_version >= LEVEL_WITH_WRITE_REPORTS)
}

/// Whether a broker sends frequent heartbeats to such a controller.
#[must_use]
pub fn is_fast_broker(image: &MetadataImage, id: NodeId) -> bool {
    image.broker(id).is_some_and(|it| it.features.iter().any(|feature| feature.name == FEATURE))
}
