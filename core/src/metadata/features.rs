//! The feature levels that this release supports (KIP-584).
//!
//! Clients change their behaviour by the finalized levels, so only implemented levels are supported.

use super::broker::{METADATA_VERSION, METADATA_VERSION_LEVEL, METADATA_VERSION_LEVEL_MAX};
use super::image::{MetadataImage, SupportedFeature};

/// Name of the feature that says how transactions are done.
pub const TRANSACTION_VERSION: &str = "transaction.version";

/// Its highest level: partitions are added as they are written to, and each end raises the producer's epoch (KIP-890).
pub const TRANSACTION_VERSION_LEVEL: i16 = 2;

/// Name of the feature that says which protocols groups speak.
pub const GROUP_VERSION: &str = "group.version";

/// Its highest level: the consumer protocol (KIP-848).
pub const GROUP_VERSION_LEVEL: i16 = 1;

/// Name of the feature that says which protocol the voters of the metadata log speak.
pub const KRAFT_VERSION: &str = "kraft.version";

pub(super) const SHARE_VERSION: &str = "share.version";
pub(super) const STREAMS_VERSION: &str = "streams.version";

/// The kinds of groups that the cluster has turned on and this broker does not serve.
#[must_use]
pub fn unserved_groups(image: &MetadataImage) -> Vec<&'static str> {
    let kinds = [(SHARE_VERSION, "share groups"), (STREAMS_VERSION, "streams groups")];
    kinds.into_iter().filter(|(feature, _)| image.feature_level(feature) > 0).map(|(_, kind)| kind).collect()
}

/// Levels that this software can run.
#[must_use]
pub fn supported_features() -> Vec<SupportedFeature> {
    let feature = |name: &'static str, min_supported_version, max_supported_version| SupportedFeature {
        name: name.into(),
        min_supported_version,
        max_supported_version,
    };
    vec![
        feature(GROUP_VERSION, 0, GROUP_VERSION_LEVEL),
        feature(KRAFT_VERSION, 0, 1),
        feature(METADATA_VERSION, METADATA_VERSION_LEVEL, METADATA_VERSION_LEVEL_MAX),
        feature(TRANSACTION_VERSION, 0, TRANSACTION_VERSION_LEVEL),
    ]
}
