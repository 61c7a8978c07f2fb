//! The levels of `metadata.version`, the first records of a log, and blocks of producer ids.

use super::features::{
    GROUP_VERSION, GROUP_VERSION_LEVEL, SHARE_VERSION, STREAMS_VERSION, TRANSACTION_VERSION, TRANSACTION_VERSION_LEVEL,
};
use super::records::MetadataRecord;
use crate::base::ProducerId;

/// Name of the feature that says which records a metadata log may hold.
pub const METADATA_VERSION: &str = "metadata.version";

/// The `metadata.version` of a new single node: 4.3-IV0. Lower levels lack records that it writes. With a higher one,
/// Kafka 4.3 could not open the directory.
pub const METADATA_VERSION_LEVEL: i16 = 30;

/// From this `metadata.version` on, 4.4-IV1, the host of an ACL may be a range of addresses.
pub const METADATA_VERSION_WITH_ADDRESS_RANGES: i16 = 32;

/// The highest `metadata.version` whose records this release knows: 4.4-IV2.
pub const METADATA_VERSION_LEVEL_MAX: i16 = 33;

/// The first records of an empty metadata log. The levels are those of Kafka 4.3.
#[must_use]
pub fn bootstrap_records() -> Vec<MetadataRecord> {
    vec![
        MetadataRecord::feature_level(METADATA_VERSION, METADATA_VERSION_LEVEL),
        MetadataRecord::feature_level(GROUP_VERSION, GROUP_VERSION_LEVEL),
        MetadataRecord::feature_level(SHARE_VERSION, 1),
        MetadataRecord::feature_level(STREAMS_VERSION, 1),
        MetadataRecord::feature_level(TRANSACTION_VERSION, TRANSACTION_VERSION_LEVEL),
    ]
}

/// Producer ids that a broker may hand out without another allocation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProducerIdBlock {
    next: ProducerId,
    end: ProducerId,
}

impl ProducerIdBlock {
    /// A block of `count` ids that starts at `first`.
    #[must_use]
    pub fn new(first: ProducerId, count: i64) -> Self {
        Self { next: first, end: ProducerId(first.0.saturating_add(count)) }
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.next >= self.end
    }

    #[must_use]
    pub fn left(&self) -> i64 {
        self.end.0.saturating_sub(self.next.0)
    }

    /// The next unique id; `None` if the block is used up.
    pub fn take(&mut self) -> Option<ProducerId> {
        let id = self.next;
        (id < self.end).then(|| {
            self.next = ProducerId(id.0 + 1);
            id
        })
    }
}
