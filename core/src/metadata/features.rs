//! The names of the features (KIP-584), and the levels with which a broker works.

use std::ops::RangeInclusive;

use super::broker::{METADATA_VERSION, METADATA_VERSION_LEVEL_MAX};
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

/// Name of the feature that lets replicas outside the ISR stay eligible as leaders (KIP-966).
pub const ELR_VERSION: &str = "eligible.leader.replicas.version";

/// Name of the feature that turns share groups on.
pub const SHARE_VERSION: &str = "share.version";

/// Name of the feature that turns streams groups on.
pub const STREAMS_VERSION: &str = "streams.version";

/// The levels of `metadata.version` with which a broker of a cluster works: from 3.9-IV0 to 4.4-IV2.
pub const METADATA_VERSIONS: RangeInclusive<i16> = 21..=METADATA_VERSION_LEVEL_MAX;

/// The features that a broker of a cluster registers with. A controller rejects a broker that lacks a finalized
/// feature, even one that the broker would never use.
#[must_use]
pub fn cluster_features() -> Vec<SupportedFeature> {
    let feature = |name: &'static str, min_supported_version, max_supported_version| SupportedFeature {
        name: name.into(),
        min_supported_version,
        max_supported_version,
    };
    vec![
        feature(METADATA_VERSION, *METADATA_VERSIONS.start(), *METADATA_VERSIONS.end()),
        feature(KRAFT_VERSION, 0, 1),
        feature(TRANSACTION_VERSION, 0, TRANSACTION_VERSION_LEVEL),
        feature(GROUP_VERSION, 0, GROUP_VERSION_LEVEL),
        feature(ELR_VERSION, 0, 1),
        // Neither kind of group is served. A default cluster has both finalized, so a broker must list them to join.
        feature(SHARE_VERSION, 0, 2),
        feature(STREAMS_VERSION, 0, 1),
    ]
}

/// The kinds of groups that the cluster has turned on and this broker does not serve.
#[must_use]
pub fn unserved_groups(image: &MetadataImage) -> Vec<&'static str> {
    let kinds = [(SHARE_VERSION, "share groups"), (STREAMS_VERSION, "streams groups")];
    kinds.into_iter().filter(|(feature, _)| image.feature_level(feature) > 0).map(|(_, kind)| kind).collect()
}
