//! The fetches of a follower whose disk takes no records.
//!
//! It asks for offsets only. So it learns which records it may delete, and the leader learns which records it has. A
//! leader that does not know such fetches would add the follower to the ISR, so it gets none.

use crate::base::NodeId;
use crate::config::BrokerConfig;
use crate::metadata::{MetadataImage, SupportedFeature};

/// The `partition_max_bytes` of such a fetch. No setting of Kafka allows this value.
pub const NO_ROOM_BYTES: i32 = -1;

/// A broker with this feature in its registration serves such fetches. No level is ever finalized.
const FEATURE: &str = "corelane.full.followers";

/// The feature that this broker adds to its registration.
#[must_use]
pub fn no_room_feature(config: &BrokerConfig) -> Option<SupportedFeature> {
    let feature = SupportedFeature { name: FEATURE.into(), min_supported_version: 0, max_supported_version: 1 };
    config.takes_members().then_some(feature)
}

/// Whether a broker understands [`NO_ROOM_BYTES`].
#[must_use]
pub fn serves_followers_without_room(image: &MetadataImage, id: NodeId) -> bool {
    image.broker(id).is_some_and(|it| it.features.iter().any(|feature| feature.name == FEATURE))
}
