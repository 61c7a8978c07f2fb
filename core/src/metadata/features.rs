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

/// Its highest level: dead-letter queues (KIP-1191).
pub const SHARE_VERSION_LEVEL_MAX: i16 = 2;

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
        feature(SHARE_VERSION, 0, SHARE_VERSION_LEVEL_MAX),
        feature(STREAMS_VERSION, 0, 1),
    ]
}

impl MetadataImage {
    #[must_use]
    pub fn has_share_groups(&self) -> bool {
        self.feature_level(SHARE_VERSION) > 0
    }

    #[must_use]
    pub fn has_streams_groups(&self) -> bool {
        self.feature_level(STREAMS_VERSION) > 0
    }

    /// Whether share groups may write to dead-letter topics.
    ///
    /// Kafka asks for level 2. A new cluster of ours has the levels of Kafka 4.3, so that brokers of that release can
    /// join it. So level 1 is enough while every broker could run level 2 (decision 0030).
    #[must_use]
    pub fn has_dead_letter_queues(&self) -> bool {
        let is_enough =
            |it: &SupportedFeature| it.name == SHARE_VERSION && it.max_supported_version >= SHARE_VERSION_LEVEL_MAX;
        match self.feature_level(SHARE_VERSION) {
            1 => self.brokers.values().all(|broker| broker.features.iter().any(is_enough)),
            level => level >= SHARE_VERSION_LEVEL_MAX,
        }
    }
}
